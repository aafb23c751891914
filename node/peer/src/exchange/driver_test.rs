//! Tests of fetches over streams in memory: bad holders, readers, shared fetches, stopping and resuming.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::blob::BlobCopy;

use super::testing_test::{TestBehaviour, TestBlob, TestNet, TestSink, TestSource, id};
use super::*;

const MIB: usize = 1024 * 1024;

fn fetches(net: &TestNet) -> Fetches<TestNet, TestSink> {
    Fetches::new(id(99), net.clone(), BandwidthLimits::new([None; 3]))
}

fn served(source: &TestSource) -> u64 {
    source.served.load(Ordering::Relaxed)
}

#[tokio::test]
async fn a_blob_comes_whole_although_one_holder_lies_and_one_stands_still() {
    let (test, net) = (TestBlob::new(48 * MIB + 5), TestNet::default());
    net.add(1, PeerLocality::Zone, TestSource::new(&test, TestBehaviour::WrongFrom(3)));
    net.add(2, PeerLocality::Zone, TestSource::new(&test, TestBehaviour::StallsAfter(4)));
    net.add(3, PeerLocality::Zone, TestSource::new(&test, TestBehaviour::WrongList));
    net.add(4, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Damaged(20)));
    net.add(5, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
    let sink = TestSink::new(&test, false);
    let fetch = fetches(&net).fetch(test.blob, sink.clone());
    fetch.done().await.expect("one holder is honest");
    assert!(sink.content() == test.content);
    assert_eq!(sink.0.finished.load(Ordering::Relaxed), 1);
    // It depends on chance whether the holder with the wrong list was asked for it.
    assert_eq!(net.dropped(1), Some(DropReason::Wrong));
    assert_eq!(net.dropped(5), None);
    println!("peak memory of leaves in flight: {} KiB", fetch.peak_memory() / 1024);
    assert!(fetch.peak_memory() < 64 * MIB as u64);
}

