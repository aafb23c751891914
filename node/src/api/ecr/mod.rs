//! Amazon ECR's API: `POST /` with `X-Amz-Target`.
//!
//! Each request is read completely. Then its signature and its input are checked, and a handler calls the operation
//! of the crate `control`. `proto::ecr` defines the operations and their input. This module translates them to and
//! from HTTP.

mod authorization;
mod backfill;
mod catalog;
mod cursor;
mod dispatch;
mod enhanced;
mod failure;
mod image;
mod image_id;
mod images;
mod layer;
mod policy;
mod preview;
mod put_image;
mod referrer;
mod registry;
mod replication;
mod repository;
mod request;
mod rule;
mod scan;
mod settings;
mod signing;
mod sts;
mod tag;
mod template;
mod upload;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use axum::routing::post;
use bytes::Bytes;
use control::Control;
use control::access::signature::{SignatureError, SignatureVerifier, Signer};
use control::lifecycle::preview::PreviewCache;
use failure::{EcrResult, server_failure, sigv4_failure};
use member::secrets::SecretsError;
use proto::digest::{Algorithm, Digest};
use proto::ecr::{Exception, Failure, Input, Model, Operation, OperationName, Output, Service};
use proto::identity::{AccountId, RegistryId};
use proto::sigv4::{self, SigV4Error};
use request::EcrRequest;
use store::RegistryError;
use tracing::Span;
use upload::ShortParts;

use node_core::api::body::{BodyError, read_all};
use node_core::api::observe::{Refusal, observe, record_user};
use node_core::api::oci::OciState;
use node_core::http::server::RequestContext;

const TARGET: HeaderName = HeaderName::from_static("x-amz-target");
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
const CONTENT_TYPE: &str = "application/x-amz-json-1.1";

/// State of signed requests, sessions and uploads on this node. Clones share it.
#[derive(Clone)]
pub(crate) struct EcrServices {
    signatures: Arc<SignatureVerifier>,

    /// Uploads on this node that have parts below the minimum size.
    short_parts: Arc<ShortParts>,
    previews: Arc<PreviewCache>,
    control: Control,
}

impl EcrServices {
    pub(crate) fn new(control: Control) -> Result<Self, SigV4Error> {
        let signatures = Arc::new(SignatureVerifier::new(&control)?);
        Ok(Self { signatures, short_parts: Arc::new(ShortParts::new()), previews: Arc::default(), control })
    }
}

/// State that all handlers share.
struct EcrState {
    /// State of the OCI API, which this API shares.
    api: Arc<OciState>,
    services: EcrServices,
}

pub(crate) fn router(api: Arc<OciState>, services: EcrServices) -> Router {
    Router::new().route("/", post(handle_request)).with_state(Arc::new(EcrState { api, services }))
}

async fn handle_request(State(ecr): State<Arc<EcrState>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let target = parts.headers.get(TARGET).and_then(|target| target.to_str().ok()).unwrap_or_default();
    let operation = Operation::from_target(target);
    let is_sts = target.is_empty() && sts::is_query(&parts);
    let name = if is_sts { "Sts" } else { operation.map_or("None", |operation| operation.name().as_str()) };
    // Boxed, because otherwise each future that awaits it would contain it again.
    let work = Box::pin(async {
        // A removed edge answers by itself, and so refuses.
        let forwards =
            ecr.api.images.store().edge().is_some() && !ecr.api.authenticator.authority.is_removed();
        let mut response = match operation {
            None if is_sts && !forwards => sts::handle_request(&ecr, &parts, body).await,
            None if is_sts => forward_to_leader(&ecr, &parts, body).await,
            None => render(Err(Failure::unknown_operation(target))),
            Some(_) if forwards => forward_to_leader(&ecr, &parts, body).await,
            Some(operation) => {
                handle(&ecr, &parts, body, operation).await.unwrap_or_else(|failure| render(Err(failure)))
            }
        };
        let id = parts.extensions.get::<RequestContext>().map(|context| context.request_id.to_string());
        if let Some(id) = id.and_then(|id| HeaderValue::try_from(id).ok()) {
            response.headers_mut().insert(REQUEST_ID, id);
        }
        response
    });
    observe(&ecr.api.metrics, &parts, name, parts.uri.path(), work).await
}

/// Forwards a request to the leader. An edge has no secrets with which it could check signatures.
async fn forward_to_leader(ecr: &EcrState, parts: &Parts, body: Body) -> Response {
    let (forwarder, leader) = (&ecr.api.forwarder, ecr.api.images.store().metadata().gateway());
    let connection = parts.extensions.get::<RequestContext>();
    let (Some(forwarder), Some(leader), Some(connection)) = (forwarder, leader, connection) else {
        return render(Err(Failure::server()));
    };
    let response = forwarder.forward(leader, parts, connection, body).await;
    response.unwrap_or_else(|error| render(Err(server_failure(error))))
}

