//! Replicates images that are older than the replication rules. A document of the registry describes the backfill and
//! its progress.
//!
//! The result is stored with each image, so that another run continues where this one was interrupted.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use cluster::{Metadata, StateReader};
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::TagSelection;
use cluster_core::state::{self, StateResult};
use futures::StreamExt as _;
use proto::identity::RegistryId;
use proto::replication::{Backfill, BackfillStatus};
use proto::settings::DocumentId;
use store::RegistryError;
use store::replication_rules::rules;
use store::tagged_images::{TaggedImage, images};

use super::JobContext;
use super::push_order::{PushOrder, PushTicket};
use super::steps::Replication;
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};

const MAX_CONCURRENT_COPIES: usize = 8;
/// Images that are copied between two updates of the document.
const BATCH_SIZE: usize = 64;
/// Minimum number of processed image names before the backfill can fail. From then on, it fails if at least half of
/// them failed.
const MIN_NAMES_TO_FAIL: u64 = 100;

/// Number of names under which an image is copied: its tags, or its digest if it has none.
fn name_count(image: &TaggedImage) -> u64 {
    image.tags.len().max(1) as u64
}

/// Copies the remaining images of a backfill.
pub(crate) async fn run(
    context: &JobContext,
    from: &RegistryId,
    id: &DocumentId,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let metadata = context.images.store().metadata();
    let not_found = || JobResult::complete("there is no such backfill");
    let Some(backfill) = update_document(metadata, from, id, |_| {}).await? else { return Ok(not_found()) };
    let to: RegistryId = backfill.to.parse().map_err(|_| RegistryError::Unexpected)?;
    let reader = metadata.read().await?;
    let rules = rules(&reader, from)?;
    let selected = {
        let (from, to, id, rules) = (from.clone(), to.clone(), id.clone(), rules.clone());
        let list = move || {
            let images = images(&reader, &from, |name| rules.replicated_changes(name, &to).is_some())?;
            let add_result = |image| Ok((earlier_result(&reader, &image, &to, &id)?, image));
            images.into_iter().map(add_result).collect::<StateResult<Vec<_>, StateReader>>()
        };
        tokio::task::spawn_blocking(list).await.map_err(|_| RegistryError::Unexpected)??
    };
    let mut counts = Backfill { total: 0, completed: 0, failed: 0, failures: BTreeSet::new(), ..backfill };
    for (outcome, image) in &selected {
        counts.total += name_count(image);
        if let Some(outcome) = outcome {
            count(&mut counts, image, outcome.clone());
        }
    }
    progress.total.store(counts.total, Relaxed);
    let replication = Replication {
        upstreams: context.images.upstreams(),
        authorizer: &context.authorizer,
        source: from,
        target: &to,
        rules,
        backfill: Some(id),
    };
    let remaining = selected.iter().filter(|(outcome, _)| outcome.is_none()).map(|(_, image)| image);
    let remaining: Vec<&TaggedImage> = remaining.collect();
    for batch in remaining.chunks(BATCH_SIZE) {
        let current = update_document(metadata, from, id, |backfill| {
            set_progress(backfill, &counts, BackfillStatus::InProgress)
        })
        .await?;
        let Some(current) = current else { return Ok(not_found()) };
        if current.status == BackfillStatus::Stopping || has_failed(&counts) {
            break;
        }
        let mut order = PushOrder::default();
        let copies: Vec<_> =
            batch.iter().map(|image| copy(&replication, image, order.next(&image.repository))).collect();
        let mut copies = futures::stream::iter(copies).buffer_unordered(MAX_CONCURRENT_COPIES);
        while let Some(result) = copies.next().await {
            let (image, outcome) = result?;
            count(&mut counts, image, outcome);
            progress.done.store(counts.completed + counts.failed, Relaxed);
        }
    }
    let end = if has_failed(&counts) { BackfillStatus::Failed } else { BackfillStatus::Complete };
    let finish = |backfill: &mut Backfill| {
        set_progress(backfill, &counts, end);
        if backfill.status == BackfillStatus::Stopping {
            backfill.status = BackfillStatus::Stopped;
        }
        backfill.ended_ms = Some(context.images.store().clock().now_ms());
    };
    update_document(metadata, from, id, finish).await?;
    let Backfill { completed, total, failed, .. } = counts;
    Ok(JobResult::complete(format!("{completed} of {total} names copied, {failed} failed")))
}

/// Copies an image. Returns the reason if it cannot be copied.
async fn copy<'i>(
    replication: &Replication<'_>,
    image: &'i TaggedImage,
    ticket: PushTicket,
) -> Result<(&'i TaggedImage, Option<String>), RegistryError> {
    let destination =
        RepositoryId { registry: replication.target.clone(), name: image.repository.name.clone() };
    let outcome =
        replication.copy(&image.repository, image.digest, &TagSelection::All, &destination, &ticket).await?;
    ticket.end().await;
    Ok((image, outcome))
}

fn count(backfill: &mut Backfill, image: &TaggedImage, outcome: Option<String>) {
    match outcome {
        None => backfill.completed += name_count(image),
        Some(failure) => {
            backfill.failed += name_count(image);
            backfill.failures.insert(failure);
        }
    }
}

fn has_failed(backfill: &Backfill) -> bool {
    let done = backfill.completed + backfill.failed;
    done >= MIN_NAMES_TO_FAIL && 2 * backfill.failed >= done
}

/// Updates the counts and the status, but keeps a request to stop the backfill.
fn set_progress(backfill: &mut Backfill, counts: &Backfill, status: BackfillStatus) {
    let is_stopping = backfill.status == BackfillStatus::Stopping;
    let status = if is_stopping { BackfillStatus::Stopping } else { status };
    *backfill = Backfill { status, ..counts.clone() };
}

/// Returns the result that this backfill stored for an image. `None`: not processed yet. `Some(None)`: copied.
/// Otherwise the reason for the failure.
fn earlier_result(
    reader: &StateReader,
    image: &TaggedImage,
    to: &RegistryId,
    id: &DocumentId,
) -> StateResult<Option<Option<String>>, StateReader> {
    let replicas = state::image::replicas(reader, &image.repository, &image.digest)?;
    let earlier = replicas
        .into_iter()
        .find(|(destination, replica)| destination == to && replica.backfill.as_ref() == Some(id));
    Ok(earlier.map(|(_, replica)| replica.failure))
}

/// Changes the document of a backfill, and keeps its job until the backfill is over. Returns `None` if there is no such
/// backfill.
async fn update_document(
    metadata: &Metadata,
    registry: &RegistryId,
    id: &DocumentId,
    change: impl Fn(&mut Backfill),
) -> Result<Option<Backfill>, RegistryError> {
    let change = |backfill: Option<Backfill>| {
        let mut backfill = backfill?;
        change(&mut backfill);
        Some(backfill)
    };
    Ok(metadata.documents(registry).update(id, change).await?)
}
