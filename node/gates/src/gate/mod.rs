//! Gates: decide whether an image can be pulled.
//!
//! Without gates, a pull costs one read of this node's state. With a gate, decisions are cached. The cache key contains
//! everything that a decision depends on, so no entry needs to be invalidated. The decision itself is a pure function
//! ([`decision`]).

pub mod cosign;
mod decision;
pub mod gate_input;
mod images_with_blob;
mod keyless;
mod needs;
mod outbox_decision;
mod signers;
mod subject;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cluster::StateReader;
use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::record::ManifestRecord;
use cluster_core::state::{self, Page};
use lru::LruCache;
use macros::boxed;
use parking_lot::Mutex;
use proto::day::Day;
use proto::digest::Digest;
use proto::gate::{Gate, GateMode, GatePattern};
use proto::name::Reference;
use runtime::telemetry::log::error_chain;
use store::Store;
use store::error::{RegistryError, Result};
use store::gate_settings::gate_of;
use store::outbox::lookup::{is_blob_local_only, queued_push};
use store::stored_manifest::is_complete;

use self::subject::{Contents, RelatedHash};
use crate::Gates;
use crate::scan::advisory_store::advisories_digest;
pub use decision::{GateDecision, Reason};
use decision::{decide, has_passing_platform};
use gate_input::CollectedInput;
use images_with_blob::{BlobIndexes, contains_blob, search_all};
pub use keyless::TrustRoot;
pub use needs::{Needs, needs};
use outbox_decision::check_queued_image;
use subject::Subject;

/// Maximum number of entries in each cache.
const CACHE_CAPACITY: NonZeroUsize = NonZeroUsize::new(10_000).unwrap();
/// Time for which the blobs of an image that passed are served without another decision.
const PASSED_TTL: Duration = Duration::from_secs(60);
const MAX_CONCURRENT_DECISIONS: usize = 16;

/// Everything that a decision depends on.
#[derive(Clone, PartialEq, Eq, Hash)]
struct GateCacheKey {
    repository: RepositoryId,
    pattern: GatePattern,
    /// See [`cluster_core::record::DocumentRecord::changed_index`].
    changed_index: u64,
    /// See [`Contents::fingerprint`].
    subject: Digest,
    /// Digest of the current advisories.
    advisories: Option<Digest>,
    today: Day,
    /// Version of the recalls.
    recalls: u64,
}

/// Cache key of a blob that passed.
#[derive(PartialEq, Eq, Hash)]
struct PassedBlob {
    repository: RepositoryId,
    digest: Digest,
    /// Log index of the gate's last change.
    changed_index: u64,
}

/// Caches of this node's decisions. Clones share them.
#[derive(Clone)]
pub struct GateState {
    decisions: Arc<Mutex<LruCache<GateCacheKey, Arc<GateDecision>>>>,
    passed: Arc<Mutex<LruCache<PassedBlob, Instant>>>,
    related: Arc<Mutex<LruCache<(RepositoryId, Digest), RelatedHash>>>,
    blob_indexes: Arc<tokio::sync::Mutex<BlobIndexes>>,
    /// Locks that let only one request at a time decide on an image. The digest's last byte selects the lock.
    locks: Arc<[tokio::sync::Mutex<()>; MAX_CONCURRENT_DECISIONS]>,
    /// Numbers of requests for images that do not pass: `[refused, served anyway]`.
    counts: Arc<[AtomicU64; 2]>,
}

impl Default for GateState {
    fn default() -> Self {
        Self {
            decisions: Arc::new(Mutex::new(LruCache::sparse(CACHE_CAPACITY))),
            passed: Arc::new(Mutex::new(LruCache::sparse(CACHE_CAPACITY))),
            related: Arc::new(Mutex::new(LruCache::sparse(CACHE_CAPACITY))),
            blob_indexes: Arc::default(),
            locks: Arc::default(),
            counts: Arc::default(),
        }
    }
}

impl GateState {
    fn cached(&self, key: &GateCacheKey) -> Option<Arc<GateDecision>> {
        self.decisions.lock().get(key).cloned()
    }

    /// Returns the hash of everything in the state that a decision about `contents` depends on.
    fn fingerprint(
        &self,
        reader: &StateReader,
        repository: &RepositoryId,
        contents: &Contents,
    ) -> Result<Digest> {
        let key = (repository.clone(), *contents.digest());
        let known = self.related.lock().get(&key).cloned();
        let related = match known.map(|known| known.confirmed(reader, repository)).transpose()?.flatten() {
            Some(related) => related,
            None => tokio::task::block_in_place(|| RelatedHash::read(reader, repository, contents))?,
        };
        let fingerprint = contents.fingerprint(&related);
        self.related.lock().put(key, related);
        Ok(fingerprint)
    }

    fn remember_passed(&self, blobs: impl IntoIterator<Item = PassedBlob>) {
        let mut passed = self.passed.lock();
        for blob in blobs {
            passed.put(blob, Instant::now());
        }
    }

