//! Tests of uploads from the first byte to the staged copy, with client errors and restarts.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use proto::digest::{Algorithm, Digest};

use crate::testing::{TestStore, body, content, owner, sha256};
use crate::{BlobError, LEAF_SIZE, Upload, UploadOwner};

const KIB: usize = 1024;

#[tokio::test]
async fn bytes_sent_in_parts_become_a_copy_that_reads_the_same() {
    let test = TestStore::new().await;
    for size in [0, 1, 256 * KIB - 1, 256 * KIB, 256 * KIB + 1, 1024 * KIB, 3000 * KIB + 5] {
        let content = content(size);
        let upload = test.start().await;
        let mut offset = 0;
        for part in content.chunks(370_001) {
            let at = offset;
            offset = upload
                .append(Some(at), Some(part.len() as u64), body(part, 9_999))
                .await
                .expect("the append succeeds");
            assert_eq!(offset, at + part.len() as u64);
            assert_eq!(upload.offset(), offset);
        }
        let copy = upload.finish(sha256(&content)).await.expect("the digest matches");
        assert_eq!(copy.size, size as u64);
        assert_eq!(copy.generation, upload.id());
        assert_eq!(&copy.pieces_root, blake3::hash(&content).as_bytes());
        assert_eq!(test.list_path(&copy).exists(), copy.size > LEAF_SIZE);
        assert_eq!(test.read(&copy).await.expect("the copy is whole"), content);
    }
    assert!(test.names("uploads").is_empty(), "finished sessions leave nothing");
}

#[tokio::test]
async fn one_shot_uploads_of_any_size_read_the_same() {
    let test = TestStore::new().await;
    for size in [0, 1, 256 * KIB - 1, 256 * KIB, 256 * KIB + 1, 2000 * KIB] {
        let content = content(size);
        let copy = test.put(&content).await;
        assert_eq!(test.read(&copy).await.expect("the copy is whole"), content);
    }
    assert!(test.names("uploads").is_empty());
}

#[tokio::test]
async fn a_failed_one_shot_upload_leaves_nothing() {
    let test = TestStore::new().await;
    for size in [5, 700 * KIB] {
        let content = content(size);
        let wrong = test.try_put(sha256(b"other"), None, body(&content, 1000)).await;
        assert!(matches!(wrong, Err(BlobError::DigestMismatch { computed }) if computed == sha256(&content)));
        for length in [0, size as u64 - 1, size as u64 + 1] {
            let wrong = test.try_put(sha256(&content), Some(length), body(&content, 1000)).await;
            assert!(matches!(wrong, Err(BlobError::LengthMismatch { .. })), "{size} {length} {wrong:?}");
        }
        let broken = [Ok(Bytes::from(content)), Err(io::Error::other("reset"))];
        let wrong = test.try_put(sha256(b""), None, stream::iter(broken)).await;
        assert!(matches!(wrong, Err(BlobError::Body(_))));
    }
    test.wait_for_removals().await;
    assert!(test.names("uploads").is_empty());
    assert!(test.names("blobs/sha256").is_empty());
}

#[tokio::test]
async fn a_body_at_the_wrong_place_or_of_the_wrong_length_changes_nothing() {
    let test = TestStore::new().await;
    let content = content(600 * KIB);
    let (first, second) = content.split_at(300 * KIB + 7);
    let upload = test.start().await;
    let n = upload.append(None, None, body(first, 5000)).await.expect("the append succeeds");
    for at in [0, n - 1, n + 1, u64::MAX] {
        let refused = upload.append(Some(at), None, body(second, 5000)).await;
        assert!(matches!(refused, Err(BlobError::OffsetMismatch { offset }) if offset == n));
    }
    for length in [0, second.len() as u64 - 1, second.len() as u64 + 1, u64::MAX] {
        let refused = upload.append(Some(n), Some(length), body(second, 5000)).await;
        assert!(matches!(refused, Err(BlobError::LengthMismatch { offset }) if offset == n));
        assert_eq!(upload.offset(), n);
    }
    upload.append(Some(n), None, body(second, 5000)).await.expect("the rest");
    let copy = upload.finish(sha256(&content)).await.expect("nothing refused was kept");
    assert_eq!(test.read(&copy).await.expect("the copy is intact"), content);
}

