//! A request of the admin API, and the checks that each handler begins with.

use std::ops::Deref;
use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, Uri};
use cluster::StateReader;
use cluster_core::access::{Action, Permission, Resource};
use cluster_core::key::RepositoryId;
use proto::identity::RegistryId;
use proto::name::Tag;
use serde::de::DeserializeOwned;

use super::admin_state::AdminState;
use super::problem::{AdminError, AdminResult};
use node_core::api::observe::record_user;
use node_core::auth::authorizer::AccessResult;
use node_core::auth::{AuthError, AuthMethod, Identity};
use node_core::http::server::RequestContext;

/// Request with the node's state, and the credentials of the caller.
pub(crate) struct AdminRequest {
    pub(super) state: Arc<AdminState>,
    pub(super) connection: RequestContext,
    pub(super) headers: HeaderMap,
    /// User of the web console, who is authenticated already. `None`: the headers have credentials.
    console_user: Option<Identity>,
    uri: Uri,
    /// Method and path, for the audit log.
    target: String,
}

/// Document in the body of a request.
pub(crate) type JsonBody<T> = Result<Json<T>, JsonRejection>;

pub(crate) type JsonResponse<T> = AdminResult<Json<T>>;

impl FromRequestParts<Arc<AdminState>> for AdminRequest {
    type Rejection = AdminError;

    async fn from_request_parts(parts: &mut Parts, state: &Arc<AdminState>) -> AdminResult<Self> {
        let connection = parts.extensions.get::<RequestContext>().cloned();
        Ok(Self {
            state: state.clone(),
            connection: connection.ok_or(AdminError::Unavailable("no connection"))?,
            headers: parts.headers.clone(),
            console_user: None,
            uri: parts.uri.clone(),
            target: format!("{} {}", parts.method, parts.uri.path()),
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
    /// Creates the request with which a page of the web console calls a handler. `path` includes the query.
    pub(crate) fn of_console(
        state: Arc<AdminState>,
        connection: RequestContext,
        user: Identity,
        (method, path): (Method, &str),
    ) -> AdminResult<Self> {
        let uri: Uri = path.parse().map_err(AdminError::invalid)?;
        let target = format!("{method} {}", uri.path());
        Ok(Self { state, connection, headers: HeaderMap::new(), console_user: Some(user), uri, target })
    }

    /// Returns the current metadata. Pages of the console accept old metadata while this node is cut off.
    pub(super) async fn read(&self) -> AdminResult<StateReader> {
        let accepts_old = self.is_from_console() && self.is_cut_off().await;
        Ok(if accepts_old { self.metadata.read_local()? } else { self.metadata.read().await? })
    }

    /// Whether a page of the web console sent this request.
    pub(super) fn is_from_console(&self) -> bool {
        self.console_user.is_some()
    }

    pub(super) fn query<T: DeserializeOwned>(&self) -> AdminResult<T> {
        let Query(query) = Query::try_from_uri(&self.uri)?;
        Ok(query)
    }

    /// Authenticates the caller. Fails unless it may run `action` on the cluster.
    pub(super) async fn authorize_cluster(&self, action: Action) -> AdminResult<Identity> {
        let cluster = Resource::Registry(self.access_settings.default_registry.clone());
        self.authorize(Permission::for_action(action, cluster)).await
    }

    /// Authenticates the caller. Fails unless it may run the ECR action `action` on the repository.
    pub(super) async fn authorize_repository(
        &self,
        repository: &RepositoryId,
        action: &str,
    ) -> AdminResult<Identity> {
        self.authorize(repository_permission(repository, action)?).await
    }

    /// Returns the named registry, or the default one. Fails unless the caller may run the ECR action `action` on it.
    pub(super) async fn authorize_registry(
        &self,
        name: Option<&str>,
        action: &str,
    ) -> AdminResult<RegistryId> {
        let registry = self.registry_id(name)?;
        let action = action.parse().map_err(AdminError::invalid)?;
        self.authorize(Permission::for_operation(action, Resource::Registry(registry.clone()))).await?;
        Ok(registry)
    }

    async fn authorize(&self, permission: Permission) -> AdminResult<Identity> {
        let identity = self.authenticate().await?;
        self.check_permission(&identity, &permission.with_detail(self.target.clone()))?;
        Ok(identity)
    }

    /// Fails unless the caller may run `action` on each of the tags. Policies may have conditions on tags.
    pub(super) fn authorize_tags(
        &self,
        (repository, action): (&RepositoryId, &str),
        tags: &[Tag],
        identity: &Identity,
    ) -> AdminResult<()> {
        for tag in tags {
            let permission = repository_permission(repository, action)?.with_detail(self.target.clone());
            self.check_permission(identity, &permission.with_tag(tag.clone()))?;
        }
        Ok(())
    }

    /// Identifies the caller. Refuses anonymous callers, and tokens, which are for pulls and pushes only.
    pub(super) async fn authenticate(&self) -> AdminResult<Identity> {
        if let Some(identity) = &self.console_user {
            return Ok(identity.clone());
        }
        let (registry, address) = (&self.access_settings.default_registry, self.connection.remote.ip());
        match self.authenticator.authenticate(&self.headers, address, registry).await {
            Err(AuthError::Unavailable(_)) => Err(AdminError::Unavailable("logins cannot be checked now")),
            Err(error @ AuthError::InvalidAtEdge) => Err(AdminError::LoginRefused(error.to_string())),
            Err(AuthError::Throttled) => Err(AdminError::Throttled),
            Ok(Identity {
                auth_method:
                    AuthMethod::Anonymous | AuthMethod::RobotToken(_) | AuthMethod::Token | AuthMethod::Scanner,
                ..
            })
            | Err(_) => Err(AdminError::LoginNeeded),
            Ok(identity) => {
                record_user(&identity.caller);
                Ok(identity)
            }
        }
    }

    /// Returns whether the caller may run `action` on the cluster. Writes no audit entry.
    pub(super) fn may(&self, identity: &Identity, action: Action) -> AdminResult<bool> {
        let cluster = Resource::Registry(self.access_settings.default_registry.clone());
        let permission = Permission::for_action(action, cluster);
        let (reader, context) = (self.metadata.read_local()?, (&self.connection).into());
        Ok(self.authorizer.check(&reader, identity, context, &permission)? == AccessResult::Allowed)
    }

    /// Fails unless the caller has this permission.
    pub(super) fn check_permission(&self, identity: &Identity, permission: &Permission) -> AdminResult<()> {
        let (reader, context) = (self.metadata.read_local()?, (&self.connection).into());
        match self.authorizer.authorize(&reader, identity, context, permission)? {
            AccessResult::Allowed => Ok(()),
            AccessResult::LoginNeeded => Err(AdminError::LoginNeeded),
            AccessResult::InsufficientScope | AccessResult::Denied => Err(AdminError::Denied),
        }
    }
}

fn repository_permission(repository: &RepositoryId, action: &str) -> AdminResult<Permission> {
    let action = action.parse().map_err(AdminError::invalid)?;
    Ok(Permission::for_operation(action, Resource::Repository(repository.clone())))
}
