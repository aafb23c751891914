use proto::disk_usage::DiskUsage;
use proto::identity::NodeId;
use proto::reachability::{Reachability, TransportState};

use super::*;
use crate::node_report::{CertificateReport, DiskReport};
use crate::record::{NodeKind, NodeState, Owner, Redacted, RobotTokenRecord};
use crate::state::incomplete_blobs::IncompleteBlobs;
use crate::state::principal::password_expiry::LinkedPassword;

const HOUR_MS: u64 = 60 * 60 * 1000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// 2026-01-01.
const NOW_MS: u64 = 1_767_225_600_000;

fn node(id: u64) -> ObservedNode {
    ObservedNode {
        node: NodeId::new(id).unwrap(),
        kind: NodeKind::Full,
        state: NodeState::Active,
        is_voter: true,
        addresses: vec![format!("10.0.0.{id}:5001").parse().unwrap()],
        release: "1.0.0".to_owned(),
        newest_level: 9,
        capacity_bytes: 1000,
        silent_since_ms: None,
        report: Default::default(),
    }
}

/// Returns the facts of three nodes without any problem.
fn facts() -> ClusterFacts {
    ClusterFacts {
        now_ms: NOW_MS,
        has_quorum: true,
        is_observed_by_edge: false,
        quorum: 2,
        nodes: vec![node(1), node(2), node(3)],
        wanted_copies: 3,
        ..ClusterFacts::default()
    }
}

/// Returns the kinds of the problems that exist after `change`, in order.
fn kinds(change: impl FnOnce(&mut ClusterFacts)) -> Vec<ProblemKind> {
    find(change).iter().map(|problem| problem.kind).collect()
}

fn find(change: impl FnOnce(&mut ClusterFacts)) -> Vec<Problem> {
    let mut facts = facts();
    change(&mut facts);
    let problems = find_problems(&facts);
    for problem in &problems {
        let texts = [&problem.summary, &problem.effect, &problem.remedy, &problem.command];
        assert!(texts.iter().all(|text| !text.is_empty()), "{problem:?}");
    }
    problems
}

#[test]
fn a_healthy_cluster_has_no_problem() {
    assert_eq!(kinds(|_| {}), []);
    assert_eq!(kinds(|facts| (facts.nodes, facts.quorum) = (vec![node(1)], 1)), []);
}

#[test]
fn kinds_are_complete_and_sorted_by_urgency() {
    assert!(ProblemKind::ALL.is_sorted());
    let names: std::collections::BTreeSet<&str> = ProblemKind::ALL.iter().map(|kind| kind.as_str()).collect();
    assert_eq!(names.len(), ProblemKind::ALL.len());
}

#[test]
fn a_silent_node_is_away_after_five_seconds() {
    let silent = |node: usize, since_ms| {
        move |facts: &mut ClusterFacts| facts.nodes[node].silent_since_ms = Some(since_ms)
    };
    assert_eq!(kinds(silent(1, NOW_MS - 4000)), []);
    let replaced = |facts: &mut ClusterFacts| {
        silent(1, NOW_MS)(facts);
        facts.nodes.push(ObservedNode { is_voter: false, addresses: node(2).addresses, ..node(4) });
    };
    assert_eq!(kinds(replaced), [ProblemKind::NodeAway]);
    let away = find(silent(1, NOW_MS - 6000));
    assert_eq!(away[0].kind, ProblemKind::NodeAway);
    assert_eq!((away[0].since_ms, away[0].command.as_str()), (Some(NOW_MS - 6000), "systemctl start shoal"));
    assert_eq!(away[0].subject, Some(node(2).node.to_string()));
    assert_eq!(away[1].kind, ProblemKind::NoSpareVoter);
    let lost = find(|facts| {
        facts.nodes[1].silent_since_ms = Some(0);
        facts.nodes[1].state = NodeState::Lost;
    });
    assert_eq!(lost[0].command, format!("shoal node remove {}", node(2).node));
    // An edge may be switched off.
    let edge = |facts: &mut ClusterFacts| {
        facts.nodes.push(ObservedNode {
            kind: NodeKind::Edge,
            is_voter: false,
            silent_since_ms: Some(0),
            ..node(4)
        });
    };
    assert_eq!(kinds(edge), []);
}

