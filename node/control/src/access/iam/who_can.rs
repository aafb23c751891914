//! Lists the users, roles, teams' robots and accounts that have a right on a repository. Uses the same decision as
//! their requests would get. A lead may ask about her repositories, and gets no names of policies.

use std::collections::BTreeSet;

use auth::{AuthMethod, Identity, robot};
use cluster::StateReader;
use cluster_core::access::{Action, Caller, Context, Permission, Resource};
use cluster_core::key::RepositoryId;
use cluster_core::state;
use cluster_core::state::principal::{account, robot_token, role, user};
use proto::admin::iam::{AllowedPrincipal, AllowedPrincipals, WhoCanRequest};
use proto::arn::SessionName;
use proto::ecr::OperationName as Ecr;
use proto::grant::Right;
use proto::identity::{Region, RegistryId};
use proto::policy::key::ConditionKey;
use proto::replication::ReplicatedChanges;
use runtime::telemetry::audit_scope::without_policy_names;
use store::replication_rules::rules;

use super::{Error, IamRequest, IamResponse, Result, named, respond};
use crate::access::delegation::ReportScope;

/// Users in one page. Each user costs up to four access decisions.
const PAGE_SIZE: usize = 200;
/// Maximum number of roles, and of accounts. All are on the first page.
const MAX_ROLES_AND_ACCOUNTS: usize = 1000;

pub(super) async fn list(iam: &IamRequest<'_>, request: WhoCanRequest) -> IamResponse {
    let WhoCanRequest { right, repository: name, after } = request;
    let region = iam.control.default_registry().region.clone();
    let registry = RegistryId { account: iam.account.clone(), region };
    let repository = RepositoryId { registry, name };
    let (scope, reader) = (authorize(iam, &repository)?, iam.control.metadata.read().await?);
    // Grants cover all regions, but the policy of a repository is not replicated.
    let replicas = if right == Right::Pull { replicas(&reader, &repository)? } else { BTreeSet::new() };
    let places = [(None, repository.clone())].into_iter().chain(replicas.into_iter().map(|registry| {
        (Some(registry.region.clone()), RepositoryId { registry, name: repository.name.clone() })
    }));
    let needed = |(replica, id): (_, RepositoryId)| {
        let permission =
            |action| Permission::for_action(action, Resource::Repository(id.clone())).with_any_tag();
        (replica, needed_actions(right).into_iter().map(permission).collect())
    };
    let places = places.map(needed).collect();
    let mut context = iam.control.node.authorizer.time_conditions();
    if right == Right::Admin {
        context.insert(ConditionKey::ChangesProtection, true.to_string());
    }
    let check = RightsCheck { iam, reader: &reader, places, context };
    let mut allowed = Vec::new();
    if after.is_none() {
        check.check_other_principals(&mut allowed)?;
    }
    let users = user::users(&reader, &iam.account, after.as_deref(), PAGE_SIZE)?;
    let next = users.items.last().filter(|_| users.more).map(|user| user.head.name.name().to_owned());
    for user in users.items {
        let name = user.head.name;
        check.check_caller(
            Caller::User(iam.account.clone(), name.clone()),
            format!("user/{name}"),
            &mut allowed,
        )?;
    }
    if let ReportScope::Teams(..) = scope {
        allowed.iter_mut().for_each(|one| one.reason = without_policy_names(&one.reason));
    }
    respond(&AllowedPrincipals { allowed, next })
}

fn authorize(iam: &IamRequest<'_>, repository: &RepositoryId) -> Result<ReportScope> {
    let (action, account) = (named("iam:SimulatePrincipalPolicy")?, Resource::Account(iam.account.clone()));
    let delegation = iam.delegation()?;
    let is_own = delegation.covers(repository.name.as_str())
        && iam.actor.may(Ecr::DescribeRepositories, repository)?;
    if is_own && !iam.actor.may(action.clone(), account.clone())? {
        return ReportScope::of_lead(delegation, action, account);
    }
    delegation.require(action, account, false)?;
    Ok(ReportScope::All)
}

