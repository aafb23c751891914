//! Sets a log time that is in the future back, together with the stored times that lie after the new one.
//!
//! No record is deleted, and none gets a time before the new one, so nothing looks older than it is. Within a
//! repository the order of all times stays, because lifecycle rules go by it. Lifetimes keep their length.
//! Protections keep their end, since their start is not stored. Reads the whole state in one log entry.

use std::collections::{BTreeMap, BTreeSet};

use super::blob::LEASE_MS;
use super::image::MAX_LEASE_MS;
use super::page::{Row, filtered_page};
use super::records::{ApplyContext, StateResult, inconsistent, write};
use super::{cluster, job, usage};
use crate::command::Response;
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::LeaseRecord;
use crate::record::{
    AccessKeyRecord, BlobRecord, ClusterRecord, DeletedItem, DeletedRepository, DocumentRecord, EventRecord,
    ImageRecord, JobRecord, JoinTokenRecord, LogTimeRecord, ManifestRecord, NodeRecord, PasswordExpiryRecord,
    Record, ReplicaRecord, RepositoryRecord, RewindRecord, RobotTokenRecord, ScanRecord, TagRecord,
    TrashRecord, UserRecord,
};
use crate::view::{View, ViewMut};

/// A log time that is ahead by less than this is left alone: it goes on at half speed until the clocks have caught up.
pub const MIN_REWIND_MS: u64 = 5 * 60 * 1000;

pub(super) fn apply<V: ViewMut>(view: &mut V, context: ApplyContext, to_ms: u64) -> StateResult<Response, V> {
    let from_ms = context.now_ms;
    if from_ms.saturating_sub(to_ms) < MIN_REWIND_MS {
        return Ok(Response::Unchanged);
    }
    let time_ms = redate_images(view, to_ms)?;
    clamp_dates(view, to_ms)?;
    if context.entry_level >= format_level::REWOUND_OVERLAPS {
        shift_overlaps(view, to_ms)?;
    }
    shift_lifetimes(view, to_ms)?;
    reschedule_jobs(view, from_ms, to_ms)?;
    usage::merge_later_days(view, usage::day(to_ms))?;
    write(view, key::LOG_TIME.to_vec(), &LogTimeRecord { time_ms });
    write(view, key::REWIND.to_vec(), &RewindRecord { from_ms, to_ms, index: context.index });
    Ok(Response::Recounted { is_done: true })
}

/// Calls its second argument with each time of a record.
type Times<R> = fn(&mut R, &mut dyn FnMut(&mut u64));

/// Returns the keys and records of a kind that have a time after `to_ms`.
fn later_records<R: Record, V: View>(
    view: &V,
    prefix: &[u8],
    to_ms: u64,
    times: Times<R>,
) -> StateResult<Vec<(Vec<u8>, R)>, V> {
    let select = |row: Row<'_>| {
        if key::is_tag_move_count(row.key) {
            return Ok(None);
        }
        let (mut record, mut is_later): (R, _) = (row.record()?, false);
        times(&mut record, &mut |time_ms| is_later |= *time_ms > to_ms);
        Ok(is_later.then(|| (row.key.to_vec(), record)))
    };
    Ok(filtered_page(view, prefix, None::<&[u8]>, usize::MAX, select)?.items)
}

/// Records of repositories with a time in the future.
struct FutureRecords<R> {
    rows: Vec<(RepositoryId, Vec<u8>, R)>,
    times: Times<R>,
}

/// For each repository, its times in the future.
type TimesByRepository = BTreeMap<RepositoryId, BTreeSet<u64>>;

