//! Applies the lifecycle policy of a repository.

use std::sync::atomic::Ordering::Relaxed;

use cluster_core::key::RepositoryId;
use cluster_core::record::RepositoryDocument;
use cluster_core::state;
use cluster_core::state::import::RepositoryRecords;
use store::Store;
use upstream::imports_of;

use super::expired_tags::LIFECYCLE_AUTHOR;
use super::plan;
use super::plan::{LifecycleCounts, RepositoryPlan, execute_steps};
use crate::job_run::clock::SteadyClock;
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};

/// Maximum number of images in one run of a lifecycle policy. The next run continues.
const MAX_IMAGES: usize = 10_000;

/// Applies the policy to the images of `repository`, the oldest first.
pub(crate) async fn apply_policy(
    store: &Store,
    repository: &RepositoryId,
    clock: SteadyClock,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    plan::report_pulls_for_plan(store).await;
    let metadata = store.metadata();
    let reader = metadata.read().await?;
    let kind = RepositoryDocument::LifecyclePolicy;
    let Some(document) = state::repository::document(&reader, repository, kind)? else {
        return Ok(JobResult::complete("there is no policy"));
    };
    for import in imports_of(&reader, repository)?.into_iter().filter_map(|source| source.import) {
        if !RepositoryRecords::new(&import.name, repository).has_first_pass(&reader)? {
            return Ok(JobResult::complete(format!(
                "waits until the import {} has copied the repository",
                import.name
            )));
        }
    }
    let policy = plan::stored_policy(&document)?;
    // Uses the earlier of this node's clock and the log time, which comes from the leaders. A clock that is ahead would
    // expire images too early.
    let now_ms = clock.now_ms().min(state::log_time(&reader)?);
    drop(reader);
    let plan = RepositoryPlan::new(store, repository, policy, now_ms).await?;
    let steps = &plan.plan.steps[..plan.plan.steps.len().min(MAX_IMAGES)];
    let is_complete = steps.len() < MAX_IMAGES;
    progress.total.store(steps.len() as u64, Relaxed);
    let add_progress = |count: usize| {
        progress.done.fetch_add(count as u64, Relaxed);
    };
    let LifecycleCounts { expired, archived, expired_images, archived_images, untagged, kept } =
        execute_steps(store, steps, &plan.images(), &LIFECYCLE_AUTHOR.into(), add_progress).await?;
    let kept = kept.len();
    let mut summary = format!(
        "{expired_images} images expired, {archived_images} archived, {kept} kept because they changed meanwhile, {untagged} lost tags"
    );
    if let others @ 1.. = expired + archived - expired_images - archived_images {
        summary += &format!("; platforms and attachments that went too: {others}");
    }
    Ok(JobResult { is_complete, summary })
}
