//! Brings one blob into the bucket, and gives it its mark.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use blobs::{BlobCopy, BlobError, PieceHasher, Reader};
use bytes::Bytes;
use cluster_core::command::{BucketCommand, Command, Response};
use copies::bucket::{Connection, ObjectError};
use futures::{StreamExt as _, TryStreamExt as _};
use outgoing::BucketError;
use parking_lot::Mutex;
use proto::blob::leaf_count;
use proto::bucket::layout::{blob_object, pieces_object};
use runtime::telemetry::log::error_chain;
use store::{RegistryError, Store};
use tokio::time::{Instant, sleep_until};

use crate::job_run::error::JobError;

pub(super) struct Upload {
    pub(super) store: Store,
    pub(super) bucket: Connection,
    pub(super) copy: BlobCopy,
    /// Bytes per second, and the time at which that allows further bytes.
    pub(super) rate: Option<(u64, Arc<Mutex<Instant>>)>,
    /// Whether a backup or an earlier attempt may have written the object.
    pub(super) may_exist: bool,
}

impl Upload {
    /// Returns whether the blob has its mark now. Without a copy here, only looks for its object.
    pub(super) async fn run(self, is_here: bool) -> bool {
        let (home, digest) = (&self.bucket.home, self.copy.digest);
        let _hold = home.uses.hold(digest);
        let error = match self.store_and_confirm(is_here).await {
            Ok(is_confirmed) => {
                home.record_upload(self.copy.size, None);
                tracing::debug!(%digest, size_bytes = self.copy.size, is_confirmed, "the bucket has a blob");
                return is_confirmed;
            }
            Err(_) if !is_here => return false,
            Err(error) => error,
        };
        if home.failure().is_none() {
            tracing::warn!(%digest, reason = %error_chain(&error), "cannot upload a blob to the bucket: it stays on the disks");
        }
        match error {
            JobError::Bucket(error) => home.record_upload(self.copy.size, Some(error.into())),
            JobError::Object(error) => home.record_upload(self.copy.size, Some(error)),
            _ => {}
        }
        false
    }

    async fn store_and_confirm(&self, is_here: bool) -> Result<bool, JobError> {
        let (metadata, blobs) = (self.store.metadata(), self.store.blobs());
        let started_ms = metadata.applied_log_time()?;
        if self.bucket.home.has(&self.copy) {
            return Ok(true);
        }
        if is_here {
            let reader =
                blobs.open_cached(&self.copy).await.and_then(|reader| reader.ok_or(BlobError::Missing));
            self.store(&reader.map_err(RegistryError::from)?).await?;
        } else {
            if self.bucket.current.is_own
                && matches!(
                    self.bucket.object(self.copy).list().await,
                    Err(ObjectError::Damaged(_) | ObjectError::Archived(_))
                )
            {
                self.rebuild_list().await?;
            }
            self.read_back().await?;
        }
        let confirm = BucketCommand::ConfirmCopy { copy: self.bucket.bucket_copy(&self.copy), started_ms };
        let response = metadata.propose(Command::Bucket(confirm)).await?;
        // Otherwise the next pass may find the blob still in the queue.
        if !self.bucket.home.has(&self.copy) {
            metadata.wait_until_current().await?;
        }
        Ok(matches!(response, Response::CopiesConfirmed { .. }))
    }

    async fn store(&self, reader: &Reader) -> Result<(), JobError> {
        let (Connection { client, home, current }, key) =
            (&self.bucket, (self.copy.digest, self.copy.generation));
        let list = reader.piece_list();
        if !list.is_empty() {
            self.put_list(list).await?;
        }
        if self.may_exist {
            match self.read_back().await {
                Err(ObjectError::Damaged(_) | ObjectError::Archived(_)) => {}
                result => return Ok(result?),
            }
        }
        let read = |range: Range<u64>| async move {
            self.pace(range.end - range.start).await;
            Ok::<_, JobError>(reader.read_all(range).await.map_err(RegistryError::from)?)
        };
        let name = blob_object(&key);
        match client.upload(&name, self.copy.size, read).await {
            Err(JobError::Bucket(BucketError::Archived(_))) => {
                // The archived object could still be restored, so it goes only if all bytes here are right.
                let verified = reader.verified_parts(0..self.copy.size).try_for_each(|_| async { Ok(()) });
                verified.await.map_err(RegistryError::from)?;
                // Another node may have replaced it meanwhile.
                if home.has(&self.copy) {
                    return Ok(());
                }
                self.delete_archived(&name).await?;
                client.upload(&name, self.copy.size, read).await?;
            }
            uploaded => uploaded?,
        }
        home.metrics.written_bytes.fetch_add(self.copy.size, Relaxed);
        // A bucket that has lately returned wrong bytes may do so for this object too.
        if !current.stored.checks_uploads || home.failure().is_some() {
            self.read_back().await?;
        }
        Ok(())
    }

    /// Computes a lost piece list from the object, and stores it if the record's root proves it.
    async fn rebuild_list(&self) -> Result<(), JobError> {
        let (client, key) = (&self.bucket.client, (self.copy.digest, self.copy.generation));
        let (mut hasher, mut list) = (PieceHasher::default(), Vec::new());
        let mut parts = client.read(&blob_object(&key), 0..self.copy.size).boxed();
        while let Some(part) = parts.next().await.transpose()? {
            tokio::task::block_in_place(|| hasher.update(&part, &mut list));
        }
        if hasher.finish(&mut list) == self.copy.pieces_root {
            self.put_list(list).await?;
        }
        Ok(())
    }

    /// Stores a piece list that the record's root has proved.
    async fn put_list(&self, list: Vec<u8>) -> Result<(), JobError> {
        let (client, name) = (&self.bucket.client, pieces_object(&(self.copy.digest, self.copy.generation)));
        let list = Bytes::from(list);
        match client.put(&name, list.clone()).await {
            Err(BucketError::Archived(_)) => {
                self.delete_archived(&name).await?;
                Ok(client.put(&name, list).await?)
            }
            stored => Ok(stored?),
        }
    }

    /// Makes way for a verified copy, because Azure refuses to overwrite an archived object.
    async fn delete_archived(&self, name: &str) -> Result<(), JobError> {
        self.bucket.check_owner().await?;
        Ok(self.bucket.client.delete(name).await?)
    }

    async fn read_back(&self) -> Result<(), ObjectError> {
        self.bucket.object(self.copy).check(0..leaf_count(self.copy.size)).await
    }

    /// Waits until the bytes before these are within the rate.
    async fn pace(&self, bytes: u64) {
        let Some((rate, paid_until)) = &self.rate else { return };
        let start = {
            let mut paid_until = paid_until.lock();
            let start = Instant::now().max(*paid_until);
            *paid_until = start + Duration::from_secs_f64(bytes as f64 / *rate as f64);
            start
        };
        sleep_until(start).await;
    }
}
