//! Requests to an OpenID Connect issuer, and to the endpoints in its discovery document.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use macros::boxed;
use proto::oidc::discovery::{self, DiscoveryError, Endpoints};
use proto::oidc::keys::{KeySetError, PublicKey, parse_key_set};
use proto::oidc::token::{Claims, quoted};
use reqwest::header::{self, HeaderMap, HeaderValue};
use reqwest::{Method, StatusCode, Url};
use serde::Deserialize;

use crate::client::Client;
use crate::error::{OutgoingError, ServerError};
use crate::failure::ConnectionFailure;
use crate::fault::Fault;
use crate::pacer::Pacer;
use crate::response::HttpResponse;

/// Time limit of one request with its response. A client waits for it.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Largest response, in bytes.
const MAX_RESPONSE_SIZE: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub enum IssuerError {
    #[error("the provider cannot be reached: {}", advice(.0))]
    Unreachable(#[from] OutgoingError),
    #[error("the provider's {endpoint} answers with status {status}")]
    Status { endpoint: &'static str, status: StatusCode, fault: Fault },
    #[error("the provider's {0} sends no valid answer")]
    Invalid(&'static str),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error(transparent)]
    Keys(#[from] KeySetError),
    #[error("the provider refused the code")]
    CodeRefused,
    /// Has the provider's error code.
    #[error("the provider refused the client id or the client secret ({0})")]
    ClientRefused(String),
}

fn advice(error: &OutgoingError) -> String {
    let advice = match error.connection_failure() {
        ConnectionFailure::PrivateNetwork => {
            "it is in a private network; allow that with --outgoing-networks at all nodes"
        }
        ConnectionFailure::Certificate => {
            "its certificate is not trusted; give its authority with --issuer-ca-file"
        }
        ConnectionFailure::UnknownHost => "its host name has no address",
        ConnectionFailure::Refused => "it refuses the connection",
        ConnectionFailure::TimedOut => "it does not answer in time",
        ConnectionFailure::NoTls => "it does not use TLS at this port",
        ConnectionFailure::Proxy | ConnectionFailure::Other => return error.to_string(),
    };
    advice.to_owned()
}

impl ServerError for IssuerError {
    fn fault(&self) -> Fault {
        match self {
            Self::Unreachable(error) => error.fault(),
            // Only the token endpoint gets the login of this cluster.
            Self::Status { fault: Fault::LoginRefused, .. } => Fault::Forbidden,
            Self::Status { fault, .. } => *fault,
            Self::ClientRefused(_) => Fault::LoginRefused,
            Self::CodeRefused => Fault::BadRequest,
            Self::Invalid(_) | Self::Discovery(_) | Self::Keys(_) => Fault::Unusable,
        }
    }
}

/// Parameters with which a code becomes tokens (RFC 6749 §4.1.3, RFC 7636 §4.5).
pub struct CodeExchange<'a> {
    pub client_id: &'a str,
    /// `None`: a public client.
    pub client_secret: Option<&'a str>,
    pub code: &'a str,
    pub verifier: &'a str,
    pub redirect_uri: &'a str,
}

#[derive(Deserialize)]
pub struct IssuedTokens {
    pub id_token: String,
    pub access_token: String,
}

#[derive(Deserialize)]
struct Refusal {
    error: String,
}

/// Client for one issuer. Dropping one of its futures cancels the request.
#[derive(Clone, Debug)]
pub struct IssuerClient {
    client: Client,
    /// A refused secret must not keep the keys from being read.
    exchanges: Pacer,
}

impl IssuerClient {
    pub fn new(client: &Client, issuer: &str) -> Self {
        let paced = || client.for_essential_server(issuer, Duration::ZERO);
        Self { client: paced(), exchanges: paced().pacer().clone() }
    }

    /// See [`Pacer::refused_login`].
    pub fn refused_secret(&self) -> Option<Arc<str>> {
        self.exchanges.refused_login()
    }

    #[boxed]
    pub async fn endpoints(&self, issuer: &str) -> Result<Endpoints, IssuerError> {
        let document =
            self.get("discovery document", &discovery::document_url(issuer)?, HeaderMap::new()).await?;
        Ok(Endpoints::parse(issuer, &document)?)
    }

    /// Reads the discovery document of `issuer`, and then its keys.
    #[boxed]
    pub async fn discover(&self, issuer: &str) -> Result<(Endpoints, Vec<PublicKey>), IssuerError> {
        let endpoints = self.endpoints(issuer).await?;
        let keys = parse_key_set(&self.get("key set", &endpoints.keys, HeaderMap::new()).await?)?;
        Ok((endpoints, keys))
    }

    #[boxed]
    pub async fn exchange(
        &self,
        endpoints: &Endpoints,
        exchange: CodeExchange<'_>,
    ) -> Result<IssuedTokens, IssuerError> {
        const ENDPOINT: &str = "token endpoint";
        let url = parse_url(ENDPOINT, endpoints.token.as_deref().unwrap_or_default())?;
        let (headers, form) = exchange.to_request(endpoints.needs_secret_in_form);
        let request = async {
            let (status, fault, body) = read(self.client.upload(Method::POST, &url, headers, form)).await?;
            let Some(fault) = fault else {
                return serde_json::from_slice(&body).map_err(|_| IssuerError::Invalid(ENDPOINT));
            };
            Err(match serde_json::from_slice(&body) {
                Ok(Refusal { error }) if error == "invalid_grant" => IssuerError::CodeRefused,
                Ok(Refusal { error }) if error.ends_with("_client") => {
                    IssuerError::ClientRefused(quoted(&error))
                }
                _ if fault == Fault::LoginRefused => IssuerError::ClientRefused(status.to_string()),
                _ => IssuerError::Status { endpoint: ENDPOINT, status, fault },
            })
        };
        self.exchanges.ask(ENDPOINT, request).await
    }

    #[boxed]
    pub async fn userinfo(&self, url: &str, access_token: &str) -> Result<Claims, IssuerError> {
        const ENDPOINT: &str = "userinfo endpoint";
        let value = HeaderValue::try_from(format!("Bearer {access_token}"));
        let value = value.map_err(|_| IssuerError::Invalid("token endpoint"))?;
        let body = self.get(ENDPOINT, url, HeaderMap::from_iter([(header::AUTHORIZATION, value)])).await?;
        Claims::parse(&body).map_err(|_| IssuerError::Invalid(ENDPOINT))
    }

    async fn get(&self, endpoint: &'static str, url: &str, headers: HeaderMap) -> Result<Bytes, IssuerError> {
        let request = async {
            match read(self.client.send(Method::GET, &parse_url(endpoint, url)?, headers)).await? {
                (_, None, body) => Ok(body),
                (status, Some(fault), _) => Err(IssuerError::Status { endpoint, status, fault }),
            }
        };
        // Callers limit these requests themselves, and find out with them whether the provider is back.
        self.client.pacer().probe(endpoint, request).await
    }
}

impl CodeExchange<'_> {
    fn to_request(&self, needs_secret_in_form: bool) -> (HeaderMap, String) {
        let kind = HeaderValue::from_static("application/x-www-form-urlencoded");
        let mut headers = HeaderMap::from_iter([(header::CONTENT_TYPE, kind)]);
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("grant_type", "authorization_code").append_pair("code", self.code);
        form.append_pair("code_verifier", self.verifier).append_pair("redirect_uri", self.redirect_uri);
        if let Some(secret) = self.client_secret.filter(|_| !needs_secret_in_form) {
            // Both parts are encoded as in a form first (RFC 6749 §2.3.1).
            let parts = [self.client_id, secret]
                .map(|part| form_urlencoded::byte_serialize(part.as_bytes()).collect::<String>());
            let value = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(parts.join(":"))));
            headers.extend(value.map(|value| (header::AUTHORIZATION, value)));
        } else {
            form.append_pair("client_id", self.client_id);
            form.extend_pairs(self.client_secret.map(|secret| ("client_secret", secret)));
        }
        (headers, form.finish())
    }
}

