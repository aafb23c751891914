//! Repeats a client's read of an image at a full node, without looking the image up again.

use auth::actor::Actor;
use cluster_core::key::RepositoryId;
use proto::digest::Digest;
use proto::name::Reference;
use store::{RegistryError, Store};

use super::{Images, Pull, Purpose};

/// A successful read in a repository that has no upstream.
pub(crate) struct EarlierRead {
    /// Log index that was applied during the whole read.
    pub(crate) index: u64,
    pub(crate) repository: RepositoryId,
    pub(crate) reference: Reference,
    pub(crate) purpose: Purpose,
    pub(crate) digest: Digest,
}

impl EarlierRead {
    /// At an edge, a read also depends on its contact with the cluster, and on its outbox.
    pub(crate) fn is_repeatable_at(store: &Store) -> bool {
        store.edge().is_none()
    }

    /// Counts and records one more pull. `false`: the result may be another now, and nothing was counted.
    pub(crate) async fn repeat(&self, images: &Images, actor: &Actor) -> Result<bool, RegistryError> {
        let Self { index, repository, reference, purpose, digest } = self;
        if matches!(reference, Reference::Tag(_)) {
            images.store().metadata().wait_until_current().await?;
        }
        let pull = Pull { images, actor, repository, reference, purpose: *purpose };
        // A gate also depends on the date and on the advisories of this node.
        if images.store().metadata().applied_index() != *index || pull.violation(digest).await?.is_some() {
            return Ok(false);
        }
        images.store().count_request(&repository.registry, actor.caller())?;
        pull.record(digest)?;
        Ok(true)
    }
}
