//! Logs in to other registries. A password is sent only to the registry itself or to its known token server, never to a
//! host that merely appears in a response.

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::name::RepositoryName;
use reqwest::header::{self, HeaderMap};
use reqwest::{Method, StatusCode, Url};
use serde::Deserialize;

use crate::challenge::{Challenge, LoginMethod, token_scopes};
use crate::client::Client;
use crate::login::Login;
use crate::remote::{
    Denial, RESPONSE_TIMEOUT, RegistryAction, RegistryClient, RemoteError, check_status, scope,
    with_authorization,
};
use crate::response::HttpResponse;

/// Maximum size of a token server's response, in bytes.
const MAX_TOKEN_RESPONSE_SIZE: usize = 64 << 10;
/// Minimum lifetime of a token, also used if the response states no lifetime (distribution: docs/spec/auth/token.md).
const MIN_TOKEN_LIFETIME: Duration = Duration::from_secs(60);
/// Maximum time for which a password or token is sent without another challenge.
const MAX_LIFETIME: Duration = Duration::from_secs(3600);
/// Maximum number of cached tokens.
const MAX_TOKENS: usize = 10_000;
pub(crate) const CATALOG_SCOPE: &str = "registry:catalog:*";
/// Registries whose token server has another host name.
const TOKEN_SERVERS: [(&str, &str); 2] =
    [("registry-1.docker.io", "auth.docker.io"), ("registry.gitlab.com", "gitlab.com")];

impl RegistryClient {
    /// Creates a client that pulls from one repository with an existing value of `Authorization`, either `Basic …` or
    /// `Bearer …`.
    pub fn for_repository(client: Client, base: Url, name: &RepositoryName, authorization: &str) -> Self {
        let login = authorization.strip_prefix("Basic ").and_then(|text| {
            let text = String::from_utf8(STANDARD.decode(text.trim()).ok()?).ok()?;
            let (user, password) = text.split_once(':')?;
            Some(Login { user: user.to_owned(), password: password.to_owned(), realm: None })
        });
        let registry = Self::new(client, base, login);
        if authorization.starts_with("Bearer ") {
            let token = (authorization.to_owned(), Instant::now() + MAX_LIFETIME);
            registry.tokens.lock().insert(scope(name, RegistryAction::Pull), token);
        }
        registry
    }

    pub(crate) fn cached_authorization(&self, scope: &str) -> Option<String> {
        let tokens = self.tokens.lock();
        let (authorization, expires) = tokens.get(scope)?;
        (*expires > Instant::now()).then(|| authorization.clone())
    }

