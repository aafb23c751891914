//! Deletes the files of blobs after this node has applied the entry that drops them.
//!
//! A collection drops blobs faster than a disk deletes files. So the drops wait in a queue, and files are deleted with
//! pauses, because pushes sync to the same disk. After a crash or if the queue is full, the janitor deletes the
//! remaining files. So it does with those that the outbox of an edge still needs.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use blobs::BlobStore;
use cluster::{DroppedBlob, Metadata};
use macros::boxed;
use runtime::telemetry::log::error_chain;
use store::outbox::Outbox;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio_util::sync::CancellationToken;

use crate::storage::collection::IDLE_FACTOR;

/// Maximum length of the queue. Each entry takes about 100 bytes.
const QUEUE_CAPACITY: usize = 250_000;
/// Files deleted between two pauses.
const BATCH_SIZE: usize = 8;
/// Maximum pause. A slow deletion may only have waited for the disk, so its duration overstates the load that it
/// caused.
const MAX_PAUSE: Duration = Duration::from_millis(20);

/// Runs until `stop`. Cancel-safe.
#[boxed]
pub async fn delete(metadata: Metadata, blobs: BlobStore, outbox: Option<Outbox>, stop: CancellationToken) {
    let (mut drops, mut queue) = (metadata.dropped_blobs(), VecDeque::new());
    while let Some(received) = stop.run_until_cancelled(drops.recv()).await {
        match received {
            Ok(blob) => queue.push_back(*blob),
            Err(RecvError::Lagged(missed)) => log_missed(missed),
            Err(RecvError::Closed) => return,
        }
        while !queue.is_empty() && !stop.is_cancelled() {
            let started = Instant::now();
            for (digest, generation) in queue.drain(..queue.len().min(BATCH_SIZE)) {
                if outbox.as_ref().is_some_and(|outbox| outbox.has_copy(&digest, generation)) {
                    continue;
                }
                if let Err(error) = blobs.remove(&digest, generation).await {
                    tracing::warn!(
                        %digest, reason = %error_chain(&error),
                        "cannot delete the file of a dropped blob; the janitor will delete it"
                    );
                }
            }
            tokio::time::sleep((started.elapsed() * IDLE_FACTOR).min(MAX_PAUSE)).await;
            receive_waiting(&mut drops, &mut queue);
        }
    }
}

/// Moves the drops that arrived in the meantime into the queue.
fn receive_waiting(drops: &mut Receiver<Arc<DroppedBlob>>, queue: &mut VecDeque<DroppedBlob>) {
    while queue.len() < QUEUE_CAPACITY {
        match drops.try_recv() {
            Ok(blob) => queue.push_back(*blob),
            Err(TryRecvError::Lagged(missed)) => log_missed(missed),
            Err(TryRecvError::Empty | TryRecvError::Closed) => return,
        }
    }
}

fn log_missed(missed: u64) {
    tracing::info!(missed, "too many dropped blobs at once; the janitor will delete their files");
}
