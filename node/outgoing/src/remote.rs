//! Client for another registry: reads its manifests and blobs through the OCI distribution API.
//!
//! Manifests are checked against their digest here. The caller must check blobs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use macros::boxed;
use object_store::aws::AwsCredentialProvider;
use parking_lot::Mutex;
use proto::digest::{Algorithm, Digest};
use proto::identity::Region;
use proto::manifest::MAX_MANIFEST_BYTES;
use proto::name::{Reference, RepositoryName};
use proto::route::Route;
use reqwest::header::{self, HeaderMap, HeaderValue};
use reqwest::{Body, Method, StatusCode, Url};

use crate::challenge::LoginMethod;
use crate::client::Client;
use crate::error::{OutgoingError, ServerError};
use crate::fault::Fault;
use crate::login::{Login, TokenCache};
use crate::pacer::Pacer;
use crate::reason::ServerReason;
use crate::response::HttpResponse;

/// Time limit for reading a manifest or a token.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Accepted manifest types, in order of preference.
const ACCEPT: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";

/// Reason why a login at a registry fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("it does not accept the user name or password")]
    WrongLogin,
    #[error("Amazon ECR does not accept the access key, or it lacks ecr:GetAuthorizationToken")]
    WrongAccessKey,
    #[error("the temporary access key for Amazon ECR has expired: give a new one")]
    ExpiredAccessKey,
    #[error(
        "its token server has another host name: name that host with `shoal credential set ... --realm HOST`"
    )]
    OtherTokenServer,
    #[error(
        "the URL of its token server does not begin with https://: correct it in the settings of that registry"
    )]
    InsecureTokenServer,
    #[error("its token server does not accept requests for a token")]
    TokenRefused,
    /// The text says what to change.
    #[error("{0}")]
    WithRemedy(&'static str),
    #[error("{0}")]
    Other(&'static str),
}

#[derive(Debug, thiserror::Error)]
pub enum RemoteError {
    /// Some registries also answer this for private repositories.
    #[error("the registry has no such manifest or blob, or requires a login for it")]
    NotFound,
    #[error("the registry denies access: {0}")]
    Denied(Denial),
    /// Status 403, or its equivalent in ECR's API.
    #[error("the registry denies access{default}{0}", default = if .0.is_empty() { ": these credentials are not sufficient" } else { "" })]
    Forbidden(ServerReason),
    /// Denied pull with an accepted login, or without any. Registries such as Docker Hub answer 401 or 403 for missing
    /// repositories, too.
    #[error("the registry has no such manifest or blob, or this user may not pull it{0}")]
    Inaccessible(ServerReason),
    #[error("the machine's role gives no credentials: give the machine or pod a role, or use a key ({0})")]
    NoRole(String),
    /// The token had expired. A new token is stored, and the caller has to send its request again. The message is shown
    /// only if the registry rejects the new token, too.
    #[error("the registry does not accept the login that it has just issued")]
    LoginRenewed,
    /// Rate limit of the registry, with the time to wait if the registry names one.
    #[error("the registry limits the requests of this node")]
    RateLimited(Option<Duration>),
    /// Status 503 with the time to wait.
    #[error("the registry is not available, and asks to wait")]
    Busy(Duration),
    /// Request that the registry does not accept or support (status 4xx or 501).
    #[error("the registry refuses the request with status {0}{1}")]
    Refused(StatusCode, ServerReason),
    /// Failure of the registry itself (status 5xx).
    #[error("the registry is not available: {0}")]
    Unavailable(String),
    #[error(transparent)]
    Outgoing(#[from] OutgoingError),
    /// Response that contradicts the protocol or a digest.
    #[error("invalid response from the registry: {0}")]
    InvalidResponse(&'static str),
    #[error(
        "the manifest has Docker's obsolete schema 1: pull the image with an old docker, and push it again"
    )]
    Schema1,
    /// The source of an import has recognized the importing cluster as itself.
    #[error(
        "the source's name leads to this cluster: set the import again with --address and the source's IP address"
    )]
    OwnCluster,
    /// Layer that this node cannot read. The registry did not cause this error.
    #[error("this node cannot read the layer that it sends: {0}")]
    LocalLayer(&'static str),
    /// Failure or denial of the request for `/v2/`, which concerns all repositories.
    #[error(transparent)]
    AtRoot(Box<RemoteError>),
}

