//! Errors that end the reading of a layer, and the time limit for a layer.

use std::io;
use std::time::{Duration, Instant};

/// Why reading a layer failed for a reason outside the layer. Retry later.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    /// The bytes of the layer cannot be read.
    #[error("cannot read the bytes of a layer")]
    Source(#[source] io::Error),
    /// The temporary directory is full or missing. Large files are stored there while they are read.
    #[error("cannot write a file of a layer to the temporary directory")]
    Spool(#[source] io::Error),
    /// Reading took longer than [`crate::Limits::time`]. Another machine, or this one at another time, may be faster.
    #[error("reading a layer takes longer than {0} s")]
    Time(u64),
}

/// Why reading a layer ended early. Passes through readers as an [`io::Error`] and is converted back without changes.
/// Except for `Scan`, the message is stored in the inventory as the reason.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LayerError {
    #[error(transparent)]
    Scan(#[from] ScanError),
    #[error("a layer is damaged: its compression is broken: {0}")]
    Compression(#[source] io::Error),
    #[error("a layer has more than {0} bytes uncompressed")]
    Bytes(u64),
    #[error("a layer is compressed too much: it unpacks to more than {0} times its size")]
    Ratio(u64),
    #[error("a layer cannot be read: it is no tar archive: {0}")]
    Tar(&'static str),
    #[error("the sparse files of a layer have more than {0} bytes of holes")]
    Holes(u64),
    #[error("a layer has more than {0} entries")]
    Entries(u64),
    #[error("a layer removes more than {0} files")]
    Whiteouts(usize),
    #[error("a layer contains too much: its inventory has more than {0} bytes")]
    Inventory(usize),
}

impl From<io::Error> for LayerError {
    fn from(error: io::Error) -> Self {
        error.downcast::<Self>().unwrap_or_else(Self::Compression)
    }
}

impl From<LayerError> for io::Error {
    fn from(error: LayerError) -> Self {
        Self::other(error)
    }
}

/// Time limit for one layer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeLimit {
    begin: Instant,
    limit: Duration,
}

impl TimeLimit {
    pub(crate) fn start(limit: Duration) -> Self {
        Self { begin: Instant::now(), limit }
    }

    pub(crate) fn check(self) -> Result<(), LayerError> {
        if self.begin.elapsed() > self.limit {
            Err(ScanError::Time(self.limit.as_secs()).into())
        } else {
            Ok(())
        }
    }
}
