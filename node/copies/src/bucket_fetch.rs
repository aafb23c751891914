//! Chooses the source of a fetch in a cluster with a bucket: other nodes if one has the whole blob, or else the bucket.
//!
//! One home downloads the blob, and the others fetch it from that node meanwhile. They keep telling it which leaf they need
//! next (`bucket_server`). The first reachable home decides which one it is (`bucket::claims`).

use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use blobs::BlobCopy;
use futures::FutureExt as _;
use futures::future::{BoxFuture, try_join_all};
use parking_lot::Mutex;
use peer::Protocol;
use peer::exchange::{FetchError, GiveUp, LeafSet, PeerLocality, PieceCheck, Producer, Sink as _, SinkError};
use prost::Message as _;
use proto::identity::NodeId;
use proto::wire::peer::bucket_request::Kind;
use proto::wire::peer::{BucketDownload, BucketReply, BucketRequest, HeldBlob};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use crate::bucket::{FIRST_LEAF_TIMEOUT, LATER_LEAF_TIMEOUT, Object, ObjectError, RENEWAL_INTERVAL};
use crate::exchange::{Holders, StoreSink};

/// Leaves in one request to the bucket: 8 MiB.
const RANGE_LEAVES: u64 = 32;
/// Requests that a download runs beside its first one, and the same for all downloads of a node together.
const MORE_RANGES: usize = 5;
const MORE_RANGES_OF_NODE: usize = 40;
/// Time limit for the reply of a downloader, which waits up to two seconds for space and for the leaf.
const REPLY_TIMEOUT: Duration = Duration::from_secs(4);
/// Time for which a downloader that did not reply is asked last.
const AVOID_TIME: Duration = Duration::from_secs(15);
/// Pause between two requests to a downloader that is ahead: of a full node, and of an edge.
const REMINDER_INTERVAL: Duration = Duration::from_millis(250);
const EDGE_REMINDER_INTERVAL: Duration = Duration::from_secs(5);
/// Longest wait for the downloader's first leaf before other nodes are asked again. Requests that find nothing are
/// repeated only after pauses.
const HEAD_START: Duration = Duration::from_millis(300);
/// A failure that has taken longer leaves no time to try the bucket from another node.
const QUICK_FAILURE: Duration = Duration::from_secs(1);
const MARK_POLL_INTERVAL: Duration = Duration::from_secs(1);

type Feed = peer::exchange::Feed<Holders, StoreSink>;

pub struct BucketProducer {
    holders: Holders,
    more_ranges: Semaphore,
    /// Downloaders that did not reply, and when.
    silent: Mutex<HashMap<NodeId, Instant>>,
}

impl Producer<Holders, StoreSink> for BucketProducer {
    fn produce<'a>(&'a self, feed: &'a Feed) -> BoxFuture<'a, Result<(), FetchError>> {
        if self.holders.bucket.exists() {
            self.fetch(feed).boxed()
        } else {
            feed.ask_nodes(GiveUp::WhenStarved).boxed()
        }
    }
}

/// Why a node does not download a blob for this one.
enum Refusal {
    Silent,
    Failed(FetchError),
    /// This other node does.
    Named(NodeId),
}

/// Why a download ended early.
#[derive(Debug, thiserror::Error)]
enum DownloadError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Sink(#[from] SinkError),
}

impl BucketProducer {
    pub fn new(holders: Holders) -> Arc<Self> {
        Arc::new(Self { holders, more_ranges: Semaphore::new(MORE_RANGES_OF_NODE), silent: Mutex::default() })
    }

    async fn fetch(&self, feed: &Feed) -> Result<(), FetchError> {
        let (bucket, blob) = (&self.holders.bucket, feed.blob());
        let is_only_in_bucket = async {
            while !(bucket.has(blob) && self.holders.recorded_holders(&blob.digest).is_empty()) {
                sleep(MARK_POLL_INTERVAL).await;
            }
        };
        let has_mark = bucket.has(blob);
        tokio::select! {
            result = feed.ask_nodes(if has_mark { GiveUp::WithoutWholeCopy } else { GiveUp::WhenStarved }) => match result {
                Err(FetchError::Failed(_)) if bucket.has(blob) => {}
                result => return result,
            },
            () = is_only_in_bucket, if !has_mark => {}
        }
        let ready = Notify::new();
        let from_nodes = async {
            _ = timeout(HEAD_START, ready.notified()).await;
            feed.ask_nodes(GiveUp::WhenStarved).await
        };
        let chooser = tokio::select! {
            result = from_nodes => match result {
                Err(FetchError::Failed(_)) if !self.holders.is_edge() => self.holders.address_book.this_node(),
                result => return result,
            },
            result = self.follow_downloaders(feed, &ready) => result?,
        };
        // The bucket is taken to be near the homes.
        let is_far = |home: &NodeId| self.holders.locality(*home) == PeerLocality::OtherRegion;
        if !feed.may_ask_other_regions() && self.holders.downloaders(&blob.digest).iter().all(is_far) {
            return Err(FetchError::Budget);
        }
        tokio::select! {
            result = self.download(feed) => result,
            never = self.keep_claim(chooser, blob) => match never {},
        }
    }

