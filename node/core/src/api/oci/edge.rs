//! Consistency of responses, and the behaviour of edges.
//!
//! Responses carry the log index of the state that they show. An edge forwards changes to the leader. While it cannot
//! reach the cluster, its responses tell how old they are, or that only this site has the content.

use std::time::Duration;

use auth::authorizer::AccessResult;
use axum::body::Body;
use axum::http::HeaderName;
use axum::response::IntoResponse;
use cluster_core::access::Action;
use member::authority::edge::{CutOff, Edge, ReadConsistency, RequestKind};
use proto::identity::NodeId;
use proto::name::Reference;
use store::outbox::lookup::{is_blob_local_only, queued_push};

use super::error::{OciError, OciResult};
use super::operation::Operation;
use super::request::OciRequest;
use super::{outbox, reply};

/// Response header: the response reflects all log entries up to this index.
const INDEX_HEADER: HeaderName = HeaderName::from_static("shoal-index");
/// Request header: the largest [`INDEX_HEADER`] that the client has received.
pub(super) const MIN_INDEX_HEADER: HeaderName = HeaderName::from_static("shoal-min-index");
/// Maximum time for this node to apply the entry of [`MIN_INDEX_HEADER`].
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of digits of the largest index.
const MAX_DIGITS: usize = 20;

/// Waits until this node's state includes everything that the client has already seen.
pub(super) async fn wait_for_index(request: &OciRequest<'_>) -> OciResult<()> {
    let Some(text) = request.header(MIN_INDEX_HEADER)? else { return Ok(()) };
    let is_number = (1..=MAX_DIGITS).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    let message = "Shoal-Min-Index must be a number from a Shoal-Index header";
    let index = text.parse().ok().filter(|_| is_number).ok_or_else(|| OciError::bad_request(message))?;
    let reached = request.state.images.store().metadata().wait_for_index(index, APPLY_TIMEOUT).await;
    reached.map_err(|_| OciError::unavailable("this node has not applied the entry of Shoal-Min-Index yet"))
}

/// Where a request is answered, and how current the response is.
pub(super) struct EdgeRoute {
    pub(super) consistency: ReadConsistency,
    /// The node that answers instead of this one.
    pub(super) leader: Option<NodeId>,
    pub(super) body: Body,
}

impl EdgeRoute {
    /// The route of all requests at nodes other than edges. Their responses are always current, or they fail.
    pub(super) fn here(body: Body) -> Self {
        Self { consistency: ReadConsistency::Current, leader: None, body }
    }
}

/// Decides where an edge answers `operation`.
pub(super) async fn route(
    request: &OciRequest<'_>,
    edge: &Edge,
    operation: &Operation,
    body: Body,
) -> OciResult<EdgeRoute> {
    let consistency = check_consistency(request, edge, operation).await?;
    let (consistency, body) = outbox::continue_local_push(request, operation, consistency, body).await?;
    if consistency == ReadConsistency::LocalOnly {
        let repository = operation.repository().map(|name| request.repository(name));
        outbox::check_known(request, repository.as_ref())?;
        return Ok(EdgeRoute { consistency, leader: None, body });
    }
    Ok(EdgeRoute { consistency, leader: node_for_change(request, operation)?, body })
}

/// Returns how current the response to `operation` can be.
async fn check_consistency(
    request: &OciRequest<'_>,
    edge: &Edge,
    operation: &Operation,
) -> OciResult<ReadConsistency> {
    let Some(kind) = request_kind(operation) else { return Ok(ReadConsistency::Current) };
    if is_local_only(request, operation)? {
        return Ok(ReadConsistency::LocalOnly);
    }
    // Clients that push first read the tag with `HEAD`. An outdated response does no harm there.
    let precedes_push = kind == RequestKind::Name
        && request.is_head()
        && edge.accepts_pushes()
        && request.check(Action::PutManifest, operation.repository())? == AccessResult::Allowed;
    if !precedes_push {
        return Ok(edge.check_consistency(kind).await?);
    }
    Ok(match edge.check_consistency(RequestKind::Push).await? {
        ReadConsistency::Current => ReadConsistency::Current,
        ReadConsistency::Stale(_) | ReadConsistency::LocalOnly => ReadConsistency::Stale(edge.age()),
    })
}

/// Whether `operation` reads content that only this site has.
fn is_local_only(request: &OciRequest<'_>, operation: &Operation) -> OciResult<bool> {
    let store = request.state.images.store();
    Ok(match operation {
        Operation::ReadManifest(name, reference) => {
            queued_push(store, &request.repository(name), reference)?.is_some()
        }
        Operation::ReadBlob { repository, digest, .. } => {
            is_blob_local_only(store, &request.repository(repository), digest)?
        }
        _ => false,
    })
}

