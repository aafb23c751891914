//! Report of this node about itself, which other nodes get with its status.

use cluster_core::node_report::{
    CertificateReport, DiskReport, MAX_FETCHES, MAX_PROBED_NODES, MAX_REFUSED_LOGINS, MAX_STUCK_TAGS,
    NetworkReport, NodeReport, RefusedLogin, RunningFetch,
};
use proto::deltas::{DeltaBytes, DeltaSavings};
use proto::digest::Digest;
use proto::disk_usage::DiskUsage;
use proto::identity::NodeId;
use proto::reachability::{Reachability, TransportState};
use proto::wire::raft as wire;

use super::Metadata;

impl Metadata {
    pub fn own_report(&self) -> NodeReport {
        self.inner.own_report.lock().clone()
    }

    /// Replaces the report that other nodes get with [`Metadata::member_statuses`].
    pub fn set_report(&self, report: NodeReport) {
        *self.inner.own_report.lock() = report;
    }
}

pub(super) fn to_wire(report: NodeReport) -> wire::NodeReport {
    let NodeReport {
        disk,
        certificate,
        certificate_failure,
        clock_seconds_ahead,
        fetches,
        deltas,
        network,
        exhausted_file_limit,
        differs_from_leader,
        cannot_store,
        cannot_append,
        bucket_failure,
        is_bucket_full,
        crowded_cache,
        stuck_tags,
        refused_logins,
    } = report;
    let usage = |DiskUsage { used_bytes, available_bytes }| wire::DiskUsage { used_bytes, available_bytes };
    let fetch = |fetch: RunningFetch| wire::RunningFetch {
        digest: fetch.digest.to_bytes(),
        size_bytes: fetch.size_bytes,
        received_bytes: fetch.received_bytes,
        from: fetch.from.into_iter().map(NodeId::get).collect(),
    };
    let delta = |DeltaBytes { delta_bytes, layer_bytes }| wire::DeltaBytes { delta_bytes, layer_bytes };
    wire::NodeReport {
        disk: disk.map(|disk| wire::DiskReport {
            free_bytes: disk.free_bytes,
            full_ms: disk.full_ms,
            usage: disk.usage.map(usage),
        }),
        certificate: certificate.map(|CertificateReport { expires_ms, lacks_issuer }| {
            wire::CertificateReport { expires_ms, lacks_issuer }
        }),
        certificate_failure,
        clock_seconds_ahead,
        fetches: fetches.into_iter().map(fetch).collect(),
        deltas_received: Some(delta(deltas.received)),
        deltas_sent: Some(delta(deltas.sent)),
        reached: network.reached.into_iter().map(NodeId::get).collect(),
        network_faults: network.faults.into_iter().map(fault_to_wire).collect(),
        exhausted_file_limit,
        differs_from_leader,
        cannot_store,
        cannot_append,
        bucket_failure,
        is_bucket_full,
        crowded_cache,
        stuck_tags: stuck_tags
            .into_iter()
            .map(|(registry, image)| wire::StuckTag { registry, image })
            .collect(),
        refused_logins: refused_logins
            .into_iter()
            .map(|RefusedLogin { is_provider, owner, name, reason }| wire::RefusedLogin {
                is_provider,
                owner,
                name,
                reason,
            })
            .collect(),
    }
}

