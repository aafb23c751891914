//! `/edges` and `/rollouts`.

use axum::http::StatusCode;
use axum::response::Response;
use console::frame::Section;
use console::pages::{EdgesPage, RolloutPage, RolloutsPage};
use console::render;
use control::{Result, edges};
use proto::admin::edges::EdgeQuery;
use proto::admin::rollout::RolloutQuery;

use super::reply;
use super::request::PageRequest;

pub(super) async fn list(request: &PageRequest) -> Result<Response> {
    let [region, zone, problem] = ["region", "zone", "problem"].map(|name| request.query.text(name));
    let query = EdgeQuery { region, zone, problem };
    let list = edges::list::list(request.control(), &request.actor, query.clone(), request.fleet()).await?;
    let page = EdgesPage::new(
        request.frame(Section::Cluster),
        &list.edges,
        &query,
        start(request),
        request.now_ms(),
    );
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Shows the newest rollouts, or that of the parameter `image`.
pub(super) async fn rollouts(request: &PageRequest) -> Result<Response> {
    let frame = request.frame(Section::Cluster);
    let Some(image) = request.query.text("image") else {
        let list = edges::rollouts::list(request.control(), &request.actor, request.fleet()).await?;
        return Ok(reply::html(
            StatusCode::OK,
            render(&RolloutsPage::new(frame, &list.rollouts, &request.cluster().to_string())),
        ));
    };
    let query = RolloutQuery { registry: request.registry_name(), image, connected_only: false };
    let rollout = edges::rollouts::show(request.control(), &request.actor, query, request.fleet()).await?;
    Ok(reply::html(StatusCode::OK, render(&RolloutPage::new(frame, &rollout, start(request)))))
}

fn start(request: &PageRequest) -> usize {
    request.query.get("after").parse().unwrap_or_default()
}
