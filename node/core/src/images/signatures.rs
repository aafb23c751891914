//! Gets what a gate needs to judge an image: signatures and VEX documents from upstream, or the cluster's own signature.

use std::sync::Arc;
use std::time::Duration;

use cluster_core::key::RepositoryId;
use cluster_core::record::{RegistryDocument, Source};
use cluster_core::state;
use futures::{StreamExt as _, TryStreamExt as _};
use gates::gate::cosign;
use gates::gate::subject::signature_manifests;
use gates::scan::runnable::Runs;
use gates::scan::vex_documents;
use macros::boxed;
use proto::digest::Digest;
use proto::manifest::Manifest;
use proto::name::Reference;
use proto::settings::DocumentId;
use proto::signing::SigningRules;
use proto::upstream::Upstream;
use store::Store;
use store::error::Result;
use store::pull::read_manifest;
use upstream::read::fetch_tag;
use upstream::referrers::refresh_referrers;
use upstream::rest::fetch_layers;
use upstream::{UpstreamError, Upstreams};

const MAX_CONCURRENT_SIGNATURES: usize = 4;
/// Largest artifact for whose layers a client waits, in bytes. BuildKit allows attestations of 40 MiB.
const MAX_DOCUMENTS_SIZE: u64 = 64 << 20;
/// Time after a push in which a pull waits for the cluster's signature.
const SIGNING_TIME: Duration = Duration::from_secs(10);
const SIGNING_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Fetches the signatures of an image with their layers: its referrers, and the tag that cosign's version 2 uses.
#[boxed]
pub async fn fetch_signatures(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    image: &Digest,
) -> Result<(), Arc<UpstreamError>> {
    refresh_referrers(upstreams, repository, upstream, *image).await?;
    if let Ok(tag) = cosign::signature_tag(image).parse() {
        match fetch_tag(upstreams, repository, upstream, &tag).await {
            Err(error) if error.fault().is_missing() => {}
            refreshed => refreshed?,
        }
    }
    let documents =
        gate_documents(upstreams.store(), repository, image).await.map_err(UpstreamError::from)?;
    let fetch = |manifest| fetch_layers(upstreams, repository, upstream, manifest);
    let documents = futures::stream::iter(documents).map(Ok);
    documents.try_for_each_concurrent(MAX_CONCURRENT_SIGNATURES, fetch).await
}

/// Returns the manifests whose layers a gate reads: the signatures and VEX documents of an image, and `image` itself if it is a small
/// artifact and no container image, because it may be a signature.
async fn gate_documents(store: &Store, repository: &RepositoryId, image: &Digest) -> Result<Vec<Digest>> {
    let mut documents = signature_manifests(&store.metadata().read_local()?, repository, image)?;
    documents.extend(counted_statements(store, repository, image)?);
    if let Some((found, content)) = read_manifest(store, repository, &Reference::Digest(*image)).await?
        && let Ok(manifest) = Manifest::parse(Some(&found.media_type), &content)
    {
        let size = manifest.blobs.iter().fold(0_u64, |sum, blob| sum.saturating_add(blob.size));
        let is_artifact = Runs::of(&manifest) != Runs::Always;
        documents.extend((is_artifact && size <= MAX_DOCUMENTS_SIZE).then_some(*image));
    }
    Ok(documents)
}

/// Returns all VEX documents of an image once one of them has arrived. A later one may take back what that one says.
pub(super) fn counted_statements(
    store: &Store,
    repository: &RepositoryId,
    image: &Digest,
) -> Result<Vec<Digest>> {
    let documents = vex_documents(&store.metadata().read_local()?, repository, image)?;
    let has_one = documents.iter().any(|(_, blobs)| *blobs > 0);
    Ok(documents.into_iter().filter(|_| has_one).map(|(digest, _)| digest).collect())
}

/// Waits for the first signature of an image that was just pushed, if the cluster signs it. Returns whether there is one.
#[boxed]
pub(super) async fn wait_for_own_signature(
    store: &Store,
    repository: &RepositoryId,
    image: &Digest,
) -> Result<bool> {
    let stored = store.document(&repository.registry, RegistryDocument::Signing, &DocumentId::singleton())?;
    let rules = stored.and_then(|stored| SigningRules::read(&stored.text).ok());
    if rules.is_none_or(|rules| rules.profiles(&repository.name, None).is_empty()) {
        return Ok(false);
    }
    let found = state::image::image(&store.metadata().read_local()?, repository, image)?;
    let Some(found) = found.filter(|found| found.source() == Source::Push) else { return Ok(false) };
    let age = Duration::from_millis(store.clock().now_ms().saturating_sub(found.manifest.pushed_ms));
    let is_signed = || -> Result<bool> {
        Ok(!signature_manifests(&store.metadata().read_local()?, repository, image)?.is_empty())
    };
    let signed = async {
        while !is_signed()? {
            tokio::time::sleep(SIGNING_POLL_INTERVAL).await;
        }
        Ok(true)
    };
    tokio::time::timeout(SIGNING_TIME.saturating_sub(age), signed).await.unwrap_or(Ok(false))
}
