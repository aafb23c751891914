//! The disk of one of three nodes is full. Pulls work on all nodes. Other nodes take the uploads of pushes through this
//! node. If other programs took the last byte, the node refuses clients once it misses changes. It continues without a
//! restart once there is space, and starts again before.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::{sha256, unique_bytes};
use tests::distribution::Distribution;
use tests::journal::Journal;
use tests::load::{LoadResult, REPOSITORY, push_blob, push_image};
use tests::volume::{FileSystem, Volume};
use tests::{Server, ServerOptions, wait_until};

use crate::crashes::report;
use crate::crashes::rig::{NODES, TestCluster, VOLUME_MIB};

/// Index of the node with the small disk. It is not the first leader.
const SMALL_NODE: usize = 1;
const SMALL_MIB: u64 = 64;
const BALLAST_SIZE: usize = 90 << 20;
/// Number of MiB to push through the node with the small disk. They exceed its space beside the ballast.
const PUSHED_MIB: usize = 36;
/// Size of a disk that other programs fill. The node holds a part of it for this case.
const FILLED_MIB: u64 = 400;
/// Longest time until the node accepts pushes again: ten times the limit in the specification. The test prints the real
/// time.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(100);

#[test]
fn a_full_disk_at_one_node_stops_no_read_and_no_push() {
    let mut sizes = [VOLUME_MIB; NODES];
    // In the end, the disk must have space for all blobs.
    sizes[SMALL_NODE] = 2 * SMALL_MIB;
    let mut rig = TestCluster::on_new_volumes(FileSystem::Ext4, sizes);
    let ballast = rig.volumes[SMALL_NODE].path().join("ballast");
    fs::write(&ballast, vec![1; BALLAST_SIZE]).expect("room for the ballast");
    let small = rig.cluster.nodes[SMALL_NODE].root();
    rig.wait_until_writable(SMALL_NODE);
    let tag = push_image(&small, REPOSITORY, &rig.journal, false).expect("the first image fits");
    let repeated = overfill(&rig);
    wait_until("the full node to be ready, since others have room", CLUSTER_TIMEOUT, || {
        small.get("/readyz").send().status == 200
    });
    // The other two nodes have space, and two nodes are enough to acknowledge a push.
    let (mut taken, mut refused) = (0, 0);
    for step in 0..20 {
        let other = rig.cluster.nodes[(SMALL_NODE + 1 + step % (NODES - 1)) % NODES].root();
        match push_blob(&other, REPOSITORY, &rig.journal, &unique_bytes(1 << 20)) {
            Ok(_) => taken += 1,
            Err(answer) => {
                answer.expect("an answer").assert_refused(&[503, 507]);
                refused += 1;
            }
        }
    }
    let full = rig.check_pushes(0);
    full.assert_intact(|| rig.recent_warnings());
    small.delete(format!("/v2/{REPOSITORY}/manifests/{tag}")).send_until_available().assert_status(202);
    for client in rig.clients() {
        let found = client.get(format!("/v2/{REPOSITORY}/manifests/{tag}")).send_until_available();
        assert_eq!(found.status, 404);
    }
    forget(&rig.journal, &tag);

    fs::remove_file(&ballast).expect("freed");
    let freed = Instant::now();
    wait_until("pushes through the node to work after space was freed", RECOVERY_TIMEOUT, || {
        push_image(&small, REPOSITORY, &rig.journal, false).is_ok()
    });
    let recovered = freed.elapsed();
    let verdict = rig.assert_nothing_lost(&LoadResult::default());
    report(
        "full disk",
        &format!(
            "one full disk of three: all pushes there accepted, {repeated} after a 503; through the other nodes {taken} pushes accepted, {refused} refused; pulls meanwhile: {full}; pushes there work {recovered:?} after space was freed; then {verdict}",
        ),
    );
}

