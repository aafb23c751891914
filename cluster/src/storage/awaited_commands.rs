//! Outcomes of the commands that this node has proposed and that are not answered yet.
//!
//! The leader's reply can get lost, especially when the leader fails. Every node applies every command, so this node
//! learns the outcome from its own log, where it recognizes the command by its id.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_core::command::Response;
use openraft::EntryPayload;
use parking_lot::Mutex;

use super::type_config::Entry;

/// Awaited commands by id, with `None` until a command is applied. Clones share the map.
#[derive(Clone, Debug, Default)]
pub(crate) struct AwaitedCommands(Arc<Mutex<BTreeMap<u64, Option<AppliedCommand>>>>);

/// A command that was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AppliedCommand {
    pub(crate) id: u64,
    /// Index of its log entry.
    pub(crate) index: u64,
    pub(crate) response: Response,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CommandOutcome {
    /// No entry with the command was applied since [`AwaitedCommands::begin`].
    NotApplied,
    Applied(AppliedCommand),
    /// The command was not awaited, or a snapshot has replaced the state. A snapshot does not say which commands it
    /// includes.
    Unknown,
}

/// Ends the wait for its commands when it is dropped.
#[derive(Debug)]
pub(crate) struct AwaitedGuard {
    commands: AwaitedCommands,
    ids: Vec<u64>,
}

impl AwaitedCommands {
    /// Awaits the commands with these ids. Must be called before they are proposed.
    pub(crate) fn begin(&self, ids: Vec<u64>) -> AwaitedGuard {
        self.0.lock().extend(ids.iter().map(|id| (*id, None)));
        AwaitedGuard { commands: self.clone(), ids }
    }

    pub(crate) fn outcome(&self, id: u64) -> CommandOutcome {
        match self.0.lock().get(&id) {
            Some(Some(applied)) => CommandOutcome::Applied(applied.clone()),
            Some(None) => CommandOutcome::NotApplied,
            None => CommandOutcome::Unknown,
        }
    }

    /// Returns the awaited commands in `entry`: the position and id of each.
    pub(super) fn find_in(&self, entry: &Entry) -> Vec<(usize, u64)> {
        let awaited = self.0.lock();
        match &entry.payload {
            EntryPayload::Normal(batch) if !awaited.is_empty() => {
                let ids = batch.command_ids().into_iter().enumerate();
                ids.filter(|(_, id)| awaited.contains_key(id)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Records commands whose effects are in the state.
    pub(super) fn record(&self, applied: Vec<AppliedCommand>) {
        let mut awaited = self.0.lock();
        for command in applied {
            // The caller may have stopped waiting.
            if let Some(outcome) = awaited.get_mut(&command.id) {
                *outcome = Some(command);
            }
        }
    }

    /// Sets the outcome of all unapplied commands to `Unknown`. Called when a snapshot replaces the state.
    pub(super) fn forget_unapplied(&self) {
        self.0.lock().retain(|_, outcome| outcome.is_some());
    }
}

impl Drop for AwaitedGuard {
    fn drop(&mut self) {
        let mut awaited = self.commands.0.lock();
        for id in &self.ids {
            awaited.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_core::command::Batch;

    use super::*;
    use crate::storage::EncodedBatch;
    use crate::storage::raft_types::{LeaderId, LogId};

    #[test]
    fn a_command_is_recognized_by_its_id_while_it_is_awaited() {
        let awaited = AwaitedCommands::default();
        let batch = Batch { time_ms: 1, commands: Vec::new() };
        let encoded = EncodedBatch::with_command_ids(batch.encode(), vec![7, 0, 9]);
        assert_eq!(
            Batch::decode(&encoded.0).unwrap(),
            batch,
            "older releases read the batch without the ids"
        );
        let log_id = LogId::new(LeaderId { term: 1, node_id: 1 }, 5);
        let entry = Entry { log_id, payload: EntryPayload::Normal(encoded) };
        assert!(awaited.find_in(&entry).is_empty());
        let guard = awaited.begin(vec![8, 9]);
        assert_eq!(awaited.find_in(&entry), vec![(2, 9)]);
        let applied = AppliedCommand { id: 9, index: 5, response: Response::Dropped };
        awaited.record(vec![applied.clone(), AppliedCommand { id: 7, ..applied.clone() }]);
        assert_eq!(awaited.outcome(9), CommandOutcome::Applied(applied.clone()));
        assert_eq!(awaited.outcome(8), CommandOutcome::NotApplied);
        assert_eq!(awaited.outcome(7), CommandOutcome::Unknown);
        awaited.forget_unapplied();
        assert_eq!(awaited.outcome(9), CommandOutcome::Applied(applied));
        assert_eq!(awaited.outcome(8), CommandOutcome::Unknown);
        drop(guard);
        assert_eq!(awaited.outcome(9), CommandOutcome::Unknown);
    }
}
