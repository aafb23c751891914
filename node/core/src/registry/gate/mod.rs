//! Gates: decide whether an image can be pulled.
//!
//! Without gates, a pull costs one read of this node's state. With a gate, decisions are cached. The cache key contains
//! everything that a decision depends on, so no entry needs to be invalidated. The decision itself is a pure function
//! ([`decision`]).

pub mod cosign;
mod decision;
mod document;
mod gate_input;
mod images_with_blob;
mod key;
mod keyless;
mod outbox_decision;
mod signers;
mod subject;
mod upstream_signatures;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use cluster::StateReader;
use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::record::{DocumentRecord, ManifestRecord, RegistryDocument};
use cluster_core::state::{self, Page};
use lru::LruCache;
use macros::boxed;
use parking_lot::Mutex;
use proto::day::Day;
use proto::digest::Digest;
use proto::gate::{Gate, GateMode, GatePattern, MAX_GATES};
use proto::name::Reference;

use self::subject::{Contents, RelatedHash};
use super::Registry;
use super::error::{RegistryError, Result};
use super::upstream::is_complete;
use crate::telemetry::log::error_chain;
use decision::decide;
pub use decision::{GateDecision, Reason};
use gate_input::CollectedInput;
use images_with_blob::{BlobIndexes, contains_blob, search_all};
pub use key::PublicKey;
pub use keyless::TrustRoot;
use outbox_decision::check_queued_image;
use subject::Subject;
pub use subject::signature_manifests;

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
    /// See [`DocumentRecord::changed_index`].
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
pub struct Gates {
    decisions: Arc<Mutex<LruCache<GateCacheKey, Arc<GateDecision>>>>,
    passed: Arc<Mutex<LruCache<PassedBlob, Instant>>>,
    related: Arc<Mutex<LruCache<(RepositoryId, Digest), RelatedHash>>>,
    blob_indexes: Arc<tokio::sync::Mutex<BlobIndexes>>,
    /// Locks that let only one request at a time decide on an image. The digest's last byte selects the lock.
    locks: Arc<[tokio::sync::Mutex<()>; MAX_CONCURRENT_DECISIONS]>,
    /// Numbers of requests for images that do not pass: `[refused, served anyway]`.
    counts: Arc<[AtomicU64; 2]>,
}

impl Default for Gates {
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

impl Gates {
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

impl Registry {
    /// Returns the gate that applies to a repository.
    fn gate_of(&self, repository: &RepositoryId) -> Result<Option<(GatePattern, DocumentRecord)>> {
        let (reader, kind) = (self.metadata.read_local()?, RegistryDocument::Gate);
        let gates = state::document::documents(&reader, &repository.registry, kind, None, MAX_GATES)?.items;
        let parsed =
            gates.into_iter().filter_map(|(id, gate)| Some((id.as_str().parse::<GatePattern>().ok()?, gate)));
        let matching = parsed.filter(|(pattern, _)| pattern.matches(&repository.name));
        Ok(matching.max_by_key(|(pattern, _)| pattern.specificity()))
    }

    /// Whether a gate applies to the repository, in any mode.
    pub fn has_gate(&self, repository: &RepositoryId) -> Result<bool> {
        Ok(self.gate_of(repository)?.is_some())
    }

    /// Whether the repository's gate asks for signatures, and is from before format level 15 or cannot be read.
    pub(super) fn has_old_signature_gate(&self, repository: &RepositoryId) -> Result<bool> {
        let is_old = |gate: Gate| gate.signatures.is_some() && !gate.uses_roles;
        Ok(self.gate_of(repository)?.is_some_and(|(_, gate)| Gate::read(&gate.text).ok().is_none_or(is_old)))
    }

