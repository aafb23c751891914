//! The status of the bucket: stored and waiting blobs, the newest backup, and failures.

use std::time::Duration;

use auth::actor::Actor;
use cluster::Metadata;
use cluster_core::access::Action;
use cluster_core::document::BUCKET_JOBS;
use cluster_core::plan::problems::bucket_failures;
use cluster_core::state;
use copies::bucket::CurrentBucket;
use macros::boxed;
use proto::admin::bucket::{BucketStatus, BucketSummary, StoredBucket};
use store::RegistryResult;

use crate::{Control, Error, Result};

pub(super) const NO_BUCKET: Error =
    Error::NotFound("the cluster has no bucket: see `shoal bucket set --help`");
/// Time limit for the report of a node.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Describes the bucket by this node's state. Also returns when it was first set. Blocks.
pub fn summary(metadata: &Metadata) -> RegistryResult<Option<(BucketSummary, u64)>> {
    let reader = metadata.read_local()?;
    let Some(current) = CurrentBucket::read(&reader)? else { return Ok(None) };
    let (mode, totals) = (current.mode(), metadata.totals()?);
    let StoredBucket { settings, backup, sweep, ancestry, .. } = current.stored;
    let summary = BucketSummary {
        url: settings.location.url,
        mode,
        disk_copies: current.record.disk_copies,
        stored: totals.in_bucket,
        waiting: totals.waiting_for_bucket,
        is_counting: state::copies::is_recounting(&reader)?,
        backup,
        sweep,
        abandoned: ancestry.kept(state::log_time(&reader)?),
    };
    Ok(Some((summary, current.created_ms)))
}

#[boxed]
pub async fn show(control: &Control, actor: &Actor) -> Result<BucketStatus> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    control.refuse_on_edge()?;
    read(control).await
}

pub(super) async fn read(control: &Control) -> Result<BucketStatus> {
    let statuses = control.metadata.member_statuses(REPORT_TIMEOUT).await;
    let mut failures = bucket_failures(statuses.iter().map(|(node, status)| (*node, &status.report)));
    let reader = control.metadata.read().await?;
    for job in BUCKET_JOBS {
        let record = state::job::job(&reader, &job)?.unwrap_or_default();
        let failed = record.ended.last().filter(|_| record.failures > 0);
        failures.extend(failed.map(|ended| format!("the job {job} failed: {}", ended.summary)));
        failures.extend(
            record.is_paused.then(|| format!("the job {job} is paused: run `shoal job resume {job}`")),
        );
    }
    tokio::task::block_in_place(|| {
        let bucket = summary(&control.metadata)?.map(|(summary, _)| summary);
        failures.retain(|_| bucket.is_some());
        Ok(BucketStatus { bucket, failures, blobs_damaged: control.metadata.totals()?.lost_blobs })
    })
}
