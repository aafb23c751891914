//! Pull-through cache: fetches images from upstream registries when a client pulls them, and keeps them.
//!
//! One node fetches everything for a repository, and all nodes agree on that node. So an image that is pulled from
//! several nodes at the same time is fetched once. The manifest is stored first. Its layers follow, and each is passed
//! on to clients while it arrives. The tag is stored last. If the upstream registry does not respond, the cached image
//! is served.

mod advice;
mod assignment;
mod circuit_breaker;
mod edge_layer;
mod eviction;
mod imports;
mod layer;
mod lease;
mod mirror;
mod prefetch;
mod read;
mod referrers;
mod remote_layer;
mod rest;
mod rule;
mod runner;
mod running;
mod server;
mod store;
mod tag_list;
pub mod watch;
mod whole_image;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant, UNIX_EPOCH};

use blobs::BlobError;
use cluster::StateReader;
use cluster_core::command::Author;
use cluster_core::key::RepositoryId;
use cluster_core::plan::fetch::{Answer, Outcome, follows_upstream};
use cluster_core::record::{NodeKind, NodeState, RegistryDocument, Source};
use cluster_core::state;
use cluster_core::state::import::RepositoryRecords;
use lru::LruCache;
use macros::boxed;
use outgoing::{OutgoingError, RemoteError};
use parking_lot::Mutex;
use peer::LogThrottle;
use peer::exchange::meeting_points;
use proto::digest::{Algorithm, Digest};
use proto::identity::{NodeId, RegistryId};
use proto::import::author_name;
use proto::name::{Reference, RepositoryName, Tag};
use proto::settings::Scenario;
use proto::upstream::Upstream;
use proto::upstream::UpstreamImport;
use tokio_util::task::TaskTracker;

use super::Registry;
use super::error::{RegistryError, Result};
use super::outbound::OutboundError;
use super::push::ManifestRefusal;
use super::recall::MaybeRecalled;
use crate::telemetry::log::error_chain;
pub use advice::{advice, connection_advice};
use circuit_breaker::is_outage;
pub use circuit_breaker::{Pause, PauseReason};
pub use cluster_core::plan::fetch::{Fetcher, Freshness, REFRESH_TIMEOUT};
pub use eviction::CrowdedCache;
pub use imports::{import_mark, import_settings, imports_of, source_of};
pub use layer::{HELD_BACK_SIZE, LayerImport, PassedLayer};
pub use lease::ImageLease;
pub use mirror::MirrorTarget;
pub use prefetch::UpstreamSelection;
pub use read::Reading;
pub use referrers::revalidate;
pub use rest::is_complete;
pub use rule::{CacheRuleError, RuleTimes};
pub use runner::{ReadOptions, Resolved};
use running::RunningFetches;
pub use server::Server;
use server::ServerKey;
pub use tag_list::LIST_TIMEOUT;
use tag_list::TagList;
pub use whole_image::Requester;

/// Capacity of each cache in [`PullThroughCache`].
const CACHE_CAPACITY: NonZeroUsize = NonZeroUsize::new(100_000).unwrap();
/// Maximum number of pending tags that are counted for the metric, or searched for prefetch rules.
pub const MAX_LISTED_PENDING_TAGS: usize = 10_000;
/// Maximum number of upstream's tag lists in memory. Each can have 100,000 tags.
const MAX_TAG_LISTS: NonZeroUsize = NonZeroUsize::new(64).unwrap();
/// Maximum number of manifests that are read in a search for those that contain a layer or an image.
const MAX_PARENTS: usize = 256;

/// Limits the log lines about cached images that cannot be compared with upstream, for example because a password has
/// expired.
static STALE_LOG: LogThrottle = LogThrottle::new();

#[derive(Debug, thiserror::Error)]
pub enum UpstreamError {
    /// The upstream registry responded with an error or did not respond.
    #[error("{host}")]
    Remote {
        host: String,
        #[source]
        source: RemoteError,
    },
    #[error("requests to {host} are paused for another {} s because {}", .pause.left.as_secs(), .pause.reason)]
    Paused { host: String, pause: Pause },
    /// No request can be sent to the registry.
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    /// The image cannot be stored.
    #[error(transparent)]
    Refused(#[from] ManifestRefusal),
    /// This registry failed, not the upstream one.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error(
        "{0} tags of the upstream registry match the rule, which may fetch at most {max}: use a narrower pattern",
        max = prefetch::MAX_TAGS
    )]
    TooManyTags(usize),
    #[error(
        "the image is new, and the cache's cool-down holds it back until {}: pull an older one, or ask an operator for \
         `shoal cache refresh --skip-cool-down`",
        humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(*.release_ms))
    )]
    CoolingDown { release_ms: u64 },
    #[error("other fetches keep changing the tag, or taking the room of the image: try again")]
    Contended,
    #[error("the node is shutting down")]
    Stopping,
}

