//! Tries each kind of request once, so that a missing permission shows before the first backup needs it.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures::TryStreamExt as _;
use macros::boxed;
use object_store::ObjectStoreExt as _;
use proto::bucket::BucketKind;

use super::Bucket;
use super::checksum::WRONG_CHECKSUM_SUFFIX;
use super::error::{BucketError, Operation};
use crate::reason::ServerReason;

/// Name of the object that the probe writes and deletes.
const NAME: &str = "PROBE";
const CONTENT: Bytes =
    Bytes::from_static(b"Shoal tests its permissions with this object. It can be deleted.\n");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketFeatures {
    /// Whether the bucket keeps deleted objects as old versions. Always false for Google, which does not show it.
    pub has_versions: bool,
    /// Whether the bucket lacked the space for the test. Its settings must still be changed, to make room.
    pub is_full: bool,
}

impl Bucket {
    /// Lists, writes, reads a range, writes a part, aborts an upload, and deletes. Probes that run at the same time need
    /// different suffixes.
    ///
    /// # Errors
    /// [`BucketError::Denied`] names all missing permissions. Any other error ends the probe at once.
    #[boxed]
    pub async fn probe(&self, suffix: &str) -> Result<BucketFeatures, BucketError> {
        match self.try_each_request(suffix).await {
            Err(BucketError::Full(_)) => Ok(BucketFeatures { has_versions: false, is_full: true }),
            result => result,
        }
    }

    async fn try_each_request(&self, suffix: &str) -> Result<BucketFeatures, BucketError> {
        let name = &format!("{NAME}{suffix}");
        let mut missing = Denials::default();
        allowed(self.list(name, drop).await, &mut missing)?;
        let stored = self.store.put(&self.path(name), CONTENT.into()).await;
        let stored = allowed(stored.map_err(self.failed(Operation::Write, name)), &mut missing)?;
        if stored.is_some() {
            let pieces = allowed(self.read(name, 1..9).try_collect::<Vec<_>>().await, &mut missing)?;
            if pieces.is_some_and(|pieces| pieces.concat() != CONTENT[1..9]) {
                return Err(Operation::Read.failed(name, "the server sent other bytes than were written"));
            }
        } else {
            allowed(self.get(name).await, &mut missing)?;
        }
        if let Some(upload) = allowed(self.create_upload(name).await, &mut missing)? {
            allowed(self.put_part(&upload, 0, CONTENT.into()).await, &mut missing)?;
            allowed(self.abort_upload(&upload).await, &mut missing)?;
        }
        allowed(self.delete(name).await, &mut missing)?;
        let Denials { mut permissions, first_reason } = missing;
        if !permissions.is_empty() {
            permissions.sort_unstable();
            permissions.dedup();
            return Err(BucketError::Denied(permissions, first_reason));
        }
        let version = stored.and_then(|stored| stored.version).filter(|version| version != "null");
        let has_versions = match self.url.kind() {
            // Garage names a version for each object, but keeps no old ones.
            BucketKind::S3 => version.is_some() && self.has_delete_markers.load(Relaxed),
            BucketKind::Google => false,
            BucketKind::Azure => version.is_some(),
        };
        Ok(BucketFeatures { has_versions, is_full: false })
    }

    /// Whether the server refuses an object and a part that have a wrong checksum. Only S3 gets checksums.
    #[boxed]
    pub async fn checks_uploads(&self) -> Result<bool, BucketError> {
        if self.url.kind() != BucketKind::S3 {
            return Ok(false);
        }
        let name = format!("{NAME}{WRONG_CHECKSUM_SUFFIX}");
        let whole = self.put(&name, CONTENT).await;
        if whole.is_ok() {
            self.delete(&name).await?;
        }
        let upload = self.create_upload(&name).await?;
        let part = self.put_part(&upload, 0, CONTENT.into()).await.map(drop);
        self.abort_upload(&upload).await?;
        Ok([whole, part].iter().all(|sent| *sent == Err(BucketError::WrongChecksum)))
    }
}

#[derive(Default)]
struct Denials {
    permissions: Vec<&'static str>,
    first_reason: ServerReason,
}

/// Returns `None` for a denied request, and adds its permission to `missing`.
fn allowed<T>(result: Result<T, BucketError>, missing: &mut Denials) -> Result<Option<T>, BucketError> {
    match result {
        Err(BucketError::Denied(permissions, reason)) => {
            missing.permissions.extend(permissions);
            if missing.first_reason.is_empty() {
                missing.first_reason = reason;
            }
            Ok(None)
        }
        result => result.map(Some),
    }
}