#[test]
fn without_a_quorum_the_silent_voters_are_named() {
    let problems = find(|facts| {
        facts.has_quorum = false;
        facts.nodes[0].silent_since_ms = Some(0);
        facts.nodes[1].silent_since_ms = Some(0);
    });
    let kinds: Vec<ProblemKind> = problems.iter().map(|problem| problem.kind).collect();
    assert_eq!(kinds, [ProblemKind::NoQuorum, ProblemKind::NodeAway, ProblemKind::NodeAway]);
    assert!(problems[0].summary.contains("2 of 3"), "{problems:?}");
    assert!(problems[0].remedy.contains(&node(1).node.to_string()), "{problems:?}");
    let undecided = find(|facts| facts.has_quorum = false);
    assert_eq!(undecided[0].command, "journalctl -u shoal");
    let cut_off = find(|facts| (facts.has_quorum, facts.is_observed_by_edge) = (false, true));
    assert!(cut_off[0].summary.contains("edge is cut off"), "{cut_off:?}");
}

#[test]
fn two_nodes_have_no_voter_to_spare() {
    assert_eq!(kinds(|facts| _ = facts.nodes.pop()), [ProblemKind::NoSpareVoter]);
    assert_eq!(kinds(|facts| facts.nodes[0].report.cannot_append = true), [ProblemKind::NoSpareVoter]);
}

#[test]
fn a_disk_is_a_problem_when_it_is_nearly_full_or_will_be_within_a_day() {
    let disk = |free_bytes, full_ms| {
        move |facts: &mut ClusterFacts| {
            facts.nodes[0].report.disk = Some(DiskReport { free_bytes, full_ms, usage: None })
        }
    };
    assert_eq!(kinds(disk(150, None)), []);
    assert_eq!(kinds(disk(140, None)), [ProblemKind::DiskFilling]);
    assert_eq!(kinds(disk(500, Some(NOW_MS + DAY_MS))), []);
    let soon = find(disk(500, Some(NOW_MS + 5 * HOUR_MS)));
    assert!(
        soon[0].summary.ends_with("is 50 % full, and full on 2026-01-01 at 05:00 UTC at the rate of today")
    );
    let full = find(disk(0, Some(NOW_MS)));
    assert!(full[0].summary.ends_with("is 100 % full"), "{full:?}");
    let slowly = find(disk(100, Some(u64::MAX)));
    assert!(slowly[0].summary.ends_with("is 90 % full"), "{slowly:?}");
    let unknown_size = |facts: &mut ClusterFacts| {
        disk(0, None)(facts);
        facts.nodes[0].capacity_bytes = 0;
    };
    assert_eq!(kinds(unknown_size), []);
}

#[test]
fn a_full_disk_names_the_size_of_the_trash_and_the_command_that_empties_it() {
    let problems = find(|facts| {
        assert!(!facts.lacks_room());
        facts.nodes[0].report.disk = Some(DiskReport { free_bytes: 0, full_ms: None, usage: None });
        assert!(facts.lacks_room());
        facts.trash_bytes = 3 << 20;
    });
    assert!(problems[0].remedy.contains("the 3.0 MiB in the trash"), "{problems:?}");
    assert_eq!(problems[0].command, "shoal gc run --empty-trash");
}

#[test]
fn a_disk_is_as_full_as_df_says_but_a_cache_is_no_problem() {
    let disk = |used_bytes, available_bytes, free_bytes| {
        let usage = Some(DiskUsage { used_bytes, available_bytes });
        find(|facts| facts.nodes[0].report.disk = Some(DiskReport { free_bytes, full_ms: None, usage }))
    };
    assert_eq!(disk(100, 100, 90), [], "most of the 1000 bytes are reserved");
    assert!(disk(856, 94, 80)[0].summary.ends_with("is 91 % full"));
    assert_eq!(disk(900, 50, 600), []);
}

