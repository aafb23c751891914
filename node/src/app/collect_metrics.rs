//! Collects the metrics of other crates, under the names that `/metrics` shows.
//!
//! `docs/reference/metrics.md` is generated from the calls of `counter` and `gauge`, so give them literal texts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use blobs::BlobStore;
use cluster::Metadata;
use cluster_core::readiness::{self, MetadataState, NodeFacts};
use cluster_core::record::Job;
use cluster_core::state;
use control::backup::CurrentSchedule;
use control::certificates::NodeCertificate;
use control::nodes::readiness::ReadinessMonitor;
use control::storage::bandwidth::BandwidthUsage;
use control::storage::scrub::ScrubState;
use copies::deltas::Deltas;
use copies::exchange::{BlobServer, Fetches, Holders};
use gates::gate::GateState;
use member::authority::edge::Edge;
use node_core::allocator::heap_metrics;
use node_core::images::Images;
use peer::exchange::PeerLocality;
use peer::{ConnectionClass, Peers, Protocol};
use runtime::cluster_clock::ClusterClock;
use runtime::telemetry::audit::AuditLog;
use runtime::telemetry::metrics::ObservableMetric;
use runtime::telemetry::open_files;
use store::Store;
use store::outbox::Outbox;
use store::prefetch::PinnedBlobsCache;
use store::recall::Recalls;
use upstream::watch::WatchMetrics;
use upstream::{MAX_LISTED_PENDING_TAGS, Upstreams};

use super::bucket_metrics::bucket_metrics;
use super::parts::NodeParts;

/// State that jobs share with the metrics.
pub(super) struct ObservedJobs {
    pub(super) bandwidth: Arc<BandwidthUsage>,
    pub(super) scrub: Arc<ScrubState>,
    pub(super) pins: PinnedBlobsCache,
    pub(super) readiness: Arc<ReadinessMonitor>,
    /// See `Repair::region_loss_bytes`.
    pub(super) region_loss_bytes: Arc<AtomicU64>,
    pub(super) clock: Arc<ClusterClock>,
    /// `None`: this node serves plain HTTP.
    pub(super) certificate: Option<Arc<NodeCertificate>>,
}

/// Returns a function that reads all metrics.
pub(super) fn metrics_reader(
    parts: &NodeParts,
    images: &Images,
    holders: &Holders,
    jobs: ObservedJobs,
) -> impl Fn() -> Vec<ObservableMetric> + Send + Sync + use<> {
    let (metadata, blobs, peers) = (parts.metadata.clone(), parts.blobs.clone(), parts.peers.clone());
    let (fetches, audit, outbox) =
        (images.store().copies().fetches.clone(), parts.audit.clone(), parts.outbox.clone());
    let (edge, gates, server) =
        (images.store().edge().cloned(), images.gates().state().clone(), holders.server.clone());
    let (upstreams, recalls) = (images.upstreams().clone(), images.store().recalls().clone());
    move || {
        let (facts, now_ms) = (jobs.readiness.latest(), jobs.clock.now_ms());
        let metrics = [
            readiness_metrics(&facts),
            copies_metrics(&metadata),
            clock_metrics(&jobs.clock),
            certificate_metrics(jobs.certificate.as_deref()),
            blob_metrics(&blobs),
            push_metrics(upstreams.store()),
            cache_metrics(&blobs),
            scrub_metrics(&blobs, &jobs.scrub),
            raft_metrics(&metadata, &facts),
            event_lag_metrics(&metadata),
            backup_metrics(&metadata, now_ms).unwrap_or_default(),
            edge.is_none()
                .then(|| bucket_metrics(&metadata, &fetches.connect().bucket, now_ms))
                .flatten()
                .unwrap_or_default(),
            vulndb_metrics(&metadata, now_ms).unwrap_or_default(),
            import_metrics(&metadata, now_ms).unwrap_or_default(),
            peer_metrics(&peers),
            exchange_metrics(&fetches, &server),
            delta_metrics(&fetches.connect().deltas),
            bandwidth_metrics(&jobs.bandwidth),
            edge_metrics(edge.as_ref()),
            outbox_metrics(outbox.as_ref()),
            audit_metrics(&audit),
            gate_metrics(&gates),
            recall_metrics(&metadata, &recalls).unwrap_or_default(),
            watch_metrics(upstreams.watch_metrics()),
            prefetch_metrics(&jobs.pins),
            upstream_metrics(&metadata, &upstreams),
            heap_metrics(),
            open_file_metrics(),
            vec![counter(
                "region_loss_copied_bytes",
                "Blob bytes copied to this node because they must survive the loss of a region",
                jobs.region_loss_bytes.load(Ordering::Relaxed),
            )],
        ];
        metrics.concat()
    }
}

