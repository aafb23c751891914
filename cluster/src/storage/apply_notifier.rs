//! Notifies the rest of this process of applied entries.

use std::sync::Arc;

use cluster_core::command::{Batch, Command, NodeCommand, Response};
use proto::digest::Digest;
use proto::upload::UploadId;
use tokio::sync::{broadcast, watch};

use super::raft_types::LogId;

/// Number of dropped blobs that are kept for a slow receiver.
const DROP_CHANNEL_CAPACITY: usize = 16_384;

/// Digest and generation of a blob whose record was deleted.
pub type DroppedBlob = (Digest, UploadId);

/// Notifies receivers once the state has the changes. Clones share the receivers.
#[derive(Clone, Debug)]
pub(crate) struct ApplyNotifier {
    /// Holds pointers, because the channel allocates all its slots at the start.
    drops: broadcast::Sender<Arc<DroppedBlob>>,
    nodes: watch::Sender<()>,
    apply_starts: watch::Sender<()>,
    applied: watch::Sender<Option<LogId>>,
}

/// Effects of log entries that receivers are notified of.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// For each command, the blob that it drops. After [`Effects::confirmed`], only blobs that were really dropped.
    drops: Vec<Option<DroppedBlob>>,
    /// Whether a node was added, changed or removed.
    changes_nodes: bool,
}

impl Effects {
    /// Effects that the commands of `batch` may have.
    pub(super) fn possible(batch: &Batch) -> Self {
        let dropped = |command: &Command| match command {
            Command::DropBlob { digest, generation } => Some((*digest, *generation)),
            _ => None,
        };
        let changes_nodes = |command: &Command| match command {
            Command::Node(command) => {
                matches!(**command, NodeCommand::Add(_) | NodeCommand::Update(_) | NodeCommand::Remove { .. })
            }
            _ => false,
        };
        let commands = || batch.commands.iter().map(without_author);
        Self { drops: commands().map(dropped).collect(), changes_nodes: commands().any(changes_nodes) }
    }

    /// Keeps only the effects that took place, as the responses show.
    pub(super) fn confirmed(mut self, responses: &[Response]) -> Self {
        for (drop, response) in self.drops.iter_mut().zip(responses) {
            drop.take_if(|_| *response != Response::Dropped);
        }
        self
    }

    pub(super) fn extend(&mut self, later: Self) {
        self.drops.extend(later.drops.into_iter().filter(Option::is_some));
        self.changes_nodes |= later.changes_nodes;
    }
}

fn without_author(command: &Command) -> &Command {
    match command {
        Command::Authored(authored) => without_author(&authored.command),
        _ => command,
    }
}

impl ApplyNotifier {
    /// `applied`: the last entry of the current state.
    pub(super) fn new(applied: Option<LogId>) -> Self {
        Self {
            drops: broadcast::channel(DROP_CHANNEL_CAPACITY).0,
            nodes: watch::Sender::default(),
            apply_starts: watch::Sender::default(),
            applied: watch::Sender::new(applied),
        }
    }

    /// Notifies receivers that committed entries are about to be applied.
    pub(super) fn notify_start(&self) {
        self.apply_starts.send_replace(());
    }

    /// Notifies receivers that the state has the entries up to `applied`.
    pub(super) fn notify(&self, applied: Option<LogId>, effects: Effects) {
        for blob in effects.drops.into_iter().flatten() {
            // Fails if there is no receiver.
            let _ = self.drops.send(Arc::new(blob));
        }
        if effects.changes_nodes {
            self.nodes.send_replace(());
        }
        self.applied.send_if_modified(|current| {
            let is_later = applied > *current;
            *current = applied.max(*current);
            is_later
        });
    }

    /// Notifies receivers that a snapshot, whose last entry is `applied`, replaced the whole state.
    pub(super) fn notify_replaced(&self, applied: Option<LogId>) {
        self.notify(applied, Effects { drops: Vec::new(), changes_nodes: true });
    }

    /// Blobs that are dropped from now on.
    pub(crate) fn dropped_blobs(&self) -> broadcast::Receiver<Arc<DroppedBlob>> {
        self.drops.subscribe()
    }

    /// Changes whenever a node is added, changed or removed.
    pub(crate) fn node_changes(&self) -> watch::Receiver<()> {
        self.nodes.subscribe()
    }

    /// Changes whenever committed entries begin to be applied.
    pub(crate) fn apply_starts(&self) -> watch::Receiver<()> {
        self.apply_starts.subscribe()
    }

    pub(crate) fn applied(&self) -> watch::Receiver<Option<LogId>> {
        self.applied.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use cluster_core::command::node::Removal;
    use proto::digest::Algorithm;
    use proto::identity::NodeId;

    use super::*;

    #[test]
    fn effects_of_a_command_do_not_depend_on_its_author() {
        let node = NodeId::new(1).unwrap();
        let blob = (Digest::of(Algorithm::Sha256, b"blob"), UploadId::new(node, 7));
        let drop_blob = Command::DropBlob { digest: blob.0, generation: blob.1 };
        let remove_node = Command::Node(Box::new(NodeCommand::Remove { node, removal: Removal::Forced }));
        let revoke_token = Command::Node(Box::new(NodeCommand::RevokeToken { token: [1; 16] }));
        let effects = |command| {
            let effects = Effects::possible(&Batch { time_ms: 1, commands: vec![command] });
            (effects.drops, effects.changes_nodes)
        };
        for (command, expected) in [
            (drop_blob, (vec![Some(blob)], false)),
            (remove_node, (vec![None], true)),
            (revoke_token, (vec![None], false)),
        ] {
            assert_eq!(effects(command.clone()), expected);
            assert_eq!(effects(command.with_author("root")), expected);
        }
    }
}
