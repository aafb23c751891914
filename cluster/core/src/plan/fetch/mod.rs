//! Decides the next step of a read in a cache, or in a repository that is being moved here.
//!
//! The node reads its state, plans, acts, and plans again, until the step is [`Step::Serve`], [`Step::Forward`] or
//! [`Step::Refuse`]. It remembers only what upstream has answered, so losing that costs nothing but requests.

mod answers;
mod hold;
mod request;
mod store;

use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use proto::digest::Digest;
use proto::name::{Reference, Tag};

use crate::key::RepositoryId;
use crate::record::{PendingTag, Source, TagRecord};
use crate::state::image::{has_arrived, is_active, lacks_platform, missing_layers};
use crate::state::{self, StateResult};
use crate::view::View;
pub use answers::{Answer, Answers, Download, Outcome, Reply};
pub use request::{Fetcher, Freshness, Refusal, Request, Served, Step, follows_upstream, may_ask};
pub use store::manifest_to_store;

/// Maximum number of steps of one read. Each waiting image can turn out to be deleted, and other fetches can take the room.
pub const MAX_STEPS: usize = 64;
/// Maximum time for upstream to respond if an image is here.
pub const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);

pub fn plan<V: View>(
    view: &V,
    request: &Request<'_>,
    answers: &Answers,
    now_ms: u64,
) -> StateResult<Step, V> {
    if !may_ask(view, request.repository, request.upstream, request.reference)? {
        return Ok(request.serve_stored(Freshness::Current));
    }
    match request.reference {
        Reference::Digest(digest) => plan_digest(view, request, *digest, answers, now_ms),
        Reference::Tag(tag) => plan_tag(view, request, tag, answers, now_ms),
    }
}

/// Returns what a client gets if upstream fails or is slow, or the wanted image is missing, recalled or cannot fit: the
/// last complete image, or else the pending one.
pub fn fallback<V: View>(
    view: &V,
    request: &Request<'_>,
    answers: &Answers,
    now_ms: u64,
) -> StateResult<Option<Served>, V> {
    let stale = |reference| Served::new(reference, Freshness::Stale(answers.age(now_ms)));
    if is_stored(view, request)? {
        return Ok(Some(stale(request.reference.clone())));
    }
    let Reference::Tag(tag) = request.reference else { return Ok(None) };
    Ok(usable_pending(view, request, tag)?.map(|pending| stale(Reference::Digest(pending.digest))))
}

fn plan_digest<V: View>(
    view: &V,
    request: &Request<'_>,
    digest: Digest,
    answers: &Answers,
    now_ms: u64,
) -> StateResult<Step, V> {
    let is_here = is_active(view, request.repository, &digest)?;
    if is_here && !lacks_layers(view, request, &digest)? {
        return Ok(request.serve_stored(Freshness::Current));
    }
    if let Some(step) = request.unless_fetched_here(is_here, Freshness::Current) {
        return Ok(step);
    }
    if is_here {
        return Ok(Step::Serve(Served {
            fetches_rest: true,
            ..Served::new(request.reference.clone(), Freshness::Current)
        }));
    }
    if answers.is_missing(request, now_ms) || answers.is_deleted(&digest) {
        return Ok(Step::Refuse(Refusal::Missing));
    }
    if (request.is_recalled)(&digest) {
        return Ok(Step::Refuse(Refusal::Recalled(digest)));
    }
    if let Break(step) = hold::of_digest(view, request, digest, answers, now_ms)? {
        return Ok(step);
    }
    let Some(download) = answers.download(&digest) else { return Ok(Step::Fetch(request.reference.clone())) };
    Ok(Step::Store(Box::new(manifest_to_store(view, request.repository, request.upstream, download)?)))
}

/// The local state of a tag that follows upstream.
struct Here<'a> {
    tag: &'a Tag,
    stored: Option<TagRecord>,
    pending: Option<PendingTag>,
}

impl Here<'_> {
    fn stored(&self) -> Option<Digest> {
        self.stored.as_ref().map(|record| record.digest)
    }

    fn pending(&self) -> Option<Digest> {
        self.pending.as_ref().map(|pending| pending.digest)
    }
}

fn plan_tag<V: View>(
    view: &V,
    request: &Request<'_>,
    tag: &Tag,
    answers: &Answers,
    now_ms: u64,
) -> StateResult<Step, V> {
    let id = request.repository;
    if !follows_upstream(view, id, request.upstream, tag)? {
        return Ok(request.serve_stored(Freshness::Current));
    }
    let here =
        Here { tag, stored: state::tag::tag(view, id, tag)?, pending: usable_pending(view, request, tag)? };
    // An earlier answer may be older than the state. So it only confirms, and never moves a tag.
    let confirmed =
        answers.valid_image(request, now_ms).filter(|image| here.pending().or(here.stored()) == Some(*image));
    let is_current = confirmed.is_some() && confirmed == here.stored();
    if let Some(image) = confirmed.filter(|_| is_current)
        && !lacks_layers(view, request, &image)?
    {
        return Ok(request.serve_stored(Freshness::Current));
    }
    let freshness = if is_current { Freshness::Current } else { Freshness::Stale(answers.age(now_ms)) };
    if let Some(step) = request.unless_fetched_here(is_stored(view, request)?, freshness) {
        return Ok(step);
    }
    let wanted = match confirmed {
        Some(image) => Continue(Wanted { image, download: request.reference.clone() }),
        None => wanted_image(view, request, &here, answers, now_ms)?,
    };
    match wanted {
        Break(step) => Ok(step),
        Continue(wanted) => take_image(view, request, &here, wanted, answers, now_ms),
    }
}

/// Image that a tag should name.
struct Wanted {
    image: Digest,
    /// Reference by which upstream sends its manifest.
    download: Reference,
}