impl<R: Record> FutureRecords<R> {
    /// Reads the records, and adds their times to `all`.
    fn read<V: View>(
        view: &V,
        (prefix, times): (&[u8], Times<R>),
        repository_of: fn(&[u8], &R) -> Option<RepositoryId>,
        (to_ms, all): (u64, &mut TimesByRepository),
    ) -> StateResult<Self, V> {
        let mut rows = Vec::new();
        for (key, mut record) in later_records(view, prefix, to_ms, times)? {
            let id = repository_of(&key, &record)
                .ok_or_else(|| inconsistent(key.clone(), "the key is invalid"))?;
            let of_repository = all.entry(id.clone()).or_default();
            times(&mut record, &mut |time_ms| of_repository.extend(Some(*time_ms).filter(|ms| *ms > to_ms)));
            rows.push((id, key, record));
        }
        Ok(Self { rows, times })
    }

    fn write(self, view: &mut impl ViewMut, new_time: impl Fn(&RepositoryId, u64) -> u64) {
        for (id, key, mut record) in self.rows {
            (self.times)(&mut record, &mut |time_ms| *time_ms = new_time(&id, *time_ms));
            write(view, key, &record);
        }
    }
}

fn times_of_manifest(manifest: &mut ManifestRecord, visit: &mut dyn FnMut(&mut u64)) {
    [&mut manifest.pushed_ms].into_iter().chain(&mut manifest.first_pushed_ms).for_each(visit);
}

fn dates_of_trash(trash: &mut TrashRecord, visit: &mut dyn FnMut(&mut u64)) {
    [&mut trash.first_pushed_ms, &mut trash.pushed_ms, &mut trash.last_pull_ms]
        .into_iter()
        .flatten()
        .for_each(visit);
}

fn times_of_image(image: &mut ImageRecord, visit: &mut dyn FnMut(&mut u64)) {
    let ImageRecord { pushed_ms, state } = image;
    visit(pushed_ms);
    let times = [
        &mut state.last_pull_ms,
        &mut state.archived_ms,
        &mut state.activated_ms,
        &mut state.pushed_again_ms,
        &mut state.untagged_ms,
        &mut state.copied_push_ms,
        &mut state.pulls_known_ms,
    ];
    times.into_iter().flatten().for_each(visit);
}

/// Gives the future times of each repository the milliseconds after `to_ms`, in their order. Returns a time that is
/// later than all of them.
fn redate_images<V: ViewMut>(view: &mut V, to_ms: u64) -> StateResult<u64, V> {
    fn in_key<R>(key: &[u8], _: &R) -> Option<RepositoryId> {
        key::parse_repository_of(key)
    }
    let in_event = |_: &[u8], event: &EventRecord| Some(event.repository.clone());
    let of_tag: Times<TagRecord> = |tag, visit| visit(&mut tag.pushed_ms);
    let of_event: Times<EventRecord> = |event, visit| visit(&mut event.time_ms);

    let mut all = TimesByRepository::new();
    let manifests =
        FutureRecords::read(view, (key::MANIFESTS, times_of_manifest), in_key, (to_ms, &mut all))?;
    let images = FutureRecords::read(view, (key::IMAGES, times_of_image), in_key, (to_ms, &mut all))?;
    let tags = FutureRecords::read(view, (b"t", of_tag), in_key, (to_ms, &mut all))?;
    let events = FutureRecords::read(view, (key::EVENTS, of_event), in_event, (to_ms, &mut all))?;
    let moves = FutureRecords::read(view, (key::TAG_MOVES, of_event), in_event, (to_ms, &mut all))?;

    let all: BTreeMap<RepositoryId, Vec<u64>> =
        all.into_iter().map(|(id, times)| (id, times.into_iter().collect())).collect();
    let new_time =
        |id: &RepositoryId, time_ms: u64| match all.get(id).map(|times| times.binary_search(&time_ms)) {
            Some(Ok(rank)) => to_ms + 1 + rank as u64,
            _ => time_ms,
        };
    for (id, key, manifest) in &manifests.rows {
        let (_, digest) =
            key::parse_manifest(key).ok_or_else(|| inconsistent(key.clone(), "the key is invalid"))?;
        let row = key::push(id, manifest.pushed_ms, &digest);
        // Manifests of the first release get their rows later.
        if view.get(&row).map_err(super::StateError::View)?.is_some() {
            view.delete(row);
            view.put(key::push(id, new_time(id, manifest.pushed_ms), &digest), Vec::new());
        }
    }
    manifests.write(view, new_time);
    images.write(view, new_time);
    tags.write(view, new_time);
    events.write(view, new_time);
    moves.write(view, new_time);
    Ok(to_ms + 1 + all.values().map(Vec::len).max().unwrap_or(0) as u64)
}

