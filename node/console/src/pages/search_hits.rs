//! Answer of a search for a package or a vulnerability, for `search_hits.html`.

use proto::admin::scan::{PackageSearch, SearchHit, SearchHits};

use crate::frame::Frame;
use crate::link::link;
use crate::text::{short_digest, shorten, visible};

const PATH: &str = "/findings";

pub(super) struct HitList {
    pub(super) rows: Vec<HitRow>,
    /// Whether the search is for a vulnerability.
    pub(super) has_fixes: bool,
    /// Says that there are no hits.
    pub(super) nothing_found: Option<&'static str>,
    /// Says which images were searched, and which were not.
    pub(super) summary: String,
    /// Whether there are no hits, but an image that was not wholly searched may have some.
    pub(super) is_doubtful: bool,
    /// Names, each with the address of its search.
    pub(super) similar: Vec<(String, String)>,
    /// Address that continues an unfinished search.
    pub(super) search_on: Option<String>,
}

pub(super) struct HitRow {
    pub(super) image: String,
    pub(super) address: String,
    pub(super) tags: Vec<String>,
    pub(super) platform: Option<String>,
    /// Registry of the image. `None`: the page shows the same registry.
    pub(super) registry: Option<String>,
    pub(super) package: String,
    pub(super) version: String,
    pub(super) fixed_version: String,
}

impl HitList {
    /// `registry` is the page's registry, written as `account/region`.
    pub(super) fn new(frame: &Frame, search: &PackageSearch, hits: &SearchHits, registry: &str) -> Self {
        let (key, wanted) = match &search.vulnerability {
            Some(id) => ("vulnerability", id.as_str()),
            None => ("package", search.package.as_deref().unwrap_or_default()),
        };
        let below = search.below.as_deref().unwrap_or_default();
        let address =
            |name: &str, after: &str| frame.link(PATH, &[(key, name), ("below", below), ("after", after)]);
        let unsure = hits.without_scan + hits.not_searched + hits.partly_searched;
        Self {
            rows: hits.hits.iter().map(|hit| hit_row(hit, registry)).collect(),
            has_fixes: search.vulnerability.is_some(),
            nothing_found: hits.hits.is_empty().then(|| nothing_found(search, hits)),
            summary: summary(search, hits),
            is_doubtful: hits.hits.is_empty() && unsure > 0,
            similar: hits.similar.iter().map(|name| (shorten(name), address(name, ""))).collect(),
            search_on: hits.next.as_ref().map(|next| address(wanted, next)),
        }
    }

    pub(super) fn has_rows(&self) -> bool {
        !self.rows.is_empty()
    }
}

fn nothing_found(search: &PackageSearch, hits: &SearchHits) -> &'static str {
    match (&hits.next, &search.after) {
        (Some(_), _) => "None of the images that were searched so far has it.",
        (None, Some(_)) => "No further image that was searched has it.",
        (None, None) if hits.searched == 0 => {
            "There is no scanned image to search, so the answer is unknown."
        }
        (None, None) => "None of the images that were searched has it.",
    }
}

fn summary(search: &PackageSearch, hits: &SearchHits) -> String {
    let mut sentences = hits.summary();
    if search.after.is_some() || hits.next.is_some() {
        sentences.push("These numbers are for this part of the search.".to_owned());
    }
    if !hits.teams.is_empty() {
        let teams: Vec<&str> = hits.teams.iter().map(|team| team.as_str()).collect();
        sentences.push(format!("The search covers only your teams: {}.", teams.join(", ")));
    } else if hits.is_limited {
        sentences.push("The search covers only repositories whose findings you may read.".to_owned());
    }
    visible(&sentences.join(" "))
}

fn hit_row(hit: &SearchHit, registry: &str) -> HitRow {
    let mut tags = hit.tags.iter().chain(&hit.index_tags).map(|tag| shorten(tag));
    let first_tag = tags.next();
    HitRow {
        image: match first_tag {
            Some(tag) => format!("{}:{tag}", hit.repository),
            None => format!("{}@{}", hit.repository, short_digest(&hit.digest)),
        },
        // The digest also names the image after its tags have moved.
        address: link(
            &format!("/repositories/{}@{}", hit.repository, hit.digest),
            &[("registry", hit.registry.as_str())],
        ),
        tags: tags.take(8).collect(),
        platform: hit.platform.as_deref().map(shorten),
        registry: Some(hit.registry.clone()).filter(|other| other != registry),
        package: shorten(&hit.package),
        version: shorten(&hit.version),
        fixed_version: hit.fixed_version.as_deref().map(shorten).unwrap_or_default(),
    }
}
