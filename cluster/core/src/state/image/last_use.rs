//! When an image was last used, and whether it lost a tag or an index. Lifecycle rules and the eviction of cached
//! images go by this.

use std::collections::BTreeSet;

use proto::digest::Digest;

use super::super::records::{ApplyContext, StateResult};
use super::lookup::{Image, MAX_READS, image, put_state};
use crate::format_level;
use crate::key::RepositoryId;
use crate::record::ImageState;
use crate::view::{View, ViewMut};

/// Returns when the image was last pushed, restored or pulled. The pull of a platform counts for each index that
/// contains it, also through other indexes. At most 10,000 of these manifests are read.
pub fn last_use_ms<V: View>(view: &V, id: &RepositoryId, used: &Image) -> StateResult<u64, V> {
    Ok(last_pull_ms(view, id, used)?.unwrap_or(0).max(used.last_arrival_ms()))
}

/// Like [`last_use_ms`], for pulls only.
pub fn last_pull_ms<V: View>(view: &V, id: &RepositoryId, used: &Image) -> StateResult<Option<u64>, V> {
    let mut last_ms = used.state.last_pull_ms;
    let (mut unread, mut seen) = (used.manifest.children.clone(), BTreeSet::new());
    while seen.len() < MAX_READS
        && let Some(digest) = unread.pop()
    {
        if seen.insert(digest)
            && let Some(child) = image(view, id, &digest)?
        {
            last_ms = last_ms.max(child.state.last_pull_ms);
            unread.extend(child.manifest.children);
            unread.truncate(MAX_READS);
        }
    }
    Ok(last_ms)
}

pub(super) fn record_repeated_push<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<(), V> {
    // An imported image without a date is now known to be as young as this push.
    record(view, context, id, digest, |state| {
        (state.pushed_again_ms, state.is_undated) = (Some(context.now_ms), false)
    })
}

pub(super) fn record_lost_tag<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<(), V> {
    record(view, context, id, digest, |state| state.untagged_ms = Some(context.now_ms))
}

pub(super) fn record_lost_index<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<(), V> {
    record(view, context, id, digest, |state| state.was_part = true)
}

fn record<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
    change: impl FnOnce(&mut ImageState),
) -> StateResult<(), V> {
    if context.entry_level >= format_level::IMAGE_USE
        && let Some(mut image) = image(view, id, digest)?
    {
        change(&mut image.state);
        put_state(view, context, id, digest, &image.manifest, image.state);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::tests::{
        at, digest, id, manifest, old_put, old_view, push, put_by, restart, untag, view,
    };
    use super::*;
    use crate::command::image::{ImageCommand, Pull, PushRules};
    use crate::command::removal::{Planned, Removal, RemoveImage};
    use crate::command::{Batch, Command, ImageRefusal, Response};
    use crate::state::apply_entry;
    use crate::view::MemoryView;

    /// Returns a state with the platform `arm` in the index `inner`, which is in the index `outer` with the tag `v1`.
    fn nested() -> MemoryView {
        let mut view = view();
        push(&mut view, 1, manifest("a", "arm", &[], &[]));
        push(&mut view, 1, manifest("a", "inner", &["arm", "absent"], &[]));
        push(&mut view, 1, manifest("a", "outer", &["inner"], &["v1"]));
        view
    }

    fn outer(view: &MemoryView) -> Image {
        image(view, &id("a"), &digest("outer")).unwrap().unwrap()
    }

    fn put(content: &str, rules: PushRules) -> Command {
        put_by(rules, manifest("a", content, &[], &["v1"]))
    }

    fn pull(content: &str) -> Command {
        ImageCommand::RecordPulls(vec![Pull { repository: id("a"), digest: digest(content), at_ms: 5 }])
            .into()
    }

    #[test]
    fn uses_and_lost_tags_are_recorded_and_the_push_time_stays() {
        for (command, used_ms, untagged_ms) in [
            (pull("arm"), 5, None),
            (put("outer", PushRules::Oci), 5, None),
            (put("outer", PushRules::Upstream), 1, None),
            (put("other", PushRules::Ecr), 1, Some(5)),
            (untag("v1"), 1, Some(5)),
        ] {
            let mut view = nested();
            at(&mut view, 5, command.clone());
            let image = outer(&view);
            assert_eq!(last_use_ms(&view, &id("a"), &image).unwrap(), used_ms, "{command:?}");
            assert_eq!((image.manifest.pushed_ms, image.state.untagged_ms), (1, untagged_ms), "{command:?}");
        }
    }

    #[test]
    fn an_image_that_was_used_since_the_plan_stays() {
        for command in [pull("arm"), put("outer", PushRules::Oci)] {
            let mut view = nested();
            at(&mut view, 5, command);
            let mut expire = |idle_since_ms| {
                let image = Some(Planned { idle_since_ms, ..digest("outer").into() });
                at(
                    &mut view,
                    6,
                    RemoveImage { image, ..RemoveImage::of_user(id("a"), None, Removal::Trash) }.into(),
                )
            };
            assert_eq!(expire(Some(1)), Response::ImageRefused(ImageRefusal::Changed));
            assert!(matches!(expire(Some(5)), Response::ImagesDeleted(_)));
        }
    }

    #[test]
    fn old_entries_record_no_repeated_push_and_no_lost_tag() {
        let mut view = old_view(format_level::IMAGE_USE);
        let put = |content| old_put(PushRules::Oci, manifest("a", content, &[], &["v1"]));
        let commands = vec![put("outer"), put("outer"), put("other")];
        apply_entry(&mut view, 8, format_level::IMAGE_USE - 1, Batch { time_ms: 5, commands }).unwrap();
        assert_eq!(outer(&view).state, ImageState::default());
        at(&mut view, 5, put("outer"));
        restart(&mut view, format_level::IMAGE_USE - 1, 3);
        at(&mut view, 5, pull("outer"));
        assert_eq!(outer(&view).state, ImageState { last_pull_ms: Some(5), ..ImageState::default() });
    }
}
