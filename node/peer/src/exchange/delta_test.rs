//! Tests of fetches that first ask for a delta, with senders that stall, stop or lie. A segment of these tests is only
//! its range of the blob.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use parking_lot::Mutex;

use super::testing_test::{TestBehaviour, TestBlob, TestNet, TestSink, TestSource, id};
use super::*;

/// Not a multiple of a leaf, so that leaves span two segments.
const SEGMENT: u64 = 1_000_000;
const SIZE: u64 = 4 * SEGMENT;

/// Behaviour of a sender for one request.
#[derive(Clone, Copy)]
enum Reply {
    All,
    /// Leaves out the second segment.
    WithGap,
    /// Closes the stream after one segment.
    Breaks,
    /// Sends the first segment again and again.
    Repeats,
    /// Says for ever that it is still at work.
    Stalls,
    Neighbour(u64),
    Unavailable,
}

struct Rig {
    test: TestBlob,
    net: TestNet,
    sources: Vec<TestSource>,
    /// Sender, offset and `is_direct` of each request.
    requests: Arc<Mutex<Vec<(u64, u64, bool)>>>,
    ended: Arc<Mutex<String>>,
    limits: Arc<BandwidthLimits>,
}

struct TestRebuilder {
    content: Bytes,
    ended: Arc<Mutex<String>>,
}

impl Rebuilder for TestRebuilder {
    fn rebuild(&mut self, mut segment: DeltaSegment) -> BoxFuture<'_, io::Result<(Range<u64>, Bytes)>> {
        let range = segment.bytes.get_u64()..segment.bytes.get_u64();
        let bytes = self.content.slice(range.start as usize..range.end as usize);
        async { Ok((range, bytes)) }.boxed()
    }

    fn end(&mut self, result: Result<(), DeltaFailure>) {
        *self.ended.lock() = format!("{result:?}");
    }
}

impl Rig {
    /// Nodes 1 and 2 have the blob, in another region. `replies` answer the requests in turn. The rebuilt bytes are
    /// wrong from `wrong_from` on.
    fn new(size: u64, replies: &[Reply], wrong_from: u64) -> Self {
        let (test, net) = (TestBlob::new(size as usize), TestNet::default());
        let sources = [1, 2].map(|_| TestSource::new(&test, TestBehaviour::Honest)).to_vec();
        (1..)
            .zip(&sources)
            .for_each(|(node, source)| net.add(node, PeerLocality::OtherRegion, source.clone()));
        let (requests, ended) = (Arc::<Mutex<Vec<_>>>::default(), Arc::<Mutex<String>>::default());
        let (seen, replies) = (Arc::clone(&requests), replies.to_vec());
        *net.0.offer_delta.lock() = Some(Box::new(move |node, request| {
            let mut seen = seen.lock();
            seen.push((node.get(), request.offset, request.is_direct));
            offer(replies.get(seen.len() - 1).copied().unwrap_or(Reply::Unavailable), &request)
        }));
        let content = (0..).zip(&test.content).map(|(at, byte)| byte ^ u8::from(at >= wrong_from)).collect();
        let sender = |node| HolderCandidate {
            node: id(node),
            locality: PeerLocality::OtherRegion,
            expected: ExpectedContent::Complete,
        };
        *net.0.delta_plan.lock() = Some(DeltaPlan {
            senders: vec![sender(1), sender(2)],
            bases: vec![test.blob.digest],
            far: PeerLocality::Region,
            rebuilder: Box::new(TestRebuilder { content, ended: Arc::clone(&ended) }),
        });
        Self { test, net, sources, requests, ended, limits: BandwidthLimits::new([None; 3]) }
    }

    fn fetches(&self) -> Fetches<TestNet, TestSink> {
        Fetches::new(id(99), self.net.clone(), Arc::clone(&self.limits))
    }

    /// Fetches the blob, and returns how many leaves came from the other region.
    async fn fetch(&self) -> u64 {
        let sink = TestSink::new(&self.test, false);
        self.fetches().fetch(self.test.blob, sink.clone()).done().await.expect("the blob arrives");
        assert!(sink.content() == self.test.content);
        self.served()
    }

    fn served(&self) -> u64 {
        self.sources.iter().map(|source| source.served.load(Ordering::Relaxed)).sum()
    }
}

fn offer(reply: Reply, request: &DeltaRequest) -> DeltaOffer {
    let (base, size) = (request.bases[0], request.blob.size);
    let segment = move |start: u64| -> io::Result<UnreadSegment> {
        let bytes = [start, size.min(start + SEGMENT)].map(u64::to_be_bytes).concat().into();
        Ok(async move { Ok(DeltaSegment { base, bytes }) }.boxed())
    };
    let starts = (request.offset / SEGMENT * SEGMENT..size).step_by(SEGMENT as usize);
    let unreadable: UnreadSegment = async { Err(io::ErrorKind::Other.into()) }.boxed();
    DeltaOffer::Segments(match reply {
        Reply::All => stream::iter(starts).map(segment).boxed(),
        Reply::WithGap => stream::iter(starts.filter(|start| *start != SEGMENT)).map(segment).boxed(),
        Reply::Breaks => stream::iter(starts.take(1).map(segment).chain([Ok(unreadable)])).boxed(),
        Reply::Repeats => stream::repeat(0).map(segment).boxed(),
        Reply::Stalls => stream::pending().boxed(),
        Reply::Neighbour(node) => return DeltaOffer::Neighbour(id(node)),
        Reply::Unavailable => return DeltaOffer::Unavailable,
    })
}

