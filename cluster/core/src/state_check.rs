//! Decides when nodes hash their states, which keys they hash, and what follows from different hashes.
//!
//! Some log entries are *checkpoints*. Every full node hashes its state as it was directly after such an entry. The
//! entry and the state decide whether it is one, so that nodes choose the same ones without a command of its own.

use std::collections::{BTreeMap, BTreeSet};

use proto::identity::NodeId;

use crate::command::{Batch, Command, NodeCommand};
use crate::record::NodeKind;
use crate::state::{self, StateResult};
use crate::view::{View, Visit};

/// Version of the hash. Raise it with each change of the hashed keys: only equal versions are compared.
pub const HASH_VERSION: u32 = 1;
/// Log time between two regular checkpoints.
const INTERVAL_MS: u64 = 5 * 60 * 1000;
/// First bytes of the keys that are hashed with their values: nodes, blobs, repositories, tags, links, scans, documents
/// and principals. See the table in [`crate::key`].
///
/// Events, counters, jobs and the records of images are left out. Releases keep different details in some of them, so
/// these can differ without harm in a cluster that went back a release.
const HASHED_KINDS: &[u8] = b"cpknjbhrtTflLsdDaUGRPgKASOx";
/// First bytes of the keys that are hashed without their values: manifests, also those in the trash. The digest in the
/// key stands for the content.
const HASHED_KEY_KINDS: &[u8] = b"mZ";

pub type StateHash = [u8; 32];

/// Whether the entry with `batch`, which is about to be applied to `view`, is a checkpoint: the first one in an interval
/// of log time, or one that registers a start of a full node, whose disk may have changed while it was down.
///
/// # Errors
/// The state could not be read.
pub fn is_checkpoint<V: View>(view: &V, batch: &Batch) -> StateResult<bool, V> {
    for command in &batch.commands {
        if let Command::Node(command) = command
            && let NodeCommand::Update(update) = &**command
            && state::node::node(view, update.node)?.is_some_and(|record| record.kind == NodeKind::Full)
        {
            return Ok(true);
        }
    }
    Ok(batch.time_ms / INTERVAL_MS > state::log_time(view)? / INTERVAL_MS)
}

/// Calls `visit` for each pair that is hashed. A break only ends the current kind of keys.
///
/// # Errors
/// The state could not be read.
pub fn scan_hashed<V: View>(view: &V, visit: &mut Visit<'_>) -> Result<(), V::Error> {
    for &kind in HASHED_KINDS {
        view.scan(&[kind], &[kind + 1], visit)?;
    }
    for &kind in HASHED_KEY_KINDS {
        view.scan_keys(&[kind], &[kind + 1], &mut |key| visit(key, &[]))?;
    }
    Ok(())
}

/// Result of comparing the hash of one node with those of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    MatchesMajority,
    /// A majority of the voters shares another hash, so the state of this node is the wrong one.
    DiffersFromMajority,
    /// No hash has a majority so far.
    MatchesLeader,
    /// No hash has a majority so far, so either state may be the wrong one.
    DiffersFromLeader,
    /// Neither a majority nor the leader has a hash of this checkpoint.
    Unknown,
}

/// Compares the hash `own` with the known `hashes` of the same checkpoint, which include it.
pub fn compare(
    own: StateHash,
    hashes: &BTreeMap<NodeId, StateHash>,
    voters: &BTreeSet<NodeId>,
    leader: Option<NodeId>,
) -> Comparison {
    let votes = |hash: &StateHash| voters.iter().filter(|voter| hashes.get(voter) == Some(hash)).count();
    let of_majority = hashes.values().find(|hash| 2 * votes(hash) > voters.len());
    match (of_majority, leader.and_then(|leader| hashes.get(&leader))) {
        (Some(hash), _) if *hash == own => Comparison::MatchesMajority,
        (Some(_), _) => Comparison::DiffersFromMajority,
        (None, Some(hash)) if *hash == own => Comparison::MatchesLeader,
        (None, Some(_)) => Comparison::DiffersFromLeader,
        (None, None) => Comparison::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::Comparison::*;
    use super::*;
    use crate::view::MemoryView;

    #[test]
    fn only_a_majority_of_the_voters_proves_a_state_wrong() {
        let node = |number: u64| NodeId::new(number).unwrap();
        // Nodes 1 to 3 vote, and node 1 leads. `-`: the node has no hash.
        let rows = [
            ("aaa", 2, MatchesMajority),
            ("aba", 2, DiffersFromMajority),
            ("baa", 1, DiffersFromMajority),
            ("baa", 2, MatchesMajority),
            ("aa-b", 4, DiffersFromMajority),
            ("ab-", 1, MatchesLeader),
            ("ab-", 2, DiffersFromLeader),
            ("ab-aa", 2, DiffersFromLeader),
            ("abc", 3, DiffersFromLeader),
            ("-ab", 2, Unknown),
        ];
        for (letters, own, expected) in rows {
            let known = (1..).zip(letters.bytes()).filter(|(_, letter)| *letter != b'-');
            let hashes: BTreeMap<_, _> = known.map(|(number, letter)| (node(number), [letter; 32])).collect();
            let found = compare(hashes[&node(own)], &hashes, &[1, 2, 3].map(node).into(), Some(node(1)));
            assert_eq!(found, expected, "node {own} of {letters}");
        }
    }

    #[test]
    fn the_first_entry_of_each_interval_is_a_checkpoint() {
        let mut view = MemoryView::default();
        let times = [INTERVAL_MS, INTERVAL_MS + 1, 0, 2 * INTERVAL_MS - 1, 2 * INTERVAL_MS];
        let found = times.map(|time_ms| {
            let batch = Batch { time_ms, commands: Vec::new() };
            let found = is_checkpoint(&view, &batch).unwrap();
            state::apply(&mut view, 1, batch).unwrap();
            found
        });
        assert_eq!(found, [true, false, false, false, true]);
    }
}
