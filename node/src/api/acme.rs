//! Responses to the HTTP-01 challenges of ACME servers (RFC 8555 §8.3).

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use control::Control;
use control::certificates::http_challenge_response;

pub(crate) fn router(control: Control) -> Router {
    let respond = async |State(control): State<Control>, Path(token): Path<String>| {
        http_challenge_response(&control, &token).ok_or(StatusCode::NOT_FOUND)
    };
    Router::new().route("/.well-known/acme-challenge/{token}", get(respond)).with_state(control)
}