/// Lets the node with index `from` report this about the one with index `to`.
fn probed(facts: &mut ClusterFacts, from: usize, to: usize, result: Reachability) {
    let to = facts.nodes[to].node;
    let report = &mut facts.nodes[from].report.network;
    report.reached.extend(result.responds().then_some(to));
    report.faults.extend(result.has_fault().then_some((to, result)));
}

#[test]
fn a_blocked_transport_is_named_once_with_pair_and_port() {
    let no_tcp = Reachability { tcp: TransportState::Silent, ..Reachability::default() };
    let problems = find(|facts| {
        probed(facts, 0, 2, no_tcp);
        probed(facts, 2, 0, no_tcp);
    });
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    let (one, other) = (node(1).node, node(3).node);
    assert_eq!(
        problem.summary,
        format!("TCP is blocked between node {one} (10.0.0.1:5001) and node {other} (10.0.0.3:5001)")
    );
    assert!(problem.effect.contains("over UDP"), "{problem:?}");
    assert_eq!(problem.command, "ufw allow 5001/tcp");
}

#[test]
fn nobody_is_told_to_start_a_node_that_runs() {
    let no_udp = Reachability { udp: TransportState::Silent, tcp: TransportState::DropsLargePackets };
    let problems = find(|facts| {
        facts.has_quorum = false;
        for other in [1, 2] {
            facts.nodes[other].silent_since_ms = Some(0);
            probed(facts, 0, other, no_udp);
        }
    });
    let commands: Vec<&str> = problems.iter().map(|problem| problem.command.as_str()).collect();
    assert_eq!(commands, ["shoal status", "ufw allow 5001/udp", "ufw allow 5001/udp"]);
    assert!(problems[1].effect.contains("fail"), "{problems:?}");
}

#[test]
fn silence_on_both_transports_is_a_fault_of_the_network_only_if_the_node_runs() {
    let silent = Reachability { udp: TransportState::Silent, tcp: TransportState::Silent };
    let seen_by_third = |result| {
        kinds(|facts| {
            facts.nodes[1].silent_since_ms = Some(0);
            probed(facts, 0, 1, silent);
            probed(facts, 2, 1, result);
        })
    };
    assert_eq!(seen_by_third(silent), [ProblemKind::NodeAway, ProblemKind::NoSpareVoter]);
    assert_eq!(
        seen_by_third(Reachability::default()),
        [ProblemKind::NetworkBlocked, ProblemKind::NoSpareVoter]
    );
    assert_eq!(kinds(|facts| probed(facts, 0, 1, silent)), [], "it has just started again");
}

#[test]
fn of_several_clocks_the_different_one_is_the_problem() {
    let clocks = |ahead: [i64; 3]| {
        move |facts: &mut ClusterFacts| {
            for (node, seconds) in facts.nodes.iter_mut().zip(ahead) {
                node.report.clock_seconds_ahead = Some(seconds);
            }
        }
    };
    assert_eq!(kinds(clocks([0, 30, 15])), []);
    let behind = find(clocks([0, -90, 1]));
    assert_eq!(behind.len(), 1);
    assert_eq!(behind[0].subject, Some(node(2).node.to_string()));
    assert!(behind[0].summary.contains("90 s behind"), "{behind:?}");
    // The cluster's time is that of a leader of an older release, whose clock is wrong.
    let leader = format!("{:?}", find(clocks([0, -3600, -3600])));
    assert!(
        leader.contains("3600 s ahead of") && leader.contains("60 minutes ahead of the clocks"),
        "{leader}"
    );
    assert_eq!(kinds(clocks([-300; 3])), []);
    assert_eq!(kinds(clocks([-301; 3])), [ProblemKind::TimeAhead]);
}

