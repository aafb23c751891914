//! Position of a state in the log. It is stored together with the state, so that one write changes both.

use std::path::Path;

use cluster_core::view::View;

use super::encoding::Storable;
use super::engine::{Engine, Reader};
use super::error::StorageError;
use super::raft_types::{LogId, StoredMembership};

/// Key of the id of the last applied entry. It cannot collide with keys of `cluster_core::key`, which begin with a
/// letter.
pub(super) const APPLIED: &[u8] = b"\0applied";
/// Key of the members of the Raft group.
pub(super) const MEMBERSHIP: &[u8] = b"\0membership";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// Raft term of the last applied entry.
    pub term: u64,
    /// Index of the last applied entry; 0 before the first.
    pub index: u64,
}

impl From<Option<LogId>> for Position {
    fn from(applied: Option<LogId>) -> Self {
        applied.map_or(Self::default(), |log_id| Self { term: log_id.leader_id.term, index: log_id.index })
    }
}

pub fn position(reader: &Reader) -> Result<Position, StorageError> {
    Ok(read_position(reader)?.0.into())
}

/// Id of the last applied entry, and the members.
pub(super) type AppliedPosition = (Option<LogId>, StoredMembership);

pub(super) fn read_position(reader: &Reader) -> Result<AppliedPosition, StorageError> {
    position_in(reader, reader.path())
}

/// `path` appears in the error.
pub(super) fn position_in(
    view: &impl View<Error = StorageError>,
    path: &Path,
) -> Result<AppliedPosition, StorageError> {
    let membership = view.get(MEMBERSHIP)?.map(|value| StoredMembership::decode(path, MEMBERSHIP, &value));
    Ok((applied_in(view, path)?, membership.transpose()?.unwrap_or_default()))
}

fn applied_in(view: &impl View<Error = StorageError>, path: &Path) -> Result<Option<LogId>, StorageError> {
    view.get(APPLIED)?.map(|value| LogId::decode(path, APPLIED, &value)).transpose()
}

/// Index of the last entry that the state in `engine` has. Called for each request, so it skips decoding the members.
pub(super) fn applied_index(engine: &Engine) -> Option<u64> {
    let applied = applied_in(&engine.reader().ok()?, &engine.path).ok()?;
    applied.map(|log_id| log_id.index)
}
