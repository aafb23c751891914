//! Keeps a delivery from moving a tag to an index that has lost a platform.

use std::collections::BTreeSet;

use cluster_core::state;
use proto::digest::Digest;
use proto::image_manifests::{entries, is_own_tag};
use proto::manifest::Manifest;
use proto::name::Reference;
use store::outbox::{OutboxError, QueuedPush};

use super::OutboxDelivery;

impl OutboxDelivery {
    /// Returns a platform of a tagged index that the cluster has refused, or has deleted since its push.
    pub(super) async fn lost_platform(
        &self,
        push: &QueuedPush,
        content: &[u8],
    ) -> Result<Option<Digest>, OutboxError> {
        let is_named = matches!(&push.reference, Reference::Tag(tag) if is_own_tag(tag, &push.digest));
        let Some(manifest) = Manifest::parse(Some(&push.media_type), content).ok().filter(|_| is_named)
        else {
            return Ok(None);
        };
        let mut platforms =
            BTreeSet::from_iter(entries(&manifest).manifests.iter().map(|entry| entry.digest));
        // A client may also leave out platforms on purpose.
        if !push.is_forced && !platforms.is_empty() {
            let mut refused = self.outbox.pushes();
            refused.retain(|other| other.refused.is_some() && other.repository == push.repository);
            platforms =
                refused.iter().map(|other| other.digest).filter(|other| platforms.contains(other)).collect();
            let reader = self.metadata.read().await?;
            // The tag brings back those in the trash.
            for platform in push.platforms.iter().chain(&push.queued_entries) {
                platforms.extend(
                    state::image::trashed(&reader, &push.repository, platform)?
                        .is_none()
                        .then_some(*platform),
                );
            }
        }
        if platforms.is_empty() {
            return Ok(None);
        }
        let reader = self.metadata.read().await?;
        // `blobs` is sorted, and has the entries that may be layers.
        for platform in platforms.into_iter().filter(|entry| push.blobs.binary_search(entry).is_err()) {
            if state::manifest::manifest(&reader, &push.repository, &platform)?.is_none() {
                return Ok(Some(platform));
            }
        }
        Ok(None)
    }
}
