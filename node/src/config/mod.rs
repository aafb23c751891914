//! Configuration of `shoal serve`. Joins flags, environment and file, and checks all settings before the node starts.
//!
//! A setting has one name in three spellings: `--data-dir`, `SHOAL_DATA_DIR`, `data_dir = …`. A flag overrides the
//! environment, which overrides the file. All mistakes are reported together. Unknown variables that begin with
//! `SHOAL_` are ignored, because orchestrators create such names for their own purposes (`SHOAL_SERVICE_HOST`).

mod edge;
mod exchange;
pub(crate) mod file;
mod forming;
mod outgoing;
pub(crate) mod password_file;
mod settings;
mod source;
mod tls;
mod value;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use auth::Secret;
use control::certificates::TlsSettings;
use proto::identity::{AccountId, HostPort, NodeName, OrganizationId, Region, RegistryId, Zone};
use proto::join::JoinToken;
use runtime::telemetry::log::LogFormat;
use store::bandwidth::BandwidthPolicy;
use store::host_names::HostNames;

use edge::EdgeConfig;
pub(crate) use outgoing::OutgoingConfig;
pub(crate) use source::Flags;

use node_core::http::registry_host::Hosts;
use node_core::http::trusted_proxies::TrustedProxies;

/// Checked configuration of a node.
#[derive(Debug)]
pub(crate) struct Config {
    pub(crate) data_dir: PathBuf,
    /// Address for HTTP. Port 0: any free port.
    pub(crate) listen: SocketAddr,
    /// Public names of the registries, if they differ from the host names in requests.
    pub(crate) hosts: Hosts,
    /// Names that this node counts as the cluster's own when it is a mirror.
    pub(crate) host_names: HostNames,
    /// Proxies whose `X-Forwarded-For` names the client.
    pub(crate) trusted_proxies: TrustedProxies,
    /// Name of the node for people. `None`: no name is set, and the host name is not a valid one.
    pub(crate) name: Option<NodeName>,
    /// Region of the node, and of the default registry when the cluster is created.
    pub(crate) region: Region,
    pub(crate) zone: Zone,
    /// First password of root. `None`: generated.
    pub(crate) root_password: Option<Secret>,
    /// `None`: plain HTTP.
    pub(crate) tls: Option<TlsSettings>,
    /// Whether images can be pulled without a login.
    pub(crate) anonymous_pull: bool,
    /// Organization of all accounts, which policies can test.
    pub(crate) organization_id: Option<OrganizationId>,
    /// Time for running requests to finish when the node stops.
    pub(crate) stop_timeout: Duration,
    /// Time from a signal to stop until the node takes no new connections.
    pub(crate) stop_delay: Duration,
    pub(crate) log_format: LogFormat,
    /// Address for requests of other nodes. Port 0: any free port.
    pub(crate) peer_listen: SocketAddr,
    /// Addresses at which other nodes reach this one. Empty: the node finds them at its start.
    pub(crate) peer_addresses: Vec<HostPort>,
    /// Addresses at which the nodes of the cluster may be found.
    pub(crate) peers: Vec<HostPort>,
    /// File with the key of the cluster, which forms itself from the nodes in `peers`.
    pub(crate) cluster_key_file: Option<PathBuf>,
    /// Whether to search this network segment for other nodes.
    pub(crate) discover: bool,
    /// Bytes of stored copies that are checked each second. 0: only on request.
    pub(crate) scrub_rate: u64,
    /// Maximum size of cached copies in bytes. `None`: it depends on the volume.
    pub(crate) cache_size: Option<u64>,
    /// Maximum size of the audit log in bytes.
    pub(crate) audit_size: u64,
    pub(crate) outgoing: OutgoingConfig,
    /// Limits for serving blobs to other nodes, by distance.
    pub(crate) exchange: peer::exchange::ServeLimits,
    /// Rates and budget of the connections to other nodes.
    pub(crate) bandwidth: BandwidthPolicy,
    /// Token with which the node joins a cluster at its first start.
    pub(crate) join: Option<JoinToken>,
    pub(crate) edge: EdgeConfig,
    /// All settings that were given, by their names in the configuration file, without secrets. For the support bundle.
    pub(crate) settings: BTreeMap<String, String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Mistakes(pub(crate) Vec<String>);

impl std::error::Error for Mistakes {}

impl std::fmt::Display for Mistakes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the configuration cannot be used:")?;
        self.0.iter().try_for_each(|mistake| write!(f, "\n  - {mistake}"))
    }
}

impl Config {
    /// Joins and checks all sources. Reads the configuration file and the password file. Blocks.
    pub(crate) fn load(flags: &Flags) -> Result<Self, Mistakes> {
        let mut mistakes = Vec::new();
        let values = source::collect(flags, |name| std::env::var_os(name), &mut mistakes);
        let config = settings::resolve(&values, &mut mistakes);
        match config {
            Some(config) if mistakes.is_empty() => Ok(config),
            _ => Err(Mistakes(mistakes)),
        }
    }

    /// Whether the node finds its cluster with the cluster key. A join token comes first.
    pub(crate) fn joins_by_key(&self) -> bool {
        self.cluster_key_file.is_some() && self.join.is_none()
    }

    /// Returns the default registry of a cluster that is created with this configuration.
    pub(crate) fn default_registry(&self) -> RegistryId {
        RegistryId { account: first_account(), region: self.region.clone() }
    }
}

/// Returns the account that exists from the first start on.
#[expect(clippy::expect_used, reason = "twelve zeros are an account")]
fn first_account() -> AccountId {
    "000000000000".parse().expect("twelve digits")
}
