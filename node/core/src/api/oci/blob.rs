//! `GET`, `HEAD` and `DELETE /v2/<name>/blobs/<digest>`.

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use blobs::BlobCopy;
use bytes::Bytes;
use cluster_core::key::RepositoryId;
use cluster_core::record::BlobRecord;
use proto::digest::Digest;
use proto::name::RepositoryName;
use proto::range::{ByteRange, MAX_RANGES, RangeSelection};

use super::blob_body::{self, Segment};
use super::error::{Code, OciError, OciResult};
use super::reply::BLOB_MEDIA_TYPE;
use super::request::OciRequest;
use super::{conditions, gate, outbox, reply, upstream_layer};
use crate::registry::edge::CutOff;
use crate::registry::{BlobDeletion, OpenBlob};
use crate::telemetry::metrics::OperationLabels;

pub(super) async fn read(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    digest: Digest,
    head: bool,
) -> OciResult {
    let (registry, repository) = (&request.state.registry, request.repository(name));
    if !head {
        gate::blob(request, &repository, &digest).await?;
    }
    let lookup = registry.find_blob(&repository, &digest);
    let mut found = match &registry.edge {
        Some(edge) if head && edge.accepts_pushes() => outbox::find_content(lookup).await?,
        _ => lookup.await?,
    };
    // Clients that push send a missing blob themselves, so it is not fetched from upstream for them.
    if found.is_none() && !(head && request.may_push(name)?) {
        if let Some(response) = upstream_layer::layer(request, name, digest, head).await? {
            return Ok(with_location(request, response));
        }
        found = registry.find_blob(&repository, &digest).await?;
    }
    let (copy, record) = found.ok_or_else(OciError::no_such_blob)?;
    if head {
        // A client that pushes and gets 404 sends the blob again, which replaces a damaged copy. So the file is checked
        // for callers that may push, and after damage was found.
        let may_push = request.may_push(name)?;
        let needs_check = may_push || registry.blobs.is_damaged(&digest);
        if needs_check && !registry.has_bytes(&copy, &record).await {
            return Err(OciError::no_such_blob());
        }
        if may_push && !registry.keep_for_push(&repository, digest, &record).await? {
            return Err(OciError::no_such_blob());
        }
    }
    respond(request, copy, &record, head).await
}

/// Answers a request with a token of GetDownloadUrlForLayer.
pub(super) async fn download(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
    digest: Digest,
) -> OciResult {
    gate::blob(request, repository, &digest).await?;
    let found = request.state.registry.find_blob(repository, &digest).await?;
    let (copy, record) = found.ok_or_else(OciError::no_such_blob)?;
    respond(request, copy, &record, request.is_head()).await
}

/// Sends the requested bytes, from this node or another one.
async fn respond(request: &OciRequest<'_>, copy: BlobCopy, record: &BlobRecord, head: bool) -> OciResult {
    let digest = copy.digest;
    if conditions::not_modified(&request.parts.headers, &digest) {
        let mut response = StatusCode::NOT_MODIFIED.into_response();
        reply::set_blob_headers(&mut response, &digest);
        return Ok(response);
    }
    let selection = blob_body::selected_ranges(request, &digest, copy.size)?;
    let mut response = match send(request, &copy, record, selection, head).await {
        Err(error) if error.is_out_of_space() => {
            return forward_to_holder(request, record).await.ok_or(error);
        }
        sent => sent?,
    };
    reply::set_blob_headers(&mut response, &digest);
    Ok(with_location(request, response))
}

/// Adds the header `Location`. Ollama fetches a blob from that URL, and expects the header even without a redirect.
fn with_location(request: &OciRequest<'_>, mut response: Response) -> Response {
    if response.status() == StatusCode::OK && !request.is_head() {
        reply::append_header(&mut response, header::LOCATION, request.parts.uri.path());
    }
    response
}

/// Returns the response of a node that has the blob, so that pulls work even without room for a copy on this node.
async fn forward_to_holder(request: &OciRequest<'_>, record: &BlobRecord) -> Option<Response> {
    let forwarder = request.state.forwarder.as_ref()?;
    for node in record.copies.iter().filter(|node| forwarder.is_other_node(**node)) {
        match forwarder.forward(*node, request.parts, request.connection, Body::empty()).await {
            Ok(response) if !response.status().is_server_error() => return Some(response),
            Ok(_) => {}
            Err(error) => {
                let reason = crate::telemetry::log::error_chain(&error);
                tracing::warn!(node.id = %node, %reason, "cannot forward a pull to a node that has the blob");
            }
        }
    }
    None
}