#[tokio::test]
async fn memory_stays_bounded_with_many_holders() {
    let (test, net) = (TestBlob::new(64 * MIB), TestNet::default());
    for node in 1..40 {
        net.add(node, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
    }
    let sink = TestSink::new(&test, false);
    let fetch = fetches(&net).fetch(test.blob, sink.clone());
    fetch.done().await.expect("all are honest");
    assert!(sink.content() == test.content);
    println!("peak memory of leaves in flight, 39 holders: {} KiB", fetch.peak_memory() / 1024);
    // Limit of the session: one leaf for each request, and leaves of cancelled requests that are still in memory.
    assert!(fetch.peak_memory() <= 16 * MIB as u64);
}

#[tokio::test]
async fn readers_get_their_range_in_order_while_the_rest_is_coming() {
    let (test, net) = (TestBlob::new(12 * MIB + 77), TestNet::default());
    net.add(1, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
    let fetch = fetches(&net).fetch(test.blob, TestSink::new(&test, false));
    let mut readers = tokio::task::JoinSet::new();
    for range in [0..u64::MAX, 5_000_000..5_000_001, 0..0, 11_999_999..13_000_000, 12_582_989..12_582_990] {
        let mut reader = fetch.read(range.clone());
        readers.spawn(async move {
            let mut content = Vec::new();
            while let Some(part) = reader.next().await.expect("the blob arrives") {
                content.extend_from_slice(&part);
            }
            (range, content)
        });
    }
    drop(fetch);
    while let Some(read) = readers.join_next().await {
        let (range, content) = read.expect("no panic");
        let end = (range.end as usize).min(test.content.len());
        assert!(content == test.content[(range.start as usize).min(end)..end]);
    }
}

#[tokio::test]
async fn a_reader_gets_leaves_without_reading_them_from_the_sink() {
    let (test, net) = (TestBlob::new(12 * MIB + 77), TestNet::default());
    net.add(1, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
    let sink = TestSink::new(&test, false);
    let fetch = fetches(&net).fetch(test.blob, sink.clone());
    for reads in [0, test.layout().leaves()] {
        let (mut reader, mut content) = (fetch.read(0..u64::MAX), Vec::new());
        while let Some(part) = reader.next().await.expect("the blob arrives") {
            content.extend_from_slice(&part);
        }
        assert!(content == test.content);
        assert_eq!(sink.0.read.load(Ordering::Relaxed), reads, "only the second reader comes too late");
    }
}

#[tokio::test(start_paused = true)]
async fn leaves_wait_less_than_a_minute_for_a_client_that_pauses() {
    let (test, net) = (TestBlob::new(4 * MIB), TestNet::default());
    net.add(1, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
    let sink = TestSink::new(&test, false);
    let fetch = fetches(&net).fetch(test.blob, sink.clone());
    let mut reader = fetch.read(0..u64::MAX);
    fetch.done().await.expect("the blob arrives");
    tokio::time::sleep(Duration::from_secs(59)).await;
    assert_eq!(reader.next().await.expect("the blob is stored"), Some(test.leaf(0)));
    assert_eq!(sink.0.read.load(Ordering::Relaxed), 1, "the leaf is checked again");
}

#[tokio::test]
async fn a_reader_gets_a_leaf_that_an_earlier_fetch_stored_late() {
    let (test, net) = (TestBlob::new(8 * MIB), TestNet::default());
    net.add(1, PeerLocality::Region, TestSource::new(&test, TestBehaviour::StallsAfter(8)));
    let sink = TestSink::new(&test, false);
    let fetch = fetches(&net).fetch(test.blob, sink.clone());
    // The task of the fetch has not run yet.
    sink.0.leaves.lock().insert(0, test.leaf(0));
    let first = fetch.read(0..1).next().await.expect("the leaf arrives before the holder stalls");
    assert_eq!(first, Some(test.leaf(0).slice(..1)));
}

#[tokio::test]
async fn all_who_want_a_blob_share_one_fetch() {
    let (test, net) = (TestBlob::new(8 * MIB), TestNet::default());
    let source = TestSource::new(&test, TestBehaviour::Honest);
    net.add(1, PeerLocality::Region, source.clone());
    let fetches = fetches(&net);
    let handles: Vec<_> = (0..10).map(|_| fetches.fetch(test.blob, TestSink::new(&test, false))).collect();
    for handle in &handles {
        handle.done().await.expect("the blob arrives");
    }
    assert_eq!(served(&source), 32, "each leaf is sent once");
    assert!(handles.iter().all(|handle| Arc::ptr_eq(&handle.sink().0, &handles[0].sink().0)));
    let other = BlobCopy { pieces_root: [9; 32], ..test.blob };
    let refused = fetches.fetch(other, TestSink::new(&test, false));
    assert!(!Arc::ptr_eq(&refused.sink().0, &handles[0].sink().0), "another root is another blob");
}

#[tokio::test]
async fn a_blob_that_came_and_was_lost_comes_again_though_its_first_fetch_is_held() {
    let (test, net) = (TestBlob::new(MIB), TestNet::default());
    net.add(1, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
    let fetches = fetches(&net);
    let held = fetches.fetch(test.blob, TestSink::new(&test, false));
    held.done().await.expect("the blob arrives");
    let _reader = held.read(0..1);
    assert!(!fetches.has_readers(), "no reader waits for bytes");
    assert_eq!(fetches.progress(9), [], "the fetch has ended");
    let again = TestSink::new(&test, false);
    fetches.fetch(test.blob, again.clone()).done().await.expect("the blob arrives again");
    assert!(again.content() == test.content);
}

#[tokio::test]
async fn a_fetch_nobody_holds_stops_and_the_next_one_goes_on() {
    let (test, net) = (TestBlob::new(8 * MIB), TestNet::default());
    let first = TestSource::new(&test, TestBehaviour::StallsAfter(10));
    net.add(1, PeerLocality::Region, first.clone());
    let (sink, fetches) = (TestSink::new(&test, false), fetches(&net));
    let fetch = fetches.fetch(test.blob, sink.clone());
    let begun = async {
        while sink.leaves().count() < 8 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), begun).await.expect("the first leaves arrive");
    let stopped = fetch.stop_token();
    drop(fetch);
    assert!(stopped.is_cancelled());
    net.remove(1);
    let second = TestSource::new(&test, TestBehaviour::Honest);
    net.add(2, PeerLocality::Region, second.clone());
    let had = sink.leaves().count();
    fetches.fetch(test.blob, sink.clone()).done().await.expect("the fetch continues");
    assert!(sink.content() == test.content);
    assert!(served(&second) <= 32 - had, "{} of {had}", served(&second));
    assert!(fetches.shutdown(Duration::from_secs(10)).await);
}

#[tokio::test]
async fn a_blob_is_finished_though_its_reader_leaves_with_the_last_byte() {
    let (test, net) = (TestBlob::new(1000), TestNet::default());
    let (sink, fetches) = (TestSink::new(&test, false), fetches(&net));
    sink.0.leaves.lock().insert(0, test.leaf(0));
    // The reader has its bytes and is gone before the task of the fetch runs.
    let bytes = fetches.fetch(test.blob, sink.clone()).read(0..1000).next().await;
    assert_eq!(bytes.expect("the leaf is stored"), Some(test.leaf(0)));
    assert!(fetches.shutdown(Duration::from_secs(10)).await);
    assert_eq!(sink.0.finished.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn everybody_hears_why_a_fetch_failed() {
    let (test, net) = (TestBlob::new(8 * MIB), TestNet::default());
    let fetches = fetches(&net);
    let fetch = fetches.fetch(test.blob, TestSink::new(&test, false));
    let mut reader = fetch.read(0..1);
    assert!(matches!(reader.next().await, Err(FetchError::Failed(FetchFailure::NoHolder { last: None }))));
    assert!(matches!(fetch.done().await, Err(FetchError::Failed(FetchFailure::NoHolder { .. }))));

    net.add(1, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
    let full = fetches.fetch(test.blob, TestSink::new(&test, true));
    assert!(matches!(full.done().await, Err(FetchError::Sink(_))), "a failed fetch is not joined");

    net.remove(1);
    net.add(2, PeerLocality::Region, TestSource::new(&test, TestBehaviour::WrongFrom(0)));
    let lied = fetches.fetch(test.blob, TestSink::new(&test, false));
    let failed = lied.done().await;
    assert!(matches!(
        failed,
        Err(FetchError::Failed(FetchFailure::NoHolder { last: Some(DropReason::Wrong) }))
    ));

    let large = BlobCopy { size: u64::MAX, ..test.blob };
    let large = fetches.fetch(large, TestSink::new(&test, false));
    assert!(matches!(large.done().await, Err(FetchError::TooLarge)));
}

#[tokio::test]
async fn a_small_blob_is_one_request_to_one_holder() {
    for size in [0, 1, 300_000, MIB - 1] {
        let (test, net) = (TestBlob::new(size), TestNet::default());
        net.add(1, PeerLocality::Zone, TestSource::new(&test, TestBehaviour::Honest));
        net.add(2, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
        let sink = TestSink::new(&test, false);
        fetches(&net).fetch(test.blob, sink.clone()).done().await.expect("the blob arrives");
        assert!(sink.content() == test.content);
        assert_eq!(net.0.opened.load(Ordering::Relaxed), 1, "{size}");
    }
}

#[tokio::test]
async fn partial_holders_are_used_for_what_they_have() {
    let (test, net) = (TestBlob::new(32 * MIB), TestNet::default());
    let (partial, whole) =
        (TestSource::new(&test, TestBehaviour::Partial(64)), TestSource::new(&test, TestBehaviour::Honest));
    net.add(1, PeerLocality::Region, partial.clone());
    net.add(2, PeerLocality::OtherRegion, whole.clone());
    let sink = TestSink::new(&test, false);
    fetches(&net).fetch(test.blob, sink.clone()).done().await.expect("the blob arrives");
    assert!(sink.content() == test.content);
    assert!(served(&partial) > 0 && served(&whole) >= 64);
}

/// Every tenth leaf is wrong.
#[tokio::test]
async fn a_liar_is_left_at_its_first_wrong_leaf_and_costs_little() {
    let (test, net) = (TestBlob::new(64 * MIB), TestNet::default());
    let faulty = TestSource::new(&test, TestBehaviour::TenthWrong);
    net.add(1, PeerLocality::Zone, faulty.clone());
    let honest = TestSource::new(&test, TestBehaviour::Honest);
    net.add(2, PeerLocality::Region, honest.clone());
    let sink = TestSink::new(&test, false);
    fetches(&net).fetch(test.blob, sink.clone()).done().await.expect("one is honest");
    assert!(sink.content() == test.content);
    assert_eq!((net.dropped(1), net.dropped(2)), (Some(DropReason::Wrong), None));
    let refused = sink.0.refused.load(Ordering::Relaxed);
    assert!(refused >= 1, "a wrong leaf was detected");
    let sent = served(&faulty) + served(&honest);
    println!("a liar: {refused} leaves refused, {sent} sent for 256");
    assert!(sent <= 256 * 6 / 5, "{sent} leaves sent for 256");
}

#[tokio::test]
async fn after_three_wrong_pieces_a_holder_is_not_asked_by_later_fetches() {
    let (test, net) = (TestBlob::new(8 * MIB), TestNet::default());
    let faulty = TestSource::new(&test, TestBehaviour::WrongFrom(0));
    net.add(1, PeerLocality::Zone, faulty.clone());
    net.add(2, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
    let fetches = fetches(&net);
    let once = async || {
        let sink = TestSink::new(&test, false);
        fetches.fetch(test.blob, sink.clone()).done().await.expect("one is honest");
        sink.0.refused.load(Ordering::Relaxed)
    };
    let mut faults = 0;
    while fetches.quarantines_total() == 0 {
        let refused = once().await;
        assert!(refused <= 4, "dropped at once: {refused} in one fetch");
        faults += u64::from(refused > 0);
        assert!(faults <= 3, "after three fetches with wrong pieces it is quarantined");
    }
    assert_eq!(faults, 3);
    let before = served(&faulty);
    for _ in 0..3 {
        assert_eq!(once().await, 0);
    }
    assert_eq!((served(&faulty), fetches.quarantines_total()), (before, 1), "no further requests");
}

/// A holder stalls, or sends 1 KB a second.
#[tokio::test(start_paused = true)]
async fn a_holder_that_stalls_or_trickles_is_left_within_two_seconds() {
    for behaviour in [TestBehaviour::StallsAfter(8), TestBehaviour::Trickle] {
        let (test, net) = (TestBlob::new(32 * MIB), TestNet::default());
        net.add(1, PeerLocality::Zone, TestSource::new(&test, behaviour));
        let fetches = fetches(&net);
        let sink = TestSink::new(&test, false);
        let fetch = fetches.fetch(test.blob, sink.clone());
        // No other node has the blob, so the leaves cannot arrive from elsewhere before the holder is dropped.
        tokio::time::sleep(Duration::from_millis(2500)).await;
        assert_eq!(net.dropped(1), Some(DropReason::Silent));
        net.add(2, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
        let fetch = match fetch.done().await {
            Ok(()) => fetch,
            Err(_) => fetches.fetch(test.blob, sink.clone()),
        };
        fetch.done().await.expect("the other one is honest");
        assert!(sink.content() == test.content);
    }
}
