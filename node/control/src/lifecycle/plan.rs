//! Plans what the lifecycle policy of a repository does to its images, and executes the plan.
//!
//! `cluster_core::plan::lifecycle` makes the plan from the state at one log index. Apply checks again whether
//! each image is unchanged, and asks for the reasons to keep it. Repeated commands have no effect.

use std::collections::BTreeSet;

use cluster::StateReader;
use cluster_core::command::Author;
use cluster_core::command::removal::{KeepSettings, Removal, RemoveImage};
use cluster_core::key::RepositoryId;
use cluster_core::plan::lifecycle::{self, Outcome, Plan, Step};
use cluster_core::record::DocumentRecord;
use cluster_core::state::StateResult;
use futures::future::try_join_all;
use proto::admin::lifecycle::PlannedImages;
use proto::digest::{Algorithm, Digest};
use proto::lifecycle::{Action, LifecyclePolicy, LifecyclePolicyError};
use proto::name::Tag;
use proto::policy::Extensions;
use proto::role::Role;
use runtime::telemetry::log::error_chain;
use store::removal::remove;
use store::{RegistryError, RegistryResult as Result, Store, keep_settings};
use tokio::sync::Semaphore;

use super::expired_tags;
use crate::storage::freed_space::{FreedSpace, Scope};

/// Number of images that are expired or archived in parallel. Each may move 4 MiB to the trash.
const MAX_CONCURRENT_STEPS: usize = 8;

/// Reports the latest pulls at this node, so that the next plan knows them. A failure is only logged: a cluster with
/// full disks refuses the report, and must still be able to delete images.
pub(crate) async fn report_pulls_for_plan(store: &Store) {
    if let Err(error) = store.pulls().report(store.metadata()).await {
        tracing::warn!(reason = %error_chain(&error), "a lifecycle plan lacks the latest pulls at this node");
    }
}

pub(crate) fn stored_policy(document: &DocumentRecord) -> Result<LifecyclePolicy, LifecyclePolicyError> {
    LifecyclePolicy::parse(&document.text, Extensions::Allowed)
}

pub(crate) struct RepositoryPlan {
    pub(crate) plan: Plan,
    pub(crate) settings: KeepSettings,
}

/// Allows one plan at a time, because each reads all images of a repository.
static PLAN_PERMIT: Semaphore = Semaphore::const_new(1);

impl RepositoryPlan {
    /// Waits for earlier plans, then makes a plan for the time `at_ms`. If the future is dropped, a computation that
    /// has begun still runs to its end.
    pub(crate) async fn new(
        store: &Store,
        repository: &RepositoryId,
        policy: LifecyclePolicy,
        at_ms: u64,
    ) -> Result<Self> {
        // The semaphore is never closed.
        let permit = PLAN_PERMIT.acquire().await;
        let (reader, repository, recalls) =
            (store.metadata().read().await?, repository.clone(), store.recalls().clone());
        let work = move || {
            let _permit = permit;
            let recalls = recalls.at(&reader)?;
            let is_recalled =
                |digest: &Digest| Ok(recalls.check_image(&reader, &repository, digest)?.is_some());
            let contents = lifecycle::read(&reader, &repository, at_ms, is_recalled)?;
            let settings = keep_settings(&reader, &repository)?;
            Ok(Self {
                plan: Plan::new(&reader, (&repository, &settings), contents, &policy, at_ms)?,
                settings,
            })
        };
        tokio::task::spawn_blocking(work).await.unwrap_or(Err(RegistryError::Unexpected))
    }

    /// Returns the manifests that have the role of an image.
    pub(crate) fn images(&self) -> BTreeSet<Digest> {
        let all = self.plan.manifests.iter().map(|(listed, _)| listed);
        all.filter(|listed| listed.role == Role::Image).map(|listed| listed.digest).collect()
    }

    /// Counts the manifests that have the role of an image. Those in `kept` have not changed, although they were due.
    pub(crate) fn whole_images(&self, kept: &BTreeSet<Digest>) -> PlannedImages {
        let count = |wanted| {
            let changes = self.plan.changes().filter(|(.., action)| *action == wanted);
            changes
                .filter(|(listed, ..)| listed.role == Role::Image && !kept.contains(&listed.digest))
                .count() as u64
        };
        PlannedImages {
            images: self.images().len() as u64,
            expire: count(Action::Expire),
            archive: count(Action::Archive),
        }
    }

