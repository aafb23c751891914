//! Fetches the rest of an image whose manifest is stored: its layers, and the platforms that a pending tag waits for.

use std::sync::Arc;
use std::time::Duration;

use cluster_core::command::Condition;
use cluster_core::command::fetched::Fetched;
use cluster_core::key::RepositoryId;
use cluster_core::plan::fetch::{Download, Outcome, manifest_to_store};
use cluster_core::state;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use macros::boxed;
use outgoing::Fault;
use proto::digest::Digest;
use proto::image_manifests::entries;
use proto::name::{Reference, Tag};
use proto::upstream::{Upstream, default_platform, index_entries};
use runtime::telemetry::log::error_chain;
use store::error::Result;
use store::recall::recall_of_image;
use store::{ManifestRefusal, Store, put_result};

use crate::layer::fetch_layer;
use crate::runner::{ReadOptions, Resolved, Run};
use crate::running::Part;
use crate::shared_run::fetch_by_digest;
use crate::{AnswerKey, UpstreamError, UpstreamResult, Upstreams, fetched, unless_recalled};

/// Number of an image's layers that are fetched in parallel in the background.
const MAX_CONCURRENT_LAYERS: usize = 3;
/// Time in which a client that has read an index asks for its platform, unless it has the image already.
const PLATFORM_WAIT: Duration = Duration::from_secs(10);
/// Interval at which that wait notices a choice, or that the node stops.
const PLATFORM_POLL: Duration = Duration::from_millis(250);

/// Fetches the layers of an image that a client has read, in the background. `then` runs once they are here.
pub fn fetch_rest(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    reference: &Reference,
    resolved: &Resolved,
    then: impl Future<Output = ()> + Send + 'static,
) {
    let Some((found, _)) = &resolved.manifest else { return };
    let (of_index, digest) = (upstream.clone(), found.digest);
    let work = |upstreams: Upstreams, id| async move {
        let fetched = fetch_unchosen_platform(&upstreams, &id, &of_index, digest).await;
        fetched.inspect_err(|error| log_failure(&id, digest, error))
    };
    drop(upstreams.share(repository, Part::Platform(digest), work));
    let layers = if let (Reference::Tag(tag), Some(image)) = (reference, resolved.pending) {
        complete_tag(upstreams, repository, upstream, tag, image)
    } else {
        let upstream = upstream.clone();
        let work = |upstreams: Upstreams, id| async move {
            let fetched = fetch_layers(&upstreams, &id, &upstream, digest).await;
            fetched.inspect_err(|error| log_failure(&id, digest, error))
        };
        upstreams.share(repository, Part::Layers(digest), work)
    };
    upstreams.0.running.tasks.spawn(async move {
        if layers.await.is_ok() {
            then.await;
        }
    });
}

/// Fetches this node's platform of an index, unless a client chooses one in time. Does nothing for other manifests.
async fn fetch_unchosen_platform(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    index: Digest,
) -> UpstreamResult<()> {
    let unchosen = || -> Result<Option<Digest>> {
        let reader = upstreams.store().metadata().read_local()?;
        if upstreams.0.running.tasks.is_closed()
            || !state::image::lacks_platform(&reader, repository, &index)?
        {
            return Ok(None);
        }
        let content = state::manifest::manifest_content(&reader, repository, &index)?;
        Ok(default_platform(&index_entries(&content.unwrap_or_default()), std::env::consts::ARCH))
    };
    let end = tokio::time::Instant::now() + PLATFORM_WAIT;
    while let Some(platform) = unchosen().map_err(UpstreamError::from)? {
        if tokio::time::Instant::now() >= end {
            fetch_by_digest(upstreams, repository, upstream, platform).await?;
            return fetch_layers(upstreams, repository, upstream, platform).await;
        }
        tokio::time::sleep(PLATFORM_POLL).await;
    }
    Ok(())
}

/// Fetches the missing layers of an image, and links them to its manifest.
#[boxed]
pub async fn fetch_layers(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    digest: Digest,
) -> UpstreamResult<()> {
    unless_recalled(recall_of_image(upstreams.store(), repository, &digest))?;
    let layers = missing_layers(upstreams.store(), repository, &digest).map_err(UpstreamError::from)?;
    if layers.is_empty() {
        return Ok(());
    }
    let import = |layer| async move {
        match fetch_layer(upstreams, repository, upstream, layer).await {
            Err(error) if error.fault() == Fault::Missing => {
                Err(Arc::new(UpstreamError::MissingLayer { url: upstream.url.clone(), layer }))
            }
            fetched => fetched,
        }
    };
    let mut imports =
        futures::stream::iter(layers.into_iter().map(import)).buffer_unordered(MAX_CONCURRENT_LAYERS);
    let mut failure = None;
    while let Some(done) = imports.next().await {
        failure = failure.or(done.err());
    }
    store_again(upstreams.store(), repository, upstream, digest).await?;
    failure.map_or(Ok(()), Err)
}