/// Creates a metric that only grows while the process runs.
fn counter(name: &'static str, help: &'static str, value: u64) -> ObservableMetric {
    ObservableMetric::counter(name, help, value)
}

/// Creates a metric that can grow and shrink.
fn gauge(name: &'static str, help: &'static str, value: u64) -> ObservableMetric {
    ObservableMetric::gauge(name, help, value)
}

fn readiness_metrics(facts: &NodeFacts) -> Vec<ObservableMetric> {
    let is_ready = readiness::obstacles(facts).is_empty();
    let answers_pulls = readiness::pull_obstacles(facts).is_empty();
    let is_alive = readiness::restart_reasons(facts).is_empty();
    let mut metrics = vec![
        gauge("ready", "1 while this node is ready for clients, as at `/readyz`", u64::from(is_ready)),
        gauge(
            "ready_pulls",
            "1 while this node can answer pulls by digest, as at `/readyz/pulls`",
            u64::from(answers_pulls),
        ),
        gauge("alive", "0 if this node must be restarted, as at `/healthz`", u64::from(is_alive)),
        gauge("removed", "1 if this node was removed from the cluster", u64::from(facts.is_removed)),
    ];
    metrics.extend(facts.free_bytes.map(|free_bytes| {
        gauge(
            "disk_free_bytes",
            "Bytes that pushes can still store on this node, also in place of cached copies",
            free_bytes,
        )
    }));
    metrics
}

fn copies_metrics(metadata: &Metadata) -> Vec<ObservableMetric> {
    /// Counting stops here: a higher count takes longer and tells an operator nothing more.
    const MAX_COUNT: usize = 1000;
    let count = || {
        let reader = metadata.read_local().ok()?;
        Some(state::copies::too_few_copies(&reader, None, MAX_COUNT).ok()?.items.len() as u64)
    };
    let Some(count) = count() else { return Vec::new() };
    vec![gauge(
        "blobs_with_too_few_copies",
        "Blobs that have fewer copies than they should, in the whole cluster. Counting stops at 1000",
        count,
    )]
}

fn clock_metrics(clock: &ClusterClock) -> Vec<ObservableMetric> {
    vec![gauge(
        "clock_difference_seconds",
        "Difference between the clock of this node and the time of the cluster",
        clock.seconds_ahead().unsigned_abs(),
    )]
}

fn certificate_metrics(certificate: Option<&NodeCertificate>) -> Vec<ObservableMetric> {
    let Some(info) = certificate.and_then(NodeCertificate::info) else { return Vec::new() };
    vec![gauge(
        "certificate_expiry_seconds",
        "Time at which the certificate of this node expires, as Unix time. Only with TLS",
        info.expires_ms / 1000,
    )]
}

fn gate_metrics(gates: &GateState) -> Vec<ObservableMetric> {
    let (refused, warned) = gates.counts();
    vec![
        counter("gate_refused", "Requests that a gate refused", refused),
        counter(
            "gate_warned",
            "Requests that were allowed although the image fails its gate, because the gate only warns, \
             or the client pushes or signs",
            warned,
        ),
    ]
}

fn recall_metrics(metadata: &Metadata, recalls: &Recalls) -> Option<Vec<ObservableMetric>> {
    let count = recalls.at(&metadata.read_local().ok()?).ok()?.count();
    Some(vec![
        gauge("recalls", "Recalls that this node enforces", count as u64),
        counter("recall_refused", "Reads, pushes and fetches that a recall refused", recalls.refused_total()),
    ])
}

fn watch_metrics(
    WatchMetrics { waiting, released, refused, deleted, .. }: &WatchMetrics,
) -> Vec<ObservableMetric> {
    let [waiting, released, refused, deleted] =
        [waiting, released, refused, deleted].map(|value| value.load(Ordering::Relaxed));
    vec![
        gauge(
            "cool_down_waiting_tags",
            "Tags and digests that a cool-down holds back. Only the leader counts them, every few minutes",
            waiting,
        ),
        counter("cool_down_released", "Images that a tag took after their cool-down", released),
        counter("cool_down_refused", "Fetches of new images that a cool-down refused", refused),
        counter(
            "upstream_deletions",
            "Cached tags and images deleted because upstream deleted them",
            deleted,
        ),
    ]
}