async fn send(
    request: &OciRequest<'_>,
    copy: &BlobCopy,
    record: &BlobRecord,
    selection: RangeSelection,
    head: bool,
) -> OciResult {
    let size = copy.size;
    let (status, content_type, content_range, segments) = match selection {
        RangeSelection::Unsatisfiable => {
            return Err(OciError::new(Code::RangeInvalid, "the range is outside the blob")
                .header(header::CONTENT_RANGE, &format!("bytes */{size}")));
        }
        RangeSelection::TooMany => {
            let message = format!("a request may have at most {MAX_RANGES} ranges: send several requests");
            return Err(OciError::new(Code::TooManyRanges, message));
        }
        RangeSelection::Whole => (StatusCode::OK, BLOB_MEDIA_TYPE.to_owned(), None, whole_blob(size)),
        RangeSelection::Parts(parts) if parts.len() == 1 => {
            let (range, segments) = (content_range(&parts[0], size), vec![Segment::Blob(parts[0])]);
            (StatusCode::PARTIAL_CONTENT, BLOB_MEDIA_TYPE.to_owned(), Some(range), segments)
        }
        RangeSelection::Parts(parts) => {
            let boundary = boundary()?;
            let content_type = format!("multipart/byteranges; boundary={boundary}");
            (StatusCode::PARTIAL_CONTENT, content_type, None, multipart(&parts, size, &boundary))
        }
    };
    let length: u64 = segments.iter().map(Segment::len).sum();
    let body =
        if head || length == 0 { Body::empty() } else { open(request, copy, record, segments).await? };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    reply::append_header(&mut response, header::CONTENT_TYPE, &content_type);
    if let Some(range) = content_range {
        reply::append_header(&mut response, header::CONTENT_RANGE, &range);
    }
    if !head {
        let operation = OperationLabels { operation: "GetBlob" };
        request.state.metrics.response_bytes.get_or_create(&operation).inc_by(length);
    }
    Ok(response)
}

/// Opens the body and waits until its first bytes have arrived and been checked. If the blob cannot be read, the error
/// comes before the status is sent. An edge that is cut off gives up after a few seconds.
async fn open(
    request: &OciRequest<'_>,
    copy: &BlobCopy,
    record: &BlobRecord,
    segments: Vec<Segment>,
) -> OciResult<Body> {
    let registry = request.state.registry.clone();
    let opened = registry.open_blob(copy, record).await?;
    let edge = registry.edge.clone().filter(|_| matches!(opened, OpenBlob::Fetching(_)));
    let frames = request.connection.frames.clone();
    let sending = blob_body::BlobSource { registry, copy: *copy, record: record.clone(), frames };
    let body = blob_body::body(sending, opened, segments);
    let Some(edge) = edge else { return Ok(body.await?) };
    // The fetch itself gives up only after half a minute, because another node may still get the blob.
    tokio::select! {
        biased;
        body = body => Ok(body?),
        () = edge.wait_until_cut_off() => Err(CutOff.into()),
    }
}

fn whole_blob(size: u64) -> Vec<Segment> {
    if size == 0 { Vec::new() } else { vec![Segment::Blob(ByteRange { start: 0, end: size })] }
}

fn content_range(part: &ByteRange, size: u64) -> String {
    format!("bytes {}-{}/{size}", part.start, part.end - 1)
}

/// Splits a response with several ranges into its parts (RFC 9110 §14.6).
fn multipart(parts: &[ByteRange], size: u64, boundary: &str) -> Vec<Segment> {
    let mut segments = Vec::with_capacity(parts.len() * 2 + 1);
    for part in parts {
        let range = content_range(part, size);
        let head =
            format!("\r\n--{boundary}\r\nContent-Type: {BLOB_MEDIA_TYPE}\r\nContent-Range: {range}\r\n\r\n");
        segments.push(Segment::Text(Bytes::from(head)));
        segments.push(Segment::Blob(*part));
    }
    segments.push(Segment::Text(Bytes::from(format!("\r\n--{boundary}--\r\n"))));
    segments
}

/// Returns a random boundary, so that nobody can push a blob that contains it.
fn boundary() -> OciResult<String> {
    let mut random = [0; 16];
    getrandom::fill(&mut random)
        .map_err(|_| OciError::unavailable("the operating system returned no random bytes"))?;
    Ok(format!("shoal-{:032x}", u128::from_be_bytes(random)))
}

pub(super) async fn delete(request: &OciRequest<'_>, name: &RepositoryName, digest: Digest) -> OciResult {
    match request.state.registry.delete_blob(&request.repository(name), digest).await? {
        BlobDeletion::Deleted => Ok(reply::empty(StatusCode::ACCEPTED)),
        BlobDeletion::NotFound => Err(OciError::no_such_blob()),
        BlobDeletion::InUse => {
            Err(OciError::new(Code::Unsupported, "a manifest of this repository needs the blob")
                .header(header::ALLOW, "GET, HEAD"))
        }
    }
}
