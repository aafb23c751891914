//! Shows what a lifecycle policy does to each image and why, and applies exactly this plan. The repository's policies
//! decide who may do this.

pub mod exclusions;
pub(crate) mod expired_tags;
pub(crate) mod job;
pub mod patterns;
pub(crate) mod plan;
pub mod policies;
pub mod preview;
pub mod pulls;

use std::collections::{BTreeSet, HashMap, HashSet};

use auth::actor::Actor;
use cluster_core::plan::lifecycle::{LifecycleDecision, LifecycleImage};
use cluster_core::record::RepositoryDocument;
use cluster_core::state;
use macros::boxed;
use proto::admin::lifecycle::{ImageDecision, LifecyclePlan, LifecyclePlanRequest};
use proto::digest::Digest;
use proto::lifecycle::Action;
use runtime::wall_clock::now_ms;
use store::account_setting::parse_lifecycle_policy;

use crate::names::tag_names;
use crate::{Control, Error, Result};
use cluster_core::command::removal::Removal;
use plan::{LifecycleCounts, LifecycleStep, RepositoryPlan, execute_steps};
use proto::ecr::OperationName as Ecr;
use proto::image_manifests::is_own_tag;
use proto::role::Role;

/// Maximum number of decisions in a response.
const MAX_DECISIONS: usize = 10_000;
/// Time for which a plan can be applied, in milliseconds.
const PLAN_VALIDITY_MS: u64 = 24 * 60 * 60 * 1000;
/// Time by which the clock of the node that created a plan may be ahead, in milliseconds.
const MAX_CLOCK_SKEW_MS: u64 = 60 * 1000;

/// Returns a plan, or applies one.
#[boxed]
pub async fn plan(control: &Control, actor: &Actor, request: LifecyclePlanRequest) -> Result<LifecyclePlan> {
    let repository = control.repository(request.registry.as_deref(), &request.repository)?;
    let action = if request.apply.is_some() { Ecr::BatchDeleteImage } else { Ecr::GetLifecyclePolicyPreview };
    actor.require(action, &repository)?;
    plan::report_pulls_for_plan(&control.store).await;
    let reader = control.metadata.read().await?;
    if state::repository::repository(&reader, &repository)?.is_none() {
        return Err(Error::NoRepository);
    }
    // The stored policy was checked when it was set.
    let policy = match request.policy {
        Some(text) => parse_lifecycle_policy(&control.store, &repository.registry, &text)?
            .map_err(|error| error.explain(&text)),
        None => {
            let stored =
                state::repository::document(&reader, &repository, RepositoryDocument::LifecyclePolicy)?;
            let stored = stored.ok_or(Error::NotFound(
                "the repository has no lifecycle policy: give the rules to try, or store them with `shoal lifecycle set`",
            ))?;
            plan::stored_policy(&stored).map_err(|error| error.to_string())
        }
    };
    let policy = policy.map_err(Error::invalid)?;
    // Uses the earlier of this node's clock and log time, because a clock that is ahead would expire images too early.
    let now_ms = now_ms().min(state::log_time(&reader)?);
    drop(reader);
    let at_ms = request.apply.as_deref().map_or(Ok(now_ms), |id| plan_time(id, now_ms))?;
    let plan = RepositoryPlan::new(&control.store, &repository, policy, at_ms).await?;
    let reader = control.metadata.read_local()?;
    let freed_bytes = tokio::task::block_in_place(|| plan.freed_bytes(&reader, &repository))?;
    drop(reader);
    let mut document = plan_document(&plan, format!("{at_ms}-{}", plan.fingerprint()), freed_bytes);
    document.accepts_usage_options =
        store::account_setting::accepts_usage_options(&control.store, &repository.registry)?;
    if let Some(id) = request.apply {
        if id != document.id {
            return Err(Error::conflict(
                "the images are not what they were when the plan was created: create a new plan",
            ));
        }
        control.refuse_on_edge()?;
        if document.archive > 0 {
            actor.require(Ecr::UpdateImageStorageClass, &repository)?;
        }
        let steps = plan.steps();
        tokio::task::block_in_place(|| {
            steps.iter().try_for_each(|LifecycleStep { command, .. }| match &command.removal {
                Removal::Tags(tags) => actor.require_each_tag(action, &repository, tags),
                removal => {
                    let action =
                        if *removal == Removal::Archive { Ecr::UpdateImageStorageClass } else { action };
                    let mut tags =
                        command.image.iter().chain(&command.parts).filter_map(|one| one.tags.as_deref());
                    tags.try_for_each(|tags| actor.require_each_tag(action, &repository, tags))
                }
            })
        })?;
        let LifecycleCounts { expired, archived, untagged, kept, .. } =
            execute_steps(&control.store, &steps, &actor.author(), |_| ()).await?;
        document.whole_images = plan.whole_images(&kept);
        (document.expire, document.archive, document.untag, document.kept) =
            (expired, archived, untagged, kept.len() as u64);
        document.decisions.clear();
    }
    Ok(document)
}

