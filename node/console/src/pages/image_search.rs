//! All images that have a vulnerability or a package.

use askama::Template;
use proto::admin::scan::{PackageSearch, SearchHit, SearchHits};

use crate::frame::Frame;
use crate::link::link;
use crate::text::{count, short_digest, shorten};

const PATH: &str = "/findings";

#[derive(Template)]
#[template(path = "image_search.html")]
pub struct ImageSearchPage {
    frame: Frame,
    title: String,
    vulnerability: String,
    package: String,
    below: String,
    rows: Vec<HitRow>,
    /// Says that there are no hits.
    nothing_found: Option<&'static str>,
    /// Says how many images have no scan that could be searched.
    not_searched: Option<String>,
    /// Address that continues an unfinished search.
    search_on: Option<String>,
}

struct HitRow {
    image: String,
    address: String,
    tags: Vec<String>,
    platform: Option<String>,
    /// Registry of the image. `None`: the page shows the same registry.
    registry: Option<String>,
    package: String,
    version: String,
    fixed_version: String,
}

impl ImageSearchPage {
    /// `hits` is `None` until the user searches. `registry` is the page's registry, written as `account/region`.
    pub fn new(frame: Frame, search: &PackageSearch, hits: Option<&SearchHits>, registry: &str) -> Self {
        let text = |value: &Option<String>| value.clone().unwrap_or_default();
        let (vulnerability, package, below) =
            (text(&search.vulnerability), text(&search.package), text(&search.below));
        let parameters = [
            ("vulnerability", vulnerability.as_str()),
            ("package", package.as_str()),
            ("below", below.as_str()),
        ];
        let next = hits.and_then(|hits| hits.next.as_deref());
        let search_on = next.map(|next| frame.link(PATH, &[&parameters[..], &[("after", next)]].concat()));
        let nothing_found = match hits {
            Some(hits) if hits.hits.is_empty() => Some(match (&hits.next, &search.after) {
                (Some(_), _) => "None of the images that were searched so far.",
                (None, Some(_)) => "No further images.",
                (None, None) if !hits.teams.is_empty() => {
                    "No image of your teams, as far as images were scanned."
                }
                (None, None) => "No image of this cluster, as far as images were scanned.",
            }),
            _ => None,
        };
        let not_searched = hits.map_or(0, |hits| hits.not_searched);
        Self {
            title: title(&vulnerability, &package, &below),
            rows: hits.into_iter().flat_map(|hits| &hits.hits).map(|hit| hit_row(hit, registry)).collect(),
            nothing_found,
            not_searched: (not_searched > 0).then(|| {
                format!("{} not searched: not scanned, or the scan failed.", count(not_searched, "image"))
            }),
            search_on,
            vulnerability,
            package,
            below,
            frame,
        }
    }
}

fn title(vulnerability: &str, package: &str, below: &str) -> String {
    match (vulnerability, package, below) {
        ("", "", _) => "Find vulnerable images".to_owned(),
        ("", package, "") => format!("Images with {}", shorten(package)),
        ("", package, below) => format!("Images with {} before {}", shorten(package), shorten(below)),
        (vulnerability, ..) => format!("Images with {}", shorten(vulnerability)),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn hit() -> SearchHit {
        SearchHit {
            registry: "0/local".to_owned(),
            repository: "team/app".to_owned(),
            digest: format!("sha256:{}", "a".repeat(64)),
            tags: Vec::new(),
            index_tags: vec!["v1".to_owned(), "latest".to_owned()],
            platform: None,
            package: "openssl<script>".to_owned(),
            version: "3.0.11\u{202e}".to_owned(),
            fixed_version: Some("3.0.15".to_owned()),
        }
    }

    fn page(hits: Option<Vec<SearchHit>>, next: Option<&str>) -> String {
        let search =
            PackageSearch { vulnerability: Some("CVE-1&<b>".to_owned()), ..PackageSearch::default() };
        let next = next.map(str::to_owned);
        let hits = hits.map(|hits| SearchHits { hits, not_searched: 2, next, ..SearchHits::default() });
        ImageSearchPage::new(Frame::default(), &search, hits.as_ref(), "0/local").render().expect("a page")
    }

    #[test]
    fn each_hit_names_its_image_and_the_fix() {
        let html = page(Some(vec![hit()]), None);
        for text in ["team/app:v1", "@sha256:aaaa", "latest", "3.0.15", "[U+202E]", "2 images not searched"] {
            assert!(html.contains(text), "{text}: {html}");
        }
        assert!(!html.contains("<script>") && !html.contains("<b>"), "{html}");
        assert!(!html.contains("Search on"));
    }

    #[test]
    fn an_unfinished_search_goes_on_where_it_ended() {
        let html = page(Some(Vec::new()), Some("0/local/a@sha256:b"));
        assert!(html.contains("vulnerability=CVE-1%26%3Cb%3E") && html.contains("after=0/local/a@sha256:b"));
        assert!(html.contains("so far") && html.contains("Search on"));
        assert!(!page(None, None).contains("No image"));
    }
}
