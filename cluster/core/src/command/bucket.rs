//! Commands about the bucket that is the home of blobs, and their encoding. [`crate::state::bucket`] applies them.

use proto::digest::Digest;
use proto::upload::UploadId;
use proto::wire::command as wire;
use wire::bucket_command::Kind;

use crate::codec::{message, oneof};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketCommand {
    /// Begins to use the bucket, changes it, or ends its draining.
    Set { disk_copies: u32 },
    /// Stops relying on the bucket. `is_lost`: without copying anything back.
    Drain { is_lost: bool },
    /// Forgets a drained bucket and its document. Refused while a blob needs it.
    Remove,
    /// The bucket has the blob and its piece list. `started_ms` is the log time before the first request about them.
    ConfirmCopy { copy: BucketCopy, started_ms: u64 },
    /// The object is missing or wrong.
    ReportLost(BucketCopy),
}

/// A report is ignored if the blob has another generation, or the bucket another version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketCopy {
    pub digest: Digest,
    pub generation: UploadId,
    pub bucket_version: u64,
}

message!(BucketCopy = BucketCopy { digest, generation, bucket_version });
oneof!(BucketCommand = Kind in BucketCommand {
    Set { disk_copies } = Set(wire::SetBucket { disk_copies }),
    Drain { is_lost } = Drain(wire::DrainBucket { is_lost }),
    Remove = Remove(wire::RemoveBucket {}),
    ConfirmCopy { copy, started_ms } = ConfirmCopy(wire::ConfirmBucketCopy { copy, started_ms }),
    ReportLost(copy) = ReportLost(copy),
});
