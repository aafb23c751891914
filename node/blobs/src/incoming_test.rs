//! Tests of copies from other nodes: rejected data, crashes, shared transfers and durability.

use std::fs::{self, File};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use proto::identity::NodeId;
use proto::upload::UploadId;

use crate::file::SYNC_EVERY;
use crate::pieces::{LEAF_SIZE, PieceHasher, leaf_count};
use crate::testing::{TestStore, content, sha256};
use crate::{BlobCopy, BlobError, IncomingCopy};

const KIB: usize = 1024;

/// A blob as stored on another node.
struct RemoteBlob {
    copy: BlobCopy,
    list: Bytes,
    content: Vec<u8>,
}

impl RemoteBlob {
    fn new(size: usize) -> Self {
        let content = content(size);
        let mut list = Vec::new();
        let mut hasher = PieceHasher::new();
        hasher.update(&content, &mut list);
        let pieces_root = hasher.finish(&mut list);
        let generation = UploadId::new(NodeId::new(7).expect("not zero"), size as u128);
        let copy = BlobCopy { digest: sha256(&content), size: size as u64, generation, pieces_root };
        Self { copy, list: list.into(), content }
    }

    fn leaf(&self, index: u64) -> Bytes {
        let leaf = self.content.chunks(LEAF_SIZE as usize).nth(index as usize).unwrap_or_default();
        Bytes::copy_from_slice(leaf)
    }

    fn leaves(&self) -> u64 {
        leaf_count(self.copy.size)
    }

    async fn put_all(&self, incoming: &IncomingCopy) {
        incoming.put_list(self.list.clone()).await.expect("the list is right");
        for index in (0..self.leaves()).rev() {
            incoming.put_leaf(index, self.leaf(index)).await.expect("the leaf is right");
        }
    }
}

/// Returns the content of the partial file.
fn partial(test: &TestStore, copy: &BlobCopy) -> Vec<u8> {
    fs::read(test.store.disk().layout.incoming(&copy.digest, copy.generation).data).expect("a partial file")
}

#[tokio::test]
async fn a_small_copy_is_checked_and_synced_like_a_fetched_one() {
    let test = TestStore::new().await;
    for size in [0, 10 * KIB] {
        let blob = RemoteBlob::new(size);
        let wrong = test.store.write_small(&blob.copy, vec![1; size.max(1)].into()).await;
        assert!(matches!(wrong, Err(BlobError::WrongPiece)) && !test.path(&blob.copy).exists());
        let mut syncs = Vec::new();
        for _ in 0..2 {
            let before = test.store.metrics().fsyncs.get();
            test.store.write_small(&blob.copy, blob.leaf(0)).await.expect("stored");
            syncs.push(test.store.metrics().fsyncs.get() - before);
        }
        assert!(syncs[0] >= 2 && syncs[1] == 0, "{syncs:?}");
        assert_eq!(test.read(&blob.copy).await.expect("read"), blob.content);
    }
    assert!(test.names("uploads").is_empty());
}

#[tokio::test]
async fn the_first_read_of_a_received_copy_compares_fast_checksums() {
    let (test, blob) = (TestStore::new().await, RemoteBlob::new(1500 * KIB));
    // Two leaves come ahead, the others after the piece list.
    let ahead = test.store.speculative_copy(blob.copy.generation).await.expect("it begins");
    ahead.write(0, Bytes::copy_from_slice(&blob.content[..600 * KIB])).await.expect("written");
    let incoming = test.store.receive(blob.copy).await.expect("it begins");
    blob.put_all(&incoming).await;
    let copy = incoming.finish().await.expect("all leaves are there");
    assert!(test.read(&copy).await.expect("the copy is intact") == blob.content);
    let metrics = test.store.metrics();
    assert!(metrics.speculative_bytes.get() > 0 && metrics.verified_bytes.get() >= copy.size);
    assert_eq!(metrics.hashed_bytes.get(), 0);
}

