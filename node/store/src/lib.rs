//! Reads and changes repositories: one file for each operation, such as pull, push and delete.
//!
//! Nothing here serves HTTP, applies gates or fetches for caches. APIs go through `node_core::images`, which adds those.

pub mod account_setting;
pub mod arrival;
pub mod attachments;
pub mod bandwidth;
pub mod cache_rule;
pub mod configuration;
pub mod creation;
pub mod credential;
pub mod delete;
pub mod error;
pub mod eviction;
pub mod fetch;
pub mod gate_settings;
pub mod host_names;
pub mod image_deletion;
pub mod layer;
mod manifest_put;
mod meter;
pub mod mount;
pub mod outbound;
pub mod outbox;
pub mod prefetch;
pub mod propose;
pub mod pull;
mod pull_times;
pub mod push;
mod put_command;
pub mod quota;
mod rate;
pub mod recall;
pub mod removal;
pub mod replication_rules;
pub mod repository_steps;
pub mod safety;
mod staging;
pub mod stale_tag;
pub mod stored_manifest;
pub mod system_files;
pub mod tag_list;
pub mod tagged_images;
mod trash;
pub mod upload_nodes;
pub mod upload_owner;
mod upload_queue;

use std::sync::Arc;
use std::time::{Duration, Instant};

use blobs::BlobStore;
use cluster::{Metadata, ReadError, StateReader, StorageError};
use cluster_core::access::Caller;
use cluster_core::key::RepositoryId;
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state::{self, StateError};
use copies::service::CopyService;
use macros::boxed;
use member::authority::edge::Edge;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::settings::{DocumentId, Quota};
use runtime::cluster_clock::ClusterClock;

pub use cluster_core::state::image::OWN_AUTHOR;
pub use delete::BlobDeletion;
use error::Result;
pub use error::{RefusableResult, RegistryError, Result as RegistryResult};
use eviction::Evictions;
pub use fetch::{OpenBlob, PassingBlob};
use host_names::HostNames;
pub use layer::STAGING_MS;
pub use manifest_put::{ManifestPut, ManifestRefusal, PutSource};
pub use meter::{SourceBytes, TrafficMeter};
use outbound::OutboundClient;
use outbox::Outbox;
pub use propose::{BATCH_SIZE, propose_all};
pub use pull::{FoundManifest, ReferrerRow};
pub use pull_times::PullTimes;
pub use put_command::put_result;
use quota::ExceededQuota;
use rate::LimitKey;
pub use rate::RequestLimiter;
use recall::Recalls;
pub use removal::{Removed, keep_settings};
pub use staging::StagingDeadlines;
pub use stored_manifest::{StoredManifest, is_complete};
pub use upload_queue::UploadQueues;

/// State that all operations on repositories share. Clones share it.
#[derive(Clone)]
pub struct Store {
    clock: Arc<ClusterClock>,
    metadata: Metadata,
    blobs: BlobStore,
    staging: StagingDeadlines,
    upload_queues: Arc<UploadQueues>,
    copies: CopyService,
    edge: Option<Edge>,
    outbox: Option<Outbox>,
    pulls: PullTimes,
    meter: TrafficMeter,
    source_bytes: Arc<SourceBytes>,
    rates: RequestLimiter,
    outbound: OutboundClient,
    host_names: HostNames,
    recalls: Recalls,
    evictions: Arc<Evictions>,
}

/// The parts of a [`Store`] that exist before it. Its methods explain them.
pub struct StoreParts {
    pub metadata: Metadata,
    pub blobs: BlobStore,
    pub copies: CopyService,
    pub edge: Option<Edge>,
    pub outbox: Option<Outbox>,
    pub outbound: OutboundClient,
    pub host_names: HostNames,
}

impl Store {
    pub fn new(
        StoreParts { metadata, blobs, copies, edge, outbox, outbound, host_names }: StoreParts,
    ) -> Self {
        let log = metadata.clone();
        Self {
            clock: Arc::new(ClusterClock::new(move || log.applied_log_time().unwrap_or_default())),
            metadata,
            blobs,
            staging: StagingDeadlines::default(),
            upload_queues: Arc::default(),
            copies,
            edge,
            outbox,
            pulls: PullTimes::default(),
            meter: TrafficMeter::default(),
            source_bytes: Arc::default(),
            rates: RequestLimiter::default(),
            outbound,
            host_names,
            recalls: Recalls::default(),
            evictions: Arc::default(),
        }
    }

    pub fn clock(&self) -> &Arc<ClusterClock> {
        &self.clock
    }

    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// Returns the registry that has the settings of the cluster as a whole.
    pub fn default_registry(&self) -> Result<RegistryId> {
        let cluster = state::cluster::cluster(&self.metadata.read_local()?)?;
        Ok(cluster.ok_or(RegistryError::Unexpected)?.registry)
    }

    pub fn blobs(&self) -> &BlobStore {
        &self.blobs
    }

    /// Uploads whose commit has begun.
    pub fn staging(&self) -> &StagingDeadlines {
        &self.staging
    }

    pub fn upload_queues(&self) -> &UploadQueues {
        &self.upload_queues
    }

    /// Copies blobs to other nodes and from them.
    pub fn copies(&self) -> &CopyService {
        &self.copies
    }

    /// Decides what an edge may answer without contact to the cluster. `None` on other nodes.
    pub fn edge(&self) -> Option<&Edge> {
        self.edge.as_ref()
    }

    /// Pushes that an edge has accepted without contact and not delivered yet. `None` on other nodes.
    pub fn outbox(&self) -> Option<&Outbox> {
        self.outbox.as_ref()
    }

    /// Pull times of images, until they are reported to the cluster.
    pub fn pulls(&self) -> &PullTimes {
        &self.pulls
    }

    /// Traffic of this node, until it is reported to the cluster.
    pub fn meter(&self) -> &TrafficMeter {
        &self.meter
    }

    pub fn source_bytes(&self) -> &Arc<SourceBytes> {
        &self.source_bytes
    }

    /// Limits on requests per second.
    pub fn rates(&self) -> &RequestLimiter {
        &self.rates
    }

    /// Client for servers outside the cluster.
    pub fn outbound(&self) -> &OutboundClient {
        &self.outbound
    }

    /// Names that this node counts as the cluster's own, besides the stored ones.
    pub fn host_names(&self) -> &HostNames {
        &self.host_names
    }

    pub fn recalls(&self) -> &Recalls {
        &self.recalls
    }

    pub fn evictions(&self) -> &Evictions {
        &self.evictions
    }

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
    #[boxed]
    pub async fn state_for_names(&self) -> Result<StateReader, ReadError> {
        match self.edge {
            Some(_) => self.metadata.read_local(),
            None => self.metadata.read().await,
        }
    }

    /// Runs a look-up for a `HEAD` request, as clients send before a push. At an edge that takes pushes while it is cut
    /// off, content that the cluster cannot confirm counts as missing, so that the client pushes it.
    pub async fn find_before_push<T>(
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
