//! Repeats a client's read of an image at a full node, without looking the image up again.

use cluster_core::key::RepositoryId;
use proto::digest::Digest;
use proto::name::Tag;

use crate::auth::Identity;
use crate::auth::authorizer::Authorizer;
use crate::auth::client_info::ClientInfo;
use crate::registry::{Registry, RegistryError};

/// A successful read in a repository that has no upstream.
pub(crate) struct EarlierRead {
    /// Log index that was applied during the whole read.
    pub(crate) index: u64,
    pub(crate) identity: Identity,
    pub(crate) repository: RepositoryId,
    pub(crate) tag: Option<Tag>,
    pub(crate) digest: Digest,
}

impl EarlierRead {
    /// At an edge, a read also depends on its contact with the cluster, and on its outbox.
    pub(crate) fn is_repeatable_at(registry: &Registry) -> bool {
        registry.edge.is_none()
    }

    /// Counts and records one more pull. `false`: the result may be another now, and nothing was counted.
    pub(crate) async fn repeat(
        &self,
        registry: &Registry,
        authorizer: &Authorizer,
        client: ClientInfo,
    ) -> Result<bool, RegistryError> {
        let Self { index, identity, repository, tag, digest } = self;
        if tag.is_some() {
            registry.metadata.wait_until_current().await?;
        }
        if registry.metadata.applied_index() != *index {
            return Ok(false);
        }
        // A gate also depends on the date and on the advisories of this node.
        if let Some(decision) = registry.check_image(repository, digest).await? {
            if !decision.reasons.is_empty() {
                return Ok(false);
            }
            registry.scan_for_gate(repository, &decision).await;
            registry.remember_passed_blobs(repository, digest, &decision)?;
        }
        registry.count_request(&repository.registry, &identity.caller)?;
        authorizer.record_pull((identity, client), repository, tag.as_ref(), digest, None);
        registry.record_pull(&identity.caller, repository, digest)?;
        Ok(true)
    }
}