    /// Requests `/v2/` without a login, and notes the method that the response shows.
    pub(crate) async fn discover_login_method(&self) -> Result<HttpResponse, RemoteError> {
        let response = self.client.send(Method::GET, &self.url("")?, HeaderMap::new()).await?;
        let status = response.status();
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            return check_status(response).await;
        }
        let challenge = Challenge::parse(&response.joined_header(header::WWW_AUTHENTICATE));
        // A registry that serves anonymous clients may never ask for a login, and show less without one.
        let challenge = challenge.or(status.is_success().then_some(Challenge::Basic));
        let challenge = challenge.filter(|_| response.url().origin() == self.base.origin());
        *self.login_method.lock() = challenge.map_or(LoginMethod::AfterChallenge, LoginMethod::Known);
        Ok(response)
    }

    /// Returns the value of `Authorization` for the first attempt of a request. A token for a repository waits for the
    /// challenge, which names its scope.
    pub(crate) async fn first_authorization(
        &self,
        scope: Option<&str>,
    ) -> Result<Option<String>, RemoteError> {
        let cached = scope.and_then(|scope| self.cached_authorization(scope));
        if cached.is_some() || self.login.is_none() {
            return Ok(cached);
        }
        if matches!(*self.login_method.lock(), LoginMethod::Unknown) {
            self.discover_login_method().await?;
        }
        let LoginMethod::Known(mut challenge) = self.login_method.lock().clone() else { return Ok(None) };
        if let Challenge::Bearer { scope: earlier_scope, .. } = &mut challenge {
            if scope.is_some_and(|scope| scope != CATALOG_SCOPE) {
                return Ok(None);
            }
            *earlier_scope = None;
        }
        self.answer(challenge, scope).await.map(Some)
    }

    /// Logs in with the method that the 401 response `refusal` requests. Returns the new value of `Authorization`.
    pub(crate) async fn log_in(
        &self,
        refusal: &HttpResponse,
        scope: Option<&str>,
    ) -> Result<String, RemoteError> {
        // After a redirect, the 401 comes from another host, which must not receive the credentials.
        if refusal.url().origin() != self.base.origin() {
            return Err(RemoteError::Denied(Denial::Other(
                "it redirects to another host that requests a login",
            )));
        }
        let challenge = Challenge::parse(&refusal.joined_header(header::WWW_AUTHENTICATE));
        let challenge = challenge
            .ok_or(RemoteError::Denied(Denial::Other("it does not support a known login method")))?;
        *self.login_method.lock() = LoginMethod::Known(challenge.clone());
        self.answer(challenge, scope).await
    }

    /// Returns the value of `Authorization` for a challenge, and keeps it for further requests with this scope.
    async fn answer(&self, challenge: Challenge, scope: Option<&str>) -> Result<String, RemoteError> {
        let basic = self.basic_authorization().await?;
        let (authorization, lifetime) = match challenge {
            Challenge::Basic => {
                basic.ok_or(RemoteError::Denied(Denial::Other("it requests a user name and password")))?
            }
            Challenge::Bearer { realm, service, scope: challenged } => {
                let basic = basic.map(|(authorization, _)| authorization);
                // The challenge for `/v2/` can have a mere example as its scope.
                let scopes = token_scopes(scope, scope.and(challenged.as_deref()));
                match self.token(&realm, service.as_deref(), &scopes, basic.clone()).await {
                    // Quay knows no such scope, and lists the user's repositories for a token without any.
                    Err(RemoteError::Denied(Denial::TokenRefused)) if scope == Some(CATALOG_SCOPE) => {
                        self.token(&realm, service.as_deref(), &[], basic).await?
                    }
                    token => token?,
                }
            }
        };
        if let Some(scope) = scope {
            let mut tokens = self.tokens.lock();
            if tokens.len() >= MAX_TOKENS {
                tokens.clear();
            }
            tokens.insert(scope.to_owned(), (authorization.clone(), Instant::now() + lifetime));
        }
        Ok(authorization)
    }

    /// Returns the value of `Authorization` for Basic authentication, and how long it can be used. `None`: there is no
    /// login.
    async fn basic_authorization(&self) -> Result<Option<(String, Duration)>, RemoteError> {
        let Some(login) = &self.login else { return Ok(None) };
        match self.ecr_access_key().await? {
            None => Ok(Some((login.basic(), MAX_LIFETIME))),
            Some(key) => {
                let (authorization, lifetime) = key.authorization(&self.client).await?;
                // Renewed early, so that it cannot expire during a request.
                Ok(Some((authorization, lifetime * 3 / 4)))
            }
        }
    }

    /// Returns whether the registry accepts this value of `Authorization` for `/v2/`, which names no repository.
    /// Without such a check, a forbidden repository looks like a wrong password. Also true if that request needs no
    /// login: then it cannot show that the password is wrong.
    pub(crate) async fn accepts(&self, authorization: &str) -> bool {
        let headers = with_authorization(HeaderMap::new(), Some(authorization.to_owned()));
        let Ok(url) = self.url("") else { return false };
        let response = self.client.send(Method::GET, &url, headers).await;
        response.is_ok_and(|response| response.status() == StatusCode::OK)
    }

    async fn token(
        &self,
        realm: &str,
        service: Option<&str>,
        scopes: &[String],
        basic: Option<String>,
    ) -> Result<(String, Duration), RemoteError> {
        let mut url: Url = realm
            .parse()
            .map_err(|_| RemoteError::InvalidResponse("the address of its token server is no valid URL"))?;
        if !self.is_token_server(&url) {
            if url.scheme() != "https" {
                return Err(RemoteError::Denied(Denial::InsecureTokenServer));
            }
            // Without a password, another host learns nothing but the name of the image.
            if basic.is_some() {
                return Err(RemoteError::Denied(Denial::OtherTokenServer));
            }
        }
        let scope_parameters = scopes.iter().map(|scope| ("scope", scope.as_str()));
        for (name, value) in service.map(|service| ("service", service)).into_iter().chain(scope_parameters) {
            url.query_pairs_mut().append_pair(name, value);
        }
        let is_anonymous_pull = basic.is_none() && scopes.iter().any(|scope| scope.ends_with(":pull"));
        let headers = with_authorization(HeaderMap::new(), basic);
        let response = check_status(self.client.send(Method::GET, &url, headers).await?).await;
        let response = response.map_err(|error| token_error(error, is_anonymous_pull))?;
        let body = response.read(MAX_TOKEN_RESPONSE_SIZE, RESPONSE_TIMEOUT).await?;
        let no_token = || RemoteError::InvalidResponse("its token server sent no token");
        let response: TokenResponse = serde_json::from_slice(&body).map_err(|_| no_token())?;
        let mut tokens = [response.token, response.access_token].into_iter().flatten();
        let token = tokens.find(|token| !token.is_empty()).ok_or_else(no_token)?;
        Ok((format!("Bearer {token}"), token_lifetime(response.expires_in)))
    }

    /// Checks whether `realm` is a token server of this registry.
    pub(crate) fn is_token_server(&self, realm: &Url) -> bool {
        let host = |url: &Url| url.host_str().unwrap_or_default().to_owned();
        let (own, other) = (host(&self.base), host(realm));
        let is_known = TOKEN_SERVERS.contains(&(&own, &other));
        let named = self.login.as_ref().and_then(|login| login.realm.as_deref()).and_then(host_name);
        let is_named = named.as_ref() == Some(&other);
        realm.origin() == self.base.origin()
            || realm.scheme() == "https" && (own == other || is_known || is_named)
    }
}

