//! Writes objects of any size, large ones in parts.
//!
//! The parts of an unfinished upload cost money, but no list of objects shows them. So each upload has a record in
//! `uploads/` until it is complete, and [`Bucket::abort_unfinished_uploads`] cleans up after a failure or a crash.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use macros::boxed;
use object_store::multipart::PartId;
use object_store::{ObjectStoreExt as _, PutPayload};
use proto::digest::{Algorithm, Digest};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use tokio::sync::{SemaphorePermit, oneshot};

use super::Bucket;
use super::error::{BucketError, Operation};

const MIB: u64 = 1 << 20;
/// Bytes of each part but the last, unless an object would have too many parts.
const PART_SIZE: u64 = 16 * MIB;
/// Maximum number of parts of an object in S3 and Google Cloud Storage.
const MAX_PARTS: u64 = 10_000;
/// Scaleway's maximum. It is kept at other servers too, while a part fits in [`MAX_MEMORY_MIB`].
const SCALEWAY_MAX_PARTS: u64 = 1_000;
const SCALEWAY_HOST_SUFFIX: &str = ".scw.cloud";
/// Parts of one object that are sent at the same time.
const MAX_CONCURRENT_PARTS: usize = 4;
/// Memory for the parts of all objects that are being sent. A larger part is sent alone.
pub(super) const MAX_MEMORY_MIB: u32 = 128;
const RECORD_FOLDER: &str = "uploads/";
const RECORD_SUFFIX: &str = ".upload";

/// Upload in parts that has begun.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Upload {
    /// Name of the object.
    name: String,
    /// Empty in Azure, which deletes the parts of unfinished uploads by itself after a week.
    id: String,
}

impl Upload {
    fn record_name(&self) -> Option<String> {
        (!self.id.is_empty()).then(|| format!("{RECORD_FOLDER}{}{RECORD_SUFFIX}", short_hash(&self.id)))
    }
}

/// Returns 32 hexadecimal digits that stand for a text of any length.
pub(super) fn short_hash(text: &str) -> String {
    Digest::of(Algorithm::Sha256, text.as_bytes()).hex()[..32].to_owned()
}

pub(super) fn max_parts(server: &Url) -> u64 {
    let is_scaleway = server.domain().is_some_and(|host| host.ends_with(SCALEWAY_HOST_SUFFIX));
    if is_scaleway { SCALEWAY_MAX_PARTS } else { MAX_PARTS }
}

/// Returns the size of an object's parts. Only the last one may have another size, as Cloudflare R2 requires.
fn part_size(size: u64, max_parts: u64) -> u64 {
    let preferred = size.div_ceil(SCALEWAY_MAX_PARTS).clamp(PART_SIZE, u64::from(MAX_MEMORY_MIB) * MIB);
    preferred.max(size.div_ceil(max_parts)).next_multiple_of(MIB)
}

fn part_ranges(size: u64, max_parts: u64) -> impl Iterator<Item = Range<u64>> {
    let part_size = part_size(size, max_parts);
    (0..size.div_ceil(part_size)).map(move |index| index * part_size..size.min((index + 1) * part_size))
}

impl Bucket {
    /// Creates or replaces an object of `size` bytes. It appears when it is complete. `read` returns all bytes of a
    /// range, in any number of pieces.
    pub async fn upload<E, Read>(
        &self,
        name: &str,
        size: u64,
        read: impl Fn(Range<u64>) -> Read,
    ) -> Result<(), E>
    where
        E: From<BucketError>,
        Read: Future<Output = Result<Vec<Bytes>, E>>,
    {
        if size <= PART_SIZE {
            let _memory = self.reserve_memory(size).await;
            return Ok(self.put_whole(name, read(0..size).await?.into_iter().collect()).await?);
        }
        let (upload, read) = (&self.start_upload(name).await?, &read);
        let parts = part_ranges(size, self.max_parts).enumerate().map(|(index, range)| async move {
            let _memory = self.reserve_memory(range.end - range.start).await;
            Ok::<_, E>(self.put_part(upload, index, read(range).await?.into_iter().collect()).await?)
        });
        let parts: Vec<_> = parts.collect();
        let completed = match stream::iter(parts).buffered(MAX_CONCURRENT_PARTS).try_collect().await {
            Ok(parts) => self.complete_upload(upload, parts).await.map_err(E::from),
            Err(error) => Err(error),
        };
        // If this fails too, the record stays for a later attempt.
        if completed.is_err() && self.abort_upload(upload).await.is_ok() {
            _ = self.delete_record(upload).await;
        }
        completed
    }

