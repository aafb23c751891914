//! Replicates the changes of one registry to another one. Each destination has a job of its own, so that an unreachable
//! destination does not delay the others.
//!
//! The job reads the events of the registry, and saves its position only after it has replicated them. So events may be
//! replicated again after a crash, which changes nothing.

pub(crate) mod backfill;
pub mod backfills;
pub mod configuration;
mod deletion;
mod retries;
pub(crate) mod steps;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use auth::Authenticator;
use auth::authorizer::Authorizer;
use cluster::Metadata;
use cluster_core::access::{Caller, Permission, Resource};
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::{Step, TagSelection, steps};
use cluster_core::record::{EventRecord, Job};
use cluster_core::state;
use copies::holdings::HoldingsService;
use futures::{StreamExt as _, TryStreamExt};
use node_core::images::Images;
use proto::identity::RegistryId;
use store::RegistryError;
use tokio::time::Instant;

use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};
use crate::push_order::PushOrder;
use steps::{Admission, Replication, rules};

/// Events processed together.
const BATCH_SIZE: usize = 50;
const MAX_CONCURRENT_IMAGES: usize = 8;
/// Time after which a run ends once the current events are processed, so that other jobs get their turn.
const MAX_RUN_TIME: Duration = Duration::from_secs(30);
/// Time for which a run waits for further events. So pushes that follow each other need not wait for the scheduler.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Services that replication needs, and shares with other jobs.
#[derive(Clone)]
pub struct JobContext {
    pub images: Images,
    pub authorizer: Arc<Authorizer>,
    /// Issues tokens to external scanners.
    pub authenticator: Arc<Authenticator>,
    /// Finds out which files and uploads the nodes have.
    pub holdings: HoldingsService,
}

impl Admission for JobContext {
    /// Registries of the same account trust each other. Otherwise the policy of the destination registry decides.
    fn admits(&self, from: &RegistryId, to: &RepositoryId) -> Result<bool, RegistryError> {
        if from.account == to.registry.account {
            return Ok(true);
        }
        let reader = self.images.store().metadata().read_local()?;
        let exists = state::repository::repository(&reader, to)?.is_some();
        let actions = if exists {
            &["ecr:ReplicateImage"][..]
        } else {
            &["ecr:ReplicateImage", "ecr:CreateRepository"]
        };
        for action in actions {
            let action = action.parse().map_err(|_| RegistryError::Unexpected)?;
            let permission = Permission::for_operation(action, Resource::Repository(to.clone()));
            let caller = Caller::Root(from.account.clone());
            let decision =
                self.authorizer.explain(&reader, caller, &permission, self.authorizer.time_conditions())?;
            if !decision.is_some_and(|(is_allowed, _)| is_allowed) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Processes the events of the registry `from` until there are no more for a while. First tries the images again that
/// upstream did not send, if it is time or a person has started the run.
pub(crate) async fn run(
    context: &JobContext,
    (from, to): (&RegistryId, &RegistryId),
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let (metadata, job) = (context.images.store().metadata(), Job::Replication(from.clone(), to.clone()));
    let retry = |(repository, digest)| Step::Copy { repository, digest, tags: TagSelection::All };
    execute(
        context,
        (from, to),
        retries::due(context.images.store(), &job, is_requested)?.into_iter().map(retry).collect(),
    )
    .await?;
    let mut events = PendingEvents::new(metadata, job)?;
    while let Some(batch) = events.next(progress).await? {
        execute(context, (from, to), steps(batch.iter().map(|(_, event)| event))).await?;
    }
    Ok(events.finished())
}

async fn execute(
    context: &JobContext,
    (source, target): (&RegistryId, &RegistryId),
    steps: Vec<Step>,
) -> Result<(), RegistryError> {
    let rules = rules(&context.images.store().metadata().read_local()?, source)?;
    let replication = &Replication {
        upstreams: context.images.upstreams(),
        admission: context,
        source,
        target,
        rules,
        backfill: None,
    };
    let mut order = PushOrder::default();
    let steps = futures::stream::iter(steps).map(|step| {
        let ticket = order.next(step.repository());
        async move {
            replication.execute(step, &ticket).await?;
            ticket.end().await;
            Ok(())
        }
    });
    steps.buffer_unordered(MAX_CONCURRENT_IMAGES).try_collect().await
}

/// Events that a job processes, in batches.
pub(crate) struct PendingEvents<'a> {
    metadata: &'a Metadata,
    job: Job,
    /// Number of the last returned event.
    position: u64,
    processed: u64,
    started: Instant,
    is_complete: bool,
}

impl<'a> PendingEvents<'a> {
    /// Starts at the saved position of the job.
    pub(crate) fn new(metadata: &'a Metadata, job: Job) -> Result<Self, JobError> {
        let record = state::job::job(&metadata.read_local()?, &job)?;
        let position = record.map_or(0, |record| record.last_event);
        Ok(Self { metadata, job, position, processed: 0, started: Instant::now(), is_complete: true })
    }

    /// Returns the next events with their numbers. Reports the events of the last call as processed. `None`: there are
    /// no more for now, or the run has reached its time limit.
    pub(crate) async fn next(
        &mut self,
        progress: &JobProgress,
    ) -> Result<Option<Vec<(u64, EventRecord)>>, JobError> {
        self.mark_processed(self.position).await?;
        progress.done.store(self.processed, Relaxed);
        let Some(registry) = self.job.event_registry() else { return Ok(None) };
        if self.started.elapsed() > MAX_RUN_TIME {
            self.is_complete = false;
            return Ok(None);
        }
        let until = Instant::now() + IDLE_TIMEOUT;
        loop {
            let page = {
                let reader = self.metadata.read_local()?;
                state::event::events_of_registry(&reader, registry, self.position, BATCH_SIZE)?
            };
            if let Some((last, _)) = page.items.last() {
                self.position = *last;
                self.processed += page.items.len() as u64;
                return Ok(Some(page.items));
            }
            if Instant::now() >= until {
                return Ok(None);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Saves the job's position: all events up to and including the number `event` are processed.
    pub(crate) async fn mark_processed(&self, event: u64) -> Result<(), JobError> {
        let record = state::job::job(&self.metadata.read_local()?, &self.job)?;
        if record.is_some_and(|record| record.last_event < event) {
            let command = JobCommand { job: self.job.clone(), change: JobChange::AdvanceTo { event } };
            self.metadata.propose(Command::Job(Box::new(command))).await?;
        }
        Ok(())
    }

    pub(crate) fn finished(self) -> JobResult {
        JobResult { is_complete: self.is_complete, summary: format!("{} events processed", self.processed) }
    }
}
