//! Shared helpers for tests of the serving and the fetching side: blobs in memory, good and bad holders, and streams
//! between them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use proto::blob::BlobCopy;
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use proto::upload::UploadId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::task::JoinSet;

use super::*;

pub(crate) fn id(node: u64) -> NodeId {
    NodeId::new(node).expect("not zero")
}

/// A blob with its content. Its piece list is fake; the test sink knows the expected value.
#[derive(Clone)]
pub(crate) struct TestBlob {
    pub(crate) blob: BlobCopy,
    pub(crate) content: Bytes,
    pub(crate) list: Bytes,
}

impl TestBlob {
    pub(crate) fn new(size: usize) -> Self {
        let content: Vec<u8> = (0..size).map(|at| ((at / 3) ^ (at / LEAF_SIZE as usize)) as u8).collect();
        let digest = Digest::of(Algorithm::Sha256, &size.to_le_bytes());
        let generation = UploadId::new(id(1), 5);
        let blob = BlobCopy { digest, generation, size: size as u64, pieces_root: [1; 32] };
        let list = vec![7; PieceLayout::of(blob.size).list_bytes() as usize];
        Self { blob, content: content.into(), list: list.into() }
    }

    pub(crate) fn layout(&self) -> PieceLayout {
        PieceLayout::of(self.blob.size)
    }

    pub(crate) fn leaf(&self, index: u64) -> Bytes {
        let start = (index * LEAF_SIZE).min(self.blob.size) as usize;
        self.content.slice(start..start + self.layout().bytes(&(index..index + 1)) as usize)
    }
}

/// Behaviour of a holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TestBehaviour {
    Honest,
    /// Sends wrong bytes from this leaf on.
    WrongFrom(u64),
    /// Sends every tenth leaf wrong.
    TenthWrong,
    /// Sends its first leaf at 1 KB a second.
    Trickle,
    /// Sends a wrong piece list.
    WrongList,
    /// Stops sending after this many leaves.
    StallsAfter(u64),
    /// Has only the leaves below this one.
    Partial(u64),
    /// Fails to read this leaf after it has sent the header.
    Damaged(u64),
    /// Has a discarded copy without leaves first, and a complete one when the blob is opened again.
    GivenUp,
}

#[derive(Clone)]
pub(crate) struct TestSource {
    pub(crate) test: TestBlob,
    pub(crate) behaviour: TestBehaviour,
    pub(crate) served: Arc<AtomicU64>,
    opened: Arc<AtomicU64>,
}

impl TestSource {
    pub(crate) fn new(test: &TestBlob, behaviour: TestBehaviour) -> Self {
        Self { test: test.clone(), behaviour, served: Arc::default(), opened: Arc::default() }
    }
}

impl BlobProvider for TestSource {
    type Blob = Self;

    async fn open(&self, blob: &BlobCopy, _: NodeId) -> Option<Self> {
        let is_first = self.opened.fetch_add(1, Ordering::Relaxed) == 0;
        let behaviour = if self.behaviour == TestBehaviour::GivenUp && !is_first {
            TestBehaviour::Honest
        } else {
            self.behaviour
        };
        (*blob == self.test.blob).then(|| Self { behaviour, ..self.clone() })
    }
}

impl ServedBlob for TestSource {
    fn list(&self) -> Option<Bytes> {
        let list = self.test.list.clone();
        Some(if self.behaviour == TestBehaviour::WrongList {
            list.iter().map(|byte| byte ^ 1).collect()
        } else {
            list
        })
    }

    fn leaves(&self) -> Option<LeafSet> {
        let end = match self.behaviour {
            TestBehaviour::Partial(end) => end,
            TestBehaviour::GivenUp => 0,
            _ => return None,
        };
        let mut leaves = LeafSet::none(self.test.layout().leaves());
        (0..end).for_each(|leaf| _ = leaves.insert(leaf));
        Some(leaves)
    }

    fn has_ended(&self) -> bool {
        self.behaviour == TestBehaviour::GivenUp
    }

