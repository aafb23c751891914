//! Drains a node and waits until other nodes have its copies, or also removes it. Blobs that are pushed meanwhile do
//! not delay this.
//!
//! Each step can be repeated, so an interrupted command continues when it is run again.

use std::time::{Duration, Instant};

use proto::admin::{Node, NodeState, Status};

use crate::client::{Client, ClientError};
use crate::commands::node_view::node_path;
use crate::progress::{StatusLine, time_left};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time without progress after which the command says what may help.
const STUCK_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of attempts to remove a drained node. A copy may be lost right after the last check.
const MAX_REMOVALS: u32 = 10;

/// Drains the node `id`, and waits until no blob needs its copies.
pub(crate) fn drain_and_wait(client: &Client, id: &str, timeout: Duration) -> Result<Node, ClientError> {
    let path = node_path(id);
    let mut node: Node = client.post(&format!("{path}/drain"), &())?;
    let (start, mut line) = (Instant::now(), StatusLine::new());
    let mut progress: Option<Progress> = None;
    loop {
        if node.state == NodeState::Active {
            return Err(ClientError::refused(format!("{} was activated again: it is not drained", node.id)));
        }
        if node.copies == 0 || node.copies_needed == Some(0) {
            return Ok(node);
        }
        let now = Instant::now();
        let state = match node.copies_needed {
            Some(left) => progress.get_or_insert_with(|| Progress::new(left, now)).update(left, now),
            None => "counting the copies".to_owned(),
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
        std::thread::sleep(POLL_INTERVAL);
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

/// Number of copies that are still needed, and how it has changed.
struct Progress {
    /// Number at the start.
    first: u64,
    start: Instant,
    /// Lowest number so far.
    least: u64,
    /// Time at which `least` was reached.
    changed: Instant,
}

impl Progress {
    fn new(first: u64, now: Instant) -> Self {
        Self { first, start: now, least: first, changed: now }
    }

    /// Describes the progress when `left` copies are still needed.
    fn update(&mut self, left: u64, now: Instant) -> String {
        if left < self.least {
            (self.least, self.changed) = (left, now);
        }
        let time = time_left(self.first, left, now.duration_since(self.start));
        let stuck = now.duration_since(self.changed);
        let hint = if stuck < STUCK_AFTER {
            String::new()
        } else {
            format!("; no progress for {} min: see `shoal status`", stuck.as_secs() / 60)
        };
        format!("other nodes still need {left} copies{time}{hint}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_says_what_may_help_when_nothing_moves() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut progress = Progress::new(40, start);
        assert_eq!(progress.update(40, at(1)), "other nodes still need 40 copies");
        assert_eq!(progress.update(30, at(10)), "other nodes still need 30 copies, about 30s left");
        assert!(progress.update(30, at(69)).ends_with("left"));
        assert!(progress.update(30, at(130)).contains("no progress for 2 min"));
        assert!(progress.update(29, at(131)).ends_with("left"));
    }
}