impl ServerError for RemoteError {
    fn fault(&self) -> Fault {
        match self {
            Self::NotFound => Fault::Missing,
            Self::Inaccessible(_) => Fault::Hidden,
            Self::Denied(Denial::WrongLogin | Denial::WrongAccessKey | Denial::ExpiredAccessKey)
            | Self::NoRole(_) => Fault::LoginRefused,
            Self::Denied(_) | Self::Forbidden(_) => Fault::Forbidden,
            Self::Refused(status, _) => match Fault::of_status(*status, None) {
                Fault::BadRequest => Fault::BadRequest,
                _ => Fault::Refused,
            },
            Self::InvalidResponse(_) | Self::Schema1 => Fault::Unusable,
            Self::RateLimited(after) => Fault::SlowDown(*after),
            Self::Busy(after) => Fault::SlowDown(Some(*after)),
            Self::Outgoing(OutgoingError::Paused(pause)) => pause.fault,
            // A registry redirects to other servers for its blobs, so only its root shows that it is down.
            Self::Outgoing(error) if error.fault() != Fault::Down => error.fault(),
            Self::Outgoing(_) | Self::Unavailable(_) | Self::LoginRenewed => Fault::Failed,
            Self::AtRoot(error) if error.fault() == Fault::Failed => Fault::Down,
            Self::AtRoot(_) => Fault::LoginRefused,
            Self::OwnCluster | Self::LocalLayer(_) => Fault::Local,
        }
    }
}

#[derive(Clone, Debug)]
pub struct RemoteManifest {
    /// Digest of `content`, computed here.
    pub digest: Digest,
    /// Value of `Content-Type`.
    pub media_type: Option<String>,
    /// Unchanged bytes, up to 4 MiB.
    pub content: Bytes,
}

/// Client for one registry. Clones share tokens and connections.
#[derive(Clone, Debug)]
pub struct RegistryClient {
    pub(crate) client: Client,
    pub(crate) base: Url,
    pub(crate) login: Option<Login>,
    pub(crate) tokens: TokenCache,
    pub(crate) login_method: Arc<Mutex<LoginMethod>>,
    /// Source of the machine's credentials, from their first use on. It renews them.
    pub(crate) machine_role: Arc<Mutex<Option<AwsCredentialProvider>>>,
    /// Set if the registry offers ECR's API at its own address.
    pub(crate) ecr_region: Option<Region>,
    /// See [`Self::for_pushes`].
    pub(crate) pushes: bool,
    /// See [`Self::with_route`].
    pub(crate) route: Option<Route>,
}

/// Access that a token grants. `Push` includes pulling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RegistryAction {
    Pull,
    Push,
    Delete,
}

impl RegistryClient {
    /// Creates a client. `base` has no path, such as `https://registry-1.docker.io`.
    pub fn new(client: Client, base: Url, login: Option<Login>) -> Self {
        let (tokens, login_method, machine_role) = Default::default();
        Self {
            client,
            base,
            login,
            tokens,
            login_method,
            machine_role,
            ecr_region: None,
            pushes: false,
            route: None,
        }
        .paced_as("pulls")
    }

    /// Returns the client of a job that pushes. Its requests wait when the registry asks for that, and a limit on pulls
    /// does not hold them up.
    #[must_use]
    pub fn for_pushes(self) -> Self {
        Self { pushes: true, ..self.paced_as("pushes").patient() }
    }

    /// Returns a client whose pushes and deletions of manifests name this route.
    #[must_use]
    pub fn with_route(&self, route: &Route) -> Self {
        Self { route: Some(route.clone()), ..self.clone() }
    }

    /// See [`Client::patient`].
    #[must_use]
    pub fn patient(self) -> Self {
        Self { client: self.client.patient(), ..self }
    }

    /// Returns the same registry with separate pauses, for an import's downloads of manifests. A limit on pulls counts
    /// only these, and must not hold up the layers of the images that it has allowed.
    #[must_use]
    pub fn for_manifests(&self) -> Self {
        self.clone().paced_as("manifests")
    }

    fn paced_as(self, kind: &str) -> Self {
        let login = self
            .login
            .iter()
            .flat_map(|login| [&*login.user, &login.password, login.realm.as_deref().unwrap_or_default()]);
        Self { client: self.client.for_server(&self.base, login.chain([kind])), ..self }
    }

