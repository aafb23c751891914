//! `/api/v1/uploads`. Requests about the uploads of other nodes are forwarded to them.

use axum::Json;
use axum::extract::Path;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use control::Error;
use control::storage::uploads::{self, Cancellation, NO_UPLOAD};
use node_core::forwarder::ForwardError;
use proto::admin::upload::Uploads;

use super::forward::{forward, get_document};
use super::problem::AdminResult;
use super::request::AdminRequest;

pub(super) async fn list(admin: AdminRequest) -> AdminResult<Json<Uploads>> {
    let ask = |node| get_document(&admin, node, format!("/api/v1/uploads?node={node}"));
    Ok(Json(uploads::list(&admin.control, &admin.actor().await?, admin.query()?, ask).await?))
}

pub(super) async fn cancel(admin: AdminRequest, Path(id): Path<String>) -> AdminResult<Response> {
    let id = match uploads::cancel(&admin.control, &admin.actor().await?, &id)? {
        Cancellation::Done(upload) => return Ok(Json(upload).into_response()),
        Cancellation::Elsewhere(id) => id,
    };
    let reply = forward(&admin, id.node(), Method::DELETE, format!("/api/v1/uploads/{id}")).await;
    Ok(reply.map_err(|error| match error {
        ForwardError::UnknownNode => NO_UPLOAD,
        _ => Error::Unavailable("the node that has the upload cannot be reached"),
    })?)
}
