use cluster_core::format_level::SupportedLevels;
use cluster_core::plan::problems::{ClusterFacts, find_problems};
use cluster_core::record::NodeState;
use proto::identity::PeerKey;

use super::*;

const HOUR_MS: u64 = 3_600_000;
/// 22:00 UTC.
const START_MS: u64 = 20_000 * DAY_MS + 22 * HOUR_MS;

fn edges(count: u64) -> Vec<(NodeId, NodeRecord)> {
    let record = |number: u64| NodeRecord {
        public_key: PeerKey::new([1; 32]),
        addresses: Vec::new(),
        region: format!("region-{}", number % 70).parse().expect("a region"),
        zone: format!("store-{number}").parse().expect("a zone"),
        capacity_bytes: 0,
        assigned_bytes: 0,
        kind: NodeKind::Edge,
        state: NodeState::Active,
        incarnation: 1,
        disk_incarnation: 1,
        pin: None,
        joined_ms: START_MS - 1000,
        release: String::new(),
        levels: SupportedLevels::THIS_RELEASE,
        labels: BTreeSet::new(),
        repositories: Vec::new(),
        withholds_admin_passwords: false,
        tls_names: Default::default(),
        name: format!("store-{number}").parse().ok(),
    };
    (1..=count).map(|number| (NodeId::new(number).expect("an id"), record(number))).collect()
}

fn row(number: u64, change: impl FnOnce(&mut EdgeReport)) -> Row {
    let mut row = Row { sequence: (1, number), ..Row::default() };
    change(&mut row.report);
    row
}

fn served_today(table: &Table) -> u64 {
    table.history.describe(START_MS).regions.iter().map(|region| region.days[89].disk).sum()
}

fn copy(from: &Table, to: &mut Table, nodes: &[(NodeId, NodeRecord)], first: Option<u64>) {
    let mut after = first;
    loop {
        let changes = from.changes(after);
        let (version, more) = (changes.version, changes.more);
        assert!(to.merge(changes, first.is_none(), |node| Some(nodes[node.get() as usize - 1].1.clone())));
        if !more {
            return;
        }
        after = Some(version);
    }
}

#[test]
fn of_2000_edges_those_away_give_one_problem_and_those_off_give_none() {
    let (nodes, mut table, now_ms) = (edges(2000), Table::default(), START_MS + 5 * HOUR_MS);
    for (node, record) in &nodes {
        let hours = if node.get() <= 500 { "15m" } else { "22:00-06:00" };
        assert!(table.receive(
            *node,
            record,
            row(1, |report| report.may_be_away = hours.parse().expect("valid")),
            START_MS
        ));
    }
    table.observe(
        &nodes,
        &nodes[1500..].iter().map(|(node, _)| (*node, 9)).collect(),
        now_ms,
        Some(5 * HOUR_MS),
    );
    let problems = |nodes: &[(NodeId, NodeRecord)]| {
        let edges = nodes.iter().map(|(node, record)| table.describe(*node, record, now_ms)).collect();
        let problems = find_problems(&ClusterFacts { has_quorum: true, edges, ..ClusterFacts::default() });
        problems
            .into_iter()
            .map(|problem| problem.summary.replace(" (no contact for 5 hours)", ""))
            .collect::<Vec<_>>()
    };
    assert_eq!(problems(&nodes), ["500 edges are away: store-1, store-2, store-3 and 497 more"]);
    assert!(problems(&nodes[500..]).is_empty());
}

#[test]
fn only_an_absence_that_the_cluster_has_watched_leads_to_a_removal() {
    let (mut nodes, mut table) = (edges(4), Table::default());
    nodes[3].1.labels.insert("may-be-away=30d".parse().expect("a label"));
    for ((node, record), (seconds, waiting)) in
        nodes.iter().zip([(Some(1), 0), (None, 0), (Some(1), 1), (Some(1), 0)])
    {
        table.receive(
            *node,
            record,
            row(1, |report| (report.remove_after_seconds, report.outbox_waiting) = (seconds, waiting)),
            START_MS,
        );
    }
    let mut due_after = |elapsed_ms| {
        let now_ms = START_MS + 99 * DAY_MS;
        table = serde_json::from_slice(&serde_json::to_vec(&table).expect("saved")).expect("read");
        table.observe(&nodes, &BTreeMap::new(), now_ms, elapsed_ms);
        nodes
            .iter()
            .filter(|(node, record)| table.is_due_for_removal(*node, record, now_ms))
            .map(|(node, _)| node.to_string().replace('0', ""))
            .collect::<String>()
    };
    assert_eq!(
        [None, Some(HOUR_MS / 2), None, Some(HOUR_MS / 2), Some(30 * DAY_MS)].map(&mut due_after),
        ["", "", "", "1", "14"]
    );
}

#[test]
fn a_report_is_not_trusted() {
    let ((node, record), mut table) = (edges(1).remove(0), Table::default());
    let boast = |number| {
        row(number, |report| {
            (report.traffic.disk, report.certificate_failure) = (u64::MAX, Some("\n".repeat(999)))
        })
    };
    let accepted = [2, 2, 1, 3, 4, 5, 6].map(|number| table.receive(node, &record, boast(number), START_MS));
    assert_eq!(accepted, [true, false, false, true, true, true, false]);
    assert_eq!(served_today(&table), 1000 * MAX_BYTES_PER_MS);
    assert_eq!(table.row(node).and_then(|row| row.report.certificate_failure.clone()), Some(" ".repeat(200)));
    assert!(table.receive(node, &record, boast(6), START_MS + 60_000));
}

#[test]
fn full_nodes_agree_on_rows_and_count_bytes_once() {
    let (nodes, mut first, mut second) = (edges(1200), Table::default(), Table::default());
    for (node, record) in &nodes {
        first.receive(*node, record, row(1, |report| report.traffic.disk = 10), START_MS);
    }
    second.observe(&nodes, &BTreeMap::new(), START_MS + 5000, None);
    copy(&first, &mut second, &nodes, None);
    second.receive(nodes[0].0, &nodes[0].1, row(2, |report| report.traffic.disk = 15), START_MS + 9000);
    copy(&first, &mut second, &nodes, Some(0));
    copy(&second, &mut first, &nodes, Some(0));
    assert!(nodes.iter().all(|(node, _)| first.row(*node) == second.row(*node)));
    assert_eq!(first.contacts, second.contacts);
    assert_eq!([&first, &second].map(served_today), [12_005; 2]);
    assert_eq!(first.history.describe(START_MS).regions.len(), 51);
}

#[test]
fn the_region_of_a_full_node_keeps_its_name_among_many() {
    let (mut nodes, mut table) = (edges(60), Table::default());
    nodes[59].1.kind = NodeKind::Full;
    table.observe(&nodes, &BTreeMap::new(), START_MS, Some(0));
    assert_eq!(
        ["region-59", "region-60"].map(|region| table.history.name_of(region)),
        ["other", "region-60"]
    );
}

#[test]
fn an_edge_that_changes_its_full_node_is_not_left_out_of_a_wait() {
    let (nodes, mut table) = (edges(1), Table::default());
    let edge = nodes[0].0;
    for (follows, elapsed_ms, expected) in [
        (true, Some(3000), false),
        (false, Some(12_000), false),
        (false, None, false),
        (false, Some(9000), true),
        (true, Some(3000), false),
    ] {
        table.observe(&nodes, &follows.then_some((edge, 9)).into_iter().collect(), START_MS, elapsed_ms);
        assert_eq!(table.is_disconnected(edge), expected);
    }
}
