//! Links the blobs of a copied manifest in the target repository, and has the region of its registry store them.

use cluster_core::command::{Command, ConfirmCopies, ImageCommand, Response};
use cluster_core::key::RepositoryId;
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::record::BlobRecord;
use cluster_core::state;
use proto::digest::Digest;
use proto::identity::{NodeId, Region};
use store::Store;
use store::creation::creation_error;
use store::error::{RefusableResult, RegistryError};
use store::propose::{BATCH_SIZE, propose_all};

/// Number of times that a region's nodes are requested to copy a blob. Each attempt continues where the last one ended.
const MAX_COPY_ATTEMPTS: usize = 5;

/// Links blobs in a repository, and makes sure that its region has them. Blobs that are already in use there and in
/// the region cost no request: most images share layers. Returns the digest of a blob that no node has, if there is
/// one.
pub(super) async fn link_blobs(
    store: &Store,
    to: &RepositoryId,
    blobs: &[Digest],
) -> RefusableResult<(), Digest> {
    let (mut unlinked, mut outside) = (Vec::new(), Vec::new());
    {
        let reader = store.metadata().read_local()?;
        let nodes = tokio::task::block_in_place(|| PlacementNodes::read(&reader))?;
        for digest in blobs {
            let link = state::blob::link(&reader, to, digest)?;
            unlinked.extend(link.is_none_or(|link| link.references == 0).then_some(*digest));
            let homes = nodes.homes_in_region(&to.registry.region, digest);
            let record = state::blob::blob(&reader, digest)?;
            let is_there = record.is_some_and(|record| is_in_region(&homes, &record));
            outside.extend((!is_there).then_some(*digest));
        }
    }
    for some in unlinked.chunks(BATCH_SIZE) {
        let link = |digest: &Digest| ImageCommand::LinkBlob { repository: to.clone(), digest: *digest };
        let commands = some.iter().map(|digest| link(digest).into());
        let responses = propose_all(store.metadata(), commands).await?;
        for (digest, response) in some.iter().zip(responses) {
            match response {
                Response::Mounted { .. } => {}
                Response::NotMounted => return Ok(Err(*digest)),
                Response::RepositoryRefused(refusal) => return Err(creation_error(store, to, refusal)),
                _ => return Err(RegistryError::Unexpected),
            }
        }
    }
    for digest in &outside {
        if let Err(lost) = ensure_copy_in_region(store, digest, &to.registry.region).await? {
            return Ok(Err(lost));
        }
    }
    Ok(Ok(()))
}

/// Has a node of `region` store the blob, if the region has nodes and none of them has it. Other nodes of the
/// region get it later.
async fn ensure_copy_in_region(
    store: &Store,
    digest: &Digest,
    region: &Region,
) -> RefusableResult<(), Digest> {
    // The last pass only checks the result of the last attempt.
    for attempts in 0..=MAX_COPY_ATTEMPTS {
        let reader = store.metadata().read().await?;
        let Some(record) = state::blob::blob(&reader, digest)? else {
            return Ok(Err(*digest));
        };
        let homes =
            tokio::task::block_in_place(|| PlacementNodes::read(&reader))?.homes_in_region(region, digest);
        drop(reader);
        if is_in_region(&homes, &record) {
            return Ok(Ok(()));
        }
        if record.copies.are_all_lost() {
            return Ok(Err(*digest));
        }
        if attempts == MAX_COPY_ATTEMPTS {
            break;
        }
        let copy = record.to_copy(*digest);
        for home in homes {
            let Some(receipt) = store.copies().ensure_copy(home, &copy).await else { continue };
            let (generation, added) = (record.generation, vec![receipt]);
            let (lost, released) = (Vec::new(), Vec::new());
            let confirm = ConfirmCopies { digest: *digest, generation, added, lost, released };
            store.metadata().propose(Command::ConfirmCopies(confirm)).await?;
            break;
        }
    }
    Err(RegistryError::TooFewCopies { copies: 0, zones: 0 })
}

/// Returns whether one of the region's `homes` for a blob has it, or the region has no nodes.
fn is_in_region(homes: &[NodeId], record: &BlobRecord) -> bool {
    homes.is_empty() || homes.iter().any(|home| record.copies.is_on(*home))
}
