//! Blobs without a good copy on any node.

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::state;
use macros::boxed;
use proto::admin::{DamagedBlob, DamagedBlobs};

use crate::{Control, Result};

const MAX_BLOBS: usize = 1000;
/// Maximum number of repositories listed for each blob.
const MAX_REPOSITORIES: usize = 100;

/// Uses the state of this node. Damage that no read or scrub has found yet is missing.
#[boxed]
pub async fn list(control: &Control, actor: &Actor) -> Result<DamagedBlobs> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    let reader = control.metadata.read_local()?;
    let page = state::copies::without_copies(&reader, None, MAX_BLOBS)?;
    let registry = control.default_registry();
    let mut blobs = Vec::with_capacity(page.items.len());
    for (digest, record) in page.items {
        let names = state::blob::repositories_with_blob(&reader, registry, &digest, MAX_REPOSITORIES)?;
        blobs.push(DamagedBlob {
            digest: digest.to_string(),
            size_bytes: record.size,
            repositories: names.iter().map(ToString::to_string).collect(),
        });
    }
    Ok(DamagedBlobs { blobs, more: page.more })
}
