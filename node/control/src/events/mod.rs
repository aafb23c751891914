//! Changes in order: as pages, by long polling, or as a stream.

pub mod payload;

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord};
use cluster_core::state::history::{EventScope, HistoryPage, event_scope};
use cluster_core::state::{Page, StateResult, event};
use futures::{Stream, stream};
use macros::boxed;
use proto::admin::event::Events;
use proto::identity::RegistryId;
use proto::name::Tag;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::Instant;

use self::payload::is_covered_by;
use crate::events::payload::{EventDetail, to_event_info};
use crate::names::page_size;
use crate::{Control, Error, Result};
use proto::ecr::OperationName as Ecr;

const PAGE_SIZE: usize = 1000;
/// Longest time that a request waits for the next event.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// Maximum duration of a stream. The client reconnects and continues where it ended.
const MAX_STREAM_DURATION: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EventsQuery {
    /// Returns events after this number. 0: all that are kept.
    #[serde(default)]
    pub after: u64,
    /// Seconds to wait if there is no event.
    #[serde(default)]
    pub wait: u64,
    /// Registry as `account/region`. By default, the default registry.
    pub registry: Option<String>,
    pub repository: Option<String>,
    pub tag: Option<String>,
    /// Returns this many of the newest events instead, the newest first.
    pub last: Option<usize>,
    /// Only with `last`: returns events before this number.
    pub before: Option<u64>,
}

struct EventFilter {
    repository: Option<RepositoryId>,
    tag: Option<Tag>,
    detail: EventDetail,
}

impl EventFilter {
    fn matches(&self, event: &EventRecord) -> bool {
        let is_of_tag = |expected: &Tag| matches!(&event.change, Change::TagMoved { tag, .. } | Change::TagHeld { tag, .. } if tag == expected);
        self.repository.as_ref().is_none_or(|expected| *expected == event.repository)
            && self.tag.as_ref().is_none_or(is_of_tag)
    }
}

impl EventFilter {
    /// All events are for callers that may read the audit log. Events of one repository are for callers that may
    /// describe its images.
    fn authorized(control: &Control, actor: &Actor, query: &EventsQuery) -> Result<Self> {
        let name = query.repository.as_deref();
        let repository = name.map(|name| control.repository(query.registry.as_deref(), name)).transpose()?;
        let detail = match &repository {
            Some(repository) => {
                actor.require(Ecr::DescribeImages, repository)?;
                visible_detail(actor, repository)?
            }
            None => {
                actor.require_on_cluster(Action::ReadAudit)?;
                EventDetail::Source
            }
        };
        let tag = query.tag.as_deref().map(str::parse).transpose().map_err(Error::invalid)?;
        Ok(Self { repository, tag, detail })
    }
}

/// Returns a page of events.
#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: EventsQuery) -> Result<Events> {
    let filter = EventFilter::authorized(control, actor, &query)?;
    if query.last.is_some() {
        if filter.repository.is_some() {
            return Err(Error::invalid("last: use /api/v1/images/history for the changes of a repository"));
        }
        return newest_events(control, query.before, page_size(query.last)?);
    }
    let until = Instant::now() + Duration::from_secs(query.wait).min(MAX_WAIT);
    next_events(control, actor, &query, until).await
}

/// Returns what a caller that may describe the repository's images may see of its events. Callers from other accounts
/// must not see who made a change.
pub(crate) fn visible_detail(actor: &Actor, repository: &RepositoryId) -> Result<EventDetail> {
    if !actor.is_of_account(repository) {
        return Ok(EventDetail::Change);
    }
    Ok(if actor.may_on_cluster(Action::ReadAudit)? { EventDetail::Source } else { EventDetail::Actor })
}

