//! Keeps the watch of a tag or digest up to date, and applies the cool-down. Nothing of a waiting image is stored but its
//! digest.

use std::ops::ControlFlow::{self, Break, Continue};

use proto::cool_down::{CoolDown, Hold, TagWatch};
use proto::digest::Digest;
use proto::image_manifests::{is_own_tag, subject_of_artifact};
use proto::name::{Reference, Tag};

use super::answers::Answers;
use super::request::{Freshness, Refusal, Request, Step};
use crate::plan::cool_down::{Check, decide, held_at, is_new, next_release};
use crate::state::tag_watch::{has_watch, watch};
use crate::state::{self, StateResult};
use crate::view::View;

/// Indexes that are read for one manifest.
const MAX_INDEXES: usize = 16;
/// Precision of [`TagWatch::used_ms`].
const USE_INTERVAL_MS: u64 = 24 * 3600 * 1000;

/// The images of a tag, upstream and in the cache.
#[derive(Clone, Copy)]
pub(super) struct Sight {
    /// `None`: upstream has deleted the tag.
    pub(super) named: Option<Digest>,
    /// The stored image, or else the pending one.
    pub(super) cached: Option<Digest>,
    pub(super) is_stored: bool,
}

/// The tags of attachments of served images have none.
pub(super) fn cool_down_of<V: View>(
    view: &V,
    request: &Request<'_>,
    tag: &Tag,
    stored: Option<Digest>,
) -> StateResult<Option<CoolDown>, V> {
    let Some(cool_down) = request.upstream.cool_down else { return Ok(None) };
    let subject = state::image::subject_of_tag(view, request.repository, tag)?;
    let is_own = stored.is_some_and(|image| is_own_tag(tag, &image));
    Ok((is_own || !is_served(view, request, subject)?).then_some(cool_down))
}

/// Returns the image that a client gets under a tag, once the watch has what upstream has answered.
pub(super) fn of_tag<V: View>(
    view: &V,
    request: &Request<'_>,
    cool_down: Option<CoolDown>,
    Sight { named, cached, is_stored }: Sight,
    answers: &Answers,
    now_ms: u64,
) -> StateResult<ControlFlow<Step, Digest>, V> {
    let missing = Break(Step::Refuse(Refusal::Missing));
    let (before, condition) = watch(view, request.repository, request.reference, now_ms)?;
    let mut after = before.clone();
    after.set_presence(named.is_some(), now_ms);
    let Some(cool_down) = cool_down else {
        if is_stored && request.upstream.import.is_none() && after != before && !answers.has_watched {
            return Ok(Break(Step::Watch(Box::new(after), condition)));
        }
        return Ok(named.map_or(missing, Continue));
    };
    let earlier = known_hold(view, request, &before, cool_down, named.filter(|_| cached.is_none()), now_ms)?;
    if named.or(cached).is_none() && earlier.is_none() {
        return Ok(missing);
    }
    let downloads = named.is_some() && (is_stored || !request.is_check);
    let hold = match earlier {
        // Another node may have seen more since, so the same answer is not stored twice.
        Some(hold) if answers.has_watched => hold,
        earlier => {
            let is_usable = |image: &Digest| !answers.is_deleted(image) && !(request.is_recalled)(image);
            let hold =
                decide(earlier.as_ref(), cool_down, Check { now_ms, upstream: named, cached }, &is_usable);
            let is_released = hold.served != earlier.and_then(|earlier| earlier.served).or(cached);
            // Upstream must still have the image that the tag takes.
            if let Some(image) =
                hold.served.filter(|image| hold.served != cached && answers.download(image).is_none())
            {
                let reference = Reference::Digest(image);
                if downloads && !state::image::is_active(view, request.repository, &image)? {
                    return Ok(Break(Step::Fetch(reference)));
                } else if is_released && answers.reply(&reference).is_none() {
                    return Ok(Break(Step::Ask(reference)));
                }
            }
            after.hold = Some(hold.clone());
            if !request.is_check && now_ms.abs_diff(after.used_ms) >= USE_INTERVAL_MS {
                after.used_ms = now_ms;
            }
            if after != before {
                return Ok(Break(Step::Watch(Box::new(after), condition)));
            }
            hold
        }
    };
    Ok(match (named, hold.served) {
        (None, _) => missing,
        _ if !downloads => Break(request.serve_stored(Freshness::Current)),
        (_, Some(image)) if answers.is_deleted(&image) => missing,
        (_, Some(image)) => Continue(image),
        (Some(newest), None)
            if next_release(&hold, cool_down).is_none() && (request.is_recalled)(&newest) =>
        {
            Break(Step::Refuse(Refusal::Recalled(newest)))
        }
        (_, None) => Break(refusal(&hold, cool_down)),
    })
}