    /// Counts and logs a request for an image that does not pass.
    pub fn record_violation(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
        decision: &GateDecision,
        is_served: bool,
    ) {
        self.counts[usize::from(is_served)].fetch_add(1, Relaxed);
        tracing::info!(%repository, %digest, is_served, reason = %decision, "image does not pass its gate");
    }

    /// Returns the number of refused requests, and of those that were served although the image does not pass.
    pub fn counts(&self) -> (u64, u64) {
        (self.counts[0].load(Relaxed), self.counts[1].load(Relaxed))
    }
}

/// Returns the decision of the repository's gate about an image. `None`: there is no gate or no image. Reads no
/// layers.
#[boxed]
pub async fn check_image(
    gates: &Gates,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<Arc<GateDecision>>> {
    let Some((pattern, document)) = gate_of(gates.store(), repository)? else { return Ok(None) };
    let reader = gates.store().metadata().read_local()?;
    let Some(contents) = Contents::read(&reader, repository, digest)? else {
        let is_queued = queued_push(gates.store(), repository, &Reference::Digest(*digest))?.is_some();
        return if is_queued { check_queued_image(pattern, &document) } else { Ok(None) };
    };
    let key = GateCacheKey {
        repository: repository.clone(),
        pattern,
        changed_index: document.changed_index,
        subject: gates.state.fingerprint(&reader, repository, &contents)?,
        advisories: advisories_digest(gates.store())?,
        today: Day::of_ms(gates.store().clock().now_ms()),
        recalls: state::document::settings_version(&reader)?,
    };
    if let Some(cached) = gates.state.cached(&key) {
        return Ok(Some(cached));
    }
    let mut subject = tokio::task::block_in_place(|| Subject::read(&reader, repository, digest))?
        .ok_or(RegistryError::Unexpected)?;
    // A recalled signature vouches for nothing.
    let recalls = gates.store().recalls().at(&reader)?;
    for signatures in &mut subject.related.signatures {
        signatures
            .retain(|signature| matches!(recalls.check_image(&reader, repository, signature), Ok(None)));
    }
    drop(reader);
    // Many clients often pull a new image at once. One of them computes the decision for all.
    let slot = digest.to_bytes().last().map_or(0, |byte| usize::from(*byte) % MAX_CONCURRENT_DECISIONS);
    let _guard = gates.state.locks[slot].lock().await;
    match gates.state.cached(&key) {
        Some(cached) => Ok(Some(cached)),
        // Boxed, so that its memory is not part of every read of a manifest.
        None => Box::pin(decide_and_remember(gates, key, &subject, &document.text)).await.map(Some),
    }
}

async fn decide_and_remember(
    gates: &Gates,
    key: GateCacheKey,
    subject: &Subject,
    gate: &str,
) -> Result<Arc<GateDecision>> {
    let gate = Gate::read(gate)?;
    let collected = match gate.mode {
        GateMode::Off => None,
        GateMode::Warn | GateMode::Enforce => {
            gate_input::collect(gates, &key.repository, subject, &gate).await?
        }
    };
    let reasons = collected.as_ref().map(|collected| decide(&gate, &collected.input, key.today));
    // `collected` is `None` if the gate is off or does not apply to the manifest. Then the image passes.
    let is_cacheable = collected.as_ref().is_none_or(|collected| collected.is_cacheable);
    let CollectedInput { input, unscanned, .. } = collected.unwrap_or_default();
    let reasons = reasons.unwrap_or_default();
    let decision = Arc::new(GateDecision {
        pattern: key.pattern.clone(),
        mode: gate.mode,
        has_passing_platform: has_passing_platform(&gate, &input, &reasons, key.today),
        reasons,
        signers: input.signers.into_iter().collect(),
        unscanned,
        changed_index: key.changed_index,
    });
    if is_cacheable {
        gates.state.decisions.lock().put(key, decision.clone());
    }
    Ok(decision)
}

/// Requests scans that the gate needs, once the image's layers are here. The next pull retries failed requests.
#[boxed]
pub async fn scan_for_gate(store: &Store, repository: &RepositoryId, decision: &GateDecision) {
    // A pull at an edge must not wait for a link that is down.
    if decision.unscanned.is_empty() || store.edge().is_some_and(|edge| !edge.is_following()) {
        return;
    }
    let is_here = |image: &&Digest| is_complete(store, repository, image).unwrap_or(false);
    // Requesting a pending scan again would reset its number of failed attempts.
    let is_requested = |image: &Digest| -> Result<bool> {
        let scan = state::image::scan(&store.metadata().read_local()?, repository, image)?;
        Ok(scan.is_some_and(|scan| scan.is_pending))
    };
    let needs_scan = |image: &&Digest| !is_requested(image).unwrap_or(false);
    for image in decision.unscanned.iter().filter(is_here).filter(needs_scan) {
        let command = ImageCommand::RequestScan { repository: repository.clone(), digest: *image };
        if let Err(error) = store.metadata().propose(command.into()).await {
            tracing::warn!(%repository, digest = %image, reason = %error_chain(&error), "cannot request a scan");
        }
    }
}

/// Remembers the blobs of an image that passed. The client requests them next. Without this, each request would
/// search for an image that contains the blob and passes.
pub fn remember_passed_blobs(
    gates: &Gates,
    repository: &RepositoryId,
    digest: &Digest,
    decision: &GateDecision,
) -> Result<()> {
    let manifest = state::manifest::manifest(&gates.store().metadata().read_local()?, repository, digest)?;
    // Foreign layers count too: the layers of an upstream image may not have arrived yet.
    let blobs_of = |manifest: ManifestRecord| manifest.blobs.into_iter().chain(manifest.foreign_layers);
    let blobs = manifest.into_iter().flat_map(blobs_of);
    gates.state.remember_passed(blobs.map(|digest| PassedBlob {
        repository: repository.clone(),
        digest,
        changed_index: decision.changed_index,
    }));
    Ok(())
}

/// Returns a refusal if the repository has or expects the blob, and no image that contains it passes.
#[boxed]
pub async fn check_blob(
    gates: &Gates,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<Arc<GateDecision>>> {
    let Some((pattern, gate)) = gate_of(gates.store(), repository)? else { return Ok(None) };
    let passed =
        PassedBlob { repository: repository.clone(), digest: *digest, changed_index: gate.changed_index };
    let passed_at = gates.state.passed.lock().get(&passed).copied();
    if passed_at.is_some_and(|since| since.elapsed() < PASSED_TTL) {
        return Ok(None);
    }
    if Gate::read(&gate.text)?.mode != GateMode::Enforce {
        return Ok(None);
    }
    if is_blob_local_only(gates.store(), repository, digest)? {
        return check_queued_image(pattern, &gate);
    }
    let candidates = images_that_may_contain(gates, repository, digest).await?;
    let mut decision = best_decision(gates, repository, digest, &candidates.items).await?;
    let link = state::blob::link(&gates.store().metadata().read_local()?, repository, digest)?;
    let is_needed = link.as_ref().is_some_and(|link| link.references > 0);
    let is_incomplete = match &decision {
        Some(decision) => candidates.more && !decision.is_allowed(),
        // The index must never miss a manifest that needs the blob.
        None => candidates.more || is_needed,
    };
    if is_incomplete {
        let (reader, id, blob) = (gates.store().metadata().read_local()?, repository.clone(), *digest);
        let images = tokio::task::spawn_blocking(move || search_all(&reader, &id, &blob)).await;
        let images = images.map_err(|_| RegistryError::Unexpected)??;
        decision = best_decision(gates, repository, digest, &images).await?;
    }
    if decision.as_ref().is_some_and(|decision| decision.is_allowed()) {
        gates.state.remember_passed([passed]);
        return Ok(None);
    }
    let is_in_trash = decision.is_none()
        && (is_needed
            || state::image::is_blob_in_trash(&gates.store().metadata().read_local()?, repository, digest)?);
    let without_image = |_| GateDecision {
        pattern,
        mode: GateMode::Enforce,
        reasons: vec![Reason::NoImage { is_in_trash }],
        signers: Vec::new(),
        has_passing_platform: false,
        unscanned: Vec::new(),
        changed_index: gate.changed_index,
    };
    Ok(decision.or_else(|| link.map(without_image).map(Arc::new)))
}

async fn images_that_may_contain(
    gates: &Gates,
    repository: &RepositoryId,
    blob: &Digest,
) -> Result<Page<Digest>> {
    let mut indexes = gates.state.blob_indexes.clone().lock_owned().await;
    // Read with the lock held, so that an index never gets an older state than before.
    let (reader, repository, blob) = (gates.store().metadata().read_local()?, repository.clone(), *blob);
    let found = tokio::task::spawn_blocking(move || indexes.candidates(&reader, &repository, &blob)).await;
    Ok(found.map_err(|_| RegistryError::Unexpected)??)
}

/// Returns the decision about an image that contains the blob: one that passes, if there is one. `None`: none of
/// `images` contains it.
async fn best_decision(
    gates: &Gates,
    repository: &RepositoryId,
    blob: &Digest,
    images: &[Digest],
) -> Result<Option<Arc<GateDecision>>> {
    let mut refused = None;
    for image in images {
        tokio::task::consume_budget().await;
        if !contains_blob(&gates.store().metadata().read_local()?, repository, image, blob)? {
            continue;
        }
        match check_image(gates, repository, image).await? {
            Some(decision) if decision.is_allowed() => return Ok(Some(decision)),
            decision => refused = refused.or(decision),
        }
    }
    Ok(refused)
}
