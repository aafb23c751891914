//! The workloads of the load tool, one file for each kind: how each is prepared, and what one operation does.
//!
//! All but [`ecr`] use only the OCI distribution API and Docker's catalog, so they work with every registry.
//! The module `drive` counts and times the operations.

pub mod blob_get;
pub mod blob_push;
pub mod docker;
pub mod ecr;
pub mod fill;
pub mod image_pull;
pub mod image_push;
pub mod read;

use tokio::time::Instant;

use crate::LoadError;
use crate::client::Connection;

pub use blob_get::BlobGet;
pub use blob_push::{BlobPush, Upload};
pub use docker::DockerImage;
pub use ecr::{AccessKey, EcrRequest};
pub use fill::{FillImages, FillRepositories, FillTags};
pub use image_pull::ImagePull;
pub use image_push::ImagePush;
pub use read::Read;

/// Result of one operation.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Number of completed items.
    pub items: u64,
    /// Bytes of bodies in the measured direction.
    pub bytes: u64,
    /// Whether the deadline ended the operation early. Its duration is not measured then.
    pub cut_short: bool,
}

impl Progress {
    fn of(items: u64, bytes: u64) -> Self {
        Self { items, bytes, cut_short: false }
    }
}

/// Prepared workload.
pub enum Operation {
    BlobGet(BlobGet),
    BlobPush(BlobPush),
    Ecr(EcrRequest),
    Docker(DockerImage),
    /// Reads a small document: a manifest, or a page of tags or repositories.
    Read(Read),
    ImagePull(ImagePull),
    ImagePush(ImagePush),
    FillTags(FillTags),
    FillImages(FillImages),
    FillRepositories(FillRepositories),
}

impl Operation {
    /// Runs the operation with this number. After the future is dropped, `connection` cannot be used for the current
    /// reply, and the server may have carried out the operation.
    ///
    /// # Errors
    /// The server refuses the operation, or the connection fails.
    pub async fn step(
        &self,
        connection: &mut Connection,
        number: u64,
        deadline: Instant,
    ) -> Result<Progress, LoadError> {
        match self {
            Self::BlobGet(operation) => operation.step(connection, deadline).await,
            Self::BlobPush(operation) => operation.step(connection, number).await,
            Self::Ecr(operation) => operation.step(connection).await,
            Self::Docker(operation) => operation.step(connection).await,
            Self::Read(operation) => operation.step(connection).await,
            Self::ImagePull(operation) => operation.step(number).await,
            Self::ImagePush(operation) => operation.step(connection, number).await,
            Self::FillTags(operation) => operation.step(connection, number).await,
            Self::FillImages(operation) => operation.step(connection, number).await,
            Self::FillRepositories(operation) => operation.step(connection, number).await,
        }
    }
}

/// Returns a number that no earlier run used. Its lower 40 bits are free for the operations of this run.
pub fn fresh_base() -> u128 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    now.as_nanos() << 40
}
