//! Keeps the number of an image's tags within its quota.
//!
//! Counting the tags at each push would stop all writes for seconds if an image has 200,000. So an image with many tags
//! stores an upper bound of their number. Only pushes raise the number, and they also raise the bound. The tags are
//! counted only when the bound would exceed the quota, so the bound never changes a decision. At the quota, each push
//! of a new tag still counts all tags.

use super::super::page::count_keys;
use super::super::records::StateResult;
use super::super::{quota, tag};
use super::lookup::state;
use crate::command::PutManifest;
use crate::view::View;
use crate::{format_level, key};

/// Smallest bound that is stored. Fewer tags than this are quick to count.
const MIN_STORED_BOUND: u64 = 100;

pub(super) enum TagCheck {
    /// Contains the value to store in `ImageState::tag_bound`.
    Allowed(Option<u64>),
    OverQuota,
}

/// Checks a push before its tags are set. Tags that point to the image already can always be pushed again.
pub(super) fn check<V: View>(view: &V, put: &PutManifest, cluster_level: u32) -> StateResult<TagCheck, V> {
    let id = &put.repository;
    let mut added: u64 = 0;
    for name in &put.tags {
        added += u64::from(tag::tag(view, id, name)?.is_none_or(|record| record.digest != put.digest));
    }
    let mut bound = state(view, id, &put.digest)?.tag_bound;
    if added > 0 {
        let Some(max_existing) = quota::tag_limit(view, id, cluster_level)?.checked_sub(added) else {
            return Ok(TagCheck::OverQuota);
        };
        if bound.is_none_or(|bound| bound > max_existing) {
            bound = count_keys(view, &key::tags_of_manifest(id, &put.digest), max_existing)?;
            if bound.is_none() {
                return Ok(TagCheck::OverQuota);
            }
        }
        bound = bound.map(|bound| bound + added).filter(|bound| *bound >= MIN_STORED_BOUND);
    }
    // Older releases drop the bound at each push. Storing it while one of them runs would make the nodes' records
    // differ.
    let is_stored = bound.is_some() && cluster_level >= format_level::TAG_BOUNDS;
    Ok(TagCheck::Allowed(bound.filter(|_| is_stored)))
}

#[cfg(test)]
mod tests {
    use proto::settings::Quota;

    use super::super::tests::{at, id, manifest, old_put, old_view, push, restart, set_quota, view};
    use super::*;
    use crate::command::Response;
    use crate::command::image::PushRules;
    use crate::state::counting_view::CountingView;
    use crate::view::MemoryView;

    fn tagged(numbers: std::ops::Range<u32>) -> PutManifest {
        let names: Vec<String> = numbers.map(|number| number.to_string()).collect();
        manifest("a", "x", &[], &names.iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn is_stored(view: &mut MemoryView, numbers: std::ops::Range<u32>) -> bool {
        matches!(push(view, 1, tagged(numbers)), Response::ManifestStored { .. })
    }

    fn view_with_tags(count: u32) -> MemoryView {
        let mut view = view();
        assert!(is_stored(&mut view, 0..count));
        view
    }

    #[test]
    fn a_push_does_not_read_the_other_tags_of_its_image() {
        let view = CountingView::new(view_with_tags(2000));
        assert!(matches!(
            check(&view, &tagged(2000..2001), format_level::NEXT),
            Ok(TagCheck::Allowed(Some(2001)))
        ));
        assert!(view.take_rows() < 10);
    }

    #[test]
    fn deleted_tags_make_room_for_exactly_as_many() {
        let mut view = view_with_tags(200);
        set_quota(&mut view, Quota::Tags.as_str(), 200);
        assert!(!is_stored(&mut view, 200..201));
        tag::delete(&mut view, &id("a"), &"7".parse().unwrap()).unwrap();
        assert!(!is_stored(&mut view, 200..202));
        assert!(is_stored(&mut view, 200..201));
        assert!(!is_stored(&mut view, 201..202));
    }

    #[test]
    fn old_entries_drop_the_bound() {
        let mut view = old_view(format_level::TAG_BOUNDS);
        for (level, bound) in [(format_level::TAG_BOUNDS, Some(200)), (format_level::TAG_BOUNDS - 1, None)] {
            restart(&mut view, level, 2);
            at(&mut view, 1, old_put(PushRules::Oci, tagged(0..200)));
            assert_eq!(state(&view, &id("a"), &tagged(0..0).digest).unwrap().tag_bound, bound);
        }
    }
}
