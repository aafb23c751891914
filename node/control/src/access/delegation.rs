//! Lets a user with the grant `admin` on some repositories manage their members, robots, webhooks and retention.

use std::collections::HashMap;

use auth::DenialCause;
use auth::actor::{AccessError, Actor, PolicyAction};
use cluster_core::access::{Action, Resource};
use cluster_core::key::RepositoryId;
use cluster_core::state::delegation;
use proto::ecr::OperationName;
use proto::grant::{Grant, GrantPattern, Right};
use proto::identity::{AccountId, RegistryId};

use crate::{Control, Error, Result};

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

    fn registry(&self) -> RegistryId {
        RegistryId { account: self.account.clone(), region: self.control.default_registry().region.clone() }
    }

    /// Whether the caller administers the repositories, and no Deny limits its own use of `right` there.
    pub(crate) fn may_give(&self, right: Right, repositories: &GrantPattern) -> Result<bool> {
        Ok(self.covers(repositories.as_str()) && !self.is_limited(right, repositories)?)
    }

    /// Whether a Deny could keep the caller from using `right` on one of the repositories.
    pub(crate) fn is_limited(&self, right: Right, repositories: &GrantPattern) -> Result<bool> {
        let reader = self.control.metadata.read_local()?;
        Ok(delegation::is_limited(&reader, self.actor.caller(), &self.registry(), right, repositories)?)
    }

    /// Whether the caller may change the settings of all repositories of a pattern. False if it is none.
    pub(crate) fn administers(&self, pattern: &str) -> Result<bool> {
        pattern.parse().map_or(Ok(false), |pattern| self.may_give(Right::Admin, &pattern))
    }

    /// Returns the account's teams that have leads. Blocks.
    fn teams(&self) -> Result<Vec<GrantPattern>> {
        let reader = self.control.metadata.read_local()?;
        let leads = tokio::task::block_in_place(|| delegation::leads(&reader, &self.account))?;
        Ok(leads.into_iter().map(|(team, _)| team).chain(self.patterns.iter().cloned()).collect())
    }

    /// Returns the smallest team that has all repositories of `patterns`, and that `accepts` lets the caller choose. The
    /// first part of a name is a team too.
    fn smallest_team(
        &self,
        patterns: &[GrantPattern],
        accepts: impl Fn(&GrantPattern) -> bool,
    ) -> Result<Option<GrantPattern>> {
        let Some(first) = patterns.first() else { return Ok(None) };
        let teams = self.teams()?.into_iter().chain([first.top_prefix()]).filter(accepts);
        Ok(delegation::smallest_team(teams, patterns.iter().map(GrantPattern::as_str)))
    }

    /// Returns the smallest team that the caller leads, and that has all repositories of `patterns`.
    pub(crate) fn own_team_of(&self, patterns: &[GrantPattern]) -> Result<Option<GrantPattern>> {
        if self.is_any() { self.smallest_team(patterns, |team| self.covers(team.as_str())) } else { Ok(None) }
    }

    /// Like [`Self::own_team_of`], or else the smallest of all teams, or `*`.
    pub(crate) fn likely_team_of(&self, patterns: &[GrantPattern]) -> Result<GrantPattern> {
        let team = self
            .own_team_of(patterns)?
            .map_or_else(|| self.smallest_team(patterns, |_| true), |own| Ok(Some(own)))?;
        team.map_or_else(|| "*".parse().map_err(Error::invalid), Ok)
    }

    /// Returns the team that a caller means for these repositories: `payments` is `payments/*`, unless it is a team
    /// or the repository itself.
    pub(crate) fn named_team(&self, name: GrantPattern, patterns: &[GrantPattern]) -> Result<GrantPattern> {
        if name.as_str().contains('*')
            || patterns.contains(&name)
            || (patterns.is_empty() && self.teams()?.contains(&name))
        {
            return Ok(name);
        }
        format!("{name}/*").parse().map_err(Error::invalid)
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

/// Whether a caller means an existing `team` by this name: `payments` also stands for `payments/*`.
pub(crate) fn is_named(team: &GrantPattern, name: &GrantPattern) -> bool {
    team == name || team.as_str().strip_suffix("/*") == Some(name.as_str())
}

/// The repositories that a report about the cluster includes for its reader.
#[derive(Clone, Debug)]
pub(crate) enum ReportScope {
    All,
    Teams(AccountId, Vec<GrantPattern>),
}

impl ReportScope {
    /// Returns all repositories for a caller that may run `action` on the cluster, and those of her teams for a lead.
    /// Fails for others.
    pub(crate) fn of(control: &Control, actor: &Actor, action: Action) -> Result<Self> {
        let own = actor.caller().account().unwrap_or(&control.default_registry().account);
        let delegation = Delegation::of(control, actor, own)?;
        if !delegation.is_any() || actor.may_on_cluster(action)? {
            actor.require_on_cluster(action)?;
            return Ok(Self::All);
        }
        let registry = delegation.registry();
        Self::of_lead(delegation, action, &registry)
    }

    /// Returns the teams of a lead who lacks the permission for the whole report. A Deny of it still applies.
    pub(crate) fn of_lead(
        delegation: Delegation<'_>,
        action: impl Into<PolicyAction>,
        resource: impl Into<Resource>,
    ) -> Result<Self> {
        delegation.require(action, resource, true)?;
        delegation.control.refuse_on_limited_edge()?;
        Ok(Self::Teams(delegation.account, delegation.patterns))
    }

    /// Whether it has all repositories of `registry` that `pattern` can match.
    pub(crate) fn covers(&self, registry: &RegistryId, pattern: &str) -> bool {
        match self {
            Self::All => true,
            Self::Teams(account, teams) => {
                *account == registry.account && teams.iter().any(|team| team.includes(pattern))
            }
        }
    }

    /// Returns the test whether it has a repository, and no policy denies a lead `action` there.
    pub(crate) fn filter<'s>(
        &'s self,
        actor: &'s Actor,
        action: OperationName,
    ) -> impl FnMut(&RepositoryId) -> bool + 's {
        let mut decided = HashMap::new();
        move |id| {
            let is_allowed = || actor.may(action, id).unwrap_or(false);
            matches!(self, Self::All)
                || (self.covers(&id.registry, id.name.as_str())
                    && *decided.entry(id.clone()).or_insert_with(is_allowed))
        }
    }

    /// Returns the teams; none for [`Self::All`].
    pub(crate) fn teams(&self) -> Vec<GrantPattern> {
        match self {
            Self::All => Vec::new(),
            Self::Teams(_, teams) => teams.clone(),
        }
    }
}
