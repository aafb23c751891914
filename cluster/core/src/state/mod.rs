//! Replicated state: applies commands to it and answers queries about it.
//!
//! [`apply_entry`] is total and deterministic: it reads only the view and the entry. The result of a refused command is
//! a [`Response`], too. An error means that this node's storage is broken and the node must stop. Each command makes
//! all its checks before its first change, so a refused command changes nothing. Queries are functions of a view.
//!
//! The modules form no circle: [`records`] and [`page`] are at the bottom, look-ups above them, and commands on top.

mod authored;
pub mod blob;
pub mod bucket;
mod change_index;
pub mod cluster;
pub mod collection;
pub mod copies;
pub mod delegation;
pub mod deleted_repository;
pub mod document;
pub mod edge_passwords;
pub mod event;
pub mod event_consumer;
mod fetched;
pub mod filtered;
pub mod history;
pub mod image;
pub mod import;
pub mod incomplete_blobs;
pub mod job;
pub mod join_token;
mod layout;
mod link;
pub mod manifest;
pub mod migration;
pub mod needed_copies;
pub mod node;
mod page;
pub mod patterns;
pub mod pending_tag;
pub mod principal;
pub mod quota;
pub mod recall;
mod records;
pub mod referrer;
pub mod registry_policy;
pub mod removal;
pub mod repository;
mod retired;
pub mod rewind;
pub mod saved_state;
mod settings;
pub mod tag;
pub mod tag_watch;
pub mod totals;
pub mod usage;

use image::late_layer::{add_new_to_manifests, add_to_manifests};
pub use page::Page;
use records::{ApplyContext, write};
pub use records::{StateError, StateResult, last_rewind, log_time};

use crate::command::{AuthoredCommand, Batch, Command, ImageCommand, Response};
use crate::format_level;
use crate::key;
use crate::record::LogTimeRecord;
use crate::view::ViewMut;

/// Applies the batch of a new log entry at `index`, whose level follows from the present level of the cluster. For
/// tests and benchmarks.
///
/// # Errors
/// As [`apply_entry`].
pub fn apply<V: ViewMut>(view: &mut V, index: u64, batch: Batch) -> StateResult<Vec<Response>, V> {
    let level = batch.entry_level(node::level(view)?);
    apply_entry(view, index, level, batch)
}

/// Applies the batch of the log entry at `index`, which was written with this level, and returns one response per
/// command.
///
/// # Errors
/// The state could not be read. The view then contains a part of the changes and must be discarded.
pub fn apply_entry<V: ViewMut>(
    view: &mut V,
    index: u64,
    entry_level: u32,
    batch: Batch,
) -> StateResult<Vec<Response>, V> {
    let before_ms = log_time(view)?;
    let mut now_ms = before_ms.max(batch.time_ms);
    if now_ms > before_ms {
        write(view, key::LOG_TIME.to_vec(), &LogTimeRecord { time_ms: now_ms });
    }
    if entry_level >= format_level::STORED_FLOOR && cluster::floor(view)? < entry_level {
        cluster::raise_floor(view, node::level(view)?.min(entry_level))?;
    }
    let mut responses = Vec::with_capacity(batch.commands.len());
    let mut known_level = None;
    for command in batch.commands {
        let cluster_level = known_level.map_or_else(|| node::level(view), Ok)?;
        known_level = (!may_change_context(&command)).then_some(cluster_level);
        let context = ApplyContext { now_ms, index, entry_level, cluster_level, has_room: false };
        responses.push(apply_one(view, context, command)?);
        if known_level.is_none() {
            now_ms = log_time(view)?;
        }
    }
    Ok(responses)
}

/// Whether the command may change the log time or the cluster's level.
fn may_change_context(command: &Command) -> bool {
    match command {
        Command::InitCluster(_)
        | Command::CompleteCluster
        | Command::RewindTime { .. }
        | Command::Node(_) => true,
        Command::Authored(authored) => may_change_context(&authored.command),
        Command::RenewLease { .. }
        | Command::UnlinkBlob { .. }
        | Command::DropBlob { .. }
        | Command::ConfirmCopies(_)
        | Command::Bucket(_)
        | Command::RecountCopies { .. }
        | Command::Principal(_)
        | Command::Image(_)
        | Command::Repository(_)
        | Command::Job(_) => false,
    }
}