fn clamp<R: Record, V: ViewMut>(
    view: &mut V,
    prefix: &[u8],
    to_ms: u64,
    times: Times<R>,
) -> StateResult<(), V> {
    for (key, mut record) in later_records(view, prefix, to_ms, times)? {
        times(&mut record, &mut |time_ms| *time_ms = to_ms.min(*time_ms));
        write(view, key, &record);
    }
    Ok(())
}

/// Dates the records whose order does not matter. Users and roles keep their creation time, from which `aws:userid`
/// follows.
fn clamp_dates<V: ViewMut>(view: &mut V, to_ms: u64) -> StateResult<(), V> {
    for prefix in [key::REGISTRY_DOCUMENTS, &[key::REPOSITORY_DOCUMENTS]] {
        clamp(view, prefix, to_ms, |document: &mut DocumentRecord, visit| {
            [&mut document.created_ms, &mut document.changed_ms].into_iter().for_each(visit);
        })?;
    }
    if let Some(record) = cluster::cluster(view)?.filter(|record| record.restored_ms > to_ms) {
        write(view, key::CLUSTER.to_vec(), &ClusterRecord { restored_ms: to_ms, ..record });
    }
    clamp(view, key::SCANS, to_ms, |scan: &mut ScanRecord, visit| {
        visit(&mut scan.requested_ms);
        scan.ended.iter_mut().for_each(|ended| visit(&mut ended.at_ms));
    })?;
    clamp(view, key::USERS, to_ms, |user: &mut UserRecord, visit| {
        user.person.iter_mut().for_each(|person| visit(&mut person.signed_in_ms));
    })?;
    clamp(view, key::PASSWORD_EXPIRY, to_ms, |expiry: &mut PasswordExpiryRecord, visit| {
        visit(&mut expiry.since_ms)
    })?;
    clamp(view, b"r", to_ms, |repository: &mut RepositoryRecord, visit| visit(&mut repository.created_ms))?;
    clamp(view, b"o", to_ms, |replica: &mut ReplicaRecord, visit| visit(&mut replica.at_ms))?;
    clamp(view, key::NODES, to_ms, |node: &mut NodeRecord, visit| visit(&mut node.joined_ms))?;
    clamp(view, key::ACCESS_KEYS, to_ms, |key: &mut AccessKeyRecord, visit| visit(&mut key.created_ms))?;
    clamp(view, key::ROBOT_TOKENS, to_ms, |token: &mut RobotTokenRecord, visit| {
        token.personal.iter_mut().flat_map(|personal| &mut personal.used_ms).for_each(visit)
    })?;
    clamp(view, key::LEASES, to_ms + MAX_LEASE_MS, |lease: &mut LeaseRecord, visit| {
        visit(&mut lease.until_ms)
    })?;
    clamp(view, key::TRASH, to_ms, dates_of_trash)?;
    clamp(view, key::DELETED_ITEMS, to_ms, |item: &mut DeletedItem, visit| {
        item.manifest.iter_mut().for_each(|manifest| times_of_manifest(manifest, visit));
        item.image.iter_mut().for_each(|image| times_of_image(image, visit));
        item.trashed.iter_mut().for_each(|trash| dates_of_trash(trash, visit));
        item.tags.values_mut().for_each(|tag| visit(&mut tag.pushed_ms));
    })?;
    clamp(view, key::BLOBS, to_ms, |blob: &mut BlobRecord, visit| visit(&mut blob.created_ms))?;
    clamp(view, key::BLOBS, to_ms + LEASE_MS, |blob: &mut BlobRecord, visit| visit(&mut blob.lease_until_ms))
}

