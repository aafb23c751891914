//! Reasons why a request to a bucket fails. Each message says what to do.

use std::error::Error;

use proto::bucket::BucketKind;

use super::connector::{ErrorResponse, FailureCause, RequestFailure, printable};
use crate::error::OutgoingError;
use crate::fault::Fault;
use crate::reason::ServerReason;

/// Permissions that S3 needs on the KMS key of a bucket. Its message names the one that is missing.
const KMS_PERMISSIONS: [&str; 2] = ["kms:GenerateDataKey", "kms:Decrypt"];
const S3_WRITE_PERMISSION: &str = "s3:PutObject";
/// A denial does not say which condition of a policy the request has missed.
const ENCRYPTION_ADVICE: &str = ". If a policy demands the header for server-side encryption, make that encryption \
    the bucket's default, and allow s3:GetEncryptionConfiguration";
const ENDPOINT_ADVICE: &str = "correct --endpoint, which names the server without the bucket";
const MISSING_SCOPE: &str = "the access scopes of the machine do not allow the request: give it the scope \
    cloud-platform or devstorage.read_write, or use a key";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// The address or the login can never work.
    #[error("{0}")]
    Settings(&'static str),
    #[error("the bucket does not exist: create it, or correct its name or --endpoint")]
    NoBucket,
    #[error("the bucket has no object {0}")]
    NoObject(String),
    #[error("the object {0} has another size than its blob")]
    WrongSize(String),
    #[error(
        "the object {0} is archived: restore the archived objects, and remove the lifecycle rule of the bucket"
    )]
    Archived(String),
    #[error("the bucket is in the region {0}: give --bucket-region {0}")]
    OtherRegion(String),
    #[error("the bucket refuses the login, which is wrong or has expired ({0}): replace its key")]
    WrongLogin(String),
    #[error("the bucket refuses the time of this machine: set its clock")]
    WrongClock,
    #[error("the bucket received other bytes than were sent: check the network and the proxy")]
    WrongChecksum,
    #[error(
        "the bucket is full ({0}): raise its quota. Deleted images free room only after a later backup has succeeded"
    )]
    Full(String),
    /// Has the names of the missing permissions.
    #[error("the bucket denies access: check the login, and allow it {}{}{}", .0.join(", "), .1, further_advice(.0))]
    Denied(Vec<&'static str>, ServerReason),
    #[error("the machine's role gives no credentials: give the machine or pod a role, or use a key ({0})")]
    NoRole(String),
    #[error("cannot {action} {object} in the bucket: {reason}")]
    Failed { action: &'static str, object: String, reason: String },
}

fn further_advice(permissions: &[&str]) -> &'static str {
    if permissions.contains(&S3_WRITE_PERMISSION) { ENCRYPTION_ADVICE } else { "" }
}

/// Kind of request. Each needs another permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    List,
    Read,
    Write,
    WriteParts,
    AbortUpload,
    Delete,
}

