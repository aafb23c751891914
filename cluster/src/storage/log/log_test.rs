//! Tests the log on real files: its content after it is opened again, and which records count as on disk.

use futures::FutureExt;
use openraft::EntryPayload;
use tempfile::TempDir;

use super::super::raft_types::LeaderId;
use super::*;

struct TestLogDir {
    dir: TempDir,
    state: Arc<Engine>,
}

impl TestLogDir {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let path = dir.path().join("state.db");
        Engine::create(&path).unwrap();
        LogStore::create(&dir.path().join("log"), LogHead::default()).unwrap();
        Self { state: Arc::new(Engine::open(&path, 1 << 20).unwrap()), dir }
    }

    fn open(&self) -> Result<LogStore, StorageError> {
        LogStore::open(&self.dir.path().join("log"), Arc::clone(&self.state))
    }
}

fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id: 1 }, index)
}

fn entry(term: u64, index: u64, size: usize) -> Record {
    let payload = EntryPayload::Normal(crate::storage::EncodedBatch(vec![index as u8; size].into()));
    Record::Entry(Entry { log_id: log_id(term, index), payload })
}

fn indices(log: &LogStore) -> Vec<u64> {
    log.table.lock().locations.iter().map(|location| location.log_id.index).collect()
}

#[test]
fn what_was_said_is_there_after_segments_went_and_entries_were_cut_and_purged() {
    let test = TestLogDir::new();
    let log = test.open().unwrap();
    log.set_owner(NodeId::new(1).unwrap()).unwrap();
    let vote = Vote { committed: true, ..Vote::new(3, 1) };
    log.write_blocking(&[Record::Vote(vote)], SyncMode::Now).unwrap();
    for index in 0..40 {
        log.write_blocking(&[entry(1, index, 1 << 20)], SyncMode::Now).unwrap();
    }
    log.write_blocking(&[Record::Truncated(Some(log_id(1, 29)))], SyncMode::Now).unwrap();
    for index in 30..50 {
        log.write_blocking(&[entry(2, index, 1 << 20), Record::Committed(log_id(1, 20))], SyncMode::Now)
            .unwrap();
    }
    let bytes = log.disk_bytes();
    tokio::runtime::Runtime::new().unwrap().block_on(log.clone().purge(log_id(2, 35))).unwrap();
    log.delete_purged_segments().unwrap();
    assert!(log.disk_bytes() < bytes - (20 << 20), "old segments are deleted");
    let (head, remaining) = (log.head(), indices(&log));
    assert_eq!(remaining, (36..50).collect::<Vec<_>>());
    drop(log);

    let log = test.open().unwrap();
    assert_eq!(log.head(), head);
    assert_eq!(head.vote, Some(vote));
    assert_eq!(head.owner, Some(1));
    assert_eq!((head.purged, head.last), (Some(log_id(2, 35)), Some(log_id(2, 49))));
    assert_eq!(head.committed, Some(log_id(1, 20)));
    assert_eq!(indices(&log), remaining);
    let read = tokio::runtime::Runtime::new().unwrap().block_on(async {
        use openraft::RaftLogReader;
        log.clone().try_get_log_entries(36..38).await
    });
    let payloads: Vec<_> = read.unwrap().into_iter().map(|entry| entry.log_id).collect();
    assert_eq!(payloads, [log_id(2, 36), log_id(2, 37)]);
}

#[tokio::test]
async fn a_purge_does_no_io_if_the_state_is_on_disk() {
    let test = TestLogDir::new();
    let mut log = test.open().unwrap();
    log.write_blocking(&[entry(1, 0, 10), entry(1, 1, 10), entry(1, 2, 10)], SyncMode::Now).unwrap();
    log.record_durable_state(Some(log_id(1, 1)));
    assert!(log.purge(log_id(1, 1)).now_or_never().is_some_and(|purged| purged.is_ok()));
    assert_eq!(indices(&log), [2]);
    // The state lacks this entry, so it is synced first.
    log.purge(log_id(1, 2)).await.unwrap();
    assert_eq!((indices(&log), log.purged_index()), (Vec::new(), Some(2)));
}

#[test]
fn a_log_without_its_first_entries_is_refused() {
    let test = TestLogDir::new();
    let log = test.open().unwrap();
    for index in 0..20 {
        log.write_blocking(&[entry(1, index, 1 << 20)], SyncMode::Now).unwrap();
    }
    drop(log);
    std::fs::remove_file(test.dir.path().join("log/00000001.log")).unwrap();
    assert!(matches!(test.open(), Err(StorageError::Incomplete { .. })));
}

