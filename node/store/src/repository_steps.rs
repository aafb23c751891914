//! Proposes the commands that clear, delete or restore a repository. Each takes a part that fits into one log entry.

use cluster_core::command::{Author, Command, RepositoryCommand, RepositoryRefusal, Response};
use cluster_core::key::RepositoryId;
use cluster_core::state;
use macros::boxed;

use crate::Store;
use crate::error::{RefusableResult, RegistryError, Result};

/// Maximum number of images and links that one log entry deletes.
pub const BATCH_SIZE: u32 = 500;
/// Maximum number of tags that one log entry deletes, unless a single image has more.
const MAX_TAGS: usize = 10_000;

/// Proposes a command repeatedly until it has nothing left to do.
#[boxed]
pub async fn propose_until_done(
    store: &Store,
    mut command: RepositoryCommand,
    by: Option<&Author>,
) -> RefusableResult<(), RepositoryRefusal> {
    loop {
        if let RepositoryCommand::Clear { repository, limit } = &mut command {
            let reader = store.metadata().read().await?;
            let next = || state::removal::clear_limit(&reader, repository, BATCH_SIZE, MAX_TAGS);
            *limit = tokio::task::block_in_place(next)?;
        }
        let command = Command::Repository(Box::new(command.clone()));
        match store.metadata().propose(by.into_iter().fold(command, Command::with_author)).await? {
            Response::RepositoryCleared { is_done: false } => {}
            Response::RepositoryCleared { is_done: true } => return Ok(Ok(())),
            Response::RepositoryRefused(refusal) => return Ok(Err(refusal)),
            _ => return Err(RegistryError::Unexpected),
        }
    }
}

/// Deletes a repository in the trash for good, if it is there. `created_ms` is the time at which it was created.
#[boxed]
pub async fn drop_deleted(store: &Store, repository: &RepositoryId, created_ms: u64) -> Result<()> {
    let all = state::deleted_repository::of_name(&store.metadata().read().await?, repository)?;
    if all.iter().any(|deleted| deleted.repository.created_ms == created_ms) {
        let command = RepositoryCommand::DropDeleted { repository: repository.clone(), created_ms };
        _ = propose_until_done(store, command, None).await?;
    }
    Ok(())
}