    /// Starts an object whose size is not known yet. The parts are chosen for `max_size` bytes, so a larger object may
    /// have too many.
    pub fn writer(&self, name: &str, max_size: u64) -> ObjectWriter {
        let (bucket, name) = (self.clone(), name.to_owned());
        let part_size = part_size(max_size, self.max_parts) as usize;
        ObjectWriter { bucket, name, part_size, pending: BytesMut::new(), upload: None, parts: Vec::new() }
    }

    /// Aborts all uploads that have a record, also those that are still running. Returns their number.
    #[boxed]
    pub async fn abort_unfinished_uploads(&self) -> Result<usize, BucketError> {
        let mut count = 0;
        for record in self.unfinished_uploads().await? {
            count += usize::from(self.abort_unfinished(&record).await?);
        }
        Ok(count)
    }

    /// Returns the names of the records of uploads, also of those that are still running.
    #[boxed]
    pub async fn unfinished_uploads(&self) -> Result<Vec<String>, BucketError> {
        let mut records = Vec::new();
        self.list(RECORD_FOLDER, |object| records.push(object.name)).await?;
        records.retain(|name| name.ends_with(RECORD_SUFFIX));
        Ok(records)
    }

    /// Aborts an upload, and deletes its record. Returns false if the object is no such record.
    #[boxed]
    pub async fn abort_unfinished(&self, record: &str) -> Result<bool, BucketError> {
        let upload = self.get(record).await?.and_then(|json| serde_json::from_slice::<Upload>(&json).ok());
        let Some(upload) = upload.filter(|upload| upload.record_name().as_deref() == Some(record)) else {
            return Ok(false);
        };
        self.abort_upload(&upload).await?;
        self.delete_record(&upload).await?;
        Ok(true)
    }

    async fn reserve_memory(&self, size: u64) -> Option<SemaphorePermit<'_>> {
        let permits = u32::try_from(size.div_ceil(MIB)).unwrap_or(u32::MAX).min(MAX_MEMORY_MIB);
        // The semaphore is never closed.
        self.memory.acquire_many(permits).await.ok()
    }

    async fn put_whole(&self, name: &str, content: PutPayload) -> Result<(), BucketError> {
        let (store, path) = (self.store.clone(), self.path(name));
        let stored = on_own_thread(async move { store.put(&path, content).await }).await;
        stored.map(drop).map_err(self.failed(Operation::Write, name))
    }

    /// Starts an upload without a record.
    pub(super) async fn create_upload(&self, name: &str) -> Result<Upload, BucketError> {
        let id = self.store.create_multipart(&self.path(name)).await;
        Ok(Upload { name: name.to_owned(), id: id.map_err(self.failed(Operation::WriteParts, name))? })
    }

    async fn start_upload(&self, name: &str) -> Result<Upload, BucketError> {
        let upload = self.create_upload(name).await?;
        if let Some(record) = upload.record_name() {
            // Encoding two texts cannot fail.
            self.put(&record, serde_json::to_vec(&upload).unwrap_or_default().into()).await?;
        }
        Ok(upload)
    }

    pub(super) async fn put_part(
        &self,
        upload: &Upload,
        index: usize,
        content: PutPayload,
    ) -> Result<PartId, BucketError> {
        let (store, path, id) = (self.store.clone(), self.path(&upload.name), upload.id.clone());
        let part = on_own_thread(async move { store.put_part(&path, &id, index, content).await }).await;
        part.map_err(self.failed(Operation::WriteParts, &upload.name))
    }

    async fn complete_upload(&self, upload: &Upload, parts: Vec<PartId>) -> Result<(), BucketError> {
        let completed = self.store.complete_multipart(&self.path(&upload.name), &upload.id, parts).await;
        completed.map_err(self.failed(Operation::WriteParts, &upload.name))?;
        if let Err(error) = self.delete_record(upload).await {
            tracing::debug!(object = upload.name, %error, "the record of a finished upload stays in the bucket");
        }
        Ok(())
    }

    pub(super) async fn abort_upload(&self, upload: &Upload) -> Result<(), BucketError> {
        let aborted = self.store.abort_multipart(&self.path(&upload.name), &upload.id).await;
        match aborted.map_err(self.failed(Operation::AbortUpload, &upload.name)) {
            Err(BucketError::NoObject(_)) => Ok(()),
            aborted => aborted,
        }
    }

    async fn delete_record(&self, upload: &Upload) -> Result<(), BucketError> {
        let Some(record) = upload.record_name() else { return Ok(()) };
        self.delete(&record).await
    }
}

