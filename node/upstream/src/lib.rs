//! Pull-through cache: fetches images from upstream registries when a client pulls them, and keeps them.
//!
//! One node fetches everything for a repository, and all nodes agree on that node. So an image that is pulled from
//! several nodes at the same time is fetched once. The manifest is stored first. Its layers follow, and each is passed
//! on to clients while it arrives. The tag is stored last. If the upstream registry does not respond, the cached image
//! is served.

mod advice;
pub mod assignment;
pub mod edge_layer;
mod error;
mod fetched;
mod imports;
pub mod layer;
pub mod lease;
pub mod mirror;
pub mod prefetch;
pub mod read;
pub mod referrers;
mod remote_layer;
pub mod rest;
pub mod rule;
mod runner;
mod running;
pub mod server;
mod shared_run;
mod tag;
pub mod tag_list;
pub mod watch;
pub mod whole_image;
mod withdrawal;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::StateReader;
use cluster_core::command::Author;
use cluster_core::key::RepositoryId;
use cluster_core::plan::fetch::{Answer, Outcome, follows_upstream};
use cluster_core::record::{NodeKind, NodeState, Source};
use cluster_core::state;
use cluster_core::state::import::RepositoryRecords;
use futures::future::BoxFuture;
use lru::LruCache;
use macros::boxed;
use outgoing::RemoteError;
use parking_lot::Mutex;
use peer::LogThrottle;
use peer::exchange::meeting_points;
use proto::digest::{Algorithm, Digest};
use proto::identity::{NodeId, RegistryId};
use proto::import::author_name;
use proto::name::{Reference, RepositoryName, Tag};
use proto::settings::Scenario;
use proto::upstream::{Upstream, UpstreamImport};
use runtime::telemetry::log::error_chain;
use store::cache_rule::{cache_author, cache_rule_of};
use store::creation::ensure_repository;
use store::error::Result;
use store::recall::MaybeRecalled;
use store::{ManifestRefusal, Store};
use tokio_util::task::TaskTracker;

pub use advice::{advice, connection_advice};
pub use cluster_core::plan::fetch::{Fetcher, Freshness, REFRESH_TIMEOUT};
pub use error::{UpstreamError, UpstreamResult};
pub use imports::{import_mark, import_settings, imports_of, source_of};
pub use layer::{HELD_BACK_SIZE, LayerImport, PassedLayer};
pub use lease::ImageLease;
pub use mirror::MirrorTarget;
pub use prefetch::UpstreamSelection;
pub use read::Reading;
pub use referrers::revalidate;
pub use rule::CacheRuleError;
pub use runner::{ReadOptions, Resolved};
use running::{Part, RunningFetches};
pub use server::Server;
use server::ServerKey;
pub use tag_list::LIST_TIMEOUT;
use tag_list::TagList;
pub use whole_image::Requester;

/// Capacity of each cache in [`Upstreams`].
const CACHE_CAPACITY: NonZeroUsize = NonZeroUsize::new(100_000).unwrap();
/// Maximum number of pending tags that are counted for the metric, or searched for prefetch rules.
pub const MAX_LISTED_PENDING_TAGS: usize = 10_000;
/// Maximum number of tags that one prefetch rule fetches through a cache.
const MAX_PREFETCHED_TAGS: usize = 100;
/// Maximum number of upstream's tag lists in memory. Each can have 100,000 tags.
const MAX_TAG_LISTS: NonZeroUsize = NonZeroUsize::new(64).unwrap();
/// Maximum number of manifests that are read in a search for those that contain a layer or an image.
const MAX_PARENTS: usize = 256;

/// Limits the log lines about cached images that cannot be compared with upstream, for example because a password has
/// expired.
static STALE_LOG: LogThrottle = LogThrottle::new();

/// Fetches images from upstream registries. Clones share its state.
#[derive(Clone)]
pub struct Upstreams(Arc<Inner>);

struct Inner {
    store: Store,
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

impl Upstreams {
    /// Creates the cache. `ttl` is the time for which a tag is served without comparing it with upstream, unless its
    /// cache rule sets a time. Fetches run in `tasks`.
    pub fn new(store: Store, ttl: Duration, tasks: TaskTracker) -> Self {
        Self(Arc::new(Inner {
            store,
            running: RunningFetches::new(tasks),
            ttl,
            servers: Mutex::new(LruCache::sparse(CACHE_CAPACITY)),
            answers: Mutex::new(LruCache::sparse(CACHE_CAPACITY)),
            referrer_answers: Mutex::new(LruCache::sparse(CACHE_CAPACITY)),
            silent: Mutex::new(LruCache::sparse(CACHE_CAPACITY)),
            tag_lists: Mutex::new(LruCache::sparse(MAX_TAG_LISTS)),
            watch_metrics: watch::WatchMetrics::default(),
            imports: layer::LayerImports::default(),
        }))
    }

    pub fn store(&self) -> &Store {
        &self.0.store
    }

