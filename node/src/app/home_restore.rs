//! The parts of a restore that leaves the blobs in the bucket that is their home.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use blobs::BlobCopy;
use cluster::StorageError;
use cluster_core::state::migration::from_home_bucket;
use cluster_core::view::Pair;
use control::bucket::sample::missing_objects;
use outgoing::Bucket;
use proto::admin::bucket::{BucketLocation, StoredBucket};
use proto::digest::Digest;

/// Returns the blobs of a sample that the bucket lacks. Fails if it has none of them, or does not give them.
pub(super) async fn missing_in_sample(bucket: &Bucket, blobs: &[BlobCopy]) -> Result<BTreeSet<Digest>> {
    let (count, missing) = missing_objects(bucket, blobs).await?;
    if count > 0 && missing.len() == count {
        bail!(
            "{} gives none of {count} blobs of the backup, so nothing was restored: bring back its folder blobs/",
            bucket.url()
        );
    }
    Ok(missing)
}

/// Lets the new cluster read its blobs where the backup was found, which may be a copy of the old bucket.
pub(super) fn convert((key, value): Pair, given: &BucketLocation) -> Result<Pair, StorageError> {
    let relocate = |text: String| {
        let Ok(mut stored) = serde_json::from_str::<StoredBucket>(&text) else { return text };
        let old = stored.settings.location;
        stored.settings.location = BucketLocation {
            bucket_region: given.bucket_region.clone().or(old.bucket_region.filter(|_| old.url == given.url)),
            credential: old.credential.filter(|_| !given.machine_role),
            machine_role: old.machine_role || given.machine_role,
            ..given.clone()
        };
        // It names the backup before this one.
        stored.backup = None;
        serde_json::to_string(&stored).unwrap_or(text)
    };
    let value = from_home_bucket(&key, value, relocate)
        .map_err(|source| StorageError::Unusable { source: Box::new(source) })?;
    Ok((key, value))
}
