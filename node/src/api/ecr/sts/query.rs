//! The query protocol (STS API, "Common Parameters", "Common Errors"): a form in, XML out.

use auth::provider_keys::SignatureError as KeyError;
use auth::web_identity::WebIdentityError;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use cluster_core::access::Caller;
use control::Error;
use control::access::signature::SignatureError;
use member::secrets::SecretsError;
use node_core::api::observe::Refusal;
use proto::oidc::token::TokenError;
use proto::sigv4::SigV4Error;
use runtime::telemetry::log::error_chain;

const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";

/// Error of STS: status, code and message.
#[derive(Debug)]
pub(super) struct StsError(pub(super) StatusCode, pub(super) &'static str, pub(super) String);

impl StsError {
    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self(StatusCode::BAD_REQUEST, "ValidationError", message.into())
    }

    pub(super) fn denied(caller: &Caller, action: &str, resource: &str) -> Self {
        let message =
            format!("User: {caller} is not authorized to perform: {action} on resource: {resource}");
        Self(StatusCode::FORBIDDEN, "AccessDenied", message)
    }

    /// Logs the error, and returns 500, after which clients try again.
    pub(super) fn unavailable(error: impl std::error::Error) -> Self {
        tracing::warn!(reason = %error_chain(&error), "request failed");
        Self::server()
    }

    pub(super) fn server() -> Self {
        let message = "The request processing has failed.".to_owned();
        Self(StatusCode::INTERNAL_SERVER_ERROR, "InternalFailure", message)
    }
}

