//! Grants and revokes rights on repositories. A grant is a statement in an ordinary policy, so one access decision
//! covers grants and policies (`proto::grant`).

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use cluster::documents::Replacing;
use cluster_core::access::{Caller, Resource};
use cluster_core::command::{Command, PrincipalCommand, PrincipalRefusal, Response};

use cluster_core::record::{Entity, EntityKind};
use cluster_core::state::principal::{account, policy, user};
use proto::admin::iam::{GrantInfo, GrantRequest, GrantTarget, Grants, IamEntityKind, IamEntityRef};
use proto::arn::EntityName;
use proto::credential::PolicyName;
use proto::grant::{GRANTS_POLICY, Grant, Right};
use proto::identity::{AccountId, RegistryId};
use proto::settings::DocumentId;

use super::{Error, IamRequest, IamResponse, action_name, kind_of, named, respond, respond_done};
use crate::Result;
use crate::access::resource_policies::RegistryPolicy;
use crate::documents::{failed, retry};
use crate::error::UNEXPECTED_RESPONSE;

/// Maximum number of grants in a list.
const MAX_LISTED: usize = 10_000;
/// Maximum attempts to change a policy that other requests change too. In each round, one of the requests succeeds.
const MAX_ATTEMPTS: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Grant,
    Revoke,
}

pub(super) async fn change(iam: &IamRequest<'_>, request: GrantRequest, change: Change) -> IamResponse {
    let GrantRequest { to, right, repositories, owner } = request;
    let grant = Grant { right, repositories, owner: owner.unwrap_or_else(|| iam.account.clone()) };
    match to {
        GrantTarget::Entity(principal) => {
            let entity = authorize(iam, &principal, &grant, change)?;
            change_entity_policy(iam, &entity, &grant, change).await
        }
        GrantTarget::Account(_) if grant.owner != iam.account => {
            Err(Error::invalid("an account can grant permissions only on its own repositories"))
        }
        GrantTarget::Account(account) => change_registry_policy(iam, &account, &grant, change).await,
    }
}

/// Returns the policy after the change. An empty text means that the policy has to be deleted. `None`: nothing has to
/// change.
fn changed_policy(
    previous: Option<&str>,
    grant: &Grant,
    grantee: Option<&AccountId>,
    change: Change,
) -> Result<Option<String>> {
    let has_grant = previous.is_some_and(|text| Grant::all_in(text, grantee).contains(grant));
    match (change, previous) {
        (Change::Grant, _) if has_grant => Ok(None),
        (Change::Grant, _) => grant.add_to(previous, grantee).map(Some).map_err(Error::invalid),
        (Change::Revoke, Some(text)) if has_grant => grant.remove_from(text, grantee).map_err(Error::invalid),
        (Change::Revoke, _) => Ok(None),
    }
}

/// Returns the response for a policy that needs no change. Revoking a missing grant is an error, except after the first
/// attempt: then another request has revoked it meanwhile.
fn unchanged(
    attempt: usize,
    change: Change,
    policy: Option<&str>,
    grantee: Option<&AccountId>,
) -> IamResponse {
    if attempt == 0 && change == Change::Revoke { Err(not_granted(policy, grantee)) } else { respond_done() }
}

/// Builds the error of a missing grant, with the grants that could be revoked instead.
fn not_granted(policy: Option<&str>, grantee: Option<&AccountId>) -> Error {
    let grants: Vec<String> = policy
        .into_iter()
        .flat_map(|text| Grant::all_in(text, grantee))
        .map(|grant| grant.to_string())
        .collect();
    let grants = if grants.is_empty() { "nothing".to_owned() } else { grants.join(", ") };
    Error::Conflict(format!(
        "there is no such grant; the existing ones are: {grants}. `shoal who-can` shows why a user has a permission"
    ))
}

/// Whether the caller may give or take `grant` because it administers the repositories.
pub(super) fn is_delegated(iam: &IamRequest<'_>, grant: &Grant) -> Result<bool> {
    Ok(grant.owner == iam.account && iam.delegation()?.may_give(grant.right, &grant.repositories)?)
}

/// Returns the principal. Fails unless the caller may change its policies, or administers the repositories.
pub(super) fn authorize(
    iam: &IamRequest<'_>,
    principal: &IamEntityRef,
    grant: &Grant,
    change: Change,
) -> Result<Entity> {
    let verb = if change == Change::Grant { "Put" } else { "Delete" };
    let action = named(&format!("iam:{verb}{}Policy", action_name(principal.kind)))?;
    let entity = iam.entity(kind_of(principal.kind), &principal.name)?;
    if change == Change::Grant
        && is_delegated(iam, grant)?
        && !iam.actor.may(action.clone(), Resource::Entity(entity.clone()))?
        && let Some(reason) = reason_it_is_her_own(iam, &entity, grant)?
    {
        iam.actor.record_refusal(action, Resource::Entity(entity), reason);
        return Err(Error::conflict(reason));
    }
    iam.delegation()?.require(action, Resource::Entity(entity.clone()), is_delegated(iam, grant)?)?;
    Ok(entity)
}

