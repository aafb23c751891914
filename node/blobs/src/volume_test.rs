//! Tests of the free space and of failed syncs.

use super::*;

#[test]
fn after_one_failed_fsync_nothing_is_acknowledged_any_more() {
    let dir = tempfile::tempdir().expect("a directory");
    let volume = Volume::open(dir.path(), None).expect("a volume");
    volume.sync_dir(dir.path()).expect("a healthy volume syncs");
    let failed = volume.sync(dir.path(), || Err(io::Error::from_raw_os_error(5)));
    assert!(matches!(failed, Err(BlobError::VolumeFailed)));
    let mut retried = false;
    let later = volume.sync(dir.path(), || {
        retried = true;
        Ok(())
    });
    assert!(matches!(later, Err(BlobError::VolumeFailed)));
    assert!(!retried, "a failed fsync must not be tried again");
    assert!(matches!(volume.sync_dir(dir.path()), Err(BlobError::VolumeFailed)));
}

#[test]
fn the_reserve_is_never_given_to_uploads() {
    let dir = tempfile::tempdir().expect("a directory");
    let volume = Volume::open(dir.path(), Some(u64::MAX)).expect("a volume");
    assert!(matches!(volume.claim_space(1), Err(BlobError::Full)));
    let volume = Volume::open(dir.path(), Some(0)).expect("a volume");
    volume.claim_space(1).expect("space is left");
    assert!(matches!(volume.claim_space(u64::MAX), Err(BlobError::Full)));
    volume.claim_space(1).expect("a refused claim takes nothing");
}

#[test]
fn a_write_wakes_the_eviction_also_if_it_lacks_space() {
    let dir = tempfile::tempdir().expect("a directory");
    let volume = Volume::open(dir.path(), Some(0)).expect("a volume");
    let is_woken = || std::pin::pin!(volume.space_use.notified()).enable();
    assert!(!is_woken());
    volume.claim_space(1).expect("space is left");
    assert!(is_woken() && !is_woken());
    assert!(volume.check_space(u64::MAX).is_err());
    assert!(is_woken());
}

#[test]
fn a_used_reserve_counts_as_missing_space() {
    let dir = tempfile::tempdir().expect("a directory");
    let reserve = 1 << 60;
    let volume = Volume::open(dir.path(), Some(reserve)).expect("a volume");
    let missing = volume.missing_space(5).expect("measured");
    assert!(missing > 5 && missing <= reserve + 6, "{missing}");
    let volume = Volume::open(dir.path(), Some(0)).expect("a volume");
    assert_eq!(volume.missing_space(1).expect("measured"), 0);
}

#[test]
fn a_twentieth_of_the_volume_is_headroom_for_pushes() {
    let space = |size, free| VolumeSpace { size, free };
    assert_eq!(space(1000, 0).headroom(), 50);
    assert_eq!(space(1 << 50, 0).headroom(), MAX_HEADROOM);
    assert_eq!([49, 50].map(|free| space(1000, free).is_nearly_full()), [true, false]);
}
