//! Changes of images, and the pages that ask for confirmation.

use ::console::frame::Section;
use ::console::pages::{ChangeKind, ChangePage};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::{Error, Result, images, scans};
use proto::admin::image::ProtectionRequest;
use proto::admin::images::{ImageDeletion, ImageDeletionQuery, UndoRequest};
use proto::admin::lifecycle::Restored;
use proto::admin::scan::ScanRequest;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::name::Reference;

use super::form::Parameters;
use super::image_name::ImageName;
use super::images::details;
use super::request::PageRequest;
use super::{image_copy, reply};

/// Returns the ECR action that a change needs.
fn needed_action(kind: ChangeKind) -> Ecr {
    match kind {
        ChangeKind::Scan => Ecr::StartImageScan,
        ChangeKind::Protect | ChangeKind::Unprotect | ChangeKind::Delete => Ecr::BatchDeleteImage,
        ChangeKind::PutBack | ChangeKind::Restore => Ecr::PutImage,
        // The target is not known yet.
        ChangeKind::Copy => Ecr::BatchGetImage,
    }
}

/// Shows what a change will do, and asks for confirmation.
pub(super) async fn confirm(request: &PageRequest, image: &ImageName, kind: ChangeKind) -> Result<Response> {
    let tag = match &image.reference {
        Reference::Tag(tag) => Some(tag),
        Reference::Digest(_) => None,
    };
    request.actor.require_in_advance(needed_action(kind), &request.repository(&image.repository), tag)?;
    let (frame, name) = (request.frame(Section::Repositories), image.to_string());
    let page = match kind {
        ChangeKind::Delete => {
            let planned = delete(request, &name, request.query.get("current"), true).await?;
            let may_read = request.actor.may(Ecr::BatchGetImage, &request.repository(&image.repository))?;
            let details = if may_read { Some(details(request, &name).await?) } else { None };
            let last_pulled_ms = details.and_then(|details| details.image.last_pulled_ms);
            ChangePage::confirm_deletion(frame, &name, &planned, last_pulled_ms, request.now_ms())
        }
        ChangeKind::PutBack => {
            let to: Digest = request.query.get("to").parse().map_err(|_| {
                Error::Invalid("the address names no image to put back: open the history again".to_owned())
            })?;
            let current = current_digest(request, image).await?;
            ChangePage::confirm_move(frame, &name, &to.to_string(), &current)
        }
        ChangeKind::Copy => return image_copy::ask(request, image).await,
        _ => ChangePage::confirm_image_change(frame, &name, kind),
    };
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Returns the digest that a tag names now. Empty: the tag does not exist.
async fn current_digest(request: &PageRequest, image: &ImageName) -> Result<String> {
    let Reference::Tag(tag) = &image.reference else {
        return Err(Error::Invalid("only a tag can be put back: use repository:tag".to_owned()));
    };
    let repository = request.repository(&image.repository);
    let current = images::history::current_image(request.control(), &request.actor, &repository, tag).await?;
    Ok(current.map(|digest| digest.to_string()).unwrap_or_default())
}

/// Makes a change that the user has confirmed.
pub(super) async fn change(
    request: &PageRequest,
    image: &ImageName,
    kind: ChangeKind,
    form: &Parameters,
) -> Result<Response> {
    let (frame, name) = (request.frame(Section::Repositories), image.to_string());
    let (registry, path) = (request.registry_name(), format!("/repositories/{name}"));
    let page = match kind {
        ChangeKind::Scan => {
            scans::start(request.control(), &request.actor, ScanRequest { registry, image: name }).await?;
            return Ok(reply::redirect(&frame.link(&path, &[("view", "findings")])));
        }
        ChangeKind::Protect | ChangeKind::Unprotect => {
            let days = (kind == ChangeKind::Unprotect).then_some(0);
            // The tag may have moved since the page showed the image.
            let target = match form.get("current") {
                "" => name,
                digest => format!("{}@{digest}", image.repository),
            };
            images::protect(request.control(), &request.actor, ProtectionRequest { registry, target, days })
                .await?;
            return Ok(reply::redirect(&frame.link(&path, &[])));
        }
        ChangeKind::Delete => {
            let current = form.get("current");
            let planned = delete(request, &name, current, true).await?;
            if ChangePage::is_final(&planned) && form.get("typed").trim() != name {
                let text = format!("nothing was deleted: type {name} to confirm");
                return Err(Error::Invalid(text));
            }
            let deletion = delete(request, &name, current, false).await?;
            ChangePage::deleted(frame, &name, &deletion, request.now_ms())
        }
        ChangeKind::PutBack => {
            let (to, current) = (form.get("to").to_owned(), form.get("current").to_owned());
            let restored = undo(request, &name, Some((to, current.clone()))).await?;
            ChangePage::moved(frame, &name, &restored, &current)
        }
        ChangeKind::Copy => return image_copy::copy(request, image, form).await,
        ChangeKind::Restore => {
            let restored = undo(request, &name, None).await?;
            ChangePage::restored(frame, &name, &restored)
        }
    };
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Deletes an image. If `current` is not empty, the image must have this digest.
pub(super) async fn delete(
    request: &PageRequest,
    image: &str,
    current: &str,
    dry_run: bool,
) -> Result<ImageDeletion> {
    let query = ImageDeletionQuery {
        registry: request.registry_name(),
        image: image.to_owned(),
        current: (!current.is_empty()).then(|| current.to_owned()),
        permanent: false,
        dry_run,
    };
    images::deletion::delete(request.control(), &request.actor, query).await
}

/// Restores a deleted image, or moves a tag. `digests` are the tag's new digest and its expected current one.
async fn undo(request: &PageRequest, image: &str, digests: Option<(String, String)>) -> Result<Restored> {
    let (to, current) = digests.unzip();
    let body = UndoRequest { registry: request.registry_name(), image: image.to_owned(), to, current };
    images::history::undo(request.control(), &request.actor, body).await
}
