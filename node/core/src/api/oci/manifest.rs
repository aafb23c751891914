//! `GET`, `HEAD`, `PUT` and `DELETE /v2/<name>/manifests/<reference>`.

use ::upstream::Freshness;
use auth::{AuthMethod, Identity};
use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use cluster_core::command::Author;
use cluster_core::command::ImageRefusal;
use cluster_core::command::image::ImageIdentifier;
use proto::copied::{AT_ARRIVAL_MS, Copied, FIRST_PUSHED_HEADER, LAST_PUSHED_HEADER};
use proto::digest::{Algorithm, Digest};
use proto::image_manifests::{STORED_ONLY_HEADER, is_own_tag};
use proto::integration::EXPORT_USER_AGENT;
use proto::manifest::Manifest;
use proto::name::{Reference, RepositoryName, Tag};
use proto::referrer_list::LIST_BASE_HEADER;
use proto::route::{ROUTE_HEADER, RouteError};
use runtime::telemetry::metrics::OperationLabels;
use serde_json::json;
use store::cache_rule::is_excluded_from_cache;
use store::delete::wait_until_applied;
use store::pull::is_archived;
use store::{FoundManifest, ManifestPut, ManifestRefusal, PutSource, RegistryError};

use super::error::{Code, OciError, OciResult};
use super::manifest_body::read_manifest_body;
use super::operation::{MAX_TAGS_PER_PUSH, Operation};
use super::request::{OciRequest, host};
use super::upstream::Forwarded;
use super::{access, conditions, image_error, reply, upstream};
use crate::images::{self, Answer, Deletion, ImageError, Pull, Purpose, Read, ReadImage};

const OCI_TAG: HeaderName = HeaderName::from_static("oci-tag");
const OCI_SUBJECT: HeaderName = HeaderName::from_static("oci-subject");
/// Number of headers in a response with a manifest, with those that all responses get.
const USUAL_HEADERS: usize = 10;
/// Size up to which a manifest is parsed and hashed on the thread of its request, in bytes. This takes well below a
/// millisecond. Larger ones, of up to 4 MiB, would block the other requests on that thread.
const MAX_INLINE_BYTES: usize = 16 << 10;

fn read_error(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    reference: &Reference,
    error: ImageError,
) -> OciError {
    let (images, repository) = (&request.state.images, request.repository(name));
    match error {
        ImageError::NotFound
            if !request.is_head() && is_excluded_from_cache(images.store(), &repository).unwrap_or(false) =>
        {
            let message =
                "no such manifest here, and the cache excludes this repository: see `shoal cache list`";
            OciError::new(Code::ManifestUnknown, message)
        }
        ImageError::NotFound if is_archived(images.store(), &repository, reference).unwrap_or(false) => {
            let message =
                "no such manifest: the image is archived; `aws ecr update-image-storage-class` restores it";
            OciError::new(Code::ManifestUnknown, message)
        }
        // Some clients log in only after a challenge, and with their login they may read the manifest to sign or replace it.
        ImageError::Gate(_)
            if request.is_head()
                && request.identity == Identity::ANONYMOUS
                && request.state.forwarder.is_some() =>
        {
            access::challenge(request, &Operation::ReadManifest(name.clone(), reference.clone()), None)
        }
        error => image_error::convert(request, name, error, OciError::no_such_manifest),
    }
}

