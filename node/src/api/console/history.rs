//! `/repositories/NAME?view=history`: moves of tags and deletions of images, with links to undo them.

use ::console::frame::Section;
use ::console::pages::{HistoryPage, PAGE_SIZE};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::{Error, Result, images};
use proto::admin::images::ImageHistoryQuery;
use proto::name::RepositoryName;

use super::reply;
use super::repositories::{about, permissions};
use super::request::PageRequest;

pub(super) async fn show(request: &PageRequest, name: &RepositoryName) -> Result<Response> {
    let (tag, before) = (request.query.get("tag").trim(), request.query.get("before"));
    let query = ImageHistoryQuery {
        registry: request.registry_name(),
        repository: name.to_string(),
        tag: request.query.text("tag"),
        before: request.query.text("before").map(|text| text.parse()).transpose().map_err(Error::invalid)?,
        limit: Some(PAGE_SIZE),
        whole_images: true,
    };
    let history = images::history::show(request.control(), &request.actor, query).await?;
    let permissions = permissions(request, name)?;
    let frame = request.frame(Section::Repositories);
    let page = HistoryPage::new(frame, name.as_str(), &history, (tag, before), permissions, request.now_ms());
    Ok(reply::html(
        StatusCode::OK,
        render(&page.described_by(&about(request, name).await.unwrap_or_default())),
    ))
}
