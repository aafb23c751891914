//! Moves images to the trash or archives them, for lifecycle rules and for users.

use proto::lifecycle::Action;

use super::super::records::{ApplyContext, StateResult};
use super::super::tag;
use super::last_use::last_use_ms;
use super::lookup::image;
use super::{delete, storage_class, trash};
use crate::command::image::DeleteOrArchive;
use crate::command::{ImageRefusal, Response};
use crate::format_level;
use crate::record::StorageClass;
use crate::view::ViewMut;

pub(in crate::state) fn delete_or_archive<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    change: DeleteOrArchive,
) -> StateResult<Response, V> {
    let DeleteOrArchive {
        repository: id,
        digest,
        tags,
        pushed_ms,
        activated_ms,
        last_pull_ms,
        idle_since_ms,
        action,
        only_tags,
    } = change;
    let Some(image) = image(view, &id, &digest)? else {
        return Ok(Response::ImageRefused(ImageRefusal::NotFound));
    };
    let state = image.state;
    let has_changed = (image.manifest.pushed_ms, state.activated_ms, state.last_pull_ms)
        != (pushed_ms, activated_ms, last_pull_ms);
    if has_changed || tag::tags_of_manifest(view, &id, &digest)? != tags {
        return Ok(Response::ImageRefused(ImageRefusal::Changed));
    }
    if let Some(idle_since_ms) = idle_since_ms
        && context.entry_level >= format_level::IMAGE_USE
        && last_use_ms(view, &id, &image)?.max(state.untagged_ms.unwrap_or(0)) > idle_since_ms
    {
        return Ok(Response::ImageRefused(ImageRefusal::Changed));
    }
    if !only_tags.is_empty() {
        for name in &only_tags {
            delete::delete_tag(view, context, &id, name, Some(digest))?;
        }
        return Ok(Response::Deleted);
    }
    match action {
        Action::Expire => {
            let trashed = trash::trash_record(view, context, &id, &digest, &image, tags)?;
            let response = delete::delete_image(view, context, &id, digest)?;
            if let (Response::ImagesDeleted(_), Some(trashed)) = (&response, trashed) {
                trash::put(view, &id, &digest, trashed)?;
            }
            Ok(response)
        }
        Action::Archive => storage_class::set(view, context, &id, &digest, StorageClass::Archived),
    }
}
