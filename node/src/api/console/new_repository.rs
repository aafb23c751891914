//! `/new-repository`: the form that creates a repository.

use crate::api::status_code::status_code;
use ::console::frame::Section;
use ::console::pages::NewRepositoryPage;
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::repositories;
use control::{Error, Result};
use proto::admin::repositories::NewRepository;
use proto::name::RepositoryName;
use proto::settings::TagMutability;

use super::form::Parameters;
use super::reply;
use super::request::PageRequest;

pub(super) fn show(request: &PageRequest) -> Response {
    let page = NewRepositoryPage {
        frame: request.frame(Section::Repositories),
        name: request.query.get("name").to_owned(),
        is_immutable: false,
        problem: None,
    };
    reply::html(StatusCode::OK, render(&page))
}

/// Creates the repository and opens its page.
pub(super) async fn create(request: &PageRequest, form: &Parameters) -> Result<Response> {
    let (name, is_immutable) = (form.get("name").trim(), form.get("tags") == "immutable");
    let error = match name.parse::<RepositoryName>() {
        Err(error) => Error::invalid(error),
        Ok(name) => match create_repository(request, &name, is_immutable).await {
            Ok(()) => {
                let frame = request.frame(Section::Repositories);
                return Ok(reply::redirect(&frame.link(&format!("/repositories/{name}"), &[])));
            }
            Err(error @ Error::Denied(_)) => return Err(error),
            Err(error) => error,
        },
    };
    let (status, problem) = (status_code(&error), error.to_string());
    let frame = request.frame(Section::Repositories);
    let page = NewRepositoryPage { frame, name: name.to_owned(), is_immutable, problem: Some(problem) };
    Ok(reply::html(status, render(&page)))
}

async fn create_repository(request: &PageRequest, name: &RepositoryName, is_immutable: bool) -> Result<()> {
    let repository = NewRepository {
        registry: request.registry_name(),
        name: name.to_string(),
        tag_mutability: if is_immutable { TagMutability::Immutable } else { TagMutability::Mutable },
    };
    repositories::create(request.control(), &request.actor, repository).await.map(drop)
}
