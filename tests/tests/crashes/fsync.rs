//! One fsync fails on one of three nodes. That node must acknowledge no write until it is restarted, and the other
//! nodes keep working.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use tests::Server;
use tests::content::{sha256, unique_bytes};
use tests::fsync::{FailingFsync, newest_log_segment};
use tests::journal::Journal;
use tests::load::{LoadResult, REPOSITORY, push_blob, push_image};
use tests::registry::with_query;

use crate::crashes::rig::{NODES, TestCluster};
use crate::crashes::{report, size, time_summary};

/// Number of pushes after which the state was synced for certain. It is synced about every 64 log entries.
const MAX_PUSHES_UNTIL_SYNC: usize = 200;
/// Number of pushes to the failed node. All of them must fail.
const PUSHES_AFTER_FAILURE: usize = 4;

/// The call that fails.
#[derive(Clone, Copy, Debug)]
enum FailingFile {
    /// The Raft log of the leader.
    LeadersLog,
    /// The Raft log of a follower.
    FollowersLog,
    /// The replicated state of a follower.
    State,
    /// The data of an upload, on the node that receives it.
    Upload,
}

#[test]
fn after_a_failed_fsync_one_node_acknowledges_nothing_and_the_others_go_on() {
    let rounds = size(1, 25);
    let mut rig = TestCluster::new();
    for victim in
        [FailingFile::LeadersLog, FailingFile::FollowersLog, FailingFile::State, FailingFile::Upload]
    {
        let resumed: Vec<Duration> = (0..rounds).map(|_| fail_one_fsync(&mut rig, victim)).collect();
        report(
            "fsync",
            &format!(
                "{victim:?}: {rounds} failed fsyncs, no acknowledgement by that node after one; writes through the others after {}",
                time_summary(&resumed),
            ),
        );
    }
    let verdict = rig.assert_nothing_lost(&LoadResult::default());
    report("fsync", &format!("all there after the restarts: {verdict}"));
}

/// Makes one fsync fail. Returns how long it took until both other nodes acknowledged a push.
fn fail_one_fsync(rig: &mut TestCluster, victim: FailingFile) -> Duration {
    let leader = rig.cluster.leader();
    let place = if matches!(victim, FailingFile::LeadersLog) { leader } else { (leader + 1) % NODES };
    rig.wait_until_writable(place);
    let node = &rig.cluster.nodes[place];
    let (root, location) = (node.root(), node.root().start_upload(REPOSITORY));
    let bytes = unique_bytes(600 << 10);
    root.patch(&location).body(bytes.clone()).send().assert_status(202);
    let path = path_of(node, victim, &location);
    let fault = FailingFsync::inject(node.pid(), &path, &node.file("strace"));
    if matches!(victim, FailingFile::Upload) {
        let close = with_query(&location, &format!("digest={}", sha256(&bytes)));
        root.put(close).send().assert_refused(&[503]);
    } else {
        // The node may acknowledge pushes until the fsync fails. Pushes of other clients can cause that fsync too.
        for _ in 0..MAX_PUSHES_UNTIL_SYNC {
            if fault.has_failed() || push_image(&root, REPOSITORY, &rig.journal, false).is_err() {
                break;
            }
        }
    }
    assert!(fault.has_failed(), "{victim:?}: {} was never synced\n{}", path.display(), rig.recent_warnings());
    assert_fenced(node);
    let resumed = (1..NODES).map(|step| rig.wait_until_writable((place + step) % NODES)).sum();
    // The disk works again, but the node must still refuse writes.
    drop(fault);
    assert_fenced(&rig.cluster.nodes[place]);
    rig.cluster.nodes[place].kill();
    rig.cluster.nodes[place].restart();
    rig.wait_until_writable(place);
    resumed
}

fn path_of(node: &Server, victim: FailingFile, location: &str) -> PathBuf {
    let upload = location.split('?').next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    let data = node.data_dir();
    let path = match victim {
        FailingFile::LeadersLog | FailingFile::FollowersLog => newest_log_segment(&data),
        FailingFile::State => data.join("metadata/state.db"),
        FailingFile::Upload => data.join(format!("blobs/uploads/{upload}.data")),
    };
    assert!(fs::exists(&path).is_ok_and(|found| found), "{} does not exist", path.display());
    path
}

/// Checks that the node is running, reports that it is not ready, and acknowledges no blob.
fn assert_fenced(node: &Server) {
    let probe = |target: &str| node.anonymous().get(target).send().status;
    tests::wait_until("the node to say that it is not ready", tests::cluster::CLUSTER_TIMEOUT, || {
        probe("/readyz") == 503
    });
    assert_eq!(probe("/healthz"), 200);
    for _ in 0..PUSHES_AFTER_FAILURE {
        let refused = push_blob(&node.root(), REPOSITORY, &Journal::default(), &unique_bytes(3000));
        let answer = refused.expect_err("acknowledged after a failed fsync").expect("an answer");
        answer.assert_refused(&[503]);
    }
}
