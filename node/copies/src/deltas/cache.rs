//! Keeps the deltas that this node has computed or received, so that further nodes get them without that work. They can
//! be read while they grow.
//!
//! Each is a file without a name on the volume of the blobs, so nothing remains after a crash or a restart.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use blobs::BlobStore;
use bytes::Bytes;
use futures::{Stream, stream};
use parking_lot::Mutex;
use peer::exchange::DeltaSegment;
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use tokio::sync::watch;

/// Each takes a file descriptor.
const MAX_DELTAS: usize = 128;
/// Size of all deltas from which the least recently used ones are deleted.
const MAX_BYTES: u64 = 1 << 30;
/// Number of nodes that are remembered for each delta.
const MAX_REQUESTERS: usize = 4096;

pub(super) struct DeltaCache {
    blobs: BlobStore,
    /// The least recently used first.
    deltas: Mutex<VecDeque<Arc<CachedDelta>>>,
}

pub(crate) struct CachedDelta {
    target: Digest,
    /// Blobs from which the base was or will be chosen.
    offered: Vec<Digest>,
    state: watch::Sender<State>,
    /// Nodes that have requested the delta. Each may be sent to one before it.
    requesters: Mutex<Vec<NodeId>>,
}

#[derive(Default)]
struct State {
    segments: Vec<StoredSegment>,
    phase: Phase,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Growing,
    Complete,
    Failed,
}

#[derive(Clone)]
pub(super) struct StoredSegment {
    base: Digest,
    /// Bytes of the target that it rebuilds.
    pub(super) range: Range<u64>,
    file: Arc<File>,
    /// Its bytes in the file.
    place: Range<u64>,
    checksum: Digest,
}

impl State {
    fn bytes(&self) -> u64 {
        self.segments.last().map_or(0, |segment| segment.place.end)
    }
}

impl DeltaCache {
    pub(super) fn new(blobs: BlobStore) -> Self {
        Self { blobs, deltas: Mutex::default() }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.deltas.lock().iter().map(|delta| delta.state.borrow().bytes()).sum()
    }

    pub(super) fn clear(&self) {
        self.deltas.lock().retain(|delta| delta.phase() == Phase::Growing);
    }

    /// Returns the delta to `target` from one of `bases`. If it is new, the caller must fill it through the writer.
    /// `None`: too many deltas are growing.
    pub(super) fn find_or_begin(
        self: &Arc<Self>,
        target: Digest,
        bases: &[Digest],
    ) -> Option<(Arc<CachedDelta>, Option<DeltaWriter>)> {
        let mut deltas = self.deltas.lock();
        deltas.retain(|delta| delta.phase() != Phase::Failed);
        if let Some(index) = deltas.iter().position(|delta| delta.target == target && delta.is_for(bases)) {
            let delta = deltas.remove(index)?;
            deltas.push_back(Arc::clone(&delta));
            return Some((delta, None));
        }
        if deltas.len() >= MAX_DELTAS {
            evict_oldest(&mut deltas)?;
        }
        let (state, requesters) = (watch::Sender::default(), Mutex::default());
        let delta = Arc::new(CachedDelta { target, offered: bases.to_vec(), state, requesters });
        deltas.push_back(Arc::clone(&delta));
        Some((Arc::clone(&delta), Some(DeltaWriter { cache: Arc::clone(self), delta })))
    }

