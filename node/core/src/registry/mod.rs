//! The registry's operations, without HTTP: one file for each, such as pull, push and delete.
//!
//! The handlers of all APIs call them. They read and change the metadata, and read and write bytes in the blob store.

pub mod account_setting;
mod arrival;
pub mod bandwidth;
pub mod configuration;
pub mod copy;
pub mod creation;
pub mod credential;
mod delete;
mod error;
mod fetch;
pub mod gate;
pub mod host_names;
pub mod image_deletion;
mod layer;
mod meter;
mod mount;
pub mod outbound;
pub mod outbox;
pub mod prefetch;
mod propose;
mod pull;
mod pull_times;
mod push;
mod quota;
mod rate;
pub mod recall;
mod removal;
pub mod scan;
pub mod served_images;
mod staging;
mod stored_manifest;
mod system_files;
pub mod tagged_images;
mod upload_nodes;
mod upload_owner;
pub mod upstream;

use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use blobs::BlobStore;
use cluster::{Metadata, ReadError, StateReader, StorageError};
use cluster_core::access::Caller;
use cluster_core::key::RepositoryId;
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state::{self, StateError};
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::settings::{DocumentId, Quota};

use crate::adapters::copies::CopyService;
use crate::authority::edge::Edge;
use crate::cluster_clock::ClusterClock;

pub use cluster_core::state::image::OWN_AUTHOR;
pub use delete::BlobDeletion;
use error::Result;
pub use error::{RefusableResult, RegistryError, Result as RegistryResult};
pub use fetch::{OpenBlob, PassingBlob};
pub use layer::STAGING_MS;
pub use meter::{SourceBytes, TrafficMeter};
use outbound::OutboundClient;
pub use propose::{BATCH_SIZE, propose_all};
pub use pull::{FoundManifest, ReferrerRow};
pub use pull_times::PullTimes;
pub use push::{ManifestPut, ManifestRefusal, PutSource};
use quota::ExceededQuota;
use rate::LimitKey;
pub use rate::RequestLimiter;
pub use removal::{Removed, keep_settings};
pub use staging::StagingDeadlines;
pub use stored_manifest::StoredManifest;
use upstream::PullThroughCache;

/// State that all operations of the registry share.
#[derive(Clone)]
pub struct Registry {
    pub clock: Arc<ClusterClock>,
    pub metadata: Metadata,
    pub blobs: BlobStore,
    /// Uploads whose commit has begun.
    pub staging: StagingDeadlines,
    /// Copies blobs to other nodes and from them.
    pub copies: CopyService,
    /// Decides what an edge may answer without contact to the cluster. `None` on other nodes.
    pub edge: Option<Edge>,
    /// Pushes that an edge has accepted without contact and not delivered yet. `None` on other nodes.
    pub outbox: Option<outbox::Outbox>,
    /// Pull times of images, until they are reported to the cluster.
    pub pulls: PullTimes,
    /// Traffic of this node, until it is reported to the cluster.
    pub meter: TrafficMeter,
    pub source_bytes: Arc<SourceBytes>,
    /// Limits on requests per second.
    pub rates: RequestLimiter,
    /// Client for servers outside the cluster.
    pub outbound: OutboundClient,
    /// Fetches images from upstream registries.
    pub upstreams: PullThroughCache,
    /// Names that this node counts as the cluster's own, besides the stored ones.
    pub host_names: host_names::HostNames,
    /// Scans images for vulnerabilities.
    pub scans: scan::ScanCaches,
    /// Decides which images can be pulled.
    pub gates: gate::Gates,
    pub recalls: recall::Recalls,
    /// Images whose signatures an edge keeps.
    pub served: served_images::ServedImages,
}

impl Registry {
    /// Records that `caller` pulled an image, unless the registry excludes this caller.
    pub fn record_pull(&self, caller: &Caller, repository: &RepositoryId, digest: &Digest) -> Result<()> {
        if !pull_times::is_excluded(&self.metadata.read_local()?, &repository.registry, caller)? {
            self.pulls.record(repository, digest, self.clock.now_ms());
        }
        Ok(())
    }

    /// Counts a request of `caller`. Fails if the registry's quota allows no more at the moment.
    pub fn count_request(&self, registry: &RegistryId, caller: &Caller) -> Result<()> {
        let reader = self.metadata.read_local()?;
        let limit = state::quota::limit(&reader, registry, Quota::Requests)?;
        if limit == Quota::UNLIMITED {
            return Ok(());
        }
        let key = if *caller == Caller::Anonymous { LimitKey::Anonymous } else { LimitKey::Authenticated };
        let rate = u32::try_from(limit).unwrap_or(u32::MAX);
        if self.rates.admit(key(registry.clone()), rate, Instant::now()) {
            return Ok(());
        }
        let exceeded = ExceededQuota::new(&reader, registry, None, Quota::Requests, limit)?;
        Err(RegistryError::TooManyRequests(exceeded))
    }

    /// Returns a document of a registry, by this node's state.
    pub fn document(
        &self,
        registry: &RegistryId,
        kind: RegistryDocument,
        id: &DocumentId,
    ) -> Result<Option<DocumentRecord>> {
        Ok(state::document::document(&self.metadata.read_local()?, registry, kind, id)?)
    }

    /// Returns the state for reads of tags and listings. These reads are linearizable, except on an edge. An edge reads
    /// its local state, which [`Edge::check_consistency`] has already brought up to date or accepted as stale.
    pub(crate) async fn state_for_names(&self) -> Result<StateReader, ReadError> {
        match self.edge {
            Some(_) => self.metadata.read_local(),
            None => self.metadata.read().await,
        }
    }

    /// Runs a look-up for a `HEAD` request, as clients send before a push. At an edge that takes pushes while it is cut
    /// off, content that the cluster cannot confirm counts as missing, so that the client pushes it.
    pub(crate) async fn find_before_push<T>(
        &self,
        lookup: impl Future<Output = Result<Option<T>>>,
    ) -> Result<Option<T>> {
        /// Maximum time for the cluster to tell whether it has content that this edge lacks.
        const TIMEOUT: Duration = Duration::from_millis(500);
        if !self.edge.as_ref().is_some_and(Edge::accepts_pushes) {
            return lookup.await;
        }
        match tokio::time::timeout(TIMEOUT, lookup).await {
            Err(_) | Ok(Err(RegistryError::Read(ReadError::Unavailable(_)))) => Ok(None),
            Ok(found) => found,
        }
    }

    /// Runs `read` on this node's state, and again on a linearizable state if it finds nothing. Only for content
    /// that is named by digest, since that never changes.
    async fn local_first<T>(
        &self,
        read: impl Fn(&StateReader) -> Result<Option<T>, StateError<StorageError>>,
    ) -> Result<Option<T>> {
        if let Some(found) = read(&self.metadata.read_local()?)? {
            return Ok(Some(found));
        }
        Ok(read(&self.metadata.read().await?)?)
    }
}
