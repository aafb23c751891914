//! Roles, which other principals can assume for a limited time.

use proto::arn::EntityName;
use proto::identity::AccountId;

use super::super::page::Page;
use super::super::records::{ApplyContext, StateResult};
use super::check::{CommandResult, check_limit, tokens_valid_from};
use super::entity;
use crate::command::principal::{CreateRole, Deletion, UpdateRole};
use crate::command::{Limit, MIN_SESSION_SECONDS, PrincipalRefusal};
use crate::record::{Entity, EntityHead, RoleRecord};
use crate::view::{View, ViewMut};

pub(super) fn create<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    create: CreateRole,
) -> CommandResult<(), V> {
    let CreateRole { account, name, trust_policy, max_session_seconds } = create;
    check_limit(trust_policy.len(), Limit::TrustPolicyBytes)?;
    check_session_length(max_session_seconds)?;
    let record = RoleRecord {
        head: EntityHead::new(name, context.now_ms, context.index),
        trust_policy,
        max_session_seconds,
        // Sessions of a deleted role with the same name are invalid.
        tokens_valid_from_index: context.index,
    };
    entity::create(view, context, &account, &record, |existing| {
        (&existing.trust_policy, existing.max_session_seconds) == (&record.trust_policy, max_session_seconds)
    })
}

fn check_session_length(seconds: u32) -> Result<(), PrincipalRefusal> {
    let fits = (MIN_SESSION_SECONDS..=Limit::SessionSeconds.max_value()).contains(&seconds);
    if fits { Ok(()) } else { Err(PrincipalRefusal::LimitExceeded(Limit::SessionSeconds)) }
}

pub(super) fn update<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    update: UpdateRole,
) -> CommandResult<(), V> {
    let mut record: RoleRecord = entity::existing(view, &update.account, &update.name)?;
    if let Some(seconds) = update.max_session_seconds {
        check_session_length(seconds)?;
        record.max_session_seconds = seconds;
    }
    if let Some(trust_policy) = update.trust_policy {
        check_limit(trust_policy.len(), Limit::TrustPolicyBytes)?;
        if record.trust_policy != trust_policy {
            record.trust_policy = trust_policy;
            record.head.changed_index = context.index;
        }
    }
    record.tokens_valid_from_index =
        tokens_valid_from(record.tokens_valid_from_index, update.tokens, context);
    entity::put(view, &update.account, &record);
    Ok(())
}

pub(super) fn delete<V: ViewMut>(view: &mut V, entity: &Entity, deletion: Deletion) -> CommandResult<(), V> {
    let record: RoleRecord = entity::existing(view, &entity.account, &entity.name)?;
    entity::check_no_policies(&record.head, deletion)?;
    entity::remove::<RoleRecord, V>(view, entity)
}

/// Returns the role with exactly this path and name.
pub fn role<V: View>(view: &V, account: &AccountId, name: &EntityName) -> StateResult<Option<RoleRecord>, V> {
    entity::find(view, account, name)
}

/// Returns the role with this name, whatever its path and case.
pub fn role_by_name<V: View>(
    view: &V,
    account: &AccountId,
    name: &str,
) -> StateResult<Option<RoleRecord>, V> {
    entity::by_name(view, account, name)
}

/// Returns the next roles of an account, see [`super::user::users`].
pub fn roles<V: View>(
    view: &V,
    account: &AccountId,
    after: Option<&str>,
    limit: usize,
) -> StateResult<Page<RoleRecord>, V> {
    entity::list(view, account, after, limit)
}
