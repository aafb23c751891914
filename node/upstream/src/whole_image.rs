//! Fetches everything that belongs to a cached image. Clients pull only their own platform, and few pull signatures, so
//! a copy of what is cached would lack the rest.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::plan::eviction::rest_of;
use cluster_core::state::image::{Addition, Extent, Whole, whole};
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use macros::boxed;
use outgoing::Fault;
use proto::digest::Digest;
use proto::image_manifests::{MAX_MANIFESTS, TooManyManifests};
use proto::name::Reference;
use proto::referrer::cosign_tags;
use proto::upstream::Upstream;
use runtime::retry;
use store::Store;
use store::error::{RefusableResult, Result};
use store::eviction::check_room;
use store::recall::recall_of_image;
use store::stored_manifest::{is_complete, stored_manifest};

use crate::error::unless_absent;
use crate::referrers::refresh_referrers;
use crate::rest::{fetch_layers, log_failure};
use crate::running::Part;
use crate::shared_run::fetch_by_digest;
use crate::tag::fetch_attached_tag;
use crate::watch::look_up_upstream;
use crate::{REFRESH_TIMEOUT, UpstreamError, UpstreamResult, Upstreams, upstream_of_image};

const MAX_CONCURRENT_MANIFESTS: usize = 4;
/// Longest pause of a rate limit that a fetch waits for, and how often it does. Some registries allow one manifest a
/// second.
const MAX_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSES: usize = 30;

/// Origin of a fetch. It decides how long upstream is waited for if only attachments may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester {
    /// A user has asked for this one copy, and waits for upstream's answer.
    User,
    /// A job waits some seconds. A silent registry must not hold up the other images of a job.
    Job,
}

/// Makes a cached image as complete as a pushed one: fetches the images of an index and the manifests attached to
/// any of them, with their layers. Skips those that upstream does not have. Fails if platforms or layers that it
/// has are still missing. Does nothing for other images. Dropping the future does not stop the fetch, and a
/// repeated call joins it.
#[boxed]
pub async fn fetch_whole_image(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    image: Digest,
    requester: Requester,
) -> UpstreamResult<()> {
    let Some(upstream) =
        upstream_of_image(upstreams.store(), repository, &image).map_err(UpstreamError::from)?
    else {
        return Ok(());
    };
    let is_whole =
        || async { is_whole(upstreams.store(), repository, &image).await.map_err(UpstreamError::from) };
    // The passes of an import bring the signatures.
    if requester == Requester::Job && upstream.import.is_some() && is_whole().await? {
        return Ok(());
    }
    let mut fetch = join_fetch(upstreams, repository, &upstream, image);
    let fetched = match tokio::time::timeout(REFRESH_TIMEOUT, &mut fetch).await {
        Ok(fetched) => fetched,
        Err(_) if requester == Requester::Job && is_whole().await? => return Ok(()),
        Err(_) => fetch.await,
    };
    let Err(error) = fetched else { return Ok(()) };
    let is_usable = if error.fault().is_outage() || error.fault() == Fault::Forbidden {
        has_all_parts(upstreams.store(), repository, &image).await.map_err(UpstreamError::from)?
    } else {
        requester == Requester::Job && is_whole().await?
    };
    if is_usable { Ok(()) } else { Err(error) }
}

/// Whether all platforms of an image are here, with their layers.
async fn has_all_parts(store: &Store, repository: &RepositoryId, image: &Digest) -> Result<bool> {
    let reader = store.metadata().read().await?;
    tokio::task::block_in_place(|| has_extent(store, &reader, repository, image, Extent::Parts))
}

/// Returns the attachments in `copied` of which only the manifest is cached, as after a client has listed them.
pub fn incomplete_attachments(
    store: &Store,
    repository: &RepositoryId,
    image: &Digest,
    copied: &Whole,
) -> Result<BTreeSet<Digest>> {
    let parts = whole(&store.metadata().read_local()?, repository, image, Extent::Parts)?.unwrap_or_default();
    let (parts, mut incomplete) = (BTreeSet::from_iter(parts.digests().chain([*image])), BTreeSet::new());
    for attachment in copied.digests().filter(|digest| !parts.contains(digest)) {
        if !is_complete(store, repository, &attachment)? {
            incomplete.insert(attachment);
        }
    }
    Ok(incomplete)
}

/// Whether all platforms of an image are here, and the layers of all its manifests. Blocks.
pub fn has_whole_image(
    store: &Store,
    reader: &StateReader,
    repository: &RepositoryId,
    image: &Digest,
) -> Result<bool> {
    has_extent(store, reader, repository, image, Extent::Copy)
}

fn has_extent(
    store: &Store,
    reader: &StateReader,
    repository: &RepositoryId,
    image: &Digest,
    extent: Extent,
) -> Result<bool> {
    let whole = whole(reader, repository, image, extent)?.unwrap_or_default();
    for manifest in whole.digests() {
        if !is_complete(store, repository, &manifest)? {
            return Ok(false);
        }
    }
    Ok(whole.missing.is_empty())
}

/// Returns an image with everything that a copy takes along. Empty if the image cannot be pulled.
#[boxed]
pub async fn whole_image(
    store: &Store,
    repository: &RepositoryId,
    image: &Digest,
) -> RefusableResult<Whole, TooManyManifests> {
    let reader = store.metadata().read().await?;
    Ok(tokio::task::block_in_place(|| whole(&reader, repository, image, Extent::Copy))?)
}