pub(super) async fn read(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    reference: &Reference,
) -> OciResult {
    let (images, repository, actor) = (&request.state.images, request.repository(name), request.actor());
    let failed = |error| read_error(request, name, reference, error);
    let mut read = Read {
        purpose: purpose(request),
        needs_content: !request.is_head(),
        wants_newest: upstream::wants_newest(request),
        route: upstream::first_route(request, &repository)?,
    };
    let pull = Pull { images, actor: &actor, repository: &repository, reference, purpose: read.purpose };
    let ReadImage { manifest, content, freshness, violation, is_new } = loop {
        let answer = images::read(images, &actor, &repository, reference, read).await;
        access::authorize_again(request, name, reference).await?;
        let forward = match answer.map_err(failed)? {
            Answer::Here(image) => break image,
            Answer::Forward(forward) => forward,
        };
        // Boxed, so that its memory is not part of every read.
        let forwarded = Box::pin(upstream::forward(request, &repository, Some(reference), forward)).await;
        access::authorize_again(request, name, reference).await?;
        match forwarded.map_err(failed)? {
            Forwarded::Answered(response) => {
                if let Some(digest) = served_digest(&response) {
                    pull.audit(&digest);
                }
                return Ok(response);
            }
            Forwarded::Failed(route) => read.route = route,
        }
    };
    let is_forwarded = request.state.forwarder.is_none();
    if is_forwarded { pull.record_use(&manifest.digest) } else { pull.record(&manifest.digest) }?;
    let cache = match reference {
        Reference::Tag(_) => "no-cache",
        Reference::Digest(_) => "private, max-age=31536000, immutable",
    };
    if conditions::not_modified(&request.parts.headers, &manifest.digest) {
        return Ok(with_content_headers(StatusCode::NOT_MODIFIED.into_response(), &manifest, cache));
    }
    if read.needs_content {
        let operation = OperationLabels { operation: "ReadManifest" };
        request.state.metrics.response_bytes.get_or_create(&operation).inc_by(manifest.size);
    }
    let mut response = Response::new(if read.needs_content { Body::from(content) } else { Body::empty() });
    response.headers_mut().reserve(USUAL_HEADERS);
    response.headers_mut().insert(header::CONTENT_LENGTH, manifest.size.into());
    reply::append_header(&mut response, header::CONTENT_TYPE, &manifest.media_type);
    if let Freshness::Stale(age) = freshness {
        reply::mark_stale(&mut response, age);
    }
    if is_new {
        reply::warn(&mut response, upstream::NEW_IMAGE_WARNING);
    }
    if let Some(decision) = violation {
        image_error::warn(&mut response, &decision);
    }
    Ok(with_content_headers(response, &manifest, cache))
}

fn purpose(request: &OciRequest<'_>) -> Purpose {
    let is_from_export =
        request.parts.headers.get(header::USER_AGENT).is_some_and(|agent| agent == EXPORT_USER_AGENT);
    match (is_from_export, request.is_head()) {
        _ if request.identity.auth_method == AuthMethod::Scanner => Purpose::Scan,
        _ if request.parts.headers.contains_key(STORED_ONLY_HEADER) => Purpose::Bundle,
        (false, false) => Purpose::Pull,
        (false, true) => Purpose::Check,
        (true, false) => Purpose::ExportPull,
        (true, true) => Purpose::ExportCheck,
    }
}

fn with_content_headers(mut response: Response, manifest: &FoundManifest, cache: &'static str) -> Response {
    reply::set_digest_headers(&mut response, &manifest.digest);
    if let Some(date) = conditions::http_date(manifest.pushed_ms) {
        reply::append_header(&mut response, header::LAST_MODIFIED, &date);
    }
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(cache));
    response
}

