//! Errors of the admin API: status code, and a message that names the remedy.

use std::fmt::Display;

use axum::Json;
use axum::extract::rejection::{JsonRejection, QueryRejection};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use cluster::{ProposeError, ReadError, StorageError};
use cluster_core::command::{Limit, PrincipalRefusal, ResourceKind};
use cluster_core::state::StateError;
use proto::admin::ErrorBody;

use node_core::adapters::secrets::SecretsError;
use node_core::api::observe::Refusal;
use node_core::auth::keyring::KeyringError;
use node_core::registry::RegistryError;
use node_core::registry::credential::CredentialError;
use node_core::telemetry::log::error_chain;

pub(crate) type AdminResult<T> = Result<T, AdminError>;

#[derive(Debug)]
pub(crate) enum AdminError {
    /// 401.
    LoginNeeded,
    /// 401. The message gives the reason.
    LoginRefused(String),
    /// 403.
    Denied,
    /// 429.
    Throttled,
    /// 404. The message names the missing resource.
    NotFound(&'static str),
    /// 400. The message says which input is expected.
    Invalid(String),
    /// 409. The message names the obstacle.
    Conflict(String),
    /// 503. The same request may succeed later.
    Unavailable(&'static str),
}

/// Error for a response of the state machine that does not fit the proposed command.
pub(super) const UNEXPECTED_RESPONSE: AdminError =
    AdminError::Unavailable("unexpected response of the state machine");

impl AdminError {
    /// Converts the error of an invalid input.
    pub(crate) fn invalid(error: impl Display) -> Self {
        Self::Invalid(error.to_string())
    }

    pub(super) fn conflict(obstacle: impl Display) -> Self {
        Self::Conflict(obstacle.to_string())
    }

    /// Returns the status code and the message of the response.
    pub(crate) fn into_message(self) -> (StatusCode, String) {
        match self {
            Self::LoginNeeded => (StatusCode::UNAUTHORIZED, "user or password is wrong or missing".into()),
            Self::LoginRefused(message) => (StatusCode::UNAUTHORIZED, message),
            Self::Denied => (StatusCode::FORBIDDEN, "not allowed".into()),
            Self::Throttled => (StatusCode::TOO_MANY_REQUESTS, "too many wrong passwords: wait".into()),
            Self::NotFound(what) => (StatusCode::NOT_FOUND, what.into()),
            Self::Invalid(message) => (StatusCode::BAD_REQUEST, message),
            Self::Conflict(message) => (StatusCode::CONFLICT, message),
            Self::Unavailable(message) => (StatusCode::SERVICE_UNAVAILABLE, message.into()),
        }
    }
}

impl From<QueryRejection> for AdminError {
    fn from(error: QueryRejection) -> Self {
        Self::Invalid(error.body_text())
    }
}

impl From<JsonRejection> for AdminError {
    fn from(error: JsonRejection) -> Self {
        Self::Invalid(error.body_text())
    }
}

impl From<RegistryError> for AdminError {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::NotCreated | RegistryError::OverQuota(_) => Self::Conflict(error.to_string()),
            RegistryError::Read(error) => error.into(),
            error => {
                tracing::warn!(reason = %error_chain(&error), "admin request failed");
                Self::Unavailable("the change may not have been committed: is a majority of the voters up?")
            }
        }
    }
}

impl From<PrincipalRefusal> for AdminError {
    fn from(refusal: PrincipalRefusal) -> Self {
        match refusal {
            PrincipalRefusal::NotFound(kind) => Self::NotFound(not_found_message(kind)),
            PrincipalRefusal::Exists(kind) => {
                let kind = kind_name(kind);
                Self::Conflict(format!(
                    "this {kind} exists already: choose another name, or change that {kind}"
                ))
            }
            PrincipalRefusal::InUse(ResourceKind::User) => {
                Self::conflict("the group still has users: remove them first with `shoal user leave`")
            }
            PrincipalRefusal::InUse(kind) => Self::Conflict(format!(
                "there is still this: {}. Remove it first, or use --force to delete everything",
                kind_name(kind)
            )),
            PrincipalRefusal::LimitExceeded(limit) => Self::Conflict(limit_message(limit)),
            PrincipalRefusal::Changed => {
                Self::conflict("another request has changed it meanwhile: try again")
            }
        }
    }
}

