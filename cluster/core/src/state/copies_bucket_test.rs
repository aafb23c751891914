//! Tests the copies of blobs in a cluster with a bucket.

use super::*;
use crate::command::{BucketCommand, BucketCopy};
use crate::state::bucket::{self, MAX_WRITE_MS};
use crate::state::totals::Subtotals;
use crate::view::StagedView;

fn change(view: &mut MemoryView, command: BucketCommand) -> Response {
    let batch = Batch { time_ms: 1000, commands: vec![Command::Bucket(command)] };
    assert_eq!(Batch::decode(&batch.encode()).unwrap(), batch);
    let response = run(view, Command::Bucket(command));
    finish_recount(view);
    response
}

fn object(content: &str) -> BucketCopy {
    BucketCopy { digest: digest_of(content), generation: generation(1), bucket_version: 1 }
}

fn push(view: &mut MemoryView, content: &str) {
    run(view, ImageCommand::CommitBlob(commit(content, 1, &[1, 2])).into());
}

fn copies(view: &MemoryView, content: &str) -> Copies {
    blob::blob(view, &digest_of(content)).unwrap().unwrap().copies
}

/// Returns a cluster whose bucket has the blob `a`, and whose nodes have released what they may.
fn evicted(disk_copies: u32) -> MemoryView {
    let mut view = five_nodes();
    change(&mut view, BucketCommand::Set { disk_copies });
    push(&mut view, "a");
    assert_eq!(run(&mut view, confirmed("a", &[], &[], &[1, 2])), copies_are(&[1, 2]));
    change(&mut view, BucketCommand::ConfirmCopy { copy: object("a"), started_ms: 0 });
    run(&mut view, confirmed("a", &[], &[], &[1, 2]));
    view
}

#[test]
fn disks_release_their_copies_once_the_bucket_has_the_blob() {
    assert_eq!(copies(&evicted(1), "a"), Copies::on([id(2)]).with_bucket(true));
    let mut view = evicted(0);
    assert_eq!(copies(&view, "a"), Copies::default().with_bucket(true));
    assert!(is_safe(&view, &copies(&view, "a")).unwrap());
    change(&mut view, BucketCommand::ReportLost(object("a")));
    assert_eq!(without_copies(&view, None, 9).unwrap().items.len(), 1);
}

#[test]
fn late_confirmations_and_those_of_other_objects_give_no_mark() {
    let mut view = five_nodes();
    push(&mut view, "old");
    change(&mut view, BucketCommand::Set { disk_copies: 0 });
    push(&mut view, "a");
    let confirm = |copy| Command::Bucket(BucketCommand::ConfirmCopy { copy, started_ms: 0 });
    run(&mut view, confirm(BucketCopy { generation: generation(2), ..object("a") }));
    run(&mut view, confirm(BucketCopy { bucket_version: 0, ..object("a") }));
    assert_eq!(run_at(&mut view, MAX_WRITE_MS + 1, confirm(object("a"))), Response::StagingExpired);
    let queues = UploadQueue::ALL.map(|queue| bucket::waiting(&view, queue, None, 9).unwrap().items);
    assert_eq!(queues, [[digest_of("a")], [digest_of("old")]]);
    let totals = Subtotals::of_state(&view).unwrap().totals();
    assert_eq!((totals.in_bucket.bytes, totals.waiting_for_bucket.bytes), (0, 4));
}

#[test]
fn a_bucket_is_removed_only_when_the_disks_have_its_blobs_or_it_is_lost() {
    let (mut view, refused) = (evicted(0), Response::StillNeeded { example: None });
    assert_eq!(change(&mut view, BucketCommand::Remove), refused);
    change(&mut view, BucketCommand::Drain { is_lost: false });
    run(&mut view, confirmed("a", &[1, 2], &[], &[1]));
    assert_eq!(change(&mut view, BucketCommand::Remove), refused);
    assert_eq!(run(&mut view, confirmed("a", &[3], &[], &[])), copies_are(&[1, 2, 3]));
    assert_eq!(change(&mut view, BucketCommand::Remove), Response::Deleted);

    let mut view = evicted(0);
    change(&mut view, BucketCommand::Drain { is_lost: true });
    assert_eq!(change(&mut view, BucketCommand::Remove), Response::Deleted);
    assert!(copies(&view, "a").are_all_lost());
}

#[test]
fn a_removal_waits_for_an_unused_blob_which_a_push_could_link_again() {
    let (mut view, later_ms) = (evicted(0), 2 * blob::LEASE_MS);
    change(&mut view, BucketCommand::Drain { is_lost: false });
    let CommitBlob { repository, digest, .. } = commit("a", 1, &[]);
    let lease_until_ms = blob::blob(&view, &digest).unwrap().unwrap().lease_until_ms;
    let unlink = ImageCommand::ReleaseLink { repository, digest, lease_until_ms };
    assert_eq!(run_at(&mut view, later_ms, unlink.into()), Response::Unlinked);
    assert!(!bucket::is_drained(&view, later_ms).unwrap());
    run_at(&mut view, later_ms, confirmed("a", &[1, 2, 3], &[], &[]));
    assert!(bucket::is_drained(&view, later_ms).unwrap());
}

#[test]
fn the_fingerprint_ignores_time_and_copies() {
    let mut view = evicted(0);
    let before = bucket::fingerprint(&view).unwrap();
    run_at(&mut view, 5000, confirmed("a", &[3], &[], &[]));
    assert_eq!(bucket::fingerprint(&view).unwrap(), before);
    push(&mut view, "b");
    assert_ne!(bucket::fingerprint(&view).unwrap(), before);
}

#[test]
fn the_totals_follow_each_change() {
    let view = evicted(0);
    let (mut subtotals, mut staged) = (Subtotals::of_state(&view).unwrap(), StagedView::new(&view));
    assert_eq!(subtotals.totals().in_bucket.blobs, 1);
    let commands = vec![Command::Bucket(BucketCommand::ReportLost(object("a")))];
    apply(&mut staged, 2, Batch { time_ms: 1000, commands }).unwrap();
    subtotals.add(Subtotals::of_changes(&staged).unwrap());
    assert_eq!(subtotals, Subtotals::of_state(&staged).unwrap());
    assert_eq!((subtotals.totals().in_bucket.blobs, subtotals.totals().waiting_for_bucket.blobs), (0, 1));
}