/// In a cool-down, a digest is a new image, unless it belongs to a served one.
pub(super) fn of_digest<V: View>(
    view: &V,
    request: &Request<'_>,
    digest: Digest,
    answers: &Answers,
    now_ms: u64,
) -> StateResult<ControlFlow<Step>, V> {
    let Some(cool_down) = request.upstream.cool_down else { return Ok(Continue(())) };
    if is_served(view, request, Some(digest))? {
        return Ok(Continue(()));
    }
    let (before, condition) = watch(view, request.repository, request.reference, now_ms)?;
    let known = known_hold(view, request, &before, cool_down, Some(digest), now_ms)?;
    let hold =
        decide(known.as_ref(), cool_down, Check { now_ms, upstream: Some(digest), cached: None }, &|_| true);
    let verdict = if hold.served.is_some() { Continue(()) } else { Break(refusal(&hold, cool_down)) };
    let Some(download) = answers.download(&digest) else {
        // Clients that retry must not use up Docker Hub's limit on pulls.
        let is_known = known.is_some_and(|known| known.checked_ms <= now_ms)
            && !is_served(view, request, before.attached_to)?;
        return Ok(if is_known { verdict } else { Continue(()) });
    };
    // A container image must not avoid its cool-down by naming a subject.
    let attached_to = subject_of_artifact(&download.manifest, &download.content);
    if is_served(view, request, attached_to)? {
        return Ok(Continue(()));
    }
    let after = TagWatch { hold: Some(hold), attached_to, used_ms: now_ms, missing_since_ms: None, ..before };
    Ok(if answers.has_watched { verdict } else { Break(Step::Watch(Box::new(after), condition)) })
}

fn refusal(hold: &Hold, cool_down: CoolDown) -> Step {
    let release_ms = next_release(hold, cool_down).map(|(_, release_ms)| release_ms);
    Step::Refuse(release_ms.map_or(Refusal::Missing, |release_ms| Refusal::CoolingDown { release_ms }))
}

/// Whether the repository has a manifest, or an index of images that lists it. A list of signatures has not waited, so it
/// vouches for nothing.
fn is_served<V: View>(view: &V, request: &Request<'_>, digest: Option<Digest>) -> StateResult<bool, V> {
    let (Some(digest), id) = (digest, request.repository) else { return Ok(false) };
    for index in state::image::manifests_containing(view, id, &digest, MAX_INDEXES)? {
        if state::manifest::manifest(view, id, &index)?.is_some_and(|record| record.is_index())
            && !state::image::is_typed(view, id, &index)?
        {
            return Ok(true);
        }
    }
    Ok(state::manifest::manifest(view, id, &digest)?.is_some())
}

/// Returns the stored state of a tag or digest. If it has no image yet, and another name in the repository is held at
/// `newest`, then that image is not new, even after its eviction.
fn known_hold<V: View>(
    view: &V,
    request: &Request<'_>,
    watch: &TagWatch,
    cool_down: CoolDown,
    newest: Option<Digest>,
    now_ms: u64,
) -> StateResult<Option<Hold>, V> {
    let stored = watch.hold_of(cool_down);
    let holds_it = |other: &TagWatch| {
        other.hold_of(cool_down).is_some_and(|hold| hold.served == newest && !is_new(hold, cool_down, now_ms))
    };
    Ok(match newest {
        Some(digest)
            if stored.is_none_or(|hold| hold.served.is_none())
                && has_watch(view, request.repository, holds_it)? =>
        {
            Some(held_at(digest, cool_down, now_ms))
        }
        _ => stored.cloned(),
    })
}