fn prefetch_metrics(pins: &PinnedBlobsCache) -> Vec<ObservableMetric> {
    let pinned = pins.get().unwrap_or_default();
    vec![
        gauge("prefetch_bytes", "Bytes that prefetch rules keep on this node", pinned.bytes),
        gauge(
            "prefetch_missing_bytes",
            "Bytes that prefetch rules request and this node still lacks",
            pinned.missing_bytes,
        ),
    ]
}

fn upstream_metrics(metadata: &Metadata, cache: &Upstreams) -> Vec<ObservableMetric> {
    let pending = metadata
        .read_local()
        .ok()
        .and_then(|reader| state::pending_tag::all(&reader, MAX_LISTED_PENDING_TAGS).ok());
    vec![
        gauge(
            "upstream_pending_tags",
            "Tags of caches whose images have not arrived yet",
            pending.map_or(0, |pending| pending.len() as u64),
        ),
        counter(
            "upstream_evicted_images",
            "Images of caches deleted for a quota or a full disk",
            cache.store().evictions().total(),
        ),
    ]
}

fn audit_metrics(audit: &AuditLog) -> Vec<ObservableMetric> {
    let (written, lost) = audit.counts();
    vec![
        counter("audit_entries", "Entries written to the audit log", written),
        counter("audit_entries_lost", "Audit entries lost because the disk failed or was too slow", lost),
    ]
}

/// Returns no metric on full nodes: a constant 0 in a graph would look like a value.
fn edge_metrics(edge: Option<&Edge>) -> Vec<ObservableMetric> {
    let Some(edge) = edge else { return Vec::new() };
    vec![gauge(
        "edge_contact_age_seconds",
        "Time since this edge last confirmed that its state is current. If idle, it reaches about 20",
        edge.age().as_secs(),
    )]
}

fn outbox_metrics(outbox: Option<&Outbox>) -> Vec<ObservableMetric> {
    let Some(now) = outbox.map(Outbox::stats) else { return Vec::new() };
    vec![
        gauge("outbox_pushes", "Pushes that wait for delivery", now.waiting),
        gauge(
            "outbox_refused",
            "Pushes that the cluster refused, so that an operator must handle them",
            now.refused,
        ),
        gauge("outbox_bytes", "Size of the outbox of this edge", now.bytes),
        gauge("outbox_oldest_seconds", "Age of the oldest push that waits for delivery", now.oldest_seconds),
    ]
}

fn blob_metrics(blobs: &BlobStore) -> Vec<ObservableMetric> {
    let disk = blobs.metrics();
    vec![
        counter("blob_written_bytes", "Upload bytes written to files", disk.written_bytes.get()),
        counter("blob_verified_bytes", "Bytes verified before they were sent", disk.verified_bytes.get()),
        counter(
            "blob_hashed_bytes",
            "Verified bytes that had to be hashed, which is slower, because their fast checksum was not \
             known, as after a restart",
            disk.hashed_bytes.get(),
        ),
        counter("blob_fsyncs", "Calls of fsync for blobs", disk.fsyncs.get()),
        counter(
            "blob_damaged_copies",
            "Copies found missing or damaged. If it grows, check the disk",
            disk.damaged_copies.get(),
        ),
        gauge(
            "blob_damaged_now",
            "Missing or damaged copies that are not repaired yet",
            blobs.damaged().len() as u64,
        ),
        counter("uploads_started", "Upload sessions started", disk.uploads_started.get()),
        counter("uploads_finished", "Uploads completed", disk.uploads_finished.get()),
        counter("uploads_expired", "Idle upload sessions removed", disk.uploads_expired.get()),
        gauge(
            "blob_volume_failed",
            "1 after a failed fsync. The node takes no uploads until it is restarted",
            u64::from(disk.volume_failed.load(Ordering::Relaxed)),
        ),
        counter(
            "blob_fetched_bytes",
            "Blob bytes received from other nodes",
            disk.received_bytes.get() + disk.speculative_bytes.get(),
        ),
        counter(
            "blob_ahead_bytes",
            "Blob bytes received from other nodes during an upload, before its digest was known",
            disk.speculative_bytes.get(),
        ),
        counter("blob_copies_received", "Copies received from other nodes", disk.copies_received.get()),
        counter(
            "blob_pieces_refused",
            "Pieces from other nodes that did not match the blob",
            disk.pieces_refused.get(),
        ),
    ]
}

