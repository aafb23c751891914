//! Plans what the lifecycle policy of a repository does to its images, and executes the plan.
//!
//! `cluster_core::plan::lifecycle` makes the plan from the state at one log index. Apply checks again whether
//! each image is unchanged, and asks for the reasons to keep it. Repeated commands have no effect.

use std::collections::{BTreeSet, HashMap};

use cluster::StateReader;
use cluster_core::command::Author;
use cluster_core::command::removal::{KeepSettings, Planned, Removal, RemoveImage};
use cluster_core::key::RepositoryId;
use cluster_core::plan::lifecycle::{
    DueImage, DueTags, LifecycleDecision, LifecycleImage, due, due_tags, evaluate, read_images,
    unpulled_since_ms,
};
use cluster_core::record::{Cause, Change, DocumentRecord, Expiry};
use cluster_core::state::image::{KeepReason, keep_reasons, tag_reasons};
use cluster_core::state::{self, StateResult};
use futures::future::try_join_all;
use proto::admin::lifecycle::PlannedImages;
use proto::digest::{Algorithm, Digest};
use proto::lifecycle::{Action, Count, LifecyclePolicy, LifecyclePolicyError};
use proto::name::Tag;
use proto::policy::Extensions;
use proto::role::Role;
use runtime::telemetry::log::error_chain;
use store::account_setting::account_settings;
use store::removal::remove;
use store::{RegistryError, RegistryResult as Result, Store, keep_settings};
use tokio::sync::Semaphore;

use super::expired_tags;
use crate::storage::freed_space::{FreedSpace, Scope};

/// Number of images that are expired or archived in parallel. Each may move 4 MiB to the trash.
const MAX_CONCURRENT_STEPS: usize = 8;
const PAGE_SIZE: usize = 1000;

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