/// Returns why a lead may not make this grant, if it would outlast the membership from which she has her permission.
/// She may give `pull` and `push` to her own groups, which are usually her team.
fn reason_it_is_her_own(iam: &IamRequest<'_>, to: &Entity, grant: &Grant) -> Result<Option<&'static str>> {
    let Caller::User(account, lead) = iam.actor.caller() else { return Ok(None) };
    let (reader, is_same) =
        (iam.control.metadata.read_local()?, |name: &EntityName| name.unique_name() == to.name.unique_name());
    Ok(match to.kind {
        EntityKind::User => {
            is_same(lead).then_some("you have this permission already, and cannot grant it to yourself")
        }
        _ if grant.right != Right::Admin => None,
        EntityKind::Group => {
            let is_member =
                user::user(&reader, account, lead)?.is_some_and(|user| user.groups.iter().any(is_same));
            let is_new = !policy::policies(&reader, to)?
                .iter()
                .any(|(_, text)| Grant::all_in(text, None).contains(grant));
            (is_member && is_new).then_some(
                "you are in this group, so you cannot grant admin to it: ask an administrator or another lead",
            )
        }
        EntityKind::Role => iam.actor.may(named("sts:AssumeRole")?, Resource::Entity(to.clone()))?.then_some(
            "you may assume this role, so you cannot grant admin to it: ask an administrator or another lead",
        ),
    })
}

/// Lists all grants to a caller that may read all policies, and else those on the repositories that it administers.
pub(super) async fn list(iam: &IamRequest<'_>) -> IamResponse {
    let (action, account) =
        (named("iam:GetAccountAuthorizationDetails")?, Resource::Account(iam.account.clone()));
    let (delegation, sees_all) = (iam.delegation()?, iam.actor.may(action.clone(), account.clone())?);
    delegation.require(action, account, delegation.is_any())?;
    let reader = iam.control.read().await?;
    let mut grants = Vec::new();
    for (entity, text) in
        tokio::task::block_in_place(|| policy::policies_named(&reader, &iam.account, GRANTS_POLICY))?
    {
        let kind = match entity.kind {
            EntityKind::User => IamEntityKind::User,
            EntityKind::Group => IamEntityKind::Group,
            EntityKind::Role => IamEntityKind::Role,
        };
        let shown =
            Grant::all_in(&text, None).into_iter().filter(|grant| sees_all || delegation.covers_grant(grant));
        grants.extend(
            shown.map(|grant| GrantInfo { to: IamEntityRef { kind, name: entity.name.to_string() }, grant }),
        );
    }
    grants.sort_by(|a, b| a.grant.repositories.cmp(&b.grant.repositories));
    let more = grants.len() > MAX_LISTED;
    grants.truncate(MAX_LISTED);
    respond(&Grants { grants, more })
}

pub(super) async fn change_entity_policy(
    iam: &IamRequest<'_>,
    entity: &Entity,
    grant: &Grant,
    change: Change,
) -> IamResponse {
    let name: PolicyName = GRANTS_POLICY.parse().map_err(Error::invalid)?;
    for attempt in 0..MAX_ATTEMPTS {
        let before = read(iam, entity, &name).await?;
        let Some(text) = changed_policy(before.as_deref(), grant, None, change)? else {
            // The error would list the principal's grants on the repositories of other teams.
            if attempt == 0 && change == Change::Revoke && is_delegated(iam, grant)? {
                return Err(Error::conflict(
                    "there is no such grant: `shoal grants` lists the existing ones",
                ));
            }
            return unchanged(attempt, change, before.as_deref(), None);
        };
        let (entity, name, text) = (entity.clone(), name.clone(), (!text.is_empty()).then_some(text));
        let command = PrincipalCommand::ReplacePolicy { entity, name, before, text };
        match iam.control.propose(Command::Principal(Box::new(command))).await? {
            Response::PrincipalChanged => return respond_done(),
            // The policy was changed since it was read.
            Response::PrincipalRefused(PrincipalRefusal::Changed) => {}
            Response::PrincipalRefused(refusal) => return Err(refusal.into()),
            _ => return Err(UNEXPECTED_RESPONSE),
        }
    }
    Err(Error::conflict("other requests change the same permissions: try again"))
}

async fn read(iam: &IamRequest<'_>, entity: &Entity, name: &PolicyName) -> Result<Option<String>> {
    let reader = iam.control.metadata.read().await?;
    iam.exists(&reader, entity)?;
    Ok(policy::policy(&reader, entity, name)?)
}

/// Changes a grant to another account, which is a statement in the registry's policy.
async fn change_registry_policy(
    iam: &IamRequest<'_>,
    account: &AccountId,
    grant: &Grant,
    change: Change,
) -> IamResponse {
    let region = iam.control.default_registry().region.clone();
    let registry = RegistryId { account: iam.account.clone(), region };
    let action = if change == Change::Grant { "ecr:PutRegistryPolicy" } else { "ecr:DeleteRegistryPolicy" };
    iam.check_permission(action, Resource::Registry(registry.clone()))?;
    if account::account(&iam.control.metadata.read().await?, account)?.is_none() {
        return Err(Error::NotFound("there is no such account"));
    }
    let (documents, id) = (iam.control.metadata.documents(&registry), DocumentId::singleton());
    let attempts = AtomicUsize::new(0);
    retry(|| async {
        let previous = documents.record::<RegistryPolicy>(&id).await?;
        let (before, attempt) =
            (previous.as_ref().map(|record| &*record.text), attempts.fetch_add(1, Relaxed));
        let Some(text) = changed_policy(before, grant, Some(account), change)? else {
            return unchanged(attempt, change, before, Some(account));
        };
        iam.control.refuse_on_edge()?;
        // Storing an empty text deletes the policy.
        let stored = documents.store(&id, &RegistryPolicy(text), Replacing::AsRead(previous.as_ref())).await;
        stored.map_err(|error| failed::<RegistryPolicy>(&id, error))?;
        respond_done()
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revoke_succeeds_if_another_request_has_revoked_the_same_right_meanwhile() {
        assert!(unchanged(0, Change::Revoke, None, None).is_err(), "it was never granted");
        assert!(unchanged(1, Change::Revoke, None, None).is_ok());
        assert!(unchanged(0, Change::Grant, None, None).is_ok());
    }
}