fn push_metrics(store: &Store) -> Vec<ObservableMetric> {
    let (queues, slow) = (store.upload_queues(), store.copies().pushes.slow_copies());
    vec![
        gauge(
            "uploads_finishing",
            "Uploads that are being synced, copied and committed",
            queues.finishing() as u64,
        ),
        gauge(
            "uploads_waiting",
            "Complete uploads that wait for their turn. If it stays high, spread the clients over more \
             nodes",
            queues.waiting() as u64,
        ),
        counter(
            "uploads_throttled",
            "Uploads that got 429 because too many were waiting. If it grows, look for a slow or \
             missing zone in `shoal status`",
            queues.refused_total(),
        ),
        gauge(
            "push_copies_slow",
            "Copies for pushes that this node has been fetching for over a second. If it stays high, \
             the link to this node is full or has a rate limit",
            slow as u64,
        ),
    ]
}

fn cache_metrics(blobs: &BlobStore) -> Vec<ObservableMetric> {
    let disk = blobs.metrics();
    vec![
        gauge(
            "cache_bytes",
            "Size of the cached copies at the last check. The node keeps these extra copies of blobs \
             while it has room",
            disk.cache_bytes.load(Ordering::Relaxed),
        ),
        counter("cache_evicted_copies", "Cached copies removed", disk.evicted_copies.get()),
        counter("cache_evicted_bytes", "Bytes of cached copies removed", disk.evicted_bytes.get()),
    ]
}

fn scrub_metrics(blobs: &BlobStore, scrub: &ScrubState) -> Vec<ObservableMetric> {
    let position = scrub.position();
    vec![
        counter(
            "scrub_checked_bytes",
            "Bytes of stored copies checked by the scrub, which reads all copies of this node to find \
             damage",
            blobs.metrics().scrubbed_bytes.get(),
        ),
        gauge("scrub_running", "1 while a scrub pass runs", u64::from(position.is_running)),
        gauge("scrub_found", "Damaged copies found by the current or last scrub pass", position.found),
        gauge(
            "scrub_last_pass_seconds",
            "End of the last complete scrub pass, as Unix time. 0 if there was none",
            position.ended_ms.unwrap_or(0) / 1000,
        ),
    ]
}

fn raft_metrics(metadata: &Metadata, facts: &NodeFacts) -> Vec<ObservableMetric> {
    let (raft, can_write) = (metadata.status(), facts.metadata == MetadataState::Current);
    vec![
        gauge("raft_term", "Current term of Raft. It grows with each election", raft.term),
        gauge("raft_last_log_index", "Index of the last log entry", raft.last_log_index),
        gauge("raft_applied_index", "Index of the last applied entry", raft.applied_index),
        gauge("raft_snapshot_index", "Index of the last entry in a snapshot", raft.snapshot_index),
        gauge(
            "raft_verified_index",
            "Last entry after which most voters had the same state as this node",
            raft.verified_index,
        ),
        gauge("raft_ready", "1 while writes are possible", u64::from(can_write)),
        counter("raft_entries", "Log entries proposed", raft.entries_proposed),
        counter("raft_commands", "Changes proposed. One log entry can hold several", raft.commands_proposed),
        gauge("metadata_log_bytes", "Size of the Raft log", raft.log_bytes),
        gauge("metadata_disk_bytes", "Size of the metadata on disk", raft.disk_bytes),
        gauge("raft_voters", "Number of voters", raft.voters.len() as u64),
        gauge(
            "raft_followers_lag",
            "Entries that the slowest follower lacks. 0 unless this node is the leader",
            raft.followers.iter().map(|follower| follower.lag).max().unwrap_or(0),
        ),
    ]
}

/// Returns how far the jobs that process events are behind, in log time.
fn event_lag_metrics(metadata: &Metadata) -> Vec<ObservableMetric> {
    let lag = |kind| {
        let reader = metadata.read_local().ok()?;
        let now_ms = state::log_time(&reader).ok()?;
        let oldest = state::event::oldest_pending(&reader, kind).ok()?;
        Some(oldest.map_or(0, |oldest_ms| now_ms.saturating_sub(oldest_ms) / 1000))
    };
    let metrics = [
        lag("replication").map(|lag| {
            gauge("replication_lag_seconds", "Age of the oldest change that is not replicated yet", lag)
        }),
        lag("export")
            .map(|lag| gauge("export_lag_seconds", "Age of the oldest change that is not exported yet", lag)),
        lag("webhook").map(|lag| {
            gauge("webhook_lag_seconds", "Age of the oldest event that a webhook has not sent yet", lag)
        }),
    ];
    metrics.into_iter().flatten().collect()
}

