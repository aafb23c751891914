//! `/api/v1/lifecycle`, `/api/v1/trash`: shows what a lifecycle policy does to each image and why, applies exactly this
//! plan, and restores deleted images. The repository's policies decide who may do this.

use std::collections::{HashMap, HashSet};

use axum::Json;
use cluster_core::command::Condition;
use cluster_core::plan::lifecycle::{LifecycleDecision, LifecycleImage};
use cluster_core::record::RepositoryDocument;
use cluster_core::state;
use proto::admin::lifecycle::{
    ImageDecision, LifecyclePlan, LifecyclePlanRequest, RestoreRequest, Restored, Trash, TrashedImage,
};
use proto::digest::Digest;
use proto::lifecycle::{Action, LifecyclePolicy};
use proto::name::Tag;
use proto::policy::Extensions;
use serde::Deserialize;

use super::names::{NO_REPOSITORY, tag_names};
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonBody, JsonResponse};
use node_core::registry::ManifestRefusal;
use node_core::registry::lifecycle::{LifecycleCounts, RepositoryPlan, execute_steps};
use node_core::registry::trash::RestoreError;
use node_core::telemetry::log::{error_chain, now_ms};

/// Maximum number of decisions in a response.
const MAX_DECISIONS: usize = 10_000;
/// Time for which a plan can be applied, in milliseconds.
const PLAN_VALIDITY_MS: u64 = 24 * 60 * 60 * 1000;
/// Time by which the clock of the node that created a plan may be ahead, in milliseconds.
const MAX_CLOCK_SKEW_MS: u64 = 60 * 1000;
/// Images in one page of the trash.
const PAGE_SIZE: usize = 1000;

/// `POST /api/v1/lifecycle`: returns a plan, or applies one.
pub(super) async fn plan(
    admin: AdminRequest,
    request: JsonBody<LifecyclePlanRequest>,
) -> JsonResponse<LifecyclePlan> {
    let Json(request) = request?;
    let repository = admin.repository(request.registry.as_deref(), &request.repository)?;
    let action =
        if request.apply.is_some() { "ecr:BatchDeleteImage" } else { "ecr:GetLifecyclePolicyPreview" };
    let identity = admin.authorize_repository(&repository, action).await?;
    admin.registry.report_pulls_for_plan().await;
    let reader = admin.metadata.read().await?;
    if state::repository::repository(&reader, &repository)?.is_none() {
        return Err(NO_REPOSITORY);
    }
    // The stored policy was checked when it was set.
    let policy = match request.policy {
        Some(text) => admin.registry.parse_lifecycle_policy(&repository.registry, &text)?,
        None => {
            let stored =
                state::repository::document(&reader, &repository, RepositoryDocument::LifecyclePolicy)?;
            let stored = stored.ok_or(AdminError::NotFound(
                "the repository has no lifecycle policy: send one with the request",
            ))?;
            LifecyclePolicy::parse(&stored.text, Extensions::Allowed)
        }
    };
    let policy = policy.map_err(AdminError::invalid)?;
    // Uses the earlier of this node's clock and log time, because a clock that is ahead would expire images too early.
    let now_ms = now_ms().min(state::log_time(&reader)?);
    drop(reader);
    let at_ms = request.apply.as_deref().map_or(Ok(now_ms), |id| plan_time(id, now_ms))?;
    let plan = RepositoryPlan::new(&admin.metadata, &repository, policy, at_ms).await?;
    let reader = admin.metadata.read_local()?;
    let freed_bytes = tokio::task::block_in_place(|| plan.freed_bytes(&reader, &repository))?;
    drop(reader);
    let mut document = plan_document(&plan, format!("{at_ms}-{}", plan.fingerprint()), freed_bytes);
    document.accepts_usage_options = admin.registry.accepts_usage_options(&repository.registry)?;
    if let Some(id) = request.apply {
        if id != document.id {
            return Err(AdminError::conflict(
                "the images are not what they were when the plan was created: create a new plan",
            ));
        }
        admin.refuse_on_edge()?;
        if document.archive > 0 {
            admin.authorize_repository(&repository, "ecr:UpdateImageStorageClass").await?;
        }
        let steps: Vec<_> = plan.steps(&repository).collect();
        drop(plan);
        let mut expiring =
            steps.iter().map(|(_, image)| image).filter(|image| image.action == Action::Expire);
        tokio::task::block_in_place(|| {
            expiring.try_for_each(|image| {
                let tags = if image.only_tags.is_empty() { &image.tags } else { &image.only_tags };
                admin.authorize_tags((&repository, action), tags, &identity)
            })
        })?;
        let LifecycleCounts { expired, archived, untagged, kept } =
            execute_steps(&admin.metadata, &steps, &admin.connection.author(&identity.caller), |_| ())
                .await?;
        (document.expire, document.archive, document.untag, document.kept) =
            (expired, archived, untagged, kept);
        document.decisions.clear();
    }
    Ok(Json(document))
}

