//! Errors of the blob store: one variant for each way in which a caller can react.
//!
//! This module knows nothing of HTTP; the callers map the variants to status codes.

use std::io;
use std::path::{Path, PathBuf};

use proto::digest::Digest;
use rustix::io::Errno;

#[derive(Debug, thiserror::Error)]
pub enum BlobError {
    /// No open upload with this id belongs to this owner. Start a new one.
    #[error("no open upload with this id belongs to this owner")]
    UploadUnknown,
    /// A newer request has taken the upload over. Of the older request, only the bytes that were already written are
    /// kept.
    #[error("a newer request continues this upload")]
    Superseded,
    /// The body does not begin where the upload ends. Continue from `offset`.
    #[error("the body must begin at offset {offset}, where the upload ends")]
    OffsetMismatch { offset: u64 },
    /// The body was longer or shorter than announced; none of it was kept. The upload still has `offset` bytes.
    #[error("the body is longer or shorter than announced; the upload is still at offset {offset}")]
    LengthMismatch { offset: u64 },
    /// The principal has too many open uploads, or other nodes write too many speculative copies. Finish or cancel
    /// some.
    #[error("too many open uploads: there are {open}, and {limit} are allowed")]
    TooManyUploads { open: usize, limit: usize },
    /// The content has another digest than expected. The upload was removed.
    #[error("the content does not match the expected digest: it has {computed}")]
    DigestMismatch { computed: Digest },
    /// Reading the body failed. The bytes before the failure are kept; the upload's offset says how many.
    #[error("the body could not be read")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A piece list or leaf from another node does not belong to this blob. Nothing of it was kept. Stop requesting
    /// from that node.
    #[error("the received piece list or leaf does not belong to this blob")]
    WrongPiece,
    /// An incoming copy has no piece list yet or lacks leaves. Fetch them, then retry.
    #[error("the copy is incomplete: {missing} leaves are missing")]
    Incomplete { missing: u64 },
    /// The volume has no space left beyond its reserve. Free some space, then continue the same upload.
    #[error("the blob volume is full")]
    Full,
    /// An fsync failed. Nothing on this volume is acknowledged until the process restarts.
    #[error("an fsync on the blob volume failed: the volume takes no writes until a restart")]
    VolumeFailed,
    /// The file of this copy is missing. Read another copy.
    #[error("this copy of the blob is missing")]
    Missing,
    /// The copy failed its check and was quarantined. Read another copy.
    #[error("this copy of the blob is damaged")]
    Damaged,
    /// The blob directory cannot be used. Fix the cause in `source`, then start again.
    #[error("cannot use {} as the blob directory", path.display())]
    UnusableRoot {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The directory has other content, or blobs in a format that this version does not know.
    #[error("{} is neither empty nor a blob directory of this version: choose another one", path.display())]
    ForeignRoot { path: PathBuf },
    /// Any other failure of the operating system. The operation can be retried.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// Verb for the message, such as `write`.
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the blob store is stopping")]
    Stopped,
}

impl BlobError {
    /// Returns a function for `map_err` that turns an IO error into [`BlobError::Full`] or [`BlobError::Io`].
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| {
            let full = [Errno::NOSPC, Errno::DQUOT].map(|errno| Some(errno.raw_os_error()));
            if full.contains(&source.raw_os_error()) {
                Self::Full
            } else {
                Self::Io { action, path: path.to_owned(), source }
            }
        }
    }
}
