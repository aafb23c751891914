//! `shoal node replace`: moves the copies and the vote of one node to another, and removes the old one.
//!
//! Each step can be repeated, so an interrupted command continues when it is run again.

use std::io::Write;
use std::time::{Duration, Instant};

use proto::admin::{Node, NodeKind, NodeState, Nodes, RaftRole, Status, VotePin, VotePinRequest};

use crate::CommonArgs;
use crate::client::{Client, ClientError};
use crate::commands::drain::drain_and_remove;
use crate::commands::node_view::{node_path, show};
use crate::output::render;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub struct ReplaceArgs {
    /// Node to remove; it may be unreachable
    #[arg(value_name = "OLD", add = crate::complete::node())]
    old: String,
    /// Node that takes over; it must have joined
    #[arg(value_name = "NEW", add = crate::complete::node())]
    new: String,
    /// Maximum time to wait until the copies are moved
    #[arg(long, default_value = "12h", value_parser = humantime::parse_duration, value_name = "TIME")]
    timeout: Duration,
    #[command(flatten)]
    options: CommonArgs,
}

pub(crate) fn run(replace: &ReplaceArgs) -> Result<String, ClientError> {
    let client = replace.options.client()?.without_progress();
    let old: Node = client.get(&node_path(&replace.old))?;
    let new: Node = client.get(&node_path(&replace.new))?;
    check_nodes(&old, &new)?;
    if old.pin == Some(VotePin::Always) && new.pin.is_none() {
        let _: Node =
            client.post(&format!("{}/pin", node_path(&new.id)), &VotePinRequest { vote: VotePin::Always })?;
        print_progress(&format!("{} is pinned as a voter, as {} was", new.id, old.id));
    }
    drain_and_remove(&client, &old.id, replace.timeout)?;
    print_progress(&format!("{} is removed", old.id));
    wait_for_voters(&client, &old.id, replace.timeout)?;
    let new: Node = client.get(&node_path(&new.id))?;
    Ok(render(replace.options.output, &new, show))
}

fn check_nodes(old: &Node, new: &Node) -> Result<(), ClientError> {
    let refuse = |message: &str| Err(ClientError::refused(message));
    if old.id == new.id {
        return refuse("a node cannot replace itself");
    }
    if new.kind != old.kind {
        return refuse("an edge and a full node cannot replace each other");
    }
    if new.kind == NodeKind::Edge {
        return refuse("an edge has no data that another node must take over: use `shoal node remove`");
    }
    if new.state != NodeState::Active {
        return refuse("the new node is itself drained or lost");
    }
    if new.lag_entries.is_none() {
        return refuse("the new node does not respond");
    }
    if new.pin == Some(VotePin::Never) && old.role != RaftRole::Learner {
        return refuse("the new node is pinned to never vote: unpin it first");
    }
    Ok(())
}

/// Waits until the old node is no longer a member, and the cluster has as many voters as it should.
fn wait_for_voters(client: &Client, old: &str, timeout: Duration) -> Result<(), ClientError> {
    let began = Instant::now();
    let Nodes { nodes } = client.get("nodes")?;
    let never_votes = |id: &str| nodes.iter().any(|node| node.id == id && node.pin == Some(VotePin::Never));
    loop {
        let status: Status = client.get("status")?;
        let is_gone = status.nodes.iter().all(|node| node.id != old);
        // With one or two full nodes, all vote. Three or four have 3 voters, and more have 5.
        let full = status.nodes.iter().filter(|node| node.kind == NodeKind::Full);
        let full = full.filter(|node| node.state == NodeState::Active && node.applied_index.is_some());
        let wanted = match full.filter(|node| !never_votes(&node.id)).count() {
            few @ 0..=2 => few,
            3 | 4 => 3,
            _ => 5,
        };
        if is_gone && status.quorum && status.voters as usize >= wanted {
            print_progress(&format!("{} voters, {} may fail", status.voters, status.voters_spare));
            return Ok(());
        }
        if began.elapsed() > timeout {
            return Err(ClientError::Timeout(format!("{} voters of {wanted}", status.voters)));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Prints progress to standard error. Standard output only has the result.
fn print_progress(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
