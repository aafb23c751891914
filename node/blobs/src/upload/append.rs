//! Appends a request body to an upload.
//!
//! The request's own future reads the body into buffers. A task of the store passes each buffer to two workers: one
//! hashes, one writes. A worker returns its blocking thread if no buffer arrives for [`MAX_THREAD_WAIT`], so a slow
//! client holds no thread. Most bodies fit into the first buffer, which the thread that opens the file takes alone.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use proto::digest::Hasher;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::buffer::BodyBuffer;
use super::claim::Claim;
use super::session::{Phase, Progress, Session};
use super::table::Uploads;
use super::write::UploadWriter;
use crate::disk::Disk;
use crate::error::BlobError;

/// How long a worker keeps its thread while it waits for a buffer. Returning the thread and getting a new one would
/// cost three thread wake-ups for each buffer instead of one.
const MAX_THREAD_WAIT: Duration = Duration::from_millis(5);

type Buffer = Arc<Vec<u8>>;

/// Queues to the two workers. Dropping them ends the append and keeps the buffers sent so far.
struct UploadPipeline {
    hash: mpsc::Sender<Buffer>,
    write: mpsc::Sender<Buffer>,
}

impl UploadPipeline {
    /// Sends a buffer to both workers, or to neither if the future is dropped. Returns false if a worker failed.
    async fn send(&self, buffer: Vec<u8>) -> bool {
        let (Ok(write), Ok(hash)) = (self.write.reserve().await, self.hash.reserve().await) else {
            return false;
        };
        let buffer = Arc::new(buffer);
        write.send(Arc::clone(&buffer));
        hash.send(buffer);
        true
    }
}

enum BodyEnd {
    Whole,
    WrongLength,
    Broken(Box<dyn std::error::Error + Send + Sync>),
    /// A worker failed before the body ended.
    WorkerFailed,
    Superseded,
}

pub(super) async fn append<S, E>(
    uploads: &Arc<Uploads>,
    session: &Arc<Session>,
    at: Option<u64>,
    length: Option<u64>,
    body: S,
) -> Result<u64, BlobError>
where
    S: Stream<Item = Result<Bytes, E>> + Send,
    E: Into<Box<dyn std::error::Error + Send + Sync>> + Send,
{
    let disk = &uploads.disk;
    disk.volume.ensure_healthy()?;
    // Detects a full volume before `Claim::prepare`, which may have to hash all received bytes again.
    match disk.volume.claim_space(0) {
        Err(BlobError::Full) => {
            let (uploads, id) = (Arc::clone(uploads), session.id);
            disk.blocking(move || uploads.claim_space(id, 0)).await?;
        }
        claimed => claimed?,
    }
    let claim = Claim::new(uploads, session, Phase::Claimed).await?;
    let superseded = claim.superseded.clone();
    let (hash, to_hash) = mpsc::channel(1);
    let (write, to_write) = mpsc::channel(1);
    let (revert, reverted) = oneshot::channel();
    let writer = disk.tasks.spawn(write_body(claim, at, to_hash, to_write, reverted));
    let buffer = BodyBuffer::new(&uploads.large_buffers);
    let end = read_body(body, length, buffer, UploadPipeline { hash, write }, revert, superseded).await;
    let offset = writer.await.map_err(|_| BlobError::Stopped)??;
    match end {
        BodyEnd::Whole => Ok(offset),
        BodyEnd::WrongLength => Err(BlobError::LengthMismatch { offset }),
        BodyEnd::Broken(error) => Err(BlobError::Body(error)),
        BodyEnd::WorkerFailed => Err(BlobError::Stopped),
        BodyEnd::Superseded => Err(BlobError::Superseded),
    }
}

async fn read_body<S, E>(
    body: S,
    length: Option<u64>,
    mut buffer: BodyBuffer<'_>,
    pipeline: UploadPipeline,
    revert: oneshot::Sender<()>,
    superseded: CancellationToken,
) -> BodyEnd
where
    S: Stream<Item = Result<Bytes, E>> + Send,
    E: Into<Box<dyn std::error::Error + Send + Sync>> + Send,
{
    let mut body = pin!(body);
    let mut superseded = pin!(superseded.cancelled());
    let mut received = 0;
    let end = loop {
        let next = tokio::select! {
            // A newer request ends only the wait for bytes, so a body that has arrived is stored.
            biased;
            next = body.next() => next,
            () = &mut superseded => break BodyEnd::Superseded,
            () = pipeline.write.closed() => break BodyEnd::WorkerFailed,
        };
        let mut chunk = match next {
            None if length.is_none_or(|length| received == length) => break BodyEnd::Whole,
            None => break BodyEnd::WrongLength,
            Some(Err(error)) => break BodyEnd::Broken(error.into()),
            Some(Ok(chunk)) => chunk,
        };
        received += chunk.len() as u64;
        if length.is_some_and(|length| received > length) {
            break BodyEnd::WrongLength;
        }
        if !fill_buffers(&mut buffer, &mut chunk, &pipeline).await {
            break BodyEnd::WorkerFailed;
        }
    };
    // Sending fails only if a worker failed, which reports its own error.
    match end {
        BodyEnd::WrongLength => _ = revert.send(()),
        // The newer request continues at the offset that its client was told, so the rest of this body is dropped.
        BodyEnd::Superseded => {}
        _ => {
            if let Some(rest) = buffer.take_rest() {
                pipeline.send(rest).await;
            }
        }
    }
    end
}

