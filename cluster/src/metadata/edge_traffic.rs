//! Adds up the traffic that edges report to this node. As entries of their own, the reports of each edge would travel to
//! all other edges.

use std::collections::BTreeMap;

use cluster_core::command::Command;
use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::record::Traffic;
use parking_lot::Mutex;

use super::Metadata;

/// With this many repositories, further reports go to the log.
const MAX_REPOSITORIES: usize = 10_000;

#[derive(Default)]
pub(super) struct EdgeTraffic(Mutex<BTreeMap<Option<RepositoryId>, Traffic>>);

impl EdgeTraffic {
    /// Takes over the commands, if they are one report of traffic. Returns whether it did.
    pub(super) fn absorb(&self, commands: &[Command]) -> bool {
        let [Command::Image(command)] = commands else { return false };
        let ImageCommand::RecordTraffic(reported) = &**command else { return false };
        let mut sums = self.0.lock();
        let has_room = sums.len() + reported.len() <= MAX_REPOSITORIES;
        for (repository, traffic) in reported.iter().filter(|_| has_room) {
            *sums.entry(repository.clone()).or_default() += *traffic;
        }
        has_room
    }
}

impl Metadata {
    /// Returns the traffic that edges have reported to this node since the last call. The caller must record it.
    pub fn take_edge_traffic(&self) -> BTreeMap<Option<RepositoryId>, Traffic> {
        std::mem::take(&mut self.inner.edge_traffic.0.lock())
    }
}