    /// Keeps another node downloading. `Ok`: this node has to do it, as the returned one has decided.
    async fn follow_downloaders(&self, feed: &Feed, ready: &Notify) -> Result<NodeId, FetchError> {
        let (this, digest) = (self.holders.address_book.this_node(), feed.blob().digest);
        let (bucket, is_edge) = (&self.holders.bucket, self.holders.is_edge());
        loop {
            let (mut homes, mut failure) = (self.holders.downloaders(&digest), None);
            if !is_edge && bucket.uses.is_held(&digest) {
                homes.clear();
            }
            // A node for which the bucket fails leaves the download to others, if it can.
            let is_offer = homes.contains(&this) && bucket.failure().is_none();
            homes.sort_by_cached_key(|node| self.is_silent(*node));
            let homes = homes.into_iter().chain((!is_edge).then_some(this));
            let mut queue: VecDeque<_> = homes.map(|home| (home, is_offer)).collect();
            while let Some((home, is_offer)) = queue.pop_front() {
                let (began, before) = (Instant::now(), feed.stored().count());
                let mut refusal = match home == this {
                    true => Refusal::Named(bucket.claims.offer(digest, this, began)),
                    false => self.follow(home, is_offer, feed, ready).await,
                };
                match refusal {
                    Refusal::Named(node) if node == this => return Ok(home),
                    Refusal::Named(node) if is_offer || home == this => {
                        refusal = self.follow(node, false, feed, ready).await;
                        // All that have followed it now turn to the same home.
                        queue.retain(|(other, _)| *other != node);
                        queue.push_front((home, false));
                    }
                    _ => {}
                }
                match refusal {
                    Refusal::Failed(error @ FetchError::Source(_))
                        if began.elapsed() > QUICK_FAILURE && feed.stored().count() == before =>
                    {
                        return Err(error);
                    }
                    _ if home == this => return Ok(this),
                    Refusal::Failed(error) => failure = Some(error),
                    _ => {}
                }
            }
            match failure {
                Some(error) => return Err(error),
                // The edge is cut off. Its neighbours may still have the blob.
                None => sleep(REPLY_TIMEOUT).await,
            }
        }
    }

    fn is_silent(&self, node: NodeId) -> bool {
        self.silent.lock().get(&node).is_some_and(|at| at.elapsed() < AVOID_TIME)
    }

    /// Keeps `node` downloading. `is_offer`: at first, it may name another node.
    async fn follow(&self, node: NodeId, mut is_offer: bool, feed: &Feed, ready: &Notify) -> Refusal {
        let mut deadline = Instant::now() + FIRST_LEAF_TIMEOUT;
        loop {
            let stored = feed.stored();
            let leaf = next_leaf(&stored, &feed.reader_positions()).unwrap_or(0);
            match self.holders.request_download(node, feed.blob(), leaf, std::mem::take(&mut is_offer)).await
            {
                None if feed.stored().count() == stored.count() => {
                    self.silent.lock().insert(node, Instant::now());
                    return Refusal::Silent;
                }
                Some(BucketReply { downloader: Some(other), .. }) => {
                    return NodeId::new(other).map_or(Refusal::Silent, Refusal::Named);
                }
                Some(BucketReply { failure: Some(reason), .. }) => {
                    return Refusal::Failed(FetchError::Source(reason.into()));
                }
                Some(BucketReply { lacks_space: true, .. }) => return Refusal::Failed(FetchError::NoRoom),
                Some(BucketReply { is_ready: false, .. }) if Instant::now() > deadline => {
                    return Refusal::Failed(ObjectError::no_response().into());
                }
                Some(BucketReply { is_ready: false, .. }) => {}
                // On a slow link, the leaves may keep a reply from arriving in time.
                _ => {
                    ready.notify_one();
                    sleep(if self.holders.is_edge() { EDGE_REMINDER_INTERVAL } else { REMINDER_INTERVAL })
                        .await;
                    deadline = Instant::now() + LATER_LEAF_TIMEOUT;
                }
            }
        }
    }

