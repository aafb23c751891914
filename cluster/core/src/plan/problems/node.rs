//! Problems of single nodes.

use proto::disk_usage::DiskUsage;

use super::facts::{ClusterFacts, ObservedNode};
use super::problem::{Problem, ProblemKind, format_minute};
use crate::node_report::{CertificateReport, DiskReport};
use crate::record::{NodeKind, NodeState, REPLICAS};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
pub(super) const EMPTY_TRASH: &str = "shoal gc run --empty-trash";
/// Used share of a disk, in percent, above which it is a problem.
const MAX_DISK_PERCENT: u64 = 85;
/// Maximum time ahead for which a full disk is forecast. The growth of one day says little about later times.
const MAX_FORECAST_MS: u64 = 90 * DAY_MS;
/// Largest tolerated difference between the clocks of two nodes.
pub(super) const MAX_CLOCK_DIFFERENCE_SECONDS: u64 = crate::majority_time::MAX_DIFFERENCE_MS / 1000;
/// A certificate that expires within this time is a problem. Tools renew certificates weeks before they expire.
pub(super) const CERTIFICATE_WARNING_MS: u64 = 5 * DAY_MS;

/// Returns the problems of one node.
pub(super) fn node_problems(node: &ObservedNode, facts: &ClusterFacts) -> Vec<Problem> {
    let now_ms = facts.now_ms;
    let problems = [
        node_away(node, facts),
        different_metadata(node),
        too_many_open_files(node),
        disk_filling(node, now_ms, facts.trash_bytes),
        clock_apart(node, facts),
    ];
    let certificate = node.report.certificate;
    let certificate = certificate.into_iter().flat_map(|certificate| {
        [certificate_expires(node, certificate, now_ms), certificate_incomplete(node, certificate)]
    });
    problems.into_iter().chain(certificate).flatten().collect()
}

fn node_away(node: &ObservedNode, facts: &ClusterFacts) -> Option<Problem> {
    // If another node answers at its address, it is not only slow.
    let is_successor =
        |other: &ObservedNode| other.silent_since_ms.is_none() && other.addresses == node.addresses;
    let is_gone = node.silent_since_ms.is_some() && facts.nodes.iter().any(is_successor);
    // Edges have one problem together.
    if node.kind == NodeKind::Edge || !(is_gone || node.is_away(facts.now_ms)) || facts.is_blocked(node.node)
    {
        return None;
    }
    let id = node.node;
    let is_present = |other: &&ObservedNode| other.kind == NodeKind::Full && !other.is_away(facts.now_ms);
    let effect = match node.state {
        _ if facts.nodes.iter().filter(is_present).count() < REPLICAS as usize => {
            "Images have one copy less until it is back or replaced: no other node can take its copies."
        }
        NodeState::Lost => "Its copies are made on other nodes.",
        NodeState::Active | NodeState::Draining => "After 10 minutes, its copies are made on other nodes.",
    };
    let (remedy, command) = match node.state {
        NodeState::Lost => (
            "Otherwise start it on its machine. Or if it is gone for good, remove it:",
            format!("shoal node remove {id}"),
        ),
        NodeState::Active | NodeState::Draining => {
            ("Otherwise start it, on its machine:", "systemctl start shoal".to_owned())
        }
    };
    Some(Problem {
        kind: ProblemKind::NodeAway,
        subject: Some(id.to_string()),
        since_ms: node.silent_since_ms,
        summary: format!("node {id} does not respond"),
        effect: effect.to_owned(),
        remedy: format!("If it runs, let UDP and TCP pass to {}. {remedy}", node.address_list()),
        command,
    })
}

fn different_metadata(node: &ObservedNode) -> Option<Problem> {
    node.report.differs_from_leader.then(|| Problem {
        kind: ProblemKind::DifferentMetadata,
        subject: Some(node.node.to_string()),
        since_ms: None,
        summary: format!("node {} has other metadata than the leader", node.node),
        effect: "It is not ready for clients. Either of the two may be wrong.".to_owned(),
        remedy: "Start all voters, so that a majority decides. If all of them run, replace this node. They are listed by:".to_owned(),
        command: "shoal node list".to_owned(),
    })
}

fn too_many_open_files(node: &ObservedNode) -> Option<Problem> {
    let limit = node.report.exhausted_file_limit?;
    Some(Problem {
        kind: ProblemKind::TooManyOpenFiles,
        subject: Some(node.node.to_string()),
        since_ms: None,
        summary: format!("node {} runs out of file descriptors: its limit is {limit} open files", node.node),
        effect: "At the limit, it accepts no connections, and pushes and pulls fail.".to_owned(),
        remedy:
            "Raise LimitNOFILE (for a container, --ulimit nofile), then restart the node. On its machine:"
                .to_owned(),
        command: "systemctl edit shoal".to_owned(),
    })
}

