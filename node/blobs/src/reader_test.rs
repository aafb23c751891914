//! Tests of reading ranges, and of the time for which a check is valid.

use std::fs::{self, FileTimes};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use futures::StreamExt as _;
use proto::upload::UploadId;

use crate::testing::{TestStore, body, content, sha256};
use crate::verification_cache::FileState;
use crate::{BlobCopy, BlobError, BlobStore, Reader, VERIFY_BLOCK_SIZE};

/// Opens a copy and checks all of it, repeatedly until the file's last change is old enough for the check to be cached.
async fn open_fresh(store: &BlobStore, copy: &BlobCopy) -> Reader {
    let reader = store.open_copy(copy).await.expect("it opens");
    let fresh = async {
        while !reader.is_fresh(0..copy.size) {
            reader.ensure_verified(0..copy.size).await.expect("the copy is intact");
        }
    };
    tokio::time::timeout(Duration::from_secs(20), fresh).await.expect("the check is cached in time");
    reader
}

fn verified(test: &TestStore) -> u64 {
    test.store.metrics().verified_bytes.get()
}

#[tokio::test]
async fn reads_stop_at_window_borders_and_at_the_end() {
    let test = TestStore::new().await;
    let content = content(VERIFY_BLOCK_SIZE as usize * 2 + 1000);
    let copy = test.put(&content).await;
    let reader = test.store.open_copy(&copy).await.expect("it opens");
    assert_eq!(reader.size(), content.len() as u64);
    for (offset, max, len) in [
        (0, 10, 10),
        (0, usize::MAX, VERIFY_BLOCK_SIZE as usize),
        (VERIFY_BLOCK_SIZE - 5, 100, 5),
        (VERIFY_BLOCK_SIZE, 100, 100),
        (VERIFY_BLOCK_SIZE * 2, 5000, 1000),
        (VERIFY_BLOCK_SIZE * 2 + 999, 5000, 1),
        (VERIFY_BLOCK_SIZE * 2 + 1000, 5000, 0),
        (u64::MAX, 1, 0),
        (5, 0, 0),
    ] {
        let part = reader.read(offset, max).await.expect("checked bytes");
        let start = (offset as usize).min(content.len());
        assert_eq!(part, content[start..start + len], "{offset} {max}");
    }
}

#[tokio::test]
async fn the_first_read_after_an_upload_checks_every_byte_by_its_fast_checksum() {
    let content = content(VERIFY_BLOCK_SIZE as usize + 300_000);
    for has_older_record in [false, true] {
        let test = TestStore::new().await;
        let upload = test.start().await;
        for part in content.chunks(700_001) {
            upload.append(None, None, body(part, 100_000)).await.expect("appended");
        }
        let staged = upload.finish(sha256(&content)).await.expect("the digest matches");
        let older = UploadId::new(staged.generation.node(), 1);
        let generation = if has_older_record { older } else { staged.generation };
        let copy = test.store.adopt(&staged, generation).await.expect("adopted");
        assert!(!test.store.open_copy(&copy).await.expect("it opens").is_fresh(0..1));
        assert!(test.read(&copy).await.expect("the copy is intact") == content);
        assert!(verified(&test) >= copy.size);
        assert_eq!(test.store.metrics().hashed_bytes.get(), 0, "{has_older_record}");

        let test = test.reopen().await;
        test.read(&copy).await.expect("the copy is intact");
        assert!(test.store.metrics().hashed_bytes.get() >= copy.size, "a new process has no checksums");
    }
}

#[tokio::test]
async fn the_first_read_after_an_upload_finds_a_flip_that_no_time_stamp_shows() {
    let test = TestStore::new().await;
    let content = content(VERIFY_BLOCK_SIZE as usize + 300_000);
    for at in [0, 600_000, content.len() - 1] {
        let upload = test.start().await;
        upload.append(None, None, body(&content, 100_000)).await.expect("appended");
        // Before the end of the upload, so the checksums belong to the time stamps of the damaged file.
        let path = test.store.disk().layout.session(upload.id()).data;
        let file = fs::File::options().write(true).open(path).expect("it opens");
        file.write_at(&[content[at] ^ 1], at as u64).expect("a byte is overwritten");
        let copy = upload.finish(sha256(&content)).await.expect("the received bytes were right");
        let before = test.store.metrics().hashed_bytes.get();
        assert!(matches!(test.read(&copy).await, Err(BlobError::Damaged)), "{at}");
        let hashed = test.store.metrics().hashed_bytes.get() - before;
        assert!((1..=crate::LEAF_SIZE).contains(&hashed), "only the damaged leaf is hashed: {hashed}");
    }
}

