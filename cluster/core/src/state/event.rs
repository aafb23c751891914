//! Event log: changes of repositories, images and tags by users and by the cluster itself.
//!
//! The newest [`RETAINED_EVENTS`] events are kept. Older events are kept while a job still has to process them
//! ([`event_consumer`]), until the log is ten times that long.

use proto::digest::Digest;
use proto::identity::RegistryId;

use super::page::{Page, all_rows, filtered_page, page, reverse_page};
use super::records::{ApplyContext, StateResult, read, write};
use super::{change_index, event_consumer, job};
use crate::command::{Author, Response};
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{Change, EventRangeRecord, EventRecord, Job};
use crate::view::{ReverseView, View, ViewMut};

/// Number of the newest events that are always kept.
///
/// Each takes about 200 bytes.
pub const RETAINED_EVENTS: u64 = 100_000;
/// Maximum number of events, which is reached only if jobs still have to process them.
const MAX_RETAINED_EVENTS: u64 = 10 * RETAINED_EVENTS;
/// Number of events that are read at once.
const BATCH_SIZE: usize = 1000;

/// Records the pull of an image, if the registry has a webhook.
pub(super) fn record_pull<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    repository: &RepositoryId,
    digest: &Digest,
) -> StateResult<(), V> {
    let consumers = event_consumer::event_consumers(view, &repository.registry)?;
    if consumers.iter().any(|job| matches!(job, Job::Webhook(..))) {
        record_change(view, context, repository, Change::ImagePulled(*digest))?;
    }
    Ok(())
}

/// Records the event of a recall or a cool-down. Both are documents, which apply does not parse.
pub(super) fn record_proposed<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    EventRecord { repository, change, actor, address, .. }: EventRecord,
) -> StateResult<Response, V> {
    if !matches!(change, Change::TagHeld { .. } | Change::ImageRecalled(..) | Change::RecallRemoved(_)) {
        return Ok(Response::Unchanged);
    }
    let author = Author { address, ..actor.into() };
    record_events(view, context, &[authored(context, &repository, change, &author)])?;
    Ok(Response::ImageChanged)
}

/// Records a change that has no author.
pub(super) fn record_change<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    repository: &RepositoryId,
    change: Change,
) -> StateResult<(), V> {
    record_events(view, context, &[EventRecord::new(context.now_ms, repository.clone(), change)])
}

/// Returns the event of a change by `author`.
pub(super) fn authored(
    context: ApplyContext,
    repository: &RepositoryId,
    change: Change,
    author: &Author,
) -> EventRecord {
    EventRecord {
        actor: author.name.clone(),
        address: author.address.filter(|_| context.entry_level >= format_level::CLIENT_ADDRESSES),
        replicated_from: author.replicated_from.clone(),
        route: author.route.clone(),
        ..EventRecord::new(context.now_ms, repository.clone(), change)
    }
}

/// Writes events of one registry, and schedules the jobs that process them.
pub(super) fn record_events<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    events: &[EventRecord],
) -> StateResult<(), V> {
    let Some(first) = events.first() else { return Ok(()) };
    let is_indexed = context.cluster_level >= format_level::CHANGE_INDEX;
    for event in events {
        append(view, event, (RETAINED_EVENTS, MAX_RETAINED_EVENTS), is_indexed)?;
    }
    event_consumer::schedule_idle_jobs(view, context, &first.repository.registry)
}

/// Writes an event and deletes old ones, beginning with the oldest. More events than usual are kept if jobs need them.
fn append<V: ViewMut>(
    view: &mut V,
    event: &EventRecord,
    (min_retained, max_retained): (u64, u64),
    is_indexed: bool,
) -> StateResult<(), V> {
    let EventRangeRecord { mut first, next, indexed_from } = range(view)?;
    write(view, key::event(next), event);
    view.put(key::registry_event(&event.repository.registry, next), Vec::new());
    if is_indexed {
        change_index::add(view, next, event)?;
    }
    // Two deletions for each new event, so that events that were kept for a job are deleted once it has processed them.
    for _ in 0..2 {
        let is_forced = next - first >= max_retained;
        if next - first < min_retained || !delete_event(view, first, is_forced, is_indexed)? {
            break;
        }
        first += 1;
    }
    // An event that is not indexed clears `indexed_from`, as older releases do, because the index now has a gap.
    let indexed_from = is_indexed.then(|| indexed_from.unwrap_or(next));
    write(view, key::EVENT_RANGE.to_vec(), &EventRangeRecord { first, next: next + 1, indexed_from });
    Ok(())
}

/// Deletes an event. Unless forced, returns false if a job still needs it.
fn delete_event<V: ViewMut>(
    view: &mut V,
    number: u64,
    force: bool,
    is_indexed: bool,
) -> StateResult<bool, V> {
    let key = key::event(number);
    if let Some(event) = read::<EventRecord, V>(view, &key)? {
        let registry = &event.repository.registry;
        if !event_consumer::release_event(view, registry, number, force)? {
            return Ok(false);
        }
        view.delete(key::registry_event(registry, number));
        if is_indexed {
            change_index::remove(view, number, &event)?;
        }
    }
    view.delete(key);
    Ok(true)
}

fn range<V: View>(view: &V) -> StateResult<EventRangeRecord, V> {
    Ok(read(view, key::EVENT_RANGE)?.unwrap_or_default())
}

