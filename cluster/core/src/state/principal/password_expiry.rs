//! The password of a user who is linked to a provider ends as her robot tokens do. Earlier releases let it work for ever,
//! so its time counts from the update at the earliest.

use proto::arn::EntityName;
use proto::identity::AccountId;

use super::super::page::{Row, filtered_page, has_at_least};
use super::super::records::{ApplyContext, StateResult, read, write};
use super::user::CREDENTIALS_LAST_MS;
use crate::key;
use crate::record::{PasswordExpiryRecord, UserRecord};
use crate::view::{View, ViewMut};

pub(super) fn begin<V: ViewMut>(view: &mut V, context: ApplyContext) -> StateResult<(), V> {
    if !has_begun(view)? {
        write(view, key::PASSWORD_EXPIRY.to_vec(), &PasswordExpiryRecord { since_ms: context.now_ms });
    }
    Ok(())
}

pub fn has_begun<V: View>(view: &V) -> StateResult<bool, V> {
    Ok(read::<PasswordExpiryRecord, V>(view, key::PASSWORD_EXPIRY)?.is_some())
}

pub fn has_linked_users<V: View>(view: &V) -> StateResult<bool, V> {
    has_at_least(view, key::PEOPLE, 1)
}

/// Returns the time after which the password of a user with this last sign-in stops. `None`: some nodes still run an
/// older release.
pub fn end_ms<V: View>(view: &V, signed_in_ms: u64) -> StateResult<Option<u64>, V> {
    let expiry: Option<PasswordExpiryRecord> = read(view, key::PASSWORD_EXPIRY)?;
    Ok(expiry.map(|expiry| expiry.since_ms.max(signed_in_ms).saturating_add(CREDENTIALS_LAST_MS)))
}

/// Enabled user with both a password and a link to a provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkedPassword {
    pub account: AccountId,
    pub user: EntityName,
    pub signed_in_ms: u64,
    pub end_ms: u64,
}

/// Returns all passwords that expire. Reads every user.
pub fn linked_passwords<V: View>(view: &V) -> StateResult<Vec<LinkedPassword>, V> {
    let Some(earliest_end_ms) = end_ms(view, 0)? else { return Ok(Vec::new()) };
    let select = |row: Row<'_>| {
        let (account, user): (_, UserRecord) = (row.check(key::parse_account(row.key))?, row.record()?);
        let person = user.person.filter(|_| user.password_hash.is_some() && !user.is_disabled);
        Ok(person.map(|person| LinkedPassword {
            account,
            user: user.head.name,
            signed_in_ms: person.signed_in_ms,
            end_ms: earliest_end_ms.max(person.signed_in_ms.saturating_add(CREDENTIALS_LAST_MS)),
        }))
    };
    Ok(filtered_page(view, key::USERS, None::<&[u8]>, usize::MAX, select)?.items)
}