    /// Returns the decision of the repository's gate about an image. `None`: there is no gate or no image. Reads no
    /// layers.
    #[boxed]
    pub async fn check_image(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Result<Option<Arc<GateDecision>>> {
        let Some((pattern, document)) = self.gate_of(repository)? else { return Ok(None) };
        let reader = self.metadata.read_local()?;
        let Some(contents) = Contents::read(&reader, repository, digest)? else {
            let is_queued = self.queued_push(repository, &Reference::Digest(*digest))?.is_some();
            return if is_queued { check_queued_image(pattern, &document) } else { Ok(None) };
        };
        let key = GateCacheKey {
            repository: repository.clone(),
            pattern,
            changed_index: document.changed_index,
            subject: self.gates.fingerprint(&reader, repository, &contents)?,
            advisories: self.advisories_digest()?,
            today: Day::of_ms(self.clock.now_ms()),
            recalls: state::document::settings_version(&reader)?,
        };
        if let Some(cached) = self.gates.cached(&key) {
            return Ok(Some(cached));
        }
        let mut subject = tokio::task::block_in_place(|| Subject::read(&reader, repository, digest))?
            .ok_or(RegistryError::Unexpected)?;
        // A recalled signature vouches for nothing.
        let recalls = self.recalls.at(&reader)?;
        for signatures in &mut subject.related.signatures {
            signatures
                .retain(|signature| matches!(recalls.check_image(&reader, repository, signature), Ok(None)));
        }
        drop(reader);
        // Many clients often pull a new image at once. One of them computes the decision for all.
        let slot = digest.to_bytes().last().map_or(0, |byte| usize::from(*byte) % MAX_CONCURRENT_DECISIONS);
        let _guard = self.gates.locks[slot].lock().await;
        match self.gates.cached(&key) {
            Some(cached) => Ok(Some(cached)),
            // Boxed, so that its memory is not part of every read of a manifest.
            None => Box::pin(self.decide(key, &subject, &document.text)).await.map(Some),
        }
    }

    async fn decide(&self, key: GateCacheKey, subject: &Subject, gate: &str) -> Result<Arc<GateDecision>> {
        let gate = Gate::read(gate)?;
        let collected = match gate.mode {
            GateMode::Off => None,
            GateMode::Warn | GateMode::Enforce => {
                gate_input::collect(self, &key.repository, subject, &gate).await?
            }
        };
        let reasons = collected.as_ref().map(|collected| decide(&gate, &collected.input, key.today));
        // `collected` is `None` if the gate is off or does not apply to the manifest. Then the image passes.
        let is_cacheable = collected.as_ref().is_none_or(|collected| collected.is_cacheable);
        let CollectedInput { input, unscanned, .. } = collected.unwrap_or_default();
        let decision = Arc::new(GateDecision {
            pattern: key.pattern.clone(),
            mode: gate.mode,
            reasons: reasons.unwrap_or_default(),
            signers: input.signers.into_iter().collect(),
            unscanned,
            changed_index: key.changed_index,
        });
        if is_cacheable {
            self.gates.decisions.lock().put(key, decision.clone());
        }
        Ok(decision)
    }

    /// Requests scans that the gate needs, once the image's layers are here. The next pull retries failed requests.
    #[boxed]
    pub async fn scan_for_gate(&self, repository: &RepositoryId, decision: &GateDecision) {
        // An edge does not request scans. A full node does, when a client pulls the image from it.
        let is_here =
            |image: &&Digest| self.edge.is_none() && is_complete(self, repository, image).unwrap_or(false);
        // Requesting a pending scan again would reset its number of failed attempts.
        let is_requested = |image: &Digest| -> Result<bool> {
            let scan = state::image::scan(&self.metadata.read_local()?, repository, image)?;
            Ok(scan.is_some_and(|scan| scan.is_pending))
        };
        let needs_scan = |image: &&Digest| !is_requested(image).unwrap_or(false);
        for image in decision.unscanned.iter().filter(is_here).filter(needs_scan) {
            let command = ImageCommand::RequestScan { repository: repository.clone(), digest: *image };
            if let Err(error) = self.metadata.propose(command.into()).await {
                tracing::warn!(%repository, digest = %image, reason = %error_chain(&error), "cannot request a scan");
            }
        }
    }

    /// Remembers the blobs of an image that passed. The client requests them next. Without this, each request would
    /// search for an image that contains the blob and passes.
    pub fn remember_passed_blobs(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
        decision: &GateDecision,
    ) -> Result<()> {
        let manifest = state::manifest::manifest(&self.metadata.read_local()?, repository, digest)?;
        // Foreign layers count too: the layers of an upstream image may not have arrived yet.
        let blobs_of = |manifest: ManifestRecord| manifest.blobs.into_iter().chain(manifest.foreign_layers);
        let blobs = manifest.into_iter().flat_map(blobs_of);
        self.gates.remember_passed(blobs.map(|digest| PassedBlob {
            repository: repository.clone(),
            digest,
            changed_index: decision.changed_index,
        }));
        Ok(())
    }

    /// Returns a refusal if no image that contains the blob passes. A blob that no manifest names belongs to a running
    /// push and is allowed.
    #[boxed]
    pub async fn check_blob(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Result<Option<Arc<GateDecision>>> {
        let Some((pattern, gate)) = self.gate_of(repository)? else { return Ok(None) };
        let passed =
            PassedBlob { repository: repository.clone(), digest: *digest, changed_index: gate.changed_index };
        let passed_at = self.gates.passed.lock().get(&passed).copied();
        if passed_at.is_some_and(|since| since.elapsed() < PASSED_TTL) {
            return Ok(None);
        }
        if Gate::read(&gate.text)?.mode != GateMode::Enforce {
            return Ok(None);
        }
        if self.is_blob_local_only(repository, digest)? {
            return check_queued_image(pattern, &gate);
        }
        let candidates = self.images_that_may_contain(repository, digest).await?;
        let mut decision = self.best_decision(repository, digest, &candidates.items).await?;
        let is_incomplete = match &decision {
            Some(decision) => candidates.more && !decision.is_allowed(),
            // The index must never let a blob pass that some manifest needs. Usually that manifest is in the trash.
            None => {
                let link = state::blob::link(&self.metadata.read_local()?, repository, digest)?;
                candidates.more || link.is_some_and(|link| link.references > 0)
            }
        };
        if is_incomplete {
            let (reader, id, blob) = (self.metadata.read_local()?, repository.clone(), *digest);
            let images = tokio::task::spawn_blocking(move || search_all(&reader, &id, &blob)).await;
            let images = images.map_err(|_| RegistryError::Unexpected)??;
            decision = self.best_decision(repository, digest, &images).await?;
        }
        if decision.as_ref().is_some_and(|decision| decision.is_allowed()) {
            self.gates.remember_passed([passed]);
            return Ok(None);
        }
        Ok(decision)
    }

    async fn images_that_may_contain(
        &self,
        repository: &RepositoryId,
        blob: &Digest,
    ) -> Result<Page<Digest>> {
        let mut indexes = self.gates.blob_indexes.clone().lock_owned().await;
        // Read with the lock held, so that an index never gets an older state than before.
        let (reader, repository, blob) = (self.metadata.read_local()?, repository.clone(), *blob);
        let found =
            tokio::task::spawn_blocking(move || indexes.candidates(&reader, &repository, &blob)).await;
        Ok(found.map_err(|_| RegistryError::Unexpected)??)
    }

    /// Returns the decision about an image that contains the blob: one that passes, if there is one. `None`: none of
    /// `images` contains it.
    async fn best_decision(
        &self,
        repository: &RepositoryId,
        blob: &Digest,
        images: &[Digest],
    ) -> Result<Option<Arc<GateDecision>>> {
        let mut refused = None;
        for image in images {
            tokio::task::consume_budget().await;
            if !contains_blob(&self.metadata.read_local()?, repository, image, blob)? {
                continue;
            }
            match self.check_image(repository, image).await? {
                Some(decision) if decision.is_allowed() => return Ok(Some(decision)),
                decision => refused = refused.or(decision),
            }
        }
        Ok(refused)
    }
}
