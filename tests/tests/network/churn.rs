//! Under load, nodes join and leave, get and lose their votes, and are killed, one change after the other.

use std::collections::BTreeMap;
use std::time::Duration;

use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::register_load::{RegisterLoad, RegisterOptions};
use tests::wait::wait_until;

use crate::network::dice::Dice;
use crate::network::partitions::{check, summary};
use crate::network::rig::Rig;
use crate::network::{report, size};

/// Number of nodes that are never removed. The clients use them.
const PERMANENT_NODES: usize = 3;

#[test]
fn members_that_come_go_and_change_votes_lose_nothing() {
    let changes = size(10, 500);
    let mut rig = Rig::start(PERMANENT_NODES, PERMANENT_NODES as u64);
    let options =
        RegisterOptions { delay: Duration::from_millis(size(40, 10)), ..RegisterOptions::default() };
    let load = RegisterLoad::start(&rig.clients(), options);
    let watch = rig.watch_terms();
    let (mut dice, mut made, mut guest) = (Dice::new("churn"), BTreeMap::new(), None);
    for change in 0..changes {
        let node = match guest {
            Some(guest) if dice.roll(2) == 0 => guest,
            _ => dice.roll(PERMANENT_NODES),
        };
        let asked = dice.roll(PERMANENT_NODES);
        let id = rig.ids()[node].clone();
        let mut tell = |arguments: &[&str]| {
            let answer = run_shoal(&rig.cluster.nodes[asked], arguments);
            // A node refuses a change that would leave no quorum, and any change while it knows no leader.
            let what = if answer.status.success() { "made" } else { "refused" };
            *made.entry(format!("{} {what}", arguments[..2].join(" "))).or_insert(0) += 1;
        };
        match change % 5 {
            0 => guest = add_or_remove_guest(&mut rig, guest),
            1 => tell(&["node", "pin", &id]),
            2 => tell(&["node", "pin", "--never", &id]),
            3 => tell(&["node", "unpin", &id]),
            _ => {
                rig.cluster.nodes[node].kill();
                rig.cluster.nodes[node].restart();
            }
        }
    }
    // The cluster may have refused all earlier pins, because it had no leader.
    wait_until("a vote to be pinned", CLUSTER_TIMEOUT, || {
        run_shoal(&rig.cluster.nodes[0], &["node", "pin", &rig.ids()[0]]).status.success()
    });
    unpin_all(&mut rig, guest);
    let history = load.stop_after(300);
    let terms = watch.stop().len();
    report(
        "churn",
        &format!(
            "{changes} changes ({made:?}, plus joins, removals and kills); {terms} terms with one leader each; {}",
            summary(&history)
        ),
    );
    check(&history);
    rig.assert_no_panics();
}

/// Adds a fourth node, or drains and removes it. Returns the fourth node if it exists afterwards.
fn add_or_remove_guest(rig: &mut Rig, guest: Option<usize>) -> Option<usize> {
    let Some(guest) = guest else { return Some(rig.join()) };
    let id = rig.ids()[guest].clone();
    wait_until("the node to be drained and removed", CLUSTER_TIMEOUT * 5, || {
        // Repeat all steps: each fails while there is no leader. A pinned node must first lose its vote.
        run_shoal(&rig.cluster.nodes[0], &["node", "unpin", &id]);
        run_shoal(&rig.cluster.nodes[0], &["node", "drain", &id]);
        run_shoal(&rig.cluster.nodes[0], &["node", "remove", &id]).status.success() || !is_listed(rig, &id)
    });
    rig.cluster.nodes[guest].kill();
    None
}

fn is_listed(rig: &Rig, id: &str) -> bool {
    let listed = run_shoal(&rig.cluster.nodes[0], &["node", "list"]);
    !listed.status.success() || String::from_utf8_lossy(&listed.stdout).contains(id)
}

/// Removes all pins. Waits until the permanent nodes agree and three nodes vote.
fn unpin_all(rig: &mut Rig, guest: Option<usize>) {
    for node in (0..PERMANENT_NODES).chain(guest) {
        let id = rig.ids()[node].clone();
        wait_until("the pin to be removed", CLUSTER_TIMEOUT, || {
            run_shoal(&rig.cluster.nodes[0], &["node", "unpin", &id]).status.success()
        });
    }
    rig.cluster.wait_for_voters(PERMANENT_NODES as u64);
    for node in 0..PERMANENT_NODES {
        rig.leader(node);
    }
}
