//! Transfers the leadership from this node to another voter.

use std::time::Duration;

use openraft::RaftMetrics;
use openraft::rt::WatchReceiver as _;
use proto::wire::raft as wire;

use super::call::call;
use super::config::Raft;
use super::election::{REPLY_TIMEOUT, TRANSFER_TIMEOUT};
use super::message::RequestKind;
use super::transport::{Member, TransportHandle};
use crate::storage::{Storable, TypeConfig};

type Metrics = RaftMetrics<TypeConfig>;

/// If this node leads, transfers the leadership to the voter `to`, or else to a voter with the most log entries.
/// Returns whether another node leads now. Proposals in progress get an unknown outcome. Cancel safe.
pub(crate) async fn transfer_leadership(
    raft: &Raft,
    node: u64,
    to: Option<u64>,
    transport: &TransportHandle,
) -> bool {
    /// Longest wait until the successor has all entries.
    const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(100);
    let has_caught_up = |metrics: &Metrics| successors(metrics, node, to).is_none_or(|(_, lag)| lag == 0);
    let caught_up = raft.wait(Some(CATCH_UP_TIMEOUT)).metrics(has_caught_up, "equal logs").await;
    let metrics = caught_up.unwrap_or_else(|_| raft.metrics().borrow_watched().clone());
    let Some((members, _)) = successors(&metrics, node, to) else { return false };
    for member in members {
        let request = wire::StandForElection { vote: Some(metrics.vote.to_wire()) };
        let reply = call(transport, &member, RequestKind::StandForElection(request), REPLY_TIMEOUT).await;
        if let Err(error) = reply {
            tracing::warn!(node.id = %member.node, %error, "could not transfer the leadership");
            continue;
        }
        let has_other_leader =
            |metrics: &Metrics| metrics.current_leader.is_some_and(|leader| leader != node);
        let is_done =
            raft.wait(Some(TRANSFER_TIMEOUT)).metrics(has_other_leader, "a new leader").await.is_ok();
        if is_done {
            tracing::info!(node.id = %member.node, "this node transferred the leadership to another one");
        }
        return is_done;
    }
    false
}

/// The voter `to`, or else the voters with the most log entries, and how many entries they lack. `None`: this node does
/// not lead, or there is no such voter.
fn successors(metrics: &Metrics, node: u64, to: Option<u64>) -> Option<(Vec<Member>, u64)> {
    let replication = metrics.replication.as_ref().filter(|_| metrics.current_leader == Some(node))?;
    let matching = |voter: &u64| replication.get(voter).copied().flatten();
    let membership = metrics.membership_config.membership();
    let is_candidate = |voter: &u64| *voter != node && to.is_none_or(|to| to == *voter);
    let candidates = || membership.voter_ids().filter(is_candidate);
    let last = candidates().map(|voter| matching(&voter)).max()?;
    let lag = metrics.last_log_index.unwrap_or(0).saturating_sub(last.map_or(0, |log_id| log_id.index));
    let member = |voter: u64| Member::from_raft(voter, membership.get_node(&voter)?);
    Some((candidates().filter(|voter| matching(voter) == last).filter_map(member).collect(), lag))
}