/// Returns the time for which a plan was created.
fn plan_time(id: &str, now_ms: u64) -> Result<u64> {
    let at_ms: Option<u64> = id.split_once('-').and_then(|(at_ms, _)| at_ms.parse().ok());
    let at_ms = at_ms.ok_or_else(|| {
        Error::invalid("the id of the plan is invalid: use the id in the response to the plan")
    })?;
    if at_ms > now_ms.saturating_add(MAX_CLOCK_SKEW_MS) {
        return Err(Error::conflict(
            "the plan is of a later time than the clock of this node shows: set the clocks of the nodes, then create a \
             new plan",
        ));
    }
    if now_ms.saturating_sub(at_ms) > PLAN_VALIDITY_MS {
        return Err(Error::conflict("the plan is older than a day: create a new plan"));
    }
    Ok(at_ms)
}

fn plan_document(plan: &RepositoryPlan, id: String, freed_bytes: u64) -> LifecyclePlan {
    let due = plan.due();
    let archive = due.iter().filter(|due| due.action == Action::Archive).count() as u64;
    let decisions: HashMap<Digest, &LifecycleDecision> =
        plan.images.iter().zip(&plan.decisions).map(|(image, decision)| (image.digest, decision)).collect();
    let due_decisions = due.iter().map(|due| {
        let (action, done) = match due.action {
            Action::Expire => ("expire", "expires"),
            Action::Archive => ("archive", "is archived"),
        };
        let reason = match decisions.get(&due.image.digest) {
            Some(LifecycleDecision::Referrer { subject }) => {
                format!("{done} with {subject}, to which it refers")
            }
            _ => format!("{done} by rule {}", due.priority),
        };
        let LifecycleImage { digest, tags, .. } = due.image;
        let own_tags = || tags.iter().filter(|tag| is_own_tag(tag, digest));
        let reason = match plan.settings.prefetch.iter().find(|images| images.matches(digest, own_tags())) {
            Some(images) => format!("{reason}, although the prefetch rule {} selects it", images.name()),
            None => reason,
        };
        image_decision(due.image, action, Some(due.priority), reason)
    });
    let due_tags = plan.due_tags();
    let tag_decisions = due_tags.iter().map(|due| {
        let reason = format!(
            "loses {} by rule {}, and stays with its other tags",
            tag_names(&due.tags).join(", "),
            due.priority
        );
        image_decision(due.image, "untag", Some(due.priority), reason)
    });
    let due_digests: HashSet<Digest> =
        due.iter().map(|due| due.image.digest).chain(due_tags.iter().map(|due| due.image.digest)).collect();
    let kept_images =
        plan.images.iter().zip(&plan.decisions).filter(|(image, _)| !due_digests.contains(&image.digest));
    let kept_decisions = kept_images.map(|(image, decision)| {
        let (rule, reason) = why_kept(plan, image, decision);
        image_decision(image, "keep", rule, reason)
    });
    let owners = owners(plan);
    let with_owner = |decision: ImageDecision| ImageDecision {
        belongs_to: owners.get(&decision.digest).cloned(),
        ..decision
    };
    LifecyclePlan {
        id,
        images: plan.images.len() as u64,
        expire: due.len() as u64 - archive,
        archive,
        untag: due_tags.len() as u64,
        whole_images: plan.whole_images(&BTreeSet::new()),
        accepts_usage_options: false,
        kept: 0,
        freed_bytes,
        decisions: due_decisions
            .chain(tag_decisions)
            .chain(kept_decisions)
            .take(MAX_DECISIONS)
            .map(with_owner)
            .collect(),
    }
}

