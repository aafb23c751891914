//! `GET`, `HEAD` and `DELETE /v2/<name>/blobs/<digest>`.

use std::sync::atomic::Ordering;

use auth::AuthMethod;
use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use blobs::BlobCopy;
use bytes::Bytes;
use cluster_core::key::RepositoryId;
use cluster_core::record::BlobRecord;
use futures::TryFutureExt;
use proto::digest::Digest;
use proto::name::RepositoryName;
use proto::range::{ByteRange, MAX_RANGES, RangeSelection};
use runtime::telemetry::metrics::OperationLabels;
use store::delete::delete_blob;
use store::fetch::{first_bytes_overdue, open_blob, open_blob_once};
use store::{BlobDeletion, OpenBlob};

use super::blob_body::{self, Segment};
use super::error::{Code, OciError, OciResult};
use super::reply::BLOB_MEDIA_TYPE;
use super::request::OciRequest;
use super::upstream::{self, Forwarded};
use super::{conditions, image_error, reply, upstream_layer};
use crate::images::Answer;
use crate::layers::{self, Failure, Fallbacks, Layer, Open, Purpose};

pub(super) async fn read(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    digest: Digest,
    head: bool,
) -> OciResult {
    let purpose = match request.identity.auth_method {
        _ if head => Purpose::Check,
        AuthMethod::Scanner => Purpose::Scan,
        _ => Purpose::Pull,
    };
    answer(request, &request.repository(name), digest, purpose).await
}

/// Answers a request with a token of GetDownloadUrlForLayer.
pub(super) async fn download(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
    digest: Digest,
) -> OciResult {
    answer(request, repository, digest, Purpose::Download).await
}

async fn answer(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
    digest: Digest,
    purpose: Purpose,
) -> OciResult {
    let (images, actor, head) = (&request.state.images, request.actor(), request.is_head());
    let failed = |error| image_error::convert(request, &repository.name, error, OciError::no_such_blob);
    let mut open = Open { purpose, route: upstream::first_route(request, repository)?, streams: true };
    loop {
        let response = match layers::open(images, &actor, repository, digest, open).await.map_err(failed)? {
            Answer::Here(Layer::Stored(copy, record)) => match respond(request, copy, &record, head).await {
                Err(error) if error.http_status().is_server_error() => {
                    let failure = if error.is_out_of_space() { Failure::NoRoom } else { Failure::NotSent };
                    let fallbacks =
                        layers::fallbacks(images.upstreams(), repository, digest, &record, failure)?;
                    return Box::pin(answer_by(request, fallbacks, digest, error)).await;
                }
                result => return result,
            },
            Answer::Here(Layer::PassedOn((size, bytes))) => upstream_layer::response(
                &digest,
                size,
                if head { Body::empty() } else { Body::from_stream(bytes) },
            ),
            Answer::Here(Layer::Arriving(import, size)) => {
                match upstream_layer::arriving(request, import, &digest, size)? {
                    Some(response) => response,
                    None => {
                        open.streams = false;
                        continue;
                    }
                }
            }
            Answer::Forward(forward) => {
                match Box::pin(upstream_layer::forward(request, repository, digest, forward.node)).await? {
                    Ok(Forwarded::Answered(response)) => response,
                    Ok(Forwarded::Failed(route)) => {
                        open.route = route;
                        continue;
                    }
                    Err(cut_off) => return Err(failed(cut_off.into())),
                }
            }
        };
        return Ok(with_location(request, response));
    }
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
    let mut response = send(request, &copy, record, selection, head).await?;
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

/// Answers for a layer that this node could not send. `error` is the answer if nothing else has the layer.
async fn answer_by(
    request: &OciRequest<'_>,
    fallbacks: Fallbacks<'_>,
    digest: Digest,
    error: OciError,
) -> OciResult {
    for (forwarder, node) in request.state.forwarder.iter().cycle().zip(fallbacks.nodes.iter().copied()) {
        match forwarder.forward(node, request.parts, request.connection, Body::empty()).await {
            Ok(response) if !response.status().is_server_error() => return Ok(response),
            Ok(_) => {}
            Err(error) => {
                let reason = runtime::telemetry::log::error_chain(&error);
                tracing::warn!(node.id = %node, %reason, "cannot forward a pull to a node that has the blob");
            }
        }
    }
    match fallbacks.upstream_bytes().await {
        Some((size, bytes)) => {
            Ok(with_location(request, upstream_layer::response(&digest, size, Body::from_stream(bytes))))
        }
        None if fallbacks.is_bucket_at_fault => Err(OciError::bucket_unavailable()),
        None => Err(error),
    }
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
/// comes before the status is sent. An edge waits only for some seconds.
async fn open(
    request: &OciRequest<'_>,
    copy: &BlobCopy,
    record: &BlobRecord,
    segments: Vec<Segment>,
) -> OciResult<Body> {
    let store = request.state.images.store();
    let opened =
        match request.parts.headers.get(header::CACHE_CONTROL).is_some_and(|value| value == "no-store")
            || request.identity.auth_method == AuthMethod::Scanner
        {
            true => open_blob_once(store, copy, record).await?,
            false => open_blob(store, copy, record).await?,
        };
    if matches!(opened, OpenBlob::Local(_)) {
        store.source_bytes().disk.fetch_add(segments.iter().map(Segment::len).sum(), Ordering::Relaxed);
    }
    let overdue = first_bytes_overdue(store, &opened);
    let frames = request.connection.frames.clone();
    let sending = blob_body::BlobSource { store: store.clone(), copy: *copy, record: record.clone(), frames };
    let mut body = Box::pin(blob_body::body(sending, opened, segments));
    tokio::select! {
        biased;
        body = &mut body => return Ok(body?),
        overdue = overdue => overdue?,
    }
    Ok(Body::from_stream(body.map_ok(Body::into_data_stream).map_err(axum::Error::new).try_flatten_stream()))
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
    match delete_blob(request.state.images.store(), &request.repository(name), digest).await? {
        BlobDeletion::Deleted => Ok(reply::empty(StatusCode::ACCEPTED)),
        BlobDeletion::NotFound => Err(OciError::no_such_blob()),
        BlobDeletion::InUse => {
            Err(OciError::new(Code::Unsupported, "a manifest of this repository needs the blob")
                .header(header::ALLOW, "GET, HEAD"))
        }
    }
}