    /// Returns a hash that is equal for plans that do the same to the same images.
    pub(crate) fn fingerprint(&self) -> String {
        let mut text = String::new();
        for (listed, outcome) in &self.plan.manifests {
            let (what, tags) = match outcome {
                Outcome::Changes { action, .. } => (Some(action), &listed.tags),
                Outcome::LosesTags { tags, .. } => (None, tags),
                _ => continue,
            };
            let tags: Vec<&str> = tags.iter().map(Tag::as_str).collect();
            text += &format!("{} {what:?} {} {}\n", listed.digest, listed.pushed_ms, tags.join(" "));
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
        let expire = self
            .plan
            .changes()
            .filter(|(.., action)| *action == Action::Expire)
            .map(|(listed, ..)| listed.digest);
        Ok(FreedSpace::of_images(reader, repository, expire, Scope::Repository)?.bytes)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct LifecycleCounts {
    /// Number of manifests moved to the trash.
    pub(crate) expired: u64,
    /// Number of archived manifests, which cannot be pulled until they are restored.
    pub(crate) archived: u64,
    /// Like these two, for the manifests with the role of an image.
    pub(crate) expired_images: u64,
    pub(crate) archived_images: u64,
    /// Number of images that have only lost tags.
    pub(crate) untagged: u64,
    /// Manifests that have changed since they were planned and were kept.
    pub(crate) kept: BTreeSet<Digest>,
}

/// Expires and archives images in this order, on behalf of `by`. `images` are counted as whole ones. Calls `on_progress` with the number of steps after
/// each batch. If the future is dropped, finished commands keep their effect.
pub(crate) async fn execute_steps(
    store: &Store,
    steps: &[Step],
    images: &BTreeSet<Digest>,
    by: &Author,
    on_progress: impl Fn(usize),
) -> Result<LifecycleCounts> {
    let (mut counts, mut gone) = (LifecycleCounts::default(), BTreeSet::<Digest>::new());
    for batch in steps.chunks(MAX_CONCURRENT_STEPS) {
        let results =
            try_join_all(batch.iter().map(|step| remove(store, step.command.clone(), Some(by)))).await?;
        for (Step { priority, command }, result) in batch.iter().zip(results) {
            let RemoveImage { repository, removal, image, parts, .. } = command;
            let digest = image.as_ref().map(|image| tracing::field::display(image.digest));
            let removed = result.unwrap_or_else(|why| {
                tracing::info!(%repository, digest, priority, ?why, "kept an image that has changed");
                Vec::new()
            });
            // A cluster with full disks refuses the record, and must still be able to delete images.
            if *removal != Removal::Archive
                && let Err(error) = expired_tags::record(store.metadata(), repository, &removed).await
            {
                let reason = error_chain(&error);
                tracing::warn!(%repository, digest, reason, "cannot record expired tags: their import may not bring them back");
            }
            let manifests = BTreeSet::from_iter(removed.into_iter().map(|(digest, _)| digest));
            counts.kept.extend(image.iter().chain(parts).map(|planned| planned.digest));
            gone.extend(&manifests);
            let count = manifests.len() as u64;
            let whole = manifests.iter().filter(|manifest| images.contains(manifest)).count() as u64;
            match removal {
                _ if count == 0 => {}
                Removal::Tags(tags) => {
                    tracing::info!(%repository, digest, priority, ?tags, "a lifecycle rule removed tags");
                    counts.untagged += 1;
                }
                Removal::Archive => {
                    tracing::info!(%repository, digest, priority, action = ?Action::Archive, "applied a lifecycle rule");
                    (counts.archived, counts.archived_images) =
                        (counts.archived + count, counts.archived_images + whole);
                }
                _ => {
                    tracing::info!(%repository, digest, priority, action = ?Action::Expire, "applied a lifecycle rule");
                    (counts.expired, counts.expired_images) =
                        (counts.expired + count, counts.expired_images + whole);
                }
            }
        }
        on_progress(batch.len());
    }
    counts.kept.retain(|digest| !gone.contains(digest));
    Ok(counts)
}
