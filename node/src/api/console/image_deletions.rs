//! Deletes the images that the user has selected in a repository.

use ::console::frame::Section;
use ::console::pages::{ChangePage, PAGE_SIZE};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::{Error, Result};
use proto::admin::images::ImageDeletion;
use proto::digest::Digest;
use proto::name::RepositoryName;

use super::form::Parameters;
use super::request::PageRequest;
use super::{image_changes, reply};

/// Returns what the deletion of each selected image would do. Fails if one of them cannot be deleted.
async fn plan(
    request: &PageRequest,
    repository: &RepositoryName,
    selection: &Parameters,
) -> Result<Vec<ImageDeletion>> {
    if !(1..=PAGE_SIZE).contains(&selection.all("image").len()) {
        return Err(Error::Invalid(format!("select 1 to {PAGE_SIZE} images in the list")));
    }
    let mut planned = Vec::new();
    for digest in selection.all("image") {
        let digest: Digest = digest.parse().map_err(Error::invalid)?;
        planned.push(image_changes::delete(request, &format!("{repository}@{digest}"), "", true).await?);
    }
    Ok(planned)
}

pub(super) async fn confirm(request: &PageRequest, repository: &RepositoryName) -> Result<Response> {
    let planned = plan(request, repository, &request.query).await?;
    let page =
        ChangePage::confirm_deletions(request.frame(Section::Repositories), repository.as_str(), &planned);
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) async fn delete(
    request: &PageRequest,
    repository: &RepositoryName,
    form: &Parameters,
) -> Result<Response> {
    let planned = plan(request, repository, form).await?;
    if planned.iter().any(ChangePage::is_final) && form.get("typed").trim() != repository.as_str() {
        return Err(Error::Invalid(format!("nothing was deleted: type {repository} to confirm")));
    }
    let (mut deleted, mut failures) = (Vec::new(), Vec::new());
    for ImageDeletion { digest, .. } in planned {
        match image_changes::delete(request, &format!("{repository}@{digest}"), "", false).await {
            Ok(deletion) => deleted.push(deletion),
            Err(error) => failures.push((digest, error.to_string())),
        }
    }
    let page = ChangePage::deletions_done(
        request.frame(Section::Repositories),
        repository.as_str(),
        &deleted,
        &failures,
    );
    Ok(reply::html(if failures.is_empty() { StatusCode::OK } else { StatusCode::CONFLICT }, render(&page)))
}