#[tokio::test(start_paused = true)]
async fn what_was_committed_last_is_soon_known_for_good() {
    let test = TestLogDir::new();
    let mut log = test.open().unwrap();
    log.write_blocking(&[entry(1, 0, 10)], SyncMode::Now).unwrap();
    log.write_blocking(&[entry(1, 1, 10)], SyncMode::Soon).unwrap();
    log.save_committed(Some(log_id(1, 0))).await.unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    drop(log);
    assert_eq!(test.open().unwrap().head().committed, Some(log_id(1, 0)));
}

#[test]
fn a_snapshot_that_ends_behind_entries_of_a_later_leader_takes_their_place() {
    let test = TestLogDir::new();
    let log = test.open().unwrap();
    log.write_blocking(&[entry(3, 0, 10)], SyncMode::Now).unwrap();
    log.write_blocking(&[Record::Purged(log_id(2, 5))], SyncMode::Now).unwrap();
    drop(log);
    assert_eq!(test.open().unwrap().head().last, Some(log_id(2, 5)));
}

#[tokio::test]
async fn a_failed_sync_is_reported_to_the_append() {
    let test = TestLogDir::new();
    let mut log = test.open().unwrap();
    let (sender, flushed) = <TypeConfig as openraft::type_config::TypeConfigExt>::oneshot();
    let entry = Entry { log_id: log_id(1, 0), payload: EntryPayload::Blank };
    log.append([entry], IOFlushed::signal(sender)).now_or_never().unwrap().unwrap();
    log.segments.stop_writing();
    assert!(flushed.await.unwrap().is_err());
}

#[test]
fn only_committed_entries_can_be_contradicted() {
    let test = TestLogDir::new();
    let log = test.open().unwrap();
    let entries: Vec<_> = (0..).zip([1, 2, 2, 4, 4]).map(|(index, term)| entry(term, index, 1)).collect();
    log.write_blocking(&entries, SyncMode::Now).unwrap();
    assert!(!log.contradicts(None, log_id(9, 0)), "nothing is committed");
    log.write_blocking(&[Record::Committed(log_id(4, 3)), Record::Purged(log_id(2, 1))], SyncMode::Now)
        .unwrap();
    for (term, index) in [(1, 0), (2, 1), (2, 2), (4, 3), (5, 4), (4, 9)] {
        assert!(!log.contradicts(None, log_id(term, index)), "term {term} at {index}");
    }
    for (term, index) in [(3, 0), (1, 1), (3, 2), (5, 3), (3, 3), (3, 9)] {
        assert!(log.contradicts(None, log_id(term, index)), "term {term} at {index}");
    }
    assert!(!log.contradicts(Some(log_id(5, 9)), log_id(5, 4)), "a snapshot has replaced entry 4");
}

#[tokio::test]
async fn an_entry_with_a_known_id_and_another_content_is_noticed() {
    let test = TestLogDir::new();
    let log = test.open().unwrap();
    log.write_blocking(&[entry(1, 0, 5), entry(1, 1, 5)], SyncMode::Now).unwrap();
    for (term, size, expected) in [(1, 5, None), (2, 6, None), (1, 6, Some(1))] {
        let Record::Entry(sent) = entry(term, 1, size) else { unreachable!() };
        assert_eq!(log.first_rewritten(&[sent]).await, expected);
    }
}

#[tokio::test]
async fn even_a_leader_goes_on_during_a_sync_and_confirms_only_after_it() {
    let test = TestLogDir::new();
    let mut log = test.open().unwrap();
    log.write_blocking(&[Record::Owner(1), Record::Vote(Vote::new_committed(1, 1))], SyncMode::Now).unwrap();
    let (sender, mut flushed) = <TypeConfig as openraft::type_config::TypeConfigExt>::oneshot();
    let entry = Entry { log_id: log_id(1, 0), payload: EntryPayload::Blank };
    log.append([entry], IOFlushed::signal(sender)).now_or_never().unwrap().unwrap();
    assert!((&mut flushed).now_or_never().is_none());
    flushed.await.unwrap().unwrap();
    assert!(!log.segments.needs_sync());
}

#[tokio::test]
async fn committed_entries_are_applied_only_if_none_is_missing() {
    use futures::TryStreamExt;
    use openraft::RaftLogReader;

    let test = TestLogDir::new();
    let mut log = test.open().unwrap();
    let records = [entry(1, 0, 1), entry(1, 1, 1), entry(1, 2, 1), Record::Committed(log_id(1, 2))];
    log.write_blocking(&records, SyncMode::Now).unwrap();
    assert_eq!(log.entries_stream(1..3).await.try_collect::<Vec<_>>().await.unwrap().len(), 2);
    log.truncate_after(Some(log_id(1, 1))).await.unwrap();
    let error = log.entries_stream(1..3).await.try_collect::<Vec<_>>().await.unwrap_err();
    assert!(error.to_string().contains("lacks committed entries from 1 to 2"), "{error}");
}
