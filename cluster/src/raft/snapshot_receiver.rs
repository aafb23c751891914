//! Receives a snapshot into a file, one at a time, and verifies all of it before Raft gets it.
//!
//! Received chunks are kept for a while, so that an interrupted transfer can continue, even from another leader: equal
//! states have equal bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::rt::WatchReceiver as _;
use parking_lot::Mutex;
use proto::wire::raft as wire;
use tokio::time::Instant;

use super::config::Raft;
use super::message::ChunkInfo;
use crate::environment;
use crate::storage::{
    LogId, Snapshot, SnapshotFile, SnapshotHeader, StateSnapshot, StateStore, Storable, StorageError, Vote,
};

/// Idle time after which even a transfer from an older leader may replace the current transfer.
const REPLACEABLE_AFTER: Duration = Duration::from_secs(10);
/// Idle time after which a transfer is deleted.
const TRANSFER_TTL: Duration = Duration::from_secs(120);

/// The snapshot that this node is receiving. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct IncomingSnapshot {
    slot: Arc<Mutex<TransferSlot>>,
    /// Whether a received snapshot is about to replace the state.
    is_installing: Arc<AtomicBool>,
}

#[derive(Debug, Default)]
enum TransferSlot {
    #[default]
    Empty,
    /// A chunk is being written, or the whole snapshot is being installed.
    Busy,
    Receiving(Box<PartialSnapshot>),
}

#[derive(Debug)]
struct PartialSnapshot {
    vote: Vote,
    header: SnapshotHeader,
    size: u64,
    received: u64,
    file: SnapshotFile,
    last_used: Instant,
}

/// Exclusive use of the slot. Dropping the guard puts `snapshot` back into the slot, also if the request is cancelled.
struct SlotGuard<'a> {
    slot: &'a Mutex<TransferSlot>,
    snapshot: Option<Box<PartialSnapshot>>,
}

impl Drop for SlotGuard<'_> {
    fn drop(&mut self) {
        *self.slot.lock() = self.snapshot.take().map_or(TransferSlot::Empty, TransferSlot::Receiving);
    }
}

type ChunkResult = Result<wire::SnapshotReply, &'static str>;

impl IncomingSnapshot {
    /// Deletes the transfer if it has been idle for too long.
    pub(crate) fn expire(&self) {
        let mut slot = self.slot.lock();
        if matches!(&*slot, TransferSlot::Receiving(snapshot) if snapshot.last_used.elapsed() > TRANSFER_TTL)
        {
            *slot = TransferSlot::Empty;
        }
    }

    /// Id of the snapshot that is being received, and the number of received bytes. Empty and 0 if no transfer waits
    /// for its next chunk.
    pub(super) fn progress(&self) -> (String, u64) {
        match &*self.slot.lock() {
            TransferSlot::Receiving(snapshot) => (snapshot.header.id.clone(), snapshot.received),
            TransferSlot::Empty | TransferSlot::Busy => (String::new(), 0),
        }
    }

    /// Reserves the slot for the transfer that `chunk` belongs to.
    fn reserve_slot(&self, chunk: &ChunkInfo) -> Result<SlotGuard<'_>, &'static str> {
        let mut slot = self.slot.lock();
        let snapshot = match std::mem::replace(&mut *slot, TransferSlot::Busy) {
            TransferSlot::Busy => return Err("another chunk of a snapshot is being written"),
            TransferSlot::Receiving(snapshot)
                if snapshot.header == chunk.header && snapshot.size == chunk.size =>
            {
                Some(snapshot)
            }
            // An older leader cannot replace an active transfer. The same leader or a newer one can.
            TransferSlot::Receiving(snapshot)
                if chunk.vote < snapshot.vote && snapshot.last_used.elapsed() <= REPLACEABLE_AFTER =>
            {
                *slot = TransferSlot::Receiving(snapshot);
                return Err("another snapshot is arriving");
            }
            TransferSlot::Receiving(_) | TransferSlot::Empty => None,
        };
        Ok(SlotGuard { slot: &self.slot, snapshot })
    }

