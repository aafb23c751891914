//! Computes each delta once, and passes its segments to all nodes that request it.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use blobs::Reader;
use bytes::Bytes;
use delta::{Plan, is_worthwhile};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use peer::exchange::{DeltaRequest, UnreadSegment};
use proto::blob::BlobCopy;
use proto::deltas::DeltaBytes;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use super::Deltas;
use super::blob_file::BlobFile;
use super::cache::{CachedDelta, DeltaWriter};

/// A computation is given up after this time, and a second for each [`SLOWEST_DIFF`] bytes of the target. The
/// requesting node waits no longer.
const BASE_TIMEOUT: Duration = Duration::from_secs(60);
const SLOWEST_DIFF: u64 = 1 << 20;
/// Number of segments of one delta that are computed at once.
const PARALLEL_SEGMENTS: usize = 2;

pub(crate) type Segments = BoxStream<'static, io::Result<UnreadSegment>>;
/// Opens the target, and those of the bases that this node has. `None`: it lacks the target or all bases.
pub(crate) type OpenBlobs = BoxFuture<'static, Option<(Reader, Vec<Reader>)>>;

impl Deltas {
    /// Returns the requested delta and its segments. Starts to compute it if it is new. `None`: this node is too busy.
    pub(crate) fn provide(
        &self,
        request: &DeltaRequest,
        open: OpenBlobs,
    ) -> Option<(Arc<CachedDelta>, Segments)> {
        let (delta, writer) = self.cache.find_or_begin(request.blob.digest, &request.bases)?;
        let (cached, metrics) = (Arc::clone(&delta), Arc::clone(&self.metrics));
        let segments = delta.segments(request.bases.clone(), request.offset).map_ok(move |segment| {
            let (cached, metrics) = (Arc::clone(&cached), Arc::clone(&metrics));
            let read = async move {
                let layer_bytes = segment.range.end - segment.range.start;
                let segment = cached.read(segment).await?;
                metrics.savings.lock().sent.add(segment.bytes.len() as u64, layer_bytes);
                Ok(segment)
            };
            read.boxed()
        });
        if let Some(writer) = writer {
            tokio::spawn(self.clone().compute_in_time(request.blob, open, writer));
        }
        Some((delta, segments.boxed()))
    }

    async fn compute_in_time(self, blob: BlobCopy, open: OpenBlobs, writer: DeltaWriter) {
        let Ok(_turn) = self.computations.acquire().await else { return };
        if !writer.has_readers() {
            return;
        }
        let compute = async {
            let Some((target, bases)) = open.await else { return Ok(()) };
            self.compute(target, bases, writer).await
        };
        let limit = BASE_TIMEOUT + Duration::from_secs(blob.size / SLOWEST_DIFF);
        if let Err(error) = tokio::time::timeout(limit, compute).await.map_err(io::Error::from).flatten() {
            tracing::warn!(digest = %blob.digest, %error, "cannot compute a delta: the layer is sent whole");
        }
    }

    async fn compute(&self, target: Reader, bases: Vec<Reader>, mut writer: DeltaWriter) -> io::Result<()> {
        let (digest, started, stop) = (target.copy().digest, Instant::now(), CancellationToken::new());
        let _stop = stop.clone().drop_guard();
        let open = |reader: &Reader| BlobFile::new(reader.clone(), stop.clone());
        let (mut base_files, target_file) = (bases.iter().map(open).collect::<Vec<_>>(), open(&target));
        let Some(plan) = spawn_blocking(move || Plan::new(&mut base_files, target_file)).await?? else {
            self.metrics.unrelated.inc();
            tracing::info!(%digest, "no delta: the layer resembles none of the offered bases");
            writer.complete();
            return Ok(());
        };
        let (base, plan, mut bytes) = (&bases[plan.base()], Arc::new(plan), DeltaBytes::default());
        let segments = stream::iter(0..plan.segment_count()).map(|index| {
            let (plan, mut base_file, mut target_file) = (Arc::clone(&plan), open(base), open(&target));
            spawn_blocking(move || plan.segment(index, &mut base_file, &mut target_file))
        });
        let mut segments = segments.buffered(PARALLEL_SEGMENTS);
        while let Some(segment) = segments.next().await {
            let segment = segment??;
            let (range, length) = (segment.range(), segment.as_bytes().len() as u64);
            if is_worthwhile(length, range.end - range.start) {
                bytes.add(length, range.end - range.start);
                writer.append(base.copy().digest, range, Bytes::copy_from_slice(segment.as_bytes())).await?;
            }
        }
        self.metrics.computed.inc();
        writer.complete();
        let (DeltaBytes { delta_bytes, layer_bytes }, ms) = (bytes, started.elapsed().as_millis());
        tracing::info!(%digest, base = %base.copy().digest, delta_bytes, layer_bytes, ms, "computed a delta");
        Ok(())
    }
}
