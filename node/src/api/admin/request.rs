//! A request of the admin API, and how its caller logs in.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;

use auth::actor::Actor;
use auth::{AuthMethod, Identity};
use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, Uri};
use cluster_core::access::Caller;
use control::audit_trail::Trail;
use control::certificates::OwnCertificate;
use control::nodes::status::Monitors;
use control::scans::external_scans::ExternalScans;
use control::storage::bandwidth::BandwidthUsage;
use control::storage::scrub::ScrubState;
use control::{Control, Error, Result};
use node_core::api::observe::record_user;
use node_core::forwarder::RequestForwarder;
use node_core::http::server::RequestContext;
use serde::de::DeserializeOwned;

use super::problem::{AdminResult, Problem};

/// State that all handlers share.
pub(crate) struct AdminState {
    pub(crate) control: Control,
    /// File with the cluster key, from which the metrics key is computed.
    pub(crate) cluster_key_file: Option<PathBuf>,
    /// Forwards requests to other nodes, such as those about an upload.
    pub(crate) forwarder: RequestForwarder,
    pub(crate) monitors: Monitors,
    pub(crate) trail: Trail,
    pub(crate) certificate: OwnCertificate,
    pub(crate) scrub: Arc<ScrubState>,
    pub(crate) bandwidth: Arc<BandwidthUsage>,
    pub(crate) external_scans: ExternalScans,
}

/// The ways to log in that a route accepts. Tokens for pulls and pushes are in none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logins {
    /// A password, a signature or the sign-in token of a user.
    People,
    /// Also robot tokens and the tokens of roles, for what a pipeline needs to know about its images.
    PeopleAndRobots,
}

impl Logins {
    fn accept(self, identity: &Identity) -> bool {
        match identity.auth_method {
            AuthMethod::Password | AuthMethod::Signature => true,
            _ if is_machine(identity) => self == Self::PeopleAndRobots,
            method => method == AuthMethod::SignIn,
        }
    }
}

fn is_machine(identity: &Identity) -> bool {
    let method = (identity.auth_method, &identity.caller);
    matches!(method, (AuthMethod::RobotToken(_), _) | (AuthMethod::SignIn, Caller::Session { .. }))
}

/// Request with the node's state, and the credentials of the caller.
pub(super) struct AdminRequest {
    state: Arc<AdminState>,
    pub(super) connection: RequestContext,
    pub(super) headers: HeaderMap,
    uri: Uri,
    method: Method,
}

/// Document in the body of a request.
pub(super) type JsonBody<T> = Result<Json<T>, JsonRejection>;

pub(super) fn document<T>(body: JsonBody<T>) -> Result<T> {
    body.map(|Json(document)| document).map_err(|error| Error::Invalid(error.body_text()))
}

impl FromRequestParts<Arc<AdminState>> for AdminRequest {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &Arc<AdminState>) -> AdminResult<Self> {
        let connection = parts.extensions.get::<RequestContext>().cloned();
        Ok(Self {
            state: state.clone(),
            connection: connection.ok_or(Error::Unavailable("no connection"))?,
            headers: parts.headers.clone(),
            uri: parts.uri.clone(),
            method: parts.method.clone(),
        })
    }
}

impl Deref for AdminRequest {
    type Target = AdminState;

    fn deref(&self) -> &AdminState {
        &self.state
    }
}

impl AdminRequest {
    pub(super) fn query<T: DeserializeOwned>(&self) -> Result<T> {
        let Query(query) =
            Query::try_from_uri(&self.uri).map_err(|error| Error::Invalid(error.body_text()))?;
        Ok(query)
    }

    /// Authenticates a caller of [`Logins::People`].
    pub(super) async fn actor(&self) -> Result<Actor> {
        self.actor_of(Logins::People).await
    }

    pub(super) async fn actor_of(&self, logins: Logins) -> Result<Actor> {
        let (control, client) = (&self.control, (&self.connection).into());
        let authenticator = &control.node().authenticator;
        match authenticator.authenticate(&self.headers, client, control.default_registry()).await {
            Ok(identity) if logins.accept(&identity) => {
                record_user(&identity.name());
                Ok(control.actor(identity, client).with_request(&self.method, self.uri.path()))
            }
            Ok(identity) if is_machine(&identity) => {
                let token = if identity.auth_method == AuthMethod::SignIn {
                    "the token of a role"
                } else {
                    "a robot token"
                };
                Err(Error::LoginRefused(format!(
                    "{token} can only pull, push, and run `shoal scan show`, `shoal gate check` and `shoal prefetch wait`: log in as a user"
                )))
            }
            Ok(_) => Err(Error::LoginNeeded),
            Err(error) => Err(error.into()),
        }
    }
}
