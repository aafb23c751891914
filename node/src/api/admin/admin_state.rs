//! The state that all handlers of the admin API share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use cluster::{Metadata, PeerStatus};
use cluster_core::access::AccessSettings;
use cluster_core::command::{Command, PrincipalCommand, Response};
use cluster_core::key::RepositoryId;
use cluster_core::readiness::MetadataState;
use cluster_core::state::totals::Totals;
use peer::PeerAddress;
use proto::identity::{NodeId, RegistryId};

use super::external_scans::ExternalScans;
use super::problem::{AdminError, AdminResult, UNEXPECTED_RESPONSE};
use super::recent::RecentResult;
use crate::jobs::bandwidth::BandwidthUsage;
use crate::jobs::problems::ProblemMonitor;
use crate::jobs::readiness::ReadinessMonitor;
use crate::jobs::scrub::ScrubState;
use node_core::adapters::holdings::HoldingsService;
use node_core::adapters::request_forwarder::RequestForwarder;
use node_core::adapters::secrets::SecretStore;
use node_core::auth::Authenticator;
use node_core::auth::authorizer::Authorizer;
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
    /// Value of each setting of this node as text, without secrets.
    pub(crate) settings: BTreeMap<String, String>,
    /// Whether the node is shutting down.
    pub(crate) stopping: Arc<AtomicBool>,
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
    pub(crate) holdings: HoldingsService,
    /// Forwards requests to other nodes, such as those about an upload.
    pub(crate) forwarder: RequestForwarder,
    /// Background tasks that the node awaits when it stops.
    pub(crate) tasks: TaskTracker,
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

    /// Returns the totals of this node's state. The first call after the start counts them.
    pub(super) fn totals(&self) -> AdminResult<Totals> {
        Ok(tokio::task::block_in_place(|| self.metadata.totals())?)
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
    pub(super) fn registry_id(&self, name: Option<&str>) -> AdminResult<RegistryId> {
        let registry = name.map(|text| text.parse().map_err(AdminError::invalid)).transpose()?;
        Ok(registry.unwrap_or_else(|| self.access_settings.default_registry.clone()))
    }

    /// Returns the id of a repository in the named registry, or in the default one.
    pub(super) fn repository(&self, registry: Option<&str>, name: &str) -> AdminResult<RepositoryId> {
        refuse_host(name)?;
        let name = name.parse().map_err(AdminError::invalid)?;
        Ok(RepositoryId { registry: self.registry_id(registry)?, name })
    }
}
