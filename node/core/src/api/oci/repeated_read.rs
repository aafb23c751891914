//! Answers a repeated read of a manifest with the earlier response, as long as no log entry was applied.
//!
//! These can change without an entry, and are always checked: the login's expiry, the leader, the gate and the request
//! quota. Nothing is kept for passwords, for policies with conditions, for caches, or at edges.

use std::sync::Arc;

use auth::{AuthMethod, Identity};
use axum::body::{Body, HttpBody as _};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::Response;
use cluster::ReadError;
use cluster_core::access::{Action, Permission};
use proto::image_manifests::STORED_ONLY_HEADER;
use proto::import::IMPORT_HEADER;
use proto::name::{Reference, RepositoryName};
use upstream::upstream_of;

use super::error::{OciError, OciResult};
use super::request::{OciRequest, OciState};
use super::response_cache::KeptResponse;
use super::{edge, manifest, metering};
use crate::http::registry_host::request_host;
use crate::http::server::RequestContext;
use crate::images::EarlierRead;

/// Size of the largest manifest that is kept, in bytes.
const MAX_CONTENT_BYTES: usize = 64 << 10;
/// Memory of a kept response without its content and the scopes of its token, in bytes.
const RESPONSE_OVERHEAD: usize = 4 << 10;

/// Returns all of the request that a response depends on. `None`: its response is not kept.
fn key(api: &OciState, parts: &Parts) -> Option<Vec<u8>> {
    let Parts { method, uri, headers, .. } = parts;
    let mut logins = headers.get_all(header::AUTHORIZATION).iter();
    let login = logins.next().map(|login| login.as_bytes());
    let is_plain = matches!(*method, Method::GET | Method::HEAD)
        && uri.path().contains("/manifests/")
        && uri.query().is_none()
        && EarlierRead::is_repeatable_at(api.images.store())
        && api.forwarder.is_some()
        && login.is_none_or(|login| login.starts_with(b"Bearer "))
        && logins.next().is_none()
        && !manifest::is_from_export(headers)
        && !headers.keys().any(|name| {
            name == header::IF_NONE_MATCH
                || name == edge::MIN_INDEX_HEADER
                || name == IMPORT_HEADER
                || name == STORED_ONLY_HEADER
        });
    if !is_plain {
        return None;
    }
    let [method, host, path] = [method.as_str(), request_host(parts)?, uri.path()].map(str::as_bytes);
    Some([method, host, path, login.unwrap_or_default()].join(&b'\n'))
}

pub(super) fn find(api: &OciState, parts: &Parts) -> Option<Arc<KeptResponse>> {
    let key = key(api, parts)?;
    api.repeated_reads.0.get(api.images.store().metadata().applied_index(), &key)?
}

impl KeptResponse {
    /// `None`: the request has to be answered anew.
    pub(super) async fn repeat(&self, api: &OciState, parts: &Parts) -> OciResult<Option<Response>> {
        let Some(connection) = parts.extensions.get::<RequestContext>() else { return Ok(None) };
        let actor = api.actor(self.identity.clone(), connection);
        if api.authenticator.check_again(&self.identity).await.is_err()
            || !self.read.repeat(&api.images, &actor).await?
        {
            return Ok(None);
        }
        let size = self.content.len() as u64;
        api.metrics.repeated_reads.inc();
        manifest::count_sent(api, size);
        metering::count(api, connection, &self.read.repository, parts.method == Method::GET, size);
        let mut response = Response::new(self.content.clone().into());
        response.headers_mut().clone_from(&self.headers);
        Ok(Some(response))
    }
}

/// Keeps the response to the second of equal requests. Most tokens read each manifest only once.
pub(super) async fn keep(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    reference: Reference,
    response: Response,
) -> OciResult {
    let OciRequest { state: api, identity, applied_index: index, .. } = request;
    let is_plain = response.status() == StatusCode::OK
        && !response.headers().contains_key(header::WARNING)
        && response.body().size_hint().exact().is_some_and(|size| size <= MAX_CONTENT_BYTES as u64)
        && identity.auth_method != AuthMethod::Scanner
        && (identity.grants.is_some() || *identity == Identity::ANONYMOUS);
    let Some(key) = key(api, request.parts).filter(|_| is_plain) else { return Ok(response) };
    let cache = &api.repeated_reads.0;
    if cache.get(*index, &key).is_none() {
        cache.insert(*index, key, None, 0);
        return Ok(response);
    }
    let (repository, metadata) = (request.repository(name), api.images.store().metadata());
    let tag = if let Reference::Tag(tag) = &reference { Some(tag.clone()) } else { None };
    let permission = request.permission(Action::ReadManifest, Some(name));
    let permission = tag.into_iter().fold(permission, Permission::with_tag);
    let is_lasting = upstream_of(api.images.store(), &repository)?.is_none()
        && api
            .authorizer
            .always_allows(&metadata.read_local()?, identity, &permission)
            .map_err(ReadError::from)?
        && metadata.applied_index() == *index;
    let Some(digest) = manifest::served_digest(&response).filter(|_| is_lasting) else { return Ok(response) };
    let (head, body) = response.into_parts();
    let content = axum::body::to_bytes(body, MAX_CONTENT_BYTES).await;
    let content = content.map_err(|error| OciError::unavailable(error.to_string()))?;
    let read =
        EarlierRead { index: *index, repository, reference, purpose: manifest::purpose(request), digest };
    let size = RESPONSE_OVERHEAD + key.len() + content.len();
    cache.insert(
        *index,
        key,
        Some(KeptResponse {
            read,
            identity: identity.clone(),
            headers: head.headers.clone(),
            content: content.clone(),
        }),
        size,
    );
    Ok(Response::from_parts(head, Body::from(content)))
}
