//! Builds all services of a node, runs them while it handles requests, and stops them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::Result;
use auth::Authenticator;
use auth::authorizer::Authorizer;
use auth::provider_keys::ProviderKeys;
use auth::token::Tokens;
use auth::web_identity::WebIdentities;
use cluster_core::access::AccessSettings;
use cluster_core::record::{ClusterRecord, UploadQueue};
use control::access::key_exchange::KeyExchange;
use control::access::providers::key_refresh::ProviderKeyRefresh;
use control::access::providers::password_expiry::PasswordExpiryStart;
use control::access::token_use_reporter::TokenUseReporter;
use control::bucket::uploader::Uploader;
use control::bucket::watch::BucketWatch;
use control::caches::cool_down::CoolDownChecks;
use control::caches::deletions::UpstreamDeletions;
use control::caches::prefetch::UpstreamPrefetch;
use control::caches::upstream_images::UpstreamImageEviction;
use control::certificates::NodeCertificate;
use control::edges::password_cleanup::PasswordCleanup;
use control::edges::prefetch::Prefetch;
use control::edges::reports::Fleet;
use control::integrations::webhook_urls::WebhookUrlEncryption;
use control::jobs::schedule::JobScheduler;
use control::jobs::work::Worker;
use control::lifecycle::pulls::{PullReporter, TrafficReporter};
use control::nodes::cluster_clock::ClusterClockUpdater;
use control::nodes::membership::Membership;
use control::nodes::network::NetworkProbe;
use control::nodes::node_name::NameReporter;
use control::nodes::node_report::NodeReporter;
use control::nodes::problems::{ProblemCheck, ProblemMonitor};
use control::nodes::readiness::{ReadinessCheck, ReadinessMonitor};
use control::nodes::registration::StopSignal;
use control::nodes::status::Monitors;
use control::nodes::warnings::Warnings;
use control::replication::JobContext;
use control::scans::external_scans::ExternalScans;
use control::scans::readiness::AdvisoryLoader;
use control::storage::bandwidth::{BandwidthLimiter, BandwidthUsage};
use control::storage::dropped_files;
use control::storage::eviction::CacheEviction;
use control::storage::janitor::Janitor;
use control::storage::repair::Repair;
use control::storage::scrub::ScrubState;
use control::{Control, NodeServices};
use futures::FutureExt as _;
use member::address_gossip::AddressGossip;
use member::authority::Authority;
use member::authority::edge::Edge;
use member::node_key::NodeKey;
use node_core::api::oci::{self, OciState};
use node_core::forwarder::{ForwardedRequests, RequestForwarder};
use node_core::http::server;
use runtime::telemetry::metrics::Metrics;
use store::prefetch::PinnedBlobsCache;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::collect_metrics::{ObservedJobs, metrics_reader};
use super::parts::NodeParts;
use super::root_password::RootPasswordService;
use super::{SHUTDOWN_TIMEOUT, https, outbox};
use crate::api::acme;
use crate::api::admin::{self, AdminState};
use crate::api::console::{self, ConsoleState};
use crate::api::ecr::{self, EcrServices};
use crate::config::Config;

/// Services of a node, which are ready to run.
pub(super) struct Node {
    /// Entry point of tests that use no HTTP.
    #[cfg(test)]
    pub(super) operations: (Control, Monitors, node_core::images::Images),
    router: axum::Router,
    forwarded: ForwardedRequests,
    metrics: Arc<Metrics>,
    certificate: Option<Arc<NodeCertificate>>,
    /// Reason to stop, if the registration of this node finds one.
    stop_signal: StopSignal,
}

fn access_settings(config: &Config, cluster: &ClusterRecord) -> AccessSettings {
    AccessSettings {
        anonymous_pull: config.anonymous_pull,
        default_registry: cluster.registry.clone(),
        organization_id: config.organization_id.clone(),
    }
}

