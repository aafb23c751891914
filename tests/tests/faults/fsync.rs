//! One fsync fails. Until its restart, the node must acknowledge no write and never retry the fsync, but still serve
//! pulls. After the restart, all acknowledged pushes must be there.

use std::fs;

use tests::content::{sha256, unique_bytes, unique_number};
use tests::fsync::{FailingFsync, newest_log_segment};
use tests::journal::Journal;
use tests::load::{push_blob, push_image};
use tests::registry::with_query;

use crate::faults::kill::log_tail;
use crate::faults::node::{NODE_TIMEOUT, Node, NodeSetup, wait_until};
use crate::faults::{report, size};

/// Number of images pushed before the failure.
const PUSHES_BEFORE_FAILURE: usize = 5;
/// Number of pushes after the failure. All of them must fail.
const PUSHES_AFTER_FAILURE: usize = 6;
/// Number of pushes after which the state was synced for certain. It is synced every 64 writes.
const MAX_PUSHES_UNTIL_SYNC: usize = 150;

/// The call that fails.
#[derive(Clone, Copy, Debug)]
enum FailingFile {
    /// The data of an upload.
    UploadData,
    /// The directory to which the blob is moved.
    BlobFolder,
    /// The Raft log.
    Log,
    /// The replicated state.
    State,
}

#[test]
fn after_a_failed_fsync_of_an_upload_nothing_is_acknowledged_until_a_restart() {
    fail_once(FailingFile::UploadData);
}

#[test]
fn after_a_failed_fsync_of_a_blob_folder_nothing_is_acknowledged_until_a_restart() {
    fail_once(FailingFile::BlobFolder);
}

#[test]
fn after_a_failed_fsync_of_the_log_nothing_is_acknowledged_until_a_restart() {
    fail_once(FailingFile::Log);
}

#[test]
fn after_a_failed_fsync_of_the_state_nothing_is_acknowledged_until_a_restart() {
    fail_once(FailingFile::State);
}

fn fail_once(victim: FailingFile) {
    let rounds = size(1, 100);
    for _ in 0..rounds {
        fail_one_fsync(victim);
    }
    report(
        "fsync",
        &format!(
            "{victim:?}: {rounds} failed fsyncs, no acknowledgement after one, nothing lost after the restart"
        ),
    );
}

fn fail_one_fsync(victim: FailingFile) {
    let place = NodeSetup::new();
    let (node, journal, root) = (place.start(), Journal::default(), place.root());
    let repository = format!("fsync/r{}", unique_number());
    for _ in 0..PUSHES_BEFORE_FAILURE {
        push_image(&root, &repository, &journal, false).expect("pushed");
    }

    let bytes = unique_bytes(600 << 10);
    let digest = sha256(&bytes);
    let location = root.start_upload(&repository);
    root.patch(&location).body(bytes).send().assert_status(202);
    let shard = digest.trim_start_matches("sha256:").get(..2).expect("hex").to_owned();
    let shard = place.data.join("blobs/blobs/sha256").join(shard);
    fs::create_dir_all(&shard).expect("the folder");
    let path = match victim {
        FailingFile::UploadData => {
            let upload = location.rsplit('/').next().unwrap_or_default();
            place.data.join(format!("blobs/uploads/{upload}.data"))
        }
        FailingFile::BlobFolder => shard,
        FailingFile::Log => newest_log_segment(&place.data),
        FailingFile::State => place.data.join("metadata/state.db"),
    };
    assert!(path.exists(), "{} does not exist", path.display());
    let fault = FailingFsync::inject(node.pid(), &path, &place.file("strace"));

    if matches!(victim, FailingFile::State) {
        push_until_it_fails(&place, &repository, &journal, &fault);
    } else {
        let close = with_query(&location, &format!("digest={digest}"));
        let answer = root.put(close).send();
        answer.assert_refused(&[503]);
        assert!(fault.has_failed(), "{} was never synced\n{}", path.display(), log_tail(&node));
    }
    assert_fenced(&place, &node, &repository);
    // The disk works again, but the node must still refuse writes.
    drop(fault);
    assert_fenced(&place, &node, &repository);
    let verdict = journal.verify_all(&root, 2);
    // Without its log or state, the node cannot know the current digest of a tag. Pulls by digest must still work.
    let may_wait = |target: &String| {
        matches!(victim, FailingFile::Log | FailingFile::State) && !target.contains("sha256:")
    };
    let silent: Vec<_> = verdict.unavailable.iter().filter(|target| !may_wait(target)).collect();
    assert!(
        verdict.lost.is_empty() && verdict.wrong.is_empty() && silent.is_empty(),
        "{verdict}\n{}",
        log_tail(&node)
    );

    node.kill();
    let node = place.start();
    journal.verify_all(&place.root(), 2).assert_intact(|| log_tail(&node));
    push_image(&root, &repository, &journal, false).expect("pushes work again after the restart");
    assert!(!node.log().contains("panicked"), "{}", log_tail(&node));
}

/// Pushes until one fails. Pushes before the failed fsync may be acknowledged and are recorded; later ones must fail.
fn push_until_it_fails(place: &NodeSetup, repository: &str, journal: &Journal, fault: &FailingFsync) {
    for _ in 0..MAX_PUSHES_UNTIL_SYNC {
        if push_image(&place.root(), repository, journal, false).is_err() {
            break;
        }
    }
    assert!(fault.has_failed(), "the state was never synced");
}

/// Checks that the node acknowledges no write and reports that it is not ready, while the process runs.
fn assert_fenced(place: &NodeSetup, node: &Node, repository: &str) {
    wait_until("the node to say that it is not ready", NODE_TIMEOUT, || {
        node.probe("/readyz").is_some_and(|answer| answer.status == 503)
    });
    assert_eq!(node.probe("/healthz").map(|answer| answer.status), Some(200), "healthz");
    let nothing = Journal::default();
    for _ in 0..PUSHES_AFTER_FAILURE {
        let bytes = unique_bytes(3000);
        let refused = push_blob(&place.root(), repository, &nothing, &bytes)
            .expect_err("acknowledged after a failed fsync");
        let answer = refused.expect("an answer");
        answer.assert_refused(&[503]);
    }
}
