//! The control plane: everything that operators and users do besides pulls and pushes, and the jobs that follow from it.
//!
//! Each topic is a module with its operations and its jobs. An operation is a function that takes [`Control`], an
//! [`Actor`] and a typed input. It authorizes, validates, proposes, and returns a typed result or an [`Error`]. The APIs
//! only parse, call and render: nothing here knows a route or a status code.
//!
//! [`Control`] names no topic. State that only one topic needs is a type of that topic, and a further argument of its
//! operations.

pub mod access;
pub mod audit_trail;
pub mod backup;
pub mod bucket;
pub mod caches;
pub mod certificates;
pub mod credentials;
mod dead_letter;
pub mod documents;
pub mod edges;
mod error;
pub mod events;
pub mod exports;
pub mod gates;
pub mod images;
pub mod imports;
pub mod integrations;
pub mod job_run;
pub mod jobs;
pub mod lifecycle;
mod names;
pub mod nodes;
mod random;
pub mod recalls;
pub mod recent;
mod records;
pub mod replication;
mod report_protocol;
pub mod repositories;
mod repository_pages;
mod saved_file;
pub mod scans;
pub mod storage;
pub mod teams;
mod unmatched;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ::gates::Gates;
use auth::actor::Actor;
use auth::authorizer::Authorizer;
use auth::client_info::ClientInfo;
use auth::{Authenticator, Identity};
use cluster::{Metadata, PeerStatus, StateReader};
use cluster_core::access::AccessSettings;
use cluster_core::command::image::{ImageCommand, ImageRefusal};
use cluster_core::command::{Command, RepositoryCommand, RepositoryRefusal, Response};
use cluster_core::key::RepositoryId;
use cluster_core::state::totals::Totals;
use copies::holdings::HoldingsService;
use macros::boxed;
use node_core::http::public_url::PublicUrl;
use node_core::images::Images;
use peer::PeerAddress;
use proto::ecr::OperationName;
use proto::identity::{NodeId, RegistryId};
use proto::settings::Quota;
use runtime::telemetry::audit::AuditLog;
use runtime::telemetry::metrics::Metrics;
use store::Store;
use store::quota::exceeded_quota;
use tokio_util::task::TaskTracker;
use upstream::Upstreams;

pub use cluster::documents::DocumentRefusal;
use error::UNEXPECTED_RESPONSE;
pub use error::{Error, Result};
use recent::RecentResult;

/// Services and settings of the node that operations use.
pub struct NodeServices {
    pub authenticator: Arc<Authenticator>,
    pub authorizer: Arc<Authorizer>,
    /// Settings that affect authorization, besides policies.
    pub access_settings: AccessSettings,
    pub metrics: Arc<Metrics>,
    /// Value of each setting of this node as text, without secrets.
    pub settings: BTreeMap<String, String>,
    /// Whether the node is shutting down.
    pub stopping: Arc<AtomicBool>,
    /// Whether the last check of this node's readiness reached no majority of the voters.
    pub lacks_quorum: Arc<AtomicBool>,
    pub cluster_id: [u8; 16],
    /// Address of the registry for clients, if the operator has set one.
    pub public_url: Option<PublicUrl>,
    /// Address at which other nodes reach this one, for join tokens.
    pub own_address: PeerAddress,
    pub audit: Arc<AuditLog>,
    /// Finds out which nodes have how much of a blob.
    pub holdings: HoldingsService,
    /// Background tasks that the node awaits when it stops.
    pub tasks: TaskTracker,
}

/// How current the answers of operations have to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// Lists have every change that was acknowledged before, or the operation fails.
    Current,
    /// For pages that people look at. A node that is cut off shows what it knows, and the statuses of other nodes may
    /// be a few seconds old.
    BestAvailable,
}

/// What all operations share. The metadata is private, so that APIs reach it only through operations. Clones share
/// everything but the freshness.
#[derive(Clone)]
pub struct Control {
    metadata: Metadata,
    store: Store,
    gates: Gates,
    upstreams: Upstreams,
    images: Images,
    node: Arc<NodeServices>,
    freshness: Freshness,
    /// Statuses of the nodes that respond, for [`Freshness::BestAvailable`].
    recent_statuses: Arc<RecentResult<BTreeMap<NodeId, PeerStatus>>>,
}

impl Control {
    pub fn new(images: Images, node: NodeServices) -> Self {
        Self {
            metadata: images.store().metadata().clone(),
            store: images.store().clone(),
            gates: images.gates().clone(),
            upstreams: images.upstreams().clone(),
            images,
            node: Arc::new(node),
            freshness: Freshness::Current,
            recent_statuses: Arc::default(),
        }
    }

    pub fn with_freshness(self, freshness: Freshness) -> Self {
        Self { freshness, ..self }
    }

    pub fn node(&self) -> &NodeServices {
        &self.node
    }

    /// Returns the actor of a request that an API has authenticated.
    pub fn actor(&self, identity: Identity, client: ClientInfo) -> Actor {
        Actor::new(identity, client, self.node.authorizer.clone(), self.metadata.clone())
    }

    pub fn this_node(&self) -> NodeId {
        self.node.holdings.holders.address_book.this_node()
    }

    /// Returns the registry of requests that name none.
    pub fn default_registry(&self) -> &RegistryId {
        &self.node.access_settings.default_registry
    }

