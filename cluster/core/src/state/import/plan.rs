//! Decides what an import does with the tags and images of its source. Changes in this registry always win.

use proto::digest::Digest;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagPlan {
    /// The tag names the same image here, and nothing has to be recorded.
    Current,
    /// The tag follows the source.
    Move,
    /// A client has pushed another image under this tag.
    PushedHere,
    /// A client or a lifecycle rule has deleted the tag.
    DeletedHere,
}

/// State of a tag in this registry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KnownTag {
    /// Image that it names here.
    pub here: Option<Digest>,
    /// Image that it named at its last import.
    pub imported: Option<Digest>,
    /// Whether another source than an import has set it.
    pub is_of_other: bool,
}

impl KnownTag {
    /// Whether the tag was neither pushed nor deleted here.
    pub fn follows_source(self) -> bool {
        self.here == self.imported && !self.is_of_other
    }
}

/// Decides on a tag that names the image `source` in the source now.
pub fn plan_tag(KnownTag { here, imported, is_of_other }: KnownTag, source: Digest) -> TagPlan {
    match here {
        Some(here) if here == source && (is_of_other || imported == Some(source)) => TagPlan::Current,
        Some(_) if is_of_other => TagPlan::PushedHere,
        // This also takes over a tag of another import, and an older one that was pushed to both registries.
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
            assert_eq!(
                plan_tag(KnownTag { here, imported, is_of_other: false }, new),
                plan,
                "{here:?} {imported:?}"
            );
        }
    }

    #[test]
    fn the_source_never_takes_over_the_tag_of_a_client() {
        let [old, new] = ["old", "new"].map(|text| Digest::of(Algorithm::Sha256, text.as_bytes()));
        for (here, imported, plan) in [(new, None, TagPlan::Current), (old, Some(old), TagPlan::PushedHere)] {
            let known = KnownTag { here: Some(here), imported, is_of_other: true };
            assert_eq!((plan_tag(known, new), known.follows_source()), (plan, false));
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
