//! `/api/v1/events`: changes in order, as pages, by long polling, or as a stream of server-sent events.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::Json;
use axum::http::{HeaderMap, header};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord};
use cluster_core::state::{Page, event};
use futures::{StreamExt as _, stream};
use proto::admin::event::{EventInfo, Events};
use proto::identity::RegistryId;
use proto::name::Tag;
use serde::Deserialize;
use tokio::time::Instant;

use super::admin_state::AdminState;
use super::names::page_size;
use super::problem::{AdminError, AdminResult};
use super::request::AdminRequest;
use node_core::auth::Identity;
use node_core::registry::event_payload::{EventDetail, to_event_info};

const PAGE_SIZE: usize = 1000;
/// Longest time that a request waits for the next event.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// Maximum duration of a stream. The client reconnects and continues where it ended.
const MAX_STREAM_DURATION: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EventsQuery {
    /// Returns events after this number. 0: all that are kept.
    #[serde(default)]
    after: u64,
    /// Seconds to wait if there is no event.
    #[serde(default)]
    wait: u64,
    /// Registry as `account/region`. By default, the default registry.
    registry: Option<String>,
    repository: Option<String>,
    tag: Option<String>,
    /// Returns this many of the newest events instead, the newest first.
    last: Option<usize>,
    /// Only with `last`: returns events before this number.
    before: Option<u64>,
}

struct EventFilter {
    repository: Option<RepositoryId>,
    tag: Option<Tag>,
    detail: EventDetail,
}

impl EventFilter {
    fn matches(&self, event: &EventRecord) -> bool {
        let is_of_tag =
            |expected: &Tag| matches!(&event.change, Change::TagMoved { tag, .. } if tag == expected);
        self.repository.as_ref().is_none_or(|expected| *expected == event.repository)
            && self.tag.as_ref().is_none_or(is_of_tag)
    }
}

/// `GET /api/v1/events`. All events are for callers that may read the audit log. Events of one repository are for
/// callers that may describe its images.
pub(super) async fn list(admin: AdminRequest, headers: HeaderMap) -> AdminResult<Response> {
    let query: EventsQuery = admin.query()?;
    let mut detail = EventDetail::Source;
    let repository = match &query.repository {
        Some(name) => {
            let repository = admin.repository(query.registry.as_deref(), name)?;
            let identity = admin.authorize_repository(&repository, "ecr:DescribeImages").await?;
            detail = visible_detail(&admin, &identity, &repository)?;
            Some(repository)
        }
        None => {
            admin.authorize_cluster(Action::ReadAudit).await?;
            None
        }
    };
    if query.last.is_some() {
        if repository.is_some() {
            return Err(AdminError::invalid(
                "last: use /api/v1/images/history for the changes of a repository",
            ));
        }
        return Ok(Json(newest_events(&admin, query.before, page_size(query.last)?)?).into_response());
    }
    let tag = query.tag.map(|tag| tag.parse()).transpose().map_err(AdminError::invalid)?;
    let filter = EventFilter { repository, tag, detail };
    if headers.get(header::ACCEPT).is_some_and(|accepted| accepted == "text/event-stream") {
        // Browsers send this header when they reconnect (HTML standard, server-sent events).
        let last = headers.get("last-event-id").and_then(|id| id.to_str().ok()?.parse().ok());
        return Ok(stream_events(admin.state, filter, last.unwrap_or(query.after)).into_response());
    }
    let until = Instant::now() + Duration::from_secs(query.wait).min(MAX_WAIT);
    Ok(Json(next_events(&admin, &filter, query.after, until).await?).into_response())
}

/// Returns what a caller that may describe the repository's images may see of its events. Callers from other accounts
/// must not see who made a change.
pub(super) fn visible_detail(
    admin: &AdminRequest,
    identity: &Identity,
    repository: &RepositoryId,
) -> AdminResult<EventDetail> {
    if identity.caller.account() != Some(&repository.registry.account) {
        return Ok(EventDetail::Change);
    }
    let may_see_clients = admin.may(identity, Action::ReadAudit)?;
    Ok(if may_see_clients { EventDetail::Source } else { EventDetail::Actor })
}