impl UpstreamError {
    /// Whether the upstream registry does not have the content, or does not show it to this user.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Remote { source: RemoteError::NotFound | RemoteError::Inaccessible(_), .. })
    }

    /// Unlike for [`Self::is_missing`], a denial is not enough. See [`outgoing::RegistryClient::resolve_strictly`].
    fn is_deleted(&self) -> bool {
        matches!(self, Self::Remote { source: RemoteError::NotFound, .. })
    }

    fn is_recalled(&self) -> bool {
        matches!(self, Self::Refused(ManifestRefusal::Recalled(_)))
    }

    /// Whether the upstream registry may have the content, but does not send it to this user.
    pub fn is_withheld(&self) -> bool {
        match self {
            Self::Remote { source: RemoteError::Inaccessible(_) | RemoteError::Forbidden(_), .. } => true,
            // Some registries answer 400 for content that they do not have.
            Self::Remote { source: RemoteError::Refused(status, _), .. } => status.as_u16() != 400,
            _ => false,
        }
    }

    /// Whether the upstream registry is out of reach or limits requests, or requests are paused. The outage is logged
    /// once, so single requests need not log it.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Paused { .. } => true,
            Self::Remote { source, .. } => is_outage(source),
            _ => false,
        }
    }

    /// Returns the time to wait if the upstream registry limits requests.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Remote { source: RemoteError::RateLimited(after), .. } => {
                Some(after.unwrap_or(circuit_breaker::FIRST_RATE_LIMIT_PAUSE))
            }
            Self::Paused { pause: Pause { left, reason: PauseReason::RateLimit }, .. } => Some(*left),
            _ => None,
        }
    }

    /// Whether a quota has no room for the content.
    pub fn lacks_room(&self) -> bool {
        matches!(
            self,
            Self::Refused(ManifestRefusal::OverQuota(_)) | Self::Registry(RegistryError::OverQuota(_))
        )
    }

    /// Returns the message for clients if a quota, a recall or a cool-down has stopped the fetch.
    pub fn refusal(&self) -> Option<String> {
        match self {
            Self::Refused(ManifestRefusal::OverQuota(_) | ManifestRefusal::Recalled(_))
            | Self::CoolingDown { .. } => Some(self.to_string()),
            Self::Registry(error @ (RegistryError::OverQuota(_) | RegistryError::LayerTooLarge(_))) => {
                Some(error.to_string())
            }
            _ => None,
        }
    }

    /// Whether the upstream registry sent content that is invalid or that this cluster refuses.
    fn is_unusable(&self) -> bool {
        use RemoteError::{InvalidResponse, Outgoing};
        match self {
            Self::Refused(_) | Self::CoolingDown { .. } => true,
            Self::Remote { source, .. } => {
                matches!(source, InvalidResponse(_) | Outgoing(OutgoingError::TooLarge(_)))
            }
            _ => false,
        }
    }

    /// Whether this cluster cannot store a layer at the moment, for example because a disk is full or a quota is used
    /// up. Upstream can still send it.
    pub fn is_storage_failure(&self) -> bool {
        use BlobError::{Full, Io, TooManyUploads, VolumeFailed};
        match self {
            Self::Registry(RegistryError::Propose(_) | RegistryError::TooFewCopies { .. }) => true,
            Self::Registry(RegistryError::OverQuota(exceeded)) => exceeded.limits_bytes(),
            Self::Registry(RegistryError::Blob(error)) => {
                matches!(error, Full | Io { .. } | VolumeFailed | TooManyUploads { .. })
            }
            _ => false,
        }
    }
}

/// Whether signatures that upstream has withdrawn are dropped here, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Withdrawals {
    /// Yes, except below a signature gate from before format level 15: it must go on serving what it serves.
    UnlessGated,
    /// Yes: an operator has asked for it.
    Always,
}

pub type UpstreamResult<T> = Result<T, Arc<UpstreamError>>;

/// Fetches images from upstream registries. Clones share its state.
#[derive(Clone)]
pub struct PullThroughCache(Arc<Inner>);

struct Inner {
    running: RunningFetches,
    /// Time for which a tag is served without comparing it with upstream, unless its cache rule sets a time.
    ttl: Duration,
    servers: Mutex<LruCache<ServerKey, Server>>,
    /// The last answers about tags, and about digests that upstream lacks.
    answers: Mutex<LruCache<AnswerKey, Answer>>,
    /// The last answers about the referrers of images. An empty list counts as missing.
    referrer_answers: Mutex<LruCache<(RepositoryId, Digest), Answer>>,
    /// When a registry, by its URL, last let a client wait in vain that was about to push.
    silent: Mutex<LruCache<String, Instant>>,
    tag_lists: Mutex<LruCache<RepositoryId, TagList>>,
    evicted_total: AtomicU64,
    /// The last fetch for which no room could be made, until a later one finds room.
    crowded: Mutex<Option<(Instant, CrowdedCache)>>,
    watch_metrics: watch::WatchMetrics,
    imports: layer::LayerImports,
}

