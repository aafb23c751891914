//! Decides whether a manifest or a layer is recalled. The recalls are kept in memory, so a check costs one read of this
//! node's state, and the first check of a manifest one more for it and for each of its entries.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state::recall::NamedContent;
use cluster_core::state::{self, StateResult};
use parking_lot::RwLock;
use proto::admin::recall::Recalled;
use proto::digest::Digest;
use proto::manifest::Manifest;
use proto::name::Reference;
use proto::recall::Recall;

use crate::Store;
use crate::error::Result;
use crate::outbox::lookup::queued_push;

/// Maximum number of entries that are read for one index. The others are still refused when they are pulled.
const MAX_READS: usize = 1000;
/// Maximum number of manifests that are remembered as unaffected, and as refused. Each list takes up to 3 MB.
const MAX_REMEMBERED: usize = 28_000;

/// `None`: nothing is recalled.
pub type MaybeRecalled = Option<Arc<Recalled>>;

/// The recalls at one time.
#[derive(Default)]
pub struct RecallSet {
    /// See [`state::document::settings_version`].
    version: u64,
    count: usize,
    /// Has the parts of each recall, too.
    by_digest: HashMap<Digest, Arc<Recalled>>,
    /// A digest names the same content in every repository.
    unaffected: RwLock<HashSet<Digest>>,
    /// Manifests that this node has refused to store. Nothing else shows that a cached index has such a platform.
    refused: RwLock<HashMap<Digest, Arc<Recalled>>>,
}

impl RecallSet {
    pub fn read(reader: &StateReader) -> StateResult<Self, StateReader> {
        let (stored, mut by_digest) = (state::recall::recalls(reader)?, HashMap::new());
        for (digest, document) in &stored {
            let (reason, parts) = match serde_json::from_str(&document.text) {
                Ok(Recall { reason, parts, .. }) => (reason.to_string(), parts),
                Err(_) => ("a newer release has stored the reason".to_owned(), Vec::new()),
            };
            let recalled = Arc::new(Recalled { digest: *digest, reason });
            for part in parts {
                by_digest.entry(part).or_insert_with(|| recalled.clone());
            }
            by_digest.insert(*digest, recalled);
        }
        Ok(Self {
            version: state::document::settings_version(reader)?,
            count: stored.len(),
            by_digest,
            ..Self::default()
        })
    }

    pub fn count(&self) -> usize {
        self.count
    }

    /// Checks a layer, or a manifest whose content is unknown.
    pub fn check_digest(&self, digest: &Digest) -> MaybeRecalled {
        self.by_digest.get(digest).cloned().or_else(|| self.refused.read().get(digest).cloned())
    }

    /// Checks a manifest of the repository with everything that it names. Its subject is no part of it, so the SBOM of a
    /// recalled image can still be read.
    pub fn check_image(
        &self,
        reader: &StateReader,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> StateResult<MaybeRecalled, StateReader> {
        if self.count == 0 || self.unaffected.read().contains(digest) {
            return Ok(None);
        }
        match state::manifest::manifest(reader, repository, digest)? {
            Some(record) => self.check_content(reader, repository, digest, record.into()),
            None => Ok(self.check_digest(digest)),
        }
    }

    fn check_content(
        &self,
        reader: &StateReader,
        repository: &RepositoryId,
        digest: &Digest,
        content: NamedContent,
    ) -> StateResult<MaybeRecalled, StateReader> {
        let (mut unread, mut reads, mut is_complete) = (vec![content], 0, true);
        while let Some(NamedContent { blobs, children }) = unread.pop() {
            let found =
                [digest].into_iter().chain(&blobs).chain(&children).find_map(|one| self.check_digest(one));
            if found.is_some() {
                return Ok(found);
            }
            is_complete &= reads + children.len() <= MAX_READS;
            for child in children.iter().take(MAX_READS - reads) {
                let record = state::manifest::manifest(reader, repository, child)?;
                (reads, is_complete) = (reads + 1, is_complete && record.is_some());
                unread.extend(record.map(NamedContent::from));
            }
        }
        if is_complete {
            let mut unaffected = self.unaffected.write();
            if unaffected.len() >= MAX_REMEMBERED {
                unaffected.clear();
            }
            unaffected.insert(*digest);
        }
        Ok(None)
    }
}

/// This node's copy of the recalls. Clones share it.
#[derive(Clone, Default)]
pub struct Recalls(Arc<(RwLock<Arc<RecallSet>>, AtomicU64)>);

impl Recalls {
    /// Returns the recalls of this state.
    pub fn at(&self, reader: &StateReader) -> StateResult<Arc<RecallSet>, StateReader> {
        let known = self.0.0.read().clone();
        if known.version == state::document::settings_version(reader)? {
            return Ok(known);
        }
        let set = Arc::new(RecallSet::read(reader)?);
        *self.0.0.write() = set.clone();
        Ok(set)
    }

    /// Counts and logs the refusal of `digest`.
    pub fn record_refusal(&self, repository: &RepositoryId, digest: &Digest, recalled: &Recalled) {
        self.0.1.fetch_add(1, Relaxed);
        tracing::info!(%repository, %digest, recall = %recalled.digest, "refused recalled content");
    }

    pub fn refused_total(&self) -> u64 {
        self.0.1.load(Relaxed)
    }
}

pub fn current_recalls(store: &Store) -> Result<Arc<RecallSet>> {
    Ok(store.recalls.at(&store.metadata.read_local()?)?)
}

/// Checks a manifest of the repository, or of this edge's outbox.
pub fn recall_of_image(store: &Store, repository: &RepositoryId, digest: &Digest) -> Result<MaybeRecalled> {
    let reader = store.metadata.read_local()?;
    let set = store.recalls.at(&reader)?;
    let found = set.check_image(&reader, repository, digest)?;
    if found.is_some() || set.count == 0 {
        return Ok(found);
    }
    let queued = queued_push(store, repository, &Reference::Digest(*digest))?;
    Ok(queued.and_then(|push| push.blobs.iter().find_map(|blob| set.check_digest(blob))))
}

/// Checks a manifest that is about to be stored, and records a refusal.
pub fn refuse_recalled_manifest(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
    manifest: &Manifest,
) -> Result<MaybeRecalled> {
    let reader = store.metadata.read_local()?;
    let set = store.recalls.at(&reader)?;
    if set.count == 0 {
        return Ok(None);
    }
    let found = set.check_content(&reader, repository, digest, manifest.into())?;
    if let Some(recalled) = &found {
        store.recalls.record_refusal(repository, digest, recalled);
        let mut refused = set.refused.write();
        if refused.len() >= MAX_REMEMBERED {
            refused.clear();
        }
        refused.insert(*digest, recalled.clone());
    }
    Ok(found)
}

/// Checks a digest that is about to be sent, fetched or stored, and records a refusal.
pub fn refuse_recalled_digest(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<MaybeRecalled> {
    let found = current_recalls(store)?.check_digest(digest);
    Ok(found.inspect(|recalled| store.recalls.record_refusal(repository, digest, recalled)))
}
