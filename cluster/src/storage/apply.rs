//! Applies a log entry to the state.

use std::io;

use cluster_core::command::{Batch, Response};
use cluster_core::view::{StagedView, View, ViewMut};
use cluster_core::{state, state_check};
use openraft::EntryPayload;

use super::apply_notifier::Effects;
use super::encoding::Storable;
use super::error::StorageError;
use super::position::{APPLIED, MEMBERSHIP};
use super::raft_types::StoredMembership;
use super::release::ReleaseSupport;
use super::type_config::Entry;

#[derive(Debug, Default)]
pub(super) struct AppliedEntry {
    /// Response to each command.
    pub(super) responses: Vec<Response>,
    pub(super) effects: Effects,
    /// Whether nodes compare their states after this entry.
    pub(super) is_checkpoint: bool,
}

pub(super) fn apply_entry(
    staged: &mut StagedView<impl View<Error = StorageError>>,
    release: &ReleaseSupport,
    entry: Entry,
) -> io::Result<AppliedEntry> {
    let log_id = entry.log_id;
    let mut applied = AppliedEntry::default();
    match entry.payload {
        EntryPayload::Blank => {}
        EntryPayload::Membership(membership) => {
            staged.put(MEMBERSHIP.to_vec(), StoredMembership::new(Some(log_id), membership).encode());
        }
        EntryPayload::Normal(encoded) => {
            let (level, batch) = Batch::decode_entry(release.levels, &encoded.0)
                .inspect_err(|error| release.record_unsupported(log_id.index, error))
                .map_err(io::Error::other)?;
            let is_checkpoint = state_check::is_checkpoint(staged, &batch).map_err(io::Error::other)?;
            let possible_effects = Effects::possible(&batch);
            let responses =
                state::apply_entry(staged, log_id.index, level, batch).map_err(io::Error::other)?;
            let effects = possible_effects.confirmed(&responses);
            applied = AppliedEntry { responses, effects, is_checkpoint };
        }
    }
    staged.put(APPLIED.to_vec(), log_id.encode());
    Ok(applied)
}
