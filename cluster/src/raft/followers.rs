//! Progress and disk state of the other members. openraft gives the network no access to its own records.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::watch;

use crate::storage::{LogId, Vote};

/// Clones share the records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Followers(watch::Sender<Records>);

#[derive(Debug, Default)]
struct Records {
    voters: BTreeSet<u64>,
    /// Last entry that each node has confirmed, and to which leader.
    confirmed: BTreeMap<u64, (Vote, Option<LogId>)>,
    with_lost_entries: BTreeSet<u64>,
    with_low_disk: BTreeSet<u64>,
}

impl Records {
    fn has_confirmed(&self, node: u64, leader: Vote, entry: Option<LogId>) -> bool {
        self.confirmed.get(&node).is_some_and(|(vote, last)| *vote == leader && *last >= entry)
    }
}

impl Followers {
    pub(super) fn set_voters(&self, voters: BTreeSet<u64>) {
        self.0.send_modify(|records| records.voters = voters);
    }

    pub(super) fn is_voter(&self, node: u64) -> bool {
        self.0.borrow().voters.contains(&node)
    }

    pub(super) fn record_confirmed(&self, node: u64, leader: Vote, entry: Option<LogId>) {
        self.0.send_modify(|records| {
            if records.confirmed.get(&node) < Some(&(leader, entry)) {
                records.confirmed.insert(node, (leader, entry));
            }
        });
    }

    pub(super) fn has_confirmed(&self, node: u64, leader: Vote, entry: Option<LogId>) -> bool {
        self.0.borrow().has_confirmed(node, leader, entry)
    }

    pub(super) async fn wait_until_confirmed(&self, node: u64, leader: Vote, entry: Option<LogId>) {
        // Cannot fail, since `self` is a sender.
        let _ = self.0.subscribe().wait_for(|records| records.has_confirmed(node, leader, entry)).await;
    }

    pub(super) fn record_lost_entries(&self, node: u64) {
        self.0.send_modify(|records| _ = records.with_lost_entries.insert(node));
    }

    pub(super) fn with_lost_entries(&self) -> BTreeSet<u64> {
        self.0.borrow().with_lost_entries.clone()
    }

    pub(super) fn forget_progress(&self, node: u64) {
        self.0.send_modify(|records| {
            records.confirmed.remove(&node);
            records.with_lost_entries.remove(&node);
        });
    }

    pub(super) fn record_disk(&self, node: u64, is_low: bool) {
        self.0.send_if_modified(|Records { with_low_disk, .. }| {
            if is_low { with_low_disk.insert(node) } else { with_low_disk.remove(&node) }
        });
    }

    pub(crate) fn has_low_disk(&self, node: u64) -> bool {
        self.0.borrow().with_low_disk.contains(&node)
    }
}
