//! Results of the search box, grouped by kind.

use askama::Template;
use proto::admin::scan::{PackageSearch, SearchHits};

use super::search_hits::HitList;
use crate::frame::Frame;
use crate::text::{DisplayTime, short_digest, shorten};

#[derive(Template)]
#[template(path = "search.html")]
pub struct SearchPage {
    frame: Frame,
    text: String,
    /// Says that no group has a result.
    nothing_found: Option<&'static str>,
    /// Only those with results or an unfinished search.
    groups: Vec<ResultGroup>,
    packages: Option<HitList>,
    /// Says why packages could not be searched.
    package_error: Option<String>,
    /// Address of the search for a vulnerability with this id.
    as_vulnerability: Option<String>,
}

#[derive(Default)]
pub struct SearchFacts {
    pub repositories: SearchGroup<String>,
    pub tags: SearchGroup<FoundImage>,
    pub digests: SearchGroup<FoundImage>,
    /// The search for a package with its answer, or why it failed. `None`: the text cannot be a package.
    pub packages: Option<Result<(PackageSearch, SearchHits), String>>,
    /// The text, if it may be the id of a vulnerability.
    pub vulnerability: Option<String>,
    /// Registry of the page, as `account/region`.
    pub registry: String,
    pub now_ms: u64,
}

pub struct SearchGroup<T> {
    pub items: Vec<T>,
    /// Address that continues an unfinished search.
    pub search_on: Option<String>,
}

impl<T> Default for SearchGroup<T> {
    fn default() -> Self {
        Self { items: Vec::new(), search_on: None }
    }
}

pub struct FoundImage {
    /// `repository:tag` or `repository@digest`.
    pub name: String,
    pub tags: Vec<String>,
    pub platform: Option<String>,
    pub pushed_ms: u64,
}

struct ResultGroup {
    title: &'static str,
    column: &'static str,
    has_times: bool,
    rows: Vec<ResultRow>,
    search_on: Option<String>,
}

#[derive(Default)]
struct ResultRow {
    name: String,
    address: String,
    tags: Vec<String>,
    platform: Option<String>,
    pushed: Option<DisplayTime>,
}

impl SearchPage {
    /// `frame.search` is the text that was searched for.
    pub fn new(frame: Frame, facts: SearchFacts) -> Self {
        let address = |name: &str| frame.page(&format!("/repositories/{name}"));
        let repository = |name: String| ResultRow { address: address(&name), name, ..ResultRow::default() };
        let image = |FoundImage { name, mut tags, platform, pushed_ms }| {
            tags.retain(|tag| name.rsplit_once(':').is_none_or(|(_, own)| own != tag));
            let shortened =
                name.split_once('@').map(|(name, digest)| format!("{name}@{}", short_digest(digest)));
            ResultRow {
                address: address(&name),
                name: shortened.unwrap_or(name),
                tags,
                platform: platform.as_deref().map(shorten),
                pushed: Some(DisplayTime::new(pushed_ms, facts.now_ms)),
            }
        };
        let images = |title, group: SearchGroup<FoundImage>| ResultGroup {
            title,
            column: "Image",
            has_times: true,
            rows: group.items.into_iter().map(image).collect(),
            search_on: group.search_on,
        };
        let repositories = ResultGroup {
            title: "Repositories",
            column: "Name",
            has_times: false,
            rows: facts.repositories.items.into_iter().map(repository).collect(),
            search_on: facts.repositories.search_on,
        };
        let mut groups = vec![repositories, images("Tags", facts.tags), images("Digests", facts.digests)];
        groups.retain(|group| !group.rows.is_empty() || group.search_on.is_some());
        let (packages, package_error) = match facts.packages {
            Some(Ok((search, hits))) => (Some(HitList::new(&frame, &search, &hits, &facts.registry)), None),
            Some(Err(error)) => (None, Some(error)),
            None => (None, None),
        };
        // A text such as `team/app` that has found an image most likely means no package.
        let means_image =
            frame.search.contains(['/', ':']) && groups.iter().any(|group| !group.rows.is_empty());
        let packages = packages.filter(|hits| !means_image || hits.has_rows() || hits.search_on.is_some());
        let has_packages = packages.as_ref().is_some_and(HitList::has_rows);
        Self {
            text: shorten(&frame.search),
            nothing_found: (groups.is_empty() && !has_packages)
                .then_some("No repository, tag or digest that you may see matches this text."),
            groups,
            packages,
            package_error,
            as_vulnerability: facts
                .vulnerability
                .map(|id| frame.link("/findings", &[("vulnerability", &id)])),
            frame,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(facts: SearchFacts) -> String {
        let frame = Frame { search: "<b>".to_owned(), ..Frame::default() };
        SearchPage::new(frame, facts).render().expect("a page")
    }

    #[test]
    fn only_a_finished_search_says_that_nothing_matches() {
        let html = page(SearchFacts::default());
        assert!(html.contains("No repository, tag or digest") && !html.contains("<b>"), "{html}");
        let tags = SearchGroup { items: Vec::new(), search_on: Some("/search?kind=tags".to_owned()) };
        let html = page(SearchFacts { tags, ..SearchFacts::default() });
        assert!(html.contains("None so far") && html.contains("/search?kind=tags"), "{html}");
        assert!(!html.contains("No repository"), "{html}");
    }
}