/// Returns the kind of request. `None`: the response never depends on the state.
fn request_kind(operation: &Operation) -> Option<RequestKind> {
    match operation {
        Operation::Base | Operation::Extensions(_) => None,
        Operation::ReadBlob { .. } | Operation::ReadManifest(_, Reference::Digest(_)) => {
            Some(RequestKind::Content)
        }
        Operation::Catalog
        | Operation::ListTags(_)
        | Operation::ListReferrers(..)
        | Operation::ReadManifest(_, Reference::Tag(_)) => Some(RequestKind::Name),
        Operation::PutManifest(..) | Operation::StartUpload(_) | Operation::Upload { .. } => {
            Some(RequestKind::Push)
        }
        Operation::DeleteBlob(..) | Operation::DeleteManifest(..) => Some(RequestKind::Change),
    }
}

/// Returns the node that answers instead of this edge: the leader, for changes. Requests about an existing upload are
/// forwarded later, to the node that its id names.
fn node_for_change(request: &OciRequest<'_>, operation: &Operation) -> OciResult<Option<NodeId>> {
    let is_upload = matches!(operation, Operation::Upload { .. });
    let is_change = matches!(request_kind(operation), Some(RequestKind::Push | RequestKind::Change));
    if is_upload || !is_change {
        return Ok(None);
    }
    request.state.images.store().metadata().gateway().map(Some).ok_or_else(|| CutOff.into())
}

/// Forwards the request to `leader`.
pub(super) async fn forward(request: &OciRequest<'_>, leader: NodeId, body: Body) -> OciResult {
    // A request that was already forwarded here is not forwarded again: its sender took this edge for the leader.
    let forwarder = request.state.forwarder.as_ref().ok_or(CutOff)?;
    Ok(forwarder.forward(leader, request.parts, request.connection, body).await?)
}

/// Adds the age of a stale response. Errors get it too: content that is missing here may have been pushed since.
pub(super) fn add_consistency_headers(
    request: &OciRequest<'_>,
    consistency: ReadConsistency,
    result: OciResult,
) -> OciResult {
    let mut response = match (consistency, result) {
        (ReadConsistency::Current | ReadConsistency::LocalOnly, result) => result?,
        (ReadConsistency::Stale(age), result) => {
            let mut response = result.unwrap_or_else(IntoResponse::into_response);
            reply::mark_stale(&mut response, Some(age));
            response
        }
    };
    // A forwarded response already has the other node's index.
    if !response.headers().contains_key(INDEX_HEADER) {
        if consistency == ReadConsistency::LocalOnly {
            reply::warn(&mut response, "stored at this site only");
        }
        let index = request.state.images.store().metadata().applied_index();
        reply::append_header(&mut response, INDEX_HEADER, &index.to_string());
    }
    Ok(response)
}

impl From<CutOff> for OciError {
    fn from(_: CutOff) -> Self {
        Self::unavailable("this site cannot reach the cluster at the moment")
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Method;

    use super::*;

    #[test]
    fn operations_are_told_apart_by_what_can_be_old() {
        let digest = format!("sha256:{}", "a".repeat(64));
        for (method, path, expected) in [
            (Method::GET, "/v2/".to_owned(), None),
            (Method::GET, "/v2/a/manifests/latest".to_owned(), Some(RequestKind::Name)),
            (Method::GET, "/v2/a/tags/list".to_owned(), Some(RequestKind::Name)),
            (Method::GET, "/v2/_catalog".to_owned(), Some(RequestKind::Name)),
            (Method::GET, format!("/v2/a/referrers/{digest}"), Some(RequestKind::Name)),
            (Method::HEAD, format!("/v2/a/manifests/{digest}"), Some(RequestKind::Content)),
            (Method::GET, format!("/v2/a/blobs/{digest}"), Some(RequestKind::Content)),
            (Method::PUT, "/v2/a/manifests/latest".to_owned(), Some(RequestKind::Push)),
            (Method::POST, "/v2/a/blobs/uploads/".to_owned(), Some(RequestKind::Push)),
            (Method::DELETE, format!("/v2/a/blobs/{digest}"), Some(RequestKind::Change)),
        ] {
            let operation = Operation::parse(&method, &path).expect("an operation");
            assert_eq!(request_kind(&operation), expected, "{method} {path}");
        }
    }
}
