//! Reads and writes the records of the state.

use crate::key;
use crate::record::{LogTimeRecord, Record, RecordError, RewindRecord};
use crate::view::{View, ViewMut};

/// The state cannot be read, so this node must stop.
#[derive(Debug, thiserror::Error)]
pub enum StateError<E: std::error::Error + 'static> {
    #[error("the metadata store cannot be read")]
    View(#[source] E),
    /// A stored value cannot be decoded.
    #[error("the metadata value of key {} is damaged", .key.escape_ascii())]
    Damaged {
        key: Vec<u8>,
        #[source]
        source: RecordError,
    },
    /// Two stored values contradict each other.
    #[error("the metadata is inconsistent at key {}: {problem}", .key.escape_ascii())]
    Inconsistent {
        /// Key at which the contradiction was found.
        key: Vec<u8>,
        problem: &'static str,
    },
}

/// Result of a function that reads the state through a view `V`. It is an error only if the state could not be read.
pub type StateResult<T, V> = Result<T, StateError<<V as View>::Error>>;

/// Log time of the command that is being applied, with the index and the level of its log entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct ApplyContext {
    pub(super) now_ms: u64,
    pub(super) index: u64,
    /// Decides between old and new effects of a command, see `Command::entry_level`. The cluster's level cannot decide
    /// this: it may have risen after the leader wrote the entry, and an older release would apply that entry with the
    /// old effects.
    pub(super) entry_level: u32,
    /// Level of the cluster before the command. It is read once and reused, because that needs all node records.
    pub(super) cluster_level: u32,
    /// The command is a part of another one, which has checked the quotas on images and bytes.
    pub(super) has_room: bool,
}

#[cfg(test)]
impl ApplyContext {
    /// Returns the context of an entry with all effects of this release.
    pub(super) const fn for_test(now_ms: u64, index: u64) -> Self {
        use crate::format_level::NEXT;
        Self { now_ms, index, entry_level: NEXT, cluster_level: NEXT, has_room: false }
    }
}

/// Returns the largest time that any batch has carried, in milliseconds since 1970; 0 before the first batch.
pub fn log_time<V: View>(view: &V) -> StateResult<u64, V> {
    Ok(read::<LogTimeRecord, V>(view, key::LOG_TIME)?.map_or(0, |record| record.time_ms))
}

/// Returns when the log time was last set back, if ever.
pub fn last_rewind<V: View>(view: &V) -> StateResult<Option<RewindRecord>, V> {
    read(view, key::REWIND)
}

/// Returns the record at `key`, if it exists.
pub(super) fn read<R: Record, V: View>(view: &V, key: &[u8]) -> StateResult<Option<R>, V> {
    let value = view.get(key).map_err(StateError::View)?;
    value.map(|value| decode(key, &value)).transpose()
}

pub(super) fn decode<R: Record, E: std::error::Error>(key: &[u8], value: &[u8]) -> Result<R, StateError<E>> {
    R::decode(value).map_err(|source| StateError::Damaged { key: key.to_vec(), source })
}

pub(super) fn write<R: Record>(view: &mut impl ViewMut, key: Vec<u8>, record: &R) {
    view.put(key, record.encode());
}

pub(super) fn inconsistent<E: std::error::Error>(key: Vec<u8>, problem: &'static str) -> StateError<E> {
    StateError::Inconsistent { key, problem }
}
