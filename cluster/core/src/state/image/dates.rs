//! The first and the last push of an image, by which lifecycle rules count.

use proto::copied::{Copied, UNKNOWN_AGE_MS};
use proto::digest::Digest;

use super::lookup::{Image, image, put_state};
use crate::key::{self, RepositoryId};
use crate::record::{ImageState, ManifestRecord};
use crate::state::records::{ApplyContext, StateResult, write};
use crate::view::ViewMut;

impl Image {
    /// Returns the dates that a copy of the image carries.
    pub fn pushes(&self) -> Copied {
        Copied {
            first_push_ms: if self.state.is_undated { UNKNOWN_AGE_MS } else { self.manifest.age_ms() },
            last_push_ms: self.state.copied_push_ms.unwrap_or_else(|| self.last_arrival_ms()),
        }
    }

    /// Returns when the image last arrived here, was pushed again or was restored.
    pub fn last_arrival_ms(&self) -> u64 {
        let later_ms = self.state.pushed_again_ms.max(self.state.activated_ms);
        later_ms.unwrap_or(0).max(self.manifest.pushed_ms)
    }
}

/// Dates an image that was just stored. `before` are its dates if it was here already. Without `copied`, its last push is
/// this one.
pub(super) fn merge<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    (id, digest): (&RepositoryId, &Digest),
    before: Option<Copied>,
    copied: Option<Copied>,
) -> StateResult<(), V> {
    if before.is_none() && copied.is_none() {
        return Ok(());
    }
    let Some(found) = image(view, id, digest)? else { return Ok(()) };
    let copied = copied.map(|copied| copied.until(context.now_ms));
    let merged = copied.map(|copied| before.map_or(copied, |before| before.merge(copied)));
    // An image without a date is now known to be as young as its arrival.
    let first_ms = merged.map(|merged| merged.first_push_ms);
    let first_ms = first_ms.or(before.filter(|before| !before.is_dated()).map(|_| found.manifest.pushed_ms));
    // The record of a new manifest has the first push already.
    if let Some(first_ms) =
        first_ms.filter(|first_ms| before.is_some() && *first_ms != found.manifest.age_ms())
    {
        let first_pushed_ms = Some(first_ms).filter(|first_ms| *first_ms < found.manifest.pushed_ms);
        write(view, key::manifest(id, digest), &ManifestRecord { first_pushed_ms, ..found.manifest.clone() });
    }
    let copied_push_ms = merged.map(|merged| merged.last_push_ms).filter(|last_ms| *last_ms < context.now_ms);
    if copied_push_ms != found.state.copied_push_ms {
        put_state(view, context, id, digest, &found.manifest, ImageState { copied_push_ms, ..found.state });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::tests::{at, digest, id, manifest, old_view, push, put_by, remove, view};
    use super::*;
    use crate::command::image::{ImageCommand, Provenance, PushRules, PutImage};
    use crate::command::removal::Removal;
    use crate::command::{Command, PutManifest};
    use crate::record::{ManifestOrigin, Source};
    use crate::view::MemoryView;

    fn copy(first_push_ms: u64, last_push_ms: u64) -> Command {
        let provenance =
            Some(Provenance { copied: Some(Copied { first_push_ms, last_push_ms }), ..Source::Push.into() });
        ImageCommand::Put(PutImage {
            manifest: manifest("a", "m", &[], &["v1"]),
            rules: PushRules::Oci,
            provenance,
        })
        .into()
    }

    fn stored(view: &MemoryView) -> Image {
        image(view, &id("a"), &digest("m")).unwrap().unwrap()
    }

    fn dates(view: &MemoryView) -> (u64, u64) {
        (stored(view).pushes().first_push_ms, stored(view).pushes().last_push_ms)
    }

    #[test]
    fn copies_give_the_same_dates_in_any_order_and_a_push_is_the_last_one() {
        for copies in [[(20, 40), (10, 30), (0, 5)], [(0, 5), (10, 30), (20, 40)]] {
            let mut view = view();
            for (time_ms, (first_ms, last_ms)) in (100..).zip(copies) {
                at(&mut view, time_ms, copy(first_ms, last_ms));
            }
            assert_eq!((dates(&view), stored(&view).manifest.pushed_ms), ((10, 40), 100));
            push(&mut view, 200, manifest("a", "m", &[], &["v2"]));
            assert_eq!(dates(&view), (10, 200));
            at(&mut view, 300, copy(900, 900));
            assert_eq!(dates(&view), (10, 300));
        }
    }

    #[test]
    fn old_entries_ignore_the_last_push() {
        let mut view = old_view(crate::format_level::RELEASED);
        at(&mut view, 100, copy(10, 30));
        assert_eq!((dates(&view), stored(&view).state), ((10, 100), ImageState::default()));
    }

    #[test]
    fn a_restored_image_keeps_its_pusher_and_its_time_and_counts_as_pushed_again() {
        let by = |name: &str| PutManifest {
            origin: Some(ManifestOrigin { pushed_by: name.to_owned(), platform: None }),
            ..manifest("a", "m", &[], &["v1"])
        };
        let mut view = view();
        push(&mut view, 10, by("bob"));
        let before = stored(&view).manifest;
        at(&mut view, 20, remove("m", Removal::Delete));
        at(&mut view, 30, put_by(PushRules::Trash, by("alice")));
        assert_eq!((stored(&view).manifest, dates(&view)), (before, (10, 30)));
    }
}