#[tokio::test]
async fn a_body_that_breaks_off_is_kept_as_far_as_it_came() {
    let test = TestStore::new().await;
    let content = content(500 * KIB);
    let upload = test.start().await;
    let cut = Bytes::copy_from_slice(&content[..400 * KIB]);
    let broken = upload.append(None, None, stream::iter([Ok(cut), Err(io::Error::other("reset"))])).await;
    assert!(matches!(broken, Err(BlobError::Body(_))));
    assert_eq!(upload.offset(), 400 * KIB as u64);
    let rest = body(&content[400 * KIB..], 5000);
    upload.append(Some(upload.offset()), None, rest).await.expect("the upload continues");
    upload.finish(sha256(&content)).await.expect("the digest matches");
}

#[tokio::test]
async fn a_body_that_is_sent_again_counts_once() {
    let test = TestStore::new().await;
    for size in [5, 200 * KIB, 700 * KIB] {
        let content = content(size);
        let upload = test.start().await;
        // The first request may also have ended in the middle. Some clients end with an empty body.
        for sent in [size, size / 2, size, 0] {
            upload.append(None, None, body(&content[..sent], 9_000)).await.expect("the append succeeds");
        }
        let copy = upload.finish(sha256(&content)).await.expect("the last body has the digest");
        assert_eq!(copy.size, size as u64);
        assert_eq!(test.list_path(&copy).exists(), copy.size > LEAF_SIZE);
        assert_eq!(test.read(&copy).await.expect("the copy is whole"), content);
    }
    assert!(test.names("uploads").is_empty());
}

#[tokio::test]
async fn a_wrong_digest_ends_the_session_and_leaves_nothing() {
    let test = TestStore::new().await;
    let upload = test.start().await;
    upload.append(None, None, body(b"content", 3)).await.expect("the append succeeds");
    let wrong = upload.finish(sha256(b"other")).await;
    assert!(matches!(wrong, Err(BlobError::DigestMismatch { computed }) if computed == sha256(b"content")));
    assert!(matches!(test.store.upload(upload.id(), &owner()), Err(BlobError::UploadUnknown)));
    assert!(matches!(upload.finish(sha256(b"content")).await, Err(BlobError::UploadUnknown)));
    assert!(matches!(upload.append(None, None, body(b"x", 1)).await, Err(BlobError::UploadUnknown)));
    assert!(test.names("uploads").is_empty());
    assert!(test.names("blobs/sha256").is_empty());
    assert_eq!(test.store.open_uploads().len(), 0);
}

#[tokio::test]
async fn a_session_may_end_in_a_digest_of_another_algorithm() {
    let test = TestStore::new().await;
    let content = content(700 * KIB);
    let upload = test.start().await;
    upload.append(None, None, body(&content, 5000)).await.expect("the append succeeds");
    let digest = Digest::of(Algorithm::Sha512, &content);
    let copy = upload.finish(digest).await.expect("the bytes are read again");
    assert_eq!(copy.digest, digest);
    assert_eq!(test.read(&copy).await.expect("the copy is intact"), content);
}

#[tokio::test]
async fn only_its_owner_finds_a_session_or_its_end() {
    let test = TestStore::new().await;
    let upload = test.start().await;
    let others = [
        UploadOwner { principal: "anonymous".into(), ..owner() },
        UploadOwner { repository: "team/other".into(), ..owner() },
    ];
    for other in &others {
        assert!(matches!(test.store.upload(upload.id(), other), Err(BlobError::UploadUnknown)));
    }
    let copy = upload.finish(sha256(b"")).await.expect("empty");
    assert_eq!(test.store.finished(upload.id(), &owner()), Some(copy));
    for other in &others {
        assert_eq!(test.store.finished(upload.id(), other), None);
    }
}

