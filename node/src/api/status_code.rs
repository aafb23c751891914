//! The status code of each error of an operation, for the admin API and the console.

use axum::http::StatusCode;
use control::{DocumentRefusal, Error};

pub(super) fn status_code(error: &Error) -> StatusCode {
    match error {
        Error::LoginNeeded | Error::LoginRefused(_) => StatusCode::UNAUTHORIZED,
        Error::Denied(_) => StatusCode::FORBIDDEN,
        Error::Throttled => StatusCode::TOO_MANY_REQUESTS,
        Error::NotFound(_)
        | Error::NotFoundWithHint(_)
        | Error::NoRepository
        | Error::NoImage
        | Error::NotScanned
        | Error::Document { refusal: DocumentRefusal::NotFound, .. } => StatusCode::NOT_FOUND,
        Error::Invalid(_)
        | Error::InvalidMember { .. }
        | Error::LifecyclePolicy(_)
        | Error::Document { refusal: DocumentRefusal::TooLong, .. } => StatusCode::BAD_REQUEST,
        Error::Conflict(_) | Error::OverQuota(_) | Error::Repository { .. } | Error::Document { .. } => {
            StatusCode::CONFLICT
        }
        Error::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}
