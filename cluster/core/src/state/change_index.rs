//! Finds the changes of one repository or tag without a search in the whole event log.
//!
//! Each repository has an index of its events. For each tag, copies of its last [`MAX_MOVES`] move events are kept,
//! even after the event log has dropped the originals. The moves of a deleted tag are dropped with the event of its
//! deletion. The number of kept moves is stored, so that adding a move does not have to count them.

use proto::name::Tag;

use super::page::{Page, first_keys, reverse_page};
use super::records::{StateResult, read, write};
use super::tag::tag;
use crate::key::{self, RepositoryId};
use crate::record::{Change, CountRecord, EventRecord};
use crate::view::{ReverseView, View, ViewMut};

/// Maximum number of moves that are kept for each tag.
const MAX_MOVES: usize = 100;

/// Adds a new event.
pub(super) fn add<V: ViewMut>(view: &mut V, number: u64, event: &EventRecord) -> StateResult<(), V> {
    let id = &event.repository;
    match &event.change {
        // These change nothing in the repository.
        Change::ImagePulled(_) | Change::ImageScanned(..) | Change::TagHeld { .. } => return Ok(()),
        Change::TagMoved { tag, .. } => {
            write(view, key::tag_move(id, tag, number), event);
            let count = move_count(view, id, tag)?;
            if count < MAX_MOVES as u64 {
                write(view, key::tag_move_count(id, tag), &CountRecord { count: count + 1 });
            } else {
                let moves = key::tag_moves(id, tag);
                let oldest = first_keys(view, &moves, &key::prefix_end(&moves), 1)?;
                oldest.into_iter().for_each(|key| view.delete(key));
            }
        }
        _ => {}
    }
    view.put(key::repository_event(id, number), Vec::new());
    Ok(())
}

/// Removes an event that the log drops.
pub(super) fn remove<V: ViewMut>(view: &mut V, number: u64, event: &EventRecord) -> StateResult<(), V> {
    let id = &event.repository;
    view.delete(key::repository_event(id, number));
    if let Change::TagMoved { tag: name, to: None, .. } = &event.change
        && tag(view, id, name)?.is_none()
    {
        // Moves after this deletion are dropped with the next deletion.
        let (from, to) = (key::tag_moves(id, name), key::tag_move(id, name, number + 1));
        let dropped = first_keys(view, &from, &to, MAX_MOVES)?;
        match move_count(view, id, name)?.saturating_sub(dropped.len() as u64) {
            0 => view.delete(key::tag_move_count(id, name)),
            count => write(view, key::tag_move_count(id, name), &CountRecord { count }),
        }
        dropped.into_iter().for_each(|key| view.delete(key));
    }
    Ok(())
}

/// Returns the number of moves that are kept for a tag.
fn move_count<V: View>(view: &V, id: &RepositoryId, tag: &Tag) -> StateResult<u64, V> {
    let record: Option<CountRecord> = read(view, &key::tag_move_count(id, tag))?;
    Ok(record.unwrap_or_default().count)
}

/// Returns the last moves of a tag before event number `before`, newest first, with the numbers of their events.
pub(super) fn moves_of_tag<V: ReverseView>(
    view: &V,
    id: &RepositoryId,
    tag: &Tag,
    before: Option<u64>,
    limit: usize,
) -> StateResult<Page<(u64, EventRecord)>, V> {
    reverse_page(view, &key::tag_moves(id, tag), before.map(u64::to_be_bytes), limit, |row| {
        Ok((row.number()?, row.record()?))
    })
}
