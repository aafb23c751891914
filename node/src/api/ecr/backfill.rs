//! Backfills, which replicate images that are older than the replication rules.

use std::cmp::Reverse;

use cluster::StateReader;
use cluster_core::command::Response;
use cluster_core::command::repository::DocumentCondition;
use cluster_core::key::RepositoryId;
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state::image::ImageEntry;
use cluster_core::state::{self, StateResult};
use proto::ecr::{Exception, Failure, Output};
use proto::identity::RegistryId;
use proto::name::{RepositoryName, Tag};
use proto::replication::{Backfill, BackfillStatus};
use proto::settings::DocumentId;
use serde_json::Value;

use super::cursor::{BackfillCursor, backfill_from_text, backfill_to_text, name_from_text, name_to_text};
use super::document::{self, DocumentKey};
use super::failure::{EcrResult, server_failure};
use super::image_id;
use super::replication::destination_output;
use super::request::EcrRequest;
use control::replication::backfill;
use node_core::registry::replication::rules;
use node_core::telemetry::log::now_ms;
use node_core::telemetry::request_id::RequestId;

/// Maximum number of running backfills in a registry.
const MAX_RUNNING: usize = 10;
/// Time for which a finished backfill is listed: 90 days, in milliseconds.
const RETENTION_MS: u64 = 90 * 24 * 60 * 60 * 1000;
/// Maximum number of image names that are read for one page of results. At this limit, the page ends early.
const MAX_NAMES_READ: usize = 10_000;
const DEFAULT_PAGE_SIZE: i64 = 50;

/// Returns all listed backfills of the registry.
async fn list_backfills(call: &EcrRequest<'_>) -> EcrResult<Vec<(DocumentId, Backfill)>> {
    let reader = call.read().await?;
    let kind = RegistryDocument::Backfill;
    let page = state::document::documents(&reader, &call.registry, kind, None, usize::MAX)
        .map_err(server_failure)?;
    let read = |(id, document): (DocumentId, DocumentRecord)| {
        let backfill = serde_json::from_str(&document.text).map_err(|_| Failure::server())?;
        Ok((id, backfill))
    };
    page.items.into_iter().map(read).collect()
}

/// `StartReplicationBackfill`. Two backfills that start at the same moment may both run, which does no harm.
pub(super) async fn start(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let destination = call.input.structure("destination");
    let to = format!("{}/{}", destination.text("registryId"), destination.text("region"));
    let to: RegistryId = to.parse().map_err(|error| Failure::invalid_parameter("destination", error))?;
    let rules = rules(&call.read().await?, &call.registry).map_err(server_failure)?;
    if !rules.destinations().contains(&to) {
        let text = "No rule of the replication configuration has this destination";
        return Err(Failure::new(Exception::Validation, text));
    }
    let backfills = list_backfills(call).await?;
    let running: Vec<&Backfill> = backfills
        .iter()
        .map(|(_, backfill)| backfill)
        .filter(|backfill| !backfill.status.is_over())
        .collect();
    let region = |backfill: &Backfill| backfill.to.parse::<RegistryId>().ok().map(|to| to.region);
    if running.iter().any(|backfill| region(backfill).as_ref() == Some(&to.region)) {
        let text = "A replication backfill to this region is in progress";
        return Err(Failure::new(Exception::ReplicationBackfillInProgress, text));
    }
    if running.len() >= MAX_RUNNING {
        let text = format!("A registry has at most {MAX_RUNNING} replication backfills in progress");
        return Err(Failure::new(Exception::LimitExceeded, text));
    }
    let started_ms = now_ms();
    let is_old =
        |backfill: &Backfill| backfill.ended_ms.is_some_and(|ended_ms| ended_ms + RETENTION_MS < started_ms);
    for (id, _) in backfills.iter().filter(|(_, backfill)| is_old(backfill)) {
        document::remove(call, &DocumentKey { kind: RegistryDocument::Backfill, id: id.clone() }).await?;
    }
    let id: DocumentId = RequestId::next().to_string().parse().map_err(|_| Failure::server())?;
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
    let command = backfill::put_command(&call.registry, &id, &backfill, DocumentCondition::Create)
        .map_err(server_failure)?;
    match call.use_cases().metadata.propose(command).await.map_err(server_failure)? {
        Response::DocumentStored { .. } => Ok(started_output(call, &id, &backfill)),
        _ => Err(Failure::server()),
    }
}

