//! A request of the admin API, the state that all handlers share, and the checks that each of them begins with.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, Uri};
use cluster::{Metadata, PeerStatus, StateReader};
use cluster_core::access::{AccessSettings, Action, Permission, Resource};
use cluster_core::command::{Command, PrincipalCommand, Response};
use cluster_core::key::RepositoryId;
use cluster_core::readiness::MetadataState;
use peer::PeerAddress;
use proto::identity::{NodeId, RegistryId};
use proto::name::Tag;
use serde::de::DeserializeOwned;

use super::external_scans::ExternalScans;
use super::problem::{AdminError, AdminResult, UNEXPECTED_RESPONSE};
use super::recent::RecentResult;
use crate::jobs::bandwidth::BandwidthUsage;
use crate::jobs::problems::ProblemMonitor;
use crate::jobs::readiness::ReadinessMonitor;
use crate::jobs::scrub::ScrubState;
use node_core::adapters::holdings::HoldingsClient;
use node_core::adapters::request_forwarder::RequestForwarder;
use node_core::adapters::secrets::SecretStore;
use node_core::api::observe::record_user;
use node_core::auth::authorizer::{AccessResult, Authorizer};
use node_core::auth::{AuthError, AuthMethod, Authenticator, Identity};
use node_core::http::server::RequestContext;
use node_core::registry::Registry;
use node_core::telemetry::audit::AuditLog;
use node_core::telemetry::metrics::Metrics;
use tokio_util::task::TaskTracker;

/// State that all handlers share.
pub(crate) struct AdminState {
    pub(crate) metadata: Metadata,
    pub(crate) registry: Registry,
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) authorizer: Arc<Authorizer>,
    /// Settings that affect authorization, besides policies.
    pub(crate) access_settings: AccessSettings,
    pub(crate) metrics: Arc<Metrics>,
    /// Text of each setting of this node, without secrets.
    pub(crate) settings: BTreeMap<String, String>,
    /// Whether the node is shutting down.
    pub(crate) draining: Arc<AtomicBool>,
    /// Observes whether this node can serve clients.
    pub(crate) readiness: Arc<ReadinessMonitor>,
    /// Looks for problems of the cluster.
    pub(crate) problems: Arc<ProblemMonitor>,
    /// Statuses of the nodes that respond, shared by all pages of the console.
    pub(crate) console_statuses: RecentResult<BTreeMap<NodeId, PeerStatus>>,
    /// Id of the cluster, for join tokens.
    pub(crate) cluster_id: [u8; 16],
    /// Address at which other nodes reach this one, for join tokens.
    pub(crate) own_address: PeerAddress,
    /// File with the cluster key, from which the metrics key is computed.
    pub(crate) cluster_key_file: Option<PathBuf>,
    /// Encrypts the secrets of access keys.
    pub(crate) secrets: SecretStore,
    pub(crate) audit: Arc<AuditLog>,
    /// Progress of the scrub. Can start a pass.
    pub(crate) scrub: Arc<ScrubState>,
    /// Used and allowed traffic to other nodes.
    pub(crate) bandwidth: Arc<BandwidthUsage>,
    pub(crate) external_scans: ExternalScans,
    /// Finds out which nodes have how much of a blob.
    pub(crate) holdings: HoldingsClient,
    /// Forwards requests about uploads to the nodes that have them.
    pub(crate) forwarder: RequestForwarder,
    /// Background tasks that the node awaits when it stops.
    pub(crate) tasks: TaskTracker,
}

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

/// Refuses names as docker writes them, with the host and port of the registry.
pub(super) fn refuse_host(name: &str) -> AdminResult<()> {
    if name.split_once(':').is_some_and(|(_, rest)| rest.contains('/')) {
        let text = "leave out the host of the registry: write team/app, not 127.0.0.1:5000/team/app";
        return Err(AdminError::Invalid(text.to_owned()));
    }
    Ok(())
}

impl AdminState {
    /// Whether this node has no contact to a majority of the voters, so that its metadata may be old.
    pub(crate) async fn is_cut_off(&self) -> bool {
        const MAX_EDGE_AGE: Duration = Duration::from_secs(10);
        // A leader that has lost the others stays leader. Only a failed read shows it.
        let can_read = self.readiness.latest().metadata != MetadataState::NoQuorum;
        match &self.registry.edge {
            Some(edge) => edge.age() > MAX_EDGE_AGE,
            None => !(can_read && self.metadata.has_leader().await),
        }
    }

    /// Proposes a command. Fails on an edge, because other nodes would refuse the command with a less clear message.
    pub(super) async fn propose(&self, command: Command) -> AdminResult<Response> {
        self.refuse_on_edge()?;
        Ok(self.metadata.propose(command).await?)
    }

    /// Proposes a change of an account, user, group, role or credential.
    pub(crate) async fn change_principal(&self, command: PrincipalCommand) -> AdminResult<()> {
        match self.propose(Command::Principal(Box::new(command))).await? {
            Response::PrincipalChanged => Ok(()),
            Response::PrincipalRefused(refusal) => Err(refusal.into()),
            _ => Err(UNEXPECTED_RESPONSE),
        }
    }

    pub(super) fn refuse_on_edge(&self) -> AdminResult<()> {
        match self.registry.edge {
            Some(_) => Err(AdminError::conflict("this node is an edge: send the request to a full node")),
            None => Ok(()),
        }
    }

    /// Returns the named registry, written as `account/region`, or the default one.
    pub(super) fn registry(&self, name: Option<&str>) -> AdminResult<RegistryId> {
        let registry = name.map(|text| text.parse().map_err(AdminError::invalid)).transpose()?;
        Ok(registry.unwrap_or_else(|| self.access_settings.default_registry.clone()))
    }

    /// Returns the id of a repository in the named registry, or in the default one.
    pub(super) fn repository(&self, registry: Option<&str>, name: &str) -> AdminResult<RepositoryId> {
        refuse_host(name)?;
        let name = name.parse().map_err(AdminError::invalid)?;
        Ok(RepositoryId { registry: self.registry(registry)?, name })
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
        let registry = self.registry(name)?;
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

    /// Identifies the caller. Refuses tokens, which are for pulls and pushes only.
    pub(super) async fn authenticate(&self) -> AdminResult<Identity> {
        if let Some(identity) = &self.console_user {
            return Ok(identity.clone());
        }
        let (registry, address) = (&self.access_settings.default_registry, self.connection.remote.ip());
        match self.authenticator.authenticate(&self.headers, address, registry).await {
            Err(AuthError::Unavailable(_)) => Err(AdminError::Unavailable("logins cannot be checked now")),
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
