//! Backfills, which replicate images that are older than the replication rules.

use std::cmp::Reverse;

use control::replication::backfills::{self, BackfillResult, ResultQuery};
use proto::ecr::{Exception, Failure, Output};
use proto::identity::RegistryId;
use proto::name::Tag;
use proto::replication::{Backfill, BackfillStatus};
use proto::settings::DocumentId;

use super::cursor::{BackfillCursor, backfill_from_text, backfill_to_text, result_from_text, result_to_text};
use super::failure::EcrResult;
use super::image_id;
use super::replication::destination_output;
use super::request::EcrRequest;

const DEFAULT_PAGE_SIZE: i64 = 50;

/// `StartReplicationBackfill`.
pub(super) async fn start(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let destination = call.input.structure("destination");
    let to = format!("{}/{}", destination.text("registryId"), destination.text("region"));
    let to: RegistryId = to.parse().map_err(|error| Failure::invalid_parameter("destination", error))?;
    let started = call.run(backfills::start(call.control, &call.actor, &call.registry, &to)).await?;
    let text = "A replication backfill to this region is in progress";
    let started = started.ok_or_else(|| Failure::new(Exception::ReplicationBackfillInProgress, text))?;
    Ok(started_output(call, &started.id, &started.value))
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

fn requested_id(call: &EcrRequest<'_>) -> EcrResult<DocumentId> {
    call.input.parse("replicationBackfillId")
}

/// `StopReplicationBackfill`.
pub(super) async fn stop(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let id = requested_id(call)?;
    let stopping = call.run(backfills::stop(call.control, &call.actor, &call.registry, &id)).await?;
    let text = "The replication backfill is not in progress";
    let stopping = stopping.ok_or_else(|| Failure::new(Exception::ReplicationBackfillInvalidStatus, text))?;
    Ok(started_output(call, &id, &stopping))
}

/// `ListReplicationBackfills`: the newest one first.
pub(super) async fn list(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let tokens = call.page_tokens(&[]);
    let after = call.position(&tokens)?.map(|text| backfill_from_text(&text)).transpose()?;
    let all = call.run(backfills::list(call.control, &call.actor, &call.registry)).await?;
    let all = all.into_iter().map(|stored| (stored.id, stored.value)).collect();
    let (page, next) = backfill_page(all, after.as_ref(), call.limit(DEFAULT_PAGE_SIZE));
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

/// `DescribeReplicationBackfillResults`.
pub(super) async fn results(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let id = requested_id(call)?;
    let filter = call.input.optional_text("resultStatusFilter").unwrap_or_default();
    let filters = [id.as_str(), filter];
    let tokens = call.page_tokens(&filters);
    let query = ResultQuery {
        id: id.clone(),
        failed: matches!(filter, "FAILED" | "COMPLETE").then_some(filter == "FAILED"),
        after: call.position(&tokens)?.map(|text| result_from_text(&text)).transpose()?,
        limit: call.limit(DEFAULT_PAGE_SIZE),
    };
    let page = call.run(backfills::results(call.control, &call.actor, &call.registry, query)).await?;
    let results = page.results.into_iter().map(|BackfillResult { repository, entry, failure }| {
        Output::new()
            .with("repositoryName", repository.as_str())
            .with("imageId", image_id::output(&entry.digest, entry.tag.as_ref().map(Tag::as_str)))
            .with("status", if failure.is_some() { "FAILED" } else { "COMPLETE" })
            .with("failureCode", failure)
    });
    Ok(summary(&id, &page.backfill, &["progress", "endedAt"])
        .with("registryId", call.registry.account.as_str())
        .with_list("results", results)
        .with("nextToken", page.next.map(|next| tokens.encode(&result_to_text(&next)))))
}

#[cfg(test)]
#[path = "backfill_test.rs"]
mod tests;
