//! Mounts layers from other repositories, so that clients need not upload them again.

use cluster_core::command::image::ImageCommand;
use cluster_core::command::{Author, MountBlob, Response};
use cluster_core::key::RepositoryId;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::name::RepositoryName;

use super::Registry;
use super::error::{RegistryError, Result};

impl Registry {
    /// Links `digest` to `repository` if one of `from` has it. The caller must be allowed to read `from`. Damaged and
    /// lost blobs are not mounted, so that the client pushes them again.
    #[boxed]
    pub async fn mount_blob(
        &self,
        repository: &RepositoryId,
        digest: Digest,
        from: Vec<RepositoryName>,
        by: &Author,
    ) -> Result<bool> {
        if from.is_empty() || self.blobs.is_damaged(&digest) {
            return Ok(false);
        }
        let record = state::blob::blob(&self.metadata.read_local()?, &digest)?;
        if let Some(record) = record
            && !self.has_bytes(&record.to_copy(digest), &record).await
        {
            return Ok(false);
        }
        let mount = ImageCommand::MountBlob(MountBlob { repository: repository.clone(), digest, from });
        match self.propose_push(repository, mount.into(), by).await? {
            Response::Mounted { .. } => Ok(true),
            Response::NotMounted => Ok(false),
            Response::RepositoryRefused(refusal) => Err(self.creation_error(repository, refusal)),
            _ => Err(RegistryError::Unexpected),
        }
    }
}
