//! Makes sure that the bucket gives a blob back, before a node deletes its copy.

use std::sync::Arc;

use blobs::BlobCopy;
use copies::bucket::{HomeBucket, ObjectError};

/// Reads `OWNER`, the piece list and the last leaf. An object that fails is uploaded again.
pub(super) async fn check_object(bucket: &Arc<HomeBucket>, copy: BlobCopy) -> Result<(), ObjectError> {
    let bucket = bucket.clone().connect().await?;
    bucket.check_owner().await?;
    let result = bucket.check(copy, None).await;
    if let Err(archived @ ObjectError::Archived(_)) = &result {
        bucket.report_lost(&copy, archived).await;
    }
    result
}
