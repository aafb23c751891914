//! STS: GetCallerIdentity, AssumeRole, GetSessionToken (STS API, 2011-06-15), which AWS SDKs and Terraform call first.
//!
//! STS uses the query protocol, with a form as the request and XML as the response. Path and signatures are those of
//! the ECR API.

mod query;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use cluster_core::access::{Caller, Permission, Resource};
use cluster_core::record::{Entity, EntityKind};
use cluster_core::state::principal::principal_info::principal_info;
use cluster_core::state::principal::role;
use proto::arn::{PrincipalArn, SessionName};
use proto::digest::{Algorithm, Digest};
use proto::sigv4::{self, SigV4Error};

use super::session::{self, Credentials};
use super::signature::{SignatureError, Signer};
use super::{EcrState, with_signed_request};
use node_core::api::body::read_all;
use node_core::api::observe::record_user;
use node_core::auth::authorizer::AccessResult;
use node_core::auth::{AuthMethod, Identity};
use node_core::http::server::RequestContext;
pub(super) use query::is_query;
use query::{Form, StsError, element, render};

/// Maximum size of a form in bytes.
const MAX_FORM_SIZE: usize = 64 << 10;
const VERSION: &str = "2011-06-15";
/// Session durations in seconds (STS API). In this order: default for a role, maximum for a role that another role
/// assumes, maximum for a user, default for a user, maximum for root.
const DEFAULT_ROLE_SECONDS: u64 = 3600;
const MAX_CHAINED_ROLE_SECONDS: u64 = 3600;
const MAX_USER_SECONDS: u64 = 129_600;
const DEFAULT_USER_SECONDS: u64 = 43_200;
const MAX_ROOT_SECONDS: u64 = 3600;

pub(super) async fn handle_request(ecr: &EcrState, parts: &Parts, body: Body) -> Response {
    let context = parts.extensions.get::<RequestContext>();
    let id = context.map(|context| context.request_id.to_string()).unwrap_or_default();
    render(&id, handle(ecr, parts, body).await)
}

async fn handle(ecr: &EcrState, parts: &Parts, body: Body) -> Result<(&'static str, String), StsError> {
    let connection = parts.extensions.get::<RequestContext>().ok_or_else(StsError::server)?;
    let signed = with_signed_request(parts, sigv4::SignedRequest::parse).inspect_err(|_| {
        ecr.api.metrics.refused_logins.inc();
    })?;
    let body: Bytes = read_all(body, MAX_FORM_SIZE)
        .await
        .map_err(|_| StsError::invalid("the form is too long or incomplete"))?;
    let hash = Digest::of(Algorithm::Sha256, &body);
    // Reads the newest state, because the credentials will be valid for hours at every node. A node without contact to
    // the cluster must not issue them.
    ecr.api.registry.metadata.read().await.map_err(StsError::unavailable)?;
    let signer = ecr.services.signatures.verify(&signed, &hash).await.inspect_err(|error| {
        if matches!(error, SignatureError::Refused(_)) {
            ecr.api.metrics.refused_logins.inc();
        }
    })?;
    record_user(&signer.caller);
    if signer.scope.service.as_str() != "sts" {
        return Err(SigV4Error::Invalid(sigv4::Invalid::Scope).into());
    }
    let form = Form::parse(&body);
    let is_ours = form.get("Version") == Some(VERSION);
    match form.get("Action").filter(|_| is_ours) {
        Some("GetCallerIdentity") => Ok(("GetCallerIdentity", caller_identity(ecr, &signer.caller)?)),
        Some("AssumeRole") => Ok(("AssumeRole", assume_role(ecr, connection, &signer, &form).await?)),
        Some("GetSessionToken") => {
            Ok(("GetSessionToken", session_token(ecr, connection, &signer, &form).await?))
        }
        _ => {
            let message = "Could not find operation for the given Action and Version";
            Err(StsError(StatusCode::BAD_REQUEST, "InvalidAction", message.to_owned()))
        }
    }
}

/// `GetCallerIdentity`, which needs no permission.
fn caller_identity(ecr: &EcrState, caller: &Caller) -> Result<String, StsError> {
    let reader = ecr.api.registry.metadata.read_local().map_err(StsError::unavailable)?;
    let account = caller.account().ok_or_else(StsError::server)?;
    let principal = principal_info(&reader, caller).map_err(StsError::unavailable)?;
    let id = caller.user_id(principal.ok_or_else(StsError::server)?.created_ms);
    Ok([element("Arn", &caller.to_string()), element("UserId", &id), element("Account", account.as_str())]
        .concat())
}

