//! Restores a deleted repository from the trash, or deletes it for good.
//!
//! Its name may belong to another team by now. So this is for administrators: those who may set the registry's policy, and
//! so could give themselves access to any repository.

use auth::actor::Actor;
use cluster_core::command::{RepositoryCommand, RepositoryRefusal};
use cluster_core::key::RepositoryId;
use cluster_core::record::{DeletedRepository, RepositoryDocument};
use cluster_core::state::{self, deleted_repository};
use macros::boxed;
use proto::admin::repositories::{RepositoryRestored, RepositoryUndo};
use proto::ecr::OperationName as Ecr;
use store::repository_steps::{drop_deleted, propose_until_done};

use super::own_settings;
use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Error, Result};

const NOT_FOUND: Error = Error::NotFound(
    "the trash has no repository of this name: it was never deleted, or for good. `shoal backup restore-repository` \
     brings one back from a backup",
);

/// Restores the last deleted repository of a name. If the name is in use, that repository gets the images, and keeps its
/// settings and its tags. A repeated call continues an interrupted one.
#[boxed]
pub async fn undo(control: &Control, actor: &Actor, request: RepositoryUndo) -> Result<RepositoryRestored> {
    let id = control.repository(request.registry.as_deref(), &request.name)?;
    actor.require(Ecr::PutRegistryPolicy, &id.registry)?;
    control.refuse_on_edge()?;
    let reader = control.metadata.read().await?;
    let is_meant = |deleted: &DeletedRepository| request.deleted_ms.is_none_or(|ms| ms == deleted.deleted_ms);
    let deleted = deleted_repository::of_name(&reader, &id)?.into_iter().rfind(is_meant).ok_or(NOT_FOUND)?;
    let created_ms = deleted.repository.created_ms;
    let contents = tokio::task::block_in_place(|| deleted_repository::contents(&reader, &id, created_ms))?;
    let mut taken_tags = Vec::new();
    for (tag, digest) in &contents.tags {
        let is_taken = state::tag::tag(&reader, &id, tag)?.is_some_and(|present| present.digest != *digest);
        taken_tags.extend(is_taken.then(|| tag.to_string()));
    }
    drop(reader);
    let own = deleted.repository.own_settings(deleted.policy.clone(), deleted.lifecycle_policy.clone());
    let is_new = own_settings::check(control, actor, &id, &own).await?;
    let restored = RepositoryRestored {
        name: id.name.to_string(),
        deleted_ms: deleted.deleted_ms,
        manifests: contents.manifests,
        is_new,
        taken_tags,
    };
    if !request.dry_run {
        let (control, actor) = (control.clone(), actor.clone());
        let tasks = control.node.tasks.clone();
        // Continues if the client leaves.
        let restoring = async move {
            if is_new {
                own_settings::create(
                    &control,
                    &actor,
                    &id,
                    &own,
                    deleted.repository.settings.encryption.clone(),
                )
                .await?;
                restore_documents(&control, &actor, &id, deleted).await?;
            }
            let command = RepositoryCommand::RestoreDeleted { repository: id.clone(), created_ms };
            let done = propose_until_done(&control.store, command, Some(&actor.author())).await?;
            done.map_err(|refusal| control.repository_error(&id, refusal))
        };
        tasks.spawn(restoring).await.map_err(|_| UNEXPECTED_RESPONSE)??;
    }
    Ok(restored)
}

/// Sets the description, and removes a lifecycle policy that only a pattern or a template has given the new repository.
async fn restore_documents(
    control: &Control,
    actor: &Actor,
    id: &RepositoryId,
    deleted: DeletedRepository,
) -> Result<()> {
    if let Some(text) = deleted.catalog_data {
        let command = RepositoryCommand::SetDocument {
            repository: id.clone(),
            kind: RepositoryDocument::CatalogData,
            text,
        };
        control.change_repository(actor, id, command).await?;
    }
    if deleted.lifecycle_policy.is_some() {
        return Ok(());
    }
    let command = RepositoryCommand::DeleteDocument {
        repository: id.clone(),
        kind: RepositoryDocument::LifecyclePolicy,
    };
    match control.change_repository(actor, id, command).await {
        Err(Error::Repository { refusal: RepositoryRefusal::DocumentNotFound, .. }) => Ok(()),
        deleted => deleted.map(drop),
    }
}

/// Deletes the deleted repositories of a name for good.
pub(super) async fn drop_all(
    control: &Control,
    actor: &Actor,
    id: &RepositoryId,
    dry_run: bool,
) -> Result<()> {
    let all = deleted_repository::of_name(&control.metadata.read().await?, id)?;
    if all.is_empty() {
        return Err(Error::NoRepository);
    }
    actor.require(Ecr::PutRegistryPolicy, &id.registry)?;
    control.refuse_on_edge()?;
    for deleted in all.iter().filter(|_| !dry_run) {
        drop_deleted(&control.store, id, deleted.repository.created_ms).await?;
    }
    Ok(())
}
