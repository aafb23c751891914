//! Reads the leaves of a blob from the bucket. The record's root proves the piece list, and the list each leaf.
//!
//! Pauses are limited, the total time is not. A broken response continues at its last byte.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use blobs::{BlobCopy, LEAF_SIZE, PieceList};
use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use futures::stream::{BoxStream, FuturesUnordered};
use macros::boxed;
use outgoing::{Bucket, BucketError};
use peer::exchange::PieceLayout;
use proto::bucket::layout::{blob_object, pieces_object};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::error::ObjectError;
use super::health::BucketMetrics;

/// Longest time without progress before the first leaf. A client has its 503 within 10 s.
pub const FIRST_LEAF_TIMEOUT: Duration = Duration::from_secs(8);
/// Replaces it afterwards, when a failure would break off a response.
pub const LATER_LEAF_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes that count as progress.
const MIN_PROGRESS: usize = 16 << 10;
/// Silence after which the same bytes are requested again.
const HEDGE_DELAY: Duration = Duration::from_secs(2);
/// Pause after the first failure. It doubles until bytes arrive.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Readings with the same wrong bytes that show damage. Bytes that change on the way differ each time.
const EQUAL_READINGS: usize = 3;
const MAX_READINGS: usize = 8;

/// A blob in the bucket.
pub struct Object {
    client: Bucket,
    pub(super) copy: BlobCopy,
    metrics: Arc<BucketMetrics>,
    list: OnceCell<PieceList>,
    has_sent_leaf: AtomicBool,
}

impl Object {
    pub(super) fn new(client: Bucket, copy: BlobCopy, metrics: Arc<BucketMetrics>) -> Arc<Self> {
        Arc::new(Self { client, copy, metrics, list: OnceCell::new(), has_sent_leaf: AtomicBool::new(false) })
    }

    /// Reads the piece list once.
    #[boxed]
    pub async fn list(&self) -> Result<&PieceList, ObjectError> {
        let BlobCopy { digest, generation, size, pieces_root } = self.copy;
        let read = || async move {
            // A blob of one leaf has no list.
            if let Some(list) = PieceList::prove(size, pieces_root, &[]) {
                return Ok(list);
            }
            let (name, length) = (pieces_object(&(digest, generation)), PieceLayout::of(size).list_bytes());
            let mut wrong = WrongReadings::default();
            loop {
                let bytes = RangeReader::new(name.clone(), length, 0..length).take(self, length).await?;
                match PieceList::prove(size, pieces_root, &bytes) {
                    Some(list) => return Ok(list),
                    None => wrong.add(self, &name, bytes)?,
                }
            }
        };
        self.list.get_or_try_init(read).await
    }

    /// Reads these leaves in order, usually with one request.
    pub fn leaves(self: &Arc<Self>, leaves: Range<u64>) -> Leaves {
        let BlobCopy { digest, generation, size, .. } = self.copy;
        let bytes = leaves.start * LEAF_SIZE..size.min(leaves.end * LEAF_SIZE);
        Leaves {
            object: self.clone(),
            reader: RangeReader::new(blob_object(&(digest, generation)), size, bytes),
            rest: leaves,
        }
    }

    /// Checks the size, the piece list, and these leaves.
    #[boxed]
    pub async fn check(self: Arc<Self>, leaves: Range<u64>) -> Result<(), ObjectError> {
        let mut leaves = self.leaves(leaves);
        while leaves.next().await?.is_some() {}
        Ok(())
    }

    fn deadline(&self) -> Instant {
        Instant::now()
            + if self.has_sent_leaf.load(Relaxed) { LATER_LEAF_TIMEOUT } else { FIRST_LEAF_TIMEOUT }
    }
}

pub struct Leaves {
    object: Arc<Object>,
    reader: RangeReader,
    rest: Range<u64>,
}

