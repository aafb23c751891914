//! Adds `Content-MD5` to uploads to S3, so that the server refuses bytes that changed on the way.
//!
//! The library would sign the SHA-256 of each body instead. That more than doubles the work of a server like MinIO,
//! which computes the MD5 anyway. Amazon also requires a checksum header in buckets with Object Lock.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body_util::BodyExt as _;
use md5::{Digest as _, Md5};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest};
use reqwest::header::HeaderValue;

/// Objects with this ending are sent with a wrong checksum, to find out whether the server checks it.
pub(super) const WRONG_CHECKSUM_SUFFIX: &str = ".wrong-checksum";

pub(super) async fn add_checksum(request: &mut HttpRequest) -> Result<(), HttpError> {
    let (mut body, mut hasher) = (request.body().clone(), Md5::new());
    while let Some(frame) = body.frame().await {
        hasher.update(frame?.into_data().unwrap_or_default());
    }
    if request.uri().path().ends_with(WRONG_CHECKSUM_SUFFIX) {
        hasher.update(b"wrong");
    }
    let checksum = HeaderValue::try_from(STANDARD.encode(hasher.finalize()));
    let checksum = checksum.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
    request.headers_mut().insert("content-md5", checksum);
    Ok(())
}