/// Decisions of a policy about the images of a repository.
pub(crate) struct RepositoryPlan {
    pub(crate) images: Vec<LifecycleImage>,
    /// The decision for each image, in the same order.
    pub(crate) decisions: Vec<LifecycleDecision>,
    /// Why the images with the decision [`LifecycleDecision::Spared`] stay.
    pub(crate) spared: HashMap<Digest, KeepReason>,
    /// Tags that stay, although a rule selects them for removal.
    spared_tags: BTreeSet<Tag>,
    pub(crate) settings: KeepSettings,
    repository: RepositoryId,
    policy: LifecyclePolicy,
    at_ms: u64,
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
        let is_strict = !policy.has_extensions() && account_settings(store, &repository.registry)?.is_strict;
        let (reader, repository, recalls) =
            (store.metadata().read().await?, repository.clone(), store.recalls().clone());
        let work = move || {
            let _permit = permit;
            let mut images = read_images(&reader, &repository)?;
            if policy.rules().iter().any(|rule| matches!(rule.selection.count, Count::DaysSinceUntagged(_))) {
                add_earlier_tag_losses(&reader, &repository, &mut images)?;
            }
            let recalls = recalls.at(&reader)?;
            for image in &mut images {
                image.counting.is_recalled =
                    recalls.check_image(&reader, &repository, &image.digest)?.is_some();
                image.counting.is_arriving = image.may_be_arriving(at_ms);
                image.counting.first_pushed_ms.take_if(|_| is_strict);
                image.counting.counts_repeated_pushes &= !is_strict;
                image.counting.is_artifact &= !is_strict;
                image.counting.is_copy_of_platform &= !is_strict;
            }
            let decisions = evaluate(&policy, &images, at_ms, state::log_time(&reader)?);
            let ((spared, spared_tags), settings) =
                (Default::default(), keep_settings(&reader, &repository)?);
            let mut plan =
                Self { images, decisions, spared, spared_tags, settings, repository, policy, at_ms };
            plan.spare(&reader)?;
            Ok(plan)
        };
        tokio::task::spawn_blocking(work).await.unwrap_or(Err(RegistryError::Unexpected))
    }

    /// Spares the images and tags that apply would refuse to remove.
    fn spare(&mut self, reader: &StateReader) -> Result<()> {
        use LifecycleDecision::{Due, DueWithSubject, Spared, Untag};
        for DueTags { image, priority, tags } in due_tags(&self.policy, &self.images, &self.decisions) {
            let (command, mut reasons) =
                (self.command(image, priority, Removal::Tags(Vec::new())), Vec::new());
            for tag in &tags {
                if let Some(reason) = tag_reasons(reader, command.threat(), &image.digest, tag)?.pop() {
                    self.spared_tags.insert(tag.clone());
                    reasons.push(reason);
                }
            }
            if reasons.len() == tags.len() {
                self.spared.extend(reasons.pop().map(|reason| (image.digest, reason)));
            }
        }
        for (place, image) in self.images.iter().enumerate() {
            let (Due { priority, .. } | DueWithSubject { priority, .. } | Untag { priority }) =
                self.decisions[place]
            else {
                continue;
            };
            if let Due { action, .. } | DueWithSubject { action, .. } = self.decisions[place] {
                let command = self.command(image, priority, removal_of(action));
                let reason = keep_reasons(reader, command.threat(), &image.digest)?.into_iter().next();
                self.spared.extend(reason.map(|reason| (image.digest, reason)));
            }
            if self.spared.contains_key(&image.digest) {
                self.decisions[place] = Spared { priority };
            }
        }
        Ok(())
    }

    /// Returns the command for an image, without its attachments.
    fn command(&self, image: &LifecycleImage, priority: u32, removal: Removal) -> RemoveImage {
        let limit_ms = unpulled_since_ms(&self.policy, image, priority, self.at_ms);
        RemoveImage {
            repository: self.repository.clone(),
            cause: Cause::Rule(Expiry {
                unpulled_since_ms: limit_ms.filter(|_| removal != Removal::Archive),
            }),
            removal,
            image: Some(planned(image)),
            parts: Vec::new(),
            settings: self.settings.clone(),
        }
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
        let mut due = due_tags(&self.policy, &self.images, &self.decisions);
        due.iter_mut().for_each(|due| due.tags.retain(|tag| !self.spared_tags.contains(tag)));
        due
    }

    /// Returns a step for each image that changes, as input for [`execute_steps`]. An attachment whose subjects are due too
    /// is a part of each of their steps, and goes with the last one.
    pub(crate) fn steps(&self) -> Vec<LifecycleStep> {
        let due = self.due();
        let actions: HashMap<Digest, Action> = due.iter().map(|due| (due.image.digest, due.action)).collect();
        let follows = |due: &&DueImage<'_>| {
            let subjects = &due.image.subjects;
            !subjects.is_empty() && subjects.iter().all(|subject| actions.get(subject) == Some(&due.action))
        };
        let mut attached: HashMap<Digest, Vec<&LifecycleImage>> = HashMap::new();
        for DueImage { image, .. } in due.iter().filter(follows) {
            image.subjects.iter().for_each(|subject| attached.entry(*subject).or_default().push(image));
        }
        let mut steps = Vec::new();
        for DueImage { image, priority, action } in due.iter().filter(|due| !follows(due)) {
            let (mut manifests, mut next) = (vec![*image], 0);
            while let Some(subject) = manifests.get(next) {
                let mut attachments = attached.remove(&subject.digest).unwrap_or_default();
                // Lists come before their entries, which they hold in clusters of older levels.
                attachments.sort_by_key(|attachment| attachment.lists.any.is_some());
                manifests.append(&mut attachments);
                next += 1;
            }
            let mut command = self.command(image, *priority, removal_of(*action));
            command.parts = manifests[1..].iter().map(|part| planned(part)).collect();
            let images =
                manifests.iter().filter(|one| one.role == Role::Image).map(|one| one.digest).collect();
            steps.push(LifecycleStep { priority: *priority, command, images });
        }
        for DueTags { image, priority, tags } in self.due_tags() {
            let command = self.command(image, priority, Removal::Tags(tags));
            steps.push(LifecycleStep { priority, command, images: Vec::new() });
        }
        steps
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

fn removal_of(action: Action) -> Removal {
    match action {
        Action::Expire => Removal::Trash,
        Action::Archive => Removal::Archive,
    }
}

fn planned(image: &LifecycleImage) -> Planned {
    let idle_since_ms = Some(image.last_use_ms.max(image.state.untagged_ms.unwrap_or(0)));
    Planned { digest: image.digest, tags: Some(image.tags.clone()), idle_since_ms }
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

pub(crate) struct LifecycleStep {
    /// Priority of the rule.
    priority: u32,
    pub(crate) command: RemoveImage,
    /// Manifests of the command that have the role of an image.
    images: Vec<Digest>,
}

/// Expires and archives images in this order, on behalf of `by`. Calls `on_progress` with the number of steps after
/// each batch. If the future is dropped, finished commands keep their effect.
pub(crate) async fn execute_steps(
    store: &Store,
    steps: &[LifecycleStep],
    by: &Author,
    on_progress: impl Fn(usize),
) -> Result<LifecycleCounts> {
    let (mut counts, mut gone) = (LifecycleCounts::default(), BTreeSet::<Digest>::new());
    for batch in steps.chunks(MAX_CONCURRENT_STEPS) {
        let results =
            try_join_all(batch.iter().map(|step| remove(store, step.command.clone(), Some(by)))).await?;
        for (LifecycleStep { priority, command, images }, result) in batch.iter().zip(results) {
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
            let whole = images.iter().filter(|image| manifests.contains(image)).count() as u64;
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