/// Returns the number before which events may be missing in the indexes of their repositories and tags. `None`: the
/// indexes have all events.
pub(super) fn unindexed_end<V: View>(view: &V) -> StateResult<Option<u64>, V> {
    let EventRangeRecord { first, next, indexed_from } = range(view)?;
    let end = indexed_from.unwrap_or(next);
    Ok((first < end).then_some(end))
}

/// Returns the number of the oldest event, or of the next one if there are none.
pub fn oldest_number<V: View>(view: &V) -> StateResult<u64, V> {
    Ok(range(view)?.first)
}

/// Returns the number of the newest event; 0 before the first.
pub fn newest_number<V: View>(view: &V) -> StateResult<u64, V> {
    Ok(range(view)?.next - 1)
}

/// Returns the next events after number `after` for which `is_wanted` is true, with their numbers. Event numbers begin
/// at 1.
pub fn events<V: View>(
    view: &V,
    after: u64,
    limit: usize,
    is_wanted: impl Fn(&EventRecord) -> bool,
) -> StateResult<Page<(u64, EventRecord)>, V> {
    filtered_page(view, key::EVENTS, Some(after.to_be_bytes()), limit, |row| {
        let (number, event) = (row.number()?, row.record()?);
        Ok(is_wanted(&event).then_some((number, event)))
    })
}

/// Returns the next events of a registry after number `after`, with their numbers.
pub fn events_of_registry<V: View>(
    view: &V,
    registry: &RegistryId,
    after: u64,
    limit: usize,
) -> StateResult<Page<(u64, EventRecord)>, V> {
    let prefix = key::registry_events(registry);
    let numbers = page(view, &prefix, Some(after.to_be_bytes()), limit, |row| row.number())?;
    read_events(view, numbers)
}

/// Returns whether a repository was deleted after event number `after`, as far back as events are kept.
pub fn was_repository_deleted<V: View>(
    view: &V,
    repository: &RepositoryId,
    mut after: u64,
) -> StateResult<bool, V> {
    let is_deletion = |(_, event): &(u64, EventRecord)| {
        event.change == Change::RepositoryDeleted && event.repository == *repository
    };
    loop {
        let page = events_of_registry(view, &repository.registry, after, BATCH_SIZE)?;
        if page.items.iter().any(is_deletion) {
            return Ok(true);
        }
        match page.items.last() {
            Some((last, _)) if page.more => after = *last,
            _ => return Ok(false),
        }
    }
}

/// Returns the last events of a registry before number `before`, newest first, with their numbers.
pub fn newest_events_of_registry<V: ReverseView>(
    view: &V,
    registry: &RegistryId,
    before: Option<u64>,
    limit: usize,
) -> StateResult<Page<(u64, EventRecord)>, V> {
    let prefix = key::registry_events(registry);
    let numbers = reverse_page(view, &prefix, before.map(u64::to_be_bytes), limit, |row| row.number())?;
    read_events(view, numbers)
}

/// Like [`newest_events_of_registry`], for the changes of one repository. Events before [`unindexed_end`] may be
/// missing.
pub(super) fn newest_indexed_events<V: ReverseView>(
    view: &V,
    repository: &RepositoryId,
    before: Option<u64>,
    limit: usize,
) -> StateResult<Page<(u64, EventRecord)>, V> {
    let prefix = key::repository_events(repository);
    let numbers = reverse_page(view, &prefix, before.map(u64::to_be_bytes), limit, |row| row.number())?;
    read_events(view, numbers)
}

/// Returns the last events of the cluster before number `before`, newest first, with their numbers.
pub fn newest_events<V: ReverseView>(
    view: &V,
    before: Option<u64>,
    limit: usize,
) -> StateResult<Page<(u64, EventRecord)>, V> {
    reverse_page(view, key::EVENTS, before.map(u64::to_be_bytes), limit, |row| {
        Ok((row.number()?, row.record()?))
    })
}

fn read_events<V: View>(view: &V, numbers: Page<u64>) -> StateResult<Page<(u64, EventRecord)>, V> {
    let mut items = Vec::new();
    for number in numbers.items {
        items.extend(read(view, &key::event(number))?.map(|event| (number, event)));
    }
    Ok(Page { items, more: numbers.more })
}

/// Returns whether a job still has to process a matching event. Also true if there are too many events to check them
/// all.
pub fn has_pending_event<V: View>(
    view: &V,
    job: &Job,
    max_events: usize,
    matches: impl Fn(&EventRecord) -> bool,
) -> StateResult<bool, V> {
    let (Some(registry), Some(record)) = (job.event_registry(), job::job(view, job)?) else {
        return Ok(false);
    };
    let pending = events_of_registry(view, registry, record.last_event, max_events)?;
    Ok(pending.more || pending.items.iter().any(|(_, event)| matches(event)))
}

/// Returns the time of the oldest event that a job of this kind still has to process.
pub fn oldest_pending<V: View>(view: &V, kind: &str) -> StateResult<Option<u64>, V> {
    let jobs = all_rows(view, key::JOBS_OF_DOCUMENTS, |row| {
        job::parse(row.id.splitn(3, |byte| *byte == 0).nth(2).unwrap_or_default())
    })?;
    let mut oldest: Option<u64> = None;
    for job in jobs.into_iter().filter(|job| job.kind() == kind) {
        let (Some(registry), Some(record)) = (job.event_registry(), job::job(view, &job)?) else { continue };
        let next = events_of_registry(view, registry, record.last_event, 1)?;
        oldest = next.items.first().map(|(_, event)| event.time_ms).into_iter().chain(oldest).min();
    }
    Ok(oldest)
}

#[cfg(test)]
#[path = "event_test.rs"]
mod tests;
