//! Tests of parallel and dropped requests to one upload.

use std::io;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::future::join_all;
use tokio::task::JoinHandle;

use crate::file::SYNC_EVERY;
use crate::testing::{TestStore, body, content, owner, sha256};
use crate::{BlobError, Upload};

/// Starts an append and returns the sender of its body.
fn append_slowly(
    upload: &Upload,
) -> (UnboundedSender<io::Result<Bytes>>, JoinHandle<Result<u64, BlobError>>) {
    let (sender, receiver) = unbounded();
    let upload = upload.clone();
    (sender, tokio::spawn(async move { upload.append(None, None, receiver).await }))
}

async fn wait_offset(upload: &Upload, offset: u64) {
    let reached = async {
        while upload.offset() < offset {
            tokio::task::yield_now().await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(20), reached).await;
    assert!(waited.is_ok(), "the offset is {} and not yet {offset}", upload.offset());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_concurrent_appends_never_mix() {
    let test = TestStore::new().await;
    let upload = test.start().await;
    let mut expected = Vec::new();
    for round in 0..250_u32 {
        let appends = (0..4_u8).map(|writer| {
            let upload = upload.clone();
            let content = vec![writer; 1 + (round as usize * 97) % 3000];
            tokio::spawn(async move { (upload.append(None, None, body(&content, 500)).await, content) })
        });
        let mut written: Vec<_> =
            join_all(appends).await.into_iter().map(|joined| joined.expect("no panic")).collect();
        written.retain(|(result, _)| !matches!(result, Err(BlobError::Superseded)));
        let offset = |result: &Result<u64, BlobError>| *result.as_ref().expect("appended or superseded");
        written.sort_by_key(|(result, _)| offset(result));
        assert!(!written.is_empty(), "at least one append succeeds");
        for (result, content) in &written {
            expected.extend_from_slice(content);
            assert_eq!(offset(result), expected.len() as u64);
        }
    }
    let copy = upload.finish(sha256(&expected)).await.expect("the hash saw the same order");
    assert_eq!(test.read(&copy).await.expect("the copy is intact"), expected);
}

#[tokio::test]
async fn a_newer_request_takes_over_from_one_that_waits_for_bytes() {
    let test = TestStore::new().await;
    let upload = test.start().await;
    let content = content(300_000);
    let (sender, appending) = append_slowly(&upload);
    sender.unbounded_send(Ok(Bytes::from(content.clone()))).expect("the append listens");
    wait_offset(&upload, 256 * 1024).await;
    let at = upload.offset();
    let rest = body(&content[at as usize..], 9_000);
    assert_eq!(upload.append(Some(at), None, rest).await.expect("the newer request writes"), 300_000);
    let superseded = appending.await.expect("no panic");
    assert!(matches!(superseded, Err(BlobError::Superseded)), "{superseded:?}");
    upload.finish(sha256(&content)).await.expect("nothing else was written");
}

#[tokio::test]
async fn of_many_waiting_requests_the_newest_wins() {
    let test = TestStore::new().await;
    let upload = test.start().await;
    let (first, second) = (append_slowly(&upload), append_slowly(&upload));
    tokio::task::yield_now().await;
    upload.append(None, None, body(b"newest", 9)).await.expect("the newest request writes");
    for (_sender, appending) in [first, second] {
        let superseded = appending.await.expect("no panic");
        assert!(matches!(superseded, Err(BlobError::Superseded)), "{superseded:?}");
    }
    upload.finish(sha256(b"newest")).await.expect("nothing else was written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_append_leaves_a_whole_state() {
    let test = TestStore::new().await;
    for round in 0..50 {
        let upload = test.start().await;
        let content = content(1_000_000 + round);
        let (sender, appending) = append_slowly(&upload);
        for chunk in content.chunks(60_000) {
            sender.unbounded_send(Ok(Bytes::copy_from_slice(chunk))).expect("the append listens");
        }
        wait_offset(&upload, (round as u64 % 4) * 256 * 1024).await;
        appending.abort();
        _ = appending.await;
        let at = upload.append(None, None, body(b"", 1)).await.expect("the dropped append has ended");
        assert!(at <= content.len() as u64);
        let rest = &content[at as usize..];
        upload
            .append(Some(at), Some(rest.len() as u64), body(rest, 9_000))
            .await
            .expect("the upload continues");
        upload.finish(sha256(&content)).await.expect("the bytes are those that were sent");
    }
}

#[tokio::test]
async fn cancelling_a_session_that_is_being_written_removes_it() {
    let test = TestStore::new().await;
    let upload = test.start().await;
    let (sender, appending) = append_slowly(&upload);
    sender.unbounded_send(Ok(Bytes::from(content(600_000)))).expect("the append listens");
    wait_offset(&upload, 512 * 1024).await;
    upload.cancel();
    assert!(matches!(test.store.upload(upload.id(), &owner()), Err(BlobError::UploadUnknown)));
    assert_eq!(test.store.open_uploads().len(), 0);
    drop(sender);
    let ended = appending.await.expect("no panic");
    assert!(matches!(ended, Err(BlobError::UploadUnknown)), "{ended:?}");
    test.wait_for_removals().await;
    assert!(test.names("uploads").is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finishing_and_cancelling_at_once_ends_in_one_of_the_two() {
    let test = TestStore::new().await;
    for _ in 0..100 {
        let upload = test.start().await;
        upload.append(None, None, body(b"content", 3)).await.expect("the append succeeds");
        let finishing = tokio::spawn({
            let upload = upload.clone();
            async move { upload.finish(sha256(b"content")).await }
        });
        upload.cancel();
        match finishing.await.expect("no panic") {
            Ok(copy) => assert_eq!(test.read(&copy).await.expect("the copy is intact"), b"content"),
            Err(BlobError::UploadUnknown) => {}
            Err(other) => panic!("{other:?}"),
        }
    }
    test.wait_for_removals().await;
    assert!(test.names("uploads").is_empty());
    assert_eq!(test.store.open_uploads().len(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_finish_at_the_same_time_have_one_result() {
    let test = TestStore::new().await;
    let (upload, content) = (test.start().await, content(4_000_000));
    upload.append(None, None, body(&content, 100_000)).await.expect("the append succeeds");
    let digest = sha256(&content);
    let finishes = (0..4).map(|_| {
        let upload = upload.clone();
        tokio::spawn(async move { upload.finish(digest).await })
    });
    let results: Vec<_> =
        join_all(finishes).await.into_iter().map(|joined| joined.expect("no panic")).collect();
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 1, "{results:?}");
    let are_expected = results.iter().all(|result| matches!(result, Ok(_) | Err(BlobError::UploadUnknown)));
    assert!(are_expected, "nobody is told to send the bytes again: {results:?}");
    assert!(test.store.finished(upload.id(), &owner()).is_some());
}

#[tokio::test]
async fn a_dropped_finish_is_found_again_as_finished() {
    let test = TestStore::new().await;
    // On a fast disk, the other thread can be done before the first poll returns. Then nothing is dropped.
    let upload = loop {
        let upload = test.start().await;
        upload.append(None, None, body(b"content", 3)).await.expect("the append succeeds");
        let polled = futures::poll!(Box::pin(upload.finish(sha256(b"content"))));
        match polled {
            Poll::Pending => break upload,
            Poll::Ready(finished) => drop(finished.expect("the upload is finished")),
        }
    };
    test.wait_for_removals().await;
    let copy = test.store.finished(upload.id(), &owner()).expect("the work went on");
    assert_eq!(test.read(&copy).await.expect("the copy is intact"), b"content");
}

#[tokio::test]
async fn an_upload_in_parts_stays_while_its_next_part_may_still_be_read() {
    let test = TestStore::new().await;
    let parts = test.store.start_uuid_upload(owner()).await.expect("a session starts");
    let abandoned = test.start().await;
    for upload in [&parts, &abandoned] {
        upload.append(None, None, body(b"part", 4)).await.expect("the append succeeds");
    }
    test.store.disk().clock.skip(Duration::from_secs(60));
    test.store.disk().volume.pretend_full(true);
    assert!(matches!(test.store.check_space(0).await, Err(BlobError::Full)));
    assert!(matches!(test.store.upload(abandoned.id(), &owner()), Err(BlobError::UploadUnknown)));
    test.store.disk().volume.pretend_full(false);
    parts.append(Some(4), None, body(b"next", 4)).await.expect("the upload continues");
}

#[tokio::test]
async fn a_finish_waits_for_a_running_sync_and_reports_its_failure() {
    let test = TestStore::new().await;
    let (upload, content) = (test.start().await, content(SYNC_EVERY as usize));
    let (started, end) = test.store.disk().volume.fail_next_sync();
    upload.append(None, None, body(&content, 1_000_000)).await.expect("the append succeeds");
    started.await.expect("the file is synced in the background");
    // The kernel has reported the failure to that sync, so the one of `finish` would succeed.
    let mut finishing = Box::pin(upload.finish(sha256(&content)));
    let early = tokio::time::timeout(Duration::from_millis(500), &mut finishing).await;
    assert!(early.is_err(), "acknowledged although a write failed: {early:?}");
    drop(end);
    assert!(matches!(finishing.await, Err(BlobError::VolumeFailed)));
}
