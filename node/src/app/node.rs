//! Builds all services of a node, runs them while it handles requests, and stops them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::Result;
use cluster_core::access::AccessSettings;
use cluster_core::record::ClusterRecord;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use node_core::adapters::address_gossip::AddressGossip;
use node_core::adapters::request_forwarder::{self, RequestForwarder};
use node_core::api::oci::{self, OciState};
use node_core::auth::Authenticator;
use node_core::auth::authorizer::Authorizer;
use node_core::auth::node_key::NodeKey;
use node_core::auth::token::Tokens;
use node_core::http::server;
use node_core::http::tls::Certificate;
use node_core::registry::edge::Edge;
use node_core::registry::prefetch::PinnedBlobsCache;
use node_core::telemetry::metrics::Metrics;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::collect_metrics::{ObservedJobs, metrics_reader};
use super::parts::NodeParts;
use super::root_password::RootPasswordService;
use super::{SHUTDOWN_TIMEOUT, outbox};
use crate::api::admin::{self, AdminState};
use crate::api::console::{self, ConsoleState};
use crate::api::ecr::{self, EcrServices};
use crate::config::{Config, TlsFiles};
use crate::jobs::bandwidth::{BandwidthLimiter, BandwidthUsage};
use crate::jobs::cluster_clock::ClusterClockUpdater;
use crate::jobs::eviction::CacheEviction;
use crate::jobs::janitor::Janitor;
use crate::jobs::membership::Membership;
use crate::jobs::network;
use crate::jobs::node_name;
use crate::jobs::node_report::NodeReporter;
use crate::jobs::prefetch::Prefetch;
use crate::jobs::problems::ProblemMonitor;
use crate::jobs::pulls::PullReporter;
use crate::jobs::readiness::ReadinessMonitor;
use crate::jobs::registration::StopSignal;
use crate::jobs::repair::Repair;
use crate::jobs::replication::JobContext;
use crate::jobs::schedule::JobScheduler;
use crate::jobs::scrub::ScrubState;
use crate::jobs::upstream_images::UpstreamImageEviction;
use crate::jobs::warnings::Warnings;
use crate::jobs::work::Worker;
use crate::jobs::{password_cleanup, webhook_urls};