/// Lets lifetimes that begin in the future begin at `to_ms`. `times` visits the beginning first.
fn shift<R: Record, V: ViewMut>(
    view: &mut V,
    prefix: &[u8],
    to_ms: u64,
    times: Times<R>,
) -> StateResult<(), V> {
    for (key, mut record) in later_records(view, prefix, to_ms, times)? {
        let mut ahead_ms = None;
        times(&mut record, &mut |time_ms| {
            *time_ms = time_ms.saturating_sub(*ahead_ms.get_or_insert(time_ms.saturating_sub(to_ms)));
        });
        write(view, key, &record);
    }
    Ok(())
}

/// The overlap of a replaced robot begins when its successor is created.
fn shift_overlaps<V: ViewMut>(view: &mut V, to_ms: u64) -> StateResult<(), V> {
    let times: Times<RobotTokenRecord> =
        |token, visit| [&mut token.created_ms].into_iter().chain(&mut token.expires_ms).for_each(visit);
    let (new, older): (Vec<_>, Vec<_>) = later_records(view, key::ROBOT_TOKENS, to_ms, times)?
        .into_iter()
        .partition(|(_, token)| token.created_ms > to_ms);
    for (key, token) in older.into_iter().filter(|(_, token)| token.is_replaced) {
        let successors = new.iter().filter(|(_, other)| other.is_namesake(&token));
        let began_ms = successors.map(|(_, successor)| successor.created_ms).min();
        if let Some(overlap_ms) =
            token.expires_ms.zip(began_ms).and_then(|(end, began)| end.checked_sub(began))
        {
            write(view, key, &RobotTokenRecord { expires_ms: Some(to_ms + overlap_ms), ..token });
        }
    }
    Ok(())
}

fn shift_lifetimes<V: ViewMut>(view: &mut V, to_ms: u64) -> StateResult<(), V> {
    shift(view, key::ROBOT_TOKENS, to_ms, |token: &mut RobotTokenRecord, visit| {
        [&mut token.created_ms].into_iter().chain(&mut token.expires_ms).for_each(visit);
    })?;
    shift(view, key::JOIN_TOKENS, to_ms, |token: &mut JoinTokenRecord, visit| {
        [&mut token.created_ms, &mut token.expires_ms].into_iter().for_each(visit);
    })?;
    shift(view, key::DELETED_REPOSITORIES, to_ms, |deleted: &mut DeletedRepository, visit| {
        [&mut deleted.deleted_ms, &mut deleted.until_ms].into_iter().for_each(visit);
    })?;
    shift(view, key::TRASH, to_ms, |trash: &mut TrashRecord, visit| {
        [&mut trash.deleted_ms, &mut trash.until_ms].into_iter().for_each(visit);
    })
}

/// Each job keeps the time that was left until its next start.
fn reschedule_jobs<V: ViewMut>(view: &mut V, from_ms: u64, to_ms: u64) -> StateResult<(), V> {
    let left = |time_ms: u64| time_ms.min(to_ms.saturating_add(time_ms.saturating_sub(from_ms)));
    for (name, before) in job::jobs(view, None, usize::MAX)?.items {
        let mut after = JobRecord { due_ms: before.due_ms.map(left), ..before.clone() };
        after.ended.iter_mut().for_each(|ended| ended.ended_ms = left(ended.ended_ms));
        for run in after.run.iter_mut().chain(after.ended.iter_mut().map(|ended| &mut ended.run)) {
            (run.started_ms, run.lease_until_ms) = (left(run.started_ms), left(run.lease_until_ms));
        }
        if after != before {
            job::put(view, &name, &before, &after);
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "rewind_test.rs"]
mod tests;
