//! Passwords for Amazon ECR. They are valid for 12 hours, so each is requested with an access key when it is needed
//! (ECR API and ECR Public API, `GetAuthorizationToken`). The secret of the key never leaves this node.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto::digest::{Algorithm, Digest};
use proto::ecr::Service;
use proto::identity::Region;
use proto::sigv4::{Request, Signer};
use reqwest::header::{self, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Method, StatusCode, Url};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::amazon;
use crate::bucket::{aws_role, role_failure};
use crate::client::Client;
use crate::login::{Login, MACHINE_ROLE_USER, SESSION_SEPARATOR, temporary_secret};
use crate::reason::ServerReason;
use crate::remote::{Denial, RESPONSE_TIMEOUT, RegistryClient, RemoteError, check_status};

/// User name that belongs to a password of Amazon ECR.
const PASSWORD_USER: &str = "AWS";
/// Maximum lifetime of a password, by the ECR API.
const MAX_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// Maximum size of a response, in bytes. A page has up to 1,000 images.
const MAX_RESPONSE_SIZE: usize = 16 << 20;
const MISSING_PERMISSION: &str =
    "the access key lacks a permission: give it AmazonEC2ContainerRegistryReadOnly";
const CONTENT_TYPE: &str = "application/x-amz-json-1.1";
/// Domains of registries with IPv6, each with the domain of its API.
const DUAL_STACK_DOMAINS: [(&str, &str); 3] = [
    ("on.aws", "api.aws"),
    ("on.amazonwebservices.com.cn", "api.amazonwebservices.com.cn"),
    ("on.amazonwebservices.eu", "api.amazonwebservices.eu"),
];

/// Host of the registry with all public repositories, and its API, which has only one region.
const PUBLIC: (&str, &str) = ("public.ecr.aws", "https://api.ecr-public.us-east-1.amazonaws.com/");

/// Returns the region and the API endpoint of the private Amazon ECR registry at `host`, such as
/// `111122223333.dkr.ecr.eu-west-1.amazonaws.com` or `111122223333.dkr-ecr-fips.us-east-1.on.aws`. `None`: it is
/// another registry.
pub fn ecr_endpoint(host: &str) -> Option<(Region, String)> {
    let (account, rest) = host.split_once(".dkr")?;
    let (separator, rest) = rest.split_at_checked(1)?;
    let (service, rest) = rest.split_once('.')?;
    let (region, domain) = rest.split_once('.')?;
    let is_account = account.len() == 12 && account.bytes().all(|byte| byte.is_ascii_digit());
    let api_domain = match separator {
        "." => amazon::domains().find(|known| *known == domain),
        "-" => DUAL_STACK_DOMAINS.into_iter().find(|(known, _)| *known == domain).map(|(_, api)| api),
        _ => None,
    };
    let api_domain = api_domain.filter(|_| is_account && matches!(service, "ecr" | "ecr-fips"))?;
    let region: Region = region.parse().ok()?;
    let prefix = if (separator, service) == (".", "ecr") { "api." } else { "" };
    let endpoint = format!("https://{prefix}{service}.{region}.{api_domain}/");
    Some((region, endpoint))
}

/// Access key for the Amazon ECR registries of one region, or for the public one.
pub(crate) struct EcrAccessKey {
    signer: Signer,
    service: Service,
    /// URL of the ECR API.
    endpoint: Url,
}

impl RegistryClient {
    /// Returns the access key of the login, or the current one of the machine's role. `None`: see [`EcrAccessKey::new`].
    pub(crate) async fn ecr_access_key(&self) -> Result<Option<EcrAccessKey>, RemoteError> {
        let login = match &self.login {
            None => return Ok(None),
            Some(login) if login.user == MACHINE_ROLE_USER => &self.login_of_role().await?,
            Some(login) => login,
        };
        EcrAccessKey::new(&self.base, login, self.ecr_region.as_ref())
    }

    async fn login_of_role(&self) -> Result<Login, RemoteError> {
        let region = self.ecr_region.clone().or_else(|| Some(ecr_endpoint(self.base.host_str()?)?.0));
        let region = region.ok_or(RemoteError::Denied(Denial::WithRemedy(
            "only Amazon ECR takes the access key of the machine's role",
        )))?;
        let role = {
            let mut known = self.machine_role.lock();
            *known = known.take().or_else(|| aws_role(&self.client, region.as_str()));
            known.clone().ok_or_else(|| RemoteError::NoRole("its variables are not valid".to_owned()))?
        };
        let key = role.get_credential().await.map_err(|error| RemoteError::NoRole(role_failure(&error)))?;
        let password = temporary_secret(&key.secret_key, key.token.as_deref().unwrap_or_default());
        Ok(Login { user: key.key_id.clone(), password, realm: None })
    }
}

