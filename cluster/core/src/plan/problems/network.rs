//! Problems of the network between two nodes that both run.

use std::collections::{BTreeMap, BTreeSet};

use proto::identity::HostPort;
use proto::reachability::{Reachability, TransportState};

use super::facts::{ClusterFacts, ObservedNode};
use super::problem::{Problem, ProblemKind};

/// Maximum number of pairs that are named: all those of ten nodes. One firewall rule can affect every pair.
const MAX_PAIRS: usize = 45;

/// Returns one problem for each pair of nodes, also if both of them report the fault.
pub(super) fn network_problems(facts: &ClusterFacts) -> Vec<Problem> {
    let mut pairs = BTreeMap::new();
    for from in facts.nodes.iter().filter(|node| !node.report.network.faults.is_empty()) {
        for to in &facts.nodes {
            let Some(fault) = from.report.network.faults.get(&to.node) else { continue };
            if fault.responds() || is_cut_off(from, to, facts) {
                let pair = if from.node < to.node { [from, to] } else { [to, from] };
                pairs.entry(pair.map(|node| node.node)).or_insert((pair, *fault));
            }
        }
    }
    let mut pairs: Vec<_> = pairs.into_values().collect();
    pairs.sort_by_key(|(_, fault)| fault.is_usable());
    pairs.into_iter().take(MAX_PAIRS).map(|(pair, fault)| network_blocked(pair, fault)).collect()
}

/// Whether the network is the reason why `to` is silent for `from`.
fn is_cut_off(from: &ObservedNode, to: &ObservedNode, facts: &ClusterFacts) -> bool {
    match to.silent_since_ms {
        // It must report the fault too, because it may only just have started.
        None => to.report.network.faults.contains_key(&from.node),
        Some(_) => facts.is_blocked(to.node),
    }
}

fn network_blocked(pair: [&ObservedNode; 2], fault: Reachability) -> Problem {
    let transports = [("UDP", fault.udp), ("TCP", fault.tcp)];
    let symptoms = transports.iter().filter_map(|(name, state)| match state {
        TransportState::Works => None,
        TransportState::DropsLargePackets => Some(format!("large {name} packets are dropped")),
        TransportState::Silent => Some(format!("{name} is blocked")),
    });
    let symptoms = symptoms.collect::<Vec<_>>().join(" and ");
    let [one, other] = pair.map(|node| format!("node {} ({})", node.node, node.address_list()));
    let effect = match transports.iter().find(|(_, state)| *state == TransportState::Works) {
        Some((name, _)) => {
            format!("They send everything over {name}. That is slower, and heartbeats can wait behind blobs.")
        }
        None => "They cannot exchange blobs. Pushes and pulls that need both nodes fail.".to_owned(),
    };
    let ports: BTreeSet<u16> = pair.iter().flat_map(|node| &node.addresses).map(HostPort::port).collect();
    let ports = ports.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let blocked = transports.iter().filter(|(_, state)| *state == TransportState::Silent);
    let rules: Vec<_> =
        blocked.map(|(name, _)| format!("ufw allow {ports}/{}", name.to_lowercase())).collect();
    let (remedy, command) = if rules.is_empty() {
        (
            "Lower the MTU of both machines to that of the network between them, or let ICMP pass. For example:"
                .to_owned(),
            "ip link set eth0 mtu 1280".to_owned(),
        )
    } else {
        // A handshake has large packets too, so a wrong MTU can look like a firewall.
        let remedy = format!(
            "Open port {ports} in both directions; if it is open, check the MTU. For example, on both machines:"
        );
        (remedy, rules.join(" && "))
    };
    Problem {
        kind: ProblemKind::NetworkBlocked,
        subject: Some(format!("{},{}", pair[0].node, pair[1].node)),
        since_ms: None,
        summary: format!("{symptoms} between {one} and {other}"),
        effect,
        remedy,
        command,
    }
}
