//! Keeps the cluster writable while the disk of its leader is nearly full.

use std::time::Duration;

use cluster_core::command::Command;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::leader::{Leader, RaftContext};
use crate::environment;

/// Time between two checks of the free space.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time between two tries to transfer the leadership. The first ones follow each other quickly, since
/// pushes are refused until the next try.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Measures the free space regularly. Transfers the leadership while this node leads and its disk is nearly full: such a
/// leader refuses all commands that add data, whatever space the other nodes have. Runs until `stop`.
pub(super) async fn watch_free_space(group: RaftContext, stop: CancellationToken) {
    let watching = async {
        let (mut next_transfer, mut retry_delay) = (Instant::now(), CHECK_INTERVAL);
        loop {
            let space = group.state.space().clone();
            // A file system that is frozen for a backup blocks this.
            let _ = environment::blocking(move || space.refresh()).await;
            if !group.state.space().is_low() {
                (next_transfer, retry_delay) = (Instant::now(), CHECK_INTERVAL);
            }
            if has_low_disk(&group) && Instant::now() >= next_transfer && !transfer_leadership(&group).await {
                next_transfer = Instant::now() + retry_delay;
                retry_delay = MAX_RETRY_DELAY.min(2 * retry_delay);
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    let _ = stop.run_until_cancelled(watching).await;
}

/// Whether this node leads with a nearly full disk. The disks of other nodes do not matter for new commands: a node that
/// cannot store them catches up later.
pub(super) fn has_low_disk(group: &RaftContext) -> bool {
    group.state.space().is_low() && group.leader() == Leader::ThisNode
}

async fn transfer_leadership(group: &RaftContext) -> bool {
    let is_transferred = group.transfer_leadership(None).await;
    if is_transferred {
        tracing::warn!("the disk is nearly full: transferred the leadership to a node with more space");
    } else {
        tracing::warn!(
            "the disk is nearly full, and no other voter took over: only deletes are possible until there is space"
        );
    }
    is_transferred
}

/// Whether a command can make the state grow. Commands about nodes and copies are exempt, although they take some
/// space: repair and the removal of nodes must go on.
pub(super) fn grows_state(command: &Command) -> bool {
    match command {
        Command::Principal(command) => command.can_grow_state(),
        Command::Image(command) => command.can_grow_state(),
        Command::Repository(command) => command.can_grow_state(),
        Command::Authored(authored) => grows_state(&authored.command),
        Command::InitCluster(_) => true,
        _ => false,
    }
}
