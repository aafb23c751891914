//! Errors of the OCI API: their codes, status and body (OCI distribution-spec, "Error Codes").

use std::borrow::Cow;

use axum::Extension;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use proto::error_cause::ErrorCause;
use serde_json::{Value, json};

use crate::api::observe::Refusal;

/// Seconds after which a client may retry after a temporary error.
const RETRY_AFTER_SECONDS: &str = "2";
/// Number of details that the log shows.
const LOGGED_DETAILS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    BlobUnknown,
    BlobUploadInvalid,
    BlobUploadUnknown,
    Denied,
    DigestInvalid,
    ManifestBlobUnknown,
    ManifestInvalid,
    ManifestUnknown,
    NameInvalid,
    NameUnknown,
    PageSizeInvalid,
    RangeInvalid,
    SizeInvalid,
    TagInvalid,
    TooManyRanges,
    TooManyRequests,
    Unauthorized,
    Unavailable,
    Unsupported,
}

impl Code {
    /// Returns the code's name in responses, and its usual status.
    fn name_and_status(self) -> (&'static str, StatusCode) {
        match self {
            Self::BlobUnknown => ("BLOB_UNKNOWN", StatusCode::NOT_FOUND),
            Self::BlobUploadInvalid => ("BLOB_UPLOAD_INVALID", StatusCode::BAD_REQUEST),
            Self::BlobUploadUnknown => ("BLOB_UPLOAD_UNKNOWN", StatusCode::NOT_FOUND),
            Self::Denied => ("DENIED", StatusCode::FORBIDDEN),
            Self::DigestInvalid => ("DIGEST_INVALID", StatusCode::BAD_REQUEST),
            Self::ManifestBlobUnknown => ("MANIFEST_BLOB_UNKNOWN", StatusCode::BAD_REQUEST),
            Self::ManifestInvalid => ("MANIFEST_INVALID", StatusCode::BAD_REQUEST),
            Self::ManifestUnknown => ("MANIFEST_UNKNOWN", StatusCode::NOT_FOUND),
            Self::NameInvalid => ("NAME_INVALID", StatusCode::BAD_REQUEST),
            Self::NameUnknown => ("NAME_UNKNOWN", StatusCode::NOT_FOUND),
            Self::PageSizeInvalid => ("PAGINATION_NUMBER_INVALID", StatusCode::BAD_REQUEST),
            Self::RangeInvalid => ("RANGE_INVALID", StatusCode::RANGE_NOT_SATISFIABLE),
            Self::SizeInvalid => ("SIZE_INVALID", StatusCode::BAD_REQUEST),
            Self::TagInvalid => ("TAG_INVALID", StatusCode::BAD_REQUEST),
            Self::TooManyRanges => ("RANGE_INVALID", StatusCode::BAD_REQUEST),
            Self::TooManyRequests => ("TOOMANYREQUESTS", StatusCode::TOO_MANY_REQUESTS),
            Self::Unauthorized => ("UNAUTHORIZED", StatusCode::UNAUTHORIZED),
            Self::Unavailable => ("UNAVAILABLE", StatusCode::SERVICE_UNAVAILABLE),
            Self::Unsupported => ("UNSUPPORTED", StatusCode::METHOD_NOT_ALLOWED),
        }
    }
}

/// Result of a step in handling a request. By default, `T` is the response.
pub(super) type OciResult<T = Response> = Result<T, OciError>;

/// An error response. Clients see its texts, so they must contain nothing secret or internal.
#[derive(Debug)]
pub(super) struct OciError {
    status: StatusCode,
    code: Code,
    message: Cow<'static, str>,
    cause: Option<ErrorCause>,
    /// The response has one error entry for each detail, or a single entry if there are none.
    details: Vec<Value>,
    headers: HeaderMap,
    /// Whether the error is a normal step for clients, so that the log needs no line about it.
    is_routine: bool,
    /// Advice for the operator. Only in the log.
    remedy: Option<&'static str>,
}

impl OciError {
    pub(super) fn http_status(&self) -> StatusCode {
        self.status
    }

    /// Whether this node's disk has no room for the request.
    pub(super) fn is_out_of_space(&self) -> bool {
        self.status == StatusCode::INSUFFICIENT_STORAGE
    }

    /// Whether the client lacks a permission, and will not try again. Without credentials, it logs in after a 401.
    pub(super) fn is_final_denial(&self, has_logged_in: bool) -> bool {
        let needs_login = self.code == Code::Unauthorized && has_logged_in;
        !self.is_routine && (needs_login || self.code == Code::Denied)
    }

