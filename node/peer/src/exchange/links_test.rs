//! Tests of bandwidth limits and of closed links to other regions, with simulated time.

use std::num::NonZeroU64;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::testing_test::{TestBehaviour, TestBlob, TestNet, TestSink, TestSource, id};
use super::*;

const MIB: usize = 1024 * 1024;

#[tokio::test(start_paused = true)]
async fn many_fetches_share_the_slowest_link_and_take_its_holder_for_no_silent_one() {
    let bandwidth = BandwidthLimits::new([None, None, NonZeroU64::new(MIN_RATE)]);
    let began = Instant::now();
    let mut fetches = JoinSet::new();
    for number in 1..=6 {
        // Each fetch has its own blob and its own network with one holder.
        let (test, net) = (TestBlob::new(MIB + number), TestNet::default());
        net.add(1, PeerLocality::OtherRegion, TestSource::new(&test, TestBehaviour::Honest));
        let all = Fetches::new(id(99), net.clone(), bandwidth.clone());
        fetches.spawn(async move {
            let sink = TestSink::new(&test, false);
            let done = all.fetch(test.blob, sink.clone()).done().await;
            (done, sink.content() == test.content, net.dropped(1))
        });
    }
    for (done, is_right, dropped) in fetches.join_all().await {
        done.expect("the blob arrives, however late");
        assert!(is_right && dropped.is_none(), "{dropped:?}");
    }
    // 6 MiB at 64 KiB a second.
    let took = began.elapsed();
    assert!(took >= Duration::from_secs(95) && took < Duration::from_secs(110), "{took:?}");
    assert!(bandwidth.rate_waits(PeerLocality::OtherRegion) > 0);
}

#[tokio::test(start_paused = true)]
async fn what_nobody_waits_for_stays_away_until_somebody_does_or_the_wide_area_opens() {
    let (test, net) = (TestBlob::new(3 * MIB), TestNet::default());
    net.add(1, PeerLocality::OtherRegion, TestSource::new(&test, TestBehaviour::Honest));
    let bandwidth = BandwidthLimits::new([None; 3]);
    let all = Fetches::new(id(99), net.clone(), bandwidth.clone());
    bandwidth.set([None; 3], CrossRegionPolicy::Awaited);

    let failed = all.fetch(test.blob, TestSink::new(&test, false)).done().await;
    assert!(matches!(failed, Err(FetchError::Budget)), "{failed:?}");
    assert_eq!(all.received_bytes(PeerLocality::OtherRegion), 0);

    let behind = all.fetch(test.blob, TestSink::new(&test, false));
    tokio::time::sleep(Duration::from_secs(5)).await;
    let began = Instant::now();
    all.with_priority()
        .fetch(test.blob, TestSink::new(&test, false))
        .done()
        .await
        .expect("a client waits for it");
    assert!(began.elapsed() < Duration::from_secs(3), "{:?}", began.elapsed());
    behind.done().await.expect("it is the same fetch");
    drop(behind);

    bandwidth.set([None; 3], CrossRegionPolicy::Closed);
    let began = Instant::now();
    let failed = all.with_priority().fetch(test.blob, TestSink::new(&test, false)).done().await;
    assert!(matches!(failed, Err(FetchError::Budget)), "{failed:?}");
    assert!(began.elapsed() < Duration::from_secs(1), "the client gets the error at once");
    net.add(2, PeerLocality::Region, TestSource::new(&test, TestBehaviour::Honest));
    all.fetch(test.blob, TestSink::new(&test, false))
        .done()
        .await
        .expect("another node of the region has it");
    assert_eq!(net.dropped(1), None, "the holder got no request, so it is not to blame");
}

#[tokio::test]
async fn a_closed_wide_area_gives_nothing_there_and_all_to_the_others() {
    let test = TestBlob::new(3 * MIB);
    let server = BlobServer::new(TestSource::new(&test, TestBehaviour::Honest), ServeLimits::default());
    server.bandwidth_limits().set([None; 3], CrossRegionPolicy::Closed);
    for (locality, is_sent) in [(PeerLocality::Region, true), (PeerLocality::OtherRegion, false)] {
        let (mut near, far) = tokio::io::duplex(64 * 1024);
        let server = server.clone();
        tokio::spawn(async move { server.serve(far, id(7), locality).await });
        let request = codec::Request { blob: test.blob, part: codec::PieceRequest::Status };
        codec::write_request(&mut near, &request).await.expect("the server reads");
        let header = codec::read_response_header(&mut near, &test.layout()).await.expect("an answer");
        assert_eq!(header != codec::ResponseHeader::Refused, is_sent, "{locality:?}");
    }
}
