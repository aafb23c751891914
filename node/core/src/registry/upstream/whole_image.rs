//! Fetches everything that belongs to a cached image. Clients pull only their own platform, and few pull signatures, so
//! a copy of what is cached would lack the rest.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state::image::{Extent, Whole, whole};
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use outgoing::RemoteError;
use proto::digest::Digest;
use proto::image_manifests::MAX_MANIFESTS;
use proto::image_manifests::TooManyManifests;
use proto::name::Reference;
use proto::referrer::cosign_tags;
use proto::upstream::Upstream;

use super::Withdrawals;
use super::rest::log_failure;
use super::running::Part;
use super::{PullThroughCache, REFRESH_TIMEOUT, UpstreamError, UpstreamResult, is_complete};
use crate::registry::Registry;
use crate::registry::error::RefusableResult;
use crate::registry::error::Result;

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

impl Registry {
    /// Makes a cached image as complete as a pushed one: fetches the images of an index and the manifests attached to
    /// any of them, with their layers. Skips those that upstream does not have. Fails if platforms or layers that it
    /// has are still missing. Does nothing for other images. Dropping the future does not stop the fetch, and a
    /// repeated call joins it.
    pub(crate) async fn fetch_whole_image(
        &self,
        repository: &RepositoryId,
        image: Digest,
        requester: Requester,
    ) -> UpstreamResult<()> {
        let Some(upstream) = self.upstream_of_image(repository, &image).map_err(UpstreamError::from)? else {
            return Ok(());
        };
        let is_whole = || async { is_whole(self, repository, &image).await.map_err(UpstreamError::from) };
        // The passes of an import bring the signatures.
        if requester == Requester::Job && upstream.import.is_some() && is_whole().await? {
            return Ok(());
        }
        let mut fetch = self.upstreams.join_fetch(self, repository, &upstream, image);
        let fetched = match tokio::time::timeout(REFRESH_TIMEOUT, &mut fetch).await {
            Ok(fetched) => fetched,
            Err(_) if requester == Requester::Job && is_whole().await? => return Ok(()),
            Err(_) => fetch.await,
        };
        let Err(error) = fetched else { return Ok(()) };
        let is_usable = if error.is_outage() || is_denial(&error) {
            self.has_all_parts(repository, &image).await.map_err(UpstreamError::from)?
        } else {
            requester == Requester::Job && is_whole().await?
        };
        if is_usable { Ok(()) } else { Err(error) }
    }

    /// Whether all platforms of an image are here, with their layers.
    async fn has_all_parts(&self, repository: &RepositoryId, image: &Digest) -> Result<bool> {
        let reader = self.metadata.read().await?;
        tokio::task::block_in_place(|| self.has_extent(&reader, repository, image, Extent::Parts))
    }

    /// Returns the attachments in `copied` of which only the manifest is cached, as after a client has listed them.
    pub(crate) fn incomplete_attachments(
        &self,
        repository: &RepositoryId,
        image: &Digest,
        copied: &Whole,
    ) -> Result<BTreeSet<Digest>> {
        let parts =
            whole(&self.metadata.read_local()?, repository, image, Extent::Parts)?.unwrap_or_default();
        let (parts, mut incomplete) = (BTreeSet::from_iter(parts.digests().chain([*image])), BTreeSet::new());
        for attachment in copied.digests().filter(|digest| !parts.contains(digest)) {
            if !is_complete(self, repository, &attachment)? {
                incomplete.insert(attachment);
            }
        }
        Ok(incomplete)
    }

    /// Whether all platforms of an image are here, and the layers of all its manifests. Blocks.
    pub fn has_whole_image(
        &self,
        reader: &StateReader,
        repository: &RepositoryId,
        image: &Digest,
    ) -> Result<bool> {
        self.has_extent(reader, repository, image, Extent::Copy)
    }

    fn has_extent(
        &self,
        reader: &StateReader,
        repository: &RepositoryId,
        image: &Digest,
        extent: Extent,
    ) -> Result<bool> {
        let whole = whole(reader, repository, image, extent)?.unwrap_or_default();
        for manifest in whole.digests() {
            if !is_complete(self, repository, &manifest)? {
                return Ok(false);
            }
        }
        Ok(whole.missing.is_empty())
    }

    /// Returns an image with everything that a copy takes along. Empty if the image cannot be pulled.
    pub(crate) async fn whole_image(
        &self,
        repository: &RepositoryId,
        image: &Digest,
    ) -> RefusableResult<Whole, TooManyManifests> {
        let reader = self.metadata.read().await?;
        Ok(tokio::task::block_in_place(|| whole(&reader, repository, image, Extent::Copy))?)
    }
}

