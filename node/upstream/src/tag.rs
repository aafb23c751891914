//! Acts on upstream's answer about a tag: fetches its new image, or drops a signature that upstream has withdrawn.

use std::sync::Arc;

use cluster_core::key::RepositoryId;
use proto::name::{Reference, Tag};
use proto::upstream::Upstream;

use crate::imports::can_do_without;
use crate::rest::complete_tag;
use crate::runner::{Resolved, Run};
use crate::shared_run::{self, Finish, share_refresh, tagged_image};
use crate::withdrawal::drop_withdrawn_tag;
use crate::{UpstreamError, UpstreamResult, Upstreams, missing};

/// Like [`shared_run::finish`], and starts what follows for a tag.
pub(super) async fn finish(run: &mut Run<'_>) -> UpstreamResult<Resolved> {
    // Read first, because the run may evict this image to make room for the new one.
    let former = tagged_image(run).map_err(UpstreamError::from)?;
    let done = shared_run::finish(run).await;
    let Run { upstreams, repository, upstream, reference, asked_ms, .. } = *run;
    let Reference::Tag(tag) = reference else { return done };
    match (&done, former.or(tagged_image(run).map_err(UpstreamError::from)?)) {
        // A tag that has moved is in use, so its new image is fetched at once.
        (Ok(Resolved { pending: Some(image), .. }), Some(_)) => {
            drop(complete_tag(upstreams, repository, upstream, tag, *image));
        }
        (Err(error), Some(_))
            if error.fault().is_missing()
                && asked_ms.is_some()
                && upstream.import.is_none()
                && !drop_withdrawn_tag(upstreams, repository, upstream, tag).await =>
        {
            tracing::warn!(%repository, %tag, "the upstream registry no longer has this tag, or hides it: serving the cached image");
        }
        _ => {}
    }
    match done {
        Err(error) if can_do_without(upstreams.store(), repository, upstream, &error) => {
            Err(Arc::new(missing(upstream)))
        }
        done => done,
    }
}

/// Fetches the signature or other artifact that a fallback tag names, with its layers. If a cool-down holds it, its
/// other platforms are left out: this is itself a step of fetching a whole image.
pub(super) async fn fetch_attached_tag(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
) -> UpstreamResult<()> {
    fetch_until_stored(upstreams, repository, upstream, tag, |run| Box::pin(finish(run))).await
}

/// Compares a tag with upstream, and waits for the layers of its image, and so for the tag to be stored.
pub(super) async fn fetch_until_stored(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
    finish: Finish,
) -> UpstreamResult<()> {
    match share_refresh(upstreams, repository, upstream, &Reference::Tag(tag.clone()), finish).await?.pending
    {
        Some(image) => complete_tag(upstreams, repository, upstream, tag, image).await,
        None => Ok(()),
    }
}
