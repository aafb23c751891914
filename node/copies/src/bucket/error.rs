//! Reasons why the bucket does not take or give a blob.

use std::sync::Arc;

use outgoing::BucketError;
use peer::exchange::FetchError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    /// The object is missing, or has the same wrong bytes at each reading.
    #[error("{0}")]
    Damaged(Arc<str>),
    #[error("{0}")]
    Archived(Arc<str>),
    #[error("{0}")]
    Full(Arc<str>),
    /// An outage, which says nothing about the object.
    #[error("{0}")]
    Unavailable(Arc<str>),
}

impl ObjectError {
    pub fn unavailable(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Unavailable(format!("{:#}", anyhow::Error::new(error)).into())
    }

    pub(crate) fn no_response() -> Self {
        Self::Unavailable("the bucket does not respond in time: check its server and the network".into())
    }
}

impl From<BucketError> for ObjectError {
    fn from(error: BucketError) -> Self {
        match error {
            BucketError::NoObject(_) | BucketError::WrongSize(_) => Self::Damaged(error.to_string().into()),
            BucketError::Archived(_) => Self::Archived(error.to_string().into()),
            BucketError::Full(_) => Self::Full(error.to_string().into()),
            error => Self::unavailable(error),
        }
    }
}

impl From<ObjectError> for FetchError {
    fn from(error: ObjectError) -> Self {
        Self::Source(error.to_string().into())
    }
}