#[tokio::test]
async fn an_upload_ends_with_its_user_and_repository() {
    let test = TestStore::new().await;
    let began = UploadOwner { principal_created_ms: Some(1), ..owner() };
    let first = test.store.start_upload(began.clone(), Algorithm::Sha256).await.expect("a session starts");
    let began_later = UploadOwner { repository_created_ms: Some(5), ..began.clone() };
    let second = test.store.start_upload(began_later, Algorithm::Sha256).await.expect("a session starts");
    let test = test.reopen().await;
    let continues = |upload: &Upload, principal, repository| {
        let (principal_created_ms, repository_created_ms) = (Some(principal), Some(repository));
        let owner = UploadOwner { principal_created_ms, repository_created_ms, ..owner() };
        test.store.upload(upload.id(), &owner).is_ok()
    };
    assert!(continues(&first, 1, 5), "the first push creates the repository");
    assert!(!continues(&first, 2, 5), "another user of the same name");
    assert!(continues(&second, 1, 5));
    assert!(!continues(&second, 1, 6), "another repository of the same name");
    assert!(test.store.upload(second.id(), &began).is_err(), "the repository was deleted");
}

#[tokio::test]
async fn a_principal_has_a_limited_number_of_sessions() {
    let test = TestStore::new().await;
    let mut uploads = Vec::new();
    for _ in 0..3 {
        // Counts as abandoned only after an hour.
        uploads.push(test.store.start_uuid_upload(owner()).await.expect("a session starts"));
    }
    let refused = test.store.start_upload(owner(), Algorithm::Sha256).await;
    assert!(matches!(refused, Err(BlobError::TooManyUploads { open: 3, limit: 3 })));
    let other = UploadOwner { principal: "other".into(), ..owner() };
    test.store.start_upload(other, Algorithm::Sha256).await.expect("another principal has its own limit");
    uploads[0].cancel();
    uploads[0].cancel();
    assert_eq!(test.store.open_uploads().len(), 3, "two of one principal, and one of the other");
    test.start().await;
}

#[tokio::test]
async fn an_abandoned_upload_makes_room_for_a_new_one() {
    let test = TestStore::new().await;
    let uploads = [test.start().await, test.start().await, test.start().await];
    test.store.disk().clock.skip(Duration::from_secs(60));
    for upload in &uploads[1..] {
        upload.append(None, None, body(b"x", 1)).await.expect("the append succeeds");
    }
    test.start().await;
    let ended = uploads[0].append(None, None, body(b"x", 1)).await;
    assert!(matches!(ended, Err(BlobError::UploadUnknown)), "the idle upload must end");
    uploads[1].append(None, None, body(b"y", 1)).await.expect("the others continue");
}

#[tokio::test]
async fn a_closed_upload_is_not_abandoned_and_opens_again_if_its_request_ends() {
    let (test, hour) = (TestStore::new().await, Duration::from_secs(3600));
    let upload = test.start().await;
    upload.append(None, None, body(b"x", 1)).await.expect("the append succeeds");
    let closed = upload.close().await.expect("closed");
    test.store.disk().clock.skip(2 * hour);
    assert_eq!(test.store.expire_uploads(hour), 0);
    drop(closed);
    upload.finish(sha256(b"x")).await.expect("the bytes were kept");
}

#[tokio::test]
async fn uploads_that_were_abandoned_at_once_make_room_soon() {
    let test = TestStore::new().await;
    for _ in 0..4 {
        test.start().await;
    }
}

