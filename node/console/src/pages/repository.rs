//! The images of a repository.

use std::collections::BTreeMap;

use askama::Template;
use proto::admin::images::{ImageInfo, ImageList, ImageOrder};
use proto::admin::repositories::RepositoryInfo;
use proto::finding::Severity;

use super::paging::Paging;
use super::settings::Topic;
use super::severity::{SeverityBadge, badges};
use crate::commands::{FirstPush, RegistryAddress};
use crate::frame::Frame;
use crate::text::{DisplayTime, author, count, short_digest, shorten, size};

/// Maximum number of tags in one row, besides the first. The page of the image shows more.
const MAX_TAGS: usize = 8;

#[derive(Template)]
#[template(path = "repository.html")]
pub struct RepositoryPage {
    frame: Frame,
    name: String,
    summary: String,
    repositories: String,
    history: String,
    /// Address of the repository's row in the settings.
    retention: Option<String>,
    may_delete: bool,
    path: String,
    prefix: String,
    /// Names and values of the other parameters, which stay when the user enters another prefix.
    kept_fields: Vec<(&'static str, String)>,
    choices: [Vec<Choice>; 2],
    shows_filter_form: bool,
    has_images: bool,
    show_all_link: String,
    rows: Vec<ImageRow>,
    first_push: FirstPush,
    paging: Paging,
}

/// Parameters in the address of the page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageFilter {
    pub tag_prefix: String,
    pub order: ImageOrder,
    /// Also show images without a tag.
    pub shows_untagged: bool,
    /// Paging cursor: `next` of the previous page's list.
    pub after: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepositoryPermissions {
    pub may_delete: bool,
    pub may_configure: bool,
}

struct Choice {
    name: &'static str,
    address: String,
    is_current: bool,
}

struct ImageRow {
    /// The first tag, or the digest.
    name: String,
    address: String,
    more_tags: Vec<String>,
    has_hidden_tags: bool,
    platforms: String,
    size: String,
    pushed: DisplayTime,
    author: String,
    last_pull: Option<DisplayTime>,
    digest: String,
    short_digest: String,
    findings: Vec<SeverityBadge>,
    /// Says that there are no findings, or why there may be more.
    scan_state: &'static str,
    has_signature: bool,
    has_sbom: bool,
    is_archived: bool,
    is_refused: bool,
    is_recalled: bool,
}

impl ImageFilter {
    fn link(&self, frame: &Frame, path: &str) -> String {
        let parameters = [("q", self.tag_prefix.as_str()), ("after", self.after.as_str())];
        frame.link(path, &[&parameters[..], &self.choices()].concat())
    }