/// Returns the other regions of its account to which a repository is replicated.
fn replicas(reader: &StateReader, id: &RepositoryId) -> Result<BTreeSet<RegistryId>> {
    let rules = rules(reader, &id.registry)?;
    let is_replica = |(to, prefix): &(&RegistryId, &str)| {
        to.account == id.registry.account && id.name.as_str().starts_with(prefix)
    };
    Ok(rules
        .getting(ReplicatedChanges::Pushes)
        .into_iter()
        .filter(is_replica)
        .map(|(to, _)| to.clone())
        .collect())
}

/// Returns the actions that clients need to use the right.
fn needed_actions(right: Right) -> Vec<Action> {
    match right {
        Right::Pull => vec![Action::ReadManifest, Action::ReadBlob],
        Right::Push => {
            vec![Action::StartUpload, Action::WriteUpload, Action::FinishUpload, Action::PutManifest]
        }
        Right::Delete => vec![Action::DeleteManifest],
        Right::Admin => vec![Action::PutManifest, Action::DeleteManifest],
    }
}

struct RightsCheck<'a> {
    iam: &'a IamRequest<'a>,
    reader: &'a StateReader,
    /// The permissions for the repository, then for each of its replicas, with the region.
    places: Vec<(Option<Region>, Vec<Permission>)>,
    context: Context,
}

impl RightsCheck<'_> {
    /// Adds the caller to `allowed` if it has all permissions in one of the places.
    fn check_caller(&self, caller: Caller, name: String, allowed: &mut Vec<AllowedPrincipal>) -> Result<()> {
        self.check(&Identity::of(caller, AuthMethod::Anonymous), name, allowed)
    }

    fn check(&self, identity: &Identity, name: String, allowed: &mut Vec<AllowedPrincipal>) -> Result<()> {
        for (replica, permissions) in &self.places {
            if let Some(reason) = self.reason(identity, permissions)? {
                let place = replica.as_ref().map(|region| format!("only at the replica in {region}: "));
                allowed.push(AllowedPrincipal { name, reason: place.unwrap_or_default() + &reason });
                break;
            }
        }
        Ok(())
    }

    /// Returns why the caller has all these permissions, if it has.
    fn reason(&self, identity: &Identity, permissions: &[Permission]) -> Result<Option<String>> {
        let (authorizer, mut reason) = (&self.iam.control.node.authorizer, String::new());
        for permission in permissions {
            match authorizer.explain_for(self.reader, identity, permission, self.context.clone())? {
                Some((true, explanation)) => reason = explanation,
                _ => return Ok(None),
            }
        }
        // The statement would be that of the team, which only limits its robots.
        if identity.short_name().starts_with("team-robot/") {
            return Ok(Some("its own permissions, which `shoal robot list --all` shows".to_owned()));
        }
        Ok(Some(reason.split_once(": ").map_or(reason.as_str(), |(_, reason)| reason).to_owned()))
    }

    /// Checks anonymous callers, root, roles, the robots of teams and other accounts.
    fn check_other_principals(&self, allowed: &mut Vec<AllowedPrincipal>) -> Result<()> {
        let account = &self.iam.account;
        self.check_caller(Caller::Anonymous, "everybody".to_owned(), allowed)?;
        self.check_caller(Caller::Root(account.clone()), "root".to_owned(), allowed)?;
        for role in role::roles(self.reader, account, None, MAX_ROLES_AND_ACCOUNTS)?.items {
            let role = role.head.name;
            let (role_name, session) = (format!("role/{role}"), SessionName::new(&role, "who-can"));
            let name = session.map_err(Error::invalid)?;
            self.check_caller(Caller::Session { account: account.clone(), role, name }, role_name, allowed)?;
        }
        let now_ms = state::log_time(self.reader)?;
        for (id, token) in robot_token::robot_tokens_of_teams(self.reader, account)? {
            if token.expires_ms.is_none_or(|end_ms| now_ms <= end_ms) {
                let identity = robot::identity(id, &token);
                self.check(&identity, identity.short_name(), allowed)?;
            }
        }
        for (other, _) in account::accounts(self.reader, None, MAX_ROLES_AND_ACCOUNTS)?.items {
            if other != *account {
                let name = format!("account/{other}");
                self.check_caller(Caller::Root(other), name, allowed)?;
            }
        }
        Ok(())
    }
}