impl From<Error> for StsError {
    fn from(error: Error) -> Self {
        match error {
            Error::Invalid(message) => Self::invalid(message),
            Error::LoginRefused(message) => Self(StatusCode::FORBIDDEN, "AccessDenied", message),
            Error::Unavailable(reason) => {
                Self(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", reason.to_owned())
            }
            error => Self::unavailable(error),
        }
    }
}

impl From<SigV4Error> for StsError {
    fn from(error: SigV4Error) -> Self {
        let (status, code) = match error {
            SigV4Error::Missing => (StatusCode::FORBIDDEN, "MissingAuthenticationToken"),
            SigV4Error::Incomplete(_) => (StatusCode::BAD_REQUEST, "IncompleteSignature"),
            SigV4Error::Unrecognized => (StatusCode::FORBIDDEN, "InvalidClientTokenId"),
            SigV4Error::Invalid(_) => (StatusCode::FORBIDDEN, "SignatureDoesNotMatch"),
        };
        Self(status, code, error.to_string())
    }
}

impl From<SignatureError> for StsError {
    fn from(error: SignatureError) -> Self {
        match error {
            SignatureError::Refused(error) => error.into(),
            SignatureError::Expired => Self(StatusCode::BAD_REQUEST, "ExpiredToken", error.to_string()),
            SignatureError::NoAuthority(reason) => {
                Self(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", reason.to_string())
            }
            SignatureError::NoSecret(error @ SecretsError::KeyLost) => {
                Self(StatusCode::FORBIDDEN, "InvalidClientTokenId", error.to_string())
            }
            error => Self::unavailable(error),
        }
    }
}

impl From<WebIdentityError> for StsError {
    fn from(error: WebIdentityError) -> Self {
        // Tools look for the words with which Amazon's messages begin.
        let (code, start) = match &error {
            WebIdentityError::Signature(KeyError::Unavailable(_)) => return Self::unavailable(error),
            WebIdentityError::NotTrusted { .. } => {
                let message = format!("Not authorized to perform sts:AssumeRoleWithWebIdentity: {error}");
                return Self(StatusCode::FORBIDDEN, "AccessDenied", message);
            }
            WebIdentityError::UnknownIssuer(issuer) => {
                let message = format!("No OpenIDConnect provider found in your account for {issuer}");
                return Self(StatusCode::BAD_REQUEST, "InvalidIdentityToken", message);
            }
            WebIdentityError::Signature(KeyError::Unreachable(_)) => ("IDPCommunicationError", ""),
            WebIdentityError::Token(TokenError::Expired { .. }) => ("ExpiredTokenException", ""),
            WebIdentityError::Token(TokenError::Audience { .. }) => {
                ("InvalidIdentityToken", "Incorrect token audience: ")
            }
            WebIdentityError::Token(_) | WebIdentityError::Signature(_) => ("InvalidIdentityToken", ""),
        };
        Self(StatusCode::BAD_REQUEST, code, format!("{start}{error}"))
    }
}

/// Returns whether the request uses the query protocol.
pub(in crate::api::ecr) fn is_query(parts: &Parts) -> bool {
    let kind =
        parts.headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    kind.split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .eq_ignore_ascii_case("application/x-www-form-urlencoded")
}

/// Parameters of a form. If a parameter occurs twice, the first one is used.
pub(super) struct Form(Vec<(String, String)>);

impl Form {
    pub(super) fn parse(body: &[u8]) -> Self {
        Self(
            form_urlencoded::parse(body)
                .map(|(name, value)| (name.into_owned(), value.into_owned()))
                .collect(),
        )
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn required(&self, name: &str) -> Result<&str, StsError> {
        self.get(name).ok_or_else(|| {
            StsError::invalid(format!(
                "Value null at '{name}' failed to satisfy constraint: Member must not be null"
            ))
        })
    }

    /// Returns the requested duration in seconds. A text that is no number counts as 0, which is too short.
    pub(super) fn seconds(&self) -> Option<u64> {
        self.get("DurationSeconds").map(|text| text.parse().unwrap_or(0))
    }

    /// Refuses parameters that would restrict the session. They are not supported, and ignoring them would grant too
    /// much.
    pub(super) fn refuse_session_restrictions(&self) -> Result<(), StsError> {
        const RESTRICTIONS: [&str; 7] =
            ["Policy", "PolicyArns.", "ProviderId", "Tags.", "SourceIdentity", "SerialNumber", "TokenCode"];
        let found = self.0.iter().find(|(name, _)| RESTRICTIONS.iter().any(|known| name.starts_with(known)));
        match found {
            Some((name, _)) => Err(StsError::invalid(format!("{name} is not supported"))),
            None => Ok(()),
        }
    }
}

/// Builds the response to the request `id`, from the action and its result.
pub(super) fn render(id: &str, result: Result<(&'static str, String), StsError>) -> Response {
    let mut refusal = None;
    let (status, text) = match result {
        Ok((action, result)) => {
            let name = format!("{action}Response");
            let text = format!(
                "<{name} xmlns=\"{NAMESPACE}\"><{action}Result>{result}</{action}Result>\
                 <ResponseMetadata><RequestId>{id}</RequestId></ResponseMetadata></{name}>\n"
            );
            (StatusCode::OK, text)
        }
        Err(StsError(status, code, message)) => {
            let side = if status.is_server_error() { "Receiver" } else { "Sender" };
            let text = format!(
                "<ErrorResponse xmlns=\"{NAMESPACE}\"><Error><Type>{side}</Type>{}{}</Error>\
                 <RequestId>{id}</RequestId></ErrorResponse>\n",
                element("Code", code),
                element("Message", &message)
            );
            let remedy = (code == "AccessDenied").then_some(Refusal::GRANT);
            refusal = Some(Refusal { code, reason: message.into(), remedy });
            (status, text)
        }
    };
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    if let Some(refusal) = refusal {
        response.extensions_mut().insert(refusal);
    }
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/xml"));
    response
}

/// Builds an XML element (XML 1.0 §2.4). Removes control characters, which XML cannot contain.
pub(super) fn element(name: &str, text: &str) -> String {
    let escaped: String = text
        .chars()
        .filter(|character| !character.is_control())
        .map(|character| match character {
            '&' => "&amp;".to_owned(),
            '<' => "&lt;".to_owned(),
            '>' => "&gt;".to_owned(),
            other => other.to_string(),
        })
        .collect();
    format!("<{name}>{escaped}</{name}>")
}
