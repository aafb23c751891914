//! Deletes old backups of the metadata. It writes nothing to the bucket, so a full one can be emptied.

use cluster_core::plan::bucket::expired_backups;
use cluster_core::state;
use copies::bucket::CurrentBucket;
use proto::backup::Ancestry;
use proto::bucket::layout::backup_object;

use super::job::BucketJob;
use super::status::REPORT_TIMEOUT;
use crate::backup::ancestry::{KEPT_MS, may_expire};
use crate::backup::names::backup_name;
use crate::backup::place::{Listing, Place};
use crate::job_run::error::JobError;

/// Returns the backups from before the deletion, and how the cluster is related to them.
///
/// Backups usually expire as new ones appear. In a full bucket none does, so there they also expire by their age.
/// `is_full`: the caller has found the bucket so. Otherwise the nodes are asked.
pub(super) async fn run<'a>(
    job: &'a BucketJob<'_>,
    is_full: bool,
) -> Result<(Listing<'a>, Ancestry), JobError> {
    let listing = Place::Bucket(&job.bucket.client, &job.key).list().await?;
    let (current, now_ms) = {
        let reader = job.store.metadata().read().await?;
        (CurrentBucket::read(&reader)?, state::log_time(&reader)?)
    };
    let stored = current.as_ref().map_or(&job.bucket.current.stored, |current| &current.stored);
    let ancestry = listing.follow(&stored.ancestry, &stored.cluster_id, now_ms).await?;
    let names = may_expire(&ancestry, &listing.names(), now_ms);
    let mut expired = expired_backups(names.clone(), &backup_name(now_ms));
    let limit = backup_name(now_ms.saturating_sub(KEPT_MS));
    let old: Vec<&str> =
        names.iter().copied().filter(|name| **name < *limit && !expired.contains(name)).collect();
    if !old.is_empty() && (is_full || is_full_for_a_node(job).await) {
        expired.extend(old);
    }
    let expired = listing.spare_last_good(&ancestry, &names, expired).await?;
    job.delete(&Vec::from_iter(expired.iter().map(|name| backup_object(name)))).await?;
    Ok((listing, ancestry))
}

async fn is_full_for_a_node(job: &BucketJob<'_>) -> bool {
    let statuses = job.store.metadata().member_statuses(REPORT_TIMEOUT).await;
    statuses.values().any(|status| status.report.is_bucket_full)
}
