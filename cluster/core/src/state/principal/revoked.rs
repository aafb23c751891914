//! Revoked authorization tokens. Their records are deleted once the tokens have expired.

use super::super::page::first_page;
use super::super::records::{ApplyContext, StateResult, read, write};
use super::check::{CommandResult, check_capacity};
use crate::command::Limit;
use crate::key;
use crate::record::{RevokedCountRecord, RevokedRecord};
use crate::view::{View, ViewMut};

/// Maximum number of expired records that one revocation deletes. It adds only one, so expired records do not pile up.
const EXPIRY_BATCH_SIZE: usize = 64;

pub(super) fn revoke<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &[u8; 16],
    until_ms: u64,
) -> CommandResult<(), V> {
    let before: Option<RevokedRecord> = read(view, &key::revoked(id))?;
    let until_ms = before.as_ref().map_or(until_ms, |before| until_ms.max(before.until_ms));
    let mut count = read::<RevokedCountRecord, V>(view, key::REVOKED_COUNT)?.unwrap_or_default().count;
    let mut expired = expired(view, context)?;
    expired.retain(|(_, expired_id)| expired_id != id);
    if before.is_none() {
        check_capacity((count as usize).saturating_sub(expired.len()), Limit::RevokedTokens)?;
        count = count.saturating_add(1);
    }
    for (until_ms, id) in expired {
        view.delete(key::revoked(&id));
        view.delete(key::revoked_until(until_ms, &id));
        count = count.saturating_sub(1);
    }
    if let Some(before) = before {
        view.delete(key::revoked_until(before.until_ms, id));
    }
    write(view, key::revoked(id), &RevokedRecord { until_ms });
    view.put(key::revoked_until(until_ms, id), Vec::new());
    write(view, key::REVOKED_COUNT.to_vec(), &RevokedCountRecord { count });
    Ok(())
}

/// Returns some expired tokens, with their expiry times.
fn expired<V: View>(view: &V, context: ApplyContext) -> StateResult<Vec<(u64, [u8; 16])>, V> {
    let oldest = first_page(view, key::REVOKED_UNTIL, EXPIRY_BATCH_SIZE, |row| {
        let (until_ms, id) = row.check(row.id.split_first_chunk())?;
        Ok((u64::from_be_bytes(*until_ms), row.check(id.try_into().ok())?))
    })?;
    Ok(oldest.items.into_iter().filter(|(until_ms, _)| *until_ms < context.now_ms).collect())
}

/// Returns whether an authorization token was revoked. May be false for a token that has expired.
pub fn is_revoked<V: View>(view: &V, id: &[u8; 16]) -> StateResult<bool, V> {
    Ok(read::<RevokedRecord, V>(view, &key::revoked(id))?.is_some())
}