/// Has the URL, because the answers of a removed cache say nothing about the next one.
#[derive(PartialEq, Eq, Hash)]
struct AnswerKey(RepositoryId, String, Reference);

impl AnswerKey {
    fn new(repository: &RepositoryId, upstream: &Upstream, reference: Reference) -> Self {
        Self(repository.clone(), upstream.url.clone(), reference)
    }
}

impl PullThroughCache {
    /// Creates the cache. `ttl` is the time for which a tag is served without comparing it with upstream, unless its
    /// cache rule sets a time. Fetches run in `tasks`.
    pub fn new(ttl: Duration, tasks: TaskTracker) -> Self {
        Self(Arc::new(Inner {
            running: RunningFetches::new(tasks),
            ttl,
            servers: Mutex::new(LruCache::sparse(CACHE_CAPACITY)),
            answers: Mutex::new(LruCache::sparse(CACHE_CAPACITY)),
            referrer_answers: Mutex::new(LruCache::sparse(CACHE_CAPACITY)),
            silent: Mutex::new(LruCache::sparse(CACHE_CAPACITY)),
            tag_lists: Mutex::new(LruCache::sparse(MAX_TAG_LISTS)),
            evicted_total: AtomicU64::default(),
            crowded: Mutex::default(),
            watch_metrics: watch::WatchMetrics::default(),
            imports: layer::LayerImports::default(),
        }))
    }

    /// Records that another node has answered a read of a tag with `image`. That counts once the stored tag names it.
    pub fn record_forwarded_tag(
        &self,
        repository: &RepositoryId,
        upstream: &Upstream,
        tag: &Tag,
        image: Digest,
        at_ms: u64,
    ) {
        let answer = Answer { at_ms, outcome: Outcome::Forwarded(image) };
        self.0.answers.lock().put(AnswerKey::new(repository, upstream, Reference::Tag(tag.clone())), answer);
    }

    /// Lets the next request ask upstream for an image that was missing there a moment ago.
    pub fn forget_missing(&self, repository: &RepositoryId, upstream: &Upstream, reference: &Reference) {
        let (mut answers, key) =
            (self.0.answers.lock(), AnswerKey::new(repository, upstream, reference.clone()));
        if answers.peek(&key).is_some_and(|answer| answer.outcome == Outcome::Missing) {
            answers.pop(&key);
        }
    }

    /// Returns the time for which a tag is served without comparing it with upstream.
    fn ttl(&self, upstream: &Upstream) -> Duration {
        upstream.tag_ttl.unwrap_or(self.0.ttl)
    }

    /// Tests a registry and its credential with one small request. If an image is given, returns its digest, provided
    /// that the registry sends it.
    #[boxed]
    pub async fn test(
        &self,
        registry: &Registry,
        registry_id: &RegistryId,
        (url, credential): (&str, Option<&str>),
        image: Option<(&RepositoryName, &Reference)>,
    ) -> Result<Option<Digest>, UpstreamError> {
        let Server { remote, .. } = self.connect(registry, registry_id, (url, credential), None).await?;
        let response = match image {
            Some((name, reference)) => remote.resolve(name, reference).await,
            None => remote.ping().await.map(|()| None),
        };
        response.map_err(|source| UpstreamError::Remote { host: remote.host(), source })
    }
}

impl Registry {
    /// Returns the upstream registry of a repository: that of its cache, unless the cache excludes it, or else the source
    /// of a move.
    pub fn upstream_of(&self, repository: &RepositoryId) -> Result<Option<Upstream>> {
        let reader = self.metadata.read_local()?;
        if let Some(cached) = cache_rule_of(&reader, repository)? {
            return Ok(Some(cached).filter(|cached| !cached.is_excluded));
        }
        let is_move =
            |source: &Upstream| source.import.as_ref().is_some_and(|import| import.settings.is_move());
        Ok(imports_of(&reader, repository)?.into_iter().find(is_move))
    }

    /// Whether a tag of a cache keeps its image whatever upstream does, because another source has set it or it is
    /// immutable.
    pub fn ignores_upstream(
        &self,
        repository: &RepositoryId,
        upstream: &Upstream,
        tag: &Tag,
    ) -> Result<bool> {
        Ok(!follows_upstream(&self.metadata.read_local()?, repository, upstream, tag)?)
    }

    /// Whether a cache rule covers the repository.
    pub fn is_of_cache(&self, repository: &RepositoryId) -> Result<bool> {
        Ok(cache_rule_of(&self.metadata.read_local()?, repository)?.is_some())
    }