    async fn leaf(&self, index: u64) -> Option<Bytes> {
        let served = self.served.fetch_add(1, Ordering::Relaxed);
        let right = self.test.leaf(index);
        match self.behaviour {
            TestBehaviour::WrongFrom(from) if index >= from => {
                Some(right.iter().map(|byte| byte ^ 1).collect())
            }
            TestBehaviour::TenthWrong if served % 10 == 5 => {
                Some(right.iter().map(|byte| byte ^ 1).collect())
            }
            TestBehaviour::StallsAfter(after) if served >= after => std::future::pending().await,
            TestBehaviour::Damaged(at) if index == at => None,
            _ => Some(right),
        }
    }
}

/// A sink that accepts only correct bytes and counts the others.
#[derive(Clone)]
pub(crate) struct TestSink(pub(crate) Arc<SinkState>);

pub(crate) struct SinkState {
    pub(crate) test: TestBlob,
    pub(crate) leaves: Mutex<BTreeMap<u64, Bytes>>,
    pub(crate) has_list: Mutex<bool>,
    pub(crate) refused: AtomicU64,
    pub(crate) duplicates: AtomicU64,
    /// Number of leaves that were read.
    pub(crate) read: AtomicU64,
    pub(crate) finished: AtomicU64,
    pub(crate) is_full: bool,
}

impl TestSink {
    pub(crate) fn new(test: &TestBlob, is_full: bool) -> Self {
        Self(Arc::new(SinkState {
            test: test.clone(),
            leaves: Mutex::default(),
            has_list: Mutex::new(!test.layout().has_list()),
            refused: AtomicU64::new(0),
            duplicates: AtomicU64::new(0),
            read: AtomicU64::new(0),
            finished: AtomicU64::new(0),
            is_full,
        }))
    }

    pub(crate) fn content(&self) -> Vec<u8> {
        self.0.leaves.lock().values().flat_map(|leaf| leaf.to_vec()).collect()
    }
}

impl Sink for TestSink {
    fn has_list(&self) -> bool {
        *self.0.has_list.lock()
    }

    fn leaves(&self) -> LeafSet {
        let mut leaves = LeafSet::none(self.0.test.layout().leaves());
        self.0.leaves.lock().keys().for_each(|leaf| _ = leaves.insert(*leaf));
        leaves
    }

    async fn put_list(&self, list: Bytes) -> Result<PieceCheck, SinkError> {
        if list != self.0.test.list {
            self.0.refused.fetch_add(1, Ordering::Relaxed);
            return Ok(PieceCheck::Wrong);
        }
        *self.0.has_list.lock() = true;
        Ok(PieceCheck::Correct)
    }

    async fn put_leaf(&self, index: u64, leaf: Bytes) -> Result<PieceCheck, SinkError> {
        assert!(self.has_list(), "a leaf arrived before the piece list");
        if self.0.is_full {
            return Err(SinkError(Arc::new(io::Error::from(io::ErrorKind::StorageFull))));
        }
        if leaf != self.0.test.leaf(index) {
            self.0.refused.fetch_add(1, Ordering::Relaxed);
            return Ok(PieceCheck::Wrong);
        }
        let before = self.0.leaves.lock().insert(index, leaf);
        self.0.duplicates.fetch_add(u64::from(before.is_some()), Ordering::Relaxed);
        Ok(PieceCheck::Correct)
    }

    async fn leaf(&self, index: u64) -> Result<Bytes, SinkError> {
        self.0.read.fetch_add(1, Ordering::Relaxed);
        let leaf = self.0.leaves.lock().get(&index).cloned();
        leaf.ok_or_else(|| SinkError(Arc::new(io::Error::from(io::ErrorKind::NotFound))))
    }