/// Returns how full a disk is in percent, if that is a problem.
pub(super) fn filling_percent(disk: DiskReport, capacity_bytes: u64, now_ms: u64) -> Option<u64> {
    let usage = disk.usage.or_else(|| DiskUsage::from_free(capacity_bytes, disk.free_bytes))?;
    let percent = usage.percent();
    // Cached copies may fill the disk: they make way for uploads.
    let without_cache = DiskUsage::from_free(usage.usable_bytes(), disk.free_bytes)?.percent();
    let is_full_soon = disk.full_ms.is_some_and(|full_ms| full_ms.saturating_sub(now_ms) < DAY_MS);
    (percent.min(without_cache) > MAX_DISK_PERCENT || is_full_soon).then_some(percent)
}

fn disk_filling(node: &ObservedNode, now_ms: u64, trash_bytes: u64) -> Option<Problem> {
    let disk = node.report.disk?;
    let percent = filling_percent(disk, node.capacity_bytes, now_ms)?;
    let is_near = |full_ms: &u64| full_ms.saturating_sub(now_ms) < MAX_FORECAST_MS;
    let forecast = disk.full_ms.filter(is_near).filter(|_| disk.free_bytes > 0);
    let forecast = forecast.map(|full_ms| {
        format!(", and full on {} at the rate of today", format_minute(full_ms - full_ms % (DAY_MS / 24)))
    });
    let of_trash = format!(
        "Let another node join (`shoal join-token create`), or free the {} in the trash, which cannot be restored then:",
        proto::size::format(trash_bytes)
    );
    let (remedy, command) = match node.kind {
        NodeKind::Full if trash_bytes > 0 => (of_trash.as_str(), EMPTY_TRASH),
        NodeKind::Full => (
            "Let another node join (`shoal join-token create`), or free the space of deleted images:",
            "shoal gc run --now",
        ),
        NodeKind::Edge => {
            ("Free space on its machine, or prefetch less. To list the rules:", "shoal prefetch list")
        }
    };
    Some(Problem {
        kind: ProblemKind::DiskFilling,
        subject: Some(node.node.to_string()),
        since_ms: None,
        summary: format!(
            "the disk of node {} is {percent} % full{}",
            node.node,
            forecast.unwrap_or_default()
        ),
        effect: "Once it is full, the node stores no images and follows no changes, such as revoked logins. A voter then counts as failed.".to_owned(),
        remedy: remedy.to_owned(),
        command: command.to_owned(),
    })
}

/// Compares a clock with those of the other nodes. It is a problem if it differs from most of them. If there are only
/// two clocks and they differ, both nodes have the problem, because nothing shows which clock is wrong.
fn clock_apart(node: &ObservedNode, facts: &ClusterFacts) -> Option<Problem> {
    let ahead = node.report.clock_seconds_ahead?;
    let others = facts.nodes.iter().filter(|other| other.node != node.node);
    let mut differences: Vec<i64> =
        others.filter_map(|other| Some(ahead.saturating_sub(other.report.clock_seconds_ahead?))).collect();
    differences.sort_unstable_by_key(|difference| difference.unsigned_abs());
    // At least half of the differences are as large as this one.
    let difference = *differences.get(differences.len().checked_sub(1)? / 2)?;
    let seconds = difference.unsigned_abs();
    (seconds > MAX_CLOCK_DIFFERENCE_SECONDS).then(|| Problem {
        kind: ProblemKind::ClocksApart,
        subject: Some(node.node.to_string()),
        since_ms: None,
        summary: format!(
            "the clock of node {} is {seconds} s {} those of other nodes",
            node.node,
            if difference > 0 { "ahead of" } else { "behind" }
        ),
        effect: "It may refuse signed AWS requests. If it is cut off, logins end there at wrong times."
            .to_owned(),
        remedy: "Let NTP set the clock, on the machine of this node:".to_owned(),
        command: "timedatectl set-ntp true".to_owned(),
    })
}

fn certificate_expires(node: &ObservedNode, certificate: CertificateReport, now_ms: u64) -> Option<Problem> {
    let CertificateReport { expires_ms, .. } = certificate;
    let warning_ms = expires_ms.saturating_sub(CERTIFICATE_WARNING_MS);
    let verb = if expires_ms <= now_ms { "expired" } else { "expires" };
    (warning_ms <= now_ms).then(|| Problem {
        kind: ProblemKind::CertificateExpires,
        subject: Some(node.node.to_string()),
        since_ms: Some(warning_ms),
        summary: format!("the certificate of node {} {verb} on {}", node.node, format_minute(expires_ms)),
        effect: "Clients refuse to connect to a node with an expired certificate.".to_owned(),
        remedy: "Replace the file of --tls-cert; the node notices it. For example, on its machine:"
            .to_owned(),
        command: "certbot renew".to_owned(),
    })
}

fn certificate_incomplete(node: &ObservedNode, certificate: CertificateReport) -> Option<Problem> {
    certificate.lacks_issuer.then(|| Problem {
        kind: ProblemKind::CertificateIncomplete,
        subject: Some(node.node.to_string()),
        since_ms: None,
        summary: format!("the certificate file of node {} lacks the certificate of its issuer", node.node),
        effect: "Clients that do not have this intermediate certificate refuse to connect.".to_owned(),
        remedy: "Add it at the end of the file of --tls-cert, also if the issuer is your root authority; the node notices it. For example:".to_owned(),
        command: "cat intermediate.pem >> cert.pem".to_owned(),
    })
}