impl PullThroughCache {
    fn join_fetch(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        image: Digest,
    ) -> BoxFuture<'static, UpstreamResult<()>> {
        let (this, registry, upstream) = (self.clone(), registry.clone(), upstream.clone());
        let id = repository.clone();
        let work = async move { this.fetch_parts(&registry, &id, &upstream, image).await };
        self.0.running.share(repository, Part::WholeImage(image), work)
    }

    /// Starts to fetch the other platforms of the image at which a tag is held. Upstream may delete them before the wait
    /// ends.
    pub(super) fn complete_held_image(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
    ) -> Result<()> {
        let watch = registry.watch(repository, reference)?;
        let hold = upstream.cool_down.and_then(|cool_down| watch.hold_of(cool_down));
        let Some(image) = hold.filter(|hold| !hold.waiting.is_empty()).and_then(|hold| hold.served) else {
            return Ok(());
        };
        let reader = registry.metadata.read_local()?;
        if !tokio::task::block_in_place(|| registry.has_extent(&reader, repository, &image, Extent::Parts))? {
            let (fetch, repository) =
                (self.join_fetch(registry, repository, upstream, image), repository.clone());
            self.0
                .running
                .tasks
                .spawn(fetch.inspect_err(move |error| log_failure(&repository, image, error)));
        }
        Ok(())
    }

    async fn fetch_parts(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        image: Digest,
    ) -> UpstreamResult<()> {
        let mut fetched = BTreeSet::new();
        // Each round can add manifests that name further ones. Callers refuse an image with more than the maximum.
        while fetched.len() <= MAX_MANIFESTS {
            let Whole { manifests, missing, .. } = registry
                .whole_image(repository, &image)
                .await
                .map_err(UpstreamError::from)?
                .unwrap_or_default();
            let mut parts: Vec<Digest> =
                manifests.iter().map(|part| part.digest).filter(|part| fetched.insert(*part)).collect();
            // Entries come second: those that are layers are here by then, and are not requested as manifests.
            if parts.is_empty() {
                parts.extend(missing.into_iter().filter(|entry| fetched.insert(*entry)));
            }
            if parts.is_empty() {
                break;
            }
            let fetch = |part| self.fetch_part(registry, repository, upstream, part);
            futures::stream::iter(parts)
                .map(Ok)
                .try_for_each_concurrent(MAX_CONCURRENT_MANIFESTS, fetch)
                .await?;
        }
        Ok(())
    }

    /// Fetches one manifest with its layers, and the manifests that are attached to it.
    async fn fetch_part(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        digest: Digest,
    ) -> UpstreamResult<()> {
        if registry.upstream_of_image(repository, &digest).map_err(UpstreamError::from)?.is_none()
            || registry.recall_of_image(repository, &digest).map_err(UpstreamError::from)?.is_some()
        {
            return Ok(());
        }
        if registry.stored_manifest(repository, &digest).map_err(UpstreamError::from)?.is_none() {
            let reference = Reference::Digest(digest);
            // A remembered answer does not tell a missing platform from a denied one.
            self.forget_missing(repository, upstream, &reference);
            match with_short_pauses(|| self.refresh(registry, repository, upstream, &reference).map_ok(drop))
                .await
            {
                Err(error) if error.is_withheld() => return Err(error),
                fetched => unless_absent(fetched)?,
            }
        }
        with_short_pauses(|| self.fetch_layers(registry, repository, upstream, digest)).await?;
        for tag in cosign_tags(&digest) {
            unless_absent(with_short_pauses(|| self.fetch_tag(registry, repository, upstream, &tag)).await)?;
        }
        with_short_pauses(|| {
            self.refresh_referrers(registry, repository, upstream, digest, Withdrawals::UnlessGated)
        })
        .await
    }
}

/// Repeats a step after the short pauses of a rate limit.
async fn with_short_pauses<F: Future<Output = UpstreamResult<()>>>(
    step: impl Fn() -> F,
) -> UpstreamResult<()> {
    for _ in 0..MAX_PAUSES {
        let done = step().await;
        match done.as_ref().err().and_then(|error| error.retry_after()) {
            Some(pause) if pause <= MAX_PAUSE => tokio::time::sleep(pause).await,
            _ => return done,
        }
    }
    step().await
}

/// Accepts that upstream lacks a part, or has one that cannot be stored.
pub(super) fn unless_absent(fetched: UpstreamResult<()>) -> UpstreamResult<()> {
    match fetched {
        Err(error) if error.lacks_room() => Err(error),
        // Some registries answer 400 for a tag that they do not have.
        Err(error) if error.is_missing() || error.is_unusable() || is_bad_request(&error) => Ok(()),
        fetched => fetched,
    }
}

pub(super) async fn is_whole(registry: &Registry, repository: &RepositoryId, image: &Digest) -> Result<bool> {
    let reader = registry.metadata.read().await?;
    tokio::task::block_in_place(|| registry.has_whole_image(&reader, repository, image))
}

fn is_denial(error: &UpstreamError) -> bool {
    matches!(error, UpstreamError::Remote { source: RemoteError::Denied(_) | RemoteError::Forbidden(_), .. })
}

fn is_bad_request(error: &UpstreamError) -> bool {
    matches!(error, UpstreamError::Remote { source: RemoteError::Refused(..), .. })
}
