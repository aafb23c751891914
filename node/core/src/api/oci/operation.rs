//! Parses method and path of a `/v2/` request into one operation.
//!
//! Repository names may contain components such as `blobs` or `tags`, so a path is parsed from its right end.
//! Percent-encoding is decoded once, before the path is matched. The same parsed operation is authorized and executed.

use axum::http::Method;
use percent_encoding::percent_decode_str;
use proto::digest::Digest;
use proto::name::{Reference, ReferenceError, RepositoryName};
use proto::upload::UploadId;

/// Maximum number of tags in one push. A push with more gets 414.
///
/// OCI distribution-spec, end-7b.
pub(super) const MAX_TAGS_PER_PUSH: usize = 256;
/// Maximum number of source repositories in one mount.
pub(super) const MAX_SOURCES: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// `GET /v2/`
    Base,
    /// `GET /v2/_catalog`
    Catalog,
    /// `GET /v2/_oci/ext/discover`, for the registry or for a repository.
    Extensions(Option<RepositoryName>),
    /// `GET /v2/<name>/tags/list`
    ListTags(RepositoryName),
    /// `GET /v2/<name>/referrers/<digest>`
    ListReferrers(RepositoryName, Digest),
    /// `GET` or `HEAD /v2/<name>/blobs/<digest>`; with `HEAD`, `head` is set.
    ReadBlob {
        repository: RepositoryName,
        digest: Digest,
        /// Whether only the headers are requested.
        head: bool,
    },
    /// `DELETE /v2/<name>/blobs/<digest>`
    DeleteBlob(RepositoryName, Digest),
    /// `GET` or `HEAD /v2/<name>/manifests/<reference>`
    ReadManifest(RepositoryName, Reference),
    /// `PUT /v2/<name>/manifests/<reference>`
    PutManifest(RepositoryName, Reference),
    /// `DELETE /v2/<name>/manifests/<reference>`
    DeleteManifest(RepositoryName, Reference),
    /// `POST /v2/<name>/blobs/uploads/`
    StartUpload(RepositoryName),
    /// `GET`, `PATCH`, `PUT`, `DELETE` on an upload session.
    Upload {
        repository: RepositoryName,
        /// `None` if the text in the path cannot be an upload's id.
        id: Option<UploadId>,
        verb: UploadVerb,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UploadVerb {
    /// `GET`: return the offset.
    Status,
    /// `PATCH`: append the body.
    Append,
    /// `PUT`: append the body, if there is one, and close the upload.
    Finish,
    /// `DELETE`.
    Cancel,
}

/// Reasons why a request is no valid operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OperationError {
    NotFound,
    /// The path exists, but allows only these methods.
    MethodNotAllowed(&'static str),
    /// The repository name is invalid.
    InvalidName,
    /// The digest is malformed or its algorithm is unsupported.
    InvalidDigest,
    /// The tag to be written is invalid.
    InvalidTag,
    /// The tag to be read is invalid, so it cannot exist.
    NoSuchTag,
}

impl Operation {
    /// Returns the name for metrics and logs.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Base => "Base",
            Self::Catalog => "Catalog",
            Self::Extensions(_) => "Extensions",
            Self::ListTags(_) => "ListTags",
            Self::ListReferrers(..) => "ListReferrers",
            Self::ReadBlob { head: false, .. } => "GetBlob",
            Self::ReadBlob { head: true, .. } => "HeadBlob",
            Self::DeleteBlob(..) => "DeleteBlob",
            Self::ReadManifest(..) => "ReadManifest",
            Self::PutManifest(..) => "PutManifest",
            Self::DeleteManifest(..) => "DeleteManifest",
            Self::StartUpload(_) => "StartUpload",
            Self::Upload { verb, .. } => match verb {
                UploadVerb::Status => "UploadStatus",
                UploadVerb::Append => "UploadAppend",
                UploadVerb::Finish => "UploadFinish",
                UploadVerb::Cancel => "UploadCancel",
            },
        }
    }

    pub(super) fn repository(&self) -> Option<&RepositoryName> {
        match self {
            Self::Base | Self::Catalog | Self::Extensions(None) => None,
            Self::Extensions(Some(name))
            | Self::ListTags(name)
            | Self::ListReferrers(name, _)
            | Self::ReadBlob { repository: name, .. }
            | Self::DeleteBlob(name, _)
            | Self::ReadManifest(name, _)
            | Self::PutManifest(name, _)
            | Self::DeleteManifest(name, _)
            | Self::StartUpload(name)
            | Self::Upload { repository: name, .. } => Some(name),
        }
    }

    /// Returns the same operation on another repository.
    pub(super) fn with_repository(mut self, repository: RepositoryName) -> Self {
        match &mut self {
            Self::Base | Self::Catalog | Self::Extensions(None) => {}
            Self::Extensions(Some(name))
            | Self::ListTags(name)
            | Self::ListReferrers(name, _)
            | Self::ReadBlob { repository: name, .. }
            | Self::DeleteBlob(name, _)
            | Self::ReadManifest(name, _)
            | Self::PutManifest(name, _)
            | Self::DeleteManifest(name, _)
            | Self::StartUpload(name)
            | Self::Upload { repository: name, .. } => *name = repository,
        }
        self
    }

    /// Parses `path`: the request target from `/v2` to the query, still percent-encoded.
    pub(super) fn parse(method: &Method, path: &str) -> Result<Self, OperationError> {
        let path = percent_decode_str(path).decode_utf8().map_err(|_| OperationError::NotFound)?;
        let path = path.strip_prefix("/v2").ok_or(OperationError::NotFound)?;
        match path {
            "" | "/" => return allow_methods(method, "GET, HEAD", Self::Base),
            "/_catalog" => return allow_methods(method, "GET", Self::Catalog),
            "/_oci/ext/discover" => {
                return allow_methods(method, "GET", Self::Extensions(None));
            }
            _ => {}
        }
        let path = path.strip_prefix('/').ok_or(OperationError::NotFound)?;
        let mut parts = path.rsplitn(4, '/');
        let mut next = || parts.next();
        let (last, second, third, rest) = (next(), next(), next(), next());
        match (rest, third, second, last) {
            // An upload, or the start of one with its trailing slash.
            (Some(name), Some("blobs"), Some("uploads"), Some("")) => start_upload(method, name),
            (Some(name), Some("blobs"), Some("uploads"), Some(id)) => upload(method, name, id),
            (Some(name), Some("_oci"), Some("ext"), Some("discover")) => {
                let name = repository(name)?;
                allow_methods(method, "GET", Self::Extensions(Some(name)))
            }
            _ => parse_repository_path(method, path),
        }
    }
}