/// Returns the last changes in a registry before number `before`, the newest first, as people read them.
pub fn newest(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    before: Option<u64>,
    limit: usize,
) -> Result<Events> {
    actor.require_on_cluster(Action::ReadAudit)?;
    let reader = control.metadata.read_local()?;
    let read = |before| {
        let page = event::newest_events_of_registry(&reader, registry, before, PAGE_SIZE.min(4 * limit))?;
        Ok(HistoryPage {
            next: page.items.last().map(|(number, _)| *number).filter(|_| page.more),
            changes: page.items,
        })
    };
    let HistoryPage { changes, next } =
        tokio::task::block_in_place(|| whole_image_events(&reader, before, limit, read))?;
    Ok(Events { next: next.unwrap_or(0), ..newest_first(Page { items: changes, more: false }) })
}

/// Returns up to `limit` events with one for each push: without those about parts and attachments, and without that of
/// an image whose tag has one. `read` returns the events before a number.
pub(crate) fn whole_image_events(
    reader: &StateReader,
    mut before: Option<u64>,
    limit: usize,
    read: impl Fn(Option<u64>) -> StateResult<HistoryPage, StateReader>,
) -> StateResult<HistoryPage, StateReader> {
    /// Pages of `read` after which a shorter page is returned.
    const MAX_PAGES: usize = 20;
    let mut changes: Vec<(u64, EventRecord)> = Vec::new();
    for _ in 0..MAX_PAGES {
        let page = read(before)?;
        for (number, event) in page.changes {
            // This also holds for an image that was deleted since.
            let is_covered = matches!(event.change, Change::ImagePushed(_))
                && changes.last().is_some_and(|(_, later)| is_covered_by(&event, later));
            if is_covered
                || matches!(event_scope(reader, &event)?, EventScope::Detail | EventScope::TaggedPush)
            {
                continue;
            }
            if changes.len() == limit {
                return Ok(HistoryPage { next: changes.last().map(|(number, _)| *number), changes });
            }
            changes.push((number, event));
        }
        before = page.next;
        if before.is_none() {
            break;
        }
    }
    Ok(HistoryPage { changes, next: before })
}

/// Returns the last events before number `before`.
fn newest_events(control: &Control, before: Option<u64>, limit: usize) -> Result<Events> {
    let reader = control.metadata.read_local()?;
    Ok(newest_first(tokio::task::block_in_place(|| event::newest_events(&reader, before, limit))?))
}

fn newest_first(page: Page<(u64, EventRecord)>) -> Events {
    let next = page.items.last().map(|(number, _)| *number).filter(|_| page.more);
    let events =
        page.items.into_iter().map(|(number, event)| to_event_info(number, event, EventDetail::Source));
    Events { events: events.collect(), next: next.unwrap_or(0), missed: false }
}

/// Returns the next events as soon as there are any, or none at the time `until`. Fails as soon as the caller's login or
/// permission ends.
async fn next_events(
    control: &Control,
    actor: &Actor,
    query: &EventsQuery,
    until: Instant,
) -> Result<Events> {
    let (after, mut position) = (query.after, query.after);
    loop {
        // All nodes have all events in the same order. Events that this node still lacks follow later.
        let reader = control.metadata.read_local()?;
        // Checked afterwards, so with a state that is no older than these events.
        control.node.authenticator.check_again(actor.identity()).await?;
        let filter = EventFilter::authorized(control, actor, query)?;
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
        if Instant::now() >= until || control.node.stopping.load(Relaxed) {
            return Ok(Events { events: Vec::new(), next: position, missed });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns pages of events as they happen. Ends when the node shuts down, when the caller's login or permission
/// ends, and after [`MAX_STREAM_DURATION`].
pub fn follow(
    control: &Control,
    actor: &Actor,
    query: &EventsQuery,
) -> Result<impl Stream<Item = Events> + Send + use<>> {
    EventFilter::authorized(control, actor, query)?;
    let until = Instant::now() + MAX_STREAM_DURATION;
    Ok(stream::unfold(
        (control.clone(), actor.clone(), query.clone()),
        move |(control, actor, query)| async move {
            let page = next_events(&control, &actor, &query, Instant::now() + MAX_WAIT).await.ok()?;
            let (is_over, after) =
                (control.node.stopping.load(Relaxed) || Instant::now() >= until, page.next);
            (!is_over).then_some((page, (control, actor, EventsQuery { after, ..query })))
        },
    ))
}