    pub fn watch_metrics(&self) -> &watch::WatchMetrics {
        &self.0.watch_metrics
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

    /// See [`RunningFetches::share`]. `work` outlives its caller, so it gets clones of this and of `repository`.
    fn share<T, F>(
        &self,
        repository: &RepositoryId,
        part: Part,
        work: impl FnOnce(Self, RepositoryId) -> F,
    ) -> BoxFuture<'static, UpstreamResult<T>>
    where
        T: Clone + Send + Sync + 'static,
        F: Future<Output = UpstreamResult<T>> + Send + 'static,
    {
        self.0.running.share(repository, part, work(self.clone(), repository.clone()))
    }

    /// Returns the time for which a tag is served without comparing it with upstream.
    fn ttl(&self, upstream: &Upstream) -> Duration {
        upstream.tag_ttl.unwrap_or(self.0.ttl)
    }

    /// Tests a registry and its credential with one small request. If an image is given, returns its digest, provided
    /// that the registry sends it. It is sent also during a pause, and its success ends that.
    #[boxed]
    pub async fn test(
        &self,
        registry_id: &RegistryId,
        url: &str,
        credential: Option<&str>,
        image: Option<(&RepositoryName, &Reference)>,
    ) -> Result<Option<Digest>, UpstreamError> {
        let Server { remote, .. } = server::connect(self, registry_id, url, credential, None).await?;
        let response = match image {
            // Only a download shows whether the manifest can be used.
            Some((name, reference)) => remote.manifest(name, reference).await.map(|found| Some(found.digest)),
            None => remote.ping().await.map(|()| None),
        };
        if response.is_ok() {
            remote.pacer().resume();
        }
        response.map_err(|source| UpstreamError::Remote { host: remote.host(), source })
    }
}

/// Returns the upstream registry of a repository: that of its cache, unless the cache excludes it, or else the source
/// of a move.
pub fn upstream_of(store: &Store, repository: &RepositoryId) -> Result<Option<Upstream>> {
    let reader = store.metadata().read_local()?;
    if let Some(cached) = cache_rule_of(&reader, repository)? {
        return Ok(Some(cached).filter(|cached| !cached.is_excluded));
    }
    let is_move = |source: &Upstream| source.import.as_ref().is_some_and(|import| import.settings.is_move());
    Ok(imports_of(&reader, repository)?.into_iter().find(is_move))
}

/// Whether a tag of a cache keeps its image whatever upstream does, because another source has set it or it is
/// immutable.
pub fn ignores_upstream(
    store: &Store,
    repository: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
) -> Result<bool> {
    Ok(!follows_upstream(&store.metadata().read_local()?, repository, upstream, tag)?)
}

/// Creates a repository for images of `upstream`. Those of imports stay like pushed ones, so they must not get the
/// settings of caches.
#[boxed]
pub async fn ensure_repository_for(
    store: &Store,
    repository: &RepositoryId,
    upstream: &Upstream,
) -> Result<()> {
    let scenario =
        if upstream.import.is_some() { Scenario::CreateOnPush } else { Scenario::PullThroughCache };
    ensure_repository(store, repository, scenario, &author_for(upstream)).await
}

/// Returns the upstream registry that may have more of an image: its platforms, layers and signatures. `None` also for
/// an image that came another way, unless one of upstream's tags names it.
pub fn upstream_of_image(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<Upstream>> {
    let Some(upstream) = upstream_of(store, repository)? else { return Ok(None) };
    let reader = store.metadata().read_local()?;
    let imported_ms = |import: &UpstreamImport| {
        RepositoryRecords::new(&import.name, repository).imported_ms(&reader, *digest)
    };
    let is_fetched = state::image::image(&reader, repository, digest)?
        .is_none_or(|image| image.source().is_cache())
        || upstream.import.as_ref().map(imported_ms).transpose()?.flatten().is_some();
    Ok((is_fetched || is_tagged_by(&reader, repository, *digest, &upstream)?).then_some(upstream))
}

/// Returns the node that fetches for a repository. `None`: it is this node.
pub fn fetching_node(store: &Store, repository: &RepositoryId) -> Result<Option<NodeId>> {
    let (reader, this) = (store.metadata().read_local()?, store.copies().own_receipt().node);
    let reachable = store.copies().address_book.nodes();
    let mut nodes = Vec::new();
    for (node, record) in state::node::nodes(&reader)? {
        let works = record.kind == NodeKind::Full && record.state == NodeState::Active;
        // An edge may reach only some of the full nodes.
        let is_blocked = || {
            store.metadata().followed_node().is_some_and(|followed| followed != node)
                && !store.copies().peers.probe_results(record.public_key).confirmed.responds()
        };
        if works && (node == this || reachable.contains(&node)) && !is_blocked() {
            nodes.push(node);
        }
    }
    let name = Digest::of(Algorithm::Sha256, repository.to_string().as_bytes());
    Ok(meeting_points(&name, &nodes, 1).first().copied().filter(|node| *node != this))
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

/// Fails if a check has found a recall.
fn unless_recalled(checked: Result<MaybeRecalled>) -> Result<(), UpstreamError> {
    checked?.map_or(Ok(()), |recalled| Err(ManifestRefusal::Recalled(recalled).into()))
}

fn missing(upstream: &Upstream) -> UpstreamError {
    UpstreamError::Remote { host: upstream.url.clone(), source: RemoteError::NotFound }
}

/// Logs a failed refresh. Outages and missing images are logged elsewhere, with one line for many pulls.
fn log_refresh_error(repository: &RepositoryId, error: &Arc<UpstreamError>) {
    if !error.fault().is_outage()
        && !error.fault().is_missing()
        && STALE_LOG.count(tokio::time::Instant::now()).is_some()
    {
        let reason = error_chain(error);
        tracing::warn!(%repository, reason, "cannot refresh from upstream: served the cached content");
    }
}

fn author_for(upstream: &Upstream) -> Author {
    if upstream.import.is_some() { author_name(&upstream.url).into() } else { cache_author() }
}
