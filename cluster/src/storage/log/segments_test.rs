//! Tests segments on real files: crashes, damage, new segments and deletion.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use super::*;

const HEAD: &[u8] = b"head";

fn create_log() -> (TempDir, PathBuf) {
    let root = TempDir::new().unwrap();
    let dir = root.path().join("log");
    Segments::create(&dir, HEAD).unwrap();
    (root, dir)
}

/// Opens `dir` and returns the payloads in it.
fn open_log(dir: &Path) -> Result<(Segments, Vec<Vec<u8>>), StorageError> {
    let mut payloads = Vec::new();
    let segments = Segments::open(dir, DiskSpace::new(dir), &mut |_, _, payload| {
        payloads.push(payload.to_vec());
        Ok(())
    })?;
    Ok((segments, payloads))
}

fn file(dir: &Path) -> PathBuf {
    segment_path(dir, 1)
}

/// Reads a segment without the reserved space after its records.
fn records(path: &Path) -> Vec<u8> {
    let mut bytes = fs::read(path).unwrap();
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
    bytes
}

#[test]
fn what_was_appended_is_there_again_and_can_be_read_by_start() {
    let (_root, dir) = create_log();
    let (segments, payloads) = open_log(&dir).unwrap();
    assert_eq!(payloads, [HEAD]);
    let appended = segments.append(&[b"one".to_vec(), b"two".to_vec()]).unwrap();
    assert_eq!(segments.read(appended[1], 3).unwrap(), b"two");
    segments.sync().unwrap();
    drop(segments);
    assert_eq!(open_log(&dir).unwrap().1, [HEAD, b"one", b"two"]);
}

#[test]
fn what_a_crash_tore_is_cut_off_and_never_comes_back() {
    let (_root, dir) = create_log();
    let (segments, _) = open_log(&dir).unwrap();
    segments.append(&[b"synced".to_vec()]).unwrap();
    segments.sync().unwrap();
    let mark = fs::read(dir.join(MARK_FILE)).unwrap();
    // The crash left the second of two unsynced records complete and damaged the first.
    let torn = segments.append(&[b"torn".to_vec()]).unwrap()[0];
    segments.append(&[b"whole".to_vec()]).unwrap();
    segments.sync().unwrap();
    drop(segments);
    fs::write(dir.join(MARK_FILE), mark).unwrap();
    let mut bytes = fs::read(file(&dir)).unwrap();
    bytes[torn.offset as usize + 5] ^= 1;
    fs::write(file(&dir), bytes).unwrap();

    let (segments, payloads) = open_log(&dir).unwrap();
    assert_eq!(payloads, [HEAD, b"synced"]);
    // It has the length of the damaged record, so "whole" would follow it directly.
    segments.append(&[b"next".to_vec()]).unwrap();
    segments.sync().unwrap();
    drop(segments);
    assert_eq!(open_log(&dir).unwrap().1, [HEAD, b"synced", b"next"]);
}

#[test]
fn damage_to_what_was_synced_is_refused_by_name_and_offset() {
    let (_root, dir) = create_log();
    let (segments, _) = open_log(&dir).unwrap();
    for payload in [b"one".to_vec(), b"two".to_vec()] {
        segments.append(&[payload]).unwrap();
        segments.sync().unwrap();
    }
    drop(segments);
    let good = records(&file(&dir));
    let mark = dir.join(MARK_FILE);
    // Even damage to the last bytes, since the mark says that they were on disk.
    for at in 0..good.len() {
        let mut bytes = good.clone();
        bytes[at] ^= 0x10;
        fs::write(file(&dir), bytes).unwrap();
        match open_log(&dir) {
            Err(StorageError::DamagedAt { path, offset }) => {
                assert_eq!(path, file(&dir));
                assert!(offset <= at as u64);
            }
            other => panic!("byte {at}: {:?}", other.map(|(_, payloads)| payloads)),
        }
    }
    for len in 0..good.len() {
        fs::write(file(&dir), &good[..len]).unwrap();
        assert!(matches!(open_log(&dir), Err(StorageError::DamagedAt { .. })), "cut to {len}");
    }
    // Without a mark, the next frame shows the damage, except for the last one.
    fs::remove_file(mark).unwrap();
    let last = good.len() - frame::size(3) as usize;
    for at in 0..last {
        let mut bytes = good.clone();
        bytes[at] ^= 0x10;
        fs::write(file(&dir), bytes).unwrap();
        let _ = fs::remove_file(dir.join(MARK_FILE));
        // The two frames were synced one after the other, so only the second shows that the first was on disk.
        assert!(matches!(open_log(&dir), Err(StorageError::DamagedAt { .. })), "byte {at}");
    }
}

