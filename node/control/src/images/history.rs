//! Lists the changes of a repository, the newest first, and reverts
//! them.

use auth::actor::Actor;
use cluster_core::command::Condition;
use cluster_core::key::RepositoryId;
use cluster_core::record::Change;
use cluster_core::state;
use cluster_core::state::history::HistoryPage;
use macros::boxed;
use proto::admin::images::{ImageChange, ImageHistory, ImageHistoryQuery, UndoRequest};
use proto::admin::lifecycle::{RestoreRequest, Restored};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::name::{Reference, Tag};

use super::trash::restore_image;
use crate::events::payload::to_event_info;
use crate::events::{visible_detail, whole_image_events};
use crate::names::{page_size, parse_image_reference};
use crate::{Control, Error, Result};

#[boxed]
pub async fn show(control: &Control, actor: &Actor, query: ImageHistoryQuery) -> Result<ImageHistory> {
    let repository = control.repository(query.registry.as_deref(), &query.repository)?;
    actor.require(Ecr::DescribeImages, &repository)?;
    let detail = visible_detail(actor, &repository)?;
    let tag: Option<Tag> = query.tag.map(|tag| tag.parse()).transpose().map_err(Error::invalid)?;
    let limit = page_size(query.limit)?;
    let reader = control.read().await?;
    let read_page = || {
        let HistoryPage { changes, next } = {
            let read = |before| state::history::changes(&reader, &repository, tag.as_ref(), before, limit);
            if query.whole_images {
                whole_image_events(&reader, query.before, limit, read)?
            } else {
                read(query.before)?
            }
        };
        // The history of a deleted repository is available as long as its events are kept.
        if changes.is_empty()
            && next.is_none()
            && state::repository::repository(&reader, &repository)?.is_none()
        {
            return Err(Error::NoRepository);
        }
        let mut changes_with_undo = Vec::with_capacity(changes.len());
        for (number, event) in changes {
            let restorable_until_ms = match &event.change {
                Change::ImageDeleted(digest) => {
                    let trashed = state::image::trashed(&reader, &repository, digest)?;
                    // Only the last deletion can be undone.
                    let trashed = trashed.filter(|trashed| trashed.deleted_ms == event.time_ms);
                    trashed.map(|trashed| trashed.until_ms)
                }
                _ => None,
            };
            changes_with_undo
                .push(ImageChange { event: to_event_info(number, event, detail), restorable_until_ms });
        }
        Ok(ImageHistory { changes: changes_with_undo, next })
    };
    tokio::task::block_in_place(read_page)
}

#[boxed]
pub async fn undo(control: &Control, actor: &Actor, request: UndoRequest) -> Result<Restored> {
    let (name, reference) = parse_image_reference(&request.image)?;
    let (digest, tag) = match reference {
        Reference::Digest(_) if request.to.is_some() || request.current.is_some() => {
            let text = "`to` and `current` belong to a tag: use repository:tag, or omit them";
            return Err(Error::invalid(text));
        }
        Reference::Digest(digest) => (Some(digest.to_string()), None),
        Reference::Tag(tag) => (request.to, Some(tag.to_string())),
    };
    let condition = match request.current.as_deref() {
        None => None,
        // The tag must not exist.
        Some("") => Some(Condition::IfNoneMatchAny),
        Some(text) => Some(Condition::IfMatch(vec![text.parse().map_err(Error::invalid)?])),
    };
    let restore = RestoreRequest { registry: request.registry, repository: name.to_owned(), digest, tag };
    restore_image(control, actor, restore, condition).await
}

/// Returns the image that a tag names now, for a caller that wants to move it back.
#[boxed]
pub async fn current_image(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    tag: &Tag,
) -> Result<Option<Digest>> {
    actor.require_in_advance(Ecr::PutImage, repository, Some(tag))?;
    Ok(state::tag::tag(&control.metadata.read().await?, repository, tag)?.map(|record| record.digest))
}

/// Like [`current_image`]. Also `None` if the tag is immutable.
#[boxed]
pub async fn replaceable_image(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    tag: &Tag,
) -> Result<Option<Digest>> {
    let current = current_image(control, actor, repository, tag).await?;
    Ok(current.xor(super::immutable_image(control, repository, tag).await?))
}
