//! Applies the segments that a fetch receives to a base in the blob store, and keeps them for neighbours.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use blobs::Reader;
use bytes::Bytes;
use delta::{DeltaError, Segment, is_worthwhile, max_segments};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use peer::exchange::{DeltaFailure, DeltaSegment, PieceLayout, Rebuilder};
use proto::blob::BlobCopy;
use proto::deltas::DeltaBytes;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::DeltaMetrics;
use super::blob_file::BlobFile;
use super::cache::DeltaWriter;

pub(super) struct StoreRebuilder {
    blob: BlobCopy,
    bases: Vec<Reader>,
    /// `None`: the delta is not kept.
    writer: Option<DeltaWriter>,
    turns: Arc<Semaphore>,
    metrics: Arc<DeltaMetrics>,
    segments: u64,
    /// End of the last segment in the blob.
    offset: u64,
    bytes: DeltaBytes,
    has_failed: bool,
}

impl StoreRebuilder {
    pub(super) fn new(
        blob: BlobCopy,
        bases: Vec<Reader>,
        writer: Option<DeltaWriter>,
        turns: Arc<Semaphore>,
        metrics: Arc<DeltaMetrics>,
    ) -> Self {
        let bytes = DeltaBytes::default();
        Self { blob, bases, writer, turns, metrics, segments: 0, offset: 0, bytes, has_failed: false }
    }

    async fn apply(&mut self, DeltaSegment { base, bytes }: DeltaSegment) -> io::Result<(Range<u64>, Bytes)> {
        let reader = self.bases.iter().find(|reader| reader.copy().digest == base);
        let reader = reader.cloned().ok_or(DeltaError::Invalid("its base was not offered"))?;
        let segment = Segment::parse(bytes.to_vec())?;
        let range = segment.range();
        self.segments += 1;
        if self.segments > max_segments(self.blob.size)
            || !is_worthwhile(bytes.len() as u64, range.end - range.start)
        {
            return Err(DeltaError::Invalid("it saves too little").into());
        }
        let turn = Arc::clone(&self.turns).acquire_owned().await.map_err(io::Error::other)?;
        let apply = move || {
            let _turn = turn;
            segment.apply(&mut BlobFile::new(reader, CancellationToken::new()))
        };
        let rebuilt = tokio::task::spawn_blocking(apply).await??;
        // The piece list is part of the cost: it grows with the layer, however small the delta is.
        let list_bytes = if self.segments == 1 { PieceLayout::of(self.blob.size).list_bytes() } else { 0 };
        let (delta_bytes, layer_bytes) = (bytes.len() as u64 + list_bytes, rebuilt.len() as u64);
        self.bytes.add(delta_bytes, layer_bytes);
        self.metrics.savings.lock().received.add(delta_bytes, layer_bytes);
        self.offset = range.end;
        if let Some(writer) = &mut self.writer
            && writer.append(base, range.clone(), bytes).await.is_err()
        {
            self.writer = None;
        }
        Ok((range, rebuilt.into()))
    }
}

impl Rebuilder for StoreRebuilder {
    fn rebuild(&mut self, segment: DeltaSegment) -> BoxFuture<'_, io::Result<(Range<u64>, Bytes)>> {
        self.apply(segment).boxed()
    }

    fn end(&mut self, result: Result<(), DeltaFailure>) {
        let (writer, digest) = (self.writer.take(), self.blob.digest);
        match result {
            Ok(()) => writer.into_iter().for_each(DeltaWriter::complete),
            Err(DeltaFailure::Unavailable) => tracing::debug!(%digest, "no node offered a delta"),
            Err(failure) => {
                self.has_failed = true;
                self.metrics.failures.inc();
                tracing::warn!(%digest, reason = %failure, "cannot use a delta: fetching the rest of the layer whole");
            }
        }
    }
}

impl Drop for StoreRebuilder {
    fn drop(&mut self) {
        // The fetch ends with its last leaf, before the sender has said that this was all.
        if self.offset == self.blob.size {
            self.writer.take().into_iter().for_each(DeltaWriter::complete);
        }
        let DeltaBytes { delta_bytes, layer_bytes } = self.bytes;
        if layer_bytes > 0 && !self.has_failed {
            tracing::info!(digest = %self.blob.digest, delta_bytes, layer_bytes, "received a delta");
        }
    }
}
