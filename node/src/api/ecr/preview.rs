//! Previews of lifecycle policies: StartLifecyclePolicyPreview, GetLifecyclePolicyPreview.
//!
//! The state holds the policy and the time of the preview. The node that receives a request computes the result, one
//! preview at a time, and caches it for the requests of further pages.

use std::num::NonZeroUsize;
use std::sync::Arc;

use cluster::Metadata;
use cluster_core::command::image::ImageIdentifier;
use cluster_core::key::RepositoryId;
use cluster_core::record::{RepositoryDocument, StorageClass};
use cluster_core::state;
use cluster_core::state::image::ImageCursor;
use lru::LruCache;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::ecr::{Exception, Failure, Output};
use proto::lifecycle::{Action, LifecyclePolicy};
use proto::name::Tag;
use proto::policy::Extensions;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::Semaphore;

use super::failure::{EcrResult, server_failure};
use super::request::EcrRequest;
use super::{cursor, image_id, policy};
use node_core::registry::RegistryError;
use node_core::registry::lifecycle::RepositoryPlan;
use node_core::telemetry::log::now_ms;

const DEFAULT_PAGE_SIZE: i64 = 100;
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
struct Row {
    digest: Digest,
    tags: Vec<Tag>,
    pushed_ms: u64,
    /// Time at which the image entered its storage class. Rows are sorted by this time, then by digest.
    since_ms: u64,
    is_archived: bool,
    priority: u32,
    action: Action,
}

/// Repository, and index of the log entry that started the preview.
type PreviewKey = (RepositoryId, u64);

pub(super) struct PreviewCache {
    results: Mutex<LruCache<PreviewKey, Arc<[Row]>>>,
    computation: Semaphore,
}

impl PreviewCache {
    pub(super) fn new() -> Self {
        Self { results: Mutex::new(LruCache::sparse(CACHE_CAPACITY)), computation: Semaphore::new(1) }
    }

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

/// `StartLifecyclePolicyPreview`: uses the policy in the request, or else the one of the repository.
pub(super) async fn start(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    let policy = match call.input.optional_text("lifecyclePolicyText") {
        Some(text) => {
            policy::parse_lifecycle(call, text)?;
            text.to_owned()
        }
        None => policy::document_text(call, &name, RepositoryDocument::LifecyclePolicy)
            .await?
            .ok_or_else(|| Failure::lifecycle_policy_not_found(&name, &call.registry.account))?,
    };
    let log_ms = call.use_cases().metadata.applied_log_time().map_err(server_failure)?;
    // Uses the earlier of this node's clock and the log time, like the lifecycle job.
    let at_ms = now_ms().min(log_ms);
    let preview = Preview { at_ms, by: call.connection.request_id.to_string(), policy };
    let text = json!(preview).to_string();
    policy::store_document(call, &name, RepositoryDocument::LifecyclePreview, &text).await?;
    Ok(call
        .repository_output(&name)
        .with("lifecyclePolicyText", preview.policy)
        .with("status", "IN_PROGRESS"))
}

/// `GetLifecyclePolicyPreview`.
pub(super) async fn get(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    let (reader, repository) = (call.read_existing(&name).await?, call.repository_id(&name));
    let kind = RepositoryDocument::LifecyclePreview;
    let stored = state::repository::document(&reader, &repository, kind).map_err(server_failure)?;
    let Some(stored) = stored else {
        let text = format!(
            "There is no lifecycle policy preview for the repository with name '{name}' in the registry with id '{}'",
            call.registry.account
        );
        return Err(Failure::new(Exception::LifecyclePolicyPreviewNotFound, text));
    };
    let preview: Preview = serde_json::from_str(&stored.text).map_err(|_| Failure::server())?;
    let key = (repository, stored.changed_index);
    let filter = PageFilter::read(call, &key)?;
    let output = call.repository_output(&name).with("lifecyclePolicyText", preview.policy.as_str());
    let now_ms = now_ms().min(state::log_time(&reader).map_err(server_failure)?);
    if now_ms.saturating_sub(preview.at_ms) > VALIDITY_MS {
        return Ok(output.with("status", "EXPIRED"));
    }
    // A later release may have accepted a policy that this one does not support.
    let Ok(policy) = LifecyclePolicy::parse(&preview.policy, Extensions::Allowed) else {
        return Ok(output.with("status", "FAILED"));
    };
    let previews = &call.state.services.previews;
    let metadata = &call.use_cases().metadata;
    drop(reader);
    match previews.get(key.clone(), rows(metadata, &key.0, policy, preview.at_ms)).await {
        Ok(rows) => Ok(filter.add_page(call, &rows, output.with("status", "COMPLETE"))),
        Err(error) => Err(server_failure(error)),
    }
}

async fn rows(
    metadata: &Metadata,
    repository: &RepositoryId,
    policy: LifecyclePolicy,
    at_ms: u64,
) -> Result<Vec<Row>, RegistryError> {
    let plan = RepositoryPlan::new(metadata, repository, policy, at_ms).await?;
    let rows = plan.due().into_iter().map(|due| Row {
        digest: due.image.digest,
        tags: due.image.tags.clone(),
        pushed_ms: due.image.pushed_ms,
        since_ms: due.image.in_class_since_ms(),
        is_archived: due.image.state.class == StorageClass::Archived,
        priority: due.priority,
        action: due.action,
    });
    Ok(rows.collect())
}

struct PageFilter {
    /// Some(true): only tagged images. Some(false): only untagged ones.
    tagged: Option<bool>,
    /// Only the images with these names.
    images: Option<Vec<ImageIdentifier>>,
    after: Option<(u64, Digest)>,
    /// Values that make page tokens invalid for other previews and filters.
    token_scope: [String; 3],
}

impl PageFilter {
    fn read(call: &EcrRequest<'_>, (repository, started): &PreviewKey) -> EcrResult<Self> {
        let filter = call.input.optional_structure("filter");
        let tags = filter.and_then(|filter| filter.optional_text("tagStatus")).unwrap_or_default();
        let tagged = match tags {
            "TAGGED" => Some(true),
            "UNTAGGED" => Some(false),
            _ => None,
        };
        let token_scope = [repository.name.to_string(), started.to_string(), tags.to_owned()];
        if call.input.has("imageIds") {
            if call.input.has("nextToken") || call.input.has("maxResults") {
                let reason = "cannot be combined with imageIds";
                return Err(Failure::invalid_parameter("nextToken", reason));
            }
            let images =
                call.input.structures("imageIds").map(image_id::parse_required).collect::<Result<_, _>>()?;
            return Ok(Self { tagged, images: Some(images), after: None, token_scope });
        }
        let position = call.position(&call.page_tokens(&token_scope.each_ref().map(String::as_str)))?;
        let after = position.map(|text| cursor::image_from_text(&text)).transpose()?;
        let after = after.map(|after| (after.pushed_ms, after.digest));
        Ok(Self { tagged, images: None, after, token_scope })
    }

