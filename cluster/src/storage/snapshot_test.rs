//! Tests that a snapshot is installed completely or not at all.

use std::io::{Read, Seek, Write};
use std::sync::Arc;

use cluster_core::view::View;
use openraft::storage::RaftStateMachine;
use tempfile::TempDir;

use super::super::encoding::Storable;
use super::super::engine::{Durability, Engine};
use super::super::log::{LogHead, LogStore};
use super::super::raft_types::{LeaderId, LogId, SnapshotMeta};
use super::super::state::StateStore;
use super::*;

fn log_id(index: u64) -> LogId {
    LogId::new(LeaderId { term: 1, node_id: 1 }, index)
}

fn store(dir: &TempDir, index: u64, pairs: &[(&str, &str)]) -> StateStore {
    let path = dir.path().join("state.db");
    Engine::create(&path).unwrap();
    let engine = Arc::new(Engine::open(&path, 1 << 20).unwrap());
    let position = (APPLIED.to_vec(), Some(log_id(index).encode()));
    let pairs = pairs.iter().map(|(key, value)| (key.as_bytes().to_vec(), Some(value.as_bytes().to_vec())));
    engine.write(pairs.chain([position]), Durability::Now).unwrap();
    let log = dir.path().join("log");
    LogStore::create(&log, LogHead::default()).unwrap();
    let log = LogStore::open(&log, Arc::clone(&engine)).unwrap();
    StateStore::open(engine, log, dir.path().to_owned()).unwrap()
}

fn all_pairs(store: &StateStore) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut pairs = Vec::new();
    let mut keep = |key: &[u8], value: &[u8]| {
        pairs.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    };
    store.reader().unwrap().scan(b"", AFTER_ALL_KEYS, &mut keep).unwrap();
    pairs
}

fn meta(index: u64) -> SnapshotMeta {
    SnapshotMeta { last_log_id: Some(log_id(index)), ..SnapshotMeta::default() }
}

async fn install(store: &mut StateStore, meta_index: u64, bytes: &[u8]) -> bool {
    let mut file = store.new_snapshot_file().unwrap();
    file.file.write_all(bytes).unwrap();
    store.install_snapshot(&meta(meta_index), StateSnapshot::Received(file)).await.is_ok()
}

fn bytes_of(store: &StateStore, dir: &TempDir) -> Vec<u8> {
    let mut file = StateSnapshot::View(store.reader().unwrap()).into_file(dir.path(), store.space()).unwrap();
    file.file.rewind().unwrap();
    let mut bytes = Vec::new();
    file.file.read_to_end(&mut bytes).unwrap();
    bytes
}

#[tokio::test]
async fn a_snapshot_replaces_the_state_of_another_node() {
    let (source_dir, target_dir) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let source = store(&source_dir, 9, &[("a", "1"), ("b", ""), ("c", "3")]);
    let mut target = store(&target_dir, 2, &[("a", "old"), ("d", "old")]);
    let before = target.reader().unwrap();
    assert!(install(&mut target, 9, &bytes_of(&source, &source_dir)).await);
    assert_eq!(all_pairs(&target), all_pairs(&source));
    assert_eq!(target.applied_index(), Some(9));
    assert_eq!(before.get(b"d").unwrap().as_deref(), Some(b"old".as_slice()), "an older view changed");
}

#[test]
fn only_small_snapshots_use_the_reserve_of_the_disk() {
    let large = "x".repeat(SPACE_CHECK_BYTES);
    for (value, fits) in [("1", true), (large.as_str(), false)] {
        let dir = TempDir::new().unwrap();
        let store = store(&dir, 9, &[("a", value)]);
        store.space().set_reserve(u64::MAX);
        let file = StateSnapshot::View(store.reader().unwrap()).into_file(dir.path(), store.space());
        assert_eq!(file.is_ok(), fits);
        assert!(fits || matches!(file, Err(StorageError::Snapshot { .. })));
    }
}

#[tokio::test]
async fn a_snapshot_that_is_cut_altered_or_misplaced_replaces_nothing() {
    let (source_dir, target_dir) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let bytes = bytes_of(&store(&source_dir, 9, &[("a", "1"), ("b", "2")]), &source_dir);
    let mut target = store(&target_dir, 2, &[("a", "old")]);
    let before = all_pairs(&target);
    for cut in 0..bytes.len() {
        assert!(!install(&mut target, 9, &bytes[..cut]).await, "cut at {cut}");
    }
    for at in 0..bytes.len() {
        let mut altered = bytes.clone();
        altered[at] ^= 0x10;
        assert!(!install(&mut target, 9, &altered).await, "altered at {at}");
    }
    assert!(!install(&mut target, 9, &[&bytes[..], b"x"].concat()).await, "longer");
    assert!(!install(&mut target, 8, &bytes).await, "of another position");
    assert_eq!(all_pairs(&target), before);
}