/// Returns no metric without an import. All nodes report the same values.
fn import_metrics(metadata: &Metadata, now_ms: u64) -> Option<Vec<ObservableMetric>> {
    let health = control::imports::health(&metadata.read_local().ok()?, now_ms)?;
    Some(vec![
        gauge(
            "import_pass_age_seconds",
            "Time since the last pass of the import that is furthest behind",
            health.pass_age_seconds,
        ),
        gauge(
            "import_refused_images",
            "Images that the last passes of imports could not copy",
            health.refused_images,
        ),
        gauge("imports_failing", "Imports whose last run failed", health.failing),
    ])
}

/// Returns no metric without automatic updates. All nodes report the same values.
fn vulndb_metrics(metadata: &Metadata, now_ms: u64) -> Option<Vec<ObservableMetric>> {
    let (age_seconds, failed) = control::scans::vulndb::health(&metadata.read_local().ok()?, now_ms)?;
    Some(vec![
        gauge(
            "vulndb_check_age_seconds",
            "Time since the last successful check of the source that is furthest behind",
            age_seconds,
        ),
        gauge("vulndb_failed_sources", "Sources of vulnerability data whose last update failed", failed),
    ])
}

/// Returns no metric without a schedule. All nodes report the same values.
fn backup_metrics(metadata: &Metadata, now_ms: u64) -> Option<Vec<ObservableMetric>> {
    let reader = metadata.read_local().ok()?;
    let CurrentSchedule { stored, created_ms, .. } = CurrentSchedule::read(&reader).ok()??;
    let job = state::job::job(&reader, &Job::Backup).ok()?.unwrap_or_default();
    // Until the first backup, the age is that of the schedule.
    let saved_ms = stored.last.as_ref().map_or(created_ms, |last| last.time_ms);
    let age_ms = now_ms.saturating_sub(saved_ms);
    let missing = stored.last.as_ref().map_or(0, |last| last.missing_blobs);
    let (size, copied) = stored.last.as_ref().map_or((0, 0), |last| (last.blob_bytes, last.copied_bytes));
    let has_prune_failed = stored.last.is_some_and(|last| last.prune_failure.is_some());
    Some(vec![
        gauge(
            "backup_age_seconds",
            "Age of the newest complete backup. Before the first one, the age of the schedule",
            age_ms / 1000,
        ),
        gauge(
            "backup_interval_seconds",
            "Planned time between two backups",
            stored.schedule.interval_seconds,
        ),
        gauge("backup_failures", "Failed attempts since the last complete backup", job.failures.into()),
        gauge(
            "backup_missing_blobs",
            "Blobs that the newest backup lacks, because no node could read them",
            missing,
        ),
        gauge("backup_blob_bytes", "Size of the blobs that the newest backup needs", size),
        gauge("backup_copied_bytes", "Size of the blobs that the newest backup had to copy", copied),
        gauge(
            "backup_prune_failed",
            "1 if old backups or their blobs could not be deleted. `shoal backup status` shows why",
            has_prune_failed.into(),
        ),
    ])
}

fn open_file_metrics() -> Vec<ObservableMetric> {
    vec![
        gauge("open_files", "File descriptors in use, including connections", open_files::count()),
        gauge("open_files_limit", "File descriptors that this node may use", open_files::limit()),
    ]
}

fn peer_metrics(peers: &Peers) -> Vec<ObservableMetric> {
    let [control, bulk] =
        [ConnectionClass::Control, ConnectionClass::Bulk].map(|class| peers.metrics().of_connections(class));
    let refused = control.peers_refused_total.get() + bulk.peers_refused_total.get();
    let failed = control.handshakes_failed_total.get() + bulk.handshakes_failed_total.get();
    let requests = Protocol::ALL.map(|protocol| peers.metrics().protocol(protocol).refused_total.get());
    vec![
        gauge("peer_control_connections", "Connections for calls between nodes", control.connections.get()),
        gauge("peer_bulk_connections", "Connections for blob transfers", bulk.connections.get()),
        counter(
            "peer_control_sent_bytes",
            "Bytes sent for calls between nodes",
            control.sent_bytes_total.get(),
        ),
        counter(
            "peer_control_received_bytes",
            "Bytes received for calls between nodes",
            control.received_bytes_total.get(),
        ),
        counter("peer_bulk_sent_bytes", "Bytes sent for blob transfers", bulk.sent_bytes_total.get()),
        counter(
            "peer_bulk_received_bytes",
            "Bytes received for blob transfers",
            bulk.received_bytes_total.get(),
        ),
        counter(
            "peer_refused",
            "Connections refused, because their key belongs to no member, or there were too many",
            refused,
        ),
        counter(
            "peer_handshakes_failed",
            "Failed handshakes on the port for nodes, for example by port scans",
            failed,
        ),
        counter(
            "peer_requests_refused",
            "Requests of other nodes that were refused, such as those of removed nodes",
            requests.iter().sum(),
        ),
    ]
}

