//! One node loses its disk and joins as a new node. After the old node is removed, every blob gets all its copies
//! again.

use std::time::{Duration, Instant};

use tests::blob_files::{blob_file, check_files};
use tests::cluster::{node_id, run_shoal};
use tests::load::LoadResult;
use tests::wait::wait_for;
use tests::{cluster::CLUSTER_TIMEOUT, wait_until};

use crate::crashes::rig::{NODES, TestCluster, random_node};
use crate::crashes::{report, size};

/// Longest time until all copies are restored: ten times the limit in the specification. The test prints the real time.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(300);

#[test]
fn a_node_that_lost_its_disk_joins_anew_and_gets_its_copies_back() {
    let rounds = size(1, 20);
    let mut rig = TestCluster::new();
    for round in 0..rounds {
        let load = rig.load(4, 2);
        wait_until("a few images to be acknowledged", CLUSTER_TIMEOUT, || {
            rig.journal.len() >= (round + 1) * 30
        });
        assert_eq!(load.stop().broken, Vec::<String>::new());
        rig.wait_for_copies();
        let place = random_node();
        let other = (place + 1) % NODES;
        let old =
            wait_for("the node's id", CLUSTER_TIMEOUT, || node_id(&rig.cluster.nodes[place]).ok_or("none"));
        let data = rig.cluster.nodes[place].data_dir();
        let began = Instant::now();
        rig.cluster.restart_without_data(place);
        let joined = began.elapsed();
        let new = wait_for("the node's new id", CLUSTER_TIMEOUT, || {
            node_id(&rig.cluster.nodes[place]).ok_or("none")
        });
        assert_ne!(
            old, new,
            "a node that lost its data must get a new id, because it cannot keep its old promises"
        );
        // The other nodes have copies of every blob, but only `--force` removes a node whose disk is lost.
        let removed = run_shoal(&rig.cluster.nodes[other], &["node", "remove", &old, "--force"]);
        assert!(removed.status.success(), "{}", String::from_utf8_lossy(&removed.stderr));
        let blobs: Vec<_> = rig.journal.all().into_iter().filter(|promise| promise.kind == "blobs").collect();
        wait_for("every blob to have its copies again", REPAIR_TIMEOUT, || {
            let missing = blobs.iter().filter(|blob| blob_file(&data, &blob.digest).is_none()).count();
            if missing == 0 { Ok(()) } else { Err(format!("{missing} of {} are missing", blobs.len())) }
        });
        let refilled = began.elapsed();
        rig.wait_for_copies();
        let files = check_files(&data);
        report(
            "wiped",
            &format!("joined again after {joined:.2?}; {files} copies back after {refilled:.2?}"),
        );
    }
    let verdict = rig.assert_nothing_lost(&LoadResult::default());
    report("wiped", &format!("{rounds} lost disks; {verdict}"));
}
