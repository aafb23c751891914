//! `/teams` and `/teams/NAME`.

use ::console::frame::{Frame, Section};
use ::console::link::link;
use ::console::pages::{TeamPage, TeamsPage};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::Result;
use control::teams::{self, TeamQuery, TeamsQuery};
use proto::admin::teams::Team;
use proto::grant::GrantPattern;

use super::reply;
use super::request::PageRequest;

pub(super) async fn visible(request: &PageRequest) -> Result<Vec<Team>> {
    let query = TeamsQuery { registry: request.registry_name() };
    Ok(teams::list(request.control(), &request.actor, query).await?.teams)
}

/// Teams are those of the user's account. Leads to `path` in a registry of that account, unless the page is of one.
fn to_own_registry(request: &PageRequest, path: &str) -> Option<Response> {
    let account = request.actor.caller().account().filter(|account| **account != request.registry.account)?;
    Some(reply::redirect(&link(path, &[("registry", &format!("{account}/{}", request.registry.region))])))
}

pub(super) async fn list(request: &PageRequest) -> Result<Response> {
    if let Some(redirect) = to_own_registry(request, "/teams") {
        return Ok(redirect);
    }
    let page = TeamsPage::new(request.frame(Section::Teams), &visible(request).await?);
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) async fn show(request: &PageRequest, team: &GrantPattern) -> Result<Response> {
    if let Some(redirect) = to_own_registry(request, &format!("/teams/{team}")) {
        return Ok(redirect);
    }
    let query = TeamQuery { registry: request.registry_name(), team: team.clone() };
    let details = teams::show(request.control(), &request.actor, query).await?;
    let example = details.team.name.as_str().replace('*', "app").parse().ok();
    let example_repository = example.map(|name| request.if_pushable(&name)).transpose()?.flatten();
    let frame = Frame { example_repository, ..request.frame(Section::Teams) };
    let topics: Vec<_> = request.open_topics().collect();
    Ok(reply::html(
        StatusCode::OK,
        render(&TeamPage::new(frame, &details, &topics, &request.address, request.now_ms())),
    ))
}
