//! Access keys, which can be found by id and by owner.

use proto::credential::AccessKeyId;

use super::super::page::{Page, all_rows, page};
use super::super::records::{ApplyContext, StateResult, inconsistent, read, write};
use super::check::{CommandResult, check_capacity, check_limit};
use super::entity::check_owner;
use crate::command::principal::CreateAccessKey;
use crate::command::{Limit, PrincipalRefusal, ResourceKind};
use crate::key;
use crate::record::{AccessKeyRecord, EncryptedSecret, KeyState, Owner};
use crate::view::{View, ViewMut};

pub(super) fn create<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    create: CreateAccessKey,
) -> CommandResult<(), V> {
    let CreateAccessKey { id, owner, secret } = create;
    check_limit(secret.bytes.len(), Limit::Text)?;
    check_owner(view, &owner)?;
    if let Some(record) = access_key(view, &id)? {
        let is_same = (&record.owner, &record.secret) == (&owner, &secret);
        return if is_same { Ok(()) } else { Err(PrincipalRefusal::Exists(ResourceKind::AccessKey).into()) };
    }
    check_capacity(ids_of_owner(view, &owner)?.len(), Limit::AccessKeys)?;
    view.put(key::access_key_of_owner(&owner, &id), Vec::new());
    let record = AccessKeyRecord { owner, secret, state: KeyState::Active, created_ms: context.now_ms };
    write(view, key::access_key(&id), &record);
    Ok(())
}

fn existing<V: View>(view: &V, id: &AccessKeyId) -> CommandResult<AccessKeyRecord, V> {
    Ok(access_key(view, id)?.ok_or(PrincipalRefusal::NotFound(ResourceKind::AccessKey))?)
}

pub(super) fn set_state<V: ViewMut>(view: &mut V, id: &AccessKeyId, state: KeyState) -> CommandResult<(), V> {
    let record = existing(view, id)?;
    write(view, key::access_key(id), &AccessKeyRecord { state, ..record });
    Ok(())
}

/// Replaces the secret by the same one, encrypted with another key.
pub(super) fn reencrypt<V: ViewMut>(
    view: &mut V,
    id: &AccessKeyId,
    previous_key_number: u32,
    secret: EncryptedSecret,
) -> CommandResult<(), V> {
    check_limit(secret.bytes.len(), Limit::Text)?;
    let record = existing(view, id)?;
    if record.secret == secret {
        return Ok(());
    }
    if record.secret.key_number != previous_key_number {
        return Err(PrincipalRefusal::Changed.into());
    }
    write(view, key::access_key(id), &AccessKeyRecord { secret, ..record });
    Ok(())
}

pub(super) fn delete<V: ViewMut>(view: &mut V, id: &AccessKeyId) -> CommandResult<(), V> {
    let record = existing(view, id)?;
    remove(view, &record.owner, id);
    Ok(())
}

/// Deletes an access key. The caller has made all checks.
pub(super) fn remove(view: &mut impl ViewMut, owner: &Owner, id: &AccessKeyId) {
    view.delete(key::access_key(id));
    view.delete(key::access_key_of_owner(owner, id));
}

/// Returns the ids of the owner's access keys, at most [`Limit::AccessKeys`].
pub(super) fn ids_of_owner<V: View>(view: &V, owner: &Owner) -> StateResult<Vec<AccessKeyId>, V> {
    all_rows(view, &key::access_keys_of_owner(owner), |row| row.parse())
}

/// Returns an access key, active or not.
pub fn access_key<V: View>(view: &V, id: &AccessKeyId) -> StateResult<Option<AccessKeyRecord>, V> {
    read(view, &key::access_key(id))
}

/// Returns all access keys of a user or root user, ordered by id: at most [`Limit::AccessKeys`].
pub fn access_keys<V: View>(view: &V, owner: &Owner) -> StateResult<Vec<(AccessKeyId, AccessKeyRecord)>, V> {
    let with_record = |id: AccessKeyId| -> StateResult<_, V> {
        let record = access_key(view, &id)?;
        let record =
            record.ok_or_else(|| inconsistent(key::access_key(&id), "the access key has no record"))?;
        Ok((id, record))
    };
    ids_of_owner(view, owner)?.into_iter().map(with_record).collect()
}

/// Returns the next access keys of the cluster after `after`, ordered by id.
pub fn list_all<V: View>(
    view: &V,
    after: Option<&AccessKeyId>,
    limit: usize,
) -> StateResult<Page<(AccessKeyId, AccessKeyRecord)>, V> {
    page(view, key::ACCESS_KEYS, after.map(AccessKeyId::as_str), limit, |row| {
        Ok((row.parse()?, row.record()?))
    })
}