/// Parses paths of the form `<name>/<collection>/<item>`.
fn parse_repository_path(method: &Method, path: &str) -> Result<Operation, OperationError> {
    let (head, item) = path.rsplit_once('/').ok_or(OperationError::NotFound)?;
    let (name, collection) = head.rsplit_once('/').ok_or(OperationError::NotFound)?;
    match (collection, item) {
        ("blobs", "uploads") => start_upload(method, name),
        ("tags", "list") => allow_methods(method, "GET, HEAD", Operation::ListTags(repository(name)?)),
        ("referrers", item) => {
            let repository = repository(name)?;
            let digest = digest(item)?;
            allow_methods(method, "GET", Operation::ListReferrers(repository, digest))
        }
        ("blobs", item) => blob(method, repository(name)?, item),
        ("manifests", item) => manifest(method, repository(name)?, item),
        _ => Err(OperationError::NotFound),
    }
}

fn blob(method: &Method, repository: RepositoryName, item: &str) -> Result<Operation, OperationError> {
    let digest = digest(item)?;
    match *method {
        Method::GET => Ok(Operation::ReadBlob { repository, digest, head: false }),
        Method::HEAD => Ok(Operation::ReadBlob { repository, digest, head: true }),
        Method::DELETE => Ok(Operation::DeleteBlob(repository, digest)),
        _ => Err(OperationError::MethodNotAllowed("GET, HEAD, DELETE")),
    }
}

fn manifest(method: &Method, repository: RepositoryName, item: &str) -> Result<Operation, OperationError> {
    let write = *method == Method::PUT;
    let reference = item.parse().map_err(|error| match error {
        ReferenceError::Digest(_) => OperationError::InvalidDigest,
        ReferenceError::Tag(_) if write => OperationError::InvalidTag,
        ReferenceError::Tag(_) => OperationError::NoSuchTag,
    })?;
    match *method {
        Method::GET | Method::HEAD => Ok(Operation::ReadManifest(repository, reference)),
        Method::PUT => Ok(Operation::PutManifest(repository, reference)),
        Method::DELETE => Ok(Operation::DeleteManifest(repository, reference)),
        _ => Err(OperationError::MethodNotAllowed("GET, HEAD, PUT, DELETE")),
    }
}

fn start_upload(method: &Method, name: &str) -> Result<Operation, OperationError> {
    allow_methods(method, "POST", Operation::StartUpload(repository(name)?))
}

fn upload(method: &Method, name: &str, id: &str) -> Result<Operation, OperationError> {
    let repository = repository(name)?;
    let verb = match *method {
        Method::GET => UploadVerb::Status,
        Method::PATCH => UploadVerb::Append,
        Method::PUT => UploadVerb::Finish,
        Method::DELETE => UploadVerb::Cancel,
        _ => return Err(OperationError::MethodNotAllowed("GET, PATCH, PUT, DELETE")),
    };
    Ok(Operation::Upload { repository, id: id.parse().ok(), verb })
}

/// Returns `operation` if `allow` contains the method. `allow` is a list as in the header `Allow`.
fn allow_methods(
    method: &Method,
    allow: &'static str,
    operation: Operation,
) -> Result<Operation, OperationError> {
    let is_allowed = allow.split(", ").any(|allowed| method == allowed);
    if is_allowed { Ok(operation) } else { Err(OperationError::MethodNotAllowed(allow)) }
}

fn repository(name: &str) -> Result<RepositoryName, OperationError> {
    name.parse().map_err(|_| OperationError::InvalidName)
}

fn digest(text: &str) -> Result<Digest, OperationError> {
    text.parse().map_err(|_| OperationError::InvalidDigest)
}

#[cfg(test)]
#[path = "operation_test.rs"]
mod tests;