/// Returns the host name of a server that a user named by its host, with or without a port, or by a URL.
fn host_name(text: &str) -> Option<String> {
    let url = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
    let url: Url = url.parse().ok()?;
    url.host_str().map(str::to_owned)
}

/// Returns the time for which a token is used. It is renewed early, so that it cannot expire during a request.
fn token_lifetime(expires_in: Option<i64>) -> Duration {
    let seconds = expires_in.and_then(|seconds| u64::try_from(seconds).ok()).unwrap_or_default();
    Duration::from_secs(seconds).clamp(MIN_TOKEN_LIFETIME, MAX_LIFETIME) * 3 / 4
}

/// Converts the error status of a token server. The server has no images, so its 404 does not mean that an image is
/// missing.
fn token_error(error: RemoteError, is_anonymous_pull: bool) -> RemoteError {
    match error {
        // GitHub's registry, for example, denies an anonymous token both for private and for missing repositories.
        RemoteError::Denied(_) | RemoteError::Forbidden(_) if is_anonymous_pull => RemoteError::NotFound,
        RemoteError::NotFound | RemoteError::Refused(..) => RemoteError::Denied(Denial::TokenRefused),
        error => error,
    }
}

#[derive(Deserialize)]
struct TokenResponse {
    token: Option<String>,
    access_token: Option<String>,
    /// Seconds. Some servers send 0 or a negative number.
    expires_in: Option<i64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::networks::AllowedNetworks;

    #[test]
    fn a_password_goes_to_known_token_servers_only() {
        let client = Client::new(AllowedNetworks::default()).expect("a client");
        let is_known = |base: &str, named: Option<&str>, realm: &str| {
            let realm_host = named.map(str::to_owned);
            let login = Login { user: "alice".to_owned(), password: "secret".to_owned(), realm: realm_host };
            let base = base.parse().expect("a URL");
            let registry = RegistryClient::new(client.clone(), base, Some(login));
            registry.is_token_server(&realm.parse().expect("a URL"))
        };
        let registry = "https://registry.example:5000";
        assert!(is_known(registry, None, "https://registry.example:5000/token"));
        assert!(is_known(registry, None, "https://registry.example/token"));
        assert!(is_known("http://registry.example", None, "http://registry.example/token"));
        assert!(is_known("https://registry-1.docker.io", None, "https://auth.docker.io/token"));
        for named in ["login.example", "Login.example", "login.example:8443", "https://login.example/token"] {
            assert!(is_known(registry, Some(named), "https://login.example:8443/token"), "{named}");
            assert!(!is_known(registry, Some(named), "http://login.example:8443/token"), "{named}");
        }
        assert!(!is_known(registry, None, "http://registry.example/token"));
        assert!(!is_known(registry, None, "https://login.example/token"));
        assert!(!is_known(registry, Some("other.example"), "https://login.example/token"));
        assert!(!is_known(registry, None, "https://auth.docker.io/token"));
    }

    #[tokio::test]
    async fn a_refused_token_server_is_named_with_the_reason() {
        let client = Client::new(AllowedNetworks::default()).expect("a client");
        let registry = "https://registry.example".parse().expect("a URL");
        let registry = RegistryClient::new(client, registry, None);
        for (realm, login, reason) in [
            ("http://registry.example/token", Some("Basic x"), Denial::InsecureTokenServer),
            ("http://registry.example/token", None, Denial::InsecureTokenServer),
            ("http://login.example/token", Some("Basic x"), Denial::InsecureTokenServer),
            ("https://login.example/token", Some("Basic x"), Denial::OtherTokenServer),
        ] {
            let refused = registry.token(realm, None, &[], login.map(str::to_owned)).await;
            assert!(
                matches!(refused, Err(RemoteError::Denied(said)) if said == reason),
                "{realm}: {refused:?}"
            );
        }
    }

    #[test]
    fn a_token_without_a_lifetime_is_used_for_a_minute() {
        for (expires_in, seconds) in [
            (None, 45),
            (Some(-1), 45),
            (Some(0), 45),
            (Some(59), 45),
            (Some(300), 225),
            (Some(i64::MAX), 2700),
        ] {
            assert_eq!(token_lifetime(expires_in), Duration::from_secs(seconds), "{expires_in:?}");
        }
    }

    #[test]
    fn errors_of_a_token_server_are_about_the_login() {
        let refused = || RemoteError::Refused(reqwest::StatusCode::BAD_REQUEST, Default::default());
        for is_anonymous_pull in [true, false] {
            for error in [RemoteError::NotFound, refused()] {
                let error = token_error(error, is_anonymous_pull);
                assert!(matches!(error, RemoteError::Denied(_)), "{error}");
            }
            let limited = token_error(RemoteError::RateLimited(None), is_anonymous_pull);
            assert!(matches!(limited, RemoteError::RateLimited(None)), "{limited}");
        }
        assert!(matches!(
            token_error(RemoteError::Denied(Denial::Other("x")), false),
            RemoteError::Denied(Denial::Other("x"))
        ));
        assert!(matches!(token_error(RemoteError::Denied(Denial::Other("x")), true), RemoteError::NotFound));
    }
}
