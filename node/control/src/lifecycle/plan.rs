//! Plans what the lifecycle policy of a repository does to its images, and executes the plan.
//!
//! `cluster_core::plan::lifecycle` makes the plan from the state at one log index. Each command checks again whether
//! its image is unchanged: an image that was tagged, untagged or used meanwhile stays. Repeated commands have no
//! effect.

use std::collections::BTreeSet;
use std::collections::HashMap;

use cluster::{Metadata, StateReader};
use cluster_core::command::image::{DeleteOrArchive, ImageCommand};
use cluster_core::command::{Author, Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::plan::lifecycle::read_images;
use cluster_core::plan::lifecycle::{
    DueImage, DueTags, LifecycleDecision, LifecycleImage, due, due_tags, evaluate,
};
use cluster_core::record::Change;
use cluster_core::record::DocumentRecord;
use cluster_core::state::{self, StateResult};
use proto::admin::lifecycle::PlannedImages;
use proto::digest::{Algorithm, Digest};
use proto::lifecycle::LifecyclePolicyError;
use proto::lifecycle::{Action, Count, LifecyclePolicy};
use proto::name::Tag;
use proto::policy::Extensions;
use proto::role::Role;
use tokio::sync::Semaphore;

use crate::expired_tags;
use crate::freed_space::{FreedSpace, Scope};
use node_core::registry::Registry;
use node_core::registry::propose_all;
use node_core::registry::{RegistryError, RegistryResult as Result};
use node_core::telemetry::log::error_chain;

/// Number of images that are expired or archived in parallel. Each may move 4 MiB to the trash.
const MAX_CONCURRENT_STEPS: usize = 8;
const PAGE_SIZE: usize = 1000;

/// Reports the latest pulls at this node, so that the next plan knows them. A failure is only logged: a cluster with
/// full disks refuses the report, and must still be able to delete images.
pub(crate) async fn report_pulls_for_plan(registry: &Registry) {
    if let Err(error) = registry.pulls.report(&registry.metadata).await {
        tracing::warn!(reason = %error_chain(&error), "a lifecycle plan lacks the latest pulls at this node");
    }
}

/// Reads a stored policy, with the meaning that it had when it was set.
pub(crate) fn stored_policy(document: &DocumentRecord) -> Result<LifecyclePolicy, LifecyclePolicyError> {
    Ok(LifecyclePolicy::parse(&document.text, Extensions::Allowed)?.with_roles(document.uses_roles))
}

/// Decisions of a policy about the images of a repository.
pub(crate) struct RepositoryPlan {
    pub(crate) images: Vec<LifecycleImage>,
    /// The decision for each image, in the same order.
    pub(crate) decisions: Vec<LifecycleDecision>,
    policy: LifecyclePolicy,
}

/// Allows one plan at a time, because each reads all images of a repository.
static PLAN_PERMIT: Semaphore = Semaphore::const_new(1);

impl RepositoryPlan {
    /// Waits for earlier plans, then makes a plan for the time `at_ms`. If the future is dropped, a computation that
    /// has begun still runs to its end.
    pub(crate) async fn new(
        metadata: &Metadata,
        repository: &RepositoryId,
        policy: LifecyclePolicy,
        at_ms: u64,
    ) -> Result<Self> {
        // The semaphore is never closed.
        let permit = PLAN_PERMIT.acquire().await;
        let (reader, repository) = (metadata.read().await?, repository.clone());
        let work = move || {
            let _permit = permit;
            let mut images = read_images(&reader, &repository)?;
            if policy.rules().iter().any(|rule| matches!(rule.selection.count, Count::DaysSinceUntagged(_))) {
                add_earlier_tag_losses(&reader, &repository, &mut images)?;
            }
            let decisions = evaluate(&policy, &images, at_ms, state::log_time(&reader)?);
            Ok(Self { images, decisions, policy })
        };
        tokio::task::spawn_blocking(work).await.unwrap_or(Err(RegistryError::Unexpected))
    }

    /// Counts the manifests that have the role of an image. Those in `kept` have not changed, although they were due.
    pub(crate) fn whole_images(&self, kept: &BTreeSet<Digest>) -> PlannedImages {
        let mut due = self.due();
        due.retain(|due| due.image.role == Role::Image && !kept.contains(&due.image.digest));
        let archive = due.iter().filter(|due| due.action == Action::Archive).count() as u64;
        let images = self.images.iter().filter(|image| image.role == Role::Image).count() as u64;
        PlannedImages { images, expire: due.len() as u64 - archive, archive }
    }

    /// Returns the images to which a rule applies, in the order of execution.
    pub(crate) fn due(&self) -> Vec<DueImage<'_>> {
        due(&self.images, &self.decisions)
    }

    pub(crate) fn due_tags(&self) -> Vec<DueTags<'_>> {
        due_tags(&self.policy, &self.images, &self.decisions)
    }

    /// Returns a step for each image that changes, as input for [`execute_steps`].
    pub(crate) fn steps(&self, repository: &RepositoryId) -> impl Iterator<Item = LifecycleStep> {
        let command = move |image: &LifecycleImage, action, only_tags| DeleteOrArchive {
            repository: repository.clone(),
            digest: image.digest,
            tags: image.tags.clone(),
            pushed_ms: image.pushed_ms,
            activated_ms: image.state.activated_ms,
            last_pull_ms: image.state.last_pull_ms,
            idle_since_ms: Some(image.last_use_ms.max(image.state.untagged_ms.unwrap_or(0))),
            action,
            only_tags,
        };
        let images = self.due().into_iter().map(move |DueImage { image, priority, action }| LifecycleStep {
            priority,
            command: command(image, action, Vec::new()),
            subjects: image.subjects.clone(),
        });
        images.chain(self.due_tags().into_iter().map(move |DueTags { image, priority, tags }| {
            LifecycleStep { priority, command: command(image, Action::Expire, tags), subjects: Vec::new() }
        }))
    }

    /// Returns a hash that is equal for plans that do the same to the same images.
    pub(crate) fn fingerprint(&self) -> String {
        let mut text = String::new();
        for DueImage { image, action, .. } in self.due() {
            let tags: Vec<&str> = image.tags.iter().map(Tag::as_str).collect();
            let (pushed, since) = (image.pushed_ms, image.state.activated_ms.unwrap_or(0));
            text += &format!("{} {action:?} {pushed} {since} {}\n", image.digest, tags.join(" "));
        }
        for DueTags { image, tags, .. } in self.due_tags() {
            text.extend(tags.iter().map(|tag| format!("{} Untag {tag}\n", image.digest)));
        }
        Digest::of(Algorithm::Sha256, text.as_bytes()).hex()[..16].to_owned()
    }

    /// Returns the size of the blobs that the repository no longer needs once the plan is executed and the trash is
    /// emptied. Other repositories are not considered.
    pub(crate) fn freed_bytes(
        &self,
        reader: &StateReader,
        repository: &RepositoryId,
    ) -> StateResult<u64, StateReader> {
        let due = self.due();
        let expire = due.iter().filter(|due| due.action == Action::Expire).map(|due| due.image.digest);
        Ok(FreedSpace::of_images(reader, repository, expire, Scope::Repository)?.bytes)
    }
}