/// Returns the time for which a plan was created.
fn plan_time(id: &str, now_ms: u64) -> AdminResult<u64> {
    let at_ms: Option<u64> = id.split_once('-').and_then(|(at_ms, _)| at_ms.parse().ok());
    let at_ms = at_ms.ok_or_else(|| {
        AdminError::invalid("the id of the plan is invalid: use the id in the response to the plan")
    })?;
    if at_ms > now_ms.saturating_add(MAX_CLOCK_SKEW_MS) {
        return Err(AdminError::conflict(
            "the plan is of a later time than the clock of this node shows: set the clocks of the nodes, then create a \
             new plan",
        ));
    }
    if now_ms.saturating_sub(at_ms) > PLAN_VALIDITY_MS {
        return Err(AdminError::conflict("the plan is older than a day: create a new plan"));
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
        let (rule, reason) = reason_to_keep(decision);
        image_decision(image, "keep", rule, reason)
    });
    LifecyclePlan {
        id,
        images: plan.images.len() as u64,
        expire: due.len() as u64 - archive,
        archive,
        untag: due_tags.len() as u64,
        accepts_usage_options: false,
        kept: 0,
        freed_bytes,
        decisions: due_decisions.chain(tag_decisions).chain(kept_decisions).take(MAX_DECISIONS).collect(),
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
        LifecycleDecision::Protected => (None, "it is protected".to_owned()),
        LifecycleDecision::Referrer { subject } => {
            (None, format!("it refers to {subject} and stays with it"))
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
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TrashQuery {
    registry: Option<String>,
    repository: String,
    after: Option<String>,
}

/// `GET /api/v1/trash`.
pub(super) async fn trash(admin: AdminRequest) -> JsonResponse<Trash> {
    let query: TrashQuery = admin.query()?;
    let repository = admin.repository(query.registry.as_deref(), &query.repository)?;
    admin.authorize_repository(&repository, "ecr:DescribeImages").await?;
    let after: Option<Digest> =
        query.after.map(|text| text.parse()).transpose().map_err(AdminError::invalid)?;
    let reader = admin.metadata.read().await?;
    let page = state::image::trash(&reader, &repository, after.as_ref(), PAGE_SIZE)?;
    let images = page.items.into_iter().map(|(digest, record)| TrashedImage {
        digest: digest.to_string(),
        tags: tag_names(&record.tags),
        deleted_ms: record.deleted_ms,
        until_ms: record.until_ms,
    });
    Ok(Json(Trash { images: images.collect(), more: page.more }))
}

/// `POST /api/v1/trash`: restores an image, or the previous image of a tag.
pub(super) async fn restore(
    admin: AdminRequest,
    request: JsonBody<RestoreRequest>,
) -> JsonResponse<Restored> {
    let Json(request) = request?;
    restore_image(&admin, request, None).await.map(Json)
}

/// Restores an image from the trash, or moves a tag back. If the tag does not meet the condition, nothing changes.
pub(super) async fn restore_image(
    admin: &AdminRequest,
    request: RestoreRequest,
    condition: Option<Condition>,
) -> AdminResult<Restored> {
    let repository = admin.repository(request.registry.as_deref(), &request.repository)?;
    let identity = admin.authorize_repository(&repository, "ecr:PutImage").await?;
    admin.refuse_on_edge()?;
    let author = &admin.connection.author(&identity.caller);
    let digest: Option<Digest> =
        request.digest.map(|text| text.parse()).transpose().map_err(AdminError::invalid)?;
    let restored = match (digest, &request.tag) {
        (Some(digest), None) => {
            let digest = admin.registry.whole_image_in_trash(&repository, digest).await?;
            let tags = admin.registry.tags_in_trash(&repository, &digest).await?;
            admin.authorize_tags((&repository, "ecr:PutImage"), &tags, &identity)?;
            let tags = admin.registry.restore(&repository, &digest, None, author).await;
            tags.map(|tags| tags.map(|tags| (digest, tag_names(&tags))))
        }
        (to, Some(tag)) => {
            let tag: Tag = tag.parse().map_err(AdminError::invalid)?;
            admin.authorize_tags((&repository, "ecr:PutImage"), std::slice::from_ref(&tag), &identity)?;
            let may_set =
                |tags: &[Tag]| admin.authorize_tags((&repository, "ecr:PutImage"), tags, &identity).is_ok();
            let digest = admin.registry.restore_tag(&repository, &tag, to, condition, may_set, author).await;
            digest.map(|digest| digest.map(|digest| (digest, vec![tag.to_string()])))
        }
        (None, None) => return Err(AdminError::invalid("expected a digest or a tag")),
    };
    match restored {
        Ok(Ok((digest, tags))) => {
            let missing = admin.registry.missing_platforms(&repository, &digest).await?;
            let missing_platforms = missing.iter().map(ToString::to_string).collect();
            Ok(Restored { digest: digest.to_string(), tags, missing_platforms })
        }
        Ok(Err(RestoreError::NotFound)) => Err(AdminError::NotFound(match request.tag {
            Some(_) => "the tag never pointed to another image before, or that image is deleted",
            None => "no such image in the trash",
        })),
        Ok(Err(RestoreError::TooMany(refusal))) => Err(AdminError::invalid(refusal)),
        Ok(Err(RestoreError::Refused(ManifestRefusal::ConditionFailed(Some(now))))) => {
            Err(AdminError::Conflict(format!("the tag names {now} now: nothing was changed")))
        }
        Ok(Err(RestoreError::Refused(refusal))) => {
            Err(AdminError::Conflict(format!("the image cannot be restored: {refusal}")))
        }
        Err(error) => {
            tracing::warn!(reason = %error_chain(&error), "cannot restore an image");
            Err(AdminError::Unavailable(
                "the image may not have been restored: is a majority of the voters up?",
            ))
        }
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
