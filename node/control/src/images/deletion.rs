//! Deletes a tag or an image. Reports the space that this frees, and when.

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::Author;
use cluster_core::command::removal::Removal;
use cluster_core::key::RepositoryId;
use cluster_core::record::Cause;
use cluster_core::state;
use cluster_core::state::image::KeepReason;
use macros::boxed;
use proto::admin::images::{ImageDeletion as Report, ImageDeletionQuery};
use proto::admin::repositories::FreedSpace as FreedSpaceReport;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::name::{Reference, Tag};
use store::image_deletion::{DeletionRefusal, ImageDeletion, drop_deleted};
use store::removal::drop_trashed;

use super::trashed;
use crate::names::{parse_image_reference, tag_names};
use crate::storage::freed_space::{FreedSpace, Scope};
use crate::{Control, Error, Result};

/// Maximum attempts. A deletion starts again if the tags of the image change meanwhile.
const MAX_ATTEMPTS: usize = 5;

#[boxed]
pub async fn delete(control: &Control, actor: &Actor, query: ImageDeletionQuery) -> Result<Report> {
    let (name, reference) = parse_image_reference(&query.image)?;
    let repository = control.repository(query.registry.as_deref(), name)?;
    let current = query.current.as_deref().map(str::parse::<Digest>).transpose().map_err(Error::invalid)?;
    let action = Ecr::BatchDeleteImage;
    // The audit log gets its entries below, when all tags are known.
    let tags = match &reference {
        Reference::Tag(tag) => vec![tag.clone()],
        Reference::Digest(digest) => {
            state::tag::tags_of_manifest(&control.metadata.read_local()?, &repository, digest)?
        }
    };
    actor.require_in_advance(action, &repository, tags.first())?;
    let authorize = |tags: &[Tag]| {
        if query.dry_run {
            return tags.iter().try_for_each(|tag| actor.require_in_advance(action, &repository, Some(tag)));
        }
        actor.require_on_image(action, &repository, tags)
    };
    let scope = if actor.may_on_cluster(Action::ReadMetrics)? { Scope::Cluster } else { Scope::Repository };
    let author = actor.author();
    for _ in 0..MAX_ATTEMPTS {
        let reader = control.metadata.read().await?;
        let planned = tokio::task::block_in_place(|| {
            ImageDeletion::plan(&reader, &repository, &reference, Cause::User, Removal::Trash)
        })?;
        let planned = match (planned, &reference) {
            (Err(DeletionRefusal::NotFound), Reference::Digest(digest)) if query.permanent => {
                drop(reader);
                let tags = trashed::tags_in_trash(&control.store, &repository, digest).await?;
                authorize(&tags)?;
                return empty_trash(control, &repository, *digest, scope, &query).await;
            }
            (planned, _) => planned.map_err(|refusal| deletion_error(control, &repository, refusal))?,
        };
        authorize(&planned.all_tags())?;
        if current.is_some_and(|current| current != planned.digest) {
            let now = planned.digest;
            return Err(Error::Conflict(format!("the tag names {now} now: nothing was deleted")));
        }
        if query.permanent && !planned.is_of_tag() {
            refuse_part_of_trash(control, &reader, &repository, &planned.digest)?;
        }
        // Computed before the deletion, because the manifests list the needed blobs.
        let freed = FreedSpace::of_images(&reader, &repository, planned.manifests(), scope)?;
        if query.dry_run {
            return report(&reader, &repository, &planned, freed, query.permanent);
        }
        drop(reader);
        control.refuse_on_edge()?;
        let deleted = delete_planned(control, planned, query.permanent, &author).await?;
        if let Some(deleted) = deleted {
            let reader = control.metadata.read().await?;
            return report(&reader, &repository, &deleted, freed, query.permanent);
        }
    }
    Err(Error::conflict("the image was changed too often meanwhile: try again"))
}

/// An index in the trash must come back whole.
fn refuse_part_of_trash(
    control: &Control,
    reader: &StateReader,
    repository: &RepositoryId,
    image: &Digest,
) -> Result<()> {
    let index = tokio::task::block_in_place(|| state::image::trashed_index_of(reader, repository, image))?;
    index.map_or(Ok(()), |index| {
        Err(deletion_error(control, repository, DeletionRefusal::Kept(KeepReason::InIndex(index))))
    })
}

