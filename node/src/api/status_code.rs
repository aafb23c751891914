//! The status code of each error of an operation, for the admin API and the console.

use axum::http::StatusCode;
use control::Error;

pub(super) fn status_code(error: &Error) -> StatusCode {
    match error {
        Error::LoginNeeded | Error::LoginRefused(_) => StatusCode::UNAUTHORIZED,
        Error::Denied(_) => StatusCode::FORBIDDEN,
        Error::Throttled => StatusCode::TOO_MANY_REQUESTS,
        Error::NotFound(_) => StatusCode::NOT_FOUND,
        Error::Invalid(_) => StatusCode::BAD_REQUEST,
        Error::Conflict(_) => StatusCode::CONFLICT,
        Error::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}