/// Services of a node, which are ready to run.
pub(super) struct Node {
    router: axum::Router,
    metrics: Arc<Metrics>,
    certificate: Option<Arc<Certificate>>,
    /// Background jobs, which run until the node stops.
    jobs: Vec<BoxFuture<'static, ()>>,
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
    #[expect(clippy::too_many_lines, reason = "each service of the node stands here once")]
    pub(super) fn build(
        config: &Config,
        parts: &NodeParts,
        gossip: AddressGossip,
        key: &NodeKey,
        cluster: &ClusterRecord,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> Result<Self> {
        let NodeParts { metadata, blobs, peers, address_book, own_address, audit, .. } = parts;
        let node = key.node();
        let edge = Edge::of(metadata, node, config.edge.limits)?;
        let scrub = Arc::new(ScrubState::default());
        let holders = parts.holders(config);
        let copies = parts.copies(holders.clone());
        let registry = parts.registry(config, &copies, &edge, tasks);
        let forwarder = RequestForwarder::new(peers.clone(), address_book.clone(), tasks.clone());
        let readiness = Arc::new(ReadinessMonitor::new(
            node,
            registry.clone(),
            forwarder.clone(),
            parts.data_dir.clone(),
            parts.stopping.clone(),
            parts.removed.clone(),
        ));
        let bandwidth = BandwidthUsage::new(config.bandwidth.clone(), metadata.clone());
        let pins = PinnedBlobsCache::default();
        let region_loss_bytes = Arc::new(AtomicU64::new(0));
        let tokens = Tokens::new(key, cluster.cluster_id, cluster.registry.clone());
        let authenticator = Authenticator::new(metadata.clone(), tokens, config.cluster_key_file.clone());
        let access_settings = access_settings(config, cluster);
        let authorizer = Arc::new(Authorizer::new(access_settings.clone(), audit.clone()));
        let load = |files: &TlsFiles| Certificate::load(&files.cert, &files.key);
        let certificate = config.tls.as_ref().map(load).transpose()?;
        let observed = ObservedJobs {
            clock: authenticator.tokens.clock.clone(),
            certificate: certificate.clone(),
            bandwidth: bandwidth.clone(),
            scrub: scrub.clone(),
            pins: pins.clone(),
            readiness: readiness.clone(),
            region_loss_bytes: region_loss_bytes.clone(),
        };
        let read_metrics = metrics_reader(parts, &registry, &holders, observed);
        let metrics = Arc::new(Metrics::new(&cluster.cluster_id, read_metrics));
        let cluster_clock = authenticator.tokens.clock.clone();
        let problems = Arc::new(ProblemMonitor::new(
            registry.clone(),
            readiness.clone(),
            cluster_clock.clone(),
            metrics.problems.clone(),
        ));
        let holdings = parts.register_handlers(&copies, &holders);
        let signed = EcrServices::new(metadata.clone(), parts.secrets.clone())?;
        let client_routes = |forwarder| {
            let api = Arc::new(OciState {
                registry: registry.clone(),
                authenticator: authenticator.clone(),
                authorizer: authorizer.clone(),
                access_settings: access_settings.clone(),
                hosts: config.hosts.clone(),
                metrics: metrics.requests.clone(),
                forwarder,
            });
            oci::router(api.clone()).merge(ecr::router(api, signed.clone()))
        };
        let admin = Arc::new(AdminState {
            metadata: metadata.clone(),
            registry: registry.clone(),
            authenticator: authenticator.clone(),
            authorizer: authorizer.clone(),
            access_settings: access_settings.clone(),
            metrics: metrics.clone(),
            settings: config.settings.clone(),
            stopping: parts.stopping.clone(),
            readiness: readiness.clone(),
            problems: problems.clone(),
            console_statuses: admin::recent::RecentResult::default(),
            cluster_id: cluster.cluster_id,
            own_address: own_address.clone(),
            cluster_key_file: config.cluster_key_file.clone(),
            secrets: parts.secrets.clone(),
            audit: audit.clone(),
            scrub: scrub.clone(),
            bandwidth: bandwidth.clone(),
            external_scans: admin::ExternalScans::default(),
            holdings: holdings.clone(),
            forwarder: forwarder.clone(),
            tasks: tasks.clone(),
        });
        // The node also handles requests that other nodes forward.
        request_forwarder::serve(peers, client_routes(None).merge(admin::forwarded_routes(admin.clone())));
        let delivery = outbox::delivery(config, parts, edge.as_ref(), &forwarder);
        let console = Arc::new(ConsoleState::new(admin.clone(), config.hosts.clone()));
        let router =
            client_routes(Some(forwarder)).merge(console::router(console)).merge(admin::router(admin));
        let registration = parts.registration(config, gossip);
        let stop_signal = registration.stop_signal.clone();
        let root_password = RootPasswordService {
            metadata: metadata.clone(),
            authenticator: authenticator.clone(),
            authorizer: authorizer.clone(),
            registry: cluster.registry.clone(),
            is_edge: edge.is_some(),
        };
        let cache = CacheEviction {
            node,
            metadata: metadata.clone(),
            blobs: blobs.clone(),
            limit: config.cache_size,
            pins: pins.clone(),
        };
        let file = config.data_dir.join("pulls.txt");
        let pulls = PullReporter { registry: registry.clone(), server: holders.server.clone(), file };
        let janitor = Janitor::new(node, metadata.clone(), blobs.clone(), parts.outbox.clone());
        let clock = ClusterClockUpdater { metadata: metadata.clone(), clock: cluster_clock.clone() };
        let used_certificate = certificate.clone();
        let reporter = NodeReporter {
            registry: registry.clone(),
            readiness: readiness.clone(),
            clock: cluster_clock,
            certificate: Box::new(move || used_certificate.as_ref()?.report()),
        };
        let context = JobContext { registry: registry.clone(), authorizer, authenticator, holdings };
        let worker = Worker::new(node, context, metrics.jobs.clone());
        let mut jobs: Vec<BoxFuture<'static, ()>> = vec![
            janitor.run(stop.clone()).boxed(),
            pulls.run(stop.clone()).boxed(),
            registration.run(stop.clone()).boxed(),
            readiness.run(stop.clone()).boxed(),
            network::probe(registry.clone(), holders.clone(), stop.clone()).boxed(),
            reporter.run(stop.clone()).boxed(),
            clock.run(stop.clone()).boxed(),
            Warnings { blobs: blobs.clone(), certificate: certificate.clone() }.run(stop.clone()).boxed(),
            Repair { metadata: metadata.clone(), copies, region_loss_bytes }.run(stop.clone()).boxed(),
            cache.run(stop.clone()).boxed(),
            node_name::report(metadata.clone(), node, config.name.clone(), stop.clone()).boxed(),
            Prefetch { node, registry: registry.clone(), pins }.run(stop.clone()).boxed(),
            root_password.run(config.data_dir.clone(), stop.clone()).boxed(),
            parts.scrub(config, scrub).run(stop.clone()).boxed(),
            BandwidthLimiter { usage: bandwidth, holders, data_dir: config.data_dir.clone() }
                .run(stop.clone())
                .boxed(),
        ];
        if let Some(edge) = edge {
            jobs.push(edge.run(stop.clone()).boxed());
            jobs.push(password_cleanup::run(metadata.clone(), node, stop.clone()).boxed());
        } else {
            // An edge never leads and gets no jobs.
            jobs.push(worker.run(stop.clone()).boxed());
            jobs.push(problems.run(stop.clone()).boxed());
            jobs.push(Membership::new(metadata.clone()).run(stop.clone()).boxed());
            jobs.push(JobScheduler::new(metadata.clone()).run(stop.clone()).boxed());
            jobs.push(webhook_urls::run(registry.clone(), stop.clone()).boxed());
            jobs.push(UpstreamImageEviction { registry }.run(stop.clone()).boxed());
        }
        jobs.extend(delivery.map(|delivery| delivery.run(stop.clone()).boxed()));
        jobs.extend(
            certificate.clone().map(|certificate| certificate.reload_on_change(stop.clone()).boxed()),
        );
        Ok(Self { router, metrics, certificate, jobs, stop_signal })
    }

    /// Runs the jobs, and handles requests once `opened` has succeeded. After SIGTERM or SIGINT, waits for running
    /// requests.
    pub(super) async fn run(
        self,
        listener: TcpListener,
        config: &Config,
        stop: CancellationToken,
        tasks: TaskTracker,
        opened: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        for job in self.jobs {
            tasks.spawn(job);
        }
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
        let tls = self.certificate.as_ref().map(Certificate::server_config).transpose()?;
        let proxies = config.trusted_proxies.clone();
        let drained = server::serve(
            listener,
            tls,
            self.router,
            proxies,
            connections,
            stop.clone(),
            config.stop_timeout,
        )
        .await;
        stop.cancel();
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
