//! The trash of the whole cluster: the room that it takes, and emptying it before its time.

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use cluster_core::state::collection::expired_trash;
use cluster_core::state::{self, StateResult, deleted_repository};
use futures::future::try_join_all;
use macros::boxed;
use proto::admin::lifecycle::{TrashContents, TrashEmptying};
use proto::digest::Digest;
use store::removal::drop_trashed;
use store::repository_steps::drop_deleted;

use super::freed_space::{FreedSpace, Scope, TrashedBlobs};
use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Result};

/// Commands that are proposed together.
const BATCH_SIZE: usize = 32;

pub(crate) struct WholeTrash {
    manifests: Vec<(RepositoryId, Digest)>,
    /// Each with the time at which it was created.
    repositories: Vec<(RepositoryId, u64)>,
    /// Size of the blobs that nothing else needs.
    pub(crate) bytes: u64,
}

impl WholeTrash {
    /// Reads all of it. Blocks.
    pub(crate) fn read(reader: &StateReader) -> StateResult<Self, StateReader> {
        let manifests = expired_trash(reader, None, usize::MAX, u64::MAX)?.unused;
        let (mut blobs, mut repositories) = (TrashedBlobs::default(), Vec::new());
        for (id, digest) in &manifests {
            state::image::trashed(reader, id, digest)?.into_iter().for_each(|record| blobs.add(id, record));
        }
        for (id, deleted) in deleted_repository::list(reader)? {
            let created_ms = deleted.repository.created_ms;
            blobs.add_held(&id, deleted_repository::contents(reader, &id, created_ms)?.blobs);
            repositories.push((id, created_ms));
        }
        Ok(Self {
            manifests,
            repositories,
            bytes: FreedSpace::of_trash(reader, blobs, Scope::Cluster)?.bytes,
        })
    }
}

/// Deletes all deleted images and repositories for good. The job `collection` then frees their room.
#[boxed]
pub async fn empty(control: &Control, actor: &Actor, query: TrashEmptying) -> Result<TrashContents> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let reader = control.metadata.read().await?;
    let WholeTrash { manifests, repositories, bytes } =
        tokio::task::block_in_place(move || WholeTrash::read(&reader))?;
    let contents =
        TrashContents { manifests: manifests.len() as u64, repositories: repositories.len() as u64, bytes };
    if query.dry_run {
        return Ok(contents);
    }
    let store = control.store.clone();
    // Continues if the client leaves.
    let emptying = async move {
        for batch in manifests.chunks(BATCH_SIZE) {
            try_join_all(batch.iter().map(|(id, digest)| drop_trashed(&store, id, digest))).await?;
        }
        for (id, created_ms) in &repositories {
            drop_deleted(&store, id, *created_ms).await?;
        }
        Ok(contents)
    };
    control.node.tasks.spawn(emptying).await.map_err(|_| UNEXPECTED_RESPONSE)?
}
