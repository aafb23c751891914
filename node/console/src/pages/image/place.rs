//! Links to an image and to the pages about it.

use crate::frame::Frame;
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
    pub(super) packages: String,
    /// History of the tag, or of the repository if the image is named by its digest.
    pub(super) history: String,
}

impl ImagePlace {
    pub(super) fn new(frame: &Frame, name: &str) -> Self {
        let end = name.find(['@', ':']).unwrap_or(name.len());
        let (repository, reference) = (&name[..end], name.get(end + 1..).unwrap_or_default());
        let path = format!("/repositories/{name}");
        let repository_path = format!("/repositories/{repository}");
        let tag = if name[end..].starts_with(':') { reference } else { "" };
        Self {
            repositories: frame.link("/repositories", &[]),
            repository: TextLink { text: shorten(repository), address: frame.link(&repository_path, &[]) },
            history: frame.link(&repository_path, &[("view", "history"), ("tag", tag)]),
            reference: short_digest(reference),
            image: frame.link(&path, &[]),
            findings: frame.link(&path, &[("view", "findings")]),
            packages: frame.link(&path, &[("view", "packages")]),
            path,
        }
    }
}