/// Starts to fetch what a pending tag waits for. The result is ready when the tag has moved, or when it waits only for a
/// client to choose a platform.
pub fn complete_tag(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
    image: Digest,
) -> BoxFuture<'static, UpstreamResult<()>> {
    let (upstream, name) = (upstream.clone(), tag.clone());
    let work = |upstreams: Upstreams, id| async move {
        let fetched = fetch_needed(&upstreams, &id, &upstream, &name, image).await;
        let is_interrupted =
            fetched.as_ref().is_err_and(|error| error.fault().is_outage() || error.fault().is_missing());
        end_answer(&upstreams, &id, &upstream, &name, image, is_interrupted).map_err(UpstreamError::from)?;
        fetched.inspect_err(|error| log_failure(&id, image, error))
    };
    upstreams.share(repository, Part::PendingTag(tag.clone(), image), work)
}

async fn fetch_needed(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
    image: Digest,
) -> UpstreamResult<()> {
    let awaited = || awaited(upstreams.store(), repository, tag, image);
    let needs = awaited().await.map_err(UpstreamError::from)?.unwrap_or_default();
    for part in &needs {
        fetch_by_digest(upstreams, repository, upstream, *part).await?;
        fetch_layers(upstreams, repository, upstream, *part).await?;
    }
    // An index may list layers beside its platforms.
    if !needs.contains(&image) {
        fetch_layers(upstreams, repository, upstream, image).await?;
    }
    // Usually the last layer has moved the tag. It has not if apply could not tell.
    if !needs.is_empty() && awaited().await.map_err(UpstreamError::from)?.is_some() {
        Run::new(upstreams, repository, upstream, &Reference::Tag(tag.clone()), ReadOptions::default())
            .finish()
            .await?;
    }
    Ok(())
}

/// Returns the manifests whose layers a tag waits for. `None`: it does not wait for this image.
async fn awaited(store: &Store, id: &RepositoryId, tag: &Tag, image: Digest) -> Result<Option<Vec<Digest>>> {
    let reader = store.metadata().read().await?;
    let Some((manifest, _)) = state::image::parsed(&reader, id, &image)? else { return Ok(None) };
    let pending = state::pending_tag::pending_tag(&reader, id, tag)?;
    let Some(pending) = pending.filter(|pending| pending.digest == image) else { return Ok(None) };
    Ok(Some(if entries(&manifest).manifests.is_empty() { vec![image] } else { pending.needs }))
}

/// An incomplete image takes the place of a complete one only while it arrives. After that, each read asks upstream.
fn end_answer(
    upstreams: &Upstreams,
    id: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
    image: Digest,
    is_interrupted: bool,
) -> Result<()> {
    if state::tag::tag(&upstreams.store().metadata().read_local()?, id, tag)?
        .is_none_or(|record| record.digest == image)
    {
        return Ok(());
    }
    let (mut answers, key) =
        (upstreams.0.answers.lock(), AnswerKey::new(id, upstream, Reference::Tag(tag.clone())));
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
    store: &Store,
    id: &RepositoryId,
    upstream: &Upstream,
    digest: Digest,
) -> Result<(), UpstreamError> {
    let read = async || -> Result<_> {
        let reader = store.metadata().read().await?;
        let Some((manifest, content)) = state::image::parsed(&reader, id, &digest)? else { return Ok(None) };
        Ok(Some(manifest_to_store(&reader, id, upstream, &Download { digest, manifest, content })?))
    };
    let Some(mut fetched) = read().await? else { return Ok(()) };
    fetched.manifest.condition = Some(Condition::IfMatchAny);
    match put_result(
        store,
        id,
        &digest,
        fetched::store_fetched(store, upstream, Fetched::Manifest(fetched)).await?,
    )? {
        Ok(()) | Err(ManifestRefusal::ConditionFailed(_)) => Ok(()),
        Err(refusal) => Err(refusal.into()),
    }
}

/// Outages and a lack of room are logged elsewhere.
pub(super) fn log_failure(repository: &RepositoryId, digest: Digest, error: &Arc<UpstreamError>) {
    if !error.fault().is_outage() && !error.is_storage_failure() {
        tracing::warn!(%repository, %digest, reason = %error_chain(error), "could not fetch all parts of an image");
    }
}

fn missing_layers(store: &Store, repository: &RepositoryId, digest: &Digest) -> Result<Vec<Digest>> {
    Ok(state::image::missing_layers(&store.metadata().read_local()?, repository, digest)?)
}
