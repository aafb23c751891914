//! Logs in: reads from `/v2/` which login a registry wants, and gets the header for it.
//!
//! Supports registries without a login, with Basic, and with Bearer tokens. The path of the token endpoint is
//! requested from the registry itself. Never prints a secret.

use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE};
use hyper::{Request, StatusCode, Uri};
use serde::Deserialize;

use crate::LoadError;
use crate::client::{Connection, Target, read_small};
use crate::content::Payload;

/// Name and password, which `Debug` does not show.
#[derive(Clone)]
pub struct Credentials(HeaderValue);

impl Credentials {
    /// Reads `name:password`.
    ///
    /// # Errors
    /// A message for the user if there is no colon.
    pub fn parse(text: &str) -> Result<Self, String> {
        if !text.contains(':') {
            return Err("expected name:password".into());
        }
        let value = format!("Basic {}", STANDARD.encode(text));
        HeaderValue::from_str(&value).map(Self).map_err(|_| "not usable in a header".into())
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(…)")
    }
}

/// Repositories that a login must cover.
#[derive(Clone, Debug)]
pub enum Purpose {
    /// One repository for pull and push, and the catalog. One token serves the whole run.
    Repository(String),
    /// More repositories than a token can name. The Basic header is sent with every request.
    ManyRepositories,
}

/// Returns the target with the `Authorization` header that it wants for `purpose`.
///
/// # Errors
/// [`LoadError::Refused`] if the credentials are wrong, [`LoadError::BadReply`] if the challenge or the token is
/// invalid, and the errors of [`Connection::call`].
pub async fn login(
    target: Target,
    credentials: Option<&Credentials>,
    purpose: &Purpose,
) -> Result<Target, LoadError> {
    let mut connection = Connection::open(Arc::new(target.clone())).await?;
    let scope = match purpose {
        Purpose::Repository(name) => Some(format!("repository:{name}:pull,push&scope=registry:catalog:*")),
        Purpose::ManyRepositories => None,
    };
    let header = authorization(&mut connection, credentials, scope.as_deref()).await?;
    Ok(header.map(|header| target.with_authorization(header)).unwrap_or(target))
}

/// Asks `/v2/` for its login, and returns the header for `scope`: a token, or else the credentials themselves.
///
/// # Errors
/// As [`login`].
pub async fn authorization(
    connection: &mut Connection,
    credentials: Option<&Credentials>,
    scope: Option<&str>,
) -> Result<Option<HeaderValue>, LoadError> {
    let (ping, body) = connection.send(Request::get("/v2/"), Payload::empty()).await?.into_parts();
    read_small(body).await?;
    if ping.status != StatusCode::UNAUTHORIZED {
        return Ok(None);
    }
    let challenge = ping.headers.get(WWW_AUTHENTICATE).and_then(|value| value.to_str().ok());
    let challenge = challenge.ok_or(LoadError::BadReply("WWW-Authenticate"))?;
    let bearer = challenge.get(..7).is_some_and(|scheme| scheme.eq_ignore_ascii_case("bearer "));
    match scope.filter(|_| bearer) {
        Some(scope) => token(connection, credentials, challenge, scope).await.map(Some),
        None => Ok(credentials.map(|credentials| credentials.0.clone())),
    }
}

#[derive(Deserialize)]
struct TokenReply {
    token: String,
}

async fn token(
    connection: &mut Connection,
    credentials: Option<&Credentials>,
    challenge: &str,
    scope: &str,
) -> Result<HeaderValue, LoadError> {
    let realm = parameter(challenge, "realm").ok_or(LoadError::BadReply("realm"))?;
    let realm: Uri = realm.parse().map_err(|_| LoadError::BadReply("realm"))?;
    let service = parameter(challenge, "service").unwrap_or_default();
    let mut request = Request::get(format!("{}?service={service}&scope={scope}", realm.path()));
    if let Some(Credentials(basic)) = credentials {
        request = request.header(AUTHORIZATION, basic.clone());
    }
    let reply = connection.call(request, Payload::empty(), StatusCode::OK).await?;
    let reply: TokenReply = serde_json::from_slice(reply.body()).map_err(|_| LoadError::BadReply("token"))?;
    HeaderValue::from_str(&format!("Bearer {}", reply.token)).map_err(|_| LoadError::BadReply("token"))
}

/// Returns the quoted value of the parameter `name` in a challenge.
fn parameter<'a>(challenge: &'a str, name: &str) -> Option<&'a str> {
    let start = challenge.find(&format!("{name}=\""))? + name.len() + 2;
    challenge[start..].split('"').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_of_a_challenge_are_found() {
        let challenge = r#"Bearer realm="http://127.0.0.1:5000/token",service="shoal""#;
        assert_eq!(parameter(challenge, "realm"), Some("http://127.0.0.1:5000/token"));
        assert_eq!(parameter(challenge, "service"), Some("shoal"));
        assert_eq!(parameter(challenge, "scope"), None);
    }

    #[test]
    fn credentials_are_not_shown() {
        let credentials = Credentials::parse("root:secret").unwrap();
        assert!(!format!("{credentials:?}").contains("c2VjcmV0"));
        assert!(Credentials::parse("root").is_err());
    }
}
