//! Keeps a tag from naming the wrong image.
//!
//! A *pin* ties a tag's name to a digest. While the tag exists, the pin holds as long as its image is protected. After a
//! lifecycle rule has deleted an immutable tag, the pin *reserves* the name, until a user deletes it too.

use proto::digest::Digest;
use proto::image_manifests::{CHART_CONFIGURATION_TYPE, CONFIGURATION_TYPES, is_own_tag};
use proto::name::Tag;

use super::immutability::is_immutable;
use super::lookup::state;
use super::source::tag_source;
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{Cause, PinRecord};
use crate::state::manifest::manifest;
use crate::state::records::{ApplyContext, StateResult, log_time, read, write};
use crate::state::tag;
use crate::view::{View, ViewMut};

/// Why a tag cannot name another manifest, apart from being immutable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TagObstacle {
    #[error("it is protected: push another tag, or end the protection with `shoal image unprotect`")]
    Protected,
    #[error(
        "it is immutable, and stays reserved for {0}, which a lifecycle rule has deleted: push another tag, or free the \
         name with `shoal image delete`"
    )]
    Reserved(Digest),
    #[error(
        "it names a {held}, and this is a {pushed}: push charts to a repository of their own, or delete the tag first"
    )]
    OtherKind { held: &'static str, pushed: &'static str },
}

fn pin<V: View>(view: &V, id: &RepositoryId, name: &Tag) -> StateResult<Option<Digest>, V> {
    Ok(read::<PinRecord, V>(view, &key::pin(id, name))?.map(|pin| pin.digest))
}

pub(in crate::state) fn put(view: &mut impl ViewMut, id: &RepositoryId, name: &Tag, digest: Digest) {
    write(view, key::pin(id, name), &PinRecord { digest });
}

pub(super) fn delete<V: ViewMut>(view: &mut V, id: &RepositoryId, name: &Tag) -> StateResult<(), V> {
    if pin(view, id, name)?.is_some() {
        view.delete(key::pin(id, name));
    }
    Ok(())
}

/// Whether the tag exists, and a protection has named it.
pub fn is_protected_tag<V: View>(view: &V, id: &RepositoryId, name: &Tag) -> StateResult<bool, V> {
    let Some(digest) = pin(view, id, name)? else { return Ok(false) };
    Ok(tag::tag(view, id, name)?.is_some_and(|tag| tag.digest == digest)
        && state(view, id, &digest)?.protected_until_ms > Some(log_time(view)?))
}

/// Returns the image for which the name of a deleted tag is reserved.
pub fn reserved_for<V: View>(view: &V, id: &RepositoryId, name: &Tag) -> StateResult<Option<Digest>, V> {
    let Some(digest) = pin(view, id, name)? else { return Ok(None) };
    Ok((tag::tag(view, id, name)?.is_none() && is_immutable(view, id, name)?).then_some(digest))
}

/// Returns the pin that keeps the tag from naming `digest`.
pub fn pin_obstacle<V: View>(
    view: &V,
    id: &RepositoryId,
    name: &Tag,
    digest: &Digest,
) -> StateResult<Option<TagObstacle>, V> {
    if pin(view, id, name)?.is_none_or(|pinned| pinned == *digest) {
        return Ok(None);
    }
    if is_protected_tag(view, id, name)? {
        return Ok(Some(TagObstacle::Protected));
    }
    Ok(reserved_for(view, id, name)?.map(TagObstacle::Reserved))
}

/// Keeps a chart and a container image from taking each other's tag. Helm makes the tag of a chart from its version, so
/// it easily equals that of the image which the chart deploys.
pub fn kind_obstacle<V: View>(
    view: &V,
    id: &RepositoryId,
    name: &Tag,
    artifact_type: Option<&str>,
) -> StateResult<Option<TagObstacle>, V> {
    let kind = |artifact_type: Option<&str>| match artifact_type {
        Some(CHART_CONFIGURATION_TYPE) => Some("Helm chart"),
        other => other.is_none_or(|kind| CONFIGURATION_TYPES.contains(&kind)).then_some("container image"),
    };
    let Some((pushed, current)) = kind(artifact_type).zip(tag::tag(view, id, name)?) else { return Ok(None) };
    let held = manifest(view, id, &current.digest)?.and_then(|held| kind(held.artifact_type.as_deref()));
    Ok(held.filter(|held| *held != pushed).map(|held| TagObstacle::OtherKind { held, pushed }))
}

/// Call this before a tag is pointed to `digest`. Only the pin of a tag that stays where it is goes on.
pub(super) fn before_push<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    name: &Tag,
    digest: &Digest,
) -> StateResult<(), V> {
    if pin(view, id, name)?.is_some() && tag::tag(view, id, name)?.is_none_or(|tag| tag.digest != *digest) {
        view.delete(key::pin(id, name));
    }
    Ok(())
}

/// Call this before a tag is removed. A cache reserves nothing: it could never serve that name again once its upstream
/// has moved it.
pub(super) fn before_removal<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    name: &Tag,
    cause: &Cause,
) -> StateResult<(), V> {
    if context.entry_level >= format_level::NEXT
        && cause.expiry().is_some()
        && let Some(record) = tag::tag(view, id, name)?.filter(|record| is_own_tag(name, &record.digest))
        && is_immutable(view, id, name)?
        && !tag_source(view, id, name, &record)?.is_cache()
    {
        put(view, id, name, record.digest);
        return Ok(());
    }
    delete(view, id, name)
}