pub(super) async fn put(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    reference: Reference,
    body: Body,
) -> OciResult {
    let tags = tags(request, &reference)?;
    let condition = conditions::write_condition(&request.parts.headers)?;
    let content = read_manifest_body(request, body).await?;
    let operation = OperationLabels { operation: "PutManifest" };
    request.state.metrics.request_bytes.get_or_create(&operation).inc_by(content.len() as u64);
    let (algorithm, url_digest) = match reference {
        Reference::Digest(url_digest) => (url_digest.algorithm(), Some(url_digest)),
        Reference::Tag(_) => (Algorithm::Sha256, None),
    };
    let content_type = request.header(header::CONTENT_TYPE)?.map(str::to_owned);
    let is_small = content.len() <= MAX_INLINE_BYTES;
    let parse = move || {
        let manifest = Manifest::parse(content_type.as_deref(), &content);
        (manifest, Digest::of(algorithm, &content), content)
    };
    let (manifest, digest, content) = if is_small {
        parse()
    } else {
        let parsed = tokio::task::spawn_blocking(parse).await;
        parsed.map_err(|_| OciError::unavailable("the node is shutting down"))?
    };
    let manifest = manifest?;
    if url_digest.is_some_and(|url_digest| url_digest != digest) {
        return Err(OciError::new(Code::DigestInvalid, "the manifest does not match the digest in the URL"));
    }
    let (subject, warnings) = (manifest.subject, manifest.warnings.clone());
    let (content, by) = (content.to_vec(), author(request)?);
    let put = ManifestPut { digest, content, manifest, tags: tags.clone(), condition, by };
    let (upstreams, repository) = (request.state.images.upstreams(), request.repository(name));
    let completed = images::complete_for_push(upstreams, &request.actor(), &repository, &put).await;
    let _leases =
        completed.map_err(|error| image_error::convert(request, name, error, OciError::no_such_manifest))?;
    let may_be_sparse = put.manifest.kind.is_index() && tags.iter().any(|tag| is_own_tag(tag, &digest));
    let list_base = own_header(request, LIST_BASE_HEADER, "a digest, or none")?;
    let source = PutSource::Oci { host: host(request.parts)?, copied: copied(request)?, list_base };
    images::put(upstreams, &repository, put, source)
        .await?
        .map_err(|refusal| refusal_error(name, refusal))?;

    let mut response = reply::created(&format!("/v2/{name}/manifests/{digest}"), &digest);
    if let Some(subject) = subject {
        reply::append_header(&mut response, OCI_SUBJECT, &subject.to_string());
    }
    if url_digest.is_some() && !tags.is_empty() {
        // One list in one header: some clients accept only a few headers.
        let list: Vec<&str> = tags.iter().map(Tag::as_str).collect();
        reply::append_header(&mut response, OCI_TAG, &list.join(", "));
    }
    warnings.iter().for_each(|warning| reply::warn(&mut response, warning));
    if may_be_sparse
        && let Some(warning) = images::sparse_warning(upstreams.store(), &repository, &digest).await
    {
        reply::warn(&mut response, warning);
    }
    Ok(response)
}

/// Returns the author of a push or a deletion, with the route that an export or a bundle names.
fn author(request: &OciRequest<'_>) -> OciResult<Author> {
    let route = request.header(HeaderName::from_static(ROUTE_HEADER))?.map(str::parse).transpose();
    let route = route.map_err(|error: RouteError| OciError::bad_request(error.to_string()))?;
    Ok(Author { route, ..request.author() })
}

fn copied(request: &OciRequest<'_>) -> OciResult<Option<Copied>> {
    let time = |name| own_header(request, name, "a time in milliseconds since 1970");
    let last_push_ms = time(LAST_PUSHED_HEADER)?.unwrap_or(AT_ARRIVAL_MS);
    Ok(time(FIRST_PUSHED_HEADER)?.map(|first_push_ms| Copied { first_push_ms, last_push_ms }))
}

fn own_header<T: std::str::FromStr>(
    request: &OciRequest<'_>,
    name: &'static str,
    expected: &str,
) -> OciResult<Option<T>> {
    let parsed = request.header(HeaderName::from_static(name))?.map(str::parse).transpose();
    parsed.map_err(|_| OciError::new(Code::ManifestInvalid, format!("{name} must be {expected}")))
}

/// Returns the tags to move: the one in the path, or the `tag` parameters (OCI distribution-spec, end-7b).
fn tags(request: &OciRequest<'_>, reference: &Reference) -> OciResult<Vec<Tag>> {
    if let Reference::Tag(tag) = reference {
        return Ok(vec![tag.clone()]);
    }
    let query = request.query();
    let count = query.all("tag").count();
    if count > MAX_TAGS_PER_PUSH {
        let message = format!("{count} tags were pushed at once: at most {MAX_TAGS_PER_PUSH} are allowed");
        return Err(OciError::new(Code::TagInvalid, message).status(StatusCode::URI_TOO_LONG));
    }
    let parsed: Result<Vec<Tag>, _> = query.all("tag").map(str::parse).collect();
    let mut tags = parsed.map_err(|error| OciError::new(Code::TagInvalid, error.to_string()))?;
    tags.sort();
    tags.dedup();
    Ok(tags)
}