    async fn finish(&self) -> Result<(), SinkError> {
        assert_eq!(self.leaves().count(), self.0.test.layout().leaves());
        self.0.finished.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

/// A network of holders in memory.
#[derive(Clone, Default)]
pub(crate) struct TestNet(pub(crate) Arc<NetState>);

type Servers = BTreeMap<NodeId, (PeerLocality, Arc<BlobServer<TestSource>>)>;

#[derive(Default)]
pub(crate) struct NetState {
    servers: Mutex<Servers>,
    tasks: Mutex<JoinSet<()>>,
    pub(crate) opened: AtomicU64,
    pub(crate) dropped: Mutex<BTreeMap<NodeId, DropReason>>,
    pub(crate) named: Mutex<BTreeSet<NodeId>>,
    /// Plan for the next fetch.
    pub(crate) delta_plan: Mutex<Option<DeltaPlan>>,
    /// `None`: the holders are of a release without deltas.
    pub(crate) offer_delta: Mutex<Option<OfferDelta>>,
}

type OfferDelta = Box<dyn Fn(NodeId, DeltaRequest) -> DeltaOffer + Send>;

impl TestNet {
    pub(crate) fn add(&self, node: u64, locality: PeerLocality, source: TestSource) {
        let server = BlobServer::new(source, ServeLimits::default());
        self.0.servers.lock().insert(id(node), (locality, server));
    }

    pub(crate) fn remove(&self, node: u64) {
        self.0.servers.lock().remove(&id(node));
    }

    pub(crate) fn dropped(&self, node: u64) -> Option<DropReason> {
        self.0.dropped.lock().get(&id(node)).copied()
    }
}

/// Wraps a stream so that its responses arrive at 1000 bytes a second.
fn trickle(far: DuplexStream, tasks: &Mutex<JoinSet<()>>) -> DuplexStream {
    let (inner, served) = tokio::io::duplex(1024);
    tasks.lock().spawn(async move {
        let (mut requests, mut answers) = tokio::io::split(far);
        let (mut from, mut to) = tokio::io::split(inner);
        let there = tokio::io::copy(&mut requests, &mut to);
        let back = async {
            let mut some = [0; 100];
            while let Ok(read @ 1..) = from.read(&mut some).await {
                if answers.write_all(&some[..read]).await.is_err() {
                    return;
                }
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        };
        _ = tokio::join!(there, back);
    });
    served
}

impl Connect for TestNet {
    type Stream = DuplexStream;

    async fn open(&self, holder: NodeId) -> io::Result<DuplexStream> {
        let server = self.0.servers.lock().get(&holder).cloned();
        let (locality, server) = server.ok_or(io::Error::from(io::ErrorKind::ConnectionRefused))?;
        self.0.opened.fetch_add(1, Ordering::Relaxed);
        let (near, far) = tokio::io::duplex(64 * 1024);
        let mut far = if server.source().behaviour == TestBehaviour::Trickle {
            trickle(far, &self.0.tasks)
        } else {
            far
        };
        let net = Arc::downgrade(&self.0);
        self.0.tasks.lock().spawn(async move {
            let Ok(Some(request)) = server.serve(&mut far, id(99), locality).await else { return };
            let offer = net.upgrade().and_then(|net| Some(net.offer_delta.lock().as_ref()?(holder, request)));
            _ = match offer {
                Some(offer) => server.send_delta(far, offer, locality).await,
                None => codec::write_response_header(&mut far, &codec::ResponseHeader::Refused).await,
            };
        });
        Ok(near)
    }

    async fn find_holders(&self, _: &BlobCopy, named: Vec<NodeId>) -> Vec<HolderCandidate> {
        self.0.named.lock().extend(named);
        let servers = self.0.servers.lock();
        let found = |(node, (locality, _)): (&NodeId, &(PeerLocality, _))| HolderCandidate {
            node: *node,
            locality: *locality,
            expected: ExpectedContent::Unknown,
        };
        servers.iter().map(found).collect()
    }

    fn locality(&self, node: NodeId) -> PeerLocality {
        self.0.servers.lock().get(&node).map_or(PeerLocality::OtherRegion, |(locality, _)| *locality)
    }

    async fn plan_delta(&self, _: &BlobCopy, _: bool) -> Option<DeltaPlan> {
        self.0.delta_plan.lock().take()
    }

    fn holder_dropped(&self, _: &BlobCopy, holder: NodeId, reason: DropReason) {
        self.0.dropped.lock().insert(holder, reason);
    }
}