    /// Whether the patterns of a cache keep it from fetching the repository.
    pub fn is_excluded_from_cache(&self, repository: &RepositoryId) -> Result<bool> {
        Ok(cache_rule_of(&self.metadata.read_local()?, repository)?
            .is_some_and(|upstream| upstream.is_excluded))
    }

    /// Creates a repository for images of `upstream`. Those of imports stay like pushed ones, so they must not get the
    /// settings of caches.
    #[boxed]
    pub async fn ensure_repository_for(&self, repository: &RepositoryId, upstream: &Upstream) -> Result<()> {
        let scenario =
            if upstream.import.is_some() { Scenario::CreateOnPush } else { Scenario::PullThroughCache };
        self.ensure_repository(repository, scenario, &author_for(upstream)).await
    }

    /// Returns the upstream registry that may have more of an image: its platforms, layers and signatures. `None` also for
    /// an image that came another way, unless one of upstream's tags names it.
    pub fn upstream_of_image(&self, repository: &RepositoryId, digest: &Digest) -> Result<Option<Upstream>> {
        let Some(upstream) = self.upstream_of(repository)? else { return Ok(None) };
        let reader = self.metadata.read_local()?;
        let imported_ms = |import: &UpstreamImport| {
            RepositoryRecords::new(&import.name, repository).imported_ms(&reader, *digest)
        };
        let is_fetched = state::image::image(&reader, repository, digest)?
            .is_none_or(|image| image.state.is_from_upstream)
            || upstream.import.as_ref().map(imported_ms).transpose()?.flatten().is_some();
        Ok((is_fetched || is_tagged_by(&reader, repository, *digest, &upstream)?).then_some(upstream))
    }

    /// Returns the node that fetches for a repository. `None`: it is this node.
    pub fn fetching_node(&self, repository: &RepositoryId) -> Result<Option<NodeId>> {
        let (reader, this) = (self.metadata.read_local()?, self.copies.own_receipt().node);
        let reachable = self.copies.address_book.nodes();
        let mut nodes = Vec::new();
        for (node, record) in state::node::nodes(&reader)? {
            let works = record.kind == NodeKind::Full && record.state == NodeState::Active;
            // An edge may reach only some of the full nodes.
            let is_blocked = || {
                self.metadata.followed_node().is_some_and(|followed| followed != node)
                    && !self.copies.peers.probe_results(record.public_key).confirmed.responds()
            };
            if works && (node == this || reachable.contains(&node)) && !is_blocked() {
                nodes.push(node);
            }
        }
        let name = Digest::of(Algorithm::Sha256, repository.to_string().as_bytes());
        Ok(meeting_points(&name, &nodes, 1).first().copied().filter(|node| *node != this))
    }
}

/// Whether `upstream` has set a tag of a manifest, or of an index that contains it.
fn is_tagged_by(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: Digest,
    upstream: &Upstream,
) -> Result<bool> {
    let own = Source::of_upstream(upstream);
    for image in state::image::manifests_above(reader, repository, digest, MAX_PARENTS)? {
        if state::image::tag_sources(reader, repository, &image)?.iter().any(|(_, source)| *source == own) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the cache that covers a repository, also if it excludes it.
pub fn cache_rule_of(reader: &StateReader, repository: &RepositoryId) -> Result<Option<Upstream>> {
    for id in Upstream::ids_for(&repository.name) {
        let kind = RegistryDocument::PullThroughCacheRule;
        if let Some(rule) = state::document::document(reader, &repository.registry, kind, &id)? {
            return Ok(Upstream::read(&rule.text, &id, &repository.name)?);
        }
    }
    Ok(None)
}

/// Fails if a check has found a recall.
fn unless_recalled(checked: Result<MaybeRecalled>) -> Result<(), UpstreamError> {
    checked?.map_or(Ok(()), |recalled| Err(ManifestRefusal::Recalled(recalled).into()))
}

fn missing(upstream: &Upstream) -> UpstreamError {
    UpstreamError::Remote { host: upstream.url.clone(), source: RemoteError::NotFound }
}

/// Logs a failed refresh. Outages and missing images are logged elsewhere, with one line for many pulls.
fn log_refresh_error(repository: &RepositoryId, error: &Arc<UpstreamError>) {
    if !error.is_outage() && !error.is_missing() && STALE_LOG.count(tokio::time::Instant::now()).is_some() {
        let reason = error_chain(error);
        tracing::warn!(%repository, reason, "cannot refresh from upstream: served the cached content");
    }
}

fn author_for(upstream: &Upstream) -> Author {
    if upstream.import.is_some() { author_name(&upstream.url).into() } else { author() }
}

/// Returns the author of everything that caches do.
pub fn author() -> Author {
    state::image::CACHE_AUTHOR.into()
}
