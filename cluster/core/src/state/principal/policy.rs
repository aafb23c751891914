//! Policies of users, groups and roles.

use proto::credential::PolicyName;
use proto::identity::AccountId;

use super::super::page::all_rows;
use super::super::records::{ApplyContext, StateResult, read, write};
use super::check::{CommandResult, check_capacity, check_limit};
use super::entity::{self, EntityRecord};
use crate::command::{Limit, PrincipalRefusal, ResourceKind};
use crate::key;
use crate::record::{Entity, EntityHead, EntityKind, GroupRecord, PolicyRecord, RoleRecord, UserRecord};
use crate::view::{View, ViewMut};

pub(super) fn put<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    entity: &Entity,
    name: &PolicyName,
    text: String,
) -> CommandResult<(), V> {
    let before = policy(view, entity, name)?;
    let change = |head: &mut EntityHead| {
        if before.as_ref() == Some(&text) {
            return Ok(false);
        }
        let old_bytes = before.as_ref().map_or(0, String::len);
        if before.is_none() {
            check_capacity(head.policies as usize, Limit::Policies)?;
            head.policies += 1;
        }
        let bytes = (head.policy_bytes as usize).saturating_sub(old_bytes).saturating_add(text.len());
        check_limit(bytes, Limit::PolicyBytes)?;
        head.policy_bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        head.changed_index = context.index;
        Ok(true)
    };
    if change_head(view, entity, change)? {
        write(view, key::policy(entity, name), &PolicyRecord { text });
    }
    Ok(())
}

pub(super) fn delete<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    entity: &Entity,
    name: &PolicyName,
) -> CommandResult<(), V> {
    let before = policy(view, entity, name)?;
    change_head(view, entity, |head| {
        let bytes = before.as_ref().ok_or(PrincipalRefusal::NotFound(ResourceKind::Policy))?.len();
        head.policies = head.policies.saturating_sub(1);
        head.policy_bytes = head.policy_bytes.saturating_sub(u32::try_from(bytes).unwrap_or(u32::MAX));
        head.changed_index = context.index;
        Ok(true)
    })?;
    view.delete(key::policy(entity, name));
    Ok(())
}

/// Replaces the text `before` by `after`. `None` stands for no policy. Repeating the command succeeds.
pub(super) fn replace<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    entity: &Entity,
    name: &PolicyName,
    (before, after): (Option<String>, Option<String>),
) -> CommandResult<(), V> {
    let found = policy(view, entity, name)?;
    if found != before && found != after {
        return Err(PrincipalRefusal::Changed.into());
    }
    match after {
        Some(text) => put(view, context, entity, name, text),
        None if found.is_none() => Ok(()),
        None => delete(view, context, entity, name),
    }
}

/// Applies `change` to the common fields of a user, group or role. Writes the record if `change` returns true.
fn change_head<V: ViewMut>(
    view: &mut V,
    entity: &Entity,
    change: impl FnOnce(&mut EntityHead) -> Result<bool, PrincipalRefusal>,
) -> CommandResult<bool, V> {
    match entity.kind {
        EntityKind::User => change_head_of::<UserRecord, V>(view, entity, change),
        EntityKind::Group => change_head_of::<GroupRecord, V>(view, entity, change),
        EntityKind::Role => change_head_of::<RoleRecord, V>(view, entity, change),
    }
}

fn change_head_of<R: EntityRecord, V: ViewMut>(
    view: &mut V,
    entity: &Entity,
    change: impl FnOnce(&mut EntityHead) -> Result<bool, PrincipalRefusal>,
) -> CommandResult<bool, V> {
    let mut record: R = entity::existing(view, &entity.account, &entity.name)?;
    let is_changed = change(record.head_mut())?;
    if is_changed {
        entity::put(view, &entity.account, &record);
    }
    Ok(is_changed)
}

/// Returns the text of a policy. Like [`policies`], it does not check the path of the entity.
pub fn policy<V: View>(view: &V, entity: &Entity, name: &PolicyName) -> StateResult<Option<String>, V> {
    Ok(read(view, &key::policy(entity, name))?.map(|record: PolicyRecord| record.text))
}

/// Returns all policies of a user, group or role, ordered by name: at most [`Limit::Policies`].
pub fn policies<V: View>(view: &V, entity: &Entity) -> StateResult<Vec<(PolicyName, String)>, V> {
    all_rows(view, &key::policies(entity), |row| Ok((row.parse()?, row.record::<PolicyRecord, _>()?.text)))
}

/// Returns the users, groups and roles of an account that have a policy of this name, each with the policy's text.
pub fn policies_named<V: View>(
    view: &V,
    account: &AccountId,
    name: &str,
) -> StateResult<Vec<(Entity, String)>, V> {
    let mut found = Vec::new();
    for kind in [EntityKind::User, EntityKind::Group, EntityKind::Role] {
        let rows = all_rows(view, &key::policies_of_kind(account, kind), |row| {
            let (owner, policy) =
                row.check(std::str::from_utf8(row.id).ok().and_then(|id| id.split_once('\0')))?;
            if policy != name {
                return Ok(None);
            }
            Ok(Some((owner.to_owned(), row.record::<PolicyRecord, _>()?.text)))
        })?;
        for (owner, text) in rows.into_iter().flatten() {
            let head = match kind {
                EntityKind::User => {
                    entity::by_name::<UserRecord, V>(view, account, &owner)?.map(|user| user.head)
                }
                EntityKind::Group => {
                    entity::by_name::<GroupRecord, V>(view, account, &owner)?.map(|group| group.head)
                }
                EntityKind::Role => {
                    entity::by_name::<RoleRecord, V>(view, account, &owner)?.map(|role| role.head)
                }
            };
            found.extend(head.map(|head| (Entity { account: account.clone(), kind, name: head.name }, text)));
        }
    }
    Ok(found)
}
