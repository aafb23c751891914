//! Drains a node and waits until other nodes have its copies, or also removes it. Blobs that are pushed meanwhile do
//! not delay this.
//!
//! Each step can be repeated, so an interrupted command continues when it is run again.

use std::time::{Duration, Instant};

use proto::admin::{Node, NodeState, Status};

use crate::client::{Client, ClientError};
use crate::commands::node_view::node_path;
use crate::progress::{StatusLine, time_left};
use crate::waiting::Waiting;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of attempts to remove a drained node. A copy may be lost right after the last check.
const MAX_REMOVALS: u32 = 10;

/// Drains the node `id`, and waits until no blob needs its copies.
pub(crate) fn drain_and_wait(client: &Client, id: &str, timeout: Duration) -> Result<Node, ClientError> {
    let path = node_path(id);
    let mut node: Node = client.post(&format!("{path}/drain"), &())?;
    let (start, mut line, mut waiting) = (Instant::now(), StatusLine::new(), Waiting::new());
    // The first number of needed copies, and its time.
    let mut first: Option<(u64, Instant)> = None;
    loop {
        if node.state == NodeState::Active {
            return Err(ClientError::refused(format!("{} was activated again: it is not drained", node.id)));
        }
        if node.copies == 0 || node.copies_needed == Some(0) {
            return Ok(node);
        }
        let (state, awaited) = match node.copies_needed {
            Some(left) => {
                let (all, since) = *first.get_or_insert((left, Instant::now()));
                let time = time_left(all, left, since.elapsed());
                (
                    format!("other nodes still need {left} copies{time}"),
                    format!("{left} copies on other nodes"),
                )
            }
            None => ("counting the copies".to_owned(), "the count of the copies".to_owned()),
        };
        let text = format!("{}: {state}", node.id);
        if start.elapsed() > timeout {
            return Err(ClientError::Timeout(format!(
                "{text}; blobs that only this node has need it to run, or `shoal node remove --force {}`, which gives \
                 them up",
                node.id
            )));
        }
        line.show(&text);
        waiting.sleep(client, &awaited, POLL_INTERVAL);
        node = client.get(&path)?;
    }
}

/// Drains the node `id`, waits until no blob needs its copies, and removes it.
pub(crate) fn drain_and_remove(client: &Client, id: &str, timeout: Duration) -> Result<Node, ClientError> {
    let (start, mut attempts) = (Instant::now(), 0);
    loop {
        let drained = drain_and_wait(client, id, timeout.saturating_sub(start.elapsed()))?;
        let refusal = match client.delete(&node_path(&drained.id)) {
            Err(error @ ClientError::Refused { .. }) => error,
            removed => return removed,
        };
        attempts += 1;
        std::thread::sleep(POLL_INTERVAL);
        let status: Status = client.get("status")?;
        if status.nodes.iter().all(|node| node.id != drained.id) {
            // The node is gone despite the refusal: a removed node keeps its vote for some time.
            return Ok(drained);
        }
        if attempts == MAX_REMOVALS {
            return Err(refusal);
        }
    }
}
