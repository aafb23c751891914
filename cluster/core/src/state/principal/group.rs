//! Groups and their members.
//!
//! A user's record lists its groups. In addition, each group has a row for each member, so that members can be listed.

use proto::arn::EntityName;
use proto::identity::AccountId;

use super::super::page::{Page, has_at_least, page};
use super::super::records::{ApplyContext, StateResult, inconsistent};
use super::check::{CommandResult, check_capacity_at};
use super::{entity, user};
use crate::command::principal::{Deletion, Membership, SetMembership};
use crate::command::{Limit, PrincipalRefusal, ResourceKind};
use crate::key;
use crate::record::{Entity, EntityHead, GroupRecord, UserRecord};
use crate::view::{View, ViewMut};

pub(super) fn create<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    account: &AccountId,
    name: EntityName,
) -> CommandResult<(), V> {
    let record = GroupRecord { head: EntityHead::new(name, context.now_ms, context.index) };
    entity::create(view, context, account, &record, |_| true)
}

pub(super) fn set_membership<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    set: SetMembership,
) -> CommandResult<(), V> {
    let SetMembership { account, user, group, membership } = set;
    let mut record: UserRecord = entity::existing(view, &account, &user)?;
    entity::existing::<GroupRecord, V>(view, &account, &group)?;
    let row = key::member(&account, &group, &user);
    match (record.groups.binary_search(&group), membership) {
        (Ok(_), Membership::Member) | (Err(_), Membership::None) => return Ok(()),
        (Err(index), Membership::Member) => {
            check_capacity_at(record.groups.len(), Limit::GroupsOfUser, context)?;
            record.groups.insert(index, group);
            view.put(row, Vec::new());
        }
        (Ok(index), Membership::None) => {
            record.groups.remove(index);
            view.delete(row);
        }
    }
    record.head.changed_index = context.index;
    entity::put(view, &account, &record);
    Ok(())
}

/// Deletes a group. One with members is never deleted, not even by force, because it can have too many for one log
/// entry.
pub(super) fn delete<V: ViewMut>(view: &mut V, entity: &Entity, deletion: Deletion) -> CommandResult<(), V> {
    let Entity { account, name, .. } = entity;
    let record: GroupRecord = entity::existing(view, account, name)?;
    if has_at_least(view, &key::members(account, name), 1)? {
        return Err(PrincipalRefusal::InUse(ResourceKind::User).into());
    }
    entity::check_no_policies(&record.head, deletion)?;
    entity::remove::<GroupRecord, V>(view, entity)
}

/// Returns the group with exactly this path and name.
pub fn group<V: View>(
    view: &V,
    account: &AccountId,
    name: &EntityName,
) -> StateResult<Option<GroupRecord>, V> {
    entity::find(view, account, name)
}

/// Returns the next groups of an account, see [`user::users`].
pub fn groups<V: View>(
    view: &V,
    account: &AccountId,
    after: Option<&str>,
    limit: usize,
) -> StateResult<Page<GroupRecord>, V> {
    entity::list(view, account, after, limit)
}

/// Returns the next members of a group, see [`user::users`]. Empty if the group does not exist.
pub fn members<V: View>(
    view: &V,
    account: &AccountId,
    group: &EntityName,
    after: Option<&str>,
    limit: usize,
) -> StateResult<Page<UserRecord>, V> {
    let prefix = key::members(account, group);
    let names = page(view, &prefix, after.map(str::to_ascii_lowercase), limit, |row| row.parse())?;
    names.try_map(|name: String| {
        let record = user::user_by_name(view, account, &name)?;
        record.ok_or_else(|| inconsistent([&prefix, name.as_bytes()].concat(), "the user has no record"))
    })
}