/// Takes from the repository's history when images lost their tags, where an older release did not record it.
fn add_earlier_tag_losses(
    reader: &StateReader,
    repository: &RepositoryId,
    images: &mut [LifecycleImage],
) -> StateResult<(), StateReader> {
    let unknown =
        images.iter_mut().filter(|image| image.tags.is_empty() && image.state.untagged_ms.is_none());
    let mut unknown: HashMap<Digest, &mut LifecycleImage> =
        unknown.map(|image| (image.digest, image)).collect();
    let mut before = None;
    while !unknown.is_empty() {
        let page = state::history::changes(reader, repository, None, before, PAGE_SIZE)?;
        for (_, event) in page.changes {
            if let Change::TagMoved { from: Some(digest), .. } = event.change
                && let Some(image) = unknown.remove(&digest)
            {
                image.state.untagged_ms = Some(event.time_ms);
            }
        }
        before = page.next;
        if before.is_none() {
            break;
        }
    }
    Ok(())
}

#[derive(Clone, Debug, Default)]
pub(crate) struct LifecycleCounts {
    /// Number of images moved to the trash.
    pub(crate) expired: u64,
    /// Number of archived images, which cannot be pulled until they are restored.
    pub(crate) archived: u64,
    /// Number of images that have only lost tags.
    pub(crate) untagged: u64,
    /// Images that have changed since they were planned and were kept.
    pub(crate) kept: BTreeSet<Digest>,
}

pub(crate) struct LifecycleStep {
    /// Priority of the rule.
    priority: u32,
    pub(crate) command: DeleteOrArchive,
    /// The step is left out if one of these is kept because it has changed.
    subjects: Vec<Digest>,
}

/// Expires and archives images in this order, then their attachments, on behalf of `by`. So an image that is pulled
/// meanwhile keeps its signatures, and the trash can tell them from withdrawn ones. Calls `on_progress` with the number
/// of images after each batch. If the future is dropped, finished commands keep their effect.
pub(crate) async fn execute_steps(
    metadata: &Metadata,
    steps: &[LifecycleStep],
    by: &Author,
    on_progress: impl Fn(usize),
) -> Result<LifecycleCounts> {
    let mut counts = LifecycleCounts::default();
    let (images, attached): (Vec<_>, Vec<_>) = steps.iter().partition(|step| step.subjects.is_empty());
    for batch in images.chunks(MAX_CONCURRENT_STEPS).chain(attached.chunks(MAX_CONCURRENT_STEPS)) {
        let (kept, due): (Vec<&LifecycleStep>, Vec<&LifecycleStep>) =
            batch.iter().partition(|step| step.subjects.iter().any(|subject| counts.kept.contains(subject)));
        counts.kept.extend(kept.iter().map(|step| step.command.digest));
        let commands: Vec<Command> = due
            .iter()
            .map(|step| Command::from(ImageCommand::DeleteOrArchive(step.command.clone())).with_author(by))
            .collect();
        let responses = propose_all(metadata, commands.into_iter()).await?;
        for (LifecycleStep { priority, command, .. }, response) in due.into_iter().zip(responses) {
            let DeleteOrArchive { repository, digest, action, only_tags, .. } = command;
            // A cluster with full disks refuses the record, and must still be able to delete images.
            if matches!(response, Response::ImagesDeleted(_) | Response::Deleted)
                && let Err(error) = expired_tags::record(metadata, command).await
            {
                let reason = error_chain(&error);
                tracing::warn!(%repository, %digest, reason, "cannot record expired tags: their import may not bring them back");
            }
            match response {
                Response::ImagesDeleted(_) => counts.expired += 1,
                Response::ImageChanged => counts.archived += 1,
                Response::Deleted => {
                    tracing::info!(%repository, %digest, priority, tags = ?only_tags, "a lifecycle rule removed tags");
                    counts.untagged += 1;
                    continue;
                }
                Response::ImageRefused(why) => {
                    tracing::info!(%repository, %digest, priority, ?why, "kept an image that has changed");
                    counts.kept.insert(*digest);
                    continue;
                }
                _ => return Err(RegistryError::Unexpected),
            }
            tracing::info!(%repository, %digest, priority, ?action, "applied a lifecycle rule");
        }
        on_progress(batch.len());
    }
    Ok(counts)
}
