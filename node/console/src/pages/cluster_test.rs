use proto::admin::Health;
use proto::admin::bucket::{BlobCount, BucketMode, BucketSummary};
use proto::admin::{ClusterProblem, NodeReport, RunningFetch};

use super::*;

fn node(place: usize) -> NodeHealth {
    let fetch = RunningFetch {
        digest: format!("sha256:{}", "c".repeat(64)),
        repository: Some("team/app".to_owned()),
        size_bytes: 100,
        received_bytes: 71,
        from: vec!["id0".to_owned()],
    };
    NodeHealth {
        id: format!("id{place}"),
        name: format!("n{place}").parse().ok(),
        kind: NodeKind::Full,
        role: if place == 0 { RaftRole::Leader } else { RaftRole::Voter },
        state: NodeState::Active,
        region: "eu".to_owned(),
        zone: ["a", "b", "c"][place % 3].to_owned(),
        capacity_bytes: 100 << 30,
        release: String::new(),
        newest_level: 9,
        term: Some(1),
        last_log_index: Some(9),
        applied_index: Some(9),
        lag_entries: Some(0),
        report: NodeReport {
            free_bytes: Some(39 << 30),
            fetches: if place == 1 { vec![fetch] } else { Vec::new() },
            ..NodeReport::default()
        },
    }
}

fn status(nodes: Vec<NodeHealth>) -> Status {
    Status {
        cluster_id: String::new(),
        node: "id0".to_owned(),
        not_ready: Vec::new(),
        quorum: true,
        leader: Some("id0".to_owned()),
        term: 1,
        last_log_index: 9,
        applied_index: 9,
        voters: 3,
        voters_spare: 1,
        voters_wanted: 3,
        zones: 3,
        copies_at_push: 2,
        copies_wanted: 3,
        blobs_with_too_few_copies: 0,
        bucket: None,
        blobs_damaged: 0,
        is_recounting: false,
        voters_responding: 3,
        zone_spare: true,
        region_losses: Vec::new(),
        host_names: Vec::new(),
        blobs_in_one_region: 0,
        contact_age_seconds: None,
        clock_seconds_ahead: 0,
        level: 9,
        peer_bytes_today: 3 << 30,
        other_region_bytes_today: 0,
        edges: None,
        health: Health::Healthy,
        problems: Vec::new(),
        nodes,
    }
}

fn page(status: &Status) -> String {
    ClusterPage::new(Frame::default(), status, None, 0).render().expect("a page")
}

#[test]
fn a_cluster_says_how_many_nodes_may_fail_and_which_one_leads() {
    let html = page(&status((0..3).map(node).collect()));
    for text in [
        "Any 1 node may fail, or any 1 zone.",
        "leader",
        r#"href="/nodes/id2""#,
        "61 % of 100 GiB",
        "this node",
        "71 % of 100 B",
        "</code> of team/app",
        "3.0 GiB within regions, 0 B between them",
        "copies: 3 of each blob; a push waits for 2",
    ] {
        assert!(html.contains(text), "{text}: {html}");
    }
    assert!(!html.contains("<h2>Zones</h2>") && !html.contains("<h2>Jobs</h2>"), "{html}");
}

#[test]
fn a_page_of_3000_nodes_stays_small_and_names_only_those_with_a_problem() {
    let mut nodes: Vec<NodeHealth> = (0..3000).map(node).collect();
    nodes[7].lag_entries = None;
    let html = page(&status(nodes));
    assert!(
        html.contains("<h2>Zones</h2>") && html.contains("1,000") && html.contains("/nodes/id7\""),
        "{html}"
    );
    assert!(html.contains("does not respond") && !html.contains("/nodes/id8\""), "{html}");
    assert!(html.len() < 40 << 10, "{} bytes", html.len());
}

#[test]
fn without_a_quorum_the_page_says_so_and_gives_the_command() {
    let problem = ClusterProblem {
        kind: "no-quorum".to_owned(),
        subject: Some("id0".to_owned()),
        since_ms: None,
        summary: "<script>".to_owned(),
        effect: String::new(),
        remedy: "Run `a <script>` first".to_owned(),
        command: "shoal node list".to_owned(),
    };
    let health = Health::Failing;
    let html = page(&Status { quorum: false, health, problems: vec![problem], ..status(vec![node(0)]) });
    assert!(html.contains("Run <code>a ") && !html.contains('`'), "{html}");
    assert!(html.contains("Failing. Nobody can push") && html.contains("shoal node list"), "{html}");
    assert!(!html.contains("<script>"), "{html}");
    assert_eq!(html.matches("/nodes/id0\"").count(), 2, "in the problem and in the table: {html}");
}

#[test]
fn the_picture_shows_the_bucket_with_its_state() {
    let picture = |status: &Status| {
        let fleet = Some(FleetView::new(&Frame::default(), status, &[], &FleetTraffic::default(), 0));
        ClusterPage { fleet, ..ClusterPage::new(Frame::default(), status, None, 0) }.render().expect("a page")
    };
    let mut status = status((0..3).map(node).collect());
    assert!(!picture(&status).contains("bucket"));
    status.bucket = Some(BucketSummary {
        url: "s3://images/shoal".to_owned(),
        mode: BucketMode::Active,
        disk_copies: 0,
        stored: BlobCount { blobs: 7, bytes: 3 << 30 },
        waiting: BlobCount::default(),
        is_counting: false,
        backup: None,
        sweep: None,
        abandoned: Vec::new(),
    });
    for text in [
        "3 of each blob that the bucket lacks",
        "s3://images/shoal: working",
        "In the bucket: 7 blobs, 3.0 GiB",
        "Waiting for it: no blobs",
    ] {
        assert!(picture(&status).contains(text), "{text}");
    }
    let (summary, effect, remedy, command) = Default::default();
    let kind = "bucket-fails".to_owned();
    status.problems.push(ClusterProblem {
        kind,
        subject: None,
        since_ms: None,
        summary,
        effect,
        remedy,
        command,
    });
    assert!(picture(&status).contains("s3://images/shoal: with a problem"));
}
