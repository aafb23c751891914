//! `/cluster`: the state of all nodes, problems with their remedies, jobs, and running transfers of blobs.

use ::console::frame::Section;
use ::console::pages::ClusterPage;
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::Action;
use control::edges::list;
use control::{Result, jobs};
use proto::admin::edges::EdgeQuery;

use super::reply;
use super::request::PageRequest;

pub(super) async fn show(request: &PageRequest) -> Result<Response> {
    let status = request.cluster_status().await?;
    let jobs = if request.actor.may_on_cluster(Action::ManageCluster)? {
        Some(jobs::summary(request.control(), &request.actor).await?)
    } else {
        None
    };
    let frame = request.frame_with_status(Section::Cluster, Some(&status))?;
    let mut page = ClusterPage::new(frame, &status, jobs.as_ref(), request.now_ms());
    if !request.control().is_edge() {
        let edges =
            list::list(request.control(), &request.actor, EdgeQuery::default(), request.fleet()).await?.edges;
        page = page.with_fleet(
            &status,
            &edges,
            &list::traffic(request.control(), &request.actor, request.fleet()).await?,
            request.now_ms(),
        );
    }
    Ok(reply::html(StatusCode::OK, render(&page)))
}
