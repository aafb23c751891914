//! `/teams` and `/teams/NAME`.

use ::console::frame::{Frame, Section};
use ::console::link::link;
use ::console::pages::{TeamPage, TeamsPage};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::Result;
use control::teams::{self, TeamQuery, TeamsQuery};
use node_core::telemetry::log::now_ms;
use proto::admin::teams::Team;
use proto::grant::GrantPattern;

use super::reply;
use super::request::PageRequest;

pub(super) async fn visible(request: &PageRequest) -> Result<Vec<Team>> {
    let query = TeamsQuery { registry: request.registry_name() };
    Ok(teams::list(request.control(), &request.actor, query).await?.teams)
}

pub(super) async fn list(request: &PageRequest) -> Result<Response> {
    // Teams are those of the user's account, whose repositories are in another registry.
    if let Some(account) =
        request.actor.caller().account().filter(|account| **account != request.registry.account)
    {
        return Ok(reply::redirect(&link(
            "/teams",
            &[("registry", &format!("{account}/{}", request.registry.region))],
        )));
    }
    let page = TeamsPage::new(request.frame(Section::Teams), &visible(request).await?);
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) async fn show(request: &PageRequest, team: &GrantPattern) -> Result<Response> {
    let query = TeamQuery { registry: request.registry_name(), team: team.clone() };
    let details = teams::show(request.control(), &request.actor, query).await?;
    let example = details.team.name.as_str().replace('*', "app").parse().ok();
    let example_repository = example.map(|name| request.if_pushable(&name)).transpose()?.flatten();
    let frame = Frame { example_repository, ..request.frame(Section::Teams) };
    let topics: Vec<_> = request.open_topics().collect();
    Ok(reply::html(
        StatusCode::OK,
        render(&TeamPage::new(frame, &details, &topics, &request.address, now_ms())),
    ))
}