/// Returns the digest of the index or the subject to which each platform and each attachment belongs.
fn owners(plan: &RepositoryPlan) -> HashMap<String, String> {
    let owner = |(image, decision): (&LifecycleImage, &LifecycleDecision)| {
        let owner = match (image.role, decision) {
            (Role::Part, _) => image.parent_indexes.any,
            (_, LifecycleDecision::Referrer { subject }) => Some(*subject),
            _ => None,
        };
        Some((image.digest.to_string(), owner?.to_string()))
    };
    plan.images.iter().zip(&plan.decisions).filter_map(owner).collect()
}

fn why_kept(
    plan: &RepositoryPlan,
    image: &LifecycleImage,
    decision: &LifecycleDecision,
) -> (Option<u32>, String) {
    let (rule, by_rules) = reason_to_keep(decision);
    let is_explained =
        matches!(decision, LifecycleDecision::BlockedByIndex { .. } | LifecycleDecision::Protected);
    match (image.parent_indexes.any, plan.spared.get(&image.digest)) {
        (_, Some(reason)) => (rule, reason.to_string()),
        (Some(index), _) if image.role == Role::Part && !is_explained => {
            (rule, format!("it is a part of the index {index}"))
        }
        _ if image.counting.is_arriving && matches!(decision, LifecycleDecision::Kept { .. }) => {
            (rule, "it was pushed without a tag within the last day, so its index may still come".to_owned())
        }
        _ => (rule, by_rules),
    }
}

fn reason_to_keep(decision: &LifecycleDecision) -> (Option<u32>, String) {
    match decision {
        LifecycleDecision::Due { priority, .. } => {
            (Some(*priority), "an index that is kept contains it".to_owned())
        }
        LifecycleDecision::Kept { priority } | LifecycleDecision::Untag { priority } => {
            (Some(*priority), format!("rule {priority} selects and keeps it, so later rules do not apply"))
        }
        LifecycleDecision::BlockedByIndex { priority, index } => {
            (Some(*priority), format!("the index {index} contains it, and would have to be deleted first"))
        }
        LifecycleDecision::Spared { priority } => (Some(*priority), "something needs it".to_owned()),
        LifecycleDecision::Protected => (None, "it is protected".to_owned()),
        LifecycleDecision::Undated => {
            (None, "it was imported without the time of its push, so rules skip it".to_owned())
        }
        LifecycleDecision::Referrer { subject } => {
            (None, format!("it refers to {subject} and stays with it"))
        }
        LifecycleDecision::DueWithSubject { priority, subject, .. } => {
            (Some(*priority), format!("it refers to {subject}, which stays"))
        }
        LifecycleDecision::Unselected => (None, "no rule selects it".to_owned()),
    }
}

fn image_decision(image: &LifecycleImage, action: &str, rule: Option<u32>, reason: String) -> ImageDecision {
    ImageDecision {
        digest: image.digest.to_string(),
        tags: tag_names(&image.tags),
        pushed_ms: image.pushed_ms,
        action: action.to_owned(),
        rule,
        reason,
        belongs_to: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_valid_for_a_day_and_clocks_may_differ_slightly() {
        let now_ms = 10 * PLAN_VALIDITY_MS;
        let (oldest_ms, latest_ms) = (now_ms - PLAN_VALIDITY_MS, now_ms + MAX_CLOCK_SKEW_MS);
        for at_ms in [oldest_ms, now_ms, now_ms + 1, latest_ms] {
            assert_eq!(plan_time(&format!("{at_ms}-0a"), now_ms).expect("a valid plan"), at_ms);
        }
        for (id, expected) in [
            (format!("{}-0a", oldest_ms - 1), "older than a day"),
            (format!("{}-0a", latest_ms + 1), "clocks"),
            (format!("{}-0a", u64::MAX), "clocks"),
            (now_ms.to_string(), "invalid"),
            ("-0a".to_owned(), "invalid"),
        ] {
            let error = format!("{:?}", plan_time(&id, now_ms).expect_err("an invalid plan"));
            assert!(error.contains(expected), "{id}: {error}");
        }
    }
}