fn bandwidth_metrics(bandwidth: &BandwidthUsage) -> Vec<ObservableMetric> {
    let Some(budget) = bandwidth.policy.budget else { return Vec::new() };
    vec![
        gauge("wide_area_budget_bytes", "Monthly budget for bytes to and from other regions", budget.bytes),
        gauge(
            "wide_area_used_bytes",
            "Bytes sent to and received from other regions in this month of the budget",
            bandwidth.current().0.bytes,
        ),
    ]
}

fn delta_metrics(deltas: &Deltas) -> Vec<ObservableMetric> {
    let (metrics, savings) = (&deltas.metrics, deltas.metrics.savings());
    let (received, sent) = (savings.received, savings.sent);
    vec![
        counter(
            "delta_received_bytes",
            "Bytes of received deltas, with their piece lists",
            received.delta_bytes,
        ),
        counter(
            "delta_received_layer_bytes",
            "Bytes of layers that were rebuilt from deltas",
            received.layer_bytes,
        ),
        counter("delta_sent_bytes", "Bytes of sent deltas", sent.delta_bytes),
        counter("delta_sent_layer_bytes", "Size of the layers that were sent as deltas", sent.layer_bytes),
        counter("delta_computations", "Deltas that this node has computed", metrics.computed.get()),
        counter(
            "delta_unrelated_layers",
            "Layers for which no delta was made, because they resembled no layer that the receiver has",
            metrics.unrelated.get(),
        ),
        counter(
            "delta_failures",
            "Deltas that failed, so that the rest of the layer was fetched as usual",
            metrics.failures.get(),
        ),
        gauge("delta_cache_bytes", "Size of the deltas that are kept for other nodes", deltas.cached_bytes()),
    ]
}

fn exchange_metrics(fetches: &Fetches, server: &BlobServer) -> Vec<ObservableMetric> {
    use PeerLocality::{OtherRegion, Region, Zone};
    let sent = |locality| server.sent_bytes(locality);
    let received = |locality| fetches.received_bytes(locality);
    let waits = |locality| server.bandwidth_limits().rate_waits(locality);
    vec![
        counter("exchange_site_sent_bytes", "Blob bytes sent to nodes in the same zone", sent(Zone)),
        counter(
            "exchange_site_received_bytes",
            "Blob bytes received from nodes in the same zone, including wrong ones",
            received(Zone),
        ),
        counter(
            "exchange_site_rate_waits",
            "Waits for the rate limit to nodes in the same zone",
            waits(Zone),
        ),
        counter(
            "exchange_region_sent_bytes",
            "Blob bytes sent to other zones of the same region",
            sent(Region),
        ),
        counter(
            "exchange_region_received_bytes",
            "Blob bytes received from other zones of the same region, including wrong ones",
            received(Region),
        ),
        counter(
            "exchange_region_rate_waits",
            "Waits for the rate limit to other zones of the same region",
            waits(Region),
        ),
        counter("exchange_wide_area_sent_bytes", "Blob bytes sent to other regions", sent(OtherRegion)),
        counter(
            "exchange_wide_area_received_bytes",
            "Blob bytes received from other regions, including wrong ones",
            received(OtherRegion),
        ),
        counter(
            "exchange_wide_area_rate_waits",
            "Waits for the rate limit to other regions",
            waits(OtherRegion),
        ),
        counter(
            "exchange_quarantines",
            "Times that a node was excluded from blob requests, because it sent wrong bytes three times",
            fetches.quarantines_total(),
        ),
        gauge(
            "exchange_quarantined_nodes",
            "Nodes that are excluded from blob requests. A warning in the log names them. Check their \
             disks, and who else has their keys",
            fetches.quarantined() as u64,
        ),
    ]
}
