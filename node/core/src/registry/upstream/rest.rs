//! Fetches the rest of an image whose manifest is stored: its layers, and the platforms that a pending tag waits for.

use std::sync::Arc;

use cluster_core::command::Condition;
use cluster_core::command::fetched::Fetched;
use cluster_core::format_level;
use cluster_core::key::RepositoryId;
use cluster_core::plan::fetch::{Download, Outcome, manifest_to_store, needs_of};
use cluster_core::state;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use macros::boxed;
use proto::digest::Digest;
use proto::name::{Reference, Tag};
use proto::upstream::{Upstream, index_entries};

use super::runner::{ReadOptions, Resolved, Run};
use super::running::Part;
use super::{AnswerKey, PullThroughCache, UpstreamError, UpstreamResult, store, unless_recalled};
use crate::registry::Registry;
use crate::registry::error::Result;
use crate::registry::push::ManifestRefusal;
use crate::telemetry::log::error_chain;

/// Number of an image's layers that are fetched in parallel in the background.
const MAX_CONCURRENT_LAYERS: usize = 3;

impl PullThroughCache {
    /// Fetches the layers of an image that a client has read, in the background.
    pub fn fetch_rest(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
        resolved: &Resolved,
    ) {
        let Some((found, _)) = &resolved.manifest else { return };
        if let (Reference::Tag(tag), Some(image)) = (reference, resolved.pending) {
            return drop(self.complete_tag(registry, repository, upstream, tag, image));
        }
        let (registry, id, upstream, digest) =
            (registry.clone(), repository.clone(), upstream.clone(), found.digest);
        let work = async move {
            let fetched = registry.upstreams.fetch_layers(&registry, &id, &upstream, digest).await;
            fetched.inspect_err(|error| log_failure(&id, digest, error))
        };
        drop(self.0.running.share(repository, Part::Layers(digest), work));
    }

    /// Fetches the missing layers of an image, and links them to its manifest.
    #[boxed]
    pub async fn fetch_layers(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        digest: Digest,
    ) -> UpstreamResult<()> {
        unless_recalled(registry.recall_of_image(repository, &digest))?;
        let layers = missing_layers(registry, repository, &digest).map_err(UpstreamError::from)?;
        if layers.is_empty() {
            return Ok(());
        }
        let import = |layer| self.fetch_layer(registry, repository, upstream, layer);
        let mut imports =
            futures::stream::iter(layers.into_iter().map(import)).buffer_unordered(MAX_CONCURRENT_LAYERS);
        let mut failure = None;
        while let Some(done) = imports.next().await {
            failure = failure.or(done.err());
        }
        store_again(registry, repository, upstream, digest).await?;
        failure.map_or(Ok(()), Err)
    }

    /// Starts to fetch what a pending tag waits for. The result is ready when the tag has moved, or when it waits only for a
    /// client to choose a platform.
    pub fn complete_tag(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        tag: &Tag,
        image: Digest,
    ) -> BoxFuture<'static, UpstreamResult<()>> {
        let (registry, id, upstream, name) =
            (registry.clone(), repository.clone(), upstream.clone(), tag.clone());
        let work = async move {
            let fetched = fetch_needed(&registry, &id, &upstream, &name, image).await;
            let is_interrupted = fetched.as_ref().is_err_and(|error| error.is_outage() || error.is_missing());
            end_answer(&registry, &id, &upstream, &name, image, is_interrupted)
                .map_err(UpstreamError::from)?;
            fetched.inspect_err(|error| log_failure(&id, image, error))
        };
        self.0.running.share(repository, Part::PendingTag(tag.clone(), image), work)
    }
}

async fn fetch_needed(
    registry: &Registry,
    repository: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
    image: Digest,
) -> UpstreamResult<()> {
    let (cache, awaited) = (&registry.upstreams, || awaited(registry, repository, tag, image));
    let needs = awaited().await.map_err(UpstreamError::from)?.unwrap_or_default();
    for part in &needs {
        cache.refresh(registry, repository, upstream, &Reference::Digest(*part)).await?;
        cache.fetch_layers(registry, repository, upstream, *part).await?;
    }
    // The index of a build cache has layers of its own.
    if !needs.contains(&image) {
        cache.fetch_layers(registry, repository, upstream, image).await?;
    }
    // Usually the last layer has moved the tag. It has not during an update, or if apply could not tell.
    if !needs.is_empty() && awaited().await.map_err(UpstreamError::from)?.is_some() {
        Run::new(registry, repository, upstream, &Reference::Tag(tag.clone()), ReadOptions::default())
            .finish()
            .await?;
    }
    Ok(())
}

