//! Reads the time on which most voters agree, and hands the leadership over if this node's clock differs from it.

use std::time::Duration;

use cluster_core::majority_time::{Clocks, EntryTime, MAX_DIFFERENCE_MS, entry_time};
use openraft::rt::WatchReceiver as _;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::leader::{Leader, RaftContext};
use crate::environment;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Checks in a row that a majority must contradict this node. Clocks that are all set at once differ for a moment.
const CHECKS_BEFORE_TRANSFER: u32 = 3;

/// Returns this node's clock, the number of voters, and the clocks of the other voters that have replied just now.
fn read_clocks(group: &RaftContext) -> (u64, usize, Vec<(u64, u64)>) {
    let own_ms = environment::clock_ms(group.node).unwrap_or(0);
    let voters: Vec<u64> =
        group.raft.server_metrics().borrow_watched().membership_config.voter_ids().collect();
    let others = voters.iter().filter(|voter| **voter != group.node.get());
    let others = others.filter_map(|voter| Some((*voter, group.transport.clocks.now_ms(*voter, own_ms)?)));
    (own_ms, voters.len(), others.collect())
}

/// Returns the present time for a leader whose log time is `log_ms`.
pub(super) fn now(group: &RaftContext, log_ms: u64) -> EntryTime {
    let (own_ms, voters, others) = read_clocks(group);
    let others_ms: Vec<u64> = others.into_iter().map(|(_, clock_ms)| clock_ms).collect();
    let mut agreed = group.log_clock.agreed.lock();
    let (agreed_ms, since) = *agreed.get_or_insert_with(|| (log_ms, Instant::now()));
    let steady_ms = agreed_ms.saturating_add(since.elapsed().as_millis() as u64).max(log_ms);
    let time = entry_time(Clocks { own_ms, others_ms: &others_ms, voters, steady_ms });
    if !matches!(time, EntryTime::Steady(_)) {
        *agreed = Some((time.ms(), Instant::now()));
    }
    time
}

/// Transfers the leadership while this node leads with a clock that a majority contradicts. Runs until `stop`.
pub(super) async fn watch_clocks(group: RaftContext, stop: CancellationToken) {
    let mut checks = 0;
    while stop.run_until_cancelled(tokio::time::sleep(CHECK_INTERVAL)).await.is_some() {
        let time = (group.leader() == Leader::ThisNode).then(|| now(&group, group.log_time()));
        let Some(EntryTime::Majority(time_ms)) = time else {
            checks = 0;
            continue;
        };
        checks += 1;
        if checks % CHECKS_BEFORE_TRANSFER == 0 {
            let _ = stop.run_until_cancelled(transfer_leadership(&group, time_ms, checks)).await;
        }
    }
}

async fn transfer_leadership(group: &RaftContext, time_ms: u64, checks: u32) {
    let (own_ms, _, mut others) = read_clocks(group);
    if checks == CHECKS_BEFORE_TRANSFER {
        tracing::warn!(
            seconds_ahead = (own_ms / 1000).cast_signed() - (time_ms / 1000).cast_signed(),
            "the clock of this leader differs from those of most voters, so it uses their time and hands over: set it by NTP"
        );
    }
    others.retain(|(_, clock_ms)| clock_ms.abs_diff(time_ms) <= MAX_DIFFERENCE_MS);
    for (successor, _) in others {
        if group.transfer_leadership(Some(successor)).await {
            return;
        }
    }
}
