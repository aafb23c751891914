//! `/events`: who changed what.

use ::console::frame::Section;
use ::console::pages::{EventFilter, EventsPage, PAGE_SIZE};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::{Error, Result, events, images};
use proto::admin::event::EventInfo;
use proto::admin::images::ImageHistoryQuery;
use proto::name::RepositoryName;

use super::reply;
use super::request::PageRequest;

pub(super) async fn show(request: &PageRequest) -> Result<Response> {
    let (name, before) = (request.query.get("repository").trim(), request.query.get("before"));
    let before = match before {
        "" => None,
        text => Some(text.parse::<u64>().map_err(Error::invalid)?),
    };
    let (events, next) = if name.is_empty() {
        let page = events::newest(request.control(), &request.actor, &request.registry, before, PAGE_SIZE)?;
        (page.events, Some(page.next).filter(|next| *next > 0))
    } else {
        let name: RepositoryName = name.parse().map_err(Error::invalid)?;
        events_of_repository(request, &name, before).await?
    };
    let filter = EventFilter { repository: name.to_owned(), before };
    let page = EventsPage::new(request.frame(Section::Events), filter, &events, next, request.now_ms());
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Returns the changes of a repository, and the value of `before` for the next page.
async fn events_of_repository(
    request: &PageRequest,
    name: &RepositoryName,
    before: Option<u64>,
) -> Result<(Vec<EventInfo>, Option<u64>)> {
    let (registry, repository) = (request.registry_name(), name.to_string());
    let query = ImageHistoryQuery {
        registry,
        repository,
        tag: None,
        before,
        limit: Some(PAGE_SIZE),
        whole_images: true,
    };
    let history = images::history::show(request.control(), &request.actor, query).await?;
    Ok((history.changes.into_iter().map(|change| change.event).collect(), history.next))
}