/// Three layers are pulled at the same time, and only the first of them fits. All must arrive whole.
#[test]
fn layers_of_an_upstream_registry_pass_through_a_full_disk() {
    let upstream = Distribution::start(false);
    let layers = [20 << 20, 25 << 20, 30 << 20].map(unique_bytes);
    layers.iter().for_each(|layer| upstream.push_blob("app", layer));
    let volume = Volume::new(FileSystem::Ext4, SMALL_MIB);
    let node = Server::start(ServerOptions {
        arguments: ["--outgoing-networks", "127.0.0.1"].map(str::to_owned).into(),
        data: Some(volume.path().join("data")),
        ..ServerOptions::default()
    });
    let added =
        run_shoal(&node, &["cache", "add", &format!("http://{}", upstream.host()), "--prefix", "lan"]);
    assert!(added.status.success(), "{}", String::from_utf8_lossy(&added.stderr));
    thread::scope(|scope| {
        for layer in &layers {
            scope.spawn(|| {
                let got = node.root().get(format!("/v2/lan/app/blobs/{}", sha256(layer))).send();
                assert!(got.status == 200 && got.complete && got.body == *layer, "{}", got.status);
            });
        }
    });
}

#[test]
fn a_node_whose_disk_others_filled_starts_again_and_continues_once_there_is_space() {
    let mut sizes = [VOLUME_MIB; NODES];
    sizes[SMALL_NODE] = FILLED_MIB;
    let mut rig = TestCluster::on_new_volumes(FileSystem::Ext4, sizes);
    let filler = take_last_byte(&rig.volumes[SMALL_NODE]);
    rig.cluster.nodes[SMALL_NODE].kill();
    rig.cluster.nodes[SMALL_NODE].restart();
    let [filled, other] = [SMALL_NODE, SMALL_NODE + 1].map(|place| rig.cluster.nodes[place].root());
    // Large manifests use up the space that the node held for its metadata.
    wait_until("the node to run out of space", CLUSTER_TIMEOUT, || {
        let is_pushed = push_image(&other, REPOSITORY, &rig.journal, true).is_ok();
        is_pushed && filled.get("/readyz").send().status == 503
    });
    // It would miss a revoked login or a recall.
    wait_until("the node to refuse all clients", CLUSTER_TIMEOUT, || {
        let _ = push_image(&other, REPOSITORY, &rig.journal, true);
        ["/readyz/pulls", "/v2/"].into_iter().all(|path| filled.get(path).send().status == 503)
    });
    wait_until("the status to count its vote as lost", CLUSTER_TIMEOUT, || {
        other.get("/api/v1/status").send().json()["voters_well"] == 2
    });
    fs::remove_file(filler).expect("freed");
    wait_until("pushes through the node to work after space was freed", CLUSTER_TIMEOUT, || {
        push_image(&filled, REPOSITORY, &rig.journal, false).is_ok()
    });
    rig.assert_nothing_lost(&LoadResult::default());
}

#[test]
fn a_leader_whose_disk_others_filled_lets_another_node_lead() {
    let mut rig = TestCluster::on_new_volumes(FileSystem::Ext4, [FILLED_MIB; NODES]);
    let leader = rig.cluster.leader();
    take_last_byte(&rig.volumes[leader]);
    wait_until("another node to lead", CLUSTER_TIMEOUT, || rig.cluster.leader() != leader);
    for place in (0..NODES).filter(|place| *place != leader) {
        let client = rig.cluster.nodes[place].root();
        wait_until("a push to be accepted", CLUSTER_TIMEOUT, || {
            push_image(&client, REPOSITORY, &rig.journal, false).is_ok()
        });
    }
}

/// Fills the volume as other programs may do. Returns the path of the file.
fn take_last_byte(volume: &Volume) -> PathBuf {
    let path = volume.path().join("filler");
    let mut file = File::create(&path).expect("a file");
    for size in [1 << 20, 4096, 1] {
        while file.write_all(&vec![1; size]).is_ok() {}
    }
    path
}

/// Pushes more through the small node than its disk holds. Begins a blob again after a 503, as docker does. Returns how
/// often that was necessary.
fn overfill(rig: &TestCluster) -> usize {
    let (small, mut repeated) = (rig.cluster.nodes[SMALL_NODE].root(), 0);
    for _ in 0..PUSHED_MIB {
        let blob = unique_bytes(1 << 20);
        wait_until("a push through the full node to be accepted", CLUSTER_TIMEOUT, || {
            let Err(refused) = push_blob(&small, REPOSITORY, &rig.journal, &blob) else { return true };
            refused.expect("an answer rather than a broken connection").assert_refused(&[503]);
            repeated += 1;
            false
        });
    }
    repeated
}

fn forget(journal: &Journal, tag: &str) {
    let gone: Vec<_> = journal.all().into_iter().filter(|promise| promise.reference == tag).collect();
    for promise in gone {
        journal.forget_within(promise.acked, promise.acked);
    }
}