#[tokio::test]
async fn leaves_in_any_order_become_a_copy_of_that_generation() {
    let test = TestStore::new().await;
    for size in [0, 1, 256 * KIB, 256 * KIB + 1, 1000 * KIB] {
        let remote = RemoteBlob::new(size);
        let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
        remote.put_all(&incoming).await;
        assert_eq!(incoming.missing(), 0);
        assert_eq!(incoming.finish().await.expect("the copy is complete"), remote.copy);
        assert_eq!(test.read(&remote.copy).await.expect("the copy is readable"), remote.content);
        let reader = test.store.open_copy(&remote.copy).await.expect("it opens");
        assert_eq!(reader.piece_list(), remote.list);
        assert_eq!(reader.leaf(0).await.expect("checked"), Some(remote.leaf(0)));
        assert_eq!(reader.leaf(remote.leaves()).await.expect("no error"), None);
        assert!(test.store.incoming(&remote.copy.digest, remote.copy.generation).is_none());
        assert_eq!(test.list_path(&remote.copy).exists(), size > 256 * KIB);
    }
    assert!(test.names("uploads").is_empty());
}

#[tokio::test]
async fn a_list_of_another_blob_is_refused_and_leaves_wait_for_the_right_one() {
    let test = TestStore::new().await;
    let (remote, other) = (RemoteBlob::new(900 * KIB), RemoteBlob::new(901 * KIB));
    let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
    let early = incoming.put_leaf(0, remote.leaf(0)).await;
    assert!(matches!(early, Err(BlobError::Incomplete { missing: 4 })));
    let mut flipped = remote.list.to_vec();
    flipped[40] ^= 1;
    for wrong in [other.list.clone(), remote.list.slice(32..), Bytes::new(), flipped.into()] {
        assert!(matches!(incoming.put_list(wrong).await, Err(BlobError::WrongPiece)));
        assert!(incoming.piece_list().is_none());
    }
    let names = test.names("uploads");
    assert!(names.iter().all(|name| name.ends_with(".incoming")), "no list on the disk: {names:?}");
    incoming.put_list(remote.list.clone()).await.expect("the right one");
    assert_eq!(incoming.piece_list().as_deref(), Some(remote.list.as_ref()));
    assert_eq!(test.store.metrics().pieces_refused.get(), 4);
}

#[tokio::test]
async fn a_bad_leaf_never_reaches_the_disk() {
    let test = TestStore::new().await;
    let remote = RemoteBlob::new(900 * KIB);
    let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
    incoming.put_list(remote.list.clone()).await.expect("the list is right");
    incoming.put_leaf(0, remote.leaf(0)).await.expect("the leaf is right");
    let before = partial(&test, &remote.copy);
    let mut flipped = remote.leaf(1).to_vec();
    flipped[1000] ^= 1;
    let longer = [remote.leaf(1).as_ref(), b"x"].concat();
    let wrong = [
        (1, Bytes::from(flipped)),
        // The copy already has leaf 0.
        (0, remote.leaf(1)),
        (1, longer.into()),
        (1, remote.leaf(1).slice(1..)),
        (1, Bytes::new()),
        (1, remote.leaf(2)),
        (4, remote.leaf(3)),
        (u64::MAX, remote.leaf(3)),
    ];
    for (index, leaf) in wrong {
        assert!(matches!(incoming.put_leaf(index, leaf).await, Err(BlobError::WrongPiece)));
        assert_eq!(partial(&test, &remote.copy), before);
    }
    assert!(matches!(incoming.finish().await, Err(BlobError::Incomplete { missing: 3 })));
    assert!(!test.path(&remote.copy).exists());
}