fn join_fetch(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    image: Digest,
) -> BoxFuture<'static, UpstreamResult<()>> {
    let upstream = upstream.clone();
    let work = |upstreams: Upstreams, id| async move { fetch_parts(&upstreams, &id, &upstream, image).await };
    upstreams.share(repository, Part::WholeImage(image), work)
}

/// Starts to fetch the other platforms of the image at which a tag is held. Upstream may delete them before the wait
/// ends.
pub(super) fn complete_held_image(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    reference: &Reference,
) -> Result<()> {
    let watch = crate::watch::watch(upstreams.store(), repository, reference)?;
    let hold = upstream.cool_down.and_then(|cool_down| watch.hold_of(cool_down));
    let Some(image) = hold.filter(|hold| !hold.waiting.is_empty()).and_then(|hold| hold.served) else {
        return Ok(());
    };
    let reader = upstreams.store().metadata().read_local()?;
    if !tokio::task::block_in_place(|| {
        has_extent(upstreams.store(), &reader, repository, &image, Extent::Parts)
    })? {
        let (fetch, repository) = (join_fetch(upstreams, repository, upstream, image), repository.clone());
        upstreams
            .0
            .running
            .tasks
            .spawn(fetch.inspect_err(move |error| log_failure(&repository, image, error)));
    }
    Ok(())
}

async fn fetch_parts(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    image: Digest,
) -> UpstreamResult<()> {
    let (store, mut completed, mut requested) = (upstreams.store(), BTreeSet::new(), BTreeSet::new());
    // Each round can add manifests that name further ones. Callers refuse an image with more than the maximum.
    while completed.len().max(requested.len()) <= MAX_MANIFESTS {
        let whole =
            whole_image(store, repository, &image).await.map_err(UpstreamError::from)?.unwrap_or_default();
        let mut parts = Vec::from_iter(whole.digests().filter(|part| completed.insert(*part)));
        // Entries come second: those that are layers are here by then, and are not requested as manifests.
        let are_entries = parts.is_empty();
        if are_entries {
            parts.extend(whole.missing.into_iter().filter(|entry| requested.insert(*entry)));
        }
        if parts.is_empty() {
            break;
        }
        check_room_for_rest(upstreams, repository, upstream, image).await.map_err(UpstreamError::from)?;
        let fetch = |part| async move {
            match is_wanted(store, repository, &part).map_err(UpstreamError::from)? {
                true if are_entries => fetch_entry(upstreams, repository, upstream, part).await,
                true => complete_part(upstreams, repository, upstream, part).await,
                false => Ok(()),
            }
        };
        futures::stream::iter(parts).map(Ok).try_for_each_concurrent(MAX_CONCURRENT_MANIFESTS, fetch).await?;
    }
    Ok(())
}

/// Without this, the first platforms would evict other images although the last one cannot follow.
async fn check_room_for_rest(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    image: Digest,
) -> Result<()> {
    let reader = upstreams.store().metadata().read_local()?;
    let mut rest = tokio::task::block_in_place(move || rest_of(&reader, repository, image))?;
    let checked = check_room(upstreams.store(), repository, &rest).await;
    let (Err(_), Addition::Rest { manifests, .. }) = (&checked, &mut rest) else { return checked };
    // A platform that upstream lacks needs no room.
    for entry in manifests.clone() {
        if matches!(
            look_up_upstream(upstreams, repository, upstream, &Reference::Digest(entry)).await,
            Ok(None)
        ) {
            manifests.remove(&entry);
        }
    }
    check_room(upstreams.store(), repository, &rest).await
}

fn is_wanted(store: &Store, repository: &RepositoryId, part: &Digest) -> Result<bool> {
    Ok(upstream_of_image(store, repository, part)?.is_some()
        && recall_of_image(store, repository, part)?.is_none())
}

/// Fetches the manifest that an entry of an index names. An archived one stays archived.
async fn fetch_entry(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    digest: Digest,
) -> UpstreamResult<()> {
    if stored_manifest(upstreams.store(), repository, &digest).map_err(UpstreamError::from)?.is_some() {
        return Ok(());
    }
    // A remembered answer does not tell a missing platform from a denied one.
    upstreams.forget_missing(repository, upstream, &Reference::Digest(digest));
    match retry(MAX_PAUSES, || fetch_by_digest(upstreams, repository, upstream, digest), short_pause).await {
        Err(error) if error.fault().is_withheld() => Err(error),
        fetched => unless_absent(fetched),
    }
}

/// Fetches the layers of a stored manifest, and the manifests that are attached to it.
async fn complete_part(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    digest: Digest,
) -> UpstreamResult<()> {
    retry(MAX_PAUSES, || fetch_layers(upstreams, repository, upstream, digest), short_pause).await?;
    for tag in cosign_tags(&digest) {
        unless_absent(
            retry(MAX_PAUSES, || fetch_attached_tag(upstreams, repository, upstream, &tag), short_pause)
                .await,
        )?;
    }
    retry(MAX_PAUSES, || refresh_referrers(upstreams, repository, upstream, digest), short_pause).await
}

/// Returns the pause that a rate limit demands, if it is short.
fn short_pause(error: &Arc<UpstreamError>) -> Option<Duration> {
    error.fault().retry_after().filter(|pause| *pause <= MAX_PAUSE)
}

pub(super) async fn is_whole(store: &Store, repository: &RepositoryId, image: &Digest) -> Result<bool> {
    let reader = store.metadata().read().await?;
    tokio::task::block_in_place(|| has_whole_image(store, &reader, repository, image))
}
