//! `/api/v1/backup`: the state and its blobs as streams of bytes.

use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use control::backup::download::{self, BlobContent};

use super::problem::AdminResult;
use super::request::AdminRequest;

pub(super) async fn save(admin: AdminRequest) -> AdminResult<Response> {
    let chunks = download::state(&admin.control, &admin.actor().await?, admin.query()?).await?;
    Ok(binary_response(Body::from_stream(chunks), None))
}

pub(super) async fn blob(admin: AdminRequest, Path(digest): Path<String>) -> AdminResult<Response> {
    let BlobContent { size, bytes } = download::blob(&admin.control, &admin.actor().await?, &digest).await?;
    Ok(binary_response(Body::from_stream(bytes), Some(size)))
}

fn binary_response(body: Body, length: Option<u64>) -> Response {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    if let Some(length) = length {
        headers.insert(header::CONTENT_LENGTH, length.into());
    }
    response
}