/// Executes a plan to its end, even if the client has gone: half of a deletion would leave images without tags.
pub(super) async fn delete_planned(
    control: &Control,
    planned: ImageDeletion,
    is_permanent: bool,
    by: &Author,
) -> Result<Option<ImageDeletion>> {
    let (store, by) = (control.store.clone(), by.clone());
    let deletion = async move {
        let deleted = store::image_deletion::delete_planned(&store, planned, &by).await?.ok();
        if let Some(deleted) = deleted.as_ref().filter(|_| is_permanent) {
            drop_deleted(&store, deleted).await?;
        }
        Ok(deleted)
    };
    let deleted = control.node.tasks.spawn(deletion).await;
    deleted.map_err(|_| Error::Unavailable("the deletion was interrupted: try again"))?
}

fn report(
    reader: &StateReader,
    repository: &RepositoryId,
    deletion: &ImageDeletion,
    freed: FreedSpace,
    is_permanent: bool,
) -> Result<Report> {
    let now_ms = state::log_time(reader)?;
    let in_trash = !deletion.is_of_tag() && !is_permanent;
    let restorable_until_ms = state::image::trash_end_ms(reader, repository, now_ms)?.filter(|_| in_trash);
    let unused_from_ms = restorable_until_ms.unwrap_or(now_ms);
    Ok(Report {
        repository: repository.name.to_string(),
        digest: deletion.digest.to_string(),
        removed_tags: tag_names(&deletion.removed_tags),
        remaining_tags: tag_names(&deletion.remaining_tags),
        deleted: deletion.manifests().map(|digest| digest.to_string()).collect(),
        was_reserved: deletion.is_of_reserved_tag(),
        restorable_until_ms,
        freed: FreedSpaceReport { bytes: freed.bytes, by_ms: freed.freed_by_ms(unused_from_ms) },
    })
}

/// Permanently deletes an image that is already in the trash.
async fn empty_trash(
    control: &Control,
    repository: &RepositoryId,
    digest: Digest,
    scope: Scope,
    query: &ImageDeletionQuery,
) -> Result<Report> {
    let (deleted, freed) = trashed::plan_emptying_trash(&control.store, repository, &digest, scope)
        .await?
        .map_err(|refusal| deletion_error(control, repository, refusal))?;
    if !query.dry_run {
        control.refuse_on_edge()?;
        for image in &deleted {
            drop_trashed(&control.store, repository, image).await?;
        }
    }
    let reader = control.metadata.read().await?;
    let by_ms = freed.freed_by_ms(state::log_time(&reader)?);
    Ok(Report {
        repository: repository.name.to_string(),
        digest: digest.to_string(),
        removed_tags: Vec::new(),
        remaining_tags: Vec::new(),
        deleted: deleted.iter().map(ToString::to_string).collect(),
        restorable_until_ms: None,
        was_reserved: false,
        freed: FreedSpaceReport { bytes: freed.bytes, by_ms },
    })
}

fn deletion_error(control: &Control, repository: &RepositoryId, refusal: DeletionRefusal) -> Error {
    // Returns the tags of an index, and whether it is in the trash.
    let find = |index: &Digest| -> Result<(Vec<Tag>, bool)> {
        let reader = control.metadata.read_local()?;
        Ok(match state::image::trashed(&reader, repository, index)? {
            Some(record) => (record.tags, true),
            None => (state::tag::tags_of_manifest(&reader, repository, index)?, false),
        })
    };
    match refusal {
        DeletionRefusal::NotFound => Error::NoImage,
        DeletionRefusal::Kept(KeepReason::Protected) => Error::conflict(
            "the image is protected from deletion: end the protection with `shoal image unprotect`",
        ),
        DeletionRefusal::Kept(KeepReason::InIndex(index)) => {
            let (tags, is_trashed) = find(&index).unwrap_or_default();
            let name = match &tags[..] {
                [] => index.to_string(),
                tags => format!("{index} ({})", tag_names(tags).join(", ")),
            };
            let remedy = if is_trashed {
                " in the trash: first delete the index by its digest, with --permanent"
            } else {
                ": delete the index instead"
            };
            Error::Conflict(format!("the image is part of the index {name}{remedy}"))
        }
        DeletionRefusal::Kept(reason) => Error::Conflict(format!("the image stays: {reason}")),
    }
}
