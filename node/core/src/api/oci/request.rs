//! A request of the OCI API with its caller and registry, and the state that all handlers share.

use std::sync::Arc;

use auth::actor::Actor;
use auth::authorizer::{AccessResult, Authorizer};
use auth::{Authenticator, Identity};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use cluster::ReadError;
use cluster_core::access::{AccessSettings, Action, Permission, Resource};
use cluster_core::command::Author;
use cluster_core::key::RepositoryId;
use proto::identity::RegistryId;
use proto::import::IMPORT_HEADER;
use proto::name::RepositoryName;
use runtime::telemetry::metrics::RequestMetrics;
use upstream::import_mark;

use super::error::{Code, OciError, OciResult};
use super::query::Query;
use crate::api::observe::Refusal;
use crate::forwarder::RequestForwarder;
use crate::http::registry_host::{Hosts, request_host};
use crate::http::server::RequestContext;
use crate::images::Images;

/// State that all handlers share.
pub struct OciState {
    pub images: Images,
    pub authenticator: Arc<Authenticator>,
    pub authorizer: Arc<Authorizer>,
    /// Settings of the operator that decisions depend on, besides policies.
    pub access_settings: AccessSettings,
    /// Host names under which clients reach the registry.
    pub hosts: Hosts,
    pub metrics: RequestMetrics,
    /// Forwards requests to nodes that have the upload or blob. `None` for requests that another node forwarded.
    pub forwarder: Option<RequestForwarder>,
}

/// A request with its caller and registry.
pub(super) struct OciRequest<'a> {
    pub(super) state: &'a OciState,
    pub(super) parts: &'a Parts,
    pub(super) connection: &'a RequestContext,
    /// The registry whose repositories the request names.
    pub(super) registry_id: RegistryId,
    /// Log index that was applied before authentication. Tokens are issued with it.
    pub(super) applied_index: u64,
    /// Anonymous until the caller is authenticated.
    pub(super) identity: Identity,
    /// Whether the client uses this node as a mirror of another registry.
    pub(super) is_for_other_registry: bool,
}

impl<'a> OciRequest<'a> {
    /// Creates a request that is still anonymous. Its host decides which registry it is for.
    pub(super) fn begin(api: &'a OciState, parts: &'a Parts) -> OciResult<Self> {
        let connection = parts.extensions.get::<RequestContext>().ok_or_else(|| {
            OciError::unavailable("internal error: the connection of the request is unknown")
        })?;
        // Otherwise an import would wait for its own fetch, and find everything copied.
        if let Some(mark) = parts.headers.get(IMPORT_HEADER)
            && *mark == import_mark(&api.images.store().metadata().read_local()?)?
        {
            let error = OciError::new(Code::Denied, "a registry cannot import from itself");
            return Err(error.status(StatusCode::LOOP_DETECTED));
        }
        let named = api.hosts.registry(host(parts)?);
        let registry_id = named.unwrap_or_else(|| api.access_settings.default_registry.clone());
        let applied_index = api.images.store().metadata().applied_index();
        let identity = Identity::ANONYMOUS;
        Ok(Self {
            state: api,
            parts,
            connection,
            registry_id,
            applied_index,
            identity,
            is_for_other_registry: false,
        })
    }
}

impl OciRequest<'_> {
    pub(super) fn actor(&self) -> Actor {
        let (authorizer, metadata) =
            (self.state.authorizer.clone(), self.state.images.store().metadata().clone());
        Actor::new(self.identity.clone(), self.connection.into(), authorizer, metadata)
    }

    /// Returns the author of the changes that this request makes.
    pub(super) fn author(&self) -> Author {
        Author { name: self.identity.name(), ..self.connection.author(&self.identity.caller) }
    }

    pub(super) fn repository(&self, name: &RepositoryName) -> RepositoryId {
        RepositoryId { registry: self.registry_id.clone(), name: name.clone() }
    }

    /// Returns the permission for `action` on the repository `name`, or on the whole registry.
    pub(super) fn permission(&self, action: Action, name: Option<&RepositoryName>) -> Permission {
        let resource = match name {
            Some(name) => Resource::Repository(self.repository(name)),
            None => Resource::Registry(self.registry_id.clone()),
        };
        Permission::for_action(action, resource)
    }

    /// Whether the caller may do `action` in the repository `name`, or in the whole registry.
    pub(super) fn check(&self, action: Action, name: Option<&RepositoryName>) -> OciResult<AccessResult> {
        self.check_identity(&self.identity, action, name)
    }

    /// Like [`Self::check`], but for `identity` instead of the caller.
    pub(super) fn check_identity(
        &self,
        identity: &Identity,
        action: Action,
        name: Option<&RepositoryName>,
    ) -> OciResult<AccessResult> {
        let reader = self.state.images.store().metadata().read_local()?;
        let permission = self.permission(action, name);
        let result = self.state.authorizer.check(&reader, identity, self.connection.into(), &permission);
        Ok(result.map_err(ReadError::from)?)
    }

    /// Returns the error for a caller without `permission`. `attempt` completes "may not …".
    pub(super) fn denied(&self, identity: &Identity, permission: &Permission, attempt: &str) -> OciError {
        let denial = self.state.images.store().metadata().read_local().and_then(|reader| {
            Ok(self.state.authorizer.denial(&reader, identity, self.connection.into(), permission)?)
        });
        match denial {
            Ok(denial) => {
                let message = format!("{} may not {attempt}: {denial}", identity.short_name());
                OciError::new(Code::Denied, message).remedy(Refusal::GRANT)
            }
            Err(error) => error.into(),
        }
    }

    pub(super) fn query(&self) -> Query<'_> {
        Query::parse(self.parts.uri.query())
    }

    /// Returns a header that the request depends on. Fails if the header appears twice or is unreadable, because it
    /// must not be ignored.
    pub(super) fn header(&self, name: header::HeaderName) -> OciResult<Option<&str>> {
        let mut values = self.parts.headers.get_all(&name).iter();
        let unclear = || {
            let message = format!("the header {name} must appear once and contain only readable characters");
            OciError::bad_request(message)
        };
        match (values.next(), values.next()) {
            (None, _) => Ok(None),
            (Some(value), None) => value.to_str().map(Some).map_err(|_| unclear()),
            (Some(_), Some(_)) => Err(unclear()),
        }
    }

    /// Refuses encoded content: blobs are stored under the digest of the bytes that were sent, so an encoding would
    /// give the same content a second digest.
    pub(super) fn refuse_encoding(&self) -> OciResult<()> {
        match self.header(header::CONTENT_ENCODING)? {
            None | Some("identity" | "") => Ok(()),
            Some(_) => Err(OciError::new(
                Code::Unsupported,
                "Content-Encoding is not supported: send the bytes that the digest was computed from",
            )
            .status(StatusCode::UNSUPPORTED_MEDIA_TYPE)),
        }
    }

    pub(super) fn is_head(&self) -> bool {
        self.parts.method == Method::HEAD
    }
}

/// Returns the host that the request names.
pub(super) fn host(parts: &Parts) -> OciResult<&str> {
    request_host(parts).ok_or_else(|| {
        OciError::bad_request("the request needs exactly one Host header with a host and an optional port")
    })
}