#[tokio::test]
async fn a_window_checked_lately_is_not_checked_again() {
    let test = TestStore::new().await;
    let copy = test.put(&content(VERIFY_BLOCK_SIZE as usize + 1000)).await;
    let reader = open_fresh(&test.store, &copy).await;
    let before = verified(&test);
    reader.ensure_verified(0..copy.size).await.expect("fresh");
    reader.read(0, 1000).await.expect("fresh");
    let second = test.store.open_copy(&copy).await.expect("it opens");
    assert!(second.is_fresh(0..copy.size), "readers share the cached checks");
    assert_eq!(verified(&test), before);
    assert!(!reader.is_fresh(0..copy.size + VERIFY_BLOCK_SIZE), "nothing past the end is fresh");
    assert!(reader.is_fresh(5..5));
}

#[tokio::test]
async fn checked_bytes_are_read_whether_or_not_they_are_in_the_page_cache() {
    let test = TestStore::new().await;
    let content = content(700_000);
    let copy = test.put(&content).await;
    let reader = open_fresh(&test.store, &copy).await;
    crate::file::forget_cached_pages(&test.path(&copy));
    for _ in 0..2 {
        assert!(reader.read(1000, 600_000).await.expect("the copy is intact") == content[1000..601_000]);
    }
}

#[tokio::test]
async fn a_check_is_repeated_after_a_minute_even_if_the_pages_are_cached() {
    let test = TestStore::new().await;
    let copy = test.put(&content(700_000)).await;
    let reader = open_fresh(&test.store, &copy).await;
    test.store.disk().clock.skip(Duration::from_secs(60));
    assert!(!reader.is_fresh(0..copy.size));
    let before = verified(&test);
    reader.read(600_000, 10).await.expect("the copy is intact");
    assert_eq!(verified(&test) - before, copy.size, "the whole block is checked");
}

#[tokio::test]
async fn damage_without_a_new_time_stamp_is_found_after_a_minute() {
    let test = TestStore::new().await;
    let copy = test.put(&content(700_000)).await;
    let reader = open_fresh(&test.store, &copy).await;
    let cached = test.store.disk().verification_cache.get(&(copy.digest, copy.generation)).expect("cached");
    let state = || FileState::of(reader.file()).expect("the file is open");
    let checksums = cached.checksums(state(), 0).expect("the block was checked");
    let file = fs::File::options().write(true).open(test.path(&copy)).expect("it opens");
    file.write_at(b"!!", 300_000).expect("bytes are overwritten");
    // A test cannot change a file without its time stamps. So the earlier check is recorded for the new ones.
    while !reader.is_fresh(0..copy.size) {
        cached.record_check(state(), state(), 0, checksums, test.store.disk().clock.now());
    }
    test.store.disk().clock.skip(Duration::from_secs(60));
    assert!(matches!(reader.read(0, 10).await, Err(BlobError::Damaged)));
}

#[tokio::test]
async fn damage_with_a_new_time_stamp_is_found_at_once_even_if_it_was_set_back() {
    let test = TestStore::new().await;
    for backdate in [false, true] {
        let copy = test.put(&content(700_000)).await;
        let reader = open_fresh(&test.store, &copy).await;
        let file = fs::File::options().write(true).open(test.path(&copy)).expect("it opens");
        let modified = file.metadata().expect("metadata").modified().expect("a time");
        file.write_at(b"!!", 300_000).expect("bytes are overwritten");
        if backdate {
            file.set_times(FileTimes::new().set_modified(modified)).expect("the time stamp is set back");
        }
        assert!(!reader.is_fresh(0..10));
        assert!(matches!(reader.ensure_verified(0..10).await, Err(BlobError::Damaged)));
        test.store.remove(&copy.digest, copy.generation).await.expect("removed");
    }
}