#[tokio::test]
async fn idle_sessions_expire_and_live_ones_do_not() {
    let test = TestStore::new().await;
    let hour = Duration::from_secs(3600);
    let (old, live) = (test.start().await, test.start().await);
    old.append(None, None, body(b"bytes", 5)).await.expect("the append succeeds");
    let (sender, receiver) = futures::channel::mpsc::unbounded::<io::Result<Bytes>>();
    let appending = tokio::spawn({
        let live = live.clone();
        async move { live.append(None, None, receiver).await }
    });
    sender.unbounded_send(Ok(Bytes::from(content(LEAF_SIZE as usize)))).expect("the append listens");
    let stored = async {
        while live.offset() != LEAF_SIZE {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), stored).await.expect("the first bytes are stored");
    test.store.disk().clock.skip(hour);
    assert_eq!(test.store.expire_uploads(hour * 2), 0);
    assert_eq!(test.store.expire_uploads(hour), 1);
    assert!(matches!(test.store.upload(old.id(), &owner()), Err(BlobError::UploadUnknown)));
    sender.unbounded_send(Ok(Bytes::from_static(b"late"))).expect("the append still listens");
    drop(sender);
    assert_eq!(appending.await.expect("no panic").expect("the live session goes on"), LEAF_SIZE + 4);
    assert_eq!(test.store.expire_uploads(hour), 0, "new bytes restart the idle time");
    test.wait_for_removals().await;
    assert!(test.names("uploads").iter().all(|name| name.starts_with(&live.id().to_string())));
}

#[tokio::test]
async fn a_full_volume_costs_abandoned_uploads_and_no_others() {
    let test = TestStore::new().await;
    let (abandoned, live, writing) = (test.start().await, test.start().await, test.start().await);
    for upload in [&abandoned, &writing] {
        upload.append(None, None, body(&content(300 * KIB), 9000)).await.expect("the append succeeds");
    }
    test.store.disk().clock.skip(Duration::from_secs(60));
    live.append(None, None, body(b"x", 1)).await.expect("the append succeeds");
    test.store.disk().volume.pretend_full(true);
    let is_open = |upload: &Upload| test.store.upload(upload.id(), &owner()).is_ok();
    let available = test.store.available_bytes().await.expect("the volume is measured");
    assert_eq!(available, abandoned.offset() + writing.offset(), "a live upload makes no room");
    assert!(matches!(test.store.check_space(1 << 60).await, Err(BlobError::Full)));
    assert!(is_open(&abandoned), "no upload may end if that frees too little");
    assert!(matches!(writing.append(None, None, body(b"x", 1)).await, Err(BlobError::Full)));
    assert_eq!([&abandoned, &live, &writing].map(is_open), [false, true, true]);
    assert!(test.names("uploads").iter().all(|name| !name.starts_with(&abandoned.id().to_string())));
}

#[tokio::test]
async fn cached_copies_make_room_before_abandoned_uploads() {
    let test = TestStore::new().await;
    let abandoned = test.start().await;
    abandoned.append(None, None, body(&content(300 * KIB), 9000)).await.expect("the append succeeds");
    test.store.disk().clock.skip(Duration::from_secs(60));
    test.store.disk().volume.pretend_full(true);
    for (cached, is_open) in [(200_000, true), (50_000, false)] {
        test.store.metrics().cache_bytes.store(cached, Ordering::Relaxed);
        assert!(matches!(test.store.check_space(100_000).await, Err(BlobError::Full)));
        assert_eq!(test.store.upload(abandoned.id(), &owner()).is_ok(), is_open, "{cached}");
    }
}

#[tokio::test]
async fn a_full_volume_refuses_bytes_and_keeps_the_session() {
    let test = TestStore::new().await;
    let upload = test.start().await;
    upload.append(None, None, body(b"first ", 5)).await.expect("the append succeeds");
    test.store.disk().volume.pretend_full(true);
    assert!(matches!(upload.append(None, None, body(b"second", 5)).await, Err(BlobError::Full)));
    assert!(matches!(test.store.start_upload(owner(), Algorithm::Sha256).await, Err(BlobError::Full)));
    assert!(matches!(test.try_put(sha256(b"x"), None, body(b"x", 1)).await, Err(BlobError::Full)));
    assert_eq!(upload.offset(), 6);
    test.store.disk().volume.pretend_full(false);
    upload.append(Some(6), None, body(b"second", 5)).await.expect("space came back");
    upload.finish(sha256(b"first second")).await.expect("the digest matches");
}