    /// Fails if `bytes` more would take space that is kept free for pushes.
    async fn make_room(&self, bytes: u64) -> io::Result<()> {
        while self.bytes() + bytes > MAX_BYTES && evict_oldest(&mut self.deltas.lock()).is_some() {}
        let space = self.blobs.volume_space().await.map_err(io::Error::other)?;
        if space.free < space.headroom() + bytes { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

fn evict_oldest(deltas: &mut VecDeque<Arc<CachedDelta>>) -> Option<Arc<CachedDelta>> {
    deltas.remove(deltas.iter().position(|delta| delta.phase() != Phase::Growing)?)
}

impl CachedDelta {
    fn phase(&self) -> Phase {
        self.state.borrow().phase
    }

    /// Whether this is, or probably will be, the answer for a node that has `bases`.
    fn is_for(&self, bases: &[Digest]) -> bool {
        let state = self.state.borrow();
        match (state.segments.first(), state.phase) {
            (Some(segment), _) => bases.contains(&segment.base),
            (None, Phase::Growing) => bases.first() == self.offered.first(),
            (None, _) => bases.iter().all(|base| self.offered.contains(base)),
        }
    }

    /// Records a request of `node`, and returns the nodes from which it could get the delta instead, the earliest
    /// first. A node whose request `is_direct` could not use those, so later nodes get it from this one.
    pub(crate) fn add_requester(&self, node: NodeId, is_direct: bool) -> Vec<NodeId> {
        let mut requesters = self.requesters.lock();
        if is_direct {
            requesters.retain(|other| *other != node);
            requesters.insert(0, node);
        } else if !requesters.contains(&node) {
            requesters.push(node);
        }
        requesters.truncate(MAX_REQUESTERS);
        let state = self.state.borrow();
        let is_empty = state.phase == Phase::Complete && state.segments.is_empty();
        requesters.iter().copied().take_while(|other| *other != node && !is_empty).collect()
    }

    /// Returns the segments that end after `offset`, as they arrive. Fails if the base turns out to be none of `bases`.
    pub(super) fn segments(
        &self,
        bases: Vec<Digest>,
        offset: u64,
    ) -> impl Stream<Item = io::Result<StoredSegment>> + use<> {
        stream::try_unfold((self.state.subscribe(), bases, offset), |(mut state, bases, offset)| async move {
            let next = |state: &State| state.segments.partition_point(|segment| segment.range.end <= offset);
            let (segment, phase) = {
                let has_news =
                    |state: &State| state.phase != Phase::Growing || next(state) < state.segments.len();
                let state = state.wait_for(has_news).await.map_err(io::Error::other)?;
                (state.segments.get(next(&state)).cloned(), state.phase)
            };
            match (segment, phase) {
                (None, Phase::Complete) => Ok(None),
                (Some(segment), Phase::Growing | Phase::Complete) if bases.contains(&segment.base) => {
                    let offset = segment.range.end;
                    Ok(Some((segment, (state, bases, offset))))
                }
                _ => Err(io::ErrorKind::NotFound.into()),
            }
        })
    }

    /// Reads and checks a segment. After an error, the delta is not used again.
    pub(super) async fn read(&self, segment: StoredSegment) -> io::Result<DeltaSegment> {
        let read = move || {
            let mut bytes = vec![0; (segment.place.end - segment.place.start) as usize];
            segment.file.read_exact_at(&mut bytes, segment.place.start)?;
            if Digest::of(Algorithm::Sha256, &bytes) != segment.checksum {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the bytes have changed on the disk"));
            }
            Ok(DeltaSegment { base: segment.base, bytes: bytes.into() })
        };
        tokio::task::spawn_blocking(read).await?.inspect_err(|error| {
            tracing::warn!(digest = %self.target, %error, "cannot read a kept delta");
            self.state.send_modify(|state| state.phase = Phase::Failed);
        })
    }
}

/// Fills a delta. Unless it is completed, dropping it makes the delta fail.
pub(super) struct DeltaWriter {
    cache: Arc<DeltaCache>,
    delta: Arc<CachedDelta>,
}

impl DeltaWriter {
    pub(super) fn has_readers(&self) -> bool {
        self.delta.state.receiver_count() > 0
    }

    /// Adds the segment that rebuilds `range`.
    ///
    /// # Errors
    /// The disk is nearly full or fails, or the segment does not continue the delta.
    pub(super) async fn append(&mut self, base: Digest, range: Range<u64>, bytes: Bytes) -> io::Result<()> {
        let last = self.delta.state.borrow().segments.last().cloned();
        if last.as_ref().is_some_and(|last| last.base != base || last.range.end > range.start) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        self.cache.make_room(bytes.len() as u64).await?;
        let directory = self.cache.blobs.scratch_directory();
        let write = move || {
            let (file, start) = match last {
                Some(last) => (last.file, last.place.end),
                None => (Arc::new(tempfile::tempfile_in(directory)?), 0),
            };
            file.write_all_at(&bytes, start)?;
            let (place, checksum) =
                (start..start + bytes.len() as u64, Digest::of(Algorithm::Sha256, &bytes));
            io::Result::Ok(StoredSegment { base, range, file, place, checksum })
        };
        let segment = tokio::task::spawn_blocking(write).await??;
        self.delta.state.send_modify(|state| state.segments.push(segment));
        Ok(())
    }

    pub(super) fn complete(self) {
        self.end(Phase::Complete);
    }

    fn end(&self, phase: Phase) {
        self.delta.state.send_modify(|state| {
            if state.phase == Phase::Growing {
                state.phase = phase;
            }
        });
    }
}

impl Drop for DeltaWriter {
    fn drop(&mut self) {
        self.end(Phase::Failed);
        self.cache.deltas.lock().retain(|delta| delta.phase() != Phase::Failed);
    }
}