#[tokio::test(start_paused = true)]
async fn with_a_delta_no_leaf_crosses_the_link() {
    for size in [SIZE, 300_000] {
        let rig = Rig::new(size, &[Reply::All], size);
        assert_eq!(rig.fetch().await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_leaves_that_touch_a_gap_are_fetched() {
    let rig = Rig::new(SIZE, &[Reply::WithGap], SIZE);
    assert_eq!(rig.fetch().await, (2 * SEGMENT).div_ceil(LEAF_SIZE) - SEGMENT / LEAF_SIZE);
    assert_eq!(*rig.ended.lock(), "Ok(())");
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_delta_continues_at_another_sender_or_when_the_sender_is_back() {
    let replies = [Reply::Breaks, Reply::Breaks, Reply::Unavailable, Reply::Unavailable, Reply::All];
    let rig = Rig::new(SIZE, &replies, SIZE);
    assert_eq!(rig.fetch().await, 0);
    let again = [1, 2, 1].map(|node| (node, 2 * SEGMENT, true));
    assert_eq!(*rig.requests.lock(), [&[(1, 0, false), (2, SEGMENT, false)][..], &again].concat());
}

#[tokio::test(start_paused = true)]
async fn after_a_neighbour_that_cannot_help_the_sender_is_asked_directly() {
    let rig = Rig::new(SIZE, &[Reply::Neighbour(2), Reply::Neighbour(1), Reply::All], SIZE);
    assert_eq!(rig.fetch().await, 0);
    assert_eq!(*rig.requests.lock(), [(1, 0, false), (2, 0, true), (1, 0, true)]);
}

#[tokio::test(start_paused = true)]
async fn whatever_goes_wrong_the_rest_comes_as_leaves() {
    let (leaves, rebuilt) = (SIZE.div_ceil(LEAF_SIZE), SEGMENT / LEAF_SIZE);
    for (replies, wrong_from, ended, fetched) in [
        (&[Reply::All][..], SEGMENT, "Err(Wrong)", leaves - rebuilt),
        (&[Reply::Repeats], SIZE, "Err(Wrong)", leaves - rebuilt),
        (&[Reply::Breaks], SIZE, "Err(Broken)", leaves - rebuilt),
        (&[Reply::Stalls], SIZE, "Err(Broken)", leaves),
        (&[Reply::Unavailable; 2], SIZE, "Err(Unavailable)", leaves),
    ] {
        let rig = Rig::new(SIZE, replies, wrong_from);
        assert_eq!((rig.fetch().await, rig.ended.lock().as_str()), (fetched, ended));
    }
    let small = Rig::new(300_000, &[Reply::Unavailable; 2], 0);
    assert!(small.fetch().await >= 2);
}

#[tokio::test(start_paused = true)]
async fn a_release_without_deltas_refuses_the_request_and_sends_leaves() {
    let rig = Rig::new(SIZE, &[], SIZE);
    *rig.net.0.offer_delta.lock() = None;
    assert_eq!(
        (rig.fetch().await, rig.ended.lock().as_str()),
        (SIZE.div_ceil(LEAF_SIZE), "Err(Unavailable)")
    );
    assert!(rig.net.0.dropped.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_node_of_the_site_sends_leaves_and_one_of_the_region_is_asked_for_the_delta() {
    for (locality, requests) in [(PeerLocality::Zone, &[][..]), (PeerLocality::Region, &[(3, 0, true)])] {
        let rig = Rig::new(SIZE, &[Reply::All], SIZE);
        rig.net.add(3, locality, TestSource::new(&rig.test, TestBehaviour::Honest));
        assert_eq!((rig.fetch().await, rig.requests.lock().as_slice()), (0, requests));
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_gets_single_leaves_while_a_large_delta_is_prepared() {
    let rig = Rig::new(SIZE, &[Reply::Stalls], SIZE);
    let mut reader = rig.fetches().fetch(rig.test.blob, TestSink::new(&rig.test, false)).read(0..SIZE);
    assert_eq!(reader.next().await.expect("a leaf"), Some(rig.test.leaf(0)));
    assert_eq!((rig.served(), rig.ended.lock().as_str()), (1, ""));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_joins_a_postponed_fetch_gets_the_delta() {
    let rig = Rig::new(SIZE, &[Reply::All], SIZE);
    rig.limits.set([None; 3], CrossRegionPolicy::Awaited);
    let (fetches, sink) = (rig.fetches(), TestSink::new(&rig.test, false));
    let prefetch = fetches.fetch(rig.test.blob, sink.clone());
    assert!(tokio::time::timeout(Duration::from_secs(10), prefetch.done()).await.is_err());
    assert_eq!(rig.requests.lock().len(), 0);
    fetches.with_priority().fetch(rig.test.blob, sink).done().await.expect("the blob arrives");
    assert_eq!(rig.served(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_is_the_same_error_as_without_a_delta() {
    let rig = Rig::new(SIZE, &[Reply::All], SIZE);
    let fetched = rig.fetches().fetch(rig.test.blob, TestSink::new(&rig.test, true)).done().await;
    assert!(matches!(fetched, Err(FetchError::Sink(_))), "{fetched:?}");
}