    pub(super) fn is_manifest_unknown(&self) -> bool {
        matches!(self.code, Code::ManifestUnknown | Code::NameUnknown)
    }

    /// Whether the upload session does not exist any more.
    pub(super) fn is_upload_unknown(&self) -> bool {
        self.code == Code::BlobUploadUnknown
    }

    /// Creates an error with its usual status.
    pub(super) fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            status: code.name_and_status().1,
            code,
            message: message.into(),
            cause: None,
            details: Vec::new(),
            headers: HeaderMap::new(),
            is_routine: false,
            remedy: None,
        }
    }

    pub(super) fn status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    pub(super) fn cause(self, cause: ErrorCause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    pub(super) fn details(self, details: Vec<Value>) -> Self {
        Self { details, ..self }
    }

    /// Marks the error as one that needs no line in the log.
    pub(super) fn routine(self) -> Self {
        Self { is_routine: true, ..self }
    }

    pub(super) fn remedy(self, remedy: &'static str) -> Self {
        Self { remedy: Some(remedy), ..self }
    }

    /// Returns the refusal for the log, with the first digests that the response names.
    fn refusal(&self) -> Refusal {
        let digests = self.details.iter().filter_map(|detail| detail["digest"].as_str());
        let digests: Vec<&str> = digests.take(LOGGED_DETAILS).collect();
        let reason = match digests.is_empty() {
            true => self.message.clone(),
            false => format!("{}: {}", self.message, digests.join(", ")).into(),
        };
        Refusal { code: self.code.name_and_status().0, reason, remedy: self.remedy }
    }

    /// Adds a header, unless `value` is no valid header value.
    pub(super) fn header(mut self, name: HeaderName, value: &str) -> Self {
        if let Ok(value) = HeaderValue::from_str(value) {
            self.headers.insert(name, value);
        }
        self
    }

    /// 400 for a malformed request for which the specification has no error code.
    pub(super) fn bad_request(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Code::Unsupported, message).status(StatusCode::BAD_REQUEST)
    }

    /// Creates a 503 response that allows a retry.
    pub(super) fn unavailable(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Code::Unavailable, message).header(header::RETRY_AFTER, RETRY_AFTER_SECONDS)
    }

    pub(super) fn bucket_unavailable() -> Self {
        Self::unavailable(
            "the blob cannot be read from the cluster's bucket at the moment: `shoal status` shows why",
        )
    }

    /// 404 for an upload session that does not exist, is closed or belongs to another caller.
    pub(super) fn no_such_upload() -> Self {
        Self::new(Code::BlobUploadUnknown, "no such upload session").remedy("push the image again")
    }

    /// 404 for a blob that this repository does not have.
    pub(super) fn no_such_blob() -> Self {
        Self::new(Code::BlobUnknown, "no such blob in this repository")
    }

    /// 404 for a manifest that this repository does not have.
    pub(super) fn no_such_manifest() -> Self {
        Self::new(Code::ManifestUnknown, "no such manifest in this repository")
    }

    /// 403 for content that was recalled.
    pub(super) fn recalled(message: String) -> Self {
        Self::new(Code::Denied, message).cause(ErrorCause::Recall)
    }

    /// 507 for a full disk.
    pub(super) fn out_of_space() -> Self {
        Self::insufficient_storage("the registry is out of disk space")
    }

    /// 507: the client cannot fix this error, and no data is lost.
    pub(super) fn insufficient_storage(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Code::Unavailable, message)
            .status(StatusCode::INSUFFICIENT_STORAGE)
            .header(header::RETRY_AFTER, "30")
    }
}

impl IntoResponse for OciError {
    fn into_response(self) -> Response {
        let name = self.code.name_and_status().0;
        let with_detail = |detail: &Value| json!({"code": name, "message": self.message, "detail": detail});
        let mut errors: Vec<Value> = if self.details.is_empty() {
            vec![json!({"code": name, "message": self.message})]
        } else {
            self.details.iter().map(with_detail).collect()
        };
        if let Some(cause) = self.cause {
            errors[0]["cause"] = json!(cause);
        }
        let refusal = (!self.is_routine).then(|| Extension(self.refusal()));
        let content_type = [(header::CONTENT_TYPE, "application/json")];
        (self.status, refusal, self.headers, content_type, json!({ "errors": errors }).to_string())
            .into_response()
    }
}