/// Returns the report of another node, without invalid entries.
pub(super) fn from_wire(report: wire::NodeReport) -> NodeReport {
    let wire::NodeReport {
        disk,
        certificate,
        certificate_failure,
        clock_seconds_ahead,
        fetches,
        deltas_received,
        deltas_sent,
        reached,
        network_faults,
        exhausted_file_limit,
        differs_from_leader,
        cannot_store,
        cannot_append,
        bucket_failure,
        is_bucket_full,
        crowded_cache,
        stuck_tags,
        refused_logins,
    } = report;
    let usage = |wire::DiskUsage { used_bytes, available_bytes }| DiskUsage { used_bytes, available_bytes };
    let [received, sent] = [deltas_received, deltas_sent].map(|bytes| {
        let wire::DeltaBytes { delta_bytes, layer_bytes } = bytes.unwrap_or_default();
        DeltaBytes { delta_bytes, layer_bytes }
    });
    NodeReport {
        disk: disk.map(|disk| DiskReport {
            free_bytes: disk.free_bytes,
            full_ms: disk.full_ms,
            usage: disk.usage.map(usage),
        }),
        certificate: certificate.map(|wire::CertificateReport { expires_ms, lacks_issuer }| {
            CertificateReport { expires_ms, lacks_issuer }
        }),
        certificate_failure,
        clock_seconds_ahead,
        fetches: fetches.into_iter().take(MAX_FETCHES).filter_map(fetch_from_wire).collect(),
        deltas: DeltaSavings { received, sent },
        network: NetworkReport {
            reached: reached.into_iter().take(MAX_PROBED_NODES).filter_map(NodeId::new).collect(),
            faults: network_faults.into_iter().take(MAX_PROBED_NODES).filter_map(fault_from_wire).collect(),
        },
        exhausted_file_limit,
        differs_from_leader,
        cannot_store,
        cannot_append,
        bucket_failure,
        is_bucket_full,
        crowded_cache,
        stuck_tags: stuck_tags
            .into_iter()
            .take(MAX_STUCK_TAGS)
            .map(|tag| (tag.registry, tag.image))
            .collect(),
        refused_logins: refused_logins
            .into_iter()
            .take(MAX_REFUSED_LOGINS)
            .map(|wire::RefusedLogin { is_provider, owner, name, reason }| RefusedLogin {
                is_provider,
                owner,
                name,
                reason,
            })
            .collect(),
    }
}

fn fetch_from_wire(fetch: wire::RunningFetch) -> Option<RunningFetch> {
    Some(RunningFetch {
        digest: Digest::from_bytes(&fetch.digest)?,
        size_bytes: fetch.size_bytes,
        received_bytes: fetch.received_bytes,
        from: fetch.from.into_iter().filter_map(NodeId::new).collect(),
    })
}

fn fault_to_wire((node, fault): (NodeId, Reachability)) -> wire::NetworkFault {
    let [udp, tcp] = [fault.udp, fault.tcp].map(|state| match state {
        TransportState::Works => wire::TransportState::Works,
        TransportState::DropsLargePackets => wire::TransportState::DropsLargePackets,
        TransportState::Silent => wire::TransportState::Silent,
    });
    wire::NetworkFault { node: node.get(), udp: udp.into(), tcp: tcp.into() }
}

fn fault_from_wire(fault: wire::NetworkFault) -> Option<(NodeId, Reachability)> {
    let [udp, tcp] = [fault.udp(), fault.tcp()].map(|state| match state {
        wire::TransportState::Works => TransportState::Works,
        wire::TransportState::DropsLargePackets => TransportState::DropsLargePackets,
        wire::TransportState::Silent => TransportState::Silent,
    });
    let reachability = Reachability { udp, tcp };
    reachability.has_fault().then_some((NodeId::new(fault.node)?, reachability))
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;

    use super::*;

    #[test]
    fn a_report_arrives_as_it_was_sent() {
        let other = NodeId::new(7).unwrap();
        let fault = Reachability { udp: TransportState::Silent, tcp: TransportState::DropsLargePackets };
        let report = NodeReport {
            cannot_store: true,
            cannot_append: true,
            bucket_failure: Some("full".to_owned()),
            is_bucket_full: true,
            crowded_cache: Some("hub/app".to_owned()),
            stuck_tags: vec![("000000000001/home".to_owned(), "hub/app:v1".to_owned())],
            refused_logins: vec![RefusedLogin {
                is_provider: true,
                owner: "000000000001".to_owned(),
                name: "company".to_owned(),
                reason: "invalid_client".to_owned(),
            }],
            network: NetworkReport { reached: [other].into(), faults: [(other, fault)].into() },
            exhausted_file_limit: Some(8),
            deltas: DeltaSavings {
                received: DeltaBytes { delta_bytes: 10, layer_bytes: 11 },
                sent: DeltaBytes { delta_bytes: 12, layer_bytes: 13 },
            },
            differs_from_leader: true,
            disk: Some(DiskReport { free_bytes: 1, full_ms: Some(2), usage: DiskUsage::from_free(9, 1) }),
            certificate: Some(CertificateReport { expires_ms: 3, lacks_issuer: true }),
            certificate_failure: Some("refused".to_owned()),
            clock_seconds_ahead: Some(-4),
            fetches: vec![RunningFetch {
                digest: Digest::of(Algorithm::Sha256, b"layer"),
                size_bytes: 5,
                received_bytes: 4,
                from: vec![NodeId::new(6).unwrap()],
            }],
        };
        assert_eq!(from_wire(to_wire(report.clone())), report);
        assert_eq!(from_wire(to_wire(NodeReport::default())), NodeReport::default());
    }
}