#[tokio::test]
async fn a_flip_anywhere_never_comes_out() {
    let test = TestStore::new().await;
    let content = content(VERIFY_BLOCK_SIZE as usize + 300_000);
    for at in [0, 262_143, 262_144, 1_000_000, VERIFY_BLOCK_SIZE as usize, content.len() - 1] {
        let copy = test.put(&content).await;
        let file = fs::File::options().write(true).open(test.path(&copy)).expect("it opens");
        file.write_at(&[content[at] ^ 1], at as u64).expect("bytes are overwritten");
        assert!(matches!(test.read(&copy).await, Err(BlobError::Damaged)), "{at}");
        test.store.remove(&copy.digest, copy.generation).await.expect("removed");
    }
}

/// Returns the parts of `range` that may be sent, up to the first error.
async fn sendable_parts(reader: &Reader, range: Range<u64>) -> (Vec<Range<u64>>, Option<BlobError>) {
    let mut stream = reader.verified_parts(range).boxed();
    let mut parts = Vec::new();
    while let Some(part) = stream.next().await {
        match part {
            Ok(part) => parts.push(part),
            Err(error) => return (parts, Some(error)),
        }
    }
    (parts, None)
}

#[tokio::test]
async fn parts_cover_a_range_in_order_and_end_at_block_borders() {
    const BLOCK: u64 = VERIFY_BLOCK_SIZE;
    let test = TestStore::new().await;
    let copy = test.put(&content(BLOCK as usize * 4 + 1000)).await;
    let reader = test.store.open_copy(&copy).await.expect("it opens");
    let whole =
        [0..BLOCK, BLOCK..BLOCK * 2, BLOCK * 2..BLOCK * 3, BLOCK * 3..BLOCK * 4, BLOCK * 4..copy.size];
    for (range, expected) in [
        (0..copy.size, whole.to_vec()),
        (0..u64::MAX, whole.to_vec()),
        (BLOCK..BLOCK * 2, whole[1..2].to_vec()),
        (5..BLOCK + 7, vec![5..BLOCK, BLOCK..BLOCK + 7]),
        (copy.size..copy.size + 1, vec![]),
    ] {
        let (parts, error) = sendable_parts(&reader, range.clone()).await;
        assert!(error.is_none(), "{range:?}");
        assert_eq!(parts, expected, "{range:?}");
    }
}

#[tokio::test]
async fn a_changed_byte_ends_the_parts_before_its_block() {
    let test = TestStore::new().await;
    let content = content(VERIFY_BLOCK_SIZE as usize * 4 + 1000);
    for block in 0..5 {
        let copy = test.put(&content).await;
        let at = block * VERIFY_BLOCK_SIZE + 999;
        let file = fs::File::options().write(true).open(test.path(&copy)).expect("it opens");
        file.write_at(&[content[at as usize] ^ 1], at).expect("a byte is overwritten");
        let reader = test.store.open_copy(&copy).await.expect("the length is right");
        let (parts, error) = sendable_parts(&reader, 0..copy.size).await;
        assert_eq!(parts.len() as u64, block);
        assert!(matches!(error, Some(BlobError::Damaged)), "{block}");
        test.store.remove(&copy.digest, copy.generation).await.expect("removed");
    }
}

#[tokio::test]
async fn a_byte_that_changes_after_its_block_was_checked_ahead_is_not_sent() {
    let test = TestStore::new().await;
    let content = content(VERIFY_BLOCK_SIZE as usize * 2);
    let copy = test.put(&content).await;
    let reader = open_fresh(&test.store, &copy).await;
    let mut parts = reader.verified_parts(0..copy.size).boxed();
    assert!(matches!(parts.next().await, Some(Ok(part)) if part == (0..VERIFY_BLOCK_SIZE)));
    let file = fs::File::options().write(true).open(test.path(&copy)).expect("it opens");
    file.write_at(&[content[content.len() - 1] ^ 1], copy.size - 1).expect("a byte is overwritten");
    assert!(matches!(parts.next().await, Some(Err(BlobError::Damaged))));
}

#[tokio::test]
async fn a_reader_that_stops_early_leaves_the_rest_unchecked() {
    let test = TestStore::new().await;
    let copy = test.put(&content(VERIFY_BLOCK_SIZE as usize * 8)).await;
    let reader = test.store.open_copy(&copy).await.expect("it opens");
    let mut parts = reader.verified_parts(0..copy.size).boxed();
    assert!(matches!(parts.next().await, Some(Ok(_))));
    drop(parts);
    test.wait_for_removals().await;
    // The first block is checked twice, because the file has only just been written.
    assert!(verified(&test) <= VERIFY_BLOCK_SIZE * 4, "{}", verified(&test));
}
