//! `/api/v1/link`: rates and budget for the traffic of the responding node to other nodes, and the used bytes.

use axum::Json;
use cluster_core::access::Action;
use peer::exchange::CrossRegionPolicy;
use proto::admin::bandwidth::{AllowedTransfers, BandwidthBudget, BandwidthStatus};

use super::request::{AdminRequest, JsonResponse};

/// `GET /api/v1/link`.
pub(super) async fn show(admin: AdminRequest) -> JsonResponse<BandwidthStatus> {
    admin.authorize_cluster(Action::ReadMetrics).await?;
    let (used, allowed) = admin.bandwidth.current();
    let policy = &admin.bandwidth.policy;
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
    Ok(Json(BandwidthStatus { zone_rate, region_rate, wide_area_rate, budget }))
}