fn apply_one<V: ViewMut>(view: &mut V, context: ApplyContext, command: Command) -> StateResult<Response, V> {
    if let Some(refusal) = refuse_unsupported(&command, context.cluster_level) {
        return Ok(refusal);
    }
    match command {
        Command::InitCluster(init) => cluster::init(view, &init),
        Command::CompleteCluster => cluster::complete(view),
        Command::RewindTime { to_ms } => rewind::apply(view, context, to_ms),
        Command::RenewLease { digest } => link::renew_lease(view, context, &digest),
        Command::UnlinkBlob { repository, digest } => link::unlink(view, &repository, &digest),
        Command::DropBlob { digest, generation } => collection::drop_blob(view, context, &digest, generation),
        Command::Node(command) => node::apply(view, context, *command),
        Command::ConfirmCopies(confirm) => copies::confirm(view, &confirm),
        Command::Bucket(command) => bucket::apply(view, context, command),
        Command::RecountCopies { limit } => copies::recount(view, limit),
        Command::Principal(command) => principal::apply(view, context, *command),
        Command::Image(command) => apply_to_images(view, context, *command),
        Command::Repository(command) => settings::apply(view, context, *command),
        Command::Job(command) => job::apply(view, context, *command),
        Command::Authored(authored) => apply_authored(view, context, *authored),
    }
}

fn apply_authored<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    AuthoredCommand { mut author, mut command }: AuthoredCommand,
) -> StateResult<Response, V> {
    author.route = author.route.and_then(|route| image::order::accepted(context, route));
    if let Some(route) = &author.route
        && let Some(refusal) = image::order::leave_out_overtaken(view, context, &mut command, route)?
    {
        return Ok(refusal);
    }
    let snapshot = authored::Snapshot::take(view, context, &command)?;
    let response = apply_one(view, context, command)?;
    snapshot.record_changes(view, context, &author)?;
    Ok(response)
}

fn apply_to_images<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: ImageCommand,
) -> StateResult<Response, V> {
    let arrival = command.arrival();
    let response = change_images(view, context, command)?;
    // Moving a tag stores its manifest once more, which completes nothing.
    if let Some((id, part)) = arrival
        && !matches!(response, Response::ManifestStored { created: false, .. })
    {
        fetched::move_tags(view, context, &id, part, &[])?;
    }
    Ok(response)
}

fn change_images<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: ImageCommand,
) -> StateResult<Response, V> {
    match command {
        ImageCommand::CommitBlob(commit) => {
            let response = link::commit(view, context, &commit)?;
            add_new_to_manifests(view, context, &commit.repository, &commit.digest)?;
            Ok(response)
        }
        ImageCommand::MountBlob(mount) => {
            let response = link::mount(view, context, &mount)?;
            add_new_to_manifests(view, context, &mount.repository, &mount.digest)?;
            Ok(response)
        }
        ImageCommand::LinkBlob { repository, digest } => {
            let response = link::link_existing(view, context, &repository, &digest)?;
            add_to_manifests(view, &repository, &digest)?;
            Ok(response)
        }
        ImageCommand::RecordReplica(result) => image::replica::record_result(view, context, result),
        ImageCommand::RequestScan { repository, digest } => {
            image::scan::request(view, context, &repository, &digest)
        }
        ImageCommand::RecordScan(result) => image::scan::record_result(view, context, result),
        ImageCommand::RecordEvent(event) => event::record_proposed(view, context, event),
        ImageCommand::Put(put) => image::put::push(view, context, put),
        ImageCommand::Import(import) => image::imported::store(view, context, import),
        ImageCommand::Remove(remove) => image::removal::apply(view, context, &remove),
        ImageCommand::Lease { repository, digest, holder, duration_ms } => {
            image::lease::set(view, context, (&repository, &digest), holder, duration_ms)
        }
        ImageCommand::AssignToCache(assign) => image::source::assign_to_cache(view, context, &assign),
        ImageCommand::StoreFetched(store) => fetched::store(view, context, store),
        ImageCommand::DropPendingTag { repository, tag, digest } => {
            fetched::drop_pending_tag(view, &repository, &tag, digest)
        }
        ImageCommand::Activate { repository, digest } => {
            image::storage_class::activate(view, context, &repository, &digest)
        }
        ImageCommand::Protect { repository, digest, until_ms, tag } => {
            image::protection::set(view, context, &repository, (digest.as_ref(), tag.as_ref()), until_ms)
        }
        ImageCommand::ReleaseLink { repository, digest, lease_until_ms } => {
            collection::release_link(view, &repository, &digest, lease_until_ms)
        }
        ImageCommand::DeleteExpiredTrash { repository, digest } => {
            image::trash::remove_expired(view, context, &repository, &digest)
        }
        ImageCommand::DeleteTrash { repository, digest } => {
            image::trash::remove_now(view, &repository, &digest)
        }
        ImageCommand::RecordPulls(pulls) => image::record_pulls(view, context, &pulls),
        ImageCommand::RecordTraffic(traffic) => usage::add_traffic(view, context, traffic),
        ImageCommand::CountSizes { limit } => usage::count_all(view, context, limit),
        ImageCommand::Retired(command) => retired::apply(view, context, command),
    }
}

/// Returns the refusal of a command that a cluster of this level does not support yet.
pub fn refuse_unsupported(command: &Command, level: u32) -> Option<Response> {
    let needed = command.required_level();
    (needed > level.max(format_level::OLDEST)).then_some(Response::NotSupportedYet { needed, level })
}

#[cfg(test)]
mod counting_view;
#[cfg(test)]
mod state_test;