/// Returns the manifests whose layers a tag waits for. `None`: it does not wait for this image.
async fn awaited(
    registry: &Registry,
    id: &RepositoryId,
    tag: &Tag,
    image: Digest,
) -> Result<Option<Vec<Digest>>> {
    let reader = registry.metadata.read().await?;
    let former = state::tag::tag(&reader, id, tag)?.map(|record| record.digest);
    let is_pending = match state::pending_tag::pending_tag(&reader, id, tag)? {
        Some(pending) => pending.digest == image,
        None => former != Some(image) && state::node::level(&reader)? < format_level::PENDING_TAGS,
    };
    let Some(content) = state::manifest::manifest_content(&reader, id, &image)?.filter(|_| is_pending) else {
        return Ok(None);
    };
    let entries = index_entries(&content);
    Ok(Some(if entries.is_empty() { vec![image] } else { needs_of(&reader, id, entries, former)? }))
}

/// An incomplete image takes the place of a complete one only while it arrives. After that, each read asks upstream.
fn end_answer(
    registry: &Registry,
    id: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
    image: Digest,
    is_interrupted: bool,
) -> Result<()> {
    if state::tag::tag(&registry.metadata.read_local()?, id, tag)?.is_none_or(|record| record.digest == image)
    {
        return Ok(());
    }
    let (mut answers, key) =
        (registry.upstreams.0.answers.lock(), AnswerKey::new(id, upstream, Reference::Tag(tag.clone())));
    match answers.peek_mut(&key) {
        Some(answer) if ![Outcome::Names(image), Outcome::Interrupted(image)].contains(&answer.outcome) => {}
        Some(answer) if is_interrupted => answer.outcome = Outcome::Interrupted(image),
        _ => drop(answers.pop(&key)),
    }
    Ok(())
}

/// Links the layers that have arrived, also those that many manifests name, and lets a scan start. Does nothing if the
/// image was deleted.
async fn store_again(
    registry: &Registry,
    id: &RepositoryId,
    upstream: &Upstream,
    digest: Digest,
) -> Result<(), UpstreamError> {
    let read = async || -> Result<_> {
        let reader = registry.metadata.read().await?;
        let Some((manifest, content)) = state::image::parsed(&reader, id, &digest)? else { return Ok(None) };
        Ok(Some(manifest_to_store(&reader, id, upstream, &Download { digest, manifest, content })?))
    };
    let Some(mut fetched) = read().await? else { return Ok(()) };
    fetched.manifest.condition = Some(Condition::IfMatchAny);
    match registry.put_result(
        id,
        &digest,
        store::propose(registry, upstream, Fetched::Manifest(fetched)).await?,
    )? {
        Ok(()) | Err(ManifestRefusal::ConditionFailed(_)) => Ok(()),
        Err(refusal) => Err(refusal.into()),
    }
}

/// Outages and a lack of room are logged elsewhere.
pub(super) fn log_failure(repository: &RepositoryId, digest: Digest, error: &Arc<UpstreamError>) {
    if !error.is_outage() && !error.is_storage_failure() {
        tracing::warn!(%repository, %digest, reason = %error_chain(error), "could not fetch all parts of an image");
    }
}

fn missing_layers(registry: &Registry, repository: &RepositoryId, digest: &Digest) -> Result<Vec<Digest>> {
    Ok(state::image::missing_layers(&registry.metadata.read_local()?, repository, digest)?)
}

/// Whether all layers of the image are here. True if the image does not exist.
pub fn is_complete(registry: &Registry, repository: &RepositoryId, digest: &Digest) -> Result<bool> {
    Ok(missing_layers(registry, repository, digest)?.is_empty())
}