    /// Returns the parameters `order` and `show`. Their defaults are empty.
    fn choices(&self) -> [(&'static str, &'static str); 2] {
        let order = if self.order == ImageOrder::Name { "name" } else { "" };
        [("order", order), ("show", if self.shows_untagged { "all" } else { "" })]
    }
}

impl RepositoryPage {
    pub fn new(
        frame: Frame,
        repository: &RepositoryInfo,
        list: &ImageList,
        filter: &ImageFilter,
        permissions: RepositoryPermissions,
        address: &RegistryAddress,
        now_ms: u64,
    ) -> Self {
        let path = format!("/repositories/{}", repository.name);
        let start = ImageFilter { after: String::new(), ..filter.clone() };
        let choice = |name, is_current, changed: ImageFilter| Choice {
            name,
            is_current,
            address: changed.link(&frame, &path),
        };
        let by_name = filter.order == ImageOrder::Name;
        let orders = vec![
            choice("Newest first", !by_name, ImageFilter { order: ImageOrder::Newest, ..start.clone() }),
            choice("By name", by_name, ImageFilter { order: ImageOrder::Name, ..start.clone() }),
        ];
        let shows_all = filter.shows_untagged;
        let shown = vec![
            choice("Tagged", !shows_all, ImageFilter { shows_untagged: false, ..start.clone() }),
            choice("All", shows_all, ImageFilter { shows_untagged: true, ..start.clone() }),
        ];
        let next = |next: &String| ImageFilter { after: next.clone(), ..start.clone() }.link(&frame, &path);
        let paging = Paging {
            first: start.link(&frame, &path),
            next: list.next.as_ref().map(next),
            is_later: !filter.after.is_empty(),
        };
        let fields = filter.choices().map(|(name, value)| (name, value.to_owned()));
        let fields = fields.into_iter().chain([("registry", frame.registry.clone())]);
        let rows = list.images.iter().map(|image| {
            image_row(&frame, &repository.name, &with_searched_tags_first(image, filter), now_ms)
        });
        Self {
            name: shorten(&repository.name),
            summary: format!(
                "{}{}, {}",
                repository.image_count().0,
                count(repository.image_count().1, "image"),
                size(repository.size_bytes)
            ),
            repositories: frame.link("/repositories", &[]),
            history: frame.link(&path, &[("view", "history")]),
            retention: permissions
                .may_configure
                .then(|| Topic::Retention.link(&frame, &[("q", &repository.name)])),
            may_delete: permissions.may_delete,
            prefix: filter.tag_prefix.clone(),
            kept_fields: fields.filter(|(_, value)| !value.is_empty()).collect(),
            choices: [orders, shown],
            shows_filter_form: repository.images > 1,
            has_images: repository.images > 0,
            show_all_link: ImageFilter { shows_untagged: true, ..ImageFilter::default() }.link(&frame, &path),
            rows: rows.collect(),
            first_push: address.first_push(&frame),
            paging,
            path,
            frame,
        }
    }
}

/// Moves the tags that match the search to the front, because a row is named after its first tag.
fn with_searched_tags_first(image: &ImageInfo, filter: &ImageFilter) -> ImageInfo {
    let mut image = image.clone();
    image.tags.sort_by_key(|tag| !tag.starts_with(&filter.tag_prefix));
    image
}

fn image_row(frame: &Frame, repository: &str, image: &ImageInfo, now_ms: u64) -> ImageRow {
    let reference = match image.tags.first() {
        Some(tag) => format!("{repository}:{tag}"),
        None => format!("{repository}@{}", image.digest),
    };
    let platforms: Vec<String> = image.platforms.iter().map(|platform| platform_name(platform)).collect();
    let findings = image.findings.as_ref().map(badges).unwrap_or_default();
    ImageRow {
        name: image.tags.first().map_or_else(|| "untagged".to_owned(), |tag| shorten(tag)),
        address: frame.link(&format!("/repositories/{reference}"), &[]),
        more_tags: image.tags.iter().skip(1).take(MAX_TAGS).map(|tag| shorten(tag)).collect(),
        has_hidden_tags: image.tags.len() > 1 + MAX_TAGS,
        platforms: shorten(&platforms.join(" ")),
        size: size(image.size_bytes),
        pushed: DisplayTime::new(image.pushed_ms, now_ms),
        author: image.pushed_by.as_deref().map(author).unwrap_or_default(),
        last_pull: image.last_pulled_ms.map(|pulled_ms| DisplayTime::new(pulled_ms, now_ms)),
        digest: image.digest.clone(),
        short_digest: short_digest(&image.digest),
        scan_state: match &image.findings {
            None => "not scanned",
            Some(_) if image.partly_scanned => "partly scanned",
            Some(_) if findings.is_empty() => "none known",
            Some(_) => "",
        },
        findings,
        has_signature: image.has_signature,
        has_sbom: image.has_sbom,
        is_archived: image.archived,
        is_recalled: image.recalled.is_some(),
        is_refused: image.refused_by_gate == Some(true),
    }
}

/// Removes the prefix `linux/`, which most platforms have.
fn platform_name(platform: &str) -> String {
    platform.strip_prefix("linux/").unwrap_or(platform).to_owned()
}

pub(super) fn finding_counts(image: &ImageInfo) -> String {
    match &image.findings {
        None => "not scanned".to_owned(),
        Some(counts) if image.partly_scanned => format!("{}, partly scanned", worst_findings(counts)),
        Some(counts) => worst_findings(counts),
    }
}

/// Returns the counts of the two highest severities that have findings, and of unrated findings, such as
/// `1 critical, 3 high`.
pub(super) fn worst_findings(counts: &BTreeMap<Severity, u32>) -> String {
    let counts = counts.iter().rev().filter(|(_, count)| **count > 0).enumerate();
    let counts = counts.filter(|(rank, (severity, _))| *rank < 2 || **severity == Severity::Undefined);
    let texts: Vec<String> =
        counts.map(|(_, (severity, count))| format!("{count} {}", severity.word())).collect();
    if texts.is_empty() { "none known".to_owned() } else { texts.join(", ") }
}

#[cfg(test)]
mod tests {
    use proto::settings::TagMutability;