/// Moves a chunk into buffers and sends the full ones. Returns false if a worker failed.
async fn fill_buffers(buffer: &mut BodyBuffer<'_>, chunk: &mut Bytes, pipeline: &UploadPipeline) -> bool {
    while let Some(full) = buffer.fill(chunk) {
        if !pipeline.send(full).await {
            return false;
        }
    }
    true
}

/// Runs in its own task and is never cancelled, so that claim, file and hashes always match.
async fn write_body(
    mut claim: Claim,
    at: Option<u64>,
    mut to_hash: mpsc::Receiver<Buffer>,
    mut to_write: mpsc::Receiver<Buffer>,
    mut reverted: oneshot::Receiver<()>,
) -> Result<u64, BlobError> {
    let disk = Arc::clone(&claim.uploads.disk);
    // Otherwise the client should hear of the right offset before it sends its body.
    let continues = claim.progress.as_ref().is_some_and(|known| at.is_none_or(|at| at == known.len));
    let first = if continues { to_hash.recv().await.and(to_write.recv().await) } else { None };
    let begin = move || {
        let (file, start) = claim.prepare()?;
        if at.is_some_and(|at| at != start.len) {
            return Err(BlobError::OffsetMismatch { offset: start.len });
        }
        // Until both workers are done, no hashes match the file.
        claim.progress = None;
        let file = Arc::new(file);
        let (mut hashing, mut writing) = (start.content.clone(), UploadWriter::new(&claim, &file, &start));
        if let Some(first) = first {
            writing.write(&first)?;
            hashing.update(&first);
        }
        Ok((claim, file, start, hashing, writing))
    };
    let (mut claim, file, start, hashing, writing) = disk.blocking(begin).await?;
    let hashed = run_worker(&disk, to_hash, hashing, |content: &mut Hasher, buffer| {
        content.update(buffer);
        Ok(())
    });
    let written = run_worker(&disk, to_write, writing, UploadWriter::write);
    let (hashed, written) = tokio::join!(hashed, written);
    let content = hashed?;
    let (len, pieces, checksums) = written?.finish();
    let progress = if reverted.try_recv().is_ok() {
        let (file, session, len) = (Arc::clone(&file), Arc::clone(&claim.session), start.len);
        disk.blocking(move || file.set_len(len).map_err(BlobError::io("cut", &session.paths.data))).await?;
        start
    } else {
        let last_body = if at.is_none() && len > start.len { start.len } else { start.last_body };
        Progress { len, content, pieces, checksums, last_body }
    };
    if claim.session.is_cancelled() {
        return Err(BlobError::UploadUnknown);
    }
    let len = progress.len;
    claim.session.advance(len, disk.clock.now());
    claim.progress = Some(progress);
    Ok(len)
}

/// Processes all buffers, on a blocking thread while they keep arriving. Returns the worker's final state. After a
/// failure the remaining buffers are dropped.
async fn run_worker<L, W>(
    disk: &Disk,
    mut buffers: mpsc::Receiver<Buffer>,
    mut worker: L,
    work: W,
) -> Result<L, BlobError>
where
    L: Send + 'static,
    W: Fn(&mut L, &[u8]) -> Result<(), BlobError> + Copy + Send + 'static,
{
    while let Some(first) = buffers.recv().await {
        let drain = move || {
            let mut next = Some(first);
            while let Some(buffer) = next {
                work(&mut worker, &buffer)?;
                drop(buffer);
                next = receive_soon(&mut buffers);
            }
            Ok((buffers, worker))
        };
        (buffers, worker) = disk.blocking(drain).await?;
    }
    Ok(worker)
}

/// Returns the next buffer, or `None` if there is no other or none arrives for [`MAX_THREAD_WAIT`]. Blocks.
fn receive_soon(buffers: &mut mpsc::Receiver<Buffer>) -> Option<Buffer> {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let end = Instant::now() + MAX_THREAD_WAIT;
    loop {
        if let Poll::Ready(next) = buffers.poll_recv(&mut Context::from_waker(&waker)) {
            return next;
        }
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return None;
        }
        thread::park_timeout(left);
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc::unbounded;

    use super::super::buffer::BUFFER_SIZE;
    use super::*;
    use crate::testing::{TestStore, content, sha256};

    #[test]
    fn a_slow_body_holds_no_thread() {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build();
        runtime.expect("a runtime").block_on(async {
            let store = TestStore::new().await;
            let upload = store.start().await;
            let content = content(3 * BUFFER_SIZE);
            let (sender, body) = unbounded::<std::io::Result<Bytes>>();
            let send = async {
                for part in content.chunks(BUFFER_SIZE) {
                    sender.unbounded_send(Ok(Bytes::copy_from_slice(part))).expect("the append listens");
                    // Needs the only thread while the body waits.
                    let measured = tokio::time::timeout(Duration::from_secs(20), store.store.volume_space());
                    measured.await.expect("the thread is free").expect("measured");
                }
                drop(sender);
            };
            let (appended, ()) = tokio::join!(upload.append(Some(0), None, body), send);
            assert_eq!(appended.expect("the append succeeds"), content.len() as u64);
            upload.finish(sha256(&content)).await.expect("the digest matches");
        });
    }
}
