//! Operations that users, groups and roles have in common. Each of them has policies, and a name that is unique for its
//! kind in an account.

use proto::arn::EntityName;
use proto::identity::AccountId;

use super::super::page::{Page, delete_rows, page};
use super::super::records::{ApplyContext, StateResult, read, write};
use super::account;
use super::check::{CommandResult, check_capacity_at};
use crate::command::principal::Deletion;
use crate::command::{Limit, PrincipalRefusal, ResourceKind};
use crate::key;
use crate::record::{Entity, EntityHead, EntityKind, GroupRecord, Owner, Record, RoleRecord, UserRecord};
use crate::view::{View, ViewMut};

/// Record of a user, group or role.
pub(super) trait EntityRecord: Record {
    const KIND: EntityKind;
    const RESOURCE_KIND: ResourceKind;
    /// Limit of their number in an account.
    const LIMIT: Limit;

    fn head(&self) -> &EntityHead;
    fn head_mut(&mut self) -> &mut EntityHead;
}

macro_rules! entity_record {
    ($record:ty, $kind:ident, $limit:ident) => {
        impl EntityRecord for $record {
            const KIND: EntityKind = EntityKind::$kind;
            const RESOURCE_KIND: ResourceKind = ResourceKind::$kind;
            const LIMIT: Limit = Limit::$limit;

            fn head(&self) -> &EntityHead {
                &self.head
            }

            fn head_mut(&mut self) -> &mut EntityHead {
                &mut self.head
            }
        }
    };
}

entity_record!(UserRecord, User, Users);
entity_record!(GroupRecord, Group, Groups);
entity_record!(RoleRecord, Role, Roles);

/// Creates a user, group or role. Succeeds without a change if one of the same name exists for which `is_same` is true.
pub(super) fn create<R: EntityRecord, V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &AccountId,
    record: &R,
    is_same: impl FnOnce(&R) -> bool,
) -> CommandResult<(), V> {
    let mut account = account::existing(view, id)?;
    let name = &record.head().name;
    if let Some(existing) = by_name::<R, V>(view, id, &name.unique_name())? {
        let is_same = existing.head().name == *name && is_same(&existing);
        return if is_same { Ok(()) } else { Err(PrincipalRefusal::Exists(R::RESOURCE_KIND).into()) };
    }
    let count = account::entity_count(&mut account, R::KIND);
    check_capacity_at(*count as usize, R::LIMIT, context)?;
    *count += 1;
    write(view, key::account(id), &account);
    put(view, id, record);
    Ok(())
}

pub(super) fn put<R: EntityRecord>(view: &mut impl ViewMut, id: &AccountId, record: &R) {
    write(view, key::entity(id, R::KIND, &record.head().name.unique_name()), record);
}

/// Returns an error if policies are left, unless the deletion is forced.
pub(super) fn check_no_policies(head: &EntityHead, deletion: Deletion) -> Result<(), PrincipalRefusal> {
    let may_delete = head.policies == 0 || deletion == Deletion::Forced;
    if may_delete { Ok(()) } else { Err(PrincipalRefusal::InUse(ResourceKind::Policy)) }
}

/// Deletes a user, group or role with its policies. The caller has made all checks.
pub(super) fn remove<R: EntityRecord, V: ViewMut>(view: &mut V, entity: &Entity) -> CommandResult<(), V> {
    let mut account = account::existing(view, &entity.account)?;
    delete_rows(view, &key::policies(entity))?;
    let count = account::entity_count(&mut account, R::KIND);
    *count = count.saturating_sub(1);
    write(view, key::account(&entity.account), &account);
    view.delete(key::entity(&entity.account, R::KIND, &entity.name.unique_name()));
    Ok(())
}

pub(super) fn existing<R: EntityRecord, V: View>(
    view: &V,
    id: &AccountId,
    name: &EntityName,
) -> CommandResult<R, V> {
    Ok(find(view, id, name)?.ok_or(PrincipalRefusal::NotFound(R::RESOURCE_KIND))?)
}

/// Returns the record with exactly this path and name.
pub(super) fn find<R: EntityRecord, V: View>(
    view: &V,
    id: &AccountId,
    name: &EntityName,
) -> StateResult<Option<R>, V> {
    Ok(by_name(view, id, &name.unique_name())?.filter(|record: &R| record.head().name == *name))
}

/// Returns the record with this name, whatever its path and case.
pub(super) fn by_name<R: EntityRecord, V: View>(
    view: &V,
    id: &AccountId,
    name: &str,
) -> StateResult<Option<R>, V> {
    read(view, &key::entity(id, R::KIND, &name.to_ascii_lowercase()))
}

/// Returns the next records after the name `after`. Names are compared without paths and in lower case.
pub(super) fn list<R: EntityRecord, V: View>(
    view: &V,
    id: &AccountId,
    after: Option<&str>,
    limit: usize,
) -> StateResult<Page<R>, V> {
    page(view, &key::entities(id, R::KIND), after.map(str::to_ascii_lowercase), limit, |row| row.record())
}

/// Returns an error if the owner does not exist.
pub(super) fn check_owner<V: View>(view: &V, owner: &Owner) -> CommandResult<(), V> {
    account::existing(view, owner.account())?;
    if let Some(name) = owner.user()
        && find::<UserRecord, V>(view, owner.account(), name)?.is_none()
    {
        return Err(PrincipalRefusal::NotFound(ResourceKind::User).into());
    }
    Ok(())
}
