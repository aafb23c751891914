//! Parts that several services of a node share, and the services that need only these parts.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use blobs::BlobStore;
use cluster::Metadata;
use node_core::adapters::address_book::AddressBook;
use node_core::adapters::address_gossip::AddressGossip;
use node_core::adapters::bucket_fetch::BucketProducer;
use node_core::adapters::copies::CopyService;
use node_core::adapters::deltas::Deltas;
use node_core::adapters::exchange::{self, Fetches, Holders};
use node_core::adapters::exchange_server;
use node_core::adapters::holdings::HoldingsService;
use node_core::adapters::secrets::SecretStore;
use node_core::adapters::{hole_punching, join};
use node_core::authority::edge::Edge;
use node_core::cluster_clock::ClusterClock;
use node_core::data_dir::DataDirPresence;
use node_core::registry::Registry;
use node_core::registry::outbound::OutboundClient;
use node_core::registry::outbox::Outbox;
use node_core::registry::upstream::PullThroughCache;
use node_core::tasks::TaskRunner;
use node_core::telemetry::audit::AuditLog;
use node_core::telemetry::log::error_chain;
use outgoing::Client;
use peer::{PeerAddress, Peers};
use tokio_util::task::TaskTracker;

use super::membership;
use crate::config::Config;
use control::nodes::registration::{Registration, StopSignal};
use control::storage::scrub::{Scrub, ScrubState};

pub(super) struct NodeParts {
    pub(super) metadata: Metadata,
    pub(super) blobs: BlobStore,
    pub(super) peers: Peers,
    pub(super) address_book: AddressBook,
    pub(super) own_address: PeerAddress,
    pub(super) incarnation: u64,
    /// File that marks the disk as new until the cluster knows that earlier blobs are gone.
    pub(super) new_disk_marker: Option<PathBuf>,
    pub(super) data_dir: DataDirPresence,
    pub(super) secrets: SecretStore,
    pub(super) audit: Arc<AuditLog>,
    pub(super) pull_log: Arc<AuditLog>,
    pub(super) outbox: Option<Outbox>,
    /// Whether the node is shutting down.
    pub(super) stopping: Arc<AtomicBool>,
    /// Whether the voters said that this node was removed.
    pub(super) removed: Arc<AtomicBool>,
    pub(super) runner: TaskRunner,
}

impl NodeParts {
    pub(super) fn outbound(&self, config: &Config) -> OutboundClient {
        let client = Client::new(config.outgoing.networks.clone());
        if let Err(error) = &client {
            tracing::warn!(reason = %error_chain(error), "requests to other registries are disabled");
        }
        OutboundClient { client: client.ok(), secrets: self.secrets.clone() }
    }

    pub(super) fn holders(&self, config: &Config, outbound: &OutboundClient) -> Holders {
        Holders {
            bucket: outbound.home_bucket(self.metadata.clone()),
            peers: self.peers.clone(),
            address_book: self.address_book.clone(),
            metadata: self.metadata.clone(),
            server: exchange::server(&self.blobs, &self.metadata, config.exchange),
            deltas: Deltas::new(
                self.blobs.clone(),
                config.bandwidth.deltas,
                config.bandwidth.budget.is_some(),
            ),
        }
    }

    /// Registers the handlers for requests of other nodes, except those for uploads.
    pub(super) fn register_handlers(&self, copies: &CopyService, holders: &Holders) -> HoldingsService {
        let holdings = HoldingsService { holders: holders.clone(), blobs: self.blobs.clone() };
        join::serve(&self.peers, &self.metadata);
        copies.serve();
        copies.serve_bucket();
        holdings.serve();
        exchange_server::serve(holders.clone(), copies.clone());
        hole_punching::serve(holders.clone());
        self.secrets.serve();
        holdings
    }

    pub(super) fn copies(&self, holders: Holders) -> CopyService {
        let Self { metadata, blobs, peers, address_book, incarnation, .. } = self;
        CopyService {
            peers: peers.clone(),
            address_book: address_book.clone(),
            metadata: metadata.clone(),
            blobs: blobs.clone(),
            fetches: Fetches::new(
                address_book.this_node(),
                holders.clone(),
                holders.server.bandwidth_limits().clone(),
            )
            .with_producer(BucketProducer::new(holders)),
            incarnation: *incarnation,
        }
    }

    pub(super) fn registry(
        &self,
        config: &Config,
        copies: &CopyService,
        edge: &Option<Edge>,
        tasks: &TaskTracker,
        outbound: OutboundClient,
    ) -> Registry {
        let metadata = self.metadata.clone();
        Registry {
            clock: Arc::new(ClusterClock::new(move || metadata.applied_log_time().unwrap_or_default())),
            metadata: self.metadata.clone(),
            blobs: self.blobs.clone(),
            staging: node_core::registry::StagingDeadlines::default(),
            copies: copies.clone(),
            edge: edge.clone(),
            outbox: self.outbox.clone(),
            pulls: node_core::registry::PullTimes::default(),
            meter: node_core::registry::TrafficMeter::default(),
            source_bytes: Arc::default(),
            rates: node_core::registry::RequestLimiter::default(),
            outbound,
            upstreams: PullThroughCache::new(config.outgoing.upstream_ttl, tasks.clone()),
            host_names: config.host_names.clone(),
            scans: node_core::registry::scan::ScanCaches::default(),
            gates: node_core::registry::gate::Gates::default(),
            recalls: node_core::registry::recall::Recalls::default(),
            served: node_core::registry::served_images::ServedImages::default(),
        }
    }

    pub(super) fn scrub(&self, config: &Config, progress: Arc<ScrubState>) -> Scrub {
        Scrub {
            metadata: self.metadata.clone(),
            blobs: self.blobs.clone(),
            progress,
            rate: config.scrub_rate,
            file: config.data_dir.join("scrub.json"),
        }
    }

    pub(super) fn registration(&self, config: &Config, gossip: AddressGossip) -> Registration {
        Registration {
            metadata: self.metadata.clone(),
            node: self.address_book.this_node(),
            info: membership::node_info(config, &self.own_address),
            incarnation: self.incarnation,
            address_gossip: gossip,
            new_disk_marker: self.new_disk_marker.clone(),
            data_dir: config.data_dir.clone(),
            removed: self.removed.clone(),
            stop_signal: StopSignal::default(),
            rejoins: config.edge.absence.remove_after.is_some(),
        }
    }
}
