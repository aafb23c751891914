//! Deletes the images that the user has selected in a repository.

use proto::admin::images::ImageDeletion;

use crate::commands::quote;
use crate::frame::Frame;
use crate::pages::change::{ChangeForm, ChangePage};
use crate::text::{count, short_digest, shorten};

/// Value of `do` for the images whose digests are in the parameters `image`.
pub const DELETE_IMAGES: &str = "delete-images";

fn describe(deletion: &ImageDeletion) -> String {
    match &deletion.removed_tags[..] {
        [] => format!("{}, untagged", short_digest(&deletion.digest)),
        tags => shorten(&format!("{}: {}", short_digest(&deletion.digest), tags.join(", "))),
    }
}

impl ChangePage {
    /// `planned` has the result of a dry run for each image.
    pub fn confirm_deletions(frame: Frame, repository: &str, planned: &[ImageDeletion]) -> Self {
        let (address, is_final) =
            (frame.link(&format!("/repositories/{repository}"), &[]), planned.iter().any(Self::is_final));
        let restoring = if is_final {
            "They cannot be restored."
        } else {
            "They can be restored from the history for a while."
        };
        let facts =
            [format!("These images are deleted with all their tags, platforms and signatures. {restoring}")];
        let images = planned.iter().map(|deletion| ("image", deletion.digest.clone()));
        let names = planned
            .iter()
            .map(|deletion| format!(" {}", quote(&format!("{repository}@{}", deletion.digest))));
        let registry = (!frame.registry.is_empty()).then(|| format!(" --registry {}", frame.registry));
        Self {
            title: format!("Delete {} of {}?", count(planned.len() as u64, "image"), shorten(repository)),
            facts: facts.into_iter().chain(planned.iter().map(describe)).collect(),
            form: Some(ChangeForm {
                address: address.clone(),
                fields: [("do", DELETE_IMAGES.to_owned())].into_iter().chain(images).collect(),
                button: "Delete",
                typed: is_final.then(|| repository.to_owned()),
            }),
            command: Some(format!("shoal image delete{}", names.chain(registry).collect::<String>())),
            back: ("Cancel", address),
            frame,
        }
    }

    /// `failures` has the digest and the reason of each image that stays.
    pub fn deletions_done(
        frame: Frame,
        repository: &str,
        deleted: &[ImageDeletion],
        failures: &[(String, String)],
    ) -> Self {
        let failures = failures
            .iter()
            .map(|(digest, reason)| format!("{} stays: {}", short_digest(digest), shorten(reason)));
        Self {
            title: format!("Deleted {}", count(deleted.len() as u64, "image")),
            facts: failures.chain(deleted.iter().map(describe)).collect(),
            form: None,
            command: None,
            back: ("Back to the repository", frame.link(&format!("/repositories/{repository}"), &[])),
            frame,
        }
    }
}
