//! Lets a user with the grant `admin` on some repositories manage their members, robots and retention.

use cluster_core::access::Resource;
use cluster_core::state::delegation;
use node_core::auth::DenialCause;
use node_core::auth::actor::{AccessError, Actor, PolicyAction};
use proto::grant::{Grant, GrantPattern, Right};
use proto::identity::{AccountId, RegistryId};

use crate::{Control, Result};

/// The repositories that a caller administers in one account.
pub struct Delegation<'a> {
    control: &'a Control,
    actor: &'a Actor,
    account: AccountId,
    patterns: Vec<GrantPattern>,
}

impl<'a> Delegation<'a> {
    pub fn of(control: &'a Control, actor: &'a Actor, account: &AccountId) -> Result<Self> {
        let mut patterns = delegation::administered(&control.metadata.read_local()?, actor.caller())?;
        patterns.retain(|_| actor.caller().account() == Some(account));
        Ok(Self { control, actor, account: account.clone(), patterns })
    }

    pub fn patterns(&self) -> &[GrantPattern] {
        &self.patterns
    }

    pub fn is_any(&self) -> bool {
        !self.patterns.is_empty()
    }

    /// Whether the caller administers every repository that `pattern` can match.
    pub(crate) fn covers(&self, pattern: &str) -> bool {
        self.patterns.iter().any(|own| own.includes(pattern))
    }

    pub(crate) fn covers_grant(&self, grant: &Grant) -> bool {
        grant.owner == self.account && self.covers(grant.repositories.as_str())
    }

    /// Whether the caller administers the repositories, and no Deny limits its own use of `right` there.
    pub(crate) fn may_give(&self, right: Right, repositories: &GrantPattern) -> Result<bool> {
        let registry = RegistryId {
            account: self.account.clone(),
            region: self.control.default_registry().region.clone(),
        };
        let reader = self.control.metadata.read_local()?;
        Ok(self.covers(repositories.as_str())
            && !delegation::is_limited(&reader, self.actor.caller(), &registry, right, repositories)?)
    }

    /// Fails unless the caller has the permission, or `is_delegated`. A denial names what the caller can manage.
    pub(crate) fn require(
        &self,
        action: impl Into<PolicyAction>,
        resource: impl Into<Resource>,
        is_delegated: bool,
    ) -> Result<()> {
        let mut result = self.actor.require_unless_delegated(action, resource, is_delegated);
        if let Err(AccessError::Denied(missing)) = &mut result
            && missing.denial.cause == DenialCause::Other
            && self.is_any()
        {
            let patterns: Vec<&str> = self.patterns.iter().map(GrantPattern::as_str).collect();
            missing.denial.cause = DenialCause::NotDelegated(patterns.join(", "));
        }
        Ok(result?)
    }
}
