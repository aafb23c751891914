//! The volume is full. The node refuses pushes with a clear error, still serves pulls and deletes, and accepts pushes
//! again soon after space was freed, without a restart.

use std::fs;
use std::time::{Duration, Instant};

use tests::content::{sha256, unique_bytes};
use tests::http::Client;
use tests::journal::Journal;
use tests::load::{push_blob, push_image};
use tests::raw::HttpResponse;

use crate::faults::kill::log_tail;
use crate::faults::node::{NodeSetup, wait_until};
use crate::faults::report;
use tests::volume::{FileSystem, Volume};

const VOLUME_MIB: u64 = 40;
const BALLAST_SIZE: usize = 20 << 20;
/// Longest time until pushes work again after space was freed.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of pushes that exceeds the volume's space in any case.
const MAX_PUSHES: usize = 1000;

#[test]
fn a_full_volume_refuses_pushes_and_nothing_else() {
    let volume = Volume::new(FileSystem::Ext4, VOLUME_MIB);
    let ballast = volume.path().join("ballast");
    fs::write(&ballast, vec![1; BALLAST_SIZE]).expect("room for the ballast");
    let place = NodeSetup::at(&volume.path().join("data"));
    let (node, journal, root) = (place.start(), Journal::default(), place.root());

    let tag = push_image(&root, "full/images", &journal, false).expect("the first image fits");
    let (refused, pushed) = fill(&root, &journal);
    assert_says_full(&refused);
    // Push small blobs too, to use the last space that the node gives.
    let small = fill_with(&root, &journal, 2000);
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(2)
        && push_image(&root, "full/images", &journal, false).is_ok()
    {}
    journal.verify_all(&root, 2).assert_intact(|| log_tail(&node));

    let deleted = root.delete(format!("/v2/full/images/manifests/{tag}")).send();
    deleted.assert_status(202);
    assert_eq!(root.get(format!("/v2/full/images/manifests/{tag}")).send().status, 404);
    assert_eq!(node.probe("/healthz").map(|answer| answer.status), Some(200));

    fs::remove_file(&ballast).expect("freed");
    let freed = Instant::now();
    let before = journal.len();
    wait_until("pushes to work after space was freed", RECOVERY_TIMEOUT, || {
        push_image(&root, "full/images", &journal, false).is_ok()
    });
    let recovered = freed.elapsed();
    assert!(journal.len() > before);
    let kept: Vec<_> = journal.all().into_iter().filter(|promise| promise.reference != tag).collect();
    let lost: Vec<_> = kept
        .iter()
        .filter(|promise| tests::journal::check_push(&root, promise) != tests::journal::PushCheck::Intact)
        .collect();
    assert!(lost.is_empty(), "{lost:?}\n{}", log_tail(&node));
    report(
        "full disk",
        &format!(
            "{pushed} MiB-blobs and {small} small ones until {}; {} pushes intact; pushes work {recovered:?} after space was freed",
            refused.status,
            kept.len(),
        ),
    );

    // The node must also start again after its disk was full.
    node.kill();
    let node = place.start();
    let lost = kept
        .iter()
        .filter(|promise| tests::journal::check_push(&root, promise) != tests::journal::PushCheck::Intact)
        .count();
    assert_eq!(lost, 0, "{}", log_tail(&node));
    assert!(!node.log().contains("panicked"), "{}", log_tail(&node));
}

#[test]
fn failed_uploads_make_room_for_the_next_push() {
    let volume = Volume::new(FileSystem::Ext4, 2 * VOLUME_MIB);
    let place = NodeSetup::at(&volume.path().join("data"));
    let (_node, root, part) = (place.start(), place.root(), unique_bytes(4 << 20));
    let uploads = [(); 4].map(|()| root.start_upload("full/large"));
    let is_stored = |upload: &String| root.patch(upload).body(part.clone()).send().status == 202;
    while uploads.iter().all(is_stored) {}
    let target = format!("/v2/full/small/blobs/uploads/?digest={}", sha256(&part));
    wait_until("a small push to work", RECOVERY_TIMEOUT, || {
        root.post(&target).body(part.clone()).send().status == 201
    });
}

/// Pushes blobs of 1 MiB until one is refused. Returns that response, and the number of accepted blobs.
fn fill(root: &Client, journal: &Journal) -> (HttpResponse, usize) {
    for pushed in 0..MAX_PUSHES {
        if let Err(refused) = push_blob(root, "full/images", journal, &unique_bytes(1 << 20)) {
            return (refused.expect("an answer rather than a broken connection"), pushed);
        }
    }
    panic!("the volume did not become full");
}

/// Pushes blobs of `size` bytes until one is refused. Returns the number of accepted blobs.
fn fill_with(root: &Client, journal: &Journal, size: usize) -> usize {
    for pushed in 0..MAX_PUSHES {
        match push_blob(root, "full/images", journal, &unique_bytes(size)) {
            Ok(_) => {}
            Err(refused) => {
                assert_says_full(&refused.expect("an answer"));
                return pushed;
            }
        }
    }
    MAX_PUSHES
}

/// Checks for an OCI error response with status 507, or 503 with a `Retry-After` header.
fn assert_says_full(answer: &HttpResponse) {
    answer.assert_refused(&[507, 503]);
    assert!(answer.status == 507 || answer.header("retry-after").is_some(), "{:?}", answer.headers);
}
