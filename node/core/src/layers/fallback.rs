//! Finds other sources for a stored layer that neither this node's disk, nor peers, nor the bucket have given: nodes that
//! can answer instead, and then upstream.

use std::time::Duration;

use cluster_core::key::RepositoryId;
use cluster_core::record::BlobRecord;
use macros::boxed;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upstream::Upstream;

use crate::registry::upstream::PassedLayer;
use crate::registry::{Registry, RegistryResult};
use crate::telemetry::log::error_chain;

/// Time limit for the response of upstream. The client has already waited for the bucket.
const UPSTREAM_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// This node has no room for a copy.
    NoRoom,
    NotSent,
}

pub struct Fallbacks<'a> {
    /// Nodes that can answer instead, the best first.
    pub nodes: Vec<NodeId>,
    /// The first error is a lack of room, but the layer would have passed through if the bucket worked.
    pub is_bucket_at_fault: bool,
    registry: &'a Registry,
    repository: &'a RepositoryId,
    digest: Digest,
    upstream: Option<Upstream>,
}

/// The cluster had stored the layer, so whoever may read it needs no permission to cause a fetch.
pub fn fallbacks<'a>(
    registry: &'a Registry,
    repository: &'a RepositoryId,
    digest: Digest,
    record: &BlobRecord,
    failure: Failure,
) -> RegistryResult<Fallbacks<'a>> {
    let (this, is_in_bucket, mut nodes) =
        (registry.copies.own_receipt().node, record.copies.is_in_bucket(), Vec::new());
    if failure == Failure::NoRoom {
        nodes.extend(record.copies.senders_to(this));
        nodes.extend(
            is_in_bucket
                .then(|| registry.copies.fetches.connect().downloaders(&digest))
                .into_iter()
                .flatten(),
        );
        nodes.retain(|node| *node != this);
    }
    let mut upstream = registry.upstream_of(repository)?.filter(|_| is_in_bucket);
    // An edge cannot ask upstream itself.
    if upstream.take_if(|_| registry.edge.is_some()).is_some() {
        nodes.extend(registry.fetching_node(repository)?);
    }
    let is_bucket_at_fault = is_in_bucket && failure == Failure::NoRoom;
    Ok(Fallbacks { nodes, is_bucket_at_fault, registry, repository, digest, upstream })
}

impl Fallbacks<'_> {
    /// Returns the whole layer from upstream, without storing it.
    #[boxed]
    pub async fn upstream_bytes(&self) -> Option<PassedLayer> {
        let Self { registry, repository, digest, .. } = *self;
        let passed = registry.upstreams.pass_on(registry, repository, self.upstream.as_ref()?, digest);
        match tokio::time::timeout(UPSTREAM_TIMEOUT, passed).await {
            Ok(Ok(layer)) => return Some(layer),
            Ok(Err(error)) => log_failure(&digest, &error),
            Err(error) => log_failure(&digest, &error),
        }
        None
    }
}

/// The client gets the bucket's error, so only the log has this one.
pub(super) fn log_failure(digest: &Digest, error: &dyn std::error::Error) {
    tracing::warn!(%digest, reason = %error_chain(error), "neither the bucket nor upstream gives a cached layer");
}