    use super::*;

    fn image(tags: &[&str]) -> ImageInfo {
        ImageInfo {
            digest: format!("sha256:{}", "a".repeat(64)),
            tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            media_type: String::new(),
            artifact_type: None,
            partly_scanned: false,
            platforms: vec!["linux/amd64".to_owned(), "linux/arm64".to_owned()],
            size_bytes: 0,
            pushed_ms: 0,
            pushed_by: Some("arn:aws:iam::000000000000:user/<b>".to_owned()),
            last_pulled_ms: None,
            findings: Some(BTreeMap::from([
                (Severity::High, 1),
                (Severity::Low, 7),
                (Severity::Critical, 0),
            ])),
            archived: false,
            has_signature: true,
            has_sbom: false,
            refused_by_gate: None,
            recalled: None,
            protected_until_ms: None,
            role: proto::role::Role::Image,
            first_pushed_ms: None,
        }
    }

    fn page(images: Vec<ImageInfo>, filter: &ImageFilter) -> String {
        let repository = RepositoryInfo {
            registry: String::new(),
            name: "team/app".to_owned(),
            images: images.len() as u64,
            whole_images: None,
            size_bytes: 0,
            created_ms: 0,
            last_push_ms: None,
            tag_mutability: TagMutability::default(),
            scans_on_push: false,
            in_two_regions: false,
            protected_until_ms: None,
        };
        let list = ImageList { images, next: Some("7.x".to_owned()) };
        let address = RegistryAddress::new("https://registry.example");
        RepositoryPage::new(
            Frame::default(),
            &repository,
            &list,
            filter,
            RepositoryPermissions::default(),
            &address,
            0,
        )
        .render()
        .expect("a page")
    }

    #[test]
    fn each_row_has_digest_findings_and_marks() {
        let html = page(vec![image(&["latest", "v7"]), image(&[])], &ImageFilter::default());
        for text in [
            r#"href="/repositories/team/app:latest""#,
            r#"href="/repositories/team/app@sha256:aaa"#,
            ">sha256:aaaaaaaaaaaa<",
            ">signed<",
            "amd64 arm64",
            r#"bad">1 high<"#,
            ">7 low<",
            "2 images",
        ] {
            assert!(html.contains(text), "{text}: {html}");
        }
        assert!(!html.contains("SBOM") && !html.contains("checkbox"));
        assert!(!html.contains("<b>"), "names of users are escaped");
    }

    #[test]
    fn a_search_names_a_row_after_the_searched_tag() {
        let filter = ImageFilter { tag_prefix: "v7".to_owned(), ..ImageFilter::default() };
        let html = page(vec![image(&["latest", "v7"])], &filter);
        assert!(html.contains(r#"team/app:v7">v7<"#), "{html}");
    }

    #[test]
    fn links_keep_the_other_choices() {
        let filter = ImageFilter {
            tag_prefix: "v".to_owned(),
            order: ImageOrder::Name,
            shows_untagged: true,
            after: "v1".to_owned(),
        };
        let frame = Frame::default();
        assert_eq!(filter.link(&frame, "/x"), "/x?q=v&after=v1&order=name&show=all");
        assert!(page(vec![image(&["v1"])], &filter).contains("after=7.x"));
        assert_eq!(ImageFilter::default().link(&frame, "/x"), "/x");
    }
}
