//! STS: GetCallerIdentity, AssumeRole, AssumeRoleWithWebIdentity and GetSessionToken (STS API, 2011-06-15), which AWS
//! SDKs and Terraform call first.
//!
//! STS uses the query protocol, with a form as the request and XML as the response. Path and signatures are those of
//! the ECR API.

mod query;

use auth::actor::Actor;
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use control::access::signature::SignatureError;
use control::access::sts::{self, AssumeRole, Credentials, RoleSession};
use control::{Control, Error};
use proto::arn::{PrincipalArn, SessionName};
use proto::digest::{Algorithm, Digest};
use proto::sigv4::{self, SigV4Error};

use super::{EcrState, with_signed_request};
use node_core::api::body::read_all;
use node_core::api::observe::record_user;
use node_core::http::server::RequestContext;
pub(super) use query::is_query;
use query::{Form, StsError, element, render};

/// Maximum size of a form in bytes.
const MAX_FORM_SIZE: usize = 64 << 10;
const VERSION: &str = "2011-06-15";
/// Version of IAM's API, which has the same path and protocol.
const IAM_VERSION: &str = "2010-05-08";
const IAM_IS_UNSUPPORTED: &str = "IAM's API is not supported: manage users, groups, roles and policies with the \
                                  commands `shoal user`, `shoal group`, `shoal role` and `shoal policy`";

pub(super) async fn handle_request(ecr: &EcrState, parts: &Parts, body: Body) -> Response {
    let context = parts.extensions.get::<RequestContext>();
    let id = context.map(|context| context.request_id.to_string()).unwrap_or_default();
    render(&id, handle(ecr, parts, body).await)
}

async fn handle(ecr: &EcrState, parts: &Parts, body: Body) -> Result<(&'static str, String), StsError> {
    let connection = parts.extensions.get::<RequestContext>().ok_or_else(StsError::server)?;
    let body: Bytes = read_all(body, MAX_FORM_SIZE)
        .await
        .map_err(|_| StsError::invalid("the form is too long or incomplete"))?;
    let (control, form) = (&ecr.services.control, Form::parse(&body));
    let action = form.get("Action").filter(|_| form.get("Version") == Some(VERSION));
    if form.get("Version") == Some(IAM_VERSION) {
        return Err(StsError(StatusCode::BAD_REQUEST, "UnsupportedOperation", IAM_IS_UNSUPPORTED.to_owned()));
    }
    // The token takes the place of a signature.
    if action == Some("AssumeRoleWithWebIdentity") {
        return Ok(("AssumeRoleWithWebIdentity", assume_role_with_token(control, connection, &form).await?));
    }
    let signed = with_signed_request(parts, sigv4::SignedRequest::parse).inspect_err(|_| {
        ecr.api.metrics.refused_logins.inc();
    })?;
    let hash = Digest::of(Algorithm::Sha256, &body);
    sts::catch_up(control).await?;
    let signer = ecr.services.signatures.verify(&signed, &hash).await.inspect_err(|error| {
        if matches!(error, SignatureError::Refused(_)) {
            ecr.api.metrics.refused_logins.inc();
        }
    })?;
    record_user(&signer.identity.caller);
    if signer.scope.service.as_str() != "sts" {
        return Err(SigV4Error::Invalid(sigv4::Invalid::Scope).into());
    }
    let actor = control.actor(signer.identity, connection.into());
    match action {
        Some("GetCallerIdentity") => Ok(("GetCallerIdentity", caller_identity(control, &actor)?)),
        Some("AssumeRole") => Ok(("AssumeRole", assume_role(control, &actor, &form).await?)),
        Some("GetSessionToken") => {
            form.refuse_session_restrictions()?;
            let credentials = sts::session_token(control, &actor, form.seconds()).await?;
            Ok(("GetSessionToken", credentials_xml(&credentials)))
        }
        _ => {
            let message = "Could not find operation for the given Action and Version";
            Err(StsError(StatusCode::BAD_REQUEST, "InvalidAction", message.to_owned()))
        }
    }
}

fn caller_identity(control: &Control, actor: &Actor) -> Result<String, StsError> {
    let (caller, id) = (actor.caller(), sts::user_id(control, actor)?);
    let account = caller.account().ok_or_else(StsError::server)?;
    Ok([element("Arn", &caller.to_string()), element("UserId", &id), element("Account", account.as_str())]
        .concat())
}

fn role_request(form: &Form) -> Result<AssumeRole, StsError> {
    form.refuse_session_restrictions()?;
    let arn = form.required("RoleArn")?;
    let Ok(PrincipalArn::Role(account, name)) = arn.parse() else {
        return Err(StsError::invalid(format!("{} is invalid", shorten(arn))));
    };
    let session = form.required("RoleSessionName")?;
    let session_name = SessionName::new(&name, session).ok().filter(|_| session.len() >= 2);
    let session_name = session_name
        .ok_or_else(|| StsError::invalid("RoleSessionName must have 2 to 64 letters, digits and +=,.@_-"))?;
    Ok(AssumeRole { account, role: name, session: session_name, seconds: form.seconds() })
}

async fn assume_role(control: &Control, actor: &Actor, form: &Form) -> Result<String, StsError> {
    let (request, arn) = (role_request(form)?, form.required("RoleArn")?);
    let session = sts::assume_role(control, actor, request).await.map_err(|error| match error {
        Error::Denied(_) | Error::LoginNeeded | Error::LoginRefused(_) => {
            StsError::denied(actor.caller(), "sts:AssumeRole", arn)
        }
        error => error.into(),
    })?;
    Ok(session_xml(&session))
}

async fn assume_role_with_token(
    control: &Control,
    connection: &RequestContext,
    form: &Form,
) -> Result<String, StsError> {
    let (request, token) = (role_request(form)?, form.required("WebIdentityToken")?);
    let (assumed, index) = sts::check_web_identity(control, connection.into(), &request, token).await?;
    record_user(&assumed.caller);
    let session = sts::web_identity_session(control, &assumed, request.seconds, index).await?;
    let parts = [
        session_xml(&session),
        element("SubjectFromWebIdentityToken", &assumed.token.subject),
        element("Audience", &assumed.audience),
        element("Provider", &assumed.provider.name.arn(&request.account)),
    ];
    Ok(parts.concat())
}

fn session_xml(RoleSession { caller, user_id, credentials }: &RoleSession) -> String {
    let user = [element("AssumedRoleId", user_id), element("Arn", &caller.to_string())].concat();
    format!("<AssumedRoleUser>{user}</AssumedRoleUser>{}", credentials_xml(credentials))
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
