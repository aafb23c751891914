//! `/repositories` and `/repositories/NAME`.

use ::console::frame::{Frame, Section};
use ::console::pages::settings::Topic;
use ::console::pages::{
    ImageFilter, PAGE_SIZE, RepositoriesPage, RepositoryFilter, RepositoryListRights, RepositoryPage,
    RepositoryPermissions,
};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::Action;
use control::{Error, Result, images, repositories};
use proto::admin::images::{AboutImage, ImageListQuery, ImageOrder};
use proto::admin::repositories::RepositoryListQuery;
use proto::ecr::OperationName as Ecr;
use proto::name::RepositoryName;

use super::images::details;
use super::request::PageRequest;
use super::{reply, teams};

pub(super) async fn list(request: &PageRequest) -> Result<Response> {
    let query = &request.query;
    if !query.get("name").is_empty() {
        return open_by_name(request);
    }
    let filter = RepositoryFilter {
        text: query.get("q").to_owned(),
        is_anywhere: query.get("match") != "start",
        after: query.get("after").to_owned(),
    };
    let text = (!filter.text.is_empty()).then(|| filter.text.clone());
    let (prefix, contains) = if filter.is_anywhere { (None, text) } else { (text, None) };
    let (registry, after, limit) = (request.registry_name(), query.text("after"), Some(PAGE_SIZE));
    let query = RepositoryListQuery { registry, prefix, contains, after, limit };
    let list = repositories::list(request.control(), &request.actor, query).await?;
    let teams = if request.may_open(Topic::Members)? {
        teams::visible(request).await.unwrap_or_default()
    } else {
        Vec::new()
    };
    let rights = RepositoryListRights {
        teams: teams.into_iter().map(|team| team.name).collect(),
        can_create: request.may_change(Ecr::CreateRepository, &request.registry)?,
        can_see_usage: request.actor.may_on_cluster(Action::ReadMetrics)?,
    };
    let frame = request.with_example(request.frame(Section::Repositories))?;
    let page = RepositoriesPage::new(frame, &list, filter, rights, &request.address, request.now_ms());
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Opens the repository in the parameter `name`.
fn open_by_name(request: &PageRequest) -> Result<Response> {
    let name: RepositoryName = request.query.get("name").trim().parse().map_err(Error::invalid)?;
    let frame = request.frame(Section::Repositories);
    Ok(reply::redirect(&frame.link(&format!("/repositories/{name}"), &[])))
}

pub(super) async fn show(request: &PageRequest, name: &RepositoryName) -> Result<Response> {
    let query = &request.query;
    let filter = ImageFilter {
        tag_prefix: query.get("q").to_owned(),
        order: if query.get("order") == "name" { ImageOrder::Name } else { ImageOrder::Newest },
        shows_untagged: query.get("show") == "all",
        after: query.get("after").to_owned(),
    };
    let query = ImageListQuery {
        registry: request.registry_name(),
        repository: name.to_string(),
        tag_prefix: (!filter.tag_prefix.is_empty()).then(|| filter.tag_prefix.clone()),
        tagged: (!filter.shows_untagged).then_some(true),
        parts: false,
        order: filter.order,
        after: query.text("after"),
        limit: Some(PAGE_SIZE),
    };
    let images = images::list::list(request.control(), &request.actor, query).await?;
    let repository = repositories::describe(request.control(), &request.actor, &request.repository(name))?;
    let frame =
        Frame { example_repository: request.if_pushable(name)?, ..request.frame(Section::Repositories) };
    let permissions = permissions(request, name)?;
    let about = about(request, name).await;
    let page = RepositoryPage::new(
        frame,
        &repository,
        &images,
        &filter,
        permissions,
        &request.address,
        request.now_ms(),
    );
    Ok(reply::html(StatusCode::OK, render(&page.described_by(&about.unwrap_or_default()))))
}

pub(super) fn permissions(request: &PageRequest, name: &RepositoryName) -> Result<RepositoryPermissions> {
    let repository = &request.repository(name);
    Ok(RepositoryPermissions {
        may_delete: request.may_change(Ecr::BatchDeleteImage, repository)?,
        may_configure: request.may_change(Ecr::PutLifecyclePolicy, repository)?
            && request.may_open(Topic::Retention)?,
        may_pull: request.actor.may(Ecr::BatchGetImage, repository)?,
        may_push: request.may_change(Ecr::PutImage, repository)?,
    })
}

/// A repository has the description of its newest image with a tag.
pub(super) async fn about(request: &PageRequest, name: &RepositoryName) -> Option<AboutImage> {
    let query = ImageListQuery {
        registry: request.registry_name(),
        repository: name.to_string(),
        tagged: Some(true),
        limit: Some(1),
        ..ImageListQuery::default()
    };
    let newest = images::list::list(request.control(), &request.actor, query).await.ok()?.images.pop()?;
    let tag = newest.tags.first()?;
    // The user has not asked for this image, so the audit log must get no denial.
    request
        .actor
        .may_with_tag(Ecr::BatchGetImage, &request.repository(name), tag.parse().ok()?)
        .ok()?
        .then_some(())?;
    Some(details(request, &format!("{name}:{tag}")).await.ok()?.about)
}