impl EcrAccessKey {
    /// Returns the access key in `login`. `None`: the registry at `base` is not Amazon ECR, or the login has a
    /// password. With `own_region`, the registry itself offers the API.
    pub(crate) fn new(
        base: &Url,
        login: &Login,
        own_region: Option<&Region>,
    ) -> Result<Option<Self>, RemoteError> {
        let host = base.host_str().unwrap_or_default();
        let (service, found) = if let Some(region) = own_region {
            (Service::Ecr, Some((region.clone(), base.to_string())))
        } else if host == PUBLIC.0 {
            (Service::EcrPublic, "us-east-1".parse().ok().map(|region| (region, PUBLIC.1.to_owned())))
        } else {
            (Service::Ecr, ecr_endpoint(host))
        };
        let Some((region, endpoint)) = found.filter(|_| login.user != PASSWORD_USER) else {
            return Ok(None);
        };
        let invalid = |_| {
            RemoteError::Denied(Denial::WithRemedy(
                "Amazon ECR needs the id of an access key as user name, and its secret",
            ))
        };
        let (secret, token) = login.password.split_once(SESSION_SEPARATOR).unwrap_or((&login.password, ""));
        let signer = Signer {
            key_id: login.user.parse().map_err(invalid)?,
            secret: secret.parse().map_err(invalid)?,
            token: (!token.is_empty()).then(|| token.to_owned()),
            region,
            service: service.as_str().parse().map_err(|_| invalid_response())?,
        };
        let endpoint = endpoint.parse().map_err(|_| invalid_response())?;
        Ok(Some(Self { signer, service, endpoint }))
    }

    /// Requests a password. Returns the value of `Authorization` with it, and its remaining lifetime.
    pub(crate) async fn authorization(&self, client: &Client) -> Result<(String, Duration), RemoteError> {
        let response = match self.call(client, "GetAuthorizationToken", &json!({})).await {
            Err(expired @ RemoteError::Denied(Denial::ExpiredAccessKey)) => return Err(expired),
            Err(RemoteError::Denied(_) | RemoteError::Forbidden(_) | RemoteError::NotFound) => {
                return Err(RemoteError::Denied(Denial::WrongAccessKey));
            }
            response => response?,
        };
        // The API of private registries sends a list with one token.
        let data = &response["authorizationData"];
        let issued = IssuedToken::deserialize(data.get(0).unwrap_or(data)).map_err(|_| invalid_response())?;
        let expires = Duration::try_from_secs_f64(issued.expires_at).map_err(|_| invalid_response())?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let lifetime = expires.saturating_sub(now).min(MAX_LIFETIME);
        Ok((format!("Basic {}", issued.authorization_token), lifetime))
    }

    /// Calls an operation of the API. [`RemoteError::NotFound`]: the repository or policy does not exist.
    pub(crate) async fn call(
        &self,
        client: &Client,
        operation: &str,
        input: &Value,
    ) -> Result<Value, RemoteError> {
        let input = input.to_string();
        let response =
            client.upload(Method::POST, &self.endpoint, self.headers(operation, &input)?, input).await?;
        let is_refused = matches!(response.status(), StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN);
        let response = if is_refused { response } else { check_status(response).await? };
        let body = response.read(MAX_RESPONSE_SIZE, RESPONSE_TIMEOUT).await?;
        let output: Result<Value, _> = serde_json::from_slice(&body);
        if !is_refused {
            return output.map_err(|_| RemoteError::InvalidResponse("Amazon ECR's API sent no JSON"));
        }
        let output = output.unwrap_or_default();
        let reason = ServerReason::of_document(&output);
        Err(match output["__type"].as_str().unwrap_or_default() {
            kind if kind.ends_with("ThrottlingException") => RemoteError::RateLimited(None),
            kind if kind.ends_with("NotFoundException") => RemoteError::NotFound,
            kind if kind.contains("ExpiredToken") => RemoteError::Denied(Denial::ExpiredAccessKey),
            // The message names the action and the resource. That for a wrong signature would quote the session token.
            kind if kind.ends_with("AccessDeniedException") && !reason.is_empty() => {
                RemoteError::Forbidden(reason)
            }
            _ => RemoteError::Denied(Denial::WithRemedy(MISSING_PERMISSION)),
        })
    }

