//! All images that have a vulnerability or a package.

use askama::Template;
use proto::admin::scan::{PackageSearch, SearchHits};

use super::search_hits::HitList;
use crate::frame::Frame;
use crate::text::shorten;

#[derive(Template)]
#[template(path = "image_search.html")]
pub struct ImageSearchPage {
    frame: Frame,
    title: String,
    vulnerability: String,
    package: String,
    below: String,
    answer: Option<HitList>,
}

impl ImageSearchPage {
    /// `hits` is `None` until the user searches. `registry` is the page's registry, written as `account/region`.
    pub fn new(frame: Frame, search: &PackageSearch, hits: Option<&SearchHits>, registry: &str) -> Self {
        let text = |value: &Option<String>| value.clone().unwrap_or_default();
        let (vulnerability, package, below) =
            (text(&search.vulnerability), text(&search.package), text(&search.below));
        Self {
            title: title(&vulnerability, &package, &below),
            answer: hits.map(|hits| HitList::new(&frame, search, hits, registry)),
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

#[cfg(test)]
mod tests {
    use proto::admin::scan::SearchHit;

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
        let hits = hits.map(|hits| SearchHits {
            hits,
            searched: 1,
            without_scan: 2,
            similar: vec!["<b>".to_owned()],
            next,
            ..SearchHits::default()
        });
        ImageSearchPage::new(Frame::default(), &search, hits.as_ref(), "0/local").render().expect("a page")
    }

    #[test]
    fn each_hit_names_its_image_and_the_fix() {
        let html = page(Some(vec![hit()]), None);
        for text in ["team/app:v1", "@sha256:aaaa", "latest", "3.0.15", "[U+202E]", "2 images have no scan"] {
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
        assert!(!page(None, None).contains("searched"));
    }
}
