//! Previews of lifecycle policies, as ECR has them.
//!
//! The state holds the policy and the time of the preview. The node that receives a request computes the result, one
//! preview at a time, and caches it for the requests of further pages.

use std::num::NonZeroUsize;
use std::sync::Arc;

use auth::actor::Actor;
use cluster_core::command::RepositoryCommand;
use cluster_core::command::image::ImageIdentifier;
use cluster_core::key::RepositoryId;
use cluster_core::record::{RepositoryDocument, StorageClass};
use cluster_core::state;
use lru::LruCache;
use macros::boxed;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::lifecycle::{Action, LifecyclePolicy};
use proto::name::Tag;
use proto::policy::Extensions;
use runtime::wall_clock::now_ms;
use serde::{Deserialize, Serialize};
use serde_json::json;
use store::{RegistryError, Store};
use tokio::sync::Semaphore;

use super::plan::RepositoryPlan;
use crate::error::UNEXPECTED_RESPONSE;
use crate::names::read_repository;
use crate::{Control, Result};

/// Number of previews whose results a node caches.
const CACHE_CAPACITY: NonZeroUsize = NonZeroUsize::new(8).unwrap();
/// Time for which a preview is valid, in milliseconds.
const VALIDITY_MS: u64 = 24 * 60 * 60 * 1000;

/// Stored data of a preview.
#[derive(Serialize, Deserialize)]
struct Preview {
    /// Time for which the policy is evaluated.
    at_ms: u64,
    /// Id of the request that started the preview, so that each preview is unique.
    by: String,
    policy: String,
}

/// Image that the policy would expire or archive.
pub struct Row {
    pub digest: Digest,
    pub tags: Vec<Tag>,
    /// Rows are sorted by this time, then by digest.
    pub pushed_ms: u64,
    pub is_archived: bool,
    pub priority: u32,
    pub action: Action,
}

impl Row {
    pub fn sort_key(&self) -> (u64, Digest) {
        (self.pushed_ms, self.digest)
    }

    pub fn has_name(&self, name: &ImageIdentifier) -> bool {
        match name {
            ImageIdentifier::Digest(digest) => self.digest == *digest,
            ImageIdentifier::Tag(tag) => self.tags.contains(tag),
            ImageIdentifier::DigestAndTag(digest, tag) => self.digest == *digest && self.tags.contains(tag),
        }
    }
}

/// Repository, and index of the log entry that started the preview.
type PreviewKey = (RepositoryId, u64);

/// Results of the previews that this node computed last.
pub struct PreviewCache {
    results: Mutex<LruCache<PreviewKey, Arc<[Row]>>>,
    computation: Semaphore,
}

impl Default for PreviewCache {
    fn default() -> Self {
        Self { results: Mutex::new(LruCache::sparse(CACHE_CAPACITY)), computation: Semaphore::new(1) }
    }
}

impl PreviewCache {
    /// Returns the cached result of a preview, or computes it with `rows`.
    async fn get(
        &self,
        key: PreviewKey,
        rows: impl Future<Output = Result<Vec<Row>, RegistryError>>,
    ) -> Result<Arc<[Row]>, RegistryError> {
        let cached = || self.results.lock().get(&key).cloned();
        if let Some(rows) = cached() {
            return Ok(rows);
        }
        // The semaphore is never closed, so an error is impossible.
        let _permit = self.computation.acquire().await;
        if let Some(rows) = cached() {
            return Ok(rows);
        }
        let rows: Arc<[Row]> = rows.await?.into();
        self.results.lock().put(key, Arc::clone(&rows));
        Ok(rows)
    }
}

/// Starts a preview of `policy`, or else of the repository's own. Returns the policy; `None`: there is neither.
#[boxed]
pub async fn start(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    policy: Option<&str>,
) -> Result<Option<String>> {
    actor.require(Ecr::StartLifecyclePolicyPreview, repository)?;
    let policy = match policy {
        Some(text) => {
            super::policies::refuse_extensions(control, &repository.registry, text)?;
            super::policies::parse_new(text)?;
            text.to_owned()
        }
        None => {
            let (reader, _) = read_repository(control, repository).await?;
            let stored =
                state::repository::document(&reader, repository, RepositoryDocument::LifecyclePolicy)?;
            let Some(stored) = stored else { return Ok(None) };
            stored.text
        }
    };
    // Uses the earlier of this node's clock and the log time, like the lifecycle job.
    let at_ms = now_ms().min(control.metadata.applied_log_time()?);
    let preview = Preview { at_ms, by: actor.client().request_id.to_string(), policy };
    let (kind, text) = (RepositoryDocument::LifecyclePreview, json!(preview).to_string());
    let command = RepositoryCommand::SetDocument { repository: repository.clone(), kind, text };
    control.change_repository(actor, repository, command).await?;
    Ok(Some(preview.policy))
}

pub struct PreviewResult {
    pub policy: String,
    /// Index of the log entry that started the preview.
    pub started_index: u64,
    pub outcome: Outcome,
}

pub enum Outcome {
    Complete(Arc<[Row]>),
    Expired,
    /// A later release has accepted a policy that this one does not support.
    Failed,
}

/// Returns the last preview of a repository, if it has one.
#[boxed]
pub async fn get(
    control: &Control,
    actor: &Actor,
    cache: &PreviewCache,
    repository: &RepositoryId,
) -> Result<Option<PreviewResult>> {
    actor.require(Ecr::GetLifecyclePolicyPreview, repository)?;
    let (reader, _) = read_repository(control, repository).await?;
    let stored = state::repository::document(&reader, repository, RepositoryDocument::LifecyclePreview)?;
    let Some(stored) = stored else { return Ok(None) };
    let preview: Preview = serde_json::from_str(&stored.text).map_err(|_| UNEXPECTED_RESPONSE)?;
    let age_ms = now_ms().min(state::log_time(&reader)?).saturating_sub(preview.at_ms);
    drop(reader);
    let outcome = match LifecyclePolicy::parse(&preview.policy, Extensions::Allowed) {
        _ if age_ms > VALIDITY_MS => Outcome::Expired,
        Err(_) => Outcome::Failed,
        Ok(policy) => {
            let rows = rows(&control.store, repository, policy, preview.at_ms);
            Outcome::Complete(cache.get((repository.clone(), stored.changed_index), rows).await?)
        }
    };
    Ok(Some(PreviewResult { policy: preview.policy, started_index: stored.changed_index, outcome }))
}

async fn rows(
    store: &Store,
    repository: &RepositoryId,
    policy: LifecyclePolicy,
    at_ms: u64,
) -> Result<Vec<Row>, RegistryError> {
    let plan = RepositoryPlan::new(store, repository, policy, at_ms).await?;
    let rows = plan.plan.changes().map(|(listed, priority, action)| Row {
        digest: listed.digest,
        tags: listed.tags.clone(),
        pushed_ms: listed.pushed_ms,
        is_archived: listed.class == StorageClass::Archived,
        priority,
        action,
    });
    Ok(rows.collect())
}
