//! Archives images and makes them active again. Archived images cannot be pulled.

use proto::digest::Digest;

use super::super::records::{ApplyContext, StateResult};
use super::count;
use super::lookup::{Image, image, put_state};
use crate::command::{ImageRefusal, Response};
use crate::key::RepositoryId;
use crate::record::{ImageState, StorageClass};
use crate::view::ViewMut;

pub(in crate::state) fn activate<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Response, V> {
    let Some(image) = image(view, id, digest)? else {
        return Ok(Response::ImageRefused(ImageRefusal::NotFound));
    };
    if image.state.class == StorageClass::Archived {
        change(view, context, id, digest, &image, StorageClass::Active)?;
    }
    Ok(Response::ImageChanged)
}

pub(in crate::state) fn change<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
    image: &Image,
    target: StorageClass,
) -> StateResult<(), V> {
    let now = Some(context.now_ms);
    let state = match target {
        StorageClass::Active => {
            ImageState { class: target, activated_ms: now, copied_push_ms: None, ..image.state }
        }
        StorageClass::Archived => ImageState { class: target, archived_ms: now, ..image.state },
    };
    count::change_and_count(view, id, digest, &image.manifest, |view| {
        put_state(view, context, id, digest, &image.manifest, state);
        Ok(())
    })
}