    pub fn pacer(&self) -> &Pacer {
        self.client.pacer()
    }

    /// With a region, treats the login as an access key for ECR's API at the registry's own address.
    pub fn with_ecr_region(self, ecr_region: Option<Region>) -> Self {
        Self { ecr_region, ..self }
    }

    pub fn has_login(&self) -> bool {
        self.login.is_some()
    }

    /// Returns the registry's host name, with the port if the URL has one.
    pub fn host(&self) -> String {
        let port = self.base.port().map(|port| format!(":{port}")).unwrap_or_default();
        format!("{}{port}", self.base.host_str().unwrap_or_default())
    }

    /// Returns the URL of a path below `/v2/`.
    pub(crate) fn url(&self, path: &str) -> Result<Url, RemoteError> {
        let url = self.base.join(&format!("/v2/{path}"));
        url.map_err(|_| RemoteError::InvalidResponse("its address is no valid URL"))
    }

    /// Downloads a manifest and compares it with `reference`, if that is a digest.
    #[boxed]
    pub async fn manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<RemoteManifest, RemoteError> {
        let url = self.url(&format!("{name}/manifests/{reference}"))?;
        let response = self.request(Method::GET, &url, accept_header(), name, RegistryAction::Pull).await?;
        let response = check_status(response).await?;
        let media_type = response.header(header::CONTENT_TYPE).map(str::to_owned);
        if media_type.as_deref().is_some_and(is_schema_1) {
            return Err(RemoteError::Schema1);
        }
        let stated = content_digest(&response);
        let content = response.read(MAX_MANIFEST_BYTES, RESPONSE_TIMEOUT).await?;
        if stated.is_some_and(|stated| Digest::of(stated.algorithm(), &content) != stated) {
            return Err(RemoteError::InvalidResponse(
                "the manifest does not match its Docker-Content-Digest",
            ));
        }
        let algorithm = match reference {
            Reference::Digest(digest) => digest.algorithm(),
            Reference::Tag(_) => Algorithm::Sha256,
        };
        let digest = Digest::of(algorithm, &content);
        if matches!(reference, Reference::Digest(wanted) if *wanted != digest) {
            return Err(RemoteError::InvalidResponse("the manifest does not match its digest"));
        }
        Ok(RemoteManifest { digest, media_type, content })
    }

    /// Sends a request without a body, and logs in if the registry requests it.
    pub(crate) async fn request(
        &self,
        method: Method,
        url: &Url,
        headers: HeaderMap,
        name: &RepositoryName,
        action: RegistryAction,
    ) -> Result<HttpResponse, RemoteError> {
        let (response, authorization) = self.request_logged_in(method, url, headers, name, action).await?;
        match action {
            RegistryAction::Pull => self.check_denial(response, authorization.as_deref()).await,
            _ => Ok(response),
        }
    }

    /// Like [`Self::request`], but also returns responses that deny access, and the last value of `Authorization`.
    pub(crate) async fn request_logged_in(
        &self,
        method: Method,
        url: &Url,
        headers: HeaderMap,
        name: &RepositoryName,
        action: RegistryAction,
    ) -> Result<(HttpResponse, Option<String>), RemoteError> {
        self.request_with_scope(method, url, headers, Some(&scope(name, action))).await
    }

    /// Like [`Self::request_logged_in`], for any scope of tokens.
    pub(crate) async fn request_with_scope(
        &self,
        method: Method,
        url: &Url,
        headers: HeaderMap,
        scope: Option<&str>,
    ) -> Result<(HttpResponse, Option<String>), RemoteError> {
        let mut authorization = self.first_authorization(scope).await?;
        let authorized = with_authorization(headers.clone(), authorization.clone());
        let mut response = self.client.send(method.clone(), url, authorized).await?;
        // Some registries refuse a wrong login without a challenge.
        let is_final = scope.is_none() && response.header(header::WWW_AUTHENTICATE).is_none();
        if response.status() == StatusCode::UNAUTHORIZED && !is_final {
            let renewed = Some(self.log_in(&response, scope).await?);
            // A password that was just refused is not sent again.
            if authorization != renewed {
                authorization = renewed;
                let authorized = with_authorization(headers, authorization.clone());
                response = self.client.send(method, url, authorized).await?;
            }
        }
        Ok((response, authorization))
    }

