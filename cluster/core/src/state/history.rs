//! History of a repository or tag: its changes, the newest first.
//!
//! Events from before [`format_level::CHANGE_INDEX`](crate::format_level::CHANGE_INDEX) are not indexed. They are
//! searched in the log until it has dropped the last of them.

use proto::image_manifests::is_own_tag;
use proto::name::Tag;
use proto::role::Role;

use super::records::StateError;
use super::records::StateResult;
use super::{change_index, event};
use super::{image, tag};
use crate::key;
use crate::key::RepositoryId;
use crate::record::{Change, EventRecord};
use crate::view::ReverseView;
use crate::view::View;

/// Maximum number of events that one page reads from the log.
const MAX_EVENTS_READ: usize = 10_000;
/// Events read at once.
const BATCH_SIZE: usize = 1000;

/// Page of changes. It can have fewer than requested, or none, although older ones follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryPage {
    /// The newest first, with the numbers of their events.
    pub changes: Vec<(u64, EventRecord)>,
    /// The next page has the changes before this event number. `None`: no older ones are known.
    pub next: Option<u64>,
}

/// Returns the last changes of a repository before event number `before`: with a tag, the moves of this tag; otherwise
/// everything but pulls and scans.
pub fn changes<V: ReverseView>(
    view: &V,
    id: &RepositoryId,
    tag: Option<&Tag>,
    before: Option<u64>,
    limit: usize,
) -> StateResult<HistoryPage, V> {
    let indexed = match tag {
        Some(tag) => change_index::moves_of_tag(view, id, tag, before, limit)?,
        None => event::newest_indexed_events(view, id, before, limit)?,
    };
    let mut changes = indexed.items;
    let last = |changes: &[(u64, EventRecord)]| changes.last().map(|(number, _)| *number);
    let Some(unindexed_end) = event::unindexed_end(view)? else {
        let next = last(&changes).filter(|_| indexed.more);
        return Ok(HistoryPage { changes, next });
    };
    // Older entries of the index may have gaps.
    changes.retain(|(number, _)| *number >= unindexed_end);
    if changes.len() >= limit {
        let next = last(&changes);
        return Ok(HistoryPage { changes, next });
    }
    let before = before.map_or(unindexed_end, |before| before.min(unindexed_end));
    search_log(view, (id, tag), before, limit, changes)
}

/// Appends changes from the log to `changes`, up to `limit`.
fn search_log<V: ReverseView>(
    view: &V,
    (id, tag): (&RepositoryId, Option<&Tag>),
    mut before: u64,
    limit: usize,
    mut changes: Vec<(u64, EventRecord)>,
) -> StateResult<HistoryPage, V> {
    for _ in 0..MAX_EVENTS_READ / BATCH_SIZE {
        let page = event::newest_events_of_registry(view, &id.registry, Some(before), BATCH_SIZE)?;
        for (number, event) in page.items {
            before = number;
            if event.repository == *id && is_wanted(&event.change, tag) {
                changes.push((number, event));
                if changes.len() >= limit {
                    return Ok(HistoryPage { changes, next: Some(before) });
                }
            }
        }
        if !page.more {
            return Ok(HistoryPage { changes, next: None });
        }
    }
    Ok(HistoryPage { changes, next: Some(before) })
}

fn is_wanted(change: &Change, tag: Option<&Tag>) -> bool {
    match (change, tag) {
        (Change::TagMoved { tag: moved, .. }, Some(tag)) => moved == tag,
        (_, Some(_)) | (Change::ImagePulled(_) | Change::ImageScanned(..) | Change::TagHeld { .. }, None) => {
            false
        }
        _ => true,
    }
}

/// Whether no manifest or tag of the repository has changed after the event `number`. False if that is unknown.
pub fn is_unchanged_since<V: ReverseView>(view: &V, id: &RepositoryId, number: u64) -> StateResult<bool, V> {
    let newest = event::newest_number(view)?;
    if newest <= number {
        return Ok(newest == number);
    }
    // An edge that knows only some repositories has the numbers of events, but not the events.
    let has_all = event::oldest_number(view)? <= number + 1
        && event::unindexed_end(view)?.is_none_or(|end| end <= number + 1)
        && view.get(&key::event(newest)).map_err(StateError::View)?.is_some();
    Ok(has_all
        && event::newest_indexed_events(view, id, None, 1)?.items.iter().all(|(last, _)| *last <= number))
}

/// How much of an image an event is about, by the state now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventScope {
    /// People would want to read it.
    Whole,
    /// The push of an image that has or had a tag. The event of that tag says more.
    TaggedPush,
    /// The push of an image without a tag. It may still get one, or become a part of an index.
    UntaggedPush,
    /// The event is about a part or an attachment, or about the tag of one.
    Detail,
}

pub fn event_scope<V: View>(view: &V, event: &EventRecord) -> StateResult<EventScope, V> {
    let (id, digest) = match &event.change {
        Change::TagMoved { tag, from, to }
            if to.or(*from).is_some_and(|tagged| !is_own_tag(tag, &tagged)) =>
        {
            return Ok(EventScope::Detail);
        }
        Change::ImagePushed(digest)
        | Change::ImageDeleted(digest)
        | Change::ImageArchived(digest)
        | Change::ImageRestored(digest)
        | Change::ImagePulled(digest) => (&event.repository, digest),
        _ => return Ok(EventScope::Whole),
    };
    let Some(found) = image::image(view, id, digest)? else {
        return Ok(if image::is_trashed_detail(view, id, digest)? {
            EventScope::Detail
        } else {
            EventScope::Whole
        });
    };
    Ok(match image::role_of(view, id, digest, &found.manifest)? {
        Role::Part | Role::Attachment | Role::Leftover => EventScope::Detail,
        Role::Image if !matches!(event.change, Change::ImagePushed(_)) => EventScope::Whole,
        Role::Image
            if found.state.untagged_ms.is_some()
                || tag::first_tag_of_manifest(view, id, digest, "")?.is_some() =>
        {
            EventScope::TaggedPush
        }
        Role::Image => EventScope::UntaggedPush,
    })
}