async fn assume_role(
    ecr: &EcrState,
    connection: &RequestContext,
    signer: &Signer,
    form: &Form,
) -> Result<String, StsError> {
    form.refuse_session_restrictions()?;
    let arn = form.required("RoleArn")?;
    let Ok(PrincipalArn::Role(account, name)) = arn.parse() else {
        return Err(StsError::invalid(format!("{} is invalid", shorten(arn))));
    };
    let session = form.required("RoleSessionName")?;
    let session_name = SessionName::new(&name, session).ok().filter(|_| session.len() >= 2);
    let session_name = session_name
        .ok_or_else(|| StsError::invalid("RoleSessionName must have 2 to 64 letters, digits and +=,.@_-"))?;
    let entity = Entity { account, kind: EntityKind::Role, name };
    let caller = &signer.caller;
    let denied = || StsError::denied(caller, "sts:AssumeRole", arn);
    let action = "sts:AssumeRole".parse().map_err(|_| StsError::server())?;
    let permission = Permission::for_operation(action, Resource::Entity(entity.clone()));
    // Root cannot assume roles (STS API, AssumeRole).
    if caller.is_root() {
        let reason = "root cannot assume a role".to_owned();
        ecr.api.authorizer.record(caller, connection.into(), &permission, false, reason);
        return Err(denied());
    }
    let identity = Identity::of(caller.clone(), AuthMethod::Signature);
    // Log index for the role's session. It must not be newer than the state from which the trust policy is read.
    let index = ecr.api.registry.metadata.applied_index();
    let reader = ecr.api.registry.metadata.read_local().map_err(StsError::unavailable)?;
    // A missing role has no trust policy, so the caller gets the same error as for a denied one.
    let record = role::role(&reader, &entity.account, &entity.name).map_err(StsError::unavailable)?;
    let result = ecr.api.authorizer.authorize(&reader, &identity, connection.into(), &permission);
    let is_allowed = result.map_err(StsError::unavailable)? == AccessResult::Allowed;
    let record = record.filter(|_| is_allowed).ok_or_else(denied)?;
    let mut max_seconds = u64::from(record.max_session_seconds);
    if matches!(caller, Caller::Session { .. }) {
        max_seconds = max_seconds.min(MAX_CHAINED_ROLE_SECONDS);
    }
    let seconds = form.seconds(DEFAULT_ROLE_SECONDS, max_seconds)?;
    let Entity { account, name: role, .. } = entity;
    let role_session = Caller::Session { account, role, name: session_name };
    let id = role_session.user_id(record.head.created_ms);
    let credentials = session::issue(&ecr.services.secrets, &role_session, None, seconds, index)
        .await
        .map_err(StsError::unavailable)?;
    let user = [element("AssumedRoleId", &id), element("Arn", &role_session.to_string())].concat();
    Ok(format!("<AssumedRoleUser>{user}</AssumedRoleUser>{}", credentials_xml(&credentials)))
}

/// `GetSessionToken`: returns temporary credentials of the caller, which scripts can use instead of a long-term key.
/// If that key is disabled, the credentials become invalid too.
async fn session_token(
    ecr: &EcrState,
    connection: &RequestContext,
    signer: &Signer,
    form: &Form,
) -> Result<String, StsError> {
    form.refuse_session_restrictions()?;
    let caller = &signer.caller;
    if signer.ends_ms.is_some() {
        return Err(StsError(
            StatusCode::FORBIDDEN,
            "AccessDenied",
            "Cannot call GetSessionToken with session credentials".to_owned(),
        ));
    }
    let max_seconds = if caller.is_root() { MAX_ROOT_SECONDS } else { MAX_USER_SECONDS };
    let seconds = form.seconds(DEFAULT_USER_SECONDS, max_seconds)?;
    let credentials =
        session::issue(&ecr.services.secrets, caller, signer.key.as_ref(), seconds, signer.index)
            .await
            .map_err(StsError::unavailable)?;
    let action = "sts:GetSessionToken".parse().map_err(|_| StsError::server())?;
    let account = caller.account().cloned().ok_or_else(StsError::server)?;
    let permission = Permission::for_operation(action, Resource::Account(account));
    let reason = "session tokens need no permission".to_owned();
    ecr.api.authorizer.record(caller, connection.into(), &permission, true, reason);
    Ok(credentials_xml(&credentials))
}

fn credentials_xml(credentials: &Credentials) -> String {
    let Credentials { key_id, secret, token, ends_ms } = credentials;
    let ends = std::time::UNIX_EPOCH + std::time::Duration::from_millis(*ends_ms);
    let ends = humantime::format_rfc3339_seconds(ends).to_string();
    let parts = [
        element("AccessKeyId", key_id),
        element("SecretAccessKey", secret),
        element("SessionToken", token),
        element("Expiration", &ends),
    ];
    format!("<Credentials>{}</Credentials>", parts.concat())
}

fn shorten(text: &str) -> String {
    text.chars().take(64).collect()
}
