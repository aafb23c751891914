//! `/repositories` and `/repositories/NAME`.

use ::console::frame::Section;
use ::console::pages::{
    ImageFilter, PAGE_SIZE, RepositoriesPage, RepositoryByNamePage, RepositoryFilter, RepositoryListRights,
    RepositoryPage,
};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::Resource;
use node_core::api::observe::Refusal;
use node_core::telemetry::log::now_ms;
use proto::admin::images::ImageOrder;
use proto::name::RepositoryName;

use super::reply;
use super::request::PageRequest;
use super::route::Route;
use crate::api::admin::{AdminError, AdminResult, images, repositories};

pub(super) async fn list(request: &PageRequest) -> AdminResult<Response> {
    let query = &request.query;
    if !query.get("name").is_empty() {
        return open_by_name(request);
    }
    let filter = RepositoryFilter {
        text: query.get("q").to_owned(),
        is_anywhere: query.get("match") == "anywhere",
        after: query.get("after").to_owned(),
    };
    let (registry, limit) = (request.registry.to_string(), PAGE_SIZE.to_string());
    let parameters = [
        ("registry", registry.as_str()),
        (if filter.is_anywhere { "contains" } else { "prefix" }, filter.text.as_str()),
        ("after", filter.after.as_str()),
        ("limit", limit.as_str()),
    ];
    let list = match repositories::list(request.get("/api/v1/repositories", &parameters)?).await {
        Ok(list) => list.0,
        Err(AdminError::Denied) => return Ok(ask_for_name(request)),
        Err(error) => return Err(error),
    };
    let rights = RepositoryListRights {
        can_create: request
            .may_change("ecr:CreateRepository", Resource::Registry(request.registry.clone()))?,
        can_see_usage: request.may_run("shoal:ReadMetrics", request.cluster())?,
    };
    let frame = request.frame(Section::Repositories);
    let page = RepositoriesPage::new(frame, &list, filter, rights, &request.address, now_ms());
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Opens the repository in the parameter `name`.
fn open_by_name(request: &PageRequest) -> AdminResult<Response> {
    let name: RepositoryName = request.query.get("name").trim().parse().map_err(AdminError::invalid)?;
    let frame = request.frame(Section::Repositories);
    Ok(reply::redirect(&frame.link(&format!("/repositories/{name}"), &[])))
}

/// Lets a user who may not list repositories open one by its name.
fn ask_for_name(request: &PageRequest) -> Response {
    let caller = &request.session.identity().caller;
    let needed = Route::Repositories.needed_permission(&request.registry, caller);
    let page = RepositoryByNamePage {
        frame: request.frame(Section::Repositories),
        name: request.query.get("q").to_owned(),
        needed: needed.action.to_owned(),
        command: needed.policy_test(caller),
    };
    let mut response = reply::html(StatusCode::FORBIDDEN, render(&page));
    let reason = format!("listing repositories needs the right {}", needed.action).into();
    response.extensions_mut().insert(Refusal { code: "Forbidden", reason, remedy: Some(Refusal::GRANT) });
    response
}

pub(super) async fn show(request: &PageRequest, name: &RepositoryName) -> AdminResult<Response> {
    let query = &request.query;
    let filter = ImageFilter {
        tag_prefix: query.get("q").to_owned(),
        order: if query.get("order") == "name" { ImageOrder::Name } else { ImageOrder::Newest },
        shows_untagged: query.get("show") == "all",
        after: query.get("after").to_owned(),
    };
    let (registry, limit) = (request.registry.to_string(), PAGE_SIZE.to_string());
    let parameters = [
        ("registry", registry.as_str()),
        ("repository", name.as_str()),
        ("tag_prefix", filter.tag_prefix.as_str()),
        ("tagged", if filter.shows_untagged { "" } else { "true" }),
        ("order", if filter.order == ImageOrder::Name { "name" } else { "newest" }),
        ("after", filter.after.as_str()),
        ("limit", limit.as_str()),
    ];
    // The images are listed first, because that handler checks the user's rights.
    let images = images::list::list(request.get("/api/v1/images", &parameters)?).await?.0;
    let repository = repositories::describe(&request.state.admin, &request.registry, name)?;
    let frame = request.frame(Section::Repositories);
    let page = RepositoryPage::new(frame, &repository, &images, &filter, &request.address, now_ms());
    Ok(reply::html(StatusCode::OK, render(&page)))
}
