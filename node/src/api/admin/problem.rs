//! Errors of operations as responses of the admin API.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use control::Error;
use node_core::api::observe::Refusal;
use proto::admin::ErrorBody;

use crate::api::status_code::status_code;

pub(super) type AdminResult<T> = Result<T, Problem>;

/// An error as a response.
pub(crate) struct Problem(Error);

impl<E: Into<Error>> From<E> for Problem {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let remedy = match self.0 {
            Error::Denied(_) => Some(Refusal::GRANT),
            Error::Throttled => Some(Refusal::TRUST_PROXY),
            _ => None,
        };
        let (status, message) = (status_code(&self.0), self.0.to_string());
        // Cuts the logged reason at serde's "invalid type", which quotes the value: it may be a password sent as a
        // number.
        let reason = message.split("invalid type").next().unwrap_or_default().to_owned().into();
        let code = status.canonical_reason().unwrap_or_default();
        let mut response = (status, Json(ErrorBody { message })).into_response();
        response.extensions_mut().insert(Refusal { code, reason, remedy });
        let headers = response.headers_mut();
        if status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"shoal\"");
            headers.insert(header::WWW_AUTHENTICATE, challenge);
        }
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}