#[test]
fn a_certificate_is_a_problem_five_days_before_its_end_and_without_its_issuer() {
    let certificate = |expires_ms, lacks_issuer| {
        move |facts: &mut ClusterFacts| {
            facts.nodes[2].report.certificate = Some(CertificateReport { expires_ms, lacks_issuer });
        }
    };
    assert_eq!(kinds(certificate(NOW_MS + 6 * DAY_MS, false)), []);
    let ends = find(certificate(NOW_MS + 5 * DAY_MS, false));
    assert_eq!((ends[0].kind, ends[0].since_ms), (ProblemKind::CertificateExpires, Some(NOW_MS)));
    assert!(ends[0].summary.contains("expires on 2026-01-06"), "{ends:?}");
    let ended = find(certificate(NOW_MS - 1, false));
    assert!(ended[0].summary.contains("expired on 2025-12-31"), "{ended:?}");
    assert_eq!(kinds(certificate(u64::MAX, true)), [ProblemKind::CertificateIncomplete]);
}

#[test]
fn blobs_are_a_problem_when_copies_are_overdue_or_lost() {
    let blobs = |overdue, lost| {
        move |facts: &mut ClusterFacts| facts.blobs = IncompleteBlobs { all: 9, overdue, lost }
    };
    assert_eq!(kinds(blobs(0, 0)), []);
    assert_eq!(kinds(blobs(2, 0)), [ProblemKind::TooFewCopies]);
    assert_eq!(kinds(blobs(2, 1)), [ProblemKind::DamagedBlobs, ProblemKind::TooFewCopies]);
}

#[test]
fn nodes_that_get_no_certificate_for_the_same_reason_are_one_problem() {
    let found = find(|facts| {
        for (node, reason) in facts.nodes.iter_mut().zip(["limited", "no key", "limited"]) {
            node.report.certificate_failure = Some(reason.to_owned());
        }
    });
    assert_eq!(found.len(), 2);
    assert_eq!(found[0].summary, "2 nodes get no new certificate: limited");
}

#[test]
fn each_failed_job_is_a_problem() {
    let job = |name: &str| FailedJob {
        name: name.to_owned(),
        failures: 2,
        since_ms: NOW_MS - HOUR_MS,
        reason: "connection refused".to_owned(),
    };
    let failed = find(|facts| facts.failed_jobs = vec![job("webhook/1/a/chat"), job("matching")]);
    assert_eq!(failed.len(), 2);
    assert_eq!(failed[0].command, "shoal job run 'webhook/1/a/chat'");
    assert!(failed[0].summary.contains("failed 2 times: connection refused"), "{failed:?}");
}

#[test]
fn old_advisories_and_backups_are_problems() {
    let advisories =
        |age_ms| move |facts: &mut ClusterFacts| facts.scanning.advisories_ms = Some(NOW_MS - age_ms);
    assert_eq!(kinds(advisories(7 * DAY_MS)), []);
    assert_eq!(kinds(advisories(7 * DAY_MS + 1)), [ProblemKind::OldAdvisories]);
    let backup = |age_ms| {
        let backups =
            ScheduledBackups { last_ms: NOW_MS - age_ms, interval_ms: HOUR_MS, lacks_recovery_key: false };
        move |facts: &mut ClusterFacts| facts.backups = Some(backups)
    };
    assert_eq!(kinds(backup(2 * HOUR_MS)), []);
    assert_eq!(kinds(backup(2 * HOUR_MS + 1)), [ProblemKind::OldBackup]);
    let without_key = ScheduledBackups { last_ms: NOW_MS, interval_ms: HOUR_MS, lacks_recovery_key: true };
    assert_eq!(kinds(|facts| facts.backups = Some(without_key)), [ProblemKind::NoRecoveryKey]);
}

#[test]
fn different_releases_or_levels_are_a_problem() {
    let release = find(|facts| facts.nodes[0].release = "1.1.0".to_owned());
    assert_eq!(release[0].kind, ProblemKind::DifferentReleases);
    assert!(release[0].summary.contains("1.0.0 (level 9), 1.1.0 (level 9)"), "{release:?}");
    assert_eq!(kinds(|facts| facts.nodes[0].newest_level = 10), [ProblemKind::DifferentReleases]);
}

