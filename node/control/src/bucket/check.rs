//! Compares objects with their records, a part in each request. Missing and wrong objects lose their marks.

use std::ops::Range;

use auth::actor::Actor;
use blobs::BlobCopy;
use cluster_core::access::Action;
use cluster_core::state;
use copies::bucket::{Connection, ObjectError};
use futures::{StreamExt as _, stream};
use macros::boxed;
use proto::admin::bucket::{BucketCheck, CheckBucket, CheckPosition, ObjectFault};
use proto::blob::leaf_count;
use proto::digest::Digest;

use super::job::MAX_CONCURRENT_REQUESTS;
use super::status::NO_BUCKET;
use crate::{Control, Error, Result};

/// Limits of one request: blobs, and leaves (256 MiB).
const MAX_BLOBS: usize = 512;
const MAX_LEAVES: u64 = 1024;

/// Arguments of [`Connection::check`].
pub(super) type Reading = (BlobCopy, Option<Range<u64>>);

#[boxed]
pub async fn next_part(control: &Control, actor: &Actor, request: CheckBucket) -> Result<BucketCheck> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let mut position = request.from.unwrap_or_default();
    let after: Option<Digest> =
        position.after.as_deref().map(str::parse).transpose().map_err(Error::invalid)?;
    let page = {
        let reader = control.metadata.read().await?;
        state::bucket::bucket(&reader)?.ok_or(NO_BUCKET)?;
        state::blob::blobs(&reader, after.as_ref(), MAX_BLOBS)?
    };
    let (mut result, mut readings, mut budget) = (BucketCheck::default(), Vec::new(), MAX_LEAVES);
    let resumed = position.within.take();
    for (digest, record) in page.items {
        let (name, count) = (digest.to_string(), leaf_count(record.size));
        if record.copies.is_in_bucket() {
            let first = resumed
                .as_ref()
                .filter(|(within, _)| *within == name)
                .map_or(0, |(_, leaf)| count.min(*leaf));
            let leaves = if request.read { first..count.min(first + budget) } else { count - 1..count };
            budget -= leaves.end - leaves.start;
            readings.push((record.to_copy(digest), Some(leaves.clone())));
            if leaves.end < count {
                position.within = Some((name, leaves.end));
                break;
            }
        } else {
            result.skipped.add_blob(record.size);
        }
        position.after = Some(name);
    }
    let read = async {
        let bucket = control.store.copies().bucket().clone().connect().await?;
        bucket.check_owner().await?;
        find_faults(&bucket, readings.clone()).await
    };
    result.faults =
        read.await.map_err(|error| Error::Conflict(format!("the bucket cannot be checked: {error}")))?;
    let has_more = page.more || position.within.is_some();
    for (copy, leaves) in readings {
        let name = copy.digest.to_string();
        let is_done = leaves.is_none_or(|leaves| leaves.end == leaf_count(copy.size));
        match (result.faults.iter().any(|fault| fault.digest == name), is_done) {
            (false, true) => result.good.add_blob(copy.size),
            (true, false) => position = CheckPosition { after: Some(name), within: None },
            _ => {}
        }
    }
    Ok(BucketCheck { next: has_more.then_some(position), ..result })
}

/// Fails at an outage.
pub(super) async fn find_faults(
    bucket: &Connection,
    readings: Vec<Reading>,
) -> Result<Vec<ObjectFault>, ObjectError> {
    let checks = stream::iter(readings)
        .map(|(copy, leaves)| async move { (copy.digest, bucket.check(copy, leaves).await) });
    let (mut checks, mut faults) = (checks.buffer_unordered(MAX_CONCURRENT_REQUESTS), Vec::new());
    while let Some((digest, result)) = checks.next().await {
        match result {
            Ok(()) => {}
            Err(outage @ (ObjectError::Unavailable(_) | ObjectError::Full(_))) => return Err(outage),
            Err(fault) => faults.push(ObjectFault { digest: digest.to_string(), reason: fault.to_string() }),
        }
    }
    Ok(faults)
}
