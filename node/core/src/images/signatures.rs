//! Gets what a gate needs to judge an image: signatures and VEX documents from upstream, or the cluster's own signature.

use std::sync::Arc;
use std::time::Duration;

use cluster_core::key::RepositoryId;
use cluster_core::record::{RegistryDocument, Source};
use cluster_core::state;
use futures::{StreamExt as _, TryStreamExt as _};
use gates::gate::cosign;
use macros::boxed;
use proto::digest::Digest;
use proto::settings::DocumentId;
use proto::signing::SigningRules;
use proto::upstream::Upstream;
use store::Store;
use store::error::Result;
use upstream::read::fetch_tag;
use upstream::referrers::refresh_referrers;
use upstream::rest::fetch_layers;
use upstream::{UpstreamError, Upstreams};

const MAX_CONCURRENT_SIGNATURES: usize = 4;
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
    let documents = Vec::from_iter(
        gates::needs(upstreams.store(), repository, image).map_err(UpstreamError::from)?.manifests(),
    );
    let fetch = |manifest| fetch_layers(upstreams, repository, upstream, manifest);
    let documents = futures::stream::iter(documents).map(Ok);
    documents.try_for_each_concurrent(MAX_CONCURRENT_SIGNATURES, fetch).await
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
    let is_signed = || -> Result<bool> { Ok(!gates::needs(store, repository, image)?.signatures.is_empty()) };
    let signed = async {
        while !is_signed()? {
            tokio::time::sleep(SIGNING_POLL_INTERVAL).await;
        }
        Ok(true)
    };
    tokio::time::timeout(SIGNING_TIME.saturating_sub(age), signed).await.unwrap_or(Ok(false))
}
