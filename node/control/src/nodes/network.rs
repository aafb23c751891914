//! Probes the network to the full nodes, and provides the results for this node's report and its readiness.

use std::time::Duration;

use cluster_core::durability::{CopyCount, Required};
use cluster_core::node_report::NetworkReport;
use cluster_core::record::{NodeRecord, NodeState};
use cluster_core::state;
use copies::exchange::Holders;
use macros::boxed;
use peer::exchange::PeerLocality;
use peer::{PeerAddress, ProbeIntervals};
use proto::identity::NodeId;
use proto::reachability::TransportState;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use store::{RegistryError, Store};

/// Time between two checks for probes that are due.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Shortest time between two probes of a node. Longer in large clusters.
const MIN_PROBE_INTERVAL: Duration = Duration::from_secs(2);

pub struct NetworkProbe {
    store: Store,
    holders: Holders,
    known: NetworkReport,
}

impl NetworkProbe {
    pub fn new(store: Store, holders: Holders) -> Self {
        Self { store, holders, known: NetworkReport::default() }
    }
}

impl PeriodicTask for NetworkProbe {
    const NAME: &'static str = "network";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let Self { store, holders, known } = self;
        let in_doubt = store.metadata().poll_interval(MIN_PROBE_INTERVAL);
        for (node, address) in other_full_nodes(store) {
            // Between regions, bytes cost money or count against a budget, and edges are many.
            let (degraded, healthy) = if store.edge().is_some() {
                (30 * in_doubt, None)
            } else if holders.locality(node) == PeerLocality::OtherRegion {
                (5 * in_doubt, Some(150 * in_doubt))
            } else {
                (in_doubt, Some(10 * in_doubt))
            };
            holders.peers.probe_if_due(&address, ProbeIntervals { in_doubt, degraded, healthy });
        }
        let report = report(store);
        log_new_faults(store, known, &report);
        *known = report;
        Ok(())
    }
}

/// The leader logs problems too, but it gets no report from an edge or a node that is cut off.
fn log_new_faults(store: &Store, known: &NetworkReport, report: &NetworkReport) {
    for (node, fault) in &report.faults {
        if fault.responds() && known.faults.get(node) != Some(fault) {
            let address = store.copies().address_book.address(*node).map(|address| address.to_string());
            tracing::warn!(
                node.id = %node, address, udp = ?fault.udp, tcp = ?fault.tcp,
                "the network to another node is partly blocked: open its port for UDP and TCP, and check the MTU"
            );
        }
    }
}

pub(crate) fn report(store: &Store) -> NetworkReport {
    let mut report = NetworkReport::default();
    for (node, address) in other_full_nodes(store) {
        let results = store.copies().peers.probe_results(address.key());
        report.reached.extend(results.is_reached.then_some(node));
        report.faults.extend(results.confirmed.has_fault().then_some((node, results.confirmed)));
    }
    report
}

/// Whether pushes through this full node fail because its data reaches too few nodes, or not the leader.
pub(crate) fn lacks_peers(store: &Store) -> Result<bool, RegistryError> {
    let mut unusable = report(store).faults;
    unusable.retain(|_, fault| !fault.is_usable());
    if unusable.is_empty() || store.edge().is_some() {
        return Ok(false);
    }
    // A leader that is silent shows as a lack of quorum.
    let to_leader =
        store.metadata().status().leader.and_then(NodeId::new).and_then(|node| unusable.get(&node));
    if to_leader.is_some_and(|fault| fault.udp == TransportState::DropsLargePackets) {
        return Ok(true);
    }
    let (reader, this) = (store.metadata().read_local()?, store.copies().address_book.this_node());
    let own = state::node::node(&reader, this)?.filter(|own| own.state == NodeState::Active);
    let homes = state::node::home_candidates(&reader)?.into_iter();
    let others = homes.filter(|(node, _)| *node != this && !unusable.contains_key(node));
    let reachable: Vec<_> = others.map(|(_, home)| home).chain(own).collect();
    let layout = state::node::layout(&reader)?.unwrap_or_default();
    Ok(!CopyCount::of(reachable.iter().map(NodeRecord::location)).meets(Required::at_push(&layout)))
}

fn other_full_nodes(store: &Store) -> Vec<(NodeId, PeerAddress)> {
    let (book, members) = (&store.copies().address_book, store.metadata().members());
    let members = members.borrow();
    let others =
        members.members.keys().filter(|node| **node != book.this_node() && !members.edges.contains(node));
    others.filter_map(|node| Some((*node, book.address(*node)?))).collect()
}
