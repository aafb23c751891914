//! The responses of `/token`.

use auth::AuthError;
use auth::token::TokenError;
use axum::http::{StatusCode, header};
use axum::response::Response;
use serde_json::Value;

use super::error::OciError;
use super::reply;
use super::request::OciState;

pub(super) fn token_response(document: &Value) -> Response {
    let mut response = reply::json(StatusCode::OK, document.to_string());
    reply::append_header(&mut response, header::CACHE_CONTROL, "no-store");
    response
}

pub(super) fn not_issued(error: TokenError) -> OciError {
    tracing::error!(reason = %runtime::telemetry::log::error_chain(&error), "cannot issue a token");
    OciError::unavailable("tokens cannot be issued at the moment")
}

pub(super) fn refuse(api: &OciState, error: AuthError) -> OciError {
    api.metrics.refused_logins.inc();
    error.into()
}
