//! `/api/v1/prefetches`: rules that make nodes fetch images before they are pulled, and the progress of the nodes. Only
//! callers that may manage the cluster can change rules, because rules use its disks and connections.

use std::collections::BTreeMap;

use axum::Json;
use cluster_core::access::Action;
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::plan::prefetch::applies_to;
use cluster_core::record::{NodeRecord, RegistryDocument};
use cluster_core::state;
use proto::admin::prefetch::{NewPrefetch, NodeProgress, PrefetchInfo, PrefetchProgress, Prefetches};
use proto::identity::NodeId;
use proto::prefetch::{ImageSelector, MAX_RULES, Prefetch};
use proto::settings::DocumentId;
use serde::Deserialize;

use super::admin_state::AdminState;
use super::cluster_view::kind_document;
use super::nodes;
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonBody, JsonResponse};
use node_core::registry::prefetch::{PrefetchRule, blobs_of, rules};
use node_core::telemetry::log::now_ms;

const KIND: RegistryDocument = RegistryDocument::Prefetch;
const NOT_FOUND: AdminError = AdminError::NotFound("there is no rule for exactly these images");

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PrefetchQuery {
    registry: Option<String>,
    images: String,
}

/// `GET /api/v1/prefetches`.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<Prefetches> {
    admin.authorize_cluster(Action::ReadMetrics).await?;
    let rules = rules(&admin.metadata.read().await?)?;
    let info = |rule: PrefetchRule| PrefetchInfo {
        registry: rule.images.registry().to_string(),
        images: rule.images.name(),
        rule: rule.prefetch,
        changed_ms: rule.changed_ms,
    };
    Ok(Json(Prefetches { rules: rules.into_iter().map(info).collect() }))
}

/// `POST /api/v1/prefetches`: creates or replaces a rule. With `is_trial`, only returns what the rule would fetch.
pub(super) async fn set(
    admin: AdminRequest,
    request: JsonBody<NewPrefetch>,
) -> JsonResponse<PrefetchProgress> {
    let Json(mut request) = request?;
    admin.authorize_cluster(Action::ManageCluster).await?;
    for node in &mut request.nodes.nodes {
        *node = nodes::find(&admin.metadata.read_local()?, node)?.to_string();
    }
    let images = parse_images(&admin, request.registry.as_deref(), &request.images)?;
    let after = |seconds: u64| now_ms().saturating_add(seconds.saturating_mul(1000));
    let prefetch = Prefetch {
        nodes: request.nodes,
        hours: request.hours,
        deadline_ms: request.deadline_seconds.map(after),
        until_ms: request.keep_seconds.map(after),
    };
    prefetch.check().map_err(AdminError::invalid)?;
    if !request.is_trial {
        store(&admin, &images, &prefetch).await?;
    }
    rule_progress(&admin, &images, &prefetch).await
}

/// `DELETE /api/v1/prefetches`. The fetched copies become normal entries of the blob cache.
pub(super) async fn remove(admin: AdminRequest) -> JsonResponse<Prefetches> {
    let query: PrefetchQuery = admin.query()?;
    admin.authorize_cluster(Action::ManageCluster).await?;
    let id = rule_id(&parse_images(&admin, query.registry.as_deref(), &query.images)?)?;
    if !admin.delete_document(&admin.access_settings.default_registry, KIND, id).await? {
        return Err(NOT_FOUND);
    }
    list(admin).await
}

/// `GET /api/v1/prefetches/progress`: asks all nodes to which the rule applies.
pub(super) async fn progress(admin: AdminRequest) -> JsonResponse<PrefetchProgress> {
    let query: PrefetchQuery = admin.query()?;
    admin.authorize_cluster(Action::ReadMetrics).await?;
    let images = parse_images(&admin, query.registry.as_deref(), &query.images)?;
    let rules = rules(&admin.metadata.read().await?)?;
    let rule = rules.into_iter().find(|rule| rule.images == images).ok_or(NOT_FOUND)?;
    rule_progress(&admin, &images, &rule.prefetch).await
}

fn parse_images(admin: &AdminState, registry: Option<&str>, text: &str) -> AdminResult<ImageSelector> {
    ImageSelector::new(admin.registry_id(registry)?, text).map_err(AdminError::invalid)
}

fn rule_id(images: &ImageSelector) -> AdminResult<DocumentId> {
    images.to_string().parse().map_err(|_| AdminError::invalid("the names of the images are too long"))
}

async fn store(admin: &AdminState, images: &ImageSelector, prefetch: &Prefetch) -> AdminResult<()> {
    let registry = admin.access_settings.default_registry.clone();
    let rules = rules(&admin.metadata.read().await?)?;
    let previous = rules.iter().find(|rule| rule.images == *images);
    if previous.is_none() && rules.len() >= MAX_RULES {
        return Err(AdminError::Conflict(format!(
            "there are {MAX_RULES} rules already, which is the maximum"
        )));
    }
    let condition =
        previous.map_or(DocumentCondition::Create, |rule| DocumentCondition::Replace(rule.changed_index));
    let (text, jobs) = (serde_json::to_string(prefetch).map_err(AdminError::invalid)?, Vec::new());
    let document = PutRegistryDocument { registry, kind: KIND, id: rule_id(images)?, text, condition, jobs };
    admin.put_document(document, "rule").await
}

async fn rule_progress(
    admin: &AdminState,
    images: &ImageSelector,
    prefetch: &Prefetch,
) -> JsonResponse<PrefetchProgress> {
    let (reader, selector) = (admin.metadata.read().await?, images.clone());
    let nodes: BTreeMap<NodeId, NodeRecord> = state::node::nodes(&reader)?
        .into_iter()
        .filter(|(node, record)| applies_to(images, prefetch, *node, record))
        .collect();
    let blobs = tokio::task::spawn_blocking(move || blobs_of(&reader, &selector)).await;
    let blobs = blobs.map_err(|_| AdminError::Unavailable("the images could not be listed"))??;
    let copies: Vec<_> = blobs.into_values().collect();
    let held_bytes = admin.holdings.held_bytes(&nodes.keys().copied().collect::<Vec<_>>(), &copies).await;
    let progress = |(node, record): (NodeId, NodeRecord)| NodeProgress {
        id: node.to_string(),
        kind: kind_document(record.kind),
        region: record.region.to_string(),
        zone: record.zone.to_string(),
        held_bytes: held_bytes.get(&node).map(|held_bytes| held_bytes.iter().sum()),
    };
    Ok(Json(PrefetchProgress {
        blobs: copies.len() as u64,
        bytes: copies.iter().map(|copy| copy.size).sum(),
        nodes: nodes.into_iter().map(progress).collect(),
    }))
}
