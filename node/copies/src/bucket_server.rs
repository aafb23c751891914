//! Uses the bucket for other nodes: downloads a blob that they then fetch from here, checks an object, or tests this
//! node's permissions.

use std::time::Duration;

use blobs::{BlobCopy, BlobError, LEAF_SIZE};
use macros::boxed;
use member::node_key::derive_node_id;
use peer::Protocol;
use peer::exchange::{FetchError, SMALL_BLOB_SIZE};
use prost::Message as _;
use proto::admin::bucket::BucketLocation;
use proto::identity::NodeId;
use proto::wire::peer::bucket_request::Kind;
use proto::wire::peer::{BucketDownload, BucketReply, BucketRequest};
use tokio::time::{Instant, sleep, timeout};

use crate::bucket::ObjectError;
use crate::copies_server::parse_copy;
use crate::exchange::{Fetch, StoreSink, may_have};
use crate::service::CopyService;

/// Longest wait for the requested leaf before the reply.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// Time for which a download goes on after a request: of a full node, and of an edge, whose requests are rarer.
const LINGER_TIME: Duration = Duration::from_secs(3);
const EDGE_LINGER_TIME: Duration = Duration::from_secs(60);
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);
/// Time for the bucket to show that it has a blob.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// A request for this leaf only asks whether the blob can be read.
const NO_LEAF: u64 = u64::MAX;

impl CopyService {
    /// Answers such requests from now on.
    pub fn serve_bucket(&self) {
        let copies = self.with_priority();
        self.peers.serve(Protocol::Bucket, move |key, message| {
            let copies = copies.clone();
            async move {
                let from = derive_node_id(key.as_bytes())?;
                let reply = match BucketRequest::decode(&message[..]).ok()?.kind? {
                    _ if copies.is_edge(copies.own_receipt().node) => return None,
                    Kind::Download(request) => copies.download_for(from, request).await?,
                    Kind::Probe(_) if copies.is_edge(from) => return None,
                    Kind::Probe(json) => copies.probe_here(serde_json::from_str(&json).ok()?).await,
                };
                Some(reply.encode_to_vec())
            }
        });
    }

    async fn download_for(
        &self,
        from: NodeId,
        BucketDownload { blob, leaf, is_offer }: BucketDownload,
    ) -> Option<BucketReply> {
        let (blob, bucket) = (blob?, self.bucket());
        let copy = parse_copy(&blob.digest, blob.size, &blob.generation, &blob.pieces_root)?;
        if !bucket.has(&copy) {
            self.metadata.wait_until_current().await.ok()?;
        }
        if !bucket.has(&copy) || !may_have(&self.metadata, &copy, from) {
            return Some(failed("the bucket does not have the blob".to_owned()));
        }
        if leaf == NO_LEAF {
            return Some(match self.bucket_gives(&copy).await {
                true => BucketReply { is_ready: true, ..BucketReply::default() },
                false => failed("the bucket does not give the blob".to_owned()),
            });
        }
        if is_offer && !self.is_edge(from) && !matches!(self.blobs.open_cached(&copy).await, Ok(Some(_))) {
            let downloader = bucket.claims.offer(copy.digest, from, Instant::now());
            if downloader != self.own_receipt().node {
                return Some(BucketReply { downloader: Some(downloader.get()), ..BucketReply::default() });
            }
        }
        bucket.claims.withdraw(&copy.digest, from);
        let hold = bucket.uses.hold(copy.digest);
        bucket.uses.wanted_by_client(&copy.digest);
        let start = async {
            match self.blobs.open_cached(&copy).await {
                Ok(Some(_)) => Ok(None),
                _ => self.receive_if_missing(&copy).await,
            }
        };
        let fetch = match timeout(MAX_WAIT, start).await {
            Ok(Ok(Some(_))) if bucket.is_down() => return bucket.failure().map(failed),
            Ok(Ok(incoming)) => incoming.map(|incoming| self.fetches.fetch(copy, StoreSink(incoming))),
            Ok(Err(BlobError::Full)) => return Some(no_room()),
            // Eviction takes long, or the leaves of an earlier attempt are being checked.
            Err(_) if self.blobs.check_space(copy.size).await.is_err() => return Some(no_room()),
            Err(_) => return Some(BucketReply::default()),
            Ok(Err(error)) => return Some(failed(error.to_string())),
        };
        // Other nodes request a small blob as a whole.
        let offset = if copy.size < SMALL_BLOB_SIZE { None } else { Some(leaf.saturating_mul(LEAF_SIZE)) };
        let arrived = timeout(MAX_WAIT, wait_for(fetch.as_ref(), offset)).await;
        let linger_time = if self.is_edge(from) { EDGE_LINGER_TIME } else { LINGER_TIME };
        tokio::spawn(async move {
            let end = sleep(linger_time);
            // A finished fetch has its file open, which would keep the space of an evicted copy.
            if let Some(fetch) = fetch {
                _ = timeout(linger_time, fetch.done()).await;
            }
            end.await;
            drop(hold);
        });
        Some(match arrived {
            Ok(Err(FetchError::Sink(_))) => no_room(),
            Ok(Err(error)) => failed(error.to_string()),
            arrived => BucketReply { is_ready: arrived.is_ok(), ..BucketReply::default() },
        })
    }

