//! Moves repositories to the trash, in steps that are small enough for one log entry each.

use cluster_core::command::{Author, RepositoryCommand, RepositoryRefusal};
use cluster_core::key::RepositoryId;
use cluster_core::state;
use store::delete::wait_until_applied;
use store::repository_steps::{BATCH_SIZE, propose_until_done};
use store::{RefusableResult, Store};

/// Maximum number of attempts. The deletion starts again if a client pushes to the repository meanwhile.
const MAX_ATTEMPTS: usize = 5;

/// Action to take if the repository still has images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfNotEmpty {
    Refuse,
    /// Delete the images before the repository. A crash leaves a repository with fewer images.
    DeleteImages,
}

pub(crate) async fn delete_repository(
    store: &Store,
    repository: &RepositoryId,
    if_not_empty: IfNotEmpty,
    by: &Author,
) -> RefusableResult<(), RepositoryRefusal> {
    if if_not_empty == IfNotEmpty::DeleteImages {
        // Checked before the first deletion, so that all images stay if one of them is protected.
        let reader = store.metadata().read().await?;
        let has_protected = || state::image::has_protected(&reader, repository, state::log_time(&reader)?);
        if tokio::task::block_in_place(has_protected)? {
            return Ok(Err(RepositoryRefusal::Protected));
        }
    }
    for _ in 0..MAX_ATTEMPTS {
        if if_not_empty == IfNotEmpty::DeleteImages {
            let clear = RepositoryCommand::Clear { repository: repository.clone(), limit: BATCH_SIZE };
            if let Err(refusal) = propose_until_done(store, clear, Some(by)).await? {
                return Ok(Err(refusal));
            }
        }
        let delete = RepositoryCommand::Delete { repository: repository.clone(), limit: BATCH_SIZE };
        match propose_until_done(store, delete, Some(by)).await? {
            Err(RepositoryRefusal::NotEmpty) if if_not_empty == IfNotEmpty::DeleteImages => {}
            Err(refusal) => return Ok(Err(refusal)),
            Ok(()) => {
                wait_until_applied(store).await;
                return Ok(Ok(()));
            }
        }
    }
    Ok(Err(RepositoryRefusal::NotEmpty))
}
