//! Rules that make nodes fetch images before they are pulled, and the progress of the nodes. Only
//! callers that may manage the cluster can change rules, because rules use its disks and connections.

use std::collections::BTreeMap;

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::plan::prefetch::reaches;
use cluster_core::record::{NodeKind, NodeRecord};
use cluster_core::state;
use macros::boxed;
use proto::admin::prefetch::{NewPrefetch, NodeProgress, PrefetchInfo, PrefetchProgress, Prefetches};
use proto::admin::setting::Changed;
use proto::day::Day;
use proto::identity::NodeId;
use proto::prefetch::{ImageSelector, MAX_RULES, Prefetch};
use proto::settings::DocumentId;
use schemars::JsonSchema;
use serde::Deserialize;
use store::prefetch::{PrefetchRule, blobs_of, rules};
use upstream::UpstreamSelection;

use crate::documents::{Fields, Format, Setting, field};
use crate::names::{find_node, kind_document};
use crate::{Control, Error, Result};

const NOT_FOUND: Error = Error::NotFound("there is no rule for exactly these images");

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PrefetchQuery {
    pub registry: Option<String>,
    pub images: String,
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor) -> Result<Prefetches> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    let rules = rules(&control.metadata.read().await?)?;
    let info = |rule: PrefetchRule| PrefetchInfo {
        registry: rule.images.registry().to_string(),
        images: rule.images.name(),
        rule: rule.prefetch,
        changed_ms: rule.changed_ms,
    };
    Ok(Prefetches { rules: rules.into_iter().map(info).collect() })
}

/// Creates or replaces a rule. With `is_trial`, only returns what the rule would fetch.
#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    request: NewPrefetch,
) -> Result<Changed<PrefetchProgress>> {
    let mut request = request;
    actor.require_on_cluster(Action::ManageCluster)?;
    for node in &mut request.nodes.nodes {
        *node = find_node(&control.metadata.read_local()?, node)?.to_string();
    }
    let images = parse_images(control, request.registry.as_deref(), &request.images)?;
    let after = |seconds: u64| control.store.clock().now_ms().saturating_add(seconds.saturating_mul(1000));
    let prefetch = Prefetch {
        nodes: request.nodes,
        hours: request.hours,
        deadline_ms: request.deadline_seconds.map(after),
        until_ms: request.keep_seconds.map(after),
    };
    prefetch.check().map_err(Error::invalid)?;
    let (documents, id) = (control.documents(actor, control.default_registry()), rule_id(&images)?);
    let difference = match request.is_trial {
        true if control.is_edge() => Default::default(),
        true => documents.difference_to::<Prefetch>(&id, &prefetch.compared(&id)).await?,
        false => documents.put(&id, prefetch.clone()).await?.difference,
    };
    Ok(Changed { result: rule_progress(control, &images, &prefetch).await?, difference })
}

/// The fetched copies become normal entries of the blob cache.
#[boxed]
pub async fn remove(control: &Control, actor: &Actor, query: PrefetchQuery) -> Result<Prefetches> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let id = rule_id(&parse_images(control, query.registry.as_deref(), &query.images)?)?;
    if !control.documents(actor, control.default_registry()).delete::<Prefetch>(&id).await? {
        return Err(NOT_FOUND);
    }
    list(control, actor).await
}

/// Asks all nodes to which the rule applies.
#[boxed]
pub async fn progress(control: &Control, actor: &Actor, query: PrefetchQuery) -> Result<PrefetchProgress> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    let images = parse_images(control, query.registry.as_deref(), &query.images)?;
    let rules = rules(&control.metadata.read().await?)?;
    let rule = rules.into_iter().find(|rule| rule.images == images).ok_or(NOT_FOUND)?;
    rule_progress(control, &images, &rule.prefetch).await
}

fn parse_images(control: &Control, registry: Option<&str>, text: &str) -> Result<ImageSelector> {
    ImageSelector::new(control.registry_id(registry)?, text).map_err(Error::invalid)
}

fn rule_id(images: &ImageSelector) -> Result<DocumentId> {
    images.to_string().parse().map_err(|_| Error::invalid("the names of the images are too long"))
}

/// Nodes skip a rule that they cannot read.
impl Setting for Prefetch {
    const NOUN: &'static str = "prefetch rule";
    const MAX_COUNT: usize = MAX_RULES;
    const FIELDS: Fields = &[&[
        field("region", "/places/regions"),
        field("zone", "/places/zones"),
        field("label", "/places/labels"),
        field("node", "/places/nodes"),
        field("edges", "/places/edges"),
        field("percent", "/places/percent")
            .shown_as(Format::With(|share| (share != 100).then(|| share.to_string()))),
        field("window", "/hours"),
        field("deadline", "/deadline_ms").shown_as(Format::With(format_time)),
        field("for", "/until_ms").shown_as(Format::With(format_time)),
    ]];
}

fn format_time(ms: &serde_json::Value) -> Option<String> {
    let minutes = ms.as_u64()? / 60_000;
    Some(format!("{} {:02}:{:02} UTC", Day::of_ms(ms.as_u64()?), minutes / 60 % 24, minutes % 60))
}

async fn rule_progress(
    control: &Control,
    images: &ImageSelector,
    prefetch: &Prefetch,
) -> Result<PrefetchProgress> {
    // An edge has no passwords for upstream registries.
    let selection =
        UpstreamSelection::of(&control.upstreams, images)?.filter(|_| control.store.edge().is_none());
    let missing = match selection {
        Some(selection) => selection.missing_images().await,
        None => Ok(0),
    };
    let (reader, selector) = (control.metadata.read().await?, images.clone());
    let nodes: BTreeMap<NodeId, NodeRecord> = state::node::nodes(&reader)?
        .into_iter()
        .filter(|(node, record)| reaches(images, prefetch, *node, record))
        .collect();
    let recalls = control.store.recalls().clone();
    let blobs = tokio::task::spawn_blocking(move || blobs_of(&reader, &recalls, &selector)).await;
    let blobs = blobs.map_err(|_| Error::Unavailable("the images could not be listed"))??;
    let copies: Vec<_> = blobs.into_values().collect();
    let statuses = control.metadata.member_statuses(std::time::Duration::from_secs(1)).await;
    // Hundreds of edges may be switched off.
    let running =
        nodes.iter().filter(|(node, record)| record.kind == NodeKind::Full || statuses.contains_key(node));
    let held_bytes =
        control.node.holdings.held_bytes(&running.map(|(node, _)| *node).collect::<Vec<_>>(), &copies).await;
    let progress = |(node, record): (NodeId, NodeRecord)| NodeProgress {
        id: node.to_string(),
        kind: kind_document(record.kind),
        region: record.region.to_string(),
        zone: record.zone.to_string(),
        held_bytes: held_bytes.get(&node).map(|held_bytes| held_bytes.iter().sum()),
    };
    Ok(PrefetchProgress {
        upstream_images: *missing.as_ref().unwrap_or(&0),
        upstream_problem: missing.err(),
        blobs: copies.len() as u64,
        bytes: copies.iter().map(|copy| copy.size).sum(),
        nodes: nodes.into_iter().map(progress).collect(),
    })
}
