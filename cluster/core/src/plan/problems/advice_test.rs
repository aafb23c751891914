//! Tests that advice fits the place at which it is read, and the thing that it is about.

use proto::identity::NodeId;

use super::*;
use crate::node_report::{DiskReport, NodeReport};
use crate::record::{NodeKind, NodeState, Owner, Redacted, RobotTokenRecord};

const NOW_MS: u64 = 1_767_225_600_000;

/// Returns the problems that a node with this report sees.
fn seen_by(kind: NodeKind, report: NodeReport) -> Vec<Problem> {
    let node = ObservedNode {
        node: NodeId::new(1).unwrap(),
        kind,
        state: NodeState::Active,
        is_voter: kind == NodeKind::Full,
        addresses: Vec::new(),
        release: "1.0.0".to_owned(),
        newest_level: 9,
        capacity_bytes: 1000,
        silent_since_ms: None,
        report,
    };
    let is_observed_by_edge = kind == NodeKind::Edge;
    find_problems(&ClusterFacts {
        has_quorum: true,
        is_observed_by_edge,
        nodes: vec![node],
        ..Default::default()
    })
}

#[test]
fn an_edge_refers_to_a_full_node_and_collects_no_garbage() {
    let disk = Some(DiskReport { free_bytes: 1, full_ms: None, usage: None });
    let report = NodeReport { disk, exhausted_file_limit: Some(1024), ..NodeReport::default() };
    let advice = |kind| {
        let problems = seen_by(kind, report.clone()).into_iter();
        Vec::from_iter(
            problems.map(|problem| (problem.remedy.ends_with("(at a full node):"), problem.command)),
        )
    };
    let on_its_machine = (false, "systemctl edit shoal".to_owned());
    assert_eq!(advice(NodeKind::Full), [on_its_machine.clone(), (false, "shoal gc run --now".to_owned())]);
    assert_eq!(advice(NodeKind::Edge), [on_its_machine, (true, "shoal prefetch list".to_owned())]);
}

#[test]
fn a_token_that_no_team_would_take_is_to_be_replaced() {
    let token = RobotTokenRecord {
        personal: None,
        is_replaced: false,
        team: None,
        owner: Owner::User("000000000001".parse().unwrap(), "alice".parse().unwrap()),
        name: "ci".to_owned(),
        secret_hash: Redacted([0; 32]),
        policy: None,
        expires_ms: None,
        created_ms: 0,
    };
    let robots = Vec::from_iter(ExpiringRobot::of([1; 16], token, Some(NOW_MS), NOW_MS));
    let problem = &robot::robot_problems(&robots, NOW_MS)[0];
    assert!(problem.remedy.contains("sign in") && problem.command.contains("robot revoke"), "{problem:?}");
}