#[tokio::test]
async fn a_crash_in_the_middle_costs_only_what_was_not_written() {
    let test = TestStore::new().await;
    let remote = RemoteBlob::new(2000 * KIB);
    let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
    incoming.put_list(remote.list.clone()).await.expect("the list is right");
    for index in [1, 3, 5, 7] {
        incoming.put_leaf(index, remote.leaf(index)).await.expect("the leaf is right");
    }
    drop(incoming);
    // Simulates a crash that damaged one leaf.
    let path = test.store.disk().layout.incoming(&remote.copy.digest, remote.copy.generation).data;
    let mut torn = fs::read(&path).expect("a partial file");
    torn[3 * LEAF_SIZE as usize + 100] ^= 1;
    fs::write(&path, torn).expect("written");
    let test = test.reopen().await;
    let incoming = test.store.receive(remote.copy).await.expect("the transfer continues");
    assert_eq!(incoming.piece_list().as_deref(), Some(remote.list.as_ref()));
    assert_eq!(incoming.leaf_bitmap(), [0b1010_0010]);
    assert_eq!(incoming.missing(), 5);
    for index in [0, 2, 3, 4, 6] {
        incoming.put_leaf(index, remote.leaf(index)).await.expect("the leaf is right");
    }
    incoming.finish().await.expect("the copy is complete");
    assert_eq!(test.read(&remote.copy).await.expect("the copy is intact"), remote.content);
}

#[tokio::test]
async fn without_a_proven_list_nothing_on_the_disk_is_believed() {
    let test = TestStore::new().await;
    let remote = RemoteBlob::new(900 * KIB);
    let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
    remote.put_all(&incoming).await;
    drop(incoming);
    let list = test.store.disk().layout.incoming(&remote.copy.digest, remote.copy.generation).list;
    fs::write(&list, vec![0; remote.list.len()]).expect("written");
    let test = test.reopen().await;
    let incoming = test.store.receive(remote.copy).await.expect("the transfer starts anew");
    assert_eq!((incoming.missing(), incoming.piece_list()), (4, None));
    remote.put_all(&incoming).await;
    incoming.finish().await.expect("the copy is complete");
    assert_eq!(test.read(&remote.copy).await.expect("the copy is intact"), remote.content);
}

#[tokio::test]
async fn all_who_ask_for_one_copy_share_it() {
    let test = TestStore::new().await;
    let remote = RemoteBlob::new(900 * KIB);
    let asked = (0..8).map(|_| test.store.receive(remote.copy));
    let handles = futures::future::try_join_all(asked).await.expect("all transfers start");
    handles[0].put_list(remote.list.clone()).await.expect("the list is right");
    let puts = (0..4).flat_map(|index| handles.iter().map(move |handle| (index, handle)));
    let puts = puts.map(|(index, handle)| handle.put_leaf(index, remote.leaf(index)));
    futures::future::try_join_all(puts).await.expect("all are right");
    assert!(handles.iter().all(|handle| handle.missing() == 0));
    let finished =
        futures::future::try_join_all(handles.iter().map(IncomingCopy::finish)).await.expect("one copy");
    assert!(finished.iter().all(|copy| *copy == remote.copy));
    assert_eq!(test.store.metrics().copies_received.get(), 1);
    assert_eq!(test.store.take_received_copies(), Some(vec![remote.copy]));
    assert_eq!(test.read(&remote.copy).await.expect("the copy is intact"), remote.content);
    let changed = BlobCopy { size: 5, ..remote.copy };
    let _running = test.store.receive(remote.copy).await.expect("the transfer starts again");
    assert!(matches!(test.store.receive(changed).await, Err(BlobError::WrongPiece)));
}

#[tokio::test]
async fn leaves_are_served_while_the_rest_is_on_its_way() {
    let test = TestStore::new().await;
    let remote = RemoteBlob::new(600 * KIB);
    let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
    incoming.put_list(remote.list.clone()).await.expect("the list is right");
    assert_eq!(incoming.leaf(2).await.expect("no error"), None);
    for index in [2, 0] {
        incoming.put_leaf(index, remote.leaf(index)).await.expect("the leaf is right");
    }
    assert_eq!(incoming.leaf(2).await.expect("checked"), Some(remote.leaf(2)));
    assert_eq!(incoming.leaf(1).await.expect("no error"), None, "leaf 1 is still missing");
    let found = test.store.incoming(&remote.copy.digest, remote.copy.generation).expect("it is found");
    found.put_leaf(1, remote.leaf(1)).await.expect("the leaf is right");
    assert_eq!(incoming.leaf(1).await.expect("checked"), Some(remote.leaf(1)));
    assert_eq!(incoming.leaf(3).await.expect("no error"), None, "the blob has three leaves");
}

