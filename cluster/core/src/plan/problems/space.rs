//! Quotas that are nearly full, and the room that the trash takes on a full disk.

use proto::settings::Quota;

use super::facts::ClusterFacts;
use super::node::filling_percent;
use super::problem::{Problem, ProblemKind};
use crate::record::NodeKind;
use crate::state::usage::QuotaUse;

/// Maximum number of problems about quotas. Those of the fullest are shown.
const MAX_PROBLEMS: usize = 20;

impl ClusterFacts {
    /// Whether a problem would name [`Self::trash_bytes`], which takes long to add up.
    pub fn lacks_room(&self) -> bool {
        self.nodes.iter().filter(|node| node.kind == NodeKind::Full).any(|node| {
            let percent =
                node.report.disk.and_then(|disk| filling_percent(disk, node.capacity_bytes, self.now_ms));
            percent.is_some() || node.report.is_bucket_full
        })
    }
}

pub(super) fn nearly_full_quotas(uses: &[QuotaUse]) -> Vec<Problem> {
    let mut full = Vec::from_iter(uses.iter().filter(|one| one.is_nearly_full()));
    full.sort_by_key(|one| std::cmp::Reverse(one.percent()));
    full.into_iter().take(MAX_PROBLEMS).map(nearly_full).collect()
}

fn nearly_full(one: &QuotaUse) -> Problem {
    let QuotaUse { registry, quota, repositories, used, limit } = one;
    let scope = if repositories == "*" { String::new() } else { format!(" --repository '{repositories}'") };
    let refused = if *quota == Quota::Repositories { "new repositories" } else { "new images" };
    let raised = used.max(limit).saturating_mul(2);
    Problem {
        kind: ProblemKind::QuotaNearlyFull,
        subject: Some(format!("{quota} of {registry}/{repositories}")),
        since_ms: None,
        summary: one.to_string(),
        effect: format!("Once it is used up, {refused} are refused."),
        remedy: "Delete what is no longer needed, or double the quota:".to_owned(),
        command: format!("shoal quota set {quota} {raised}{scope} --registry {registry}"),
    }
}
