//! Links to an image and to the pages about it.

use proto::admin::images::PlatformImage;

use super::rights::ImageRights;
use crate::frame::{Frame, Tab};
use crate::icon;
use crate::text::{short_digest, shorten};

pub(crate) struct TextLink {
    pub(crate) text: String,
    pub(crate) address: String,
}

/// Links that all pages about an image have in their title.
pub(super) struct ImagePlace {
    pub(super) repositories: String,
    pub(super) repository: TextLink,
    /// The tag, or the short digest.
    pub(super) reference: String,
    /// Path of the image's page.
    pub(super) path: String,
    pub(super) image: String,
    pub(super) findings: String,
    pub(super) tabs: Vec<Tab>,
}

impl ImagePlace {
    /// `current` is the name of the page's own tab.
    pub(super) fn new(frame: &Frame, name: &str, rights: ImageRights, current: &str) -> Self {
        let end = name.find(['@', ':']).unwrap_or(name.len());
        let (repository, reference) = (&name[..end], name.get(end + 1..).unwrap_or_default());
        let path = format!("/repositories/{name}");
        let repository_path = format!("/repositories/{repository}");
        let tag = if name[end..].starts_with(':') { reference } else { "" };
        let view = |view: &str| frame.link(&path, &[("view", view)]);
        let tabs = [
            (rights.may_read, "Details", icon::TAG, view("")),
            (rights.may_read_findings, "Findings", icon::SHIELD, view("findings")),
            (rights.may_read_layers, "Packages", icon::LAYERS, view("packages")),
            (rights.may_read, "Compare", icon::COMPARE, view("compare")),
            (
                true,
                "History",
                icon::CLOCK,
                frame.link(&repository_path, &[("view", "history"), ("tag", tag)]),
            ),
        ];
        let tabs = tabs.into_iter().filter(|(is_open, ..)| *is_open);
        Self {
            tabs: tabs.map(|(_, name, icon, address)| Tab::new(name, icon, address, current)).collect(),
            repositories: frame.link("/repositories", &[]),
            repository: TextLink { text: shorten(repository), address: frame.link(&repository_path, &[]) },
            reference: short_digest(reference),
            image: view(""),
            findings: view("findings"),
            path,
        }
    }
}

pub(super) struct PlatformLink {
    pub(super) link: TextLink,
    pub(super) is_current: bool,
}

impl ImagePlace {
    /// Returns links to the same page for each image of an index. The page shows the one with the digest `shown`.
    pub(super) fn platforms(
        &self,
        frame: &Frame,
        parameters: &[(&str, &str)],
        images: &[PlatformImage],
        shown: &str,
    ) -> Vec<PlatformLink> {
        let link = |image: &PlatformImage| {
            let (text, value) = if image.platform.is_empty() {
                (short_digest(&image.digest), &image.digest)
            } else {
                (shorten(&image.platform), &image.platform)
            };
            let address = frame.link(&self.path, &[parameters, &[("platform", value)]].concat());
            PlatformLink { link: TextLink { text, address }, is_current: image.digest == shown }
        };
        images.iter().filter(|image| image.size_bytes.is_some()).map(link).collect()
    }
}