impl Operation {
    fn permission(self, kind: BucketKind) -> &'static str {
        use BucketKind::{Azure, Google, S3};
        match (kind, self) {
            (S3, Self::List) => "s3:ListBucket",
            (S3, Self::Read) => "s3:GetObject",
            (S3, Self::Write | Self::WriteParts) => S3_WRITE_PERMISSION,
            (S3, Self::AbortUpload) => "s3:AbortMultipartUpload",
            (S3, Self::Delete) => "s3:DeleteObject",
            (Google, Self::List) => "storage.objects.list",
            (Google, Self::Read) => "storage.objects.get",
            (Google, Self::Write) => "storage.objects.create",
            (Google, Self::WriteParts) => "storage.multipartUploads.create",
            (Google, Self::AbortUpload) => "storage.multipartUploads.abort",
            (Google, Self::Delete) => "storage.objects.delete",
            (Azure, Self::List | Self::Read) => "blobs/read",
            (Azure, Self::Write | Self::WriteParts | Self::AbortUpload) => "blobs/write",
            (Azure, Self::Delete) => "blobs/delete",
        }
    }

    pub(super) fn failed(self, object: &str, reason: impl Into<String>) -> BucketError {
        let action = match self {
            Self::List => "list",
            Self::Read => "read",
            Self::Write | Self::WriteParts => "write",
            Self::AbortUpload => "abort the upload of",
            Self::Delete => "delete",
        };
        BucketError::Failed { action, object: object.to_owned(), reason: reason.into() }
    }

    /// Converts an error of the library.
    pub(super) fn error(self, kind: BucketKind, object: &str, error: &object_store::Error) -> BucketError {
        match (request_failure(error), error) {
            (Some(failure), _) if failure.is_for_role => BucketError::NoRole(failure.to_string()),
            (Some(failure @ RequestFailure { cause: FailureCause::Response(response), .. }), _) => self
                .known_error(kind, object, response)
                .unwrap_or_else(|| self.failed(object, failure.to_string())),
            (
                Some(RequestFailure {
                    cause: FailureCause::Connection(OutgoingError::Paused(pause)), ..
                }),
                _,
            ) if pause.fault == Fault::LoginRefused => BucketError::WrongLogin(pause.reason.to_string()),
            (Some(failure), _) => self.failed(object, failure.to_string()),
            // Azure reports the result of a deletion inside a successful response.
            (None, object_store::Error::NotFound { .. }) => BucketError::NoObject(object.to_owned()),
            (None, object_store::Error::PermissionDenied { .. }) => {
                BucketError::Denied(vec![self.permission(kind)], ServerReason::default())
            }
            (None, _) => self.failed(object, printable(&error.to_string())),
        }
    }

    fn known_error(self, kind: BucketKind, object: &str, response: &ErrorResponse) -> Option<BucketError> {
        let ErrorResponse { status, code, region, message, details, .. } = response;
        Some(match (status.as_u16(), code.as_str()) {
            (301 | 307, _) | (_, "AuthorizationHeaderMalformed") if !region.is_empty() => {
                BucketError::OtherRegion(region.clone())
            }
            (_, "NoSuchBucket" | "ContainerNotFound") => BucketError::NoBucket,
            // With the bucket's name in the endpoint, the server takes a list for a request about an object.
            (404 | 405 | 501, _) | (400, "InvalidUri" | "InvalidRequest" | "InvalidArgument")
                if self == Self::List =>
            {
                self.failed(
                    object,
                    format!("the server responds with {}; {ENDPOINT_ADVICE}", response.describe()),
                )
            }
            // A 404 without one of these codes may come from a proxy, and says nothing about the object.
            (404, "NoSuchKey" | "BlobNotFound") => BucketError::NoObject(object.to_owned()),
            (404, "NoSuchUpload") if self == Self::AbortUpload => BucketError::NoObject(object.to_owned()),
            (416, "InvalidRange") => BucketError::WrongSize(object.to_owned()),
            (_, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") => {
                BucketError::Archived(object.to_owned())
            }
            // Ceph and MinIO.
            (507, _) | (_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded") => {
                BucketError::Full(response.describe())
            }
            // Garage.
            (403, "AccessDenied") if message.contains("quota is reached") => {
                BucketError::Full(response.describe())
            }
            (400, "BadDigest") => BucketError::WrongChecksum,
            (_, "RequestTimeTooSkewed") => BucketError::WrongClock,
            (_, "AuthenticationFailed") if details.starts_with("Request date header") => {
                BucketError::WrongClock
            }
            (403, _) if kind == BucketKind::Google && details.contains("scope(s)") => {
                BucketError::Settings(MISSING_SCOPE)
            }
            (
                _,
                "InvalidAccessKeyId"
                | "SignatureDoesNotMatch"
                | "ExpiredToken"
                | "InvalidToken"
                | "InvalidTokenId"
                | "AuthenticationFailed",
            ) => wrong_login(code, details),
            (401, _) => wrong_login(&status.to_string(), details),
            (403, "AccessDenied" | "AuthorizationFailure" | "AuthorizationPermissionMismatch") => {
                let message = if details.is_empty() { message } else { details };
                let of_key = KMS_PERMISSIONS.into_iter().find(|permission| message.contains(permission));
                let says_more = message.trim_end_matches('.') != "Access Denied";
                let reason = ServerReason::new(if says_more { message } else { "" });
                BucketError::Denied(vec![of_key.unwrap_or(self.permission(kind))], reason)
            }
            _ => return None,
        })
    }
}

impl ErrorResponse {
    pub(super) fn refuses_login(&self) -> bool {
        matches!(Operation::Read.known_error(BucketKind::S3, "", self), Some(BucketError::WrongLogin(_)))
    }
}

