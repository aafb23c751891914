//! `PUT /api/v1/advisories`, whose body is a file.

use axum::Json;
use axum::body::Body;
use control::Error;
use control::scans::advisories::{self, MAX_SIZE};
use node_core::api::body::read_all;
use proto::admin::scan::Advisories;

use super::problem::AdminResult;
use super::request::AdminRequest;

pub(super) async fn import(admin: AdminRequest, body: Body) -> AdminResult<Json<Advisories>> {
    let bytes = async { Ok(read_all(body, MAX_SIZE).await.map_err(Error::invalid)?.to_vec()) };
    Ok(Json(advisories::import(&admin.control, &admin.actor().await?, admin.query()?, bytes).await?))
}
