//! The images of a repository.

use askama::Template;
use proto::admin::images::{AboutImage, ImageList, ImageOrder};
use proto::admin::repositories::RepositoryInfo;

use super::about::About;
use super::image_row::ImageRow;
use super::paging::Paging;
use super::settings::Topic;
use crate::commands::{FirstPush, RegistryAddress};
use crate::frame::{Frame, Tab};
use crate::icon;
use crate::text::{count, shorten, size};

/// Value of the parameter `do` that compares the selected images.
pub const COMPARE_IMAGES: &str = "compare";

#[derive(Template)]
#[template(path = "repository.html")]
pub struct RepositoryPage {
    frame: Frame,
    name: String,
    summary: String,
    repositories: String,
    about: About,
    tabs: Vec<Tab>,
    may_delete: bool,
    may_compare: bool,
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
    pub may_pull: bool,
    pub may_push: bool,
}

struct Choice {
    name: &'static str,
    address: String,
    is_current: bool,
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
        let rows = list
            .images
            .iter()
            .map(|image| ImageRow::new(&frame, &repository.name, image, &filter.tag_prefix, now_ms));
        Self {
            name: shorten(&repository.name),
            summary: format!(
                "{}{}, {}",
                repository.image_count().0,
                count(repository.image_count().1, "image"),
                size(repository.size_bytes)
            ),
            repositories: frame.link("/repositories", &[]),
            about: About::default(),
            tabs: tabs(&frame, &repository.name, permissions, "Images"),
            may_compare: permissions.may_pull && list.images.len() > 1,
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

    pub fn described_by(self, about: &AboutImage) -> Self {
        Self { about: About::new(about), ..self }
    }
}

/// Returns the tabs of the pages about a repository.
pub(super) fn tabs(frame: &Frame, name: &str, permissions: RepositoryPermissions, current: &str) -> Vec<Tab> {
    let path = format!("/repositories/{name}");
    let retention = Tab::new("Retention", icon::TRASH, Topic::Retention.link(frame, &[("q", name)]), current);
    let tabs = [
        Tab::new("Images", icon::TAG, frame.page(&path), current),
        Tab::new("History", icon::CLOCK, frame.link(&path, &[("view", "history")]), current),
    ];
    tabs.into_iter().chain(permissions.may_configure.then_some(retention)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proto::admin::images::ImageInfo;
    use proto::finding::Severity;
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
            last_pushed_ms: None,
            pushed_again_ms: None,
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
        assert!(html.contains(r#"team/app:v7" title="v7">v7<"#), "{html}");
    }

    #[test]
    fn a_row_is_named_after_a_hash_only_if_it_has_no_other_tag() {
        let hash = "3f1c9ab20d".repeat(4);
        let html =
            page(vec![image(&[&hash, "sha-3f1c9ab", "v7"]), image(&["20270105"])], &ImageFilter::default());
        assert!(html.contains("team/app:v7\"") && html.contains("team/app:20270105\""), "{html}");
        assert!(html.contains(&format!(r#"class="tag cut" title="{hash}">{hash}<"#)), "{html}");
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
