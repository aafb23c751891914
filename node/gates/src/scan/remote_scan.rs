//! Scans images of other registries on request.
//!
//! Nothing about these images is stored. Stored results for layers of this cluster are not used either: a caller could
//! then name the digest of any layer, and see the packages of an image that it may not read.

use std::io::{self, Read};
use std::time::{Duration, Instant};

use ::advisories::match_image;
use bytes::{Buf as _, Bytes};
use macros::boxed;
use outgoing::{HttpResponse, RegistryClient, RemoteError};
use proto::digest::{Digest, Hasher};
use proto::finding::Report;
use proto::manifest::{Descriptor, Manifest};
use proto::name::{Reference, RepositoryName};
use scanner::{LayerInventory, Limits, scan_layer};
use store::error::{RefusableResult, RegistryError, Result};
use tokio::runtime::Handle;

use super::advisory_store::advisories;
use super::runnable::START_SIZE;
use super::{LayerSource, ScanError, inventory_of, today};
use crate::Gates;

/// Maximum time to fetch and read a layer.
const LAYER_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Returns the findings of an image in another registry. `None`: there are no advisories. Waits for other scans of
/// this kind. If the future is dropped, the work on at most one layer is lost.
#[boxed]
pub async fn remote_findings(
    gates: &Gates,
    remote: &RegistryClient,
    name: &RepositoryName,
    image: Digest,
) -> RefusableResult<Option<Report>, ScanError> {
    // The semaphore is never closed.
    let _permit = gates.scans.remote_image_permits.acquire().await;
    let Some(data) = advisories(gates).await? else { return Ok(Ok(None)) };
    let found = remote.manifest(name, &Reference::Digest(image)).await.map_err(RegistryError::Remote)?;
    let Ok(manifest) = Manifest::parse(found.media_type.as_deref(), &found.content) else {
        return Ok(Err(ScanError::Unsupported));
    };
    let inventory = match inventory_of(gates, &manifest, LayerSource::Remote(remote, name)).await? {
        Ok(inventory) => inventory,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let today = today(gates);
    let compare = move || match_image(&image, &inventory, &data, &[], &today);
    let report = tokio::task::spawn_blocking(compare).await.map_err(|_| RegistryError::Unexpected)?;
    Ok(Ok(Some(report.map_err(RegistryError::Advisories)?)))
}

/// Reads the packages of a layer, with the approximate size of their JSON. `None`: the layer does not exist.
pub(super) async fn read_remote_layer(
    remote: &RegistryClient,
    name: &RepositoryName,
    layer: &Descriptor,
) -> Result<Option<(LayerInventory, usize)>> {
    let Some(response) = open(remote, name, &layer.digest).await? else { return Ok(None) };
    let digest = layer.digest;
    let mut source = RemoteLayerReader {
        response,
        runtime: Handle::current(),
        hasher: Hasher::new(digest.algorithm()),
        remaining: layer.size,
        deadline: Instant::now() + LAYER_TIMEOUT,
        next: Bytes::new(),
    };
    let scan = move || {
        let inventory = scan_layer(&mut source, &Limits::default())?;
        source.finish(&digest).map_err(scanner::ScanError::Source)?;
        let size = serde_json::to_vec(&inventory).map_or(0, |text| text.len());
        Ok::<_, scanner::ScanError>((inventory, size))
    };
    let scanned = tokio::task::spawn_blocking(scan).await.map_err(|_| RegistryError::Unexpected)?;
    scanned.map(Some).map_err(RegistryError::Scan)
}

/// Returns the first [`START_SIZE`] bytes of a blob, unchecked. `None`: the blob does not exist.
pub(super) async fn read_remote_start(
    remote: &RegistryClient,
    name: &RepositoryName,
    blob: &Digest,
) -> Result<Option<Vec<u8>>> {
    let Some(mut response) = open(remote, name, blob).await? else { return Ok(None) };
    let (mut start, deadline) = (Vec::new(), Instant::now() + LAYER_TIMEOUT);
    let failed = |error| RegistryError::Scan(scanner::ScanError::Source(error));
    while start.len() < START_SIZE {
        if Instant::now() > deadline {
            return Err(failed(io::Error::other("the blob arrives too slowly")));
        }
        let next = response.next().await.map_err(|error| failed(io::Error::other(error)))?;
        let Some(next) = next else { break };
        start.extend(next.iter().take(START_SIZE - start.len()));
    }
    Ok(Some(start))
}

async fn open(remote: &RegistryClient, name: &RepositoryName, blob: &Digest) -> Result<Option<HttpResponse>> {
    match remote.blob(name, blob, 0).await {
        Ok((response, _)) => Ok(Some(response)),
        Err(RemoteError::NotFound) => Ok(None),
        Err(RemoteError::Inaccessible(_)) if !remote.has_login() => Ok(None),
        Err(error) => Err(RegistryError::Remote(error)),
    }
}

/// Reader for a layer that is being fetched. It blocks, so it needs its own thread.
struct RemoteLayerReader {
    response: HttpResponse,
    runtime: Handle,
    hasher: Hasher,
    /// Number of bytes that are still to come.
    remaining: u64,
    deadline: Instant,
    /// Received bytes that were not read yet.
    next: Bytes,
}

impl RemoteLayerReader {
    /// Reads the rest of the layer and checks its digest.
    fn finish(mut self, digest: &Digest) -> io::Result<()> {
        io::copy(&mut self, &mut io::sink())?;
        let is_right = self.remaining == 0 && self.hasher.finish() == *digest;
        if is_right { Ok(()) } else { Err(io::Error::other("the layer does not match its digest")) }
    }
}

impl Read for RemoteLayerReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.next.is_empty() && self.remaining > 0 {
            if Instant::now() > self.deadline {
                return Err(io::Error::other("the layer arrives too slowly"));
            }
            let Some(next) = self.runtime.block_on(self.response.next()).map_err(io::Error::other)? else {
                break;
            };
            self.remaining = self
                .remaining
                .checked_sub(next.len() as u64)
                .ok_or_else(|| io::Error::other("the layer has more bytes than its manifest says"))?;
            self.hasher.update(&next);
            self.next = next;
        }
        (&mut self.next).reader().read(buffer)
    }
}