impl Node {
    /// Builds the services, and starts their background tasks.
    #[expect(clippy::too_many_lines, reason = "each service of the node stands here once")]
    pub(super) fn build(
        config: &Config,
        parts: &NodeParts,
        gossip: AddressGossip,
        key: &NodeKey,
        cluster: &ClusterRecord,
        tasks: &TaskTracker,
        certificate: Option<Arc<NodeCertificate>>,
    ) -> Result<Self> {
        let NodeParts { metadata, blobs, peers, address_book, own_address, audit, runner, .. } = parts;
        let node = key.node();
        let edge = Edge::of(metadata, node, config.edge.limits)?;
        let scrub = Arc::new(ScrubState::default());
        let outbound = parts.outbound(config);
        let holders = parts.holders(config, &outbound);
        let copies = parts.copies(holders.clone());
        let images = parts.images(config, &copies, &edge, tasks, outbound);
        let (store, gates, upstreams) = (images.store(), images.gates(), images.upstreams());
        let forwarder = RequestForwarder::new(peers.clone(), address_book.clone(), tasks.clone());
        let authority = Authority::new(metadata.clone(), node, edge.clone(), parts.removed.clone());
        let readiness = Arc::new(ReadinessMonitor::new(
            authority.clone(),
            store.clone(),
            forwarder.clone(),
            parts.data_dir.clone(),
            parts.stopping.clone(),
            runner.clone(),
        ));
        let bandwidth = BandwidthUsage::new(config.bandwidth.clone(), metadata.clone());
        let pins = PinnedBlobsCache::default();
        let region_loss_bytes = Arc::new(AtomicU64::new(0));
        let tokens =
            Tokens::new(key, cluster.cluster_id, cluster.registry.region.clone(), store.clock().clone());
        let access_settings = access_settings(config, cluster);
        let authorizer = Arc::new(
            Authorizer::new(access_settings.clone(), audit.clone(), store.clock().clone())
                .with_pull_log(parts.pull_log.clone()),
        );
        let observed = ObservedJobs {
            clock: tokens.clock.clone(),
            certificate: certificate.clone(),
            bandwidth: bandwidth.clone(),
            scrub: scrub.clone(),
            pins: pins.clone(),
            readiness: readiness.clone(),
            region_loss_bytes: region_loss_bytes.clone(),
        };
        let read_metrics = metrics_reader(parts, &images, &holders, observed);
        let metrics = Arc::new(Metrics::new(&cluster.cluster_id, runner.metrics(), read_metrics));
        let sign_on = &metrics.requests.sign_on;
        let provider_keys = ProviderKeys::new(
            metadata.clone(),
            tokens.providers.clone(),
            store.outbound().client.clone(),
            edge.as_ref().map(|_| forwarder.clone().into_post()),
            sign_on.key_reads.clone(),
        );
        let web_identities =
            WebIdentities::new(provider_keys, authorizer.clone(), sign_on.provider_tokens.clone());
        let authenticator = Authenticator::new(
            metadata.clone(),
            authority,
            tokens,
            web_identities,
            config.cluster_key_file.clone(),
        );
        let cluster_clock = authenticator.tokens.clock.clone();
        let problems = Arc::new(ProblemMonitor::new(
            gates.clone(),
            authorizer.clone(),
            readiness.clone(),
            cluster_clock.clone(),
            metrics.problems.clone(),
            Fleet::new(store.clone()),
        ));
        let holdings = parts.register_handlers(&copies, &holders);
        let services = NodeServices {
            authenticator: authenticator.clone(),
            authorizer: authorizer.clone(),
            access_settings: access_settings.clone(),
            metrics: metrics.clone(),
            settings: config.settings.clone(),
            stopping: parts.stopping.clone(),
            lacks_quorum: readiness.lacks_quorum(),
            cluster_id: cluster.cluster_id,
            public_url: config.hosts.public_url.clone(),
            own_address: own_address.clone(),
            audit: audit.clone(),
            holdings: holdings.clone(),
            tasks: tasks.clone(),
        };
        let control = Control::new(images.clone(), services);
        let (trail, rollouts) =
            super::fleet::start(config, parts, &control, &problems.fleet, bandwidth.clone());
        let signed = EcrServices::new(control.clone())?;
        let client_routes = |forwarder| {
            let api = Arc::new(OciState {
                images: images.clone(),
                authenticator: authenticator.clone(),
                authorizer: authorizer.clone(),
                access_settings: access_settings.clone(),
                hosts: config.hosts.clone(),
                metrics: metrics.requests.clone(),
                forwarder,
            });
            oci::router(api.clone()).merge(ecr::router(api, signed.clone()))
        };
        let monitors = Monitors { readiness: readiness.clone(), problems: problems.clone() };
        let admin = Arc::new(AdminState {
            control: control.clone(),
            cluster_key_file: config.cluster_key_file.clone(),
            forwarder: forwarder.clone(),
            monitors: monitors.clone(),
            certificate: certificate.clone(),
            scrub: scrub.clone(),
            bandwidth: bandwidth.clone(),
            trail: trail.clone(),
            external_scans: ExternalScans::default(),
        });
        let console = Arc::new(ConsoleState::new(
            control.clone(),
            monitors.clone(),
            trail,
            config.hosts.clone(),
            forwarder.clone(),
        ));
        // The node also handles requests that other nodes forward.
        let forwarded =
            admin::forwarded_routes(admin.clone()).merge(console::forwarded_routes(console.clone()));
        let forwarded = ForwardedRequests::serve(peers, client_routes(None).merge(forwarded));
        let delivery = outbox::delivery(config, parts, edge.as_ref(), &forwarder);
        let router = client_routes(Some(forwarder))
            .merge(console::router(console))
            .merge(admin::router(admin))
            .merge(acme::router(control.clone()));
        let registration = parts.registration(config, gossip);
        registration.recall_removal();
        let stop_signal = registration.stop_signal.clone();
        let root_password = RootPasswordService {
            metadata: metadata.clone(),
            authenticator: authenticator.clone(),
            authorizer: authorizer.clone(),
            registry: cluster.registry.clone(),
            is_edge: edge.is_some(),
        };
        let providers = authenticator.tokens.providers.clone();
        let context = JobContext { images: images.clone(), authorizer, authenticator, holdings };
        runner.start(Worker::new(node, context, readiness.clone(), metrics.jobs.clone()));
        runner.start(JobScheduler::new(metadata.clone(), problems.clone()));
        runner.start(Membership::new(metadata.clone(), parts.secrets.clone()));
        runner.start(KeyExchange(parts.secrets.clone()));
        runner.start(TokenUseReporter(control.clone()));
        runner.start(WebhookUrlEncryption { store: store.clone() });
        runner.start(ProviderKeyRefresh::new(control.clone()));
        runner.start(PasswordExpiryStart::new(control.clone()));
        runner.start(AdvisoryLoader(gates.clone()));
        runner.start(ProblemCheck(problems.clone()));
        runner.start(BucketWatch::new(store.clone()));
        if edge.is_none() {
            let hindered = Arc::new(move || problems.hindered_uploaders());
            for (name, queue) in
                [("bucket_uploads", UploadQueue::New), ("bucket_move", UploadQueue::Existing)]
            {
                runner
                    .supervise(name, |stop| Uploader::new(store.clone(), queue, hindered.clone()).run(stop));
            }
        }
        runner.start(ReadinessCheck::new(readiness.clone()));
        runner.start(NetworkProbe::new(store.clone(), holders.clone()));
        runner.start(ClusterClockUpdater::new(metadata.clone(), cluster_clock.clone(), edge.clone()));
        runner.start(NodeReporter::new(
            upstreams.clone(),
            providers,
            readiness,
            cluster_clock,
            certificate.clone(),
        ));
        runner.start(NameReporter { metadata: metadata.clone(), node, name: config.name.clone() });
        runner.start(PullReporter::new(store.clone(), config.data_dir.join("pulls.txt")));
        runner.start(TrafficReporter::new(store.clone(), holders.server.clone()));
        runner.start(Warnings::new(
            blobs.clone(),
            certificate.as_ref().and_then(|own| own.of_files().cloned()),
        ));
        runner.start(Janitor::new(node, store));
        runner.start(CacheEviction::new(node, store, config.cache_size, pins.clone()));
        runner.start(Prefetch::new(node, images.clone(), pins, rollouts));
        runner.start(UpstreamPrefetch::new(upstreams.clone()));
        runner.start(CoolDownChecks::new(upstreams.clone()));
        runner.start(UpstreamDeletions::new(upstreams.clone()));
        runner.start(UpstreamImageEviction::new(store.clone()));
        runner.start(BandwidthLimiter::new(bandwidth, holders, config.data_dir.clone()));
        runner.start(PasswordCleanup::new(metadata.clone(), node));
        if let Some(delivery) = delivery {
            runner.start(delivery);
        }
        let repair = Repair { metadata: metadata.clone(), copies, region_loss_bytes };
        runner.supervise("repair", |stop| repair.run(stop));
        runner.supervise("scrub", |stop| parts.scrub(config, scrub).run(stop));
        runner.supervise("dropped_files", |stop| {
            dropped_files::delete(metadata.clone(), blobs.clone(), parts.outbox.clone(), stop)
        });
        runner.supervise("registration", |stop| registration.run(stop));
        runner.supervise("root_password", |stop| root_password.run(config.data_dir.clone(), stop));
        runner.watch("audit_log", audit.ended.clone());
        runner.watch("peer_connections", peers.loop_ended());
        if let Some(edge) = edge {
            runner.supervise("edge_contact", |stop| edge.run(stop));
        }
        https::start(&control, certificate.clone(), runner)?;
        Ok(Self {
            #[cfg(test)]
            operations: (control, monitors, images.clone()),
            router,
            forwarded,
            metrics,
            certificate,
            stop_signal,
        })
    }