    /// Returns the headers of a signed request.
    fn headers(&self, operation: &str, input: &str) -> Result<HeaderMap, RemoteError> {
        let target = format!("{}.{operation}", self.service.target_prefix());
        let host = self.endpoint.authority();
        let signed = [("content-type", CONTENT_TYPE), ("host", host), ("x-amz-target", target.as_str())];
        let bytes = signed.map(|(name, value)| (name, value.as_bytes()));
        let request = Request { method: "POST", path: "/", query: "", headers: &bytes };
        let body = Digest::of(Algorithm::Sha256, input.as_bytes());
        let signature = self.signer.sign(&request, &body, SystemTime::now().into());
        let signature = signature
            .map_err(|_| RemoteError::Denied(Denial::Other("the request for a token cannot be signed")))?;
        let all = signed.into_iter().map(|(name, value)| (name, value.to_owned())).chain(signature);
        let mut headers = HeaderMap::new();
        for (name, value) in all {
            let value = HeaderValue::from_str(&value).map_err(|_| invalid_response())?;
            headers.insert(HeaderName::from_static(name), value);
        }
        // The HTTP client adds `Host` itself.
        headers.remove(header::HOST);
        Ok(headers)
    }
}

fn invalid_response() -> RemoteError {
    RemoteError::InvalidResponse("Amazon ECR's API sent no token")
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct IssuedToken {
    /// User name and password in Base64, as in `Authorization`.
    authorization_token: String,
    /// Seconds since 1970.
    expires_at: f64,
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    use proto::sigv4::{SecretKey, SignedRequest, SigningKey};

    use super::*;

    const PRIVATE: &str = "111122223333.dkr.ecr.eu-west-1.amazonaws.com";
    const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";

    fn login(user: &str) -> Login {
        Login { user: user.to_owned(), password: SECRET.to_owned(), realm: None }
    }

    #[test]
    fn only_an_access_key_for_amazon_ecr_is_used_to_request_passwords() {
        let key = |host: &str, user: &str| {
            let url: Url = format!("https://{host}").parse().expect("a URL");
            EcrAccessKey::new(&url, &login(user), None).map(|key| key.map(|key| key.endpoint.to_string()))
        };
        let (ecr, id) = (PRIVATE, "AKIAIOSFODNN7EXAMPLE");
        let endpoint = "https://api.ecr.eu-west-1.amazonaws.com/";
        assert_eq!(key(ecr, id).expect("a key").as_deref(), Some(endpoint));
        assert_eq!(key("public.ecr.aws", id).expect("a key").as_deref(), Some(PUBLIC.1));
        assert!(matches!(key(ecr, "AWS"), Ok(None)), "a password that the user requested");
        assert!(matches!(key(ecr, "alice"), Err(RemoteError::Denied(_))));
        for other in
            ["quay.io", "1.dkr.ecr.eu-west-1.amazonaws.com", "111122223333.dkr.ecr.eu-west-1.example.com"]
        {
            assert!(matches!(key(other, id), Ok(None)), "{other}");
        }
    }

    #[test]
    fn all_host_names_of_amazon_ecr_have_an_api() {
        for (name, api) in [
            ("dkr.ecr.cn-north-1.amazonaws.com.cn", "api.ecr.cn-north-1.amazonaws.com.cn"),
            ("dkr.ecr.eusc-de-east-1.amazonaws.eu", "api.ecr.eusc-de-east-1.amazonaws.eu"),
            ("dkr.ecr.us-iso-east-1.c2s.ic.gov", "api.ecr.us-iso-east-1.c2s.ic.gov"),
            ("dkr.ecr-fips.us-gov-west-1.amazonaws.com", "ecr-fips.us-gov-west-1.amazonaws.com"),
            ("dkr-ecr.eu-west-1.on.aws", "ecr.eu-west-1.api.aws"),
            ("dkr-ecr-fips.us-east-1.on.aws", "ecr-fips.us-east-1.api.aws"),
            ("dkr-ecr.cn-north-1.on.amazonwebservices.com.cn", "ecr.cn-north-1.api.amazonwebservices.com.cn"),
        ] {
            let endpoint = ecr_endpoint(&format!("111122223333.{name}")).map(|(_, endpoint)| endpoint);
            assert_eq!(endpoint, Some(format!("https://{api}/")), "{name}");
        }
        for name in [
            "dkr",
            "dkr.ecr",
            "dkr.ecr.eu-west-1",
            "dkr.ecr.eu-west-1.on.aws",
            "dkr-ecr.eu-west-1.amazonaws.com",
            "dkr.ecr-public.eu-west-1.amazonaws.com",
            "dkr.s3.eu-west-1.amazonaws.com",
            "dkrécr.eu-west-1.amazonaws.com",
            "dkr.ecr.eu-west-1.amazonaws.com.example",
            "dkr.ecr.eu_west.amazonaws.com",
        ] {
            assert_eq!(ecr_endpoint(&format!("111122223333.{name}")), None, "{name}");
        }
    }

    /// Answers one request on a new port of this machine, and returns the request.
    fn serve_once(response: String) -> (Url, std::thread::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/", listener.local_addr().expect("an address"));
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a connection");
            let mut request = Vec::new();
            while !request.ends_with("{}".as_bytes()) {
                let mut bytes = [0; 4096];
                let count = stream.read(&mut bytes).expect("a request");
                assert!(count > 0, "the request ended early");
                request.extend_from_slice(&bytes[..count]);
            }
            stream.write_all(response.as_bytes()).expect("sent");
            String::from_utf8(request).expect("text")
        });
        (url.parse().expect("a URL"), server)
    }

    fn respond(status: &str, body: &str) -> String {
        format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
    }

    async fn request(host: &str, response: String) -> (Result<(String, Duration), RemoteError>, String) {
        let (endpoint, server) = serve_once(response);
        let base = format!("https://{host}").parse().expect("a URL");
        let key =
            EcrAccessKey::new(&base, &login("AKIAIOSFODNN7EXAMPLE"), None).expect("a key").expect("of ECR");
        let client = Client::new("127.0.0.1".parse().expect("networks")).expect("a client");
        let issued = EcrAccessKey { endpoint, ..key }.authorization(&client).await;
        (issued, server.join().expect("the server ends"))
    }

    #[tokio::test]
    async fn the_request_is_signed_and_the_password_is_used_until_it_ends() {
        let expires = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time").as_secs() + 3600;
        let data =
            format!(r#"{{"authorizationToken":"QVdTOng=","expiresAt":{expires}.5,"proxyEndpoint":"x"}}"#);
        for (host, data, scope) in [
            (PRIVATE, format!("[{data}]"), ("eu-west-1", "ecr")),
            (PUBLIC.0, data.clone(), ("us-east-1", "ecr-public")),
        ] {
            let response = respond("200 OK", &format!(r#"{{"authorizationData":{data}}}"#));
            let (issued, request) = request(host, response).await;
            let (authorization, lifetime) = issued.expect("a password");
            assert_eq!(authorization, "Basic QVdTOng=");
            assert!((3590..=3601).contains(&lifetime.as_secs()), "{lifetime:?}");

            let (head, body) = request.split_once("\r\n\r\n").expect("a head");
            let headers = head.lines().skip(1).filter_map(|line| line.split_once(": "));
            let headers: Vec<(&str, &[u8])> = headers.map(|(name, value)| (name, value.as_bytes())).collect();
            let signed =
                SignedRequest::parse(&Request { method: "POST", path: "/", query: "", headers: &headers });
            let signed = signed.expect("a signature");
            assert_eq!((signed.scope().region.as_str(), signed.scope().service.as_str()), scope);
            let secret: SecretKey = SECRET.parse().expect("a secret");
            let key = SigningKey::derive(&secret, signed.scope());
            let digest = Digest::of(Algorithm::Sha256, body.as_bytes());
            let verified = signed.verify(&key, &digest, SystemTime::now().into(), Duration::from_secs(60));
            verified.expect("the signature is valid");
        }
    }

    #[tokio::test]
    async fn a_refused_access_key_is_a_wrong_login() {
        let refusal = respond("400 Bad Request", r#"{"__type":"UnrecognizedClientException"}"#);
        assert!(matches!(
            request(PRIVATE, refusal).await.0,
            Err(RemoteError::Denied(Denial::WrongAccessKey))
        ));
        let expired =
            request(PRIVATE, respond("400 Bad Request", r#"{"__type":"ExpiredTokenException"}"#)).await.0;
        assert!(matches!(expired, Err(RemoteError::Denied(Denial::ExpiredAccessKey))), "{expired:?}");
        for invalid in ["{}", r#"{"authorizationData":[]}"#] {
            let issued = request(PRIVATE, respond("200 OK", invalid)).await.0;
            assert!(matches!(issued, Err(RemoteError::InvalidResponse(_))), "{invalid}");
        }
    }
}
