//! Tests the view that readers share, and the write buffer.

use std::ops::ControlFlow;

use cluster_core::view::{MemoryView, Pair, ReverseView, View, ViewMut, Visit};
use proptest::prelude::*;
use tempfile::TempDir;

use super::*;

fn engine(dir: &TempDir) -> Engine {
    let path = dir.path().join("state.db");
    Engine::create(&path).unwrap();
    Engine::open(&path, 1 << 20).unwrap()
}

#[test]
fn readers_share_a_view_until_the_next_write() {
    let dir = TempDir::new().unwrap();
    let engine = engine(&dir);
    let write = |value: u8| engine.write([(b"key".to_vec(), Some(vec![value]))], Durability::Later).unwrap();
    write(1);
    let (first, second) = (engine.reader().unwrap(), engine.reader().unwrap());
    assert!(first.is_same_view(&second));
    write(2);
    assert_eq!(first.get(b"key").unwrap(), Some(vec![1]));
    assert_eq!(engine.reader().unwrap().get(b"key").unwrap(), Some(vec![2]));
    let failed = [Ok((b"key".to_vec(), None)), Err(StorageError::Empty { path: engine.path.clone() })];
    assert!(engine.import(failed, OtherKeys::Delete).is_err());
    assert_eq!(engine.reader().unwrap().get(b"key").unwrap(), Some(vec![2]));
}

/// Returns the number of pages in use after the whole content was replaced.
fn pages_after_replacement(has_readers: bool) -> u64 {
    let dir = TempDir::new().unwrap();
    let engine = engine(&dir);
    for content in 0..3 {
        if has_readers {
            assert!(engine.reader().is_ok());
        }
        let pairs = (0..100).map(|key| Ok((vec![key], Some(vec![content; 16 << 10]))));
        engine.import(pairs, OtherKeys::Delete).unwrap();
    }
    engine.database.read().begin_write().unwrap().stats().unwrap().allocated_pages()
}

#[test]
fn the_shared_view_does_not_keep_replaced_values_on_disk() {
    let (with_readers, without_readers) = (pages_after_replacement(true), pages_after_replacement(false));
    assert!(with_readers < without_readers * 3 / 2, "{with_readers} pages instead of {without_readers}");
}

#[test]
fn a_durable_write_stores_the_buffer_and_a_full_buffer_is_emptied() {
    let dir = TempDir::new().unwrap();
    let engine = engine(&dir);
    let in_file = |key: &[u8]| engine.reader().unwrap().file.get(key).unwrap().is_some();
    for _ in 0..4 {
        let value = vec![0; write_buffer::MAX_BYTES / 2];
        engine.write([(b"a".to_vec(), Some(value))], Durability::Later).unwrap();
    }
    assert!(!in_file(b"a"), "a value that is replaced counts once");
    engine.write([(b"b".to_vec(), Some(vec![0; write_buffer::MAX_BYTES / 2]))], Durability::Later).unwrap();
    assert!(in_file(b"a") && in_file(b"b"));
    engine.write([(b"c".to_vec(), Some(vec![1]))], Durability::Later).unwrap();
    engine.write([], Durability::Now).unwrap();
    let path = engine.path.clone();
    drop(engine);
    assert_eq!(Engine::open(&path, 1 << 20).unwrap().reader().unwrap().get(b"c").unwrap(), Some(vec![1]));
}

#[test]
fn an_import_replaces_buffered_changes() {
    let dir = TempDir::new().unwrap();
    let engine = engine(&dir);
    for (other_keys, other_value) in [(OtherKeys::Keep, Some(vec![1])), (OtherKeys::Delete, None)] {
        engine.write([(vec![1], Some(vec![1])), (vec![2], Some(vec![1]))], Durability::Later).unwrap();
        engine.import([Ok((vec![1], Some(vec![2])))], other_keys).unwrap();
        let reader = engine.reader().unwrap();
        assert_eq!((reader.get(&[1]).unwrap(), reader.get(&[2]).unwrap()), (Some(vec![2]), other_value));
    }
}