fn kind_name(kind: ResourceKind) -> &'static str {
    match kind {
        ResourceKind::Account => "account",
        ResourceKind::User => "user",
        ResourceKind::Group => "group",
        ResourceKind::Role => "role",
        ResourceKind::Policy => "policy",
        ResourceKind::AccessKey => "access key",
        ResourceKind::RobotToken => "robot token",
        ResourceKind::Password => "password",
    }
}

fn not_found_message(kind: ResourceKind) -> &'static str {
    match kind {
        ResourceKind::Account => "there is no such account",
        ResourceKind::User => "there is no such user",
        ResourceKind::Group => "there is no such group",
        ResourceKind::Role => "there is no such role",
        ResourceKind::Policy => "there is no such policy",
        ResourceKind::AccessKey => "there is no such access key",
        ResourceKind::RobotToken => "there is no such robot token",
        ResourceKind::Password => "there is no password",
    }
}

fn limit_message(limit: Limit) -> String {
    let what = match limit {
        Limit::Text => "bytes of one text",
        Limit::Users => "users of an account",
        Limit::Groups => "groups of an account",
        Limit::Roles => "roles of an account",
        Limit::GroupsOfUser => "groups of a user",
        Limit::Policies => "policies of one principal",
        Limit::PolicyBytes => "bytes of the policies of one principal",
        Limit::TrustPolicyBytes => "bytes of a trust policy",
        Limit::SessionSeconds => "seconds of a session (at least 900)",
        Limit::AccessKeys => "access keys of one principal (delete one first)",
        Limit::RobotTokens => "robot tokens of an account",
        Limit::RobotTokensOfOwner => "robot tokens of one principal",
        Limit::TokenPolicyBytes => "bytes of a robot token's policy",
        Limit::RevokedTokens => "revoked authorization tokens",
    };
    format!("{what}: at most {}", limit.max_value())
}

impl From<CredentialError> for AdminError {
    fn from(error: CredentialError) -> Self {
        tracing::warn!(reason = %error_chain(&error), "secret not encrypted");
        Self::Unavailable("the secret cannot be encrypted now: is a majority of the voters up?")
    }
}

impl From<ReadError> for AdminError {
    fn from(error: ReadError) -> Self {
        tracing::warn!(reason = %error_chain(&error), "admin request failed");
        Self::Unavailable("the metadata cannot be read just now: is a majority of the voters up?")
    }
}

impl From<ProposeError> for AdminError {
    fn from(error: ProposeError) -> Self {
        tracing::warn!(reason = %error_chain(&error), "admin request failed");
        Self::Unavailable("the change may not have been committed: is a majority of the voters up?")
    }
}

impl From<SecretsError> for AdminError {
    fn from(error: SecretsError) -> Self {
        tracing::warn!(reason = %error_chain(&error), "admin request failed");
        match error {
            SecretsError::Edge => Self::conflict("this node is an edge: send the request to a full node"),
            SecretsError::Keyring(KeyringError::TooManyKeys) => {
                Self::conflict("the node has reached its maximum number of encryption keys")
            }
            _ => Self::Unavailable("secrets cannot be encrypted just now: is a majority of the voters up?"),
        }
    }
}

impl From<StateError<StorageError>> for AdminError {
    fn from(error: StateError<StorageError>) -> Self {
        ReadError::from(error).into()
    }
}

impl IntoResponse for AdminError {
    fn into_response(self) -> Response {
        let remedy = match self {
            Self::Denied => Some(Refusal::GRANT),
            Self::Throttled => Some(Refusal::TRUST_PROXY),
            _ => None,
        };
        let (status, message) = self.into_message();
        // Cuts the logged reason at serde's "invalid type", which quotes the value: it may be a password sent as a
        // number.
        let reason = message.split("invalid type").next().unwrap_or_default().to_owned().into();
        let code = status.canonical_reason().unwrap_or_default();
        let mut response = (status, Json(ErrorBody { message })).into_response();
        response.extensions_mut().insert(Refusal { code, reason, remedy });
        let headers = response.headers_mut();
        if status == StatusCode::UNAUTHORIZED {
            let challenge = axum::http::HeaderValue::from_static("Basic realm=\"shoal\"");
            headers.insert(header::WWW_AUTHENTICATE, challenge);
        }
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(header::RETRY_AFTER, axum::http::HeaderValue::from_static("1"));
        }
        response
    }
}