#[test]
fn room_behind_the_records_is_reserved_and_given_back() {
    let (_root, dir) = create_log();
    let (segments, _) = open_log(&dir).unwrap();
    let len = || fs::metadata(file(&dir)).unwrap().len();
    for payload in [vec![7; 10], vec![7; RESERVATION_STEP as usize]] {
        segments.append(&[payload]).unwrap();
        segments.sync().unwrap();
        assert_eq!(len() % RESERVATION_STEP, 0);
    }
    drop(segments);
    let written = records(&file(&dir)).len() as u64;
    assert!(written < len());
    let (segments, payloads) = open_log(&dir).unwrap();
    assert_eq!((payloads.len(), len()), (3, written));
    segments.append(&[b"next".to_vec()]).unwrap();
    segments.sync().unwrap();
    drop(segments);
    // A reserved space that a crash cut short is no damage either.
    fs::OpenOptions::new().write(true).open(file(&dir)).unwrap().set_len(written + 200).unwrap();
    assert_eq!(open_log(&dir).unwrap().1.len(), 4);
}

#[test]
fn a_full_segment_is_followed_by_another_and_goes_when_nobody_needs_it() {
    let (_root, dir) = create_log();
    let (segments, _) = open_log(&dir).unwrap();
    let start = segments.append(&[vec![7; SEGMENT_BYTES as usize]]).unwrap()[0];
    assert_eq!(segments.read(start, SEGMENT_BYTES as usize).unwrap(), [7; SEGMENT_BYTES as usize]);
    assert!(segments.is_full());
    segments.rotate(HEAD).unwrap();
    assert_eq!(fs::metadata(file(&dir)).unwrap().len(), records(&file(&dir)).len() as u64);
    let start = segments.append(&[b"later".to_vec()]).unwrap()[0];
    assert_eq!(start.segment, 2);
    segments.sync().unwrap();
    segments.remove_before(u64::MAX).unwrap();
    assert_eq!(segments.read(start, 5).unwrap(), b"later");
    drop(segments);
    assert_eq!(file::names(&dir).unwrap().len(), 2, "the last segment and the mark");
    assert_eq!(open_log(&dir).unwrap().1, [HEAD, b"later"]);
}

#[test]
fn a_segment_without_a_head_never_held_anything_unless_the_mark_knows_it() {
    let (_root, dir) = create_log();
    let (segments, _) = open_log(&dir).unwrap();
    segments.append(&[b"one".to_vec()]).unwrap();
    segments.sync().unwrap();
    drop(segments);
    // Reserved space is removed before the next segment is created.
    fs::write(file(&dir), records(&file(&dir))).unwrap();
    fs::write(segment_path(&dir, 2), b"sLog").unwrap();
    let (segments, payloads) = open_log(&dir).unwrap();
    assert_eq!(payloads, [HEAD, b"one"]);
    assert!(!segment_path(&dir, 2).exists());
    segments.rotate(HEAD).unwrap();
    segments.append(&[b"two".to_vec()]).unwrap();
    segments.sync().unwrap();
    drop(segments);
    let second = fs::read(segment_path(&dir, 2)).unwrap();
    fs::write(segment_path(&dir, 2), b"").unwrap();
    assert!(matches!(open_log(&dir), Err(StorageError::DamagedAt { .. })));
    fs::remove_file(segment_path(&dir, 2)).unwrap();
    assert!(matches!(open_log(&dir), Err(StorageError::Missing { .. })));
    fs::write(segment_path(&dir, 2), second).unwrap();
    fs::remove_file(segment_path(&dir, 1)).unwrap();
    // At this level, purged segments look like missing ones. The log notices the difference by its entries.
    assert_eq!(open_log(&dir).unwrap().1, [HEAD, b"two"]);
}
