//! Reads the blob counts, failed jobs, work that was set aside, and expiring robot tokens that the cluster's status shows. The
//! first read after a start or a snapshot counts the totals, so only its duration grows with the number of images.

use cluster::Metadata;
use cluster_core::plan::prefetch::reaches;
use cluster_core::plan::problems::{ExpiringRobot, FailedJob, IncompleteImport, SetAside};
use cluster_core::record::{Job, JobRecord, Outcome};
use cluster_core::state;
use cluster_core::state::incomplete_blobs::{self, IncompleteBlobs};
use proto::admin::bucket::BucketSummary;
use proto::prefetch::ImageSelector;
use store::RegistryError;
use store::prefetch::{self, PrefetchRule};

use crate::backup::resume::waiting_jobs;
use crate::{bucket, dead_letter, imports};

#[derive(Clone, Debug)]
pub(crate) struct StateCounts {
    pub(crate) blobs: IncompleteBlobs,
    /// Blobs that must survive the loss of a region, but have no copies in a second one.
    pub(crate) blobs_in_one_region: u64,
    pub(crate) failed_jobs: Vec<FailedJob>,
    pub(crate) set_aside: Vec<SetAside>,
    pub(crate) stopped_caches: Vec<cluster_core::plan::problems::StoppedCache>,
    pub(crate) incomplete_imports: Vec<IncompleteImport>,
    pub(crate) prefetches_without_nodes: Vec<ImageSelector>,
    pub(crate) paused_by_restore: Vec<String>,
    pub(crate) expiring_robots: Vec<ExpiringRobot>,
    /// The bucket, and the time at which it was first set.
    pub(crate) bucket: Option<(BucketSummary, u64)>,
}

impl StateCounts {
    /// Reads the counts from the state of this node. Blocks.
    pub(crate) fn read(metadata: &Metadata, now_ms: u64) -> Result<Self, RegistryError> {
        let (totals, reader) = (metadata.totals()?, metadata.read_local()?);
        let mut failed_jobs = Vec::new();
        for job in totals.failed_jobs.iter().filter_map(|name| name.parse::<Job>().ok()) {
            failed_jobs.extend(state::job::job(&reader, &job)?.and_then(|record| failed_job(&job, &record)));
        }
        let blobs = incomplete_blobs::count(&reader, &totals, now_ms)?;
        let mut expiring_robots = Vec::new();
        for (id, token) in
            state::principal::robot_token::filter_robot_tokens(&reader, |id, token| Some((id, token)))?
        {
            let end_ms = state::principal::user::robot_end_ms(&reader, &token)?;
            expiring_robots.extend(ExpiringRobot::of(id, token, end_ms, now_ms));
        }
        let nodes = state::node::nodes(&reader)?;
        let has_no_node = |PrefetchRule { images, prefetch, .. }: &PrefetchRule| {
            prefetch.is_active(now_ms)
                && !nodes.iter().any(|(node, record)| reaches(images, prefetch, *node, record))
        };
        let without_nodes = prefetch::rules(&reader)?.into_iter().filter(has_no_node);
        Ok(Self {
            prefetches_without_nodes: without_nodes.map(|rule| rule.images).collect(),
            expiring_robots,
            blobs,
            bucket: bucket::status::summary(metadata)?,
            blobs_in_one_region: totals.blobs_in_one_region,
            failed_jobs,
            set_aside: dead_letter::set_aside(&reader)?,
            stopped_caches: crate::caches::deletions::stopped_caches(&reader)?,
            incomplete_imports: imports::incomplete(&reader)?,
            paused_by_restore: waiting_jobs(&reader)?.iter().map(Job::to_string).collect(),
        })
    }
}

/// Describes a job whose last run failed.
fn failed_job(job: &Job, record: &JobRecord) -> Option<FailedJob> {
    let has_failed = |outcome| matches!(outcome, Outcome::Failed | Outcome::Lost);
    let failed = record.ended.iter().rev().take_while(|ended| has_failed(ended.outcome));
    let first = failed.last().filter(|_| record.failures > 0)?;
    Some(FailedJob {
        name: job.to_string(),
        failures: record.failures,
        since_ms: first.ended_ms,
        reason: record.ended.last()?.summary.clone(),
    })
}

#[cfg(test)]
mod tests {
    use cluster_core::record::{EndedRun, JobRun};
    use proto::identity::NodeId;

    use super::*;

    #[test]
    fn a_job_fails_since_the_first_failure_after_a_success() {
        let run = JobRun {
            number: 1,
            node: NodeId::new(1).expect("an id"),
            started_ms: 0,
            lease_until_ms: 0,
            done: 0,
            total: 0,
            is_requested: false,
            is_urgent: false,
            freed_bytes: 0,
        };
        let ended = |(ended_ms, outcome): (u64, Outcome)| EndedRun {
            run,
            ended_ms,
            outcome,
            summary: format!("run {ended_ms}"),
        };
        let record = |failures, outcomes: &[Outcome]| JobRecord {
            failures,
            ended: (1..).zip(outcomes.iter().copied()).map(ended).collect(),
            ..JobRecord::default()
        };
        let failed = [Outcome::Failed, Outcome::Done, Outcome::Lost, Outcome::Failed];
        let found = failed_job(&Job::Matching, &record(2, &failed)).expect("the job has failed");
        assert_eq!((found.since_ms, found.reason.as_str()), (3, "run 4"));
        assert_eq!(failed_job(&Job::Matching, &record(0, &[Outcome::Failed, Outcome::Done])), None);
        assert_eq!(failed_job(&Job::Matching, &JobRecord::default()), None);
    }
}