fn started_output(call: &EcrRequest<'_>, id: &DocumentId, backfill: &Backfill) -> Output {
    summary(id, backfill, &[]).with("registryId", call.registry.account.as_str())
}

/// Builds the description of a backfill. `more` lists its optional members.
fn summary(id: &DocumentId, backfill: &Backfill, more: &[&str]) -> Output {
    let to: Option<RegistryId> = backfill.to.parse().ok();
    let status = serde_json::to_value(backfill.status).unwrap_or_default();
    let mut output = Output::new()
        .with("replicationBackfillId", id.as_str())
        .with("destination", to.as_ref().map(destination_output))
        .with("status", status)
        .with_time("startedAt", backfill.started_ms);
    if more.contains(&"progress") && backfill.status != BackfillStatus::Preparing {
        let failures: Vec<&str> = backfill.failures.iter().map(String::as_str).collect();
        let progress = Output::new()
            .with("totalReplicationCount", backfill.total)
            .with("completedReplicationCount", backfill.completed)
            .with("failedReplicationCount", backfill.failed)
            .with("failureCodes", failures);
        output = output.with("progress", progress);
    }
    if more.contains(&"endedAt") {
        output = output.with_time("endedAt", backfill.ended_ms);
    }
    output
}

fn not_found(id: &DocumentId) -> Failure {
    let text = format!("There is no replication backfill '{id}'");
    Failure::new(Exception::ReplicationBackfillNotFound, text)
}

fn requested_id(call: &EcrRequest<'_>) -> EcrResult<DocumentId> {
    call.input.parse("replicationBackfillId")
}

/// `StopReplicationBackfill`. Copies that are under way still finish.
pub(super) async fn stop(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let id = requested_id(call)?;
    let runs = |status| matches!(status, BackfillStatus::Preparing | BackfillStatus::InProgress);
    let mut backfills = list_backfills(call).await?.into_iter();
    let (_, before) = backfills.find(|(other, _)| *other == id).ok_or_else(|| not_found(&id))?;
    if !runs(before.status) {
        let text = "The replication backfill is not in progress";
        return Err(Failure::new(Exception::ReplicationBackfillInvalidStatus, text));
    }
    let stopping = backfill::update_document(&call.use_cases().metadata, &call.registry, &id, |backfill| {
        if runs(backfill.status) {
            backfill.status = BackfillStatus::Stopping;
        }
    });
    let stopping = stopping.await.map_err(server_failure)?.ok_or_else(|| not_found(&id))?;
    Ok(started_output(call, &id, &stopping))
}

/// `ListReplicationBackfills`: the newest one first.
pub(super) async fn list(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let tokens = call.page_tokens(&[]);
    let after = call.position(&tokens)?.map(|text| backfill_from_text(&text)).transpose()?;
    let (page, next) =
        backfill_page(list_backfills(call).await?, after.as_ref(), call.limit(DEFAULT_PAGE_SIZE));
    let next = next.map(|next| tokens.encode(&backfill_to_text(&next)));
    let backfills = page.iter().map(|(id, backfill)| summary(id, backfill, &["progress", "endedAt"]));
    Ok(call.registry_output().with_list("backfills", backfills).with("nextToken", next))
}

/// Returns the next backfills after a position, the newest first, and the position of the page after them.
fn backfill_page(
    mut backfills: Vec<(DocumentId, Backfill)>,
    after: Option<&BackfillCursor>,
    limit: usize,
) -> (Vec<(DocumentId, Backfill)>, Option<BackfillCursor>) {
    let cursor = |(id, backfill): &(DocumentId, Backfill)| (backfill.started_ms, id.clone());
    backfills.retain(|backfill| after.is_none_or(|after| cursor(backfill) < *after));
    backfills.sort_by_key(|backfill| Reverse(cursor(backfill)));
    let has_more = backfills.len() > limit;
    backfills.truncate(limit);
    let next = backfills.last().filter(|_| has_more).map(cursor);
    (backfills, next)
}

