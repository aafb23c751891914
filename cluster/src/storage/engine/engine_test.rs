//! Tests the view that readers share.

use cluster_core::view::View;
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
    engine.database.begin_write().unwrap().stats().unwrap().allocated_pages()
}

#[test]
fn the_shared_view_does_not_keep_replaced_values_on_disk() {
    let (with_readers, without_readers) = (pages_after_replacement(true), pages_after_replacement(false));
    assert!(with_readers < without_readers * 3 / 2, "{with_readers} pages instead of {without_readers}");
}
