//! Errors of this crate.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum DeltaError {
    /// A reader or writer of the caller failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The delta is damaged, exceeds a limit, or was made for another base.
    #[error("the delta is not valid: {0}")]
    Invalid(&'static str),
}

impl From<DeltaError> for io::Error {
    fn from(error: DeltaError) -> Self {
        match error {
            DeltaError::Io(error) => error,
            invalid @ DeltaError::Invalid(_) => Self::new(io::ErrorKind::InvalidData, invalid),
        }
    }
}
