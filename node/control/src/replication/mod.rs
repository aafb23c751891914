//! Replicates the changes of one registry to another one. Each destination has a job of its own, so that an unreachable
//! destination does not delay the others.
//!
//! The job reads the events of the registry, and saves its position only after it has replicated them. So events may be
//! replicated again after a crash, which changes nothing.

pub(crate) mod admission;
pub(crate) mod backfill;
pub mod backfills;
pub mod configuration;
mod deletion;
pub(crate) mod push_order;
pub(crate) mod steps;

use std::sync::Arc;

use auth::Authenticator;
use auth::authorizer::Authorizer;
use cluster_core::plan::replication::{Step, TagSelection, is_replicated, steps};
use cluster_core::record::Job;
use copies::holdings::HoldingsService;
use futures::{StreamExt as _, TryStreamExt};
use node_core::images::Images;
use proto::identity::RegistryId;
use store::RegistryError;
use store::replication_rules::rules;

use crate::dead_letter::{DeadLetters, image_of};
use crate::job_run::error::JobError;
use crate::job_run::events::PendingEvents;
use crate::job_run::progress::{JobProgress, JobResult};
use push_order::PushOrder;
use steps::Replication;

const MAX_CONCURRENT_IMAGES: usize = 8;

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

/// Processes the events of the registry `from` until there are no more for a while. First tries the images again that
/// were set aside, if it is time or a person has started the run.
pub(crate) async fn run(
    context: &JobContext,
    (from, to): (&RegistryId, &RegistryId),
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let (store, job) = (context.images.store(), &Job::Replication(from.clone(), to.clone()));
    let retry = |(repository, digest)| Step::Copy { repository, digest, tags: TagSelection::All };
    let due = DeadLetters { store, job }.due(is_requested)?;
    execute(context, (from, to), due.iter().filter_map(image_of).map(retry).collect()).await?;
    let mut events = PendingEvents::new(store.metadata(), job, progress)?;
    while let Some(batch) = events.next().await? {
        let events = batch.iter().map(|(_, event)| event).filter(|event| is_replicated(event));
        execute(context, (from, to), steps(events)).await?;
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
        authorizer: &context.authorizer,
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
