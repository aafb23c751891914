//! Checks the invariants of section 6 of `specs/consistency.md`, one in each file.
//!
//! Some are tested elsewhere: I10, I11 and the bytes of I14 in `node/blobs` and in the tests with real faults, because
//! the simulation has no blob contents. I20 and I23 concern edges and policies, which are not simulated.

pub(crate) mod acked_writes_stay;
pub(crate) mod bytes_are_reclaimed;
pub(crate) mod copies_are_there;
pub(crate) mod drop_once;
pub(crate) mod equal_states;
pub(crate) mod leader_has_committed;
pub(crate) mod lease_holds;
pub(crate) mod liveness;
pub(crate) mod no_early_unlink;
pub(crate) mod no_second_sync;
pub(crate) mod no_silent_divergence;
pub(crate) mod nothing_falls;
pub(crate) mod one_entry_per_index;
pub(crate) mod one_leader_per_term;
pub(crate) mod records_agree;
pub(crate) mod refused_has_no_effect;
pub(crate) mod registers;
pub(crate) mod time_follows_majority;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::{Metadata, Role, Status};
use cluster_core::view::View;
use prost::Message;
use proto::wire::raft::LogId;

use super::client::SharedHistory;
use super::world::SimulatedCluster;

/// State of one node at one time.
pub(crate) struct NodeSnapshot {
    pub(crate) node: u64,
    pub(crate) life: u64,
    pub(crate) status: Status,
    pub(crate) metadata: Metadata,
    /// The last applied entry.
    pub(crate) applied: LogId,
    /// Hash of all keys and values in the state.
    pub(crate) hash: [u8; 32],
    /// Whether the state has changed since the last check.
    pub(crate) is_new: bool,
}

/// The invariants that are checked during the whole run.
#[derive(Default)]
pub(crate) struct Invariants {
    leaders: one_leader_per_term::OneLeaderPerTerm,
    entries: one_entry_per_index::OneEntryPerIndex,
    committed: leader_has_committed::LeaderHasCommitted,
    pub(crate) falls: nothing_falls::NothingFalls,
    states: equal_states::EqualStates,
    last: BTreeMap<u64, LogId>,
    hashes: BTreeMap<u64, [u8; 32]>,
}

impl Invariants {
    /// Checks every running node.
    pub(crate) fn check(&mut self, world: &Arc<SimulatedCluster>, known: &SharedHistory) {
        if *world.may_diverge.lock() {
            return;
        }
        no_silent_divergence::check_no_alarm(world);
        let mut most: Option<NodeSnapshot> = None;
        for node in world.up() {
            let Some(seen) = self.snapshot(world, node) else { continue };
            self.leaders.check(world, &seen);
            self.entries.check(world, &seen);
            self.committed.check(world, &seen);
            self.falls.check(world, &seen);
            self.states.check(world, &seen);
            if most.as_ref().is_none_or(|most| most.applied.index < seen.applied.index) {
                most = Some(seen);
            }
        }
        no_second_sync::check(world);
        let reached = *world.reached.lock();
        if let Some(most) = most.filter(|most| most.applied.index >= reached)
            && let Ok(reader) = most.metadata.read_local()
        {
            copies_are_there::check(world, &reader);
            if most.is_new {
                records_agree::check(world, known, &reader);
                refused_has_no_effect::check(world, known, &reader);
                lease_holds::check(world, known, &reader);
            }
        }
    }

    /// Returns the highest index that any node has applied.
    pub(crate) fn applied(&self) -> u64 {
        self.entries.last()
    }

    fn snapshot(&mut self, world: &Arc<SimulatedCluster>, node: u64) -> Option<NodeSnapshot> {
        let (life, metadata) = world.life_of(node)?;
        let status = metadata.status();
        let reader = metadata.read_local().ok()?;
        let applied = reader.get(b"\0applied").ok()?.and_then(|value| LogId::decode(value.get(1..)?).ok())?;
        let is_new = self.last.insert(node, applied) != Some(applied);
        if is_new {
            self.hashes.insert(node, equal_states::hash(&reader)?);
        }
        let hash = self.hashes.get(&node).copied()?;
        world.add_to_trace(&[6, node, status.term, applied.index, u64::from(status.role == Role::Leader)]);
        Some(NodeSnapshot { node, life, status, metadata, applied, hash, is_new })
    }
}