    /// Whether a blob with a mark can be read. An edge asks a full node, and believes the mark if that does not reply.
    /// The edge ignores its own copy, which is never used to replace a lost object.
    #[boxed]
    pub async fn bucket_gives(&self, copy: &BlobCopy) -> bool {
        let (holders, bucket) = (self.fetches.connect(), self.bucket());
        if holders.is_edge() {
            let Some(node) = self.metadata.followed_node() else { return true };
            let reply = holders.request_download(node, copy, NO_LEAF, false).await;
            return reply.is_none_or(|reply| reply.failure.is_none());
        }
        let check = async { bucket.clone().connect().await?.check(*copy, None).await };
        matches!(self.blobs.open_cached(copy).await, Ok(Some(_)))
            || !bucket.is_down() && timeout(CHECK_TIMEOUT, check).await == Ok(Ok(()))
    }

    /// Lets another full node try each kind of request. `None`: it does not reply.
    #[boxed]
    pub async fn probe_bucket_at(
        &self,
        node: NodeId,
        location: &BucketLocation,
    ) -> Option<Result<(), String>> {
        let request =
            BucketRequest { kind: Some(Kind::Probe(serde_json::to_string(location).ok()?)) }.encode_to_vec();
        let address = self.address_book.address(node)?;
        let reply =
            self.peers.call(&address, Protocol::Bucket, request, PROBE_TIMEOUT + MAX_WAIT).await.ok()?;
        Some(BucketReply::decode(reply.as_slice()).ok()?.failure.map_or(Ok(()), Err))
    }

    async fn probe_here(&self, location: BucketLocation) -> BucketReply {
        let probe = async {
            // The credential may be new.
            self.metadata.wait_until_current().await.map_err(ObjectError::unavailable)?;
            let client = (self.bucket().log_in)(location).await?;
            Ok(client.probe(&format!("-{}", self.own_receipt().node)).await?)
        };
        match timeout(PROBE_TIMEOUT, probe).await.unwrap_or_else(|_| Err(ObjectError::no_response())) {
            Ok(_) => BucketReply { is_ready: true, ..BucketReply::default() },
            Err(error) => failed(error.to_string()),
        }
    }
}

/// Waits for the byte at `offset`, or for all bytes. Without a fetch, the node has them.
async fn wait_for(fetch: Option<&Fetch>, offset: Option<u64>) -> Result<(), FetchError> {
    let Some(fetch) = fetch else { return Ok(()) };
    let mut reader = fetch.read(offset.map_or(0..u64::MAX, |offset| offset..offset.saturating_add(1)));
    while reader.next().await?.is_some() {}
    Ok(())
}

fn failed(reason: String) -> BucketReply {
    BucketReply { failure: Some(reason), ..BucketReply::default() }
}

fn no_room() -> BucketReply {
    BucketReply { lacks_space: true, ..BucketReply::default() }
}