impl Leaves {
    /// Returns the next checked leaf with its index. Not cancel safe.
    #[boxed]
    pub async fn next(&mut self) -> Result<Option<(u64, Bytes)>, ObjectError> {
        let Some(index) = self.rest.next() else { return Ok(None) };
        let (object, mut wrong) = (&*self.object, WrongReadings::default());
        let length = LEAF_SIZE.min(object.copy.size - index * LEAF_SIZE);
        loop {
            let (list, leaf) = tokio::try_join!(object.list(), self.reader.take(object, length))?;
            if list.matches(index, &leaf) {
                object.has_sent_leaf.store(true, Relaxed);
                return Ok(Some((index, leaf)));
            }
            wrong.add(object, &self.reader.name, leaf)?;
            self.reader = self.object.leaves(index..self.rest.end).reader;
        }
    }
}

#[derive(Default)]
struct WrongReadings {
    last: Bytes,
    equal: usize,
    all: usize,
}

impl WrongReadings {
    /// Fails if another reading would not help.
    fn add(&mut self, object: &Object, name: &str, bytes: Bytes) -> Result<(), ObjectError> {
        object.metrics.wrong_reads.fetch_add(1, Relaxed);
        *self = Self {
            equal: if bytes == self.last { self.equal + 1 } else { 1 },
            all: self.all + 1,
            last: bytes,
        };
        match (self.equal, self.all) {
            (EQUAL_READINGS, _) => Err(ObjectError::Damaged(format!("the object {name} has wrong bytes").into())),
            (_, MAX_READINGS) => Err(ObjectError::Unavailable(
                "the bucket returns wrong bytes, and others each time: check its server, the network and the proxy".into(),
            )),
            _ => Ok(()),
        }
    }
}

type Body = BoxStream<'static, Result<Bytes, BucketError>>;

/// Reads unchecked bytes.
struct RangeReader {
    name: String,
    size: u64,
    /// Bytes that were not taken yet. `chunk` has the first of them, and `body` the others.
    rest: Range<u64>,
    chunk: Bytes,
    body: Option<Body>,
}

impl RangeReader {
    fn new(name: String, size: u64, rest: Range<u64>) -> Self {
        Self { name, size, rest, chunk: Bytes::new(), body: None }
    }

    async fn take(&mut self, object: &Object, length: u64) -> Result<Bytes, ObjectError> {
        let length = length as usize;
        let (mut taken, mut deadline) = (BytesMut::with_capacity(length), object.deadline());
        let (mut failure, mut delay) = (ObjectError::no_response(), RETRY_DELAY);
        // Of an empty object, the existence is checked.
        while taken.len() < length || self.body.is_none() {
            if self.chunk.is_empty() {
                let too_late =
                    |_| object.client.slow_down().map_or_else(|| failure.clone(), ObjectError::unavailable);
                match timeout_at(deadline, self.receive(object)).await.map_err(too_late)? {
                    Err(error @ BucketError::Failed { .. }) => {
                        failure = error.into();
                        sleep_until(deadline.min(Instant::now() + delay)).await;
                        delay *= 2;
                    }
                    received => received?,
                }
            }
            if !self.chunk.is_empty() {
                delay = RETRY_DELAY;
            }
            let part = self.chunk.split_to(self.chunk.len().min(length - taken.len()));
            if taken.len() % MIN_PROGRESS + part.len() >= MIN_PROGRESS {
                deadline = object.deadline();
            } else if part.is_empty() && Instant::now() > deadline {
                return Err(failure);
            }
            self.rest.start += part.len() as u64;
            taken.extend_from_slice(&part);
        }
        Ok(taken.freeze())
    }

    /// Takes one step: gets a response, or its next chunk, or gives the response up.
    async fn receive(&mut self, object: &Object) -> Result<(), BucketError> {
        let Some(mut body) = self.body.take() else {
            let mut requests = FuturesUnordered::new();
            while self.body.is_none() {
                if requests.is_empty() || object.client.slow_down().is_none() {
                    requests.push(object.client.open_range(&self.name, self.size, self.rest.clone()));
                }
                self.body = timeout(HEDGE_DELAY, requests.next()).await.ok().flatten().transpose()?;
            }
            return Ok(());
        };
        if let Ok(Some(chunk)) = timeout(HEDGE_DELAY, body.next()).await {
            (self.chunk, self.body) = (chunk?, Some(body));
            object.metrics.read_bytes.fetch_add(self.chunk.len() as u64, Relaxed);
        }
        Ok(())
    }
}