    /// Keeps telling `chooser` that this node downloads the blob.
    async fn keep_claim(&self, chooser: NodeId, blob: &BlobCopy) -> Infallible {
        let this = self.holders.address_book.this_node();
        loop {
            // Nodes that cannot reach the chooser may ask this one.
            self.holders.bucket.claims.offer(blob.digest, this, Instant::now());
            sleep(RENEWAL_INTERVAL).await;
            if chooser != this {
                self.holders.request_download(chooser, blob, 0, true).await;
            }
        }
    }

    /// Reads the missing leaves from the bucket, several ranges at once.
    async fn download(&self, feed: &Feed) -> Result<(), FetchError> {
        let bucket = self.holders.bucket.clone().connect().await?;
        let (object, claimed) = (&bucket.object(*feed.blob()), &Mutex::new(feed.stored()));
        let others = async {
            // This gives the client's range a head start.
            object.list().await?;
            let count = MORE_RANGES.min((feed.stored().blob_leaves() / RANGE_LEAVES) as usize);
            let permits: Vec<_> = (0..count).filter_map(|_| self.more_ranges.try_acquire().ok()).collect();
            try_join_all((0..permits.len()).map(|_| self.read_ranges(feed, object, claimed))).await
        };
        match tokio::try_join!(self.read_ranges(feed, object, claimed), others) {
            Ok(_) => Ok(()),
            Err(DownloadError::Sink(error)) => Err(error.into()),
            Err(DownloadError::Object(error)) => Err(bucket.read_failed(feed.blob(), error).await.into()),
        }
    }

    async fn read_ranges(
        &self,
        feed: &Feed,
        object: &Arc<Object>,
        claimed: &Mutex<LeafSet>,
    ) -> Result<(), DownloadError> {
        let mut has_list = false;
        loop {
            let Some(range) = claim_range(&mut claimed.lock(), &feed.reader_positions()) else {
                return Ok(());
            };
            let mut leaves = object.leaves(range);
            while let Some((index, leaf)) = leaves.next().await? {
                if !std::mem::replace(&mut has_list, true) && !feed.sink().has_list() {
                    feed.sink().put_list(object.list().await?.to_bytes().into()).await?;
                }
                self.holders
                    .bucket
                    .uses
                    .update(feed.blob().digest, |download| download.bytes += leaf.len() as u64);
                if feed.put_leaf(index, leaf).await? == PieceCheck::Wrong {
                    return Err(ObjectError::Unavailable(
                        "a checked leaf has changed in this node's memory".into(),
                    )
                    .into());
                }
            }
        }
    }
}

impl Holders {
    /// `None`: the node does not reply.
    pub(super) async fn request_download(
        &self,
        node: NodeId,
        blob: &BlobCopy,
        leaf: u64,
        is_offer: bool,
    ) -> Option<BucketReply> {
        let Self { peers, address_book, .. } = self;
        let blob = Some(HeldBlob {
            digest: blob.digest.to_bytes(),
            generation: blob.generation.to_bytes().to_vec(),
            size: blob.size,
            pieces_root: blob.pieces_root.to_vec(),
        });
        let request = BucketRequest { kind: Some(Kind::Download(BucketDownload { blob, leaf, is_offer })) }
            .encode_to_vec();
        let address = address_book.address(node)?;
        let limit = REPLY_TIMEOUT + peers.link_state(address.key()).extra_time;
        BucketReply::decode(peers.call(&address, Protocol::Bucket, request, limit).await.ok()?.as_slice())
            .ok()
    }
}

/// Returns the leaf outside `taken` that a reader will need soonest, or else the first one.
fn next_leaf(taken: &LeafSet, readers: &[u64]) -> Option<u64> {
    let first_from = |start: u64| (start..taken.blob_leaves()).find(|leaf| !taken.has(*leaf));
    let ahead = readers.iter().filter_map(|start| first_from(*start).map(|leaf| (leaf - start, leaf)));
    ahead.min_by_key(|(distance, _)| *distance).map(|(_, leaf)| leaf).or_else(|| first_from(0))
}

/// Adds the leaves of the next request to `claimed`.
fn claim_range(claimed: &mut LeafSet, readers: &[u64]) -> Option<Range<u64>> {
    let start = next_leaf(claimed, readers)?;
    let limit = claimed.blob_leaves().min(start + RANGE_LEAVES);
    let range = start..(start..limit).find(|leaf| claimed.has(*leaf)).unwrap_or(limit);
    range.clone().for_each(|leaf| _ = claimed.insert(leaf));
    Some(range)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leaf_is_requested_once_and_those_of_readers_first() {
        let mut claimed = LeafSet::none(120);
        claimed.insert(20);
        let ranges: Vec<_> = std::iter::from_fn(|| claim_range(&mut claimed, &[80, 10])).collect();
        assert_eq!(ranges, [80..112, 10..20, 21..53, 112..120, 53..80, 0..10]);
    }
}
