//! Decides what an import does with the tags and images of its source. Changes in this registry always win.

use proto::digest::Digest;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagPlan {
    /// The tag was imported, and has not moved since.
    Current,
    /// The tag follows the source.
    Move,
    /// A client has pushed another image under this tag.
    PushedHere,
    /// A client or a lifecycle rule has deleted the tag.
    DeletedHere,
}

/// Decides on a tag from the images that it names `here`, at its last import, and in the `source` now.
pub fn plan_tag(here: Option<Digest>, imported: Option<Digest>, source: Digest) -> TagPlan {
    match here {
        Some(here) if here == source && imported == Some(source) => TagPlan::Current,
        // A tag that was pushed to both registries follows the source from now on.
        _ if here == imported || here == Some(source) => TagPlan::Move,
        Some(_) => TagPlan::PushedHere,
        None => TagPlan::DeletedHere,
    }
}

/// Whether an image of the source belongs in this registry. One that was deleted here returns only with a new tag. One
/// whose tags were all taken here is copied without them, since it may be deployed by its digest.
pub fn is_wanted(exists_here: bool, was_imported: bool, tags: &[TagPlan]) -> bool {
    exists_here || !was_imported || tags.contains(&TagPlan::Move)
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;

    use super::*;

    #[test]
    fn a_tag_follows_the_source_until_it_is_changed_here() {
        let [old, new, own] =
            ["old", "new", "own"].map(|text| Digest::of(Algorithm::Sha256, text.as_bytes()));
        for (here, imported, plan) in [
            (None, None, TagPlan::Move),
            (Some(old), Some(old), TagPlan::Move),
            (Some(new), None, TagPlan::Move),
            (Some(new), Some(new), TagPlan::Current),
            (Some(own), None, TagPlan::PushedHere),
            (Some(own), Some(new), TagPlan::PushedHere),
            (None, Some(old), TagPlan::DeletedHere),
            (None, Some(new), TagPlan::DeletedHere),
        ] {
            assert_eq!(plan_tag(here, imported, new), plan, "{here:?} {imported:?}");
        }
    }

    #[test]
    fn a_deleted_image_returns_only_with_a_new_tag() {
        assert!(!is_wanted(false, true, &[]));
        assert!(!is_wanted(false, true, &[TagPlan::DeletedHere, TagPlan::PushedHere]));
        assert!(is_wanted(false, true, &[TagPlan::DeletedHere, TagPlan::Move]));
        assert!(is_wanted(false, false, &[TagPlan::PushedHere]));
    }
}
