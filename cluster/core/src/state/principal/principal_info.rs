//! Looks up what each request needs to know about its caller: whether it still exists, and which policies it has.
//!
//! This reads one small record, and for a user also one for each group. The texts of the policies are read separately,
//! and only if a cache does not have this version of them: use [`policies`](super::policy::policies) on the same view.

use proto::identity::AccountId;

use super::super::records::{StateResult, inconsistent};
use super::{account, entity};
use crate::access::policy::Caller;
use crate::key;
use crate::record::{Entity, EntityHead, EntityKind, GroupRecord, RoleRecord, UserRecord};
use crate::view::View;

/// Sources of a caller's policies, and the validity of its tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrincipalInfo {
    /// A user and then its groups, or a role. Empty for root users, services and anonymous callers, which have no
    /// policies of their own.
    pub sources: Vec<PolicySource>,
    /// Tokens are invalid if the state that issued them was older than this log index. For a session, this applies to
    /// all sessions of its role.
    pub tokens_valid_from_index: u64,
    /// Creation time of the user or role; 0 for other callers.
    pub created_ms: u64,
    /// Last sign-in of a user who is linked to a provider.
    pub signed_in_ms: Option<u64>,
}

/// User, group or role that has policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicySource {
    pub entity: Entity,
    /// Index of the log entry that last changed the policies. While it stays the same, so do the policies, even if the
    /// user, group or role was deleted and created again.
    pub version: u64,
    /// Number of policies.
    pub policies: u32,
}

impl PrincipalInfo {
    /// Returns the version of all policies of the caller. While it stays the same, so do the policies: every change
    /// gives one of the sources a higher index than any had before.
    pub fn version(&self) -> u64 {
        self.sources.iter().map(|source| source.version).max().unwrap_or(0)
    }
}

/// Returns the policies and token validity of a caller; `None` if the principal does not exist any more, or is
/// disabled.
pub fn principal_info<V: View>(view: &V, caller: &Caller) -> StateResult<Option<PrincipalInfo>, V> {
    let (mut created_ms, mut signed_in_ms) = (0, None);
    let (sources, tokens_valid_from_index) = match caller {
        Caller::Anonymous | Caller::Service(_) | Caller::TeamRobot { .. } => (Vec::new(), 0),
        Caller::Root(id) => {
            let Some(record) = account::account(view, id)? else { return Ok(None) };
            (Vec::new(), record.tokens_valid_from_index)
        }
        Caller::User(id, name) => {
            let record = entity::find::<UserRecord, V>(view, id, name)?;
            let Some(record) = record.filter(|record| !record.is_disabled) else { return Ok(None) };
            created_ms = record.head.created_ms;
            signed_in_ms = record.person.map(|person| person.signed_in_ms);
            let mut sources = vec![PolicySource::new(id, EntityKind::User, record.head)];
            for group in &record.groups {
                let missing = || inconsistent(key::member(id, group, name), "the group has no record");
                let record = entity::find::<GroupRecord, V>(view, id, group)?.ok_or_else(missing)?;
                sources.push(PolicySource::new(id, EntityKind::Group, record.head));
            }
            (sources, record.tokens_valid_from_index)
        }
        Caller::Session { account: id, role, .. } => {
            let Some(record) = entity::find::<RoleRecord, V>(view, id, role)? else { return Ok(None) };
            created_ms = record.head.created_ms;
            (vec![PolicySource::new(id, EntityKind::Role, record.head)], record.tokens_valid_from_index)
        }
    };
    Ok(Some(PrincipalInfo { sources, tokens_valid_from_index, created_ms, signed_in_ms }))
}

impl PolicySource {
    fn new(account: &AccountId, kind: EntityKind, head: EntityHead) -> Self {
        let entity = Entity { account: account.clone(), kind, name: head.name };
        Self { entity, version: head.changed_index, policies: head.policies }
    }
}