fn parse_url(endpoint: &'static str, url: &str) -> Result<Url, IssuerError> {
    url.parse().map_err(|_| DiscoveryError::Endpoint(endpoint).into())
}

async fn read(
    request: impl Future<Output = Result<HttpResponse, OutgoingError>>,
) -> Result<(StatusCode, Option<Fault>, Bytes), OutgoingError> {
    let whole = async {
        let response = request.await?;
        Ok((response.status(), response.fault(), response.read(MAX_RESPONSE_SIZE, TIMEOUT).await?))
    };
    tokio::time::timeout(TIMEOUT, whole).await.unwrap_or(Err(OutgoingError::TooSlow))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secret_goes_where_the_provider_takes_it() {
        let exchange = |client_secret| CodeExchange {
            client_id: "a b",
            client_secret,
            code: "c",
            verifier: "v",
            redirect_uri: "r",
        };
        let (headers, form) = exchange(Some("s+:")).to_request(false);
        assert_eq!(headers[header::AUTHORIZATION], format!("Basic {}", STANDARD.encode("a+b:s%2B%3A")));
        assert!(!form.contains("client_"), "{form}");
        for (secret, in_form, end) in
            [(Some("s"), true, "&client_id=a+b&client_secret=s"), (None, false, "&client_id=a+b")]
        {
            let (headers, form) = exchange(secret).to_request(in_form);
            assert!(form.ends_with(end) && !headers.contains_key(header::AUTHORIZATION), "{form}");
        }
    }
}
