//! Parts that several services of a node share, and the services that need only these parts.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use blobs::BlobStore;
use cluster::Metadata;
use control::nodes::registration::{Registration, StopSignal};
use control::storage::scrub::{Scrub, ScrubState};
use copies::bucket_fetch::BucketProducer;
use copies::deltas::Deltas;
use copies::exchange::{Fetches, Holders};
use copies::holdings::HoldingsService;
use copies::service::CopyService;
use copies::{exchange, exchange_server, hole_punching};
use gates::Gates;
use member::address_book::AddressBook;
use member::address_gossip::AddressGossip;
use member::authority::edge::Edge;
use member::join;
use member::secrets::SecretStore;
use node_core::images::Images;
use outgoing::Client;
use peer::{PeerAddress, Peers};
use runtime::data_dir::DataDirPresence;
use runtime::tasks::TaskRunner;
use runtime::telemetry::audit::AuditLog;
use runtime::telemetry::log::error_chain;
use store::outbound::OutboundClient;
use store::outbox::Outbox;
use store::{Store, StoreParts};
use tokio_util::task::TaskTracker;
use upstream::Upstreams;

use super::membership;
use crate::config::Config;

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
            pushes: Arc::default(),
            incarnation: *incarnation,
        }
    }

    pub(super) fn images(
        &self,
        config: &Config,
        copies: &CopyService,
        edge: &Option<Edge>,
        tasks: &TaskTracker,
        outbound: OutboundClient,
    ) -> Images {
        let store = Store::new(StoreParts {
            metadata: self.metadata.clone(),
            blobs: self.blobs.clone(),
            copies: copies.clone(),
            edge: edge.clone(),
            outbox: self.outbox.clone(),
            outbound,
            host_names: config.host_names.clone(),
        });
        Images::new(
            Gates::new(store.clone()),
            Upstreams::new(store, config.outgoing.upstream_ttl, tasks.clone()),
        )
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