#[test]
fn the_history_knows_since_when_a_problem_exists_and_when_it_ended() {
    let mut history = ProblemHistory::default();
    let two_nodes = || find(|facts| _ = facts.nodes.pop());
    let begun = history.update(two_nodes(), 5).begun;
    assert_eq!((begun.len(), begun[0].since_ms), (1, Some(5)));
    assert_eq!(history.update(two_nodes(), 6), ProblemChanges::default());
    let mut shown = two_nodes();
    history.fill_since_ms(&mut shown);
    assert_eq!(shown, begun);
    assert_eq!(history.count(ProblemKind::NoSpareVoter), 1);
    assert_eq!(history.update(Vec::new(), 7).ended, begun);
    assert_eq!(history.count(ProblemKind::NoSpareVoter), 0);
}

#[test]
fn a_lasting_robot_token_is_a_problem_for_a_week_before_and_after_its_end() {
    let robot = |created_ms, expires_ms| {
        let token = RobotTokenRecord {
            personal: None,
            is_replaced: false,
            team: None,
            owner: Owner::User("000000000001".parse().unwrap(), "alice".parse().unwrap()),
            name: "ci".to_owned(),
            secret_hash: Redacted([0; 32]),
            policy: None,
            expires_ms,
            created_ms,
        };
        let end_ms = token.expires_ms;
        find(|facts| facts.expiring_robots.extend(ExpiringRobot::of([0xab; 16], token, end_ms, NOW_MS)))
    };
    for expires_ms in [None, Some(NOW_MS + 8 * DAY_MS), Some(NOW_MS - 8 * DAY_MS)] {
        assert_eq!(robot(0, expires_ms), [], "{expires_ms:?}");
    }
    assert_eq!(robot(NOW_MS, Some(NOW_MS + HOUR_MS)), [], "a token for one task");
    let ends = robot(0, Some(NOW_MS + 7 * DAY_MS));
    assert_eq!(
        ends[0].summary,
        "the robot token ci of 000000000001/alice expires on 2026-01-08 at 00:00 UTC"
    );
    assert_eq!(
        ends[0].command,
        format!("shoal robot revoke {} --of alice --account 000000000001", "ab".repeat(16))
    );
    assert!(robot(0, Some(NOW_MS - 1))[0].summary.contains("expired on 2025-12-31"));
}

#[test]
fn a_linked_password_is_a_problem_around_its_end_and_from_the_update_on() {
    let is_problem = |days_since_sign_in: u64, days_left: i64| {
        let password = LinkedPassword {
            account: "000000000001".parse().unwrap(),
            user: "alice".parse().unwrap(),
            signed_in_ms: NOW_MS - days_since_sign_in * DAY_MS,
            end_ms: NOW_MS.saturating_add_signed(days_left * DAY_MS.cast_signed()),
        };
        kinds(|facts| facts.linked_passwords.push(password)) == [ProblemKind::PasswordExpires]
    };
    assert!(!is_problem(75, 15) && is_problem(76, 14) && is_problem(104, -14) && !is_problem(105, -15));
    assert!(is_problem(200, 90), "it works only because its time counts from the update");
}

#[test]
fn the_worst_problem_decides_the_health() {
    let verdict = |change: fn(&mut ClusterFacts)| health(&find(change));
    assert_eq!(verdict(|_| {}), Health::Healthy);
    assert_eq!(verdict(|facts| facts.nodes[0].newest_level = 10), Health::Healthy);
    assert_eq!(verdict(|facts| facts.nodes[0].silent_since_ms = Some(0)), Health::Degraded);
    assert_eq!(verdict(|facts| facts.paused_by_restore = vec!["backup".to_owned()]), Health::Degraded);
    assert_eq!(verdict(|facts| facts.has_quorum = false), Health::Failing);
    assert_eq!(verdict(|facts| (facts.blobs.lost, facts.blobs.overdue) = (1, 1)), Health::Failing);
}

#[test]
fn copies_are_promised_only_if_a_node_can_take_them() {
    for (count, expected) in [(3, "no other node can take"), (4, "are made on other nodes")] {
        let problems = find(|facts| {
            facts.nodes = (1..=count).map(node).collect();
            facts.nodes[0].silent_since_ms = Some(NOW_MS - HOUR_MS);
        });
        let away = problems.iter().find(|problem| problem.kind == ProblemKind::NodeAway).unwrap();
        assert!(away.effect.contains(expected), "{away:?}");
    }
}
