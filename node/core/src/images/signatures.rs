//! Fetches the signatures of cached images from their upstream registry.

use std::sync::Arc;

use cluster_core::key::RepositoryId;
use futures::{StreamExt as _, TryStreamExt as _};
use gates::gate::cosign;
use gates::gate::subject::signature_manifests;
use gates::scan::runnable::Runs;
use macros::boxed;
use proto::digest::Digest;
use proto::manifest::Manifest;
use proto::name::Reference;
use proto::upstream::Upstream;
use store::Store;
use store::error::Result;
use store::pull::read_manifest;
use upstream::read::fetch_tag;
use upstream::referrers::refresh_referrers;
use upstream::rest::fetch_layers;
use upstream::{UpstreamError, Upstreams, Withdrawals};

const MAX_CONCURRENT_SIGNATURES: usize = 4;
/// Largest artifact for whose layers a client waits, in bytes. BuildKit allows attestations of 40 MiB.
const MAX_DOCUMENTS_SIZE: u64 = 64 << 20;

/// Fetches the signatures of an image with their layers: its referrers, and the tag that cosign's version 2 uses.
#[boxed]
pub async fn fetch_signatures(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    image: &Digest,
) -> Result<(), Arc<UpstreamError>> {
    refresh_referrers(upstreams, repository, upstream, *image, Withdrawals::UnlessGated).await?;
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

/// Returns the manifests whose layers a gate reads: the signatures of an image, and `image` itself if it is a small
/// artifact and no container image, because it may be a signature.
async fn gate_documents(store: &Store, repository: &RepositoryId, image: &Digest) -> Result<Vec<Digest>> {
    let mut documents = signature_manifests(&store.metadata().read_local()?, repository, image)?;
    if let Some((found, content)) = read_manifest(store, repository, &Reference::Digest(*image)).await?
        && let Ok(manifest) = Manifest::parse(Some(&found.media_type), &content)
    {
        let size = manifest.blobs.iter().fold(0_u64, |sum, blob| sum.saturating_add(blob.size));
        let is_artifact = Runs::of(&manifest) != Runs::Always;
        documents.extend((is_artifact && size <= MAX_DOCUMENTS_SIZE).then_some(*image));
    }
    Ok(documents)
}
