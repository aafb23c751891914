//! Results and checks that all commands about principals share.

use super::super::records::{ApplyContext, StateError};
use crate::command::principal::TokenChange;
use crate::command::{Limit, PrincipalRefusal};
use crate::view::View;

/// Why a command was not applied.
#[derive(Debug)]
pub(super) enum CommandError<E: std::error::Error + 'static> {
    Refused(PrincipalRefusal),
    State(StateError<E>),
}

impl<E: std::error::Error + 'static> From<StateError<E>> for CommandError<E> {
    fn from(error: StateError<E>) -> Self {
        Self::State(error)
    }
}

impl<E: std::error::Error + 'static> From<PrincipalRefusal> for CommandError<E> {
    fn from(refusal: PrincipalRefusal) -> Self {
        Self::Refused(refusal)
    }
}

/// Result of a part of a command. A command is refused only before its first change.
pub(super) type CommandResult<T, V> = Result<T, CommandError<<V as View>::Error>>;

/// Returns an error if `amount` exceeds the limit.
pub(super) fn check_limit(amount: usize, limit: Limit) -> Result<(), PrincipalRefusal> {
    let fits = u32::try_from(amount).is_ok_and(|amount| amount <= limit.max_value());
    if fits { Ok(()) } else { Err(PrincipalRefusal::LimitExceeded(limit)) }
}

/// Returns an error if one more than `present` would exceed the limit.
pub(super) fn check_capacity(present: usize, limit: Limit) -> Result<(), PrincipalRefusal> {
    check_limit(present.saturating_add(1), limit)
}

/// Like [`check_capacity`], for a limit that depends on the level of the log entry.
pub(super) fn check_capacity_at(
    present: usize,
    limit: Limit,
    context: ApplyContext,
) -> Result<(), PrincipalRefusal> {
    let fits = present < limit.max_value_at(context.entry_level) as usize;
    if fits { Ok(()) } else { Err(PrincipalRefusal::LimitExceeded(limit)) }
}

/// Returns the value of `tokens_valid_from_index` after a command.
pub(super) fn tokens_valid_from(recorded_index: u64, tokens: TokenChange, context: ApplyContext) -> u64 {
    match tokens {
        TokenChange::Keep => recorded_index,
        TokenChange::Invalidate => context.index,
    }
}