#[cfg(test)]
mod tests {
    use proto::settings::{Mutability, TagMutability};

    use super::super::tests::{at, digest, id, manifest, old_view, push, untag, view};
    use super::*;
    use crate::command::image::ImageCommand;
    use crate::command::removal::{Removal, RemoveImage};
    use crate::command::{Command, ImageRefusal, PutManifest, RepositoryCommand, Response};
    use crate::record::Expiry;
    use crate::view::MemoryView;

    /// Returns the reason for the refusal, if there is one.
    fn refusal(view: &mut MemoryView, time_ms: u64, put: PutManifest) -> Option<String> {
        match push(view, time_ms, put) {
            Response::ImageRefused(ImageRefusal::TagKept { reason, .. }) => Some(reason),
            response => {
                assert!(matches!(response, Response::ManifestStored { .. }), "{response:?}");
                None
            }
        }
    }

    fn protect(tag: Option<&str>, until_ms: Option<u64>) -> Command {
        let tag = tag.map(|tag| tag.parse().unwrap());
        ImageCommand::Protect { repository: id("a"), digest: Some(digest("one")), until_ms, tag }.into()
    }

    #[test]
    fn a_protection_covers_only_the_tag_that_it_names_and_only_while_it_lasts() {
        let mut view = view();
        push(&mut view, 1, manifest("a", "one", &[], &["v1", "latest"]));
        at(&mut view, 2, protect(Some("v1"), Some(10)));
        assert_eq!(refusal(&mut view, 3, manifest("a", "one", &[], &["v1"])), None);
        assert_eq!(
            refusal(&mut view, 3, manifest("a", "two", &[], &["v1"])),
            Some(TagObstacle::Protected.to_string())
        );
        assert_eq!(at(&mut view, 3, untag("v1")), Response::ImageRefused(ImageRefusal::Protected));
        assert_eq!(refusal(&mut view, 3, manifest("a", "two", &[], &["latest"])), None);
        for (time_ms, commands) in [
            (4, vec![protect(None, None), protect(None, Some(20))]),
            (11, vec![protect(None, Some(20))]),
            (11, vec![]),
        ] {
            let mut view = view.clone();
            commands.into_iter().for_each(|command| _ = at(&mut view, time_ms, command));
            assert_eq!(refusal(&mut view, time_ms, manifest("a", "two", &[], &["v1"])), None);
        }
    }

    /// Returns a state in which this cause has deleted the immutable tag `v1`.
    fn deleted_by(mut view: MemoryView, cause: Cause) -> MemoryView {
        let mutability = Mutability::new(TagMutability::Immutable, Vec::new()).unwrap();
        at(
            &mut view,
            1,
            Command::Repository(Box::new(RepositoryCommand::SetMutability {
                repository: id("a"),
                mutability,
            })),
        );
        push(&mut view, 1, manifest("a", "one", &[], &["v1"]));
        let removal =
            RemoveImage { cause, ..RemoveImage::of_user(id("a"), Some(digest("one")), Removal::Trash) };
        assert!(matches!(at(&mut view, 2, removal.into()), Response::ImagesDeleted(_)));
        view
    }

    #[test]
    fn an_expired_immutable_tag_stays_reserved_until_a_user_deletes_it() {
        let (other, rule) = (|| manifest("a", "two", &[], &["v1"]), || Cause::Rule(Expiry::default()));
        let mut expired = deleted_by(view(), rule());
        assert_eq!(refusal(&mut expired, 3, other()), Some(TagObstacle::Reserved(digest("one")).to_string()));
        assert_eq!(refusal(&mut expired.clone(), 3, manifest("a", "one", &[], &["v1"])), None);
        assert!(matches!(at(&mut expired, 3, untag("v1")), Response::ImagesDeleted(_)));
        assert_eq!(refusal(&mut expired, 4, other()), None);
        assert_eq!(refusal(&mut deleted_by(view(), Cause::User), 3, other()), None);
        assert_eq!(refusal(&mut deleted_by(old_view(format_level::RELEASED), rule()), 3, other()), None);
    }

    #[test]
    fn a_chart_and_a_container_image_never_take_each_other_s_tag() {
        let kinds = [Some(CHART_CONFIGURATION_TYPE), Some(CONFIGURATION_TYPES[0]), None, Some("text/spdx")];
        let of = |content, kind: Option<&str>| PutManifest {
            artifact_type: kind.map(str::to_owned),
            ..manifest("a", content, &[], &["1.0"])
        };
        for (held, pushed) in (0..4).flat_map(|held| (0..4).map(move |pushed| (held, pushed))) {
            let mut view = view();
            push(&mut view, 1, of("one", kinds[held]));
            let is_refused = matches!((held, pushed), (0, 1 | 2) | (1 | 2, 0));
            assert_eq!(
                refusal(&mut view, 2, of("two", kinds[pushed])).is_some(),
                is_refused,
                "{held} {pushed}"
            );
        }
    }
}