    /// Finds out whether a denied pull means that the content is missing.
    pub(crate) async fn check_denial(
        &self,
        response: HttpResponse,
        authorization: Option<&str>,
    ) -> Result<HttpResponse, RemoteError> {
        if !matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            return Ok(response);
        }
        let may_be_missing = match authorization {
            _ if self.login.is_none() => true,
            // The token server has accepted the login.
            Some(token) if token.starts_with("Bearer ") => true,
            Some(password) if response.status() == StatusCode::UNAUTHORIZED => self.accepts(password).await,
            _ => false,
        };
        if may_be_missing {
            Err(RemoteError::Inaccessible(ServerReason::read(response).await))
        } else {
            Ok(response)
        }
    }

    /// Sends a request with a body. Uses the token of an earlier request, and sends it only to the registry's own
    /// origin. A response with an error status is an error.
    ///
    /// # Errors
    /// [`RemoteError::LoginRenewed`]: the token had expired. A new one is stored, so the caller can send the request
    /// again.
    pub(crate) async fn upload(
        &self,
        method: Method,
        url: &Url,
        headers: HeaderMap,
        body: impl Into<Body>,
        name: &RepositoryName,
    ) -> Result<HttpResponse, RemoteError> {
        let scope = scope(name, RegistryAction::Push);
        let cached = self.cached_authorization(&scope).filter(|_| url.origin() == self.base.origin());
        let response = self.client.upload(method, url, with_authorization(headers, cached), body).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            self.log_in(&response, Some(&scope)).await?;
            return Err(RemoteError::LoginRenewed);
        }
        check_status(response).await
    }

    /// Calls [`Self::upload`], and once more if the token had expired.
    pub(crate) async fn upload_with_retry(
        &self,
        method: Method,
        url: &Url,
        headers: HeaderMap,
        body: Bytes,
        name: &RepositoryName,
    ) -> Result<HttpResponse, RemoteError> {
        match self.upload(method.clone(), url, headers.clone(), body.clone(), name).await {
            Err(RemoteError::LoginRenewed) => self.upload(method, url, headers, body, name).await,
            result => result,
        }
    }
}

pub(crate) fn scope(name: &RepositoryName, action: RegistryAction) -> String {
    let actions = match action {
        RegistryAction::Pull => "pull",
        RegistryAction::Push => "pull,push",
        RegistryAction::Delete => "delete",
    };
    format!("repository:{name}:{actions}")
}

pub(crate) fn is_schema_1(media_type: &str) -> bool {
    media_type.starts_with("application/vnd.docker.distribution.manifest.v1")
}

pub(crate) fn accept_header() -> HeaderMap {
    HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static(ACCEPT))])
}

/// Returns the digest that the registry states for a manifest.
pub(crate) fn content_digest(response: &HttpResponse) -> Option<Digest> {
    response.header("docker-content-digest")?.parse().ok()
}

pub(crate) fn with_authorization(mut headers: HeaderMap, authorization: Option<String>) -> HeaderMap {
    if let Some(Ok(mut value)) = authorization.map(HeaderValue::try_from) {
        value.set_sensitive(true);
        headers.insert(header::AUTHORIZATION, value);
    }
    headers
}

/// Turns a response with an error status into an error.
pub(crate) async fn check_status(response: HttpResponse) -> Result<HttpResponse, RemoteError> {
    let status = response.status();
    let Some(fault) = response.fault() else { return Ok(response) };
    Err(match fault {
        _ if status == StatusCode::LOOP_DETECTED => RemoteError::OwnCluster,
        Fault::Missing => RemoteError::NotFound,
        Fault::LoginRefused => RemoteError::Denied(Denial::WrongLogin),
        Fault::Forbidden => RemoteError::Forbidden(ServerReason::read(response).await),
        Fault::SlowDown(Some(after)) if status.is_server_error() => RemoteError::Busy(after),
        Fault::SlowDown(after) => RemoteError::RateLimited(after),
        Fault::BadRequest | Fault::Refused => {
            RemoteError::Refused(status, ServerReason::read(response).await)
        }
        _ if status.is_redirection() => RemoteError::Unavailable(format!(
            "status {status}: give the address to which it redirects, such as https://"
        )),
        _ => RemoteError::Unavailable(format!("status {status}{}", ServerReason::read(response).await)),
    })
}