fn wrong_login(code: &str, details: &str) -> BucketError {
    // For a wrong key, Azure quotes the signature of the request.
    let is_shown = !details.is_empty() && !details.contains("MAC signature");
    BucketError::WrongLogin(if is_shown { format!("{code}: {details}") } else { code.to_owned() })
}

pub(super) fn request_failure<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a RequestFailure> {
    let mut sources = std::iter::successors(Some(error), |error| (*error).source());
    sources.find_map(|source| source.downcast_ref())
}

/// Says why the machine's role gives no credentials. The library's own text may quote a token.
pub(crate) fn role_failure(error: &object_store::Error) -> String {
    request_failure(error)
        .map_or_else(|| "its token or the response cannot be read".to_owned(), ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_for_the_kms_key_names_its_permission() {
        let message = "User: backup is not authorized to perform: kms:Decrypt on resource: key/1".to_owned();
        let (status, code) = (reqwest::StatusCode::FORBIDDEN, "AccessDenied".to_owned());
        let response = ErrorResponse { status, code, message, ..Default::default() };
        let text =
            Operation::Read.known_error(BucketKind::S3, "OWNER", &response).expect("an error").to_string();
        assert!(text.contains("allow it kms:Decrypt; it says") && text.contains("key/1"), "{text}");
    }

    #[test]
    fn the_details_of_a_denial_choose_its_advice() {
        use BucketKind::{Azure, Google};
        for (kind, code, details, words) in [
            (Google, "AccessDenied", "Provided scope(s) are not authorized", "give it the scope"),
            (Google, "AccessDenied", "The billing account is closed", "says \"The billing account is closed"),
            (Azure, "AuthenticationFailed", "Request date header too old: 'Fri'", "set its clock"),
            (Azure, "AuthenticationFailed", "Issuer did not match", "Issuer did not match"),
            (Azure, "AuthenticationFailed", "The MAC signature found is 'x'", "(AuthenticationFailed)"),
        ] {
            let (status, code, details) =
                (reqwest::StatusCode::FORBIDDEN, code.to_owned(), details.to_owned());
            let response = ErrorResponse { status, code, details, ..Default::default() };
            let text = Operation::Write.known_error(kind, "OWNER", &response).expect("an error").to_string();
            assert!(text.contains(words), "{text}");
        }
    }

    #[test]
    fn a_list_that_is_taken_for_an_object_points_to_the_endpoint() {
        for (status, code) in [(404, "NoSuchKey"), (404, "BlobNotFound"), (404, ""), (400, "InvalidUri")] {
            let (status, code) = (status.try_into().expect("a status"), code.to_owned());
            let response = ErrorResponse { status, code, ..Default::default() };
            let error = Operation::List.known_error(BucketKind::S3, "backups/", &response).expect("an error");
            assert!(error.to_string().ends_with(ENDPOINT_ADVICE), "{error}");
        }
    }

    #[test]
    fn only_known_responses_get_a_remedy() {
        let read = |status: u16, code: &str| {
            let (status, code) = (status.try_into().expect("a status"), code.to_owned());
            let response =
                ErrorResponse { status, code, region: "eu-west-1".to_owned(), ..Default::default() };
            Operation::Read.known_error(BucketKind::S3, "OWNER", &response)
        };
        assert_eq!(read(404, "NoSuchKey"), Some(BucketError::NoObject("OWNER".to_owned())));
        assert_eq!(read(404, "NoSuchBucket"), Some(BucketError::NoBucket));
        assert_eq!(
            read(403, "AccessDenied"),
            Some(BucketError::Denied(vec!["s3:GetObject"], ServerReason::default()))
        );
        assert_eq!(read(400, "ExpiredToken"), Some(BucketError::WrongLogin("ExpiredToken".to_owned())));
        assert_eq!(read(301, "PermanentRedirect"), Some(BucketError::OtherRegion("eu-west-1".to_owned())));
        assert_eq!(read(403, "RequestTimeTooSkewed"), Some(BucketError::WrongClock));
        assert_eq!(read(403, "InvalidObjectState"), Some(BucketError::Archived("OWNER".to_owned())));
        for (status, code) in [(404, ""), (503, "SlowDown")] {
            assert_eq!(read(status, code), None, "{status} {code}");
        }
    }
}