    /// Writes a chunk, and installs the snapshot after the last one. `Err`: the reason for a refusal. Nothing was
    /// replaced then.
    pub(crate) async fn receive_chunk(
        &self,
        raft: &Raft,
        state: &StateStore,
        chunk: ChunkInfo,
        data: Vec<u8>,
    ) -> ChunkResult {
        let (vote, applied, committed) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.vote, metrics.last_applied, metrics.local_committed)
        };
        let reply =
            |received| Ok(wire::SnapshotReply { vote: Some(vote.to_wire()), received, installed: false });
        if chunk.vote < vote {
            return reply(0);
        }
        let last = chunk.header.meta.last_log_id;
        if applied >= last {
            return install(raft, chunk, StateSnapshot::Empty).await;
        }
        // Only at an edge with entries that the cluster lost. openraft would panic.
        if last.zip(committed).is_some_and(|(last, own)| last > own && last.index <= own.index) {
            return Err("the snapshot ends before entries that this node has committed");
        }
        // An installation continues after its request has timed out. This chunk may be based on the state that the
        // installation is replacing.
        if self.is_installing.load(Ordering::SeqCst) {
            return Err("a snapshot is being installed");
        }
        let mut guard = self.reserve_slot(&chunk)?;
        let mut snapshot = match guard.snapshot.take() {
            Some(snapshot) => snapshot,
            None => create_file(state, &chunk).await?,
        };
        snapshot.vote = chunk.vote;
        snapshot.last_used = Instant::now();
        if chunk.offset != snapshot.received || data.is_empty() {
            return reply(guard.snapshot.insert(snapshot).received);
        }
        let is_last = chunk.offset + data.len() as u64 == chunk.size;
        let applied = *state.apply_notifier.applied().borrow();
        let written = environment::blocking(move || write_chunk(snapshot, &data, is_last, applied)).await;
        let snapshot = match written {
            Ok(Ok(snapshot)) => snapshot,
            Ok(Err(StorageError::SnapshotDamaged)) => return Err("the snapshot is damaged"),
            Ok(Err(_)) | Err(_) => return Err("the snapshot cannot be written"),
        };
        if !is_last {
            return reply(guard.snapshot.insert(snapshot).received);
        }
        let is_installing = Arc::clone(&self.is_installing);
        is_installing.store(true, Ordering::SeqCst);
        if chunk.offset > 0 {
            tracing::info!(snapshot = %chunk.header.id, size_bytes = chunk.size, "installing a snapshot");
        }
        let raft = raft.clone();
        // Raft completes the installation even if this request is dropped.
        let installed = tokio::spawn(async move {
            let reply = install(&raft, chunk, StateSnapshot::Received(snapshot.file)).await;
            is_installing.store(false, Ordering::SeqCst);
            reply
        });
        installed.await.unwrap_or(Err("this node is stopping"))
    }
}

async fn create_file(state: &StateStore, chunk: &ChunkInfo) -> Result<Box<PartialSnapshot>, &'static str> {
    let (store, size) = (state.clone(), chunk.size);
    let create = move || {
        // Space for the file, and for the state that is created from it.
        store.space().has_room(size.saturating_mul(2)).then(|| store.new_snapshot_file())
    };
    let file = match environment::blocking(create).await {
        Ok(Some(Ok(file))) => file,
        Ok(None) => return Err("the disk has no space for the snapshot"),
        Ok(Some(Err(_))) | Err(_) => return Err("the snapshot cannot be written"),
    };
    let (vote, header) = (chunk.vote, chunk.header.clone());
    Ok(Box::new(PartialSnapshot { vote, header, size, received: 0, file, last_used: Instant::now() }))
}

fn write_chunk(
    mut snapshot: Box<PartialSnapshot>,
    data: &[u8],
    is_last: bool,
    applied: Option<LogId>,
) -> Result<Box<PartialSnapshot>, StorageError> {
    snapshot.file.write_at(snapshot.received, data)?;
    snapshot.received += data.len() as u64;
    if is_last {
        snapshot.file.verify(&snapshot.header.meta, applied)?;
    }
    Ok(snapshot)
}

/// Replaces the state by `content`, which `chunk` describes.
async fn install(raft: &Raft, chunk: ChunkInfo, content: StateSnapshot) -> ChunkResult {
    let ChunkInfo { vote, header, size, .. } = chunk;
    let snapshot = Snapshot { meta: header.meta, snapshot: content };
    let response = raft.install_full_snapshot(vote, snapshot).await.map_err(|_| "this node is stopping")?;
    let installed = response.vote <= vote;
    Ok(wire::SnapshotReply { vote: Some(response.vote.to_wire()), received: size, installed })
}