/// Runs a request outside the threads that serve clients, because the checksum of a part takes up to 50 ms. Dropping
/// the future cancels the request.
async fn on_own_thread<T: Send + 'static>(
    request: impl Future<Output = object_store::Result<T>> + Send + 'static,
) -> object_store::Result<T> {
    let (_cancel_on_drop, cancelled) = oneshot::channel::<()>();
    let runtime = tokio::runtime::Handle::current();
    let run = async {
        tokio::select! {
            biased;
            _ = cancelled => Err(object_store::Error::Generic { store: "bucket", source: "cancelled".into() }),
            result = request => result,
        }
    };
    tokio::task::spawn_blocking(move || runtime.block_on(run)).await?
}

/// Object that is being written. It appears only with [`Self::finish`]. Keeps up to one part in memory.
pub struct ObjectWriter {
    bucket: Bucket,
    name: String,
    part_size: usize,
    pending: BytesMut,
    upload: Option<Upload>,
    parts: Vec<PartId>,
}

impl ObjectWriter {
    #[boxed]
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), BucketError> {
        self.pending.extend_from_slice(bytes);
        // At least one byte stays, so that the last part is not empty.
        while self.pending.len() > self.part_size {
            let upload = match &self.upload {
                Some(upload) => upload,
                None => self.upload.insert(self.bucket.start_upload(&self.name).await?),
            };
            let content = self.pending.split_to(self.part_size).freeze();
            self.parts.push(self.bucket.put_part(upload, self.parts.len(), content.into()).await?);
        }
        Ok(())
    }

    #[boxed]
    pub async fn finish(self) -> Result<(), BucketError> {
        let Self { bucket, name, pending, upload, mut parts, .. } = self;
        let Some(upload) = upload else { return bucket.put_whole(&name, pending.freeze().into()).await };
        parts.push(bucket.put_part(&upload, parts.len(), pending.freeze().into()).await?);
        bucket.complete_upload(&upload, parts).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_equal_cover_the_object_and_are_never_too_many() {
        let scaleway = "https://s3.fr-par.scw.cloud".parse().expect("a URL");
        let limit = PART_SIZE * 1000;
        for size in [PART_SIZE + 1, 2 * PART_SIZE, 100 << 30, limit, limit + 1, (5 << 40) - 1] {
            let parts: Vec<_> = part_ranges(size, max_parts(&scaleway)).collect();
            let (last, others) = parts.split_last().expect("parts");
            let part_size = parts[0].end;
            assert!(parts.len() as u64 <= 1000 && (part_size == PART_SIZE) == (size <= limit), "{size}");
            assert!(others.iter().all(|part| part.end - part.start == part_size), "{size}");
            assert!(parts.windows(2).all(|pair| pair[0].end == pair[1].start), "{size}");
            assert!(last.end == size && (1..=part_size).contains(&(last.end - last.start)), "{size}");
        }
    }

    #[test]
    fn another_server_gets_over_a_thousand_parts_only_to_spare_memory() {
        let max_parts = max_parts(&"https://s3.example".parse().expect("a URL"));
        assert_eq!(part_ranges(125 << 30, max_parts).count(), 1000);
        assert_eq!(part_size(1 << 40, max_parts), 128 * MIB);
        assert!(part_ranges(5 << 40, max_parts).count() <= 10_000);
    }
}
