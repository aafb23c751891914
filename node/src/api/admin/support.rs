//! `/api/v1/support`. A request for another node is forwarded to it.

use axum::Json;
use control::Error;
use control::nodes::support::{self, Report};
use proto::admin::support::SupportReport;

use super::forward::get_document;
use super::problem::AdminResult;
use super::request::AdminRequest;

pub(super) async fn show(admin: AdminRequest) -> AdminResult<Json<SupportReport>> {
    let report = match support::report(&admin.control, &admin.actor().await?, admin.query()?)? {
        Report::Here(report) => report,
        Report::AtNode(node) => get_document(&admin, node, format!("/api/v1/support?node={node}"))
            .await
            .ok_or(Error::Unavailable("the node does not respond"))?,
    };
    Ok(Json(report))
}