fn refusal_error(name: &RepositoryName, refusal: ManifestRefusal) -> OciError {
    match refusal {
        ManifestRefusal::MissingBlobs(digests) => {
            let details = digests.iter().map(|digest| json!({"digest": digest.to_string()})).collect();
            OciError::new(Code::ManifestBlobUnknown, "the repository does not have this blob")
                .details(details)
                .remedy("push the blobs before the manifest: clients do this when the image is pushed again")
        }
        ManifestRefusal::SizeMismatch(sizes) => {
            let detail = |(digest, size): &(Digest, u64)| json!({"digest": digest.to_string(), "size": size});
            let details = sizes.iter().map(detail).collect();
            OciError::new(Code::SizeInvalid, "the manifest gives a wrong size for the blob").details(details)
        }
        ManifestRefusal::ConditionFailed(current) => {
            let error = OciError::new(Code::ManifestInvalid, "the condition of the request does not hold")
                .status(StatusCode::PRECONDITION_FAILED);
            match current {
                Some(current) => error.header(header::ETAG, &conditions::etag(&current)),
                None => error,
            }
        }
        ManifestRefusal::Recalled(_) => OciError::recalled(refusal.to_string()),
        ManifestRefusal::TagKept { .. } | ManifestRefusal::OtherList(_) => {
            OciError::new(Code::TagInvalid, refusal.to_string())
        }
        ManifestRefusal::OverQuota(_) => OciError::new(Code::Denied, refusal.to_string()),
        ManifestRefusal::SourceUnavailable(_) | ManifestRefusal::NeedsCluster => {
            OciError::unavailable(refusal.to_string())
        }
        ManifestRefusal::NoRepository
        | ManifestRefusal::AlreadyThere
        | ManifestRefusal::MissingChildren(_) => OciError::new(Code::ManifestInvalid, refusal.to_string()),
        // Amazon ECR's message, which some build tools look for.
        ManifestRefusal::TagImmutable(tag) => OciError::new(
            Code::TagInvalid,
            format!(
                "The image tag '{tag}' already exists in the '{name}' repository and cannot be overwritten because \
                 the tag is immutable."
            ),
        ),
    }
}

pub(super) async fn delete(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    reference: Reference,
) -> OciResult {
    let (repository, by) = (request.repository(name), author(request)?);
    let store = request.state.images.store();
    let (deletion, is_by_digest) = match reference {
        Reference::Tag(tag) => (Deletion::Tag(tag), false),
        Reference::Digest(digest) => (Deletion::Manifest(ImageIdentifier::Digest(digest)), true),
    };
    match images::delete(store, &repository, deletion, &by).await? {
        Ok(_) => {}
        Err(ImageRefusal::NotFound) => return Err(OciError::no_such_manifest()),
        Err(ImageRefusal::Protected) => return Err(RegistryError::Protected.into()),
        Err(ImageRefusal::ReferencedByIndex(index)) => {
            return Err(RegistryError::ReferencedByIndex(index).into());
        }
        Err(ImageRefusal::Kept(reason)) => {
            return Err(OciError::new(Code::Denied, format!("the image stays: {reason}")));
        }
        Err(_) => return Err(RegistryError::Unexpected.into()),
    }
    // Reads by digest may use an outdated state, so this deletion must reach all nodes before the response. Reads by tag
    // never do.
    if is_by_digest {
        wait_until_applied(store).await;
    }
    Ok(reply::empty(StatusCode::ACCEPTED))
}

pub(super) fn served_digest(response: &Response) -> Option<proto::digest::Digest> {
    response.headers().get("docker-content-digest")?.to_str().ok()?.parse().ok()
}