    /// Adds the requested rows, and the totals of all rows.
    fn add_page(&self, call: &EcrRequest<'_>, rows: &[Row], output: Output) -> Output {
        let archived = rows.iter().filter(|row| row.action == Action::Archive).count();
        let mut summary = Output::new().with("expiringImageTotalCount", rows.len() - archived);
        if archived > 0 {
            let count = Output::new().with("targetStorageClass", "ARCHIVE").with("imageTotalCount", archived);
            summary = summary.with_list("transitioningImageTotalCounts", [count]);
        }
        let output = output.with("summary", summary);
        let matches_tags = |row: &&Row| self.tagged.is_none_or(|tagged| tagged != row.tags.is_empty());
        if let Some(images) = &self.images {
            let shown =
                rows.iter().filter(matches_tags).filter(|row| images.iter().any(|name| row.has_name(name)));
            return output.with_list("previewResults", shown.map(Row::output));
        }
        let start = self.after.map_or(0, |after| rows.partition_point(|row| row.sort_key() <= after));
        let limit = call.limit(DEFAULT_PAGE_SIZE);
        let mut shown: Vec<&Row> = rows[start..].iter().filter(matches_tags).take(limit + 1).collect();
        let has_more = shown.len() > limit;
        shown.truncate(limit);
        let token_scope = self.token_scope.each_ref().map(String::as_str);
        let next = shown.last().filter(|_| has_more).map(|last| {
            let (pushed_ms, digest) = last.sort_key();
            call.page_tokens(&token_scope).encode(&cursor::image_to_text(&ImageCursor { pushed_ms, digest }))
        });
        output.with_list("previewResults", shown.into_iter().map(Row::output)).with("nextToken", next)
    }
}

impl Row {
    fn sort_key(&self) -> (u64, Digest) {
        (self.since_ms, self.digest)
    }

    fn has_name(&self, name: &ImageIdentifier) -> bool {
        match name {
            ImageIdentifier::Digest(digest) => self.digest == *digest,
            ImageIdentifier::Tag(tag) => self.tags.contains(tag),
            ImageIdentifier::DigestAndTag(digest, tag) => self.digest == *digest && self.tags.contains(tag),
        }
    }

    /// Builds a `LifecyclePolicyPreviewResult`.
    fn output(&self) -> Output {
        let action = match self.action {
            Action::Expire => Output::new().with("type", "EXPIRE"),
            Action::Archive => Output::new().with("type", "TRANSITION").with("targetStorageClass", "ARCHIVE"),
        };
        let tags: Vec<&str> = self.tags.iter().map(Tag::as_str).collect();
        Output::new()
            .with("imageTags", (!tags.is_empty()).then_some(tags))
            .with("imageDigest", self.digest.to_string())
            .with_time("imagePushedAt", self.pushed_ms)
            .with("action", action)
            .with("appliedRulePriority", self.priority)
            .with("storageClass", if self.is_archived { "ARCHIVE" } else { "STANDARD" })
    }
}
