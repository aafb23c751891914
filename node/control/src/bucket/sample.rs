//! Looks for the objects of some blobs, where a list of all objects would take too long.

use std::collections::BTreeSet;

use blobs::BlobCopy;
use futures::{StreamExt as _, stream};
use macros::boxed;
use outgoing::{Bucket, BucketError};
use proto::bucket::layout::blob_object;
use proto::digest::Digest;

const SAMPLE_SIZE: usize = 256;
const MAX_CONCURRENT_REQUESTS: usize = 16;

/// Returns the size of the sample, and those of its blobs that the bucket does not give. It includes the last blob, which
/// an interrupted copy of the bucket lacks.
#[boxed]
pub async fn missing_objects(
    bucket: &Bucket,
    blobs: &[BlobCopy],
) -> Result<(usize, BTreeSet<Digest>), BucketError> {
    let sample: Vec<_> =
        blobs.iter().rev().step_by(blobs.len().div_ceil(SAMPLE_SIZE).max(1)).copied().collect();
    let (count, mut missing) = (sample.len(), BTreeSet::new());
    let requests = stream::iter(sample).map(|copy| async move {
        (
            copy.digest,
            bucket.open_range(&blob_object(&(copy.digest, copy.generation)), copy.size, 0..1).await.map(drop),
        )
    });
    let mut requests = requests.buffer_unordered(MAX_CONCURRENT_REQUESTS);
    while let Some((digest, response)) = requests.next().await {
        match response {
            Err(BucketError::NoObject(_) | BucketError::WrongSize(_) | BucketError::Archived(_)) => {
                _ = missing.insert(digest)
            }
            response => response?,
        }
    }
    Ok((count, missing))
}