    /// Handles requests once `opened` has succeeded. After SIGTERM or SIGINT, waits for running requests and for the
    /// background tasks.
    pub(super) async fn run(
        self,
        listener: TcpListener,
        config: &Config,
        stop: CancellationToken,
        tasks: TaskTracker,
        opened: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let opened = stop.run_until_cancelled(opened).await;
        match &opened {
            Some(Ok(())) => {
                tracing::info!(
                    listen = %listener.local_addr()?, region = %config.region, zone = %config.zone, "serving"
                )
            }
            Some(Err(_)) => stop.cancel(),
            None => {}
        }
        let connections = self.metrics.connections.clone();
        let tls =
            self.certificate.as_ref().map(|certificate| certificate.served.server_config()).transpose()?;
        let proxies = config.trusted_proxies.clone();
        let serving = server::serve(
            listener,
            tls,
            self.router,
            proxies,
            connections,
            stop.clone(),
            config.stop_timeout,
        );
        // As a task, because the main thread would have to wake a worker for each connection, and be woken by one.
        let serving = tokio::spawn(serving).inspect(|_| stop.cancel());
        let forwarded = async {
            stop.cancelled().await;
            tokio::time::timeout(config.stop_timeout, self.forwarded.drain()).await.is_ok()
        };
        let (direct, forwarded) = tokio::join!(serving, forwarded);
        let drained = direct? && forwarded;
        tasks.close();
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, tasks.wait()).await.is_err() {
            tracing::warn!("background jobs did not stop in time");
        }
        if !drained {
            tracing::warn!(
                seconds = config.stop_timeout.as_secs(),
                "running requests were cut off at the shutdown deadline"
            );
        }
        opened.transpose()?;
        self.stop_signal.get().cloned().map_or(Ok(()), |reason| Err(reason.into()))
    }
}