/// `DescribeReplicationBackfillResults`: the result of each existing image name, once the backfill is over.
pub(super) async fn results(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let id = requested_id(call)?;
    let backfill = backfill::update_document(&call.use_cases().metadata, &call.registry, &id, |_| {}).await;
    let backfill = backfill.map_err(server_failure)?.ok_or_else(|| not_found(&id))?;
    let filter = call.input.optional_text("resultStatusFilter").unwrap_or_default();
    let filters = [id.as_str(), filter];
    let tokens = call.page_tokens(&filters);
    let output =
        summary(&id, &backfill, &["progress", "endedAt"]).with("registryId", call.registry.account.as_str());
    if !backfill.status.is_over() {
        return Ok(output.with("results", Vec::<Value>::new()));
    }
    let after = call.position(&tokens)?;
    let listing = ResultFilter {
        registry: call.registry.clone(),
        to: backfill.to.parse().map_err(|_| Failure::server())?,
        id: id.clone(),
        failed: match filter {
            "FAILED" => Some(true),
            "COMPLETE" => Some(false),
            _ => None,
        },
    };
    let reader = call.read().await?;
    let limit = call.limit(DEFAULT_PAGE_SIZE);
    let (found, next) = tokio::task::block_in_place(|| listing.page(&reader, after.as_deref(), limit))?;
    Ok(output.with_list("results", found).with("nextToken", next.map(|next| tokens.encode(&next))))
}

/// Filter for the results of a backfill.
struct ResultFilter {
    registry: RegistryId,
    to: RegistryId,
    id: DocumentId,
    /// Some(true): only failed images. Some(false): only successful ones.
    failed: Option<bool>,
}

impl ResultFilter {
    /// Returns the next results, and the position of the page after them: a repository, and an image name in it.
    fn page(
        &self,
        reader: &StateReader,
        after: Option<&str>,
        limit: usize,
    ) -> EcrResult<(Vec<Output>, Option<String>)> {
        let (mut found, mut names_read) = (Vec::new(), 0);
        let (mut repository, mut at) = match after.map(|text| text.split_once('\n').unwrap_or((text, ""))) {
            Some((name, "")) => (Some(name.parse().map_err(|_| Failure::server())?), None),
            Some((name, at)) => {
                (Some(name.parse().map_err(|_| Failure::server())?), Some(name_from_text(at)?))
            }
            None => (self.next(reader, None).map_err(server_failure)?, None),
        };
        while let Some(name) = repository {
            let id = RepositoryId { registry: self.registry.clone(), name };
            let page =
                state::image::names(reader, &id, at.as_ref(), limit - found.len()).map_err(server_failure)?;
            names_read += page.items.len().max(1);
            for entry in &page.items {
                found.extend(self.result(reader, &id, entry).map_err(server_failure)?);
            }
            let is_full = found.len() >= limit || names_read >= MAX_NAMES_READ;
            match page.next {
                Some(next) if is_full => {
                    return Ok((found, Some(format!("{}\n{}", id.name, name_to_text(&next)))));
                }
                Some(next) => (repository, at) = (Some(id.name), Some(next)),
                None => {
                    (repository, at) =
                        (self.next(reader, Some(id.name.as_str())).map_err(server_failure)?, None);
                    if is_full {
                        return Ok((found, repository.map(|name| name.to_string())));
                    }
                }
            }
        }
        Ok((found, None))
    }

    fn next(
        &self,
        reader: &StateReader,
        after: Option<&str>,
    ) -> StateResult<Option<RepositoryName>, StateReader> {
        let page = state::repository::repositories(reader, &self.registry, after, 1)?;
        Ok(page.items.into_iter().next())
    }

    fn result(
        &self,
        reader: &StateReader,
        repository: &RepositoryId,
        entry: &ImageEntry,
    ) -> StateResult<Option<Output>, StateReader> {
        let replicas = state::image::replicas(reader, repository, &entry.digest)?;
        let own = replicas.into_iter().find(|(to, replica)| {
            let matches = self.failed.is_none_or(|failed| replica.failure.is_some() == failed);
            *to == self.to && replica.backfill.as_ref() == Some(&self.id) && matches
        });
        Ok(own.map(|(_, replica)| {
            Output::new()
                .with("repositoryName", repository.name.as_str())
                .with("imageId", image_id::output(&entry.digest, entry.tag.as_ref().map(Tag::as_str)))
                .with("status", if replica.failure.is_some() { "FAILED" } else { "COMPLETE" })
                .with("failureCode", replica.failure)
        }))
    }
}

#[cfg(test)]
#[path = "backfill_test.rs"]
mod tests;
