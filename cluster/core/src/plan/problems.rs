//! Finds the problems of a cluster, each with its beginning, its effect and the command that helps.
//!
//! `GET /api/v1/status`, `shoal status` and the web console show them. To add a kind of problem, add a field to
//! [`ClusterFacts`], a [`ProblemKind`], and a function that returns the [`Problem`].

mod abandoned;
mod bucket;
mod cache;
mod certificate;
mod cluster;
mod edges;
mod facts;
mod history;
mod login;
mod network;
mod node;
mod password;
mod prefetch;
mod problem;
mod replica_gate;
mod replication;
mod robot;
mod scanning;
mod set_aside;
mod space;
mod time;

use proto::admin::Health;

pub use bucket::bucket_failures;
pub use cache::StoppedCache;
pub use edges::{EDGE_PROBLEMS, absence_problem, first_names, release_problem, reported_problems};
pub use facts::{ClusterFacts, FailedJob, ObservedNode, ScheduledBackups};
pub use history::{ProblemChanges, ProblemHistory};
pub use problem::{Problem, ProblemKind};
pub use replica_gate::{UngatedReplica, ungated_replicas};
pub use replication::DeniedDeletions;
pub use robot::{ExpiringRobot, needs_warning};
pub use scanning::{FailedSource, ScanGate, ScanningFacts};
pub use set_aside::{IncompleteImport, SetAside};

/// Returns the verdict on a cluster with these problems: that of the worst one.
pub fn health(problems: &[Problem]) -> Health {
    problems.iter().map(|problem| problem.kind.health()).max().unwrap_or(Health::Healthy)
}

/// Returns all problems, the most urgent first.
pub fn find_problems(facts: &ClusterFacts) -> Vec<Problem> {
    let of_nodes = facts.nodes.iter().flat_map(|node| node::node_problems(node, facts));
    let mut problems: Vec<Problem> = cluster::cluster_problems(facts).into_iter().chain(of_nodes).collect();
    problems.extend(bucket::bucket_problems(facts));
    problems.extend(abandoned::abandoned_backups(facts));
    problems.extend(login::refused_logins(&facts.nodes));
    problems.extend(login::unreadable_secrets(facts.unreadable_secrets));
    problems.extend(facts.set_aside.iter().map(set_aside::set_aside));
    problems.extend(facts.incomplete_imports.iter().map(set_aside::incomplete_import));
    problems.extend(facts.denied_deletions.iter().map(replication::denied_deletions));
    problems.extend(facts.prefetches_without_nodes.iter().map(prefetch::without_nodes));
    problems.extend(facts.stopped_caches.iter().map(cache::deletions_stopped));
    problems.extend(cache::full(&facts.nodes));
    problems.extend(cache::stuck_tags(&facts.nodes));
    problems.extend(certificate::renewal_problems(&facts.nodes));
    problems.extend(network::network_problems(facts));
    problems.extend(robot::robot_problems(&facts.expiring_robots, facts.now_ms));
    problems.extend(password::password_problem(&facts.linked_passwords, facts.now_ms));
    problems.extend(space::nearly_full_quotas(&facts.quotas));
    problems.extend(edges::edge_problems(&facts.edges));
    problems.extend(time::time_ahead(facts));
    problems.extend(scanning::scanning_problems(&facts.scanning, facts.now_ms));
    problems.sort_by_key(|problem| problem.kind);
    if facts.is_observed_by_edge {
        problems.iter_mut().for_each(refer_to_full_node);
    }
    problems
}

/// An edge refuses changes, and does not see the whole cluster. Only its certificate is its own matter.
fn refer_to_full_node(problem: &mut Problem) {
    if problem.command.starts_with("shoal ") && problem.kind != ProblemKind::CertificateNotRenewed {
        problem.remedy = format!("{} (at a full node):", problem.remedy.trim_end_matches(':'));
    }
}

#[cfg(test)]
#[path = "problems/advice_test.rs"]
mod advice_tests;
#[cfg(test)]
#[path = "problems/problems_test.rs"]
mod tests;
