//! Rates and budget for the traffic of the responding node to other nodes, and the used bytes.

use std::sync::Arc;

use auth::actor::Actor;
use cluster_core::access::Action;
use macros::boxed;
use peer::exchange::{CrossRegionPolicy, PeerLocality};
use proto::admin::bandwidth::{AllowedTransfers, BandwidthBudget, BandwidthStatus, DeltaStatus};

use super::bandwidth::BandwidthUsage;
use super::holders::locality_document;
use crate::{Control, Result};

#[boxed]
pub async fn show(control: &Control, actor: &Actor, usage: Arc<BandwidthUsage>) -> Result<BandwidthStatus> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    let (used, allowed) = usage.current();
    let policy = &usage.policy;
    let [zone_rate, region_rate, wide_area_rate] = allowed.rates.map(|rate| rate.map(u64::from));
    let budget = policy.budget.map(|budget| BandwidthBudget {
        bytes: budget.bytes,
        used_bytes: used.bytes,
        open: match allowed.wide_area {
            CrossRegionPolicy::Open => AllowedTransfers::ForAll,
            CrossRegionPolicy::Awaited => AllowedTransfers::ForClients,
            CrossRegionPolicy::Closed => AllowedTransfers::ForNobody,
        },
        since_ms: used.since_ms,
        until_ms: policy.month(budget, used.since_ms).end,
    });
    let holders = &control.node.holdings.holders;
    let links = PeerLocality::ALL
        .into_iter()
        .filter(|link| holders.wants_delta(*link))
        .map(locality_document)
        .collect();
    let deltas = DeltaStatus { mode: holders.deltas.mode, links, savings: holders.deltas.metrics.savings() };
    Ok(BandwidthStatus {
        zone_rate,
        region_rate,
        wide_area_rate,
        budget,
        deltas,
        warnings: usage.warnings(holders),
    })
}