fn wanted_image<V: View>(
    view: &V,
    request: &Request<'_>,
    here: &Here<'_>,
    answers: &Answers,
    now_ms: u64,
) -> StateResult<ControlFlow<Step, Wanted>, V> {
    let (reference, cached) = (request.reference.clone(), here.stored().or(here.pending()));
    if answers.is_missing(request, now_ms) {
        return Ok(Break(Step::Refuse(Refusal::Missing)));
    }
    let mut cool_down = hold::cool_down_of(view, request, here.tag, here.stored())?;
    let named = match answers.reply(&reference) {
        // Comparing does not use up Docker Hub's limit on pulls, and downloads nothing that waits or is recalled.
        None if cached.is_some() || cool_down.is_some() || request.has_recalls => {
            return Ok(Break(Step::Ask(reference)));
        }
        None | Some((_, Reply::Unnamed)) => return Ok(Break(Step::Fetch(reference))),
        // Another fetch has moved the tag meanwhile, perhaps to a later image.
        Some((at_ms, reply))
            if here
                .stored
                .as_ref()
                .is_some_and(|tag| tag.pushed_ms > at_ms && reply.digest() != Some(tag.digest))
                && cool_down.is_none() =>
        {
            return Ok(Break(Step::Ask(reference)));
        }
        Some((_, reply)) => reply.digest(),
    };
    // An image must not avoid its cool-down under the tag of a signature.
    if let Some(new) = named.filter(|_| named != here.stored() && named != here.pending())
        && cool_down.is_none()
        && request.upstream.cool_down.is_some()
        && !(request.is_recalled)(&new)
    {
        let Some(download) = store::find(view, request, answers, new)? else {
            return Ok(Break(Step::Fetch(reference)));
        };
        cool_down = request.upstream.cool_down.filter(|_| !download.is_artifact());
    }
    // A tag that the cache has under the repository's other name is not new to it.
    let cached = match request.upstream.other_name.clone().filter(|_| cached.is_none() && cool_down.is_some())
    {
        Some(name) => {
            let other = RepositoryId { registry: request.repository.registry.clone(), name };
            state::tag::tag(view, &other, here.tag)?.map(|record| record.digest)
        }
        None => cached,
    };
    let check = hold::Sight { named, cached, is_stored: here.stored.is_some() };
    let wanted = hold::of_tag(view, request, cool_down, check, answers, now_ms)?;
    Ok(wanted.map_continue(|image| Wanted {
        image,
        download: if cool_down.is_some() { Reference::Digest(image) } else { reference },
    }))
}

/// Makes the tag name `wanted`, at least as a pending tag.
fn take_image<V: View>(
    view: &V,
    request: &Request<'_>,
    here: &Here<'_>,
    Wanted { image: wanted, download }: Wanted,
    answers: &Answers,
    now_ms: u64,
) -> StateResult<Step, V> {
    let (id, reference, tag) = (request.repository, request.reference.clone(), here.tag);
    if here.stored() == Some(wanted) {
        if let Some(pending) = state::pending_tag::pending_tag(view, id, tag)? {
            return Ok(Step::DropPending(tag.clone(), pending.digest));
        }
        let fetches_rest = lacks_layers(view, request, &wanted)?;
        return Ok(Step::Serve(Served { fetches_rest, ..Served::new(reference, Freshness::Current) }));
    }
    if (request.is_recalled)(&wanted) {
        return Ok(Step::Refuse(Refusal::Recalled(wanted)));
    }
    let Some(download) = store::find(view, request, answers, wanted)? else {
        return Ok(Step::Fetch(download));
    };
    let fetched = store::with_tag(view, request, &download, tag, here.stored())?;
    let is_recorded = match here.pending.as_ref().filter(|pending| pending.digest == wanted) {
        Some(pending) => {
            pending.ignored == fetched.ignored && !has_arrived(view, id, tag, pending, &fetched.complete)?
        }
        None => false,
    };
    if !is_active(view, id, &wanted)? || !(is_recorded || answers.has_stored) {
        return Ok(Step::Store(Box::new(fetched)));
    }
    // An incomplete image takes the place of a complete one only while upstream is known to send it.
    let served = match here.stored.is_some() && answers.is_interrupted(wanted) {
        true => Served::new(reference, Freshness::Stale(answers.age(now_ms))),
        false => Served { fetches_rest: true, ..Served::new(Reference::Digest(wanted), Freshness::Current) },
    };
    Ok(Step::Serve(Served { pending: Some(wanted), ..served }))
}

/// Ignores a pending tag of another source, or whose image is recalled or archived.
fn usable_pending<V: View>(view: &V, request: &Request<'_>, tag: &Tag) -> StateResult<Option<PendingTag>, V> {
    let Some(pending) = state::pending_tag::pending_tag(view, request.repository, tag)? else {
        return Ok(None);
    };
    let is_usable = pending.source == Source::of_upstream(request.upstream)
        && !(request.is_recalled)(&pending.digest)
        && is_active(view, request.repository, &pending.digest)?;
    Ok(is_usable.then_some(pending))
}

/// Whether the requested reference names an image that is not archived.
fn is_stored<V: View>(view: &V, request: &Request<'_>) -> StateResult<bool, V> {
    let digest = match request.reference {
        Reference::Tag(tag) => state::tag::tag(view, request.repository, tag)?.map(|record| record.digest),
        Reference::Digest(digest) => Some(*digest),
    };
    digest.map_or(Ok(false), |digest| is_active(view, request.repository, &digest))
}

fn lacks_layers<V: View>(view: &V, request: &Request<'_>, digest: &Digest) -> StateResult<bool, V> {
    Ok(!missing_layers(view, request.repository, digest)?.is_empty()
        || lacks_platform(view, request.repository, digest)?)
}