#[tokio::test]
async fn a_leaf_that_the_disk_changed_is_not_served() {
    let test = TestStore::new().await;
    let remote = RemoteBlob::new(600 * KIB);
    let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
    remote.put_all(&incoming).await;
    let path = test.store.disk().layout.incoming(&remote.copy.digest, remote.copy.generation).data;
    let mut content = fs::read(&path).expect("a file");
    content[5] ^= 1;
    fs::write(&path, content).expect("the file is damaged");
    assert!(matches!(incoming.leaf(0).await, Err(BlobError::Damaged)));
    assert!(matches!(incoming.finish().await, Err(BlobError::Incomplete { missing: 1 })));
    incoming.put_leaf(0, remote.leaf(0)).await.expect("it can be fetched again");
    incoming.finish().await.expect("the copy is complete");
    assert_eq!(incoming.leaf(0).await.expect("a slow reader goes on"), Some(remote.leaf(0)));
    assert_eq!(test.read(&remote.copy).await.expect("the copy is intact"), remote.content);
}

#[tokio::test]
async fn finishing_is_durable_and_heals_what_lay_there() {
    let test = TestStore::new().await;
    for (size, files) in [(100 * KIB, 1), (900 * KIB, 2)] {
        let remote = RemoteBlob::new(size);
        for damaged in [false, true] {
            if damaged {
                fs::write(test.path(&remote.copy), b"short").expect("the file is damaged");
                assert!(matches!(test.read(&remote.copy).await, Err(BlobError::Damaged)));
                assert!(test.store.is_damaged(&remote.copy.digest));
            }
            let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
            remote.put_all(&incoming).await;
            let before = test.store.metrics().fsyncs.get();
            incoming.finish().await.expect("the copy is complete");
            let folder = u64::from(!damaged);
            assert_eq!(
                test.store.metrics().fsyncs.get(),
                before + files + 1 + folder,
                "file, piece list and folders are synced"
            );
            assert!(!test.store.is_damaged(&remote.copy.digest));
            assert_eq!(test.read(&remote.copy).await.expect("the copy is intact"), remote.content);
        }
    }
    assert!(test.names("quarantine").is_empty());
}

#[tokio::test]
async fn a_large_copy_is_synced_while_it_arrives() {
    let test = TestStore::new().await;
    let remote = RemoteBlob::new(SYNC_EVERY as usize);
    let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
    let before = test.store.metrics().fsyncs.get();
    remote.put_all(&incoming).await;
    let synced = async {
        while test.store.metrics().fsyncs.get() == before {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), synced).await.expect("synced in the background");
    incoming.finish().await.expect("the copy is complete");
}

#[tokio::test]
async fn a_finish_waits_for_a_running_sync_and_reports_its_failure() {
    let test = TestStore::new().await;
    let remote = RemoteBlob::new(SYNC_EVERY as usize);
    let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
    let (started, end) = test.store.disk().volume.fail_next_sync();
    remote.put_all(&incoming).await;
    started.await.expect("the file is synced in the background");
    let mut finishing = Box::pin(incoming.finish());
    let early = tokio::time::timeout(Duration::from_millis(500), &mut finishing).await;
    assert!(early.is_err(), "a receipt although a write failed: {early:?}");
    drop(end);
    assert!(matches!(finishing.await, Err(BlobError::VolumeFailed)));
}