async fn handle(ecr: &EcrState, parts: &Parts, body: Body, operation: Operation) -> EcrResult<Response> {
    let connection = parts.extensions.get::<RequestContext>().ok_or_else(Failure::server)?;
    // Checks the signature's form before it reads the body, so that unsigned requests cost little.
    let signed = with_signed_request(parts, sigv4::SignedRequest::parse).map_err(|error| {
        ecr.api.metrics.refused_logins.inc();
        sigv4_failure(error)
    })?;
    ecr.services.signatures.check_key_exists(&signed).await.map_err(|error| signature_failure(ecr, error))?;
    let limit = Model::body_limit(operation);
    let body = read_all(body, limit).await.map_err(|error| match error {
        BodyError::TooLarge { limit } => {
            Failure::serialization(format!("the body has more than {limit} bytes"))
        }
        BodyError::Broken(_) | BodyError::Slow => Failure::serialization("the body is incomplete"),
    })?;
    let signer = verify_signature(ecr, &signed, body.clone()).await?;
    let (caller, Signer { identity, scope }) = (signer.identity.caller.clone(), signer);
    record_user(&caller);
    // Public registries belong to no region that a signature could name.
    if scope.service.as_str() != operation.service().as_str() || scope.region.is_public() {
        return Err(sigv4_failure(SigV4Error::Invalid(sigv4::Invalid::Scope)));
    }
    let input = Model::check(operation, &body)?;
    if input.may_have("repositoryName") {
        Span::current().record("repository", input.optional_text("repositoryName"));
    }
    let own_account = caller.account().cloned().ok_or_else(Failure::server)?;
    // Rate limits apply to the caller's account, even for another account's registry. A forwarded request was counted
    // by the node that received it.
    let payer = RegistryId { account: own_account.clone(), region: scope.region.clone() };
    if ecr.api.forwarder.is_some() {
        ecr.api.images.store().count_request(&payer, &caller).map_err(|error| match error {
            RegistryError::TooManyRequests(_) => {
                Failure::new(Exception::Throttling, format!("Rate exceeded: {error}"))
            }
            error => server_failure(error),
        })?;
    }
    let account = named_account(operation, &input)?.unwrap_or(own_account);
    let registry = match operation.service() {
        Service::Ecr => RegistryId { account, region: scope.region },
        Service::EcrPublic => RegistryId::public(account),
    };
    let control = &ecr.services.control;
    let actor = control
        .actor(identity, connection.into())
        .with_ecr_request(operation.service(), request::condition_values(operation, &input));
    let mut call = EcrRequest { state: ecr, parts, connection, control, actor, registry, operation, input };
    if matches!(operation.name(), OperationName::UploadLayerPart | OperationName::CompleteLayerUpload)
        && let Some(response) = upload::forward_if_remote(&call, &body).await
    {
        return response;
    }
    if matches!(operation.name(), OperationName::InitiateLayerUpload)
        && let Some(response) = upload::initiate_elsewhere(&call, &body).await?
    {
        return Ok(response);
    }
    dispatch::dispatch(&mut call).await.map(|output| render(Ok(output)))
}

/// Returns the account of `registryId`, if the request has it. Some operations on public registries also accept an
/// alias, but no registry has one.
fn named_account(operation: Operation, input: &Input<'_>) -> EcrResult<Option<AccountId>> {
    if !input.may_have("registryId") {
        return Ok(None);
    }
    input.parse_optional("registryId").map_err(|invalid| {
        if Model::allows(operation, Exception::RegistryNotFound) {
            let text = format!(
                "The registry with id '{}' does not exist",
                input.optional_text("registryId").unwrap_or_default()
            );
            return Failure::new(Exception::RegistryNotFound, text);
        }
        invalid
    })
}

/// Calls `read` with the request in the form that its signature covers.
fn with_signed_request<T>(parts: &Parts, read: impl FnOnce(&sigv4::Request<'_>) -> T) -> T {
    let mut headers: Vec<(&str, &[u8])> =
        parts.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect();
    // The request target takes precedence over a Host header.
    if let Some(authority) = parts.uri.authority() {
        headers.retain(|(name, _)| *name != header::HOST);
        headers.push(("host", authority.as_str().as_bytes()));
    }
    read(&sigv4::Request {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        query: parts.uri.query().unwrap_or_default(),
        headers: &headers,
    })
}

/// Returns the signer of the request with this body.
async fn verify_signature(ecr: &EcrState, signed: &sigv4::SignedRequest, body: Bytes) -> EcrResult<Signer> {
    // Hashing up to 28 MiB must not block other requests on this thread.
    let hashed = tokio::task::spawn_blocking(move || Digest::of(Algorithm::Sha256, &body)).await;
    let body = hashed.map_err(|_| Failure::server())?;
    ecr.services.signatures.verify(signed, &body).await.map_err(|error| signature_failure(ecr, error))
}

fn signature_failure(ecr: &EcrState, error: SignatureError) -> Failure {
    match error {
        SignatureError::Refused(error) => {
            ecr.api.metrics.refused_logins.inc();
            sigv4_failure(error)
        }
        SignatureError::Expired => Failure::new(Exception::ExpiredToken, error.to_string()),
        SignatureError::NoAuthority(reason) => Failure::new(Exception::Server, reason.message()),
        // Clients would repeat the request after a 500.
        SignatureError::NoSecret(error @ SecretsError::KeyLost) => {
            Failure::new(Exception::UnrecognizedClient, error.to_string())
        }
        error => server_failure(error),
    }
}

fn render(result: EcrResult<Output>) -> Response {
    let mut response = match result {
        Ok(output) => Response::new(Body::from(output.render())),
        Err(failure) => {
            let mut response = Response::new(Body::from(failure.render()));
            *response.status_mut() =
                StatusCode::from_u16(failure.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            response.extensions_mut().insert(refusal(&failure));
            response
        }
    };
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    response
}

/// Returns the code, reason and remedy that the request log shows for an error response.
fn refusal(failure: &Failure) -> Refusal {
    let exception = failure.exception();
    let remedy = match exception {
        Exception::AccessDenied => Some(Refusal::GRANT),
        _ => None,
    };
    Refusal { code: exception.as_str(), reason: failure.message().to_owned().into(), remedy }
}
