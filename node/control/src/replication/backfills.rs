//! Starts, stops and lists backfills, which replicate images that are older than the replication rules.

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use cluster_core::state::image::{ImageEntry, NameCursor};
use macros::boxed;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::name::RepositoryName;
use proto::replication::{Backfill, BackfillStatus};
use proto::settings::DocumentId;
use runtime::telemetry::request_id::RequestId;
use store::replication_rules::rules;

use crate::documents::{Setting, Stored, refused};
use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, DocumentRefusal, Error, Result};

/// Maximum number of running backfills in a registry.
const MAX_RUNNING: usize = 10;
/// Time for which a finished backfill is listed: 90 days, in milliseconds.
const RETENTION_MS: u64 = 90 * 24 * 60 * 60 * 1000;
/// Maximum number of image names that are read for one page of results. At this limit, the page ends early.
const MAX_NAMES_READ: usize = 10_000;

impl Setting for Backfill {
    const NOUN: &'static str = "replication backfill";
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<Vec<Stored<Backfill>>> {
    actor.require(Ecr::ListReplicationBackfills, registry)?;
    control.documents(actor, registry).list().await
}

/// Starts a backfill. `None`: one to the same region runs already. Two that start at the same moment may both run, which
/// does no harm.
#[boxed]
pub async fn start(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    to: &RegistryId,
) -> Result<Option<Stored<Backfill>>> {
    actor.require(Ecr::StartReplicationBackfill, registry)?;
    if !rules(&control.metadata.read().await?, registry)?.destinations().contains(to) {
        return Err(Error::invalid("No rule of the replication configuration has this destination"));
    }
    let documents = control.documents(actor, registry);
    let all = documents.list::<Backfill>().await?;
    let running: Vec<&Backfill> =
        all.iter().map(|one| &one.value).filter(|one| !one.status.is_over()).collect();
    if running.iter().any(|one| one.to.parse::<RegistryId>().is_ok_and(|other| other.region == to.region)) {
        return Ok(None);
    }
    if running.len() >= MAX_RUNNING {
        return Err(Error::OverQuota(format!(
            "A registry has at most {MAX_RUNNING} replication backfills in progress"
        )));
    }
    let started_ms = control.now_ms();
    for Stored { id, value, .. } in &all {
        if value.ended_ms.is_some_and(|ended_ms| ended_ms + RETENTION_MS < started_ms) {
            documents.delete::<Backfill>(id).await?;
        }
    }
    let id: DocumentId = RequestId::next().to_string().parse().map_err(Error::invalid)?;
    let backfill = Backfill {
        to: to.to_string(),
        status: BackfillStatus::Preparing,
        started_ms,
        ended_ms: None,
        total: 0,
        completed: 0,
        failed: 0,
        failures: Default::default(),
    };
    documents.create(&id, backfill).await.map(Some)
}

/// Stops a backfill. Copies that are under way still finish. `None`: it does not run.
#[boxed]
pub async fn stop(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    id: &DocumentId,
) -> Result<Option<Backfill>> {
    actor.require(Ecr::StopReplicationBackfill, registry)?;
    let runs = |status| matches!(status, BackfillStatus::Preparing | BackfillStatus::InProgress);
    let documents = control.documents(actor, registry);
    if !runs(documents.get::<Backfill>(id).await?.value.status) {
        return Ok(None);
    }
    let stop = |backfill: Option<Backfill>| {
        let backfill = backfill.ok_or_else(|| refused::<Backfill>(id, DocumentRefusal::NotFound))?;
        let status = if runs(backfill.status) { BackfillStatus::Stopping } else { backfill.status };
        Ok(Backfill { status, ..backfill })
    };
    Ok(Some(documents.update(id, stop).await?.value))
}

/// The result of one image name.
pub struct BackfillResult {
    pub repository: RepositoryName,
    pub entry: ImageEntry,
    /// ECR's code of the failure. `None`: the image was copied.
    pub failure: Option<String>,
}

/// A repository, and the image name in it after which a page begins.
pub type ResultCursor = (RepositoryName, Option<NameCursor>);

pub struct ResultQuery {
    pub id: DocumentId,
    /// `true`: only failed images. `false`: only copied ones.
    pub failed: Option<bool>,
    pub after: Option<ResultCursor>,
    pub limit: usize,
}

pub struct ResultPage {
    pub backfill: Backfill,
    /// Empty until the backfill is over.
    pub results: Vec<BackfillResult>,
    pub next: Option<ResultCursor>,
}

/// Lists the result of each image name that still exists.
#[boxed]
pub async fn results(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    query: ResultQuery,
) -> Result<ResultPage> {
    actor.require(Ecr::DescribeReplicationBackfillResults, registry)?;
    let backfill = control.documents(actor, registry).get::<Backfill>(&query.id).await?.value;
    let mut page = ResultPage { backfill, results: Vec::new(), next: None };
    if page.backfill.status.is_over() {
        let reader = control.metadata.read().await?;
        tokio::task::block_in_place(|| fill(&reader, registry, query, &mut page))?;
    }
    Ok(page)
}

fn fill(
    reader: &StateReader,
    registry: &RegistryId,
    query: ResultQuery,
    page: &mut ResultPage,
) -> Result<()> {
    let destination: RegistryId = page.backfill.to.parse().map_err(|_| UNEXPECTED_RESPONSE)?;
    let next_repository = |after: Option<&str>| {
        let names = state::repository::repositories(reader, registry, after, 1)?;
        Ok::<_, Error>(names.items.into_iter().next().map(|name| (name, None)))
    };
    page.next = query.after.map_or_else(|| next_repository(None), |after| Ok(Some(after)))?;
    let mut names_read = 0;
    while page.results.len() < query.limit
        && names_read < MAX_NAMES_READ
        && let Some((name, after)) = page.next.take()
    {
        let repository = RepositoryId { registry: registry.clone(), name: name.clone() };
        let names =
            state::image::names(reader, &repository, after.as_ref(), query.limit - page.results.len())?;
        names_read += names.items.len().max(1);
        for entry in names.items {
            let own = state::image::replicas(reader, &repository, &entry.digest)?.into_iter().find(
                |(to, replica)| {
                    let is_wanted = query.failed.is_none_or(|failed| replica.failure.is_some() == failed);
                    *to == destination && replica.backfill.as_ref() == Some(&query.id) && is_wanted
                },
            );
            if let Some((_, replica)) = own {
                page.results.push(BackfillResult {
                    repository: name.clone(),
                    entry,
                    failure: replica.failure,
                });
            }
        }
        page.next = match names.next {
            Some(next) => Some((name, Some(next))),
            None => next_repository(Some(name.as_str()))?,
        };
    }
    Ok(())
}