#[tokio::test]
async fn a_failed_volume_and_a_full_one_take_nothing() {
    let test = TestStore::new().await;
    let remote = RemoteBlob::new(600 * KIB);
    let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
    incoming.put_list(remote.list.clone()).await.expect("the list is right");
    test.store.disk().volume.pretend_full(true);
    assert!(matches!(incoming.put_leaf(0, remote.leaf(0)).await, Err(BlobError::Full)));
    assert!(matches!(test.store.receive(remote.copy).await, Err(BlobError::Full)));
    test.store.disk().volume.pretend_full(false);
    remote.put_all(&incoming).await;
    test.store.disk().volume.pretend_failed();
    assert!(matches!(incoming.finish().await, Err(BlobError::VolumeFailed)));
    assert!(!test.path(&remote.copy).exists());
    assert!(matches!(test.store.receive(remote.copy).await, Err(BlobError::VolumeFailed)));
    let test = test.reopen().await;
    let incoming = test.store.receive(remote.copy).await.expect("the transfer continues after the restart");
    incoming.finish().await.expect("the copy is complete");
}

#[tokio::test]
async fn what_nobody_goes_on_with_expires() {
    let test = TestStore::new().await;
    let (held, left) = (RemoteBlob::new(600 * KIB), RemoteBlob::new(700 * KIB));
    let _held = test.store.receive(held.copy).await.expect("the transfer starts");
    for remote in [&held, &left] {
        let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
        incoming.put_list(remote.list.clone()).await.expect("the list is right");
    }
    let day = Duration::from_secs(24 * 3600);
    let expire = || test.store.expire_incoming(day);
    assert_eq!(expire().await.expect("expired without an error"), 0, "both are fresh");
    for name in test.names("uploads") {
        let file = File::options().write(true).open(test.root().join("uploads").join(name)).expect("a file");
        file.set_modified(SystemTime::now() - 2 * day).expect("the time stamp is set back");
    }
    assert_eq!(expire().await.expect("expired without an error"), 1, "the copy with an open handle stays");
    assert!(test.names("uploads").iter().all(|name| name.contains(&held.copy.digest.hex())));
}

#[tokio::test]
async fn a_copy_that_does_not_fit_waits_for_the_cache_to_make_room() {
    let test = TestStore::new().await;
    let remote = RemoteBlob::new(600 * KIB);
    let volume = &test.store.disk().volume;
    volume.pretend_full(true);
    // Control: without cached copies there is nothing to wait for.
    assert!(matches!(test.store.receive(remote.copy).await, Err(BlobError::Full)));
    let metrics = test.store.metrics();
    assert!(metrics.shortage_bytes.swap(0, Ordering::Relaxed) > 0);
    metrics.cache_bytes.store(1, Ordering::Relaxed);
    let make_room = async {
        while metrics.shortage_bytes.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        volume.pretend_full(false);
    };
    let received = async { tokio::join!(test.store.receive(remote.copy), make_room) };
    let received = tokio::time::timeout(Duration::from_secs(60), received).await;
    let (incoming, ()) = received.expect("the copy waits for room, and gets it");
    assert_eq!(incoming.expect("there is room now").missing(), 3);
}

#[test]
fn a_fetch_and_a_push_of_the_same_blob_that_end_together_do_not_block_each_other() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let meet = async {
        let test = TestStore::new().await;
        for round in 1..=50 {
            let remote = RemoteBlob::new(1000 * round);
            let staged = test.put(&remote.content).await;
            let incoming = test.store.receive(remote.copy).await.expect("the transfer starts");
            remote.put_all(&incoming).await;
            let (_, adopted) =
                tokio::join!(incoming.finish(), test.store.adopt(&staged, remote.copy.generation));
            assert_eq!(adopted.expect("it is staged"), remote.copy);
            assert_eq!(test.read(&remote.copy).await.expect("one of the two copies"), remote.content);
        }
    };
    let ended = runtime.block_on(async { tokio::time::timeout(Duration::from_secs(60), meet).await });
    // Without this, a deadlock would keep the runtime waiting for its threads for ever.
    runtime.shutdown_background();
    ended.expect("both end");
}
