//! Metrics of the bucket that is the home of blobs.

use std::sync::atomic::Ordering::Relaxed;

use cluster::Metadata;
use copies::bucket::{BucketMetrics, HomeBucket};
use runtime::telemetry::metrics::ObservableMetric;

/// `None`: the cluster has no bucket.
pub(super) fn bucket_metrics(
    metadata: &Metadata,
    home: &HomeBucket,
    now_ms: u64,
) -> Option<Vec<ObservableMetric>> {
    let (bucket, set_ms) = control::bucket::status::summary(metadata).ok()??;
    let BucketMetrics { read_bytes, written_bytes, wrong_reads, lost_objects } = &*home.metrics;
    let age_ms = now_ms.saturating_sub(bucket.backup.as_ref().map_or(set_ms, |backup| backup.current_ms));
    let (gauge, counter) = (ObservableMetric::gauge, ObservableMetric::counter);
    Some(vec![
        gauge(
            "bucket_failing",
            "1 if this node could not use the bucket lately",
            u64::from(home.failure().is_some()),
        ),
        gauge("bucket_stored_bytes", "Size of the blobs that the bucket has", bucket.stored.bytes),
        gauge("bucket_waiting_blobs", "Blobs that the bucket does not have yet", bucket.waiting.blobs),
        gauge(
            "bucket_waiting_bytes",
            "Size of the blobs that the bucket does not have yet",
            bucket.waiting.bytes,
        ),
        gauge(
            "bucket_backup_age_seconds",
            "Time since the newest backup in the bucket was known to be current",
            age_ms / 1000,
        ),
        counter(
            "bucket_read_bytes",
            "Blob bytes that this node read from the bucket",
            read_bytes.load(Relaxed),
        ),
        counter(
            "bucket_written_bytes",
            "Blob bytes that this node wrote to the bucket",
            written_bytes.load(Relaxed),
        ),
        counter(
            "bucket_wrong_reads",
            "Pieces from the bucket that did not match their hashes",
            wrong_reads.load(Relaxed),
        ),
        counter(
            "bucket_lost_objects",
            "Objects that this node found missing or damaged",
            lost_objects.load(Relaxed),
        ),
    ])
}