#[test]
fn a_large_write_replaces_buffered_changes() {
    let dir = TempDir::new().unwrap();
    let engine = engine(&dir);
    let change = |key: usize, value: u8| (key.to_be_bytes().to_vec(), Some(vec![value]));
    engine.write([change(0, 1), change(usize::MAX, 1)], Durability::Later).unwrap();
    engine.write((0..=MAX_BUFFERED_WRITE).map(|key| change(key, 2)), Durability::Later).unwrap();
    let value = |key: usize| engine.reader().unwrap().get(&key.to_be_bytes()).unwrap();
    assert_eq!((value(0), value(usize::MAX)), (Some(vec![2]), Some(vec![1])));
}

#[test]
fn readers_see_each_write_whole_and_in_order_while_the_buffer_is_flushed() {
    const WRITES: u32 = 2000;
    let dir = TempDir::new().unwrap();
    let engine = engine(&dir);
    let write = |number: u32| {
        let value = Some(number.to_be_bytes().to_vec());
        // Fills the buffer every eight writes.
        let filler = (vec![2, (number % 8) as u8], Some(vec![0; write_buffer::MAX_BYTES / 8]));
        engine.write([(vec![0], value.clone()), (vec![1], value), filler], Durability::Later).unwrap();
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (0..WRITES).for_each(write));
        let mut last = None;
        while !writer.is_finished() {
            let reader = engine.reader().unwrap();
            let value = reader.get(&[0]).unwrap();
            assert!(value == reader.get(&[1]).unwrap() && value >= last);
            last = value;
        }
    });
    assert_eq!(engine.reader().unwrap().get(&[0]).unwrap(), Some((WRITES - 1).to_be_bytes().to_vec()));
}

/// Returns the results of all kinds of reads. Scans end after `limit` pairs.
fn read_all(view: &impl ReverseView, from: u8, to: u8, limit: usize) -> Vec<Vec<Pair>> {
    let collect = |scan: &dyn Fn(&mut Visit<'_>)| {
        let mut pairs = Vec::new();
        scan(&mut |key, value| {
            pairs.push((key.to_vec(), value.to_vec()));
            if pairs.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        pairs
    };
    vec![
        collect(&|visit| view.scan(&[from], &[to], visit).unwrap()),
        collect(&|visit| view.scan_reverse(&[from], &[to], visit).unwrap()),
        collect(&|visit| view.scan_keys(&[from], &[to], &mut |key| visit(key, &[])).unwrap()),
        (0..KEYS).filter_map(|key| Some((vec![key], view.get(&[key]).unwrap()?))).collect(),
    ]
}

/// Number of different keys. Few, so that changes often replace each other.
const KEYS: u8 = 12;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_reader_keeps_its_state_wherever_the_changes_are_stored(
        writes in prop::collection::vec((0..KEYS, any::<Option<u8>>(), prop::bool::weighted(0.1)), 0..60),
        from in 0..KEYS / 2, to in 0..=KEYS, limit in 1..usize::from(KEYS),
    ) {
        let dir = TempDir::new().unwrap();
        let (engine, mut model, mut views) = (engine(&dir), MemoryView::default(), Vec::new());
        for (key, value, flushes) in writes {
            match value {
                Some(value) => model.put(vec![key], vec![value]),
                None => model.delete(vec![key]),
            }
            engine.write([(vec![key], value.map(|value| vec![value]))], Durability::Later).unwrap();
            if flushes {
                engine.flush(Durability::Later).unwrap();
            }
            views.push((engine.reader().unwrap(), model.clone()));
        }
        for (reader, model) in views {
            prop_assert_eq!(read_all(&reader, from, to, limit), read_all(&model, from, to, limit));
        }
    }
}
