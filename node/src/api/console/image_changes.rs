//! Changes of images, and the pages that ask for confirmation.

use ::console::frame::Section;
use ::console::pages::{ChangeKind, ChangePage};
use ::console::render;
use axum::Json;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use node_core::telemetry::log::now_ms;
use proto::admin::image::ProtectionRequest;
use proto::admin::images::{ImageDeletion, UndoRequest};
use proto::admin::lifecycle::Restored;
use proto::admin::scan::ScanRequest;
use proto::digest::Digest;
use proto::name::Reference;

use super::form::Parameters;
use super::image_name::ImageName;
use super::images::details;
use super::reply;
use super::request::PageRequest;
use crate::api::admin::{AdminError, AdminResult, images, scans};

/// Returns the ECR action that a change needs.
pub(super) fn needed_action(kind: ChangeKind) -> &'static str {
    match kind {
        ChangeKind::Scan => "ecr:StartImageScan",
        ChangeKind::Protect | ChangeKind::Unprotect | ChangeKind::Delete => "ecr:BatchDeleteImage",
        ChangeKind::PutBack | ChangeKind::Restore => "ecr:PutImage",
    }
}

/// Shows what a change will do, and asks for confirmation.
pub(super) async fn confirm(
    request: &PageRequest,
    image: &ImageName,
    kind: ChangeKind,
) -> AdminResult<Response> {
    if !request.may_run(needed_action(kind), request.repository(&image.repository))? {
        return Err(AdminError::Denied);
    }
    let (frame, name) = (request.frame(Section::Repositories), image.to_string());
    let page = match kind {
        ChangeKind::Delete => {
            let planned = delete(request, &name, request.query.get("current"), true).await?;
            let may_read = request.may_run("ecr:BatchGetImage", request.repository(&image.repository))?;
            let details = if may_read { Some(details(request, &name).await?) } else { None };
            let last_pulled_ms = details.and_then(|details| details.image.last_pulled_ms);
            ChangePage::confirm_deletion(frame, &name, &planned, last_pulled_ms, now_ms())
        }
        ChangeKind::PutBack => {
            let to: Digest = request.query.get("to").parse().map_err(|_| {
                AdminError::Invalid(
                    "the address names no image to put back: open the history again".to_owned(),
                )
            })?;
            let current = current_digest(request, image).await?;
            ChangePage::confirm_move(frame, &name, &to.to_string(), &current)
        }
        _ => ChangePage::confirm_image_change(frame, &name, kind),
    };
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Returns the digest that a tag names now. Empty: the tag does not exist.
async fn current_digest(request: &PageRequest, image: &ImageName) -> AdminResult<String> {
    let Reference::Tag(tag) = &image.reference else {
        return Err(AdminError::Invalid("only a tag can be put back: use repository:tag".to_owned()));
    };
    let repository = RepositoryId { registry: request.registry.clone(), name: image.repository.clone() };
    let record = state::tag::tag(&request.state.admin.metadata.read().await?, &repository, tag)?;
    Ok(record.map(|record| record.digest.to_string()).unwrap_or_default())
}

/// Makes a change that the user has confirmed.
pub(super) async fn change(
    request: &PageRequest,
    image: &ImageName,
    kind: ChangeKind,
    form: &Parameters,
) -> AdminResult<Response> {
    let (frame, name) = (request.frame(Section::Repositories), image.to_string());
    let (registry, path) = (Some(request.registry.to_string()), format!("/repositories/{name}"));
    let page = match kind {
        ChangeKind::Scan => {
            let body = Json(ScanRequest { registry, image: name });
            let Json(_) =
                scans::start(request.admin_request(Method::POST, "/api/v1/scans")?, Ok(body)).await?;
            return Ok(reply::redirect(&frame.link(&path, &[("view", "findings")])));
        }
        ChangeKind::Protect | ChangeKind::Unprotect => {
            let days = (kind == ChangeKind::Unprotect).then_some(0);
            // The tag may have moved since the page showed the image.
            let target = match form.get("current") {
                "" => name,
                digest => format!("{}@{digest}", image.repository),
            };
            let body = Json(ProtectionRequest { registry, target, days });
            let Json(_) =
                images::protect(request.admin_request(Method::POST, "/api/v1/protection")?, Ok(body)).await?;
            return Ok(reply::redirect(&frame.link(&path, &[])));
        }
        ChangeKind::Delete => {
            let current = form.get("current");
            let planned = delete(request, &name, current, true).await?;
            if ChangePage::is_final(&planned) && form.get("typed").trim() != name {
                let text = format!("nothing was deleted: type {name} to confirm");
                return Err(AdminError::Invalid(text));
            }
            let deletion = delete(request, &name, current, false).await?;
            ChangePage::deleted(frame, &name, &deletion, now_ms())
        }
        ChangeKind::PutBack => {
            let (to, current) = (form.get("to").to_owned(), form.get("current").to_owned());
            let restored = undo(request, &name, Some((to, current.clone()))).await?;
            ChangePage::moved(frame, &name, &restored, &current)
        }
        ChangeKind::Restore => {
            let restored = undo(request, &name, None).await?;
            ChangePage::restored(frame, &name, &restored)
        }
    };
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Deletes an image. If `current` is not empty, the image must have this digest.
async fn delete(
    request: &PageRequest,
    image: &str,
    current: &str,
    dry_run: bool,
) -> AdminResult<ImageDeletion> {
    let registry = request.registry.to_string();
    let dry_run = if dry_run { "true" } else { "" };
    let parameters =
        [("registry", registry.as_str()), ("image", image), ("current", current), ("dry_run", dry_run)];
    let path = ::console::link::link("/api/v1/images", &parameters);
    Ok(images::deletion::delete(request.admin_request(Method::DELETE, &path)?).await?.0)
}

/// Restores a deleted image, or moves a tag. `digests` are the tag's new digest and its expected current one.
async fn undo(
    request: &PageRequest,
    image: &str,
    digests: Option<(String, String)>,
) -> AdminResult<Restored> {
    let (to, current) = digests.unzip();
    let body =
        UndoRequest { registry: Some(request.registry.to_string()), image: image.to_owned(), to, current };
    let admin = request.admin_request(Method::POST, "/api/v1/images/undo")?;
    Ok(images::history::undo(admin, Ok(Json(body))).await?.0)
}
