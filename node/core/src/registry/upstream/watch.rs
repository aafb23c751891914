//! Stores what caches have seen upstream: one document for each tag or digest that has a cool-down, or was deleted.

use std::sync::atomic::AtomicU64;

use cluster::StateReader;
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::command::{Command, RepositoryCommand, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use macros::boxed;
use proto::cool_down::TagWatch;
use proto::digest::{Algorithm, Digest};
use proto::identity::RegistryId;
use proto::name::Reference;
use proto::settings::DocumentId;
use proto::upstream::Upstream;

use super::manifest::ManifestFetch;
use super::{PullThroughCache, UpstreamError};
use crate::registry::Registry;
use crate::registry::error::{RegistryError, Result};

const KIND: RegistryDocument = RegistryDocument::TagWatch;
/// Attempts to change a document that other nodes change too.
const MAX_ATTEMPTS: usize = 10;
const PAGE_SIZE: usize = 50;
/// Watches that one request may read, which takes some milliseconds.
const MAX_SEARCHED: usize = 5000;

#[derive(Default)]
pub struct WatchMetrics {
    /// Tags that wait. Only the leader counts them.
    pub waiting: AtomicU64,
    /// Tags that took an image after its cool-down.
    pub released: AtomicU64,
    /// Requests for new images that a cool-down refused.
    pub refused: AtomicU64,
    /// Tags and images that were deleted because upstream has deleted them.
    pub deleted: AtomicU64,
}

impl PullThroughCache {
    pub fn watch_metrics(&self) -> &WatchMetrics {
        &self.0.watch_metrics
    }
}

/// Ids consist of hashes, because the names can be longer than an id.
fn hash(name: &impl ToString) -> String {
    format!("{:.40}", Digest::of(Algorithm::Sha256, name.to_string().as_bytes()).hex())
}

fn document_id(repository: &RepositoryId, reference: &Reference) -> Result<DocumentId> {
    format!("{}/{}", hash(&repository.name), hash(reference)).parse().map_err(|_| RegistryError::Unexpected)
}

/// Calls `visit` with each watch of a registry. Blocks.
pub fn visit_watches(
    reader: &StateReader,
    registry: &RegistryId,
    visit: &mut dyn FnMut(DocumentId, RepositoryId, TagWatch) -> Result<()>,
) -> Result<()> {
    let mut after = None;
    loop {
        let page = state::document::documents(reader, registry, KIND, after.as_ref(), PAGE_SIZE)?;
        after = page.items.last().map(|(id, _)| id.clone());
        for (id, document) in page.items {
            if let Ok(watch) = serde_json::from_str::<TagWatch>(&document.text) {
                visit(
                    id,
                    RepositoryId { registry: registry.clone(), name: watch.repository.clone() },
                    watch,
                )?;
            }
        }
        if !page.more {
            return Ok(());
        }
    }
}

impl Registry {
    /// Returns a watch by this node's state, or an empty one.
    pub fn watch(&self, repository: &RepositoryId, reference: &Reference) -> Result<TagWatch> {
        Ok(self.read_watch(repository, reference)?.0)
    }

    /// Whether one of the first [`MAX_SEARCHED`] watches of a repository meets a condition.
    pub(super) fn has_watch(
        &self,
        repository: &RepositoryId,
        is_wanted: impl Fn(&TagWatch) -> bool,
    ) -> Result<bool> {
        let (reader, prefix) = (self.metadata.read_local()?, hash(&repository.name));
        let mut after: DocumentId = prefix.parse().map_err(|_| RegistryError::Unexpected)?;
        for _ in 0..MAX_SEARCHED / PAGE_SIZE {
            let mut own =
                state::document::documents(&reader, &repository.registry, KIND, Some(&after), PAGE_SIZE)?
                    .items;
            own.retain(|(id, _)| id.as_str().starts_with(&prefix));
            if own.iter().any(|(_, document)| {
                serde_json::from_str(&document.text).is_ok_and(|watch| is_wanted(&watch))
            }) {
                return Ok(true);
            }
            let Some((last, _)) = own.pop() else { break };
            after = last;
        }
        Ok(false)
    }

    /// Also returns the condition that the watch has not changed since.
    pub(super) fn read_watch(
        &self,
        repository: &RepositoryId,
        reference: &Reference,
    ) -> Result<(TagWatch, DocumentCondition)> {
        let Some(document) =
            self.document(&repository.registry, KIND, &document_id(repository, reference)?)?
        else {
            let empty = TagWatch::new(repository.name.clone(), reference.clone(), self.clock.now_ms());
            return Ok((empty, DocumentCondition::Create));
        };
        let watch = serde_json::from_str(&document.text).map_err(|_| RegistryError::Unexpected)?;
        Ok((watch, DocumentCondition::Replace(document.changed_index)))
    }

    /// False: the condition does not hold.
    pub(super) async fn store_watch(
        &self,
        repository: &RepositoryId,
        watch: &TagWatch,
        condition: DocumentCondition,
    ) -> Result<bool> {
        let (registry, id) = (repository.registry.clone(), document_id(repository, &watch.reference)?);
        let text = serde_json::to_string(watch).map_err(|_| RegistryError::Unexpected)?;
        let put = PutRegistryDocument { registry, kind: KIND, id, text, condition, jobs: Vec::new() };
        let command = Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put)));
        Ok(matches!(self.propose(command).await?, Response::DocumentStored { .. }))
    }

    /// Changes a watch, and returns it. Stores nothing if it stays the same.
    #[boxed]
    pub async fn update_watch(
        &self,
        repository: &RepositoryId,
        reference: &Reference,
        change: &(dyn Fn(&mut TagWatch) + Sync),
    ) -> Result<TagWatch> {
        for _ in 0..MAX_ATTEMPTS {
            let (before, condition) = self.read_watch(repository, reference)?;
            let mut watch = before.clone();
            change(&mut watch);
            if watch == before || self.store_watch(repository, &watch, condition).await? {
                return Ok(watch);
            }
            self.metadata.wait_until_current().await?;
        }
        Err(RegistryError::Unexpected)
    }

    /// Records whether upstream has a cached tag or digest. Returns the time of the first 404 since it last had it.
    #[boxed]
    pub async fn record_presence(
        &self,
        repository: &RepositoryId,
        reference: &Reference,
        is_present: bool,
    ) -> Result<Option<u64>> {
        let now_ms = self.clock.now_ms();
        let change = |watch: &mut TagWatch| set_presence(watch, is_present, now_ms);
        Ok(self.update_watch(repository, reference, &change).await?.missing_since_ms)
    }

    /// Returns the digest that upstream has under `reference`. `None`: it answers 404. Stores nothing.
    #[boxed]
    pub async fn look_up_upstream(
        &self,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
    ) -> Result<Option<Digest>, UpstreamError> {
        ManifestFetch::connect(self, repository, upstream).await?.look_up(reference).await
    }
}

pub(super) fn set_presence(watch: &mut TagWatch, is_present: bool, now_ms: u64) {
    watch.missing_since_ms =
        (!is_present).then(|| watch.missing_since_ms.map_or(now_ms, |ms| ms.min(now_ms)));
}