    /// Returns the option that an advised command needs for a registry other than the default one.
    fn registry_option(&self, registry: &RegistryId) -> String {
        if registry == self.default_registry() { String::new() } else { format!(" --registry {registry}") }
    }

    pub fn is_edge(&self) -> bool {
        self.store.edge().is_some()
    }

    /// Returns the leader, as far as this node knows. For an edge, the node that it follows stands in.
    pub fn leader(&self) -> Option<proto::identity::NodeId> {
        self.metadata.gateway()
    }

    /// Whether this node has no contact to a majority of the voters, so that its metadata may be old.
    #[boxed]
    pub async fn is_cut_off(&self) -> bool {
        // A leader that has lost the others stays leader. Only a failed read shows it.
        let can_read = !self.node.lacks_quorum.load(Ordering::Relaxed);
        match self.store.edge() {
            Some(edge) => edge.is_cut_off(),
            None => !(can_read && self.metadata.has_leader().await),
        }
    }

    /// Returns the cluster's time, in milliseconds since 1970.
    pub fn now_ms(&self) -> u64 {
        self.store.clock().now_ms()
    }

    /// Returns the time of the newest change that this node knows, in milliseconds since 1970.
    pub fn last_change_ms(&self) -> Result<u64> {
        Ok(self.metadata.applied_log_time()?)
    }

    /// Returns the state for operations that change nothing, as current as [`Freshness`] demands.
    async fn read(&self) -> Result<StateReader> {
        let accepts_old = self.freshness == Freshness::BestAvailable && self.is_cut_off().await;
        Ok(if accepts_old { self.metadata.read_local()? } else { self.metadata.read().await? })
    }

    /// Returns the totals of this node's state. The first call after the start counts them.
    fn totals(&self) -> Result<Totals> {
        Ok(tokio::task::block_in_place(|| self.metadata.totals())?)
    }

    /// Proposes a command. Fails on an edge, because other nodes would refuse the command with a less clear message.
    async fn propose(&self, command: Command) -> Result<Response> {
        self.refuse_on_edge()?;
        Ok(self.metadata.propose(command).await?)
    }

    /// Proposes a change of a repository by `actor`.
    async fn change_repository(
        &self,
        actor: &Actor,
        repository: &RepositoryId,
        command: RepositoryCommand,
    ) -> Result<Response> {
        match self.propose(Command::Repository(Box::new(command)).with_author(actor.author())).await? {
            Response::RepositoryRefused(refusal) => Err(self.repository_error(repository, refusal)),
            response => Ok(response),
        }
    }

    fn repository_error(&self, repository: &RepositoryId, refusal: RepositoryRefusal) -> Error {
        match refusal {
            RepositoryRefusal::NotFound => Error::NoRepository,
            RepositoryRefusal::LimitReached => {
                exceeded_quota(&self.store, repository, Quota::Repositories, None)
                    .map_or_else(Error::from, |exceeded| Error::OverQuota(exceeded.to_string()))
            }
            refusal => Error::Repository { name: repository.name.clone(), refusal },
        }
    }

    /// Proposes a change of an image by `actor`. Returns the refusals that not every change can get.
    async fn change_image(&self, actor: &Actor, command: ImageCommand) -> Result<Result<(), ImageRefusal>> {
        match self.propose(Command::from(command).with_author(actor.author())).await? {
            Response::ImageChanged => Ok(Ok(())),
            Response::ImageRefused(ImageRefusal::NotFound) => Err(Error::NoImage),
            Response::ImageRefused(ImageRefusal::NoRepository) => Err(Error::NoRepository),
            Response::ImageRefused(refusal) => Ok(Err(refusal)),
            _ => Err(UNEXPECTED_RESPONSE),
        }
    }

    /// Fails if this node was removed from the cluster.
    pub fn check_member(&self) -> Result<()> {
        self.node
            .authenticator
            .authority
            .check_member()
            .map_err(|reason| Error::Unavailable(reason.message()))
    }

    /// For reports about a team, of which such an edge would show a part as the whole.
    fn refuse_on_limited_edge(&self) -> Result<()> {
        if self.node.authenticator.is_limited_edge()? {
            return Err(Error::conflict(
                "this edge knows only some repositories: send the request to a full node",
            ));
        }
        Ok(())
    }

    fn refuse_on_edge(&self) -> Result<()> {
        if self.is_edge() { Err(Error::at_edge()) } else { Ok(()) }
    }

    /// Returns the named registry, written as `account/region`, or the default one.
    fn registry_id(&self, name: Option<&str>) -> Result<RegistryId> {
        let registry = name.map(|text| text.parse().map_err(Error::invalid)).transpose()?;
        Ok(registry.unwrap_or_else(|| self.default_registry().clone()))
    }

    /// Like [`Self::registry_id`]. Fails unless `actor` may run `action` on the registry.
    fn authorize_registry(
        &self,
        actor: &Actor,
        name: Option<&str>,
        action: OperationName,
    ) -> Result<RegistryId> {
        let registry = self.registry_id(name)?;
        actor.require(action, &registry)?;
        Ok(registry)
    }

    /// Returns the id of a repository in the named registry, or in the default one.
    fn repository(&self, registry: Option<&str>, name: &str) -> Result<RepositoryId> {
        names::refuse_host(name)?;
        let name = name.parse().map_err(Error::invalid)?;
        Ok(RepositoryId { registry: self.registry_id(registry)?, name })
    }
}
