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

use std::collections::BTreeSet;

use auth::actor::Actor;
use cluster_core::plan::lifecycle::{Listed, Outcome, Step};
use cluster_core::record::RepositoryDocument;
use cluster_core::state;
use macros::boxed;
use proto::admin::lifecycle::{ImageDecision, LifecyclePlan, LifecyclePlanRequest};
use proto::lifecycle::Action;
use runtime::wall_clock::now_ms;

use crate::names::tag_names;
use crate::{Control, Error, Result};
use cluster_core::command::removal::Removal;
use plan::{LifecycleCounts, RepositoryPlan, execute_steps};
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
        Some(text) => policies::parse_new(&text).map_err(|error| error.explain(&text)),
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
        let steps = &plan.plan.steps;
        tokio::task::block_in_place(|| {
            steps.iter().try_for_each(|Step { command, .. }| match &command.removal {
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
            execute_steps(&control.store, steps, &plan.images(), &actor.author(), |_| ()).await?;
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
    let manifests = &plan.plan.manifests;
    let count = |wanted| plan.plan.changes().filter(|(.., action)| *action == wanted).count() as u64;
    let loses_tags = |(_, outcome): &&(Listed, Outcome)| matches!(outcome, Outcome::LosesTags { .. });
    let (changed, kept): (Vec<_>, Vec<_>) =
        manifests.iter().partition(|one| loses_tags(one) || matches!(one.1, Outcome::Changes { .. }));
    let decisions = changed.into_iter().chain(kept).take(MAX_DECISIONS);
    LifecyclePlan {
        id,
        images: manifests.len() as u64,
        expire: count(Action::Expire),
        archive: count(Action::Archive),
        untag: manifests.iter().filter(loses_tags).count() as u64,
        whole_images: plan.whole_images(&BTreeSet::new()),
        accepts_usage_options: true,
        kept: 0,
        freed_bytes,
        decisions: decisions.map(|(listed, outcome)| decision(plan, listed, outcome)).collect(),
    }
}

fn decision(plan: &RepositoryPlan, listed: &Listed, outcome: &Outcome) -> ImageDecision {
    let Listed { digest, tags, role, owners, .. } = listed;
    let owner = owners.first().map(ToString::to_string).unwrap_or_default();
    let keep = |rule, reason: &str| ("keep", rule, reason.to_owned());
    let (action, rule, reason) = match outcome {
        Outcome::Changes { priority, action } => {
            let (action, done) = match action {
                Action::Expire => ("expire", "expires"),
                Action::Archive => ("archive", "is archived"),
            };
            let mut reason = match role {
                Role::Part => format!("{done} with its index {owner}"),
                Role::Attachment => format!("{done} with {owner}, to which it refers"),
                Role::Image | Role::Leftover => format!("{done} by rule {priority}"),
            };
            let own_tags = || tags.iter().filter(|tag| is_own_tag(tag, digest));
            if let Some(images) =
                plan.settings.prefetch.iter().find(|images| images.matches(digest, own_tags()))
            {
                reason += &format!(", although the prefetch rule {} selects it", images.name());
            }
            (action, Some(*priority), reason)
        }
        Outcome::LosesTags { priority, tags } => {
            let tags = tag_names(tags).join(", ");
            (
                "untag",
                Some(*priority),
                format!("loses {tags} by rule {priority}, and stays with its other tags"),
            )
        }
        Outcome::Spared { priority, reason } => keep(Some(*priority), &reason.to_string()),
        Outcome::Kept { priority } => keep(
            Some(*priority),
            &format!("rule {priority} selects and keeps it, so later rules do not apply"),
        ),
        Outcome::Belongs if *role == Role::Attachment => {
            keep(None, &format!("it refers to {owner} and stays with it"))
        }
        Outcome::Belongs => keep(None, &format!("it is a part of the index {owner}")),
        Outcome::Arriving => {
            keep(None, "it was pushed without a tag within the last day, so its index may still come")
        }
        Outcome::Undated => keep(None, "it was imported without the time of its push, so rules skip it"),
        Outcome::Unselected => keep(None, "no rule selects it"),
    };
    ImageDecision {
        digest: digest.to_string(),
        tags: tag_names(tags),
        pushed_ms: listed.pushed_ms,
        action: action.to_owned(),
        rule,
        reason,
        belongs_to: matches!(role, Role::Part | Role::Attachment).then_some(owner),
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
