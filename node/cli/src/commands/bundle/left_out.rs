//! Finds the images of a bundle that cannot be imported, because the site no longer has blobs of earlier bundles.
//!
//! A bundle names every release that its source keeps. The site may have deleted the old ones, and wants only the new.

use std::collections::HashSet;

use proto::bundle::{BundledImage, Statement};
use proto::digest::Digest;
use proto::image_manifests::{entries, subject_of_tag};
use proto::manifest::Manifest;
use proto::name::RepositoryName;

/// A blob or a manifest in one repository.
pub(super) type Item = (RepositoryName, Digest);

/// Returns the manifests that lack a blob or a platform, and those that are attached to such a manifest.
pub(super) fn incomplete(
    statement: &Statement,
    manifests: &[(Item, Manifest)],
    missing: &HashSet<Item>,
) -> HashSet<Item> {
    let mut left_out = HashSet::new();
    loop {
        let count = left_out.len();
        for (item @ (name, _), manifest) in manifests {
            let named = entries(manifest);
            let mut needed =
                named.blobs.iter().chain(&named.manifests).map(|part| (name.clone(), part.digest));
            if needed.any(|part| missing.contains(&part) || left_out.contains(&part))
                || manifest.subject.is_some_and(|subject| left_out.contains(&(name.clone(), subject)))
            {
                left_out.insert(item.clone());
            }
        }
        for BundledImage { repository, tag, digest, .. } in &statement.images {
            let subject = tag.as_ref().and_then(|tag| subject_of_tag(tag, digest));
            if subject.is_some_and(|subject| left_out.contains(&(repository.clone(), subject))) {
                left_out.insert((repository.clone(), *digest));
            }
        }
        if left_out.len() == count {
            return left_out;
        }
    }
}

/// Whether the site is meant to get this name with this bundle, and not with an earlier one.
pub(super) fn is_new(image: &BundledImage) -> bool {
    !image.is_attached() && !image.replaces.contains(&image.digest)
}

/// Whether the bundles from which `missing` come were imported: the site has a blob of each, or of a later one.
pub(super) fn were_imported(statement: &Statement, missing: &HashSet<Item>) -> bool {
    let (mut newest_missing, mut newest_present) = (None, None);
    for content in &statement.contents {
        let from = statement.earlier.iter().find(|earlier| Some(earlier.id) == content.earlier);
        for name in &content.blob_of {
            let is_missing = missing.contains(&(name.clone(), content.digest));
            let newest = if is_missing { &mut newest_missing } else { &mut newest_present };
            *newest = from.map(|from| from.created_ms).max(*newest);
        }
    }
    newest_missing <= newest_present
}