/// Returns the last changes in a registry, the newest first. For callers that may read the audit log.
pub(crate) async fn newest(
    admin: &AdminRequest,
    registry: &RegistryId,
    limit: usize,
) -> AdminResult<Vec<EventInfo>> {
    Ok(newest_before(admin, registry, None, limit).await?.events)
}

/// Like [`newest`], for the changes before number `before`.
pub(crate) async fn newest_before(
    admin: &AdminRequest,
    registry: &RegistryId,
    before: Option<u64>,
    limit: usize,
) -> AdminResult<Events> {
    admin.authorize_cluster(Action::ReadAudit).await?;
    let page = event::newest_events_of_registry(&admin.metadata.read_local()?, registry, before, limit)?;
    Ok(newest_first(page))
}

/// Returns the last events before number `before`.
fn newest_events(admin: &AdminState, before: Option<u64>, limit: usize) -> AdminResult<Events> {
    let reader = admin.metadata.read_local()?;
    Ok(newest_first(tokio::task::block_in_place(|| event::newest_events(&reader, before, limit))?))
}

fn newest_first(page: Page<(u64, EventRecord)>) -> Events {
    let next = page.items.last().map(|(number, _)| *number).filter(|_| page.more);
    let events =
        page.items.into_iter().map(|(number, event)| to_event_info(number, event, EventDetail::Source));
    Events { events: events.collect(), next: next.unwrap_or(0), missed: false }
}

/// Returns the next events as soon as there are any, or none at the time `until`.
async fn next_events(
    admin: &AdminState,
    filter: &EventFilter,
    after: u64,
    until: Instant,
) -> AdminResult<Events> {
    let mut position = after;
    loop {
        // All nodes have all events in the same order. Events that this node still lacks follow later.
        let reader = admin.metadata.read_local()?;
        let last = event::newest_number(&reader)?;
        // The client has missed events if the cluster was restored from a backup, or if its next event was deleted.
        let missed = after > last || after > 0 && event::oldest_number(&reader)? > after + 1;
        if after > last {
            return Ok(Events { events: Vec::new(), next: last, missed });
        }
        if last > position {
            let read_page = || event::events(&reader, position, PAGE_SIZE, |event| filter.matches(event));
            let page = tokio::task::block_in_place(read_page)?;
            let next = match page.items.last() {
                Some((number, _)) if page.more => *number,
                _ => last,
            };
            if !page.items.is_empty() {
                let events = page
                    .items
                    .into_iter()
                    .map(|(id, event)| to_event_info(id, event, filter.detail))
                    .collect();
                return Ok(Events { events, next, missed });
            }
            position = next;
        }
        drop(reader);
        if Instant::now() >= until || admin.stopping.load(Relaxed) {
            return Ok(Events { events: Vec::new(), next: position, missed });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Streams events until the client disconnects, the node shuts down, or the client's permission has to be checked
/// again.
fn stream_events(admin: Arc<AdminState>, filter: EventFilter, after: u64) -> impl IntoResponse {
    let until = Instant::now() + MAX_STREAM_DURATION;
    let pages = stream::unfold((admin, filter, after), move |(admin, filter, after)| async move {
        let page = next_events(&admin, &filter, after, Instant::now() + MAX_WAIT).await.ok()?;
        if admin.stopping.load(Relaxed) || Instant::now() >= until {
            return None;
        }
        let gap = page.missed.then(|| Event::default().event("missed").data("{}"));
        let events = page.events.iter().map(|event| {
            let text = serde_json::to_string(event).unwrap_or_default();
            Event::default().id(event.id.to_string()).event(&event.kind).data(text)
        });
        let events: Vec<Result<Event, Infallible>> = gap.into_iter().chain(events).map(Ok).collect();
        Some((stream::iter(events), (admin, filter, page.next)))
    });
    Sse::new(pages.flatten()).keep_alive(KeepAlive::default())
}
