//! Grants and revokes rights on repositories. A grant is a statement in an ordinary policy, so one access decision
//! covers grants and policies (`proto::grant`).

use auth::actor::Actor;
use cluster::StateReader;
use cluster::documents::Replacing;
use cluster_core::access::{Caller, Resource};
use cluster_core::command::{Command, PrincipalCommand, PrincipalRefusal, Response};
use cluster_core::record::{Entity, EntityKind};
use cluster_core::state::principal::{account, policy, user};
use cluster_core::state::registry_policy::policies_of;
use proto::admin::iam::{
    GrantInfo, GrantRequest, GrantTarget, Grants, IamEntityKind, IamEntityRef, RegistryGrant,
};
use proto::admin::setting::{Difference, FieldChange};
use proto::arn::EntityName;
use proto::credential::PolicyName;
use proto::ecr::OperationName as Ecr;
use proto::grant::{GRANTS_POLICY, Grant, GrantPattern, Grantee, Right};
use proto::identity::{AccountId, RegistryId};
use proto::policy::MAX_POLICY;
use proto::settings::DocumentId;

use super::{Error, IamRequest, IamResponse, action_name, kind_of, named, respond, respond_done, with_notes};
use crate::access::all_regions;
use crate::access::delegation::Delegation;
use crate::access::resource_policies::RegistryPolicy;
use crate::documents::{failed, retry};
use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Result};

pub(super) const LIST_ACTION: &str = "iam:GetAccountAuthorizationDetails";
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
    let existing = match (&to, to.grantee(&iam.account)) {
        (GrantTarget::Entity(principal), _) => {
            let entity = authorize(iam, principal, &grant, change)?;
            change_entity_policy(iam, &entity, &grant, change).await?;
            let name = GRANTS_POLICY.parse().map_err(Error::invalid)?;
            let text = policy::policy(&iam.control.metadata.read_local()?, &entity, &name)?;
            Grant::all_in(&text.unwrap_or_default(), None)
        }
        (_, Some(grantee)) if grant.owner == iam.account => {
            change_registry_policy(iam, &grantee, &grant, change).await?;
            grants_to(iam, &iam.control.metadata.read_local()?, &[grantee])?
        }
        _ => return Err(Error::invalid("an account can grant permissions only on its own repositories")),
    };
    // People try to narrow a permission by granting less, or by revoking a part of it.
    let mut notes = Vec::new();
    for wider in existing.iter().filter(|other| **other != grant && other.includes(&grant)) {
        let is_visible = iam.delegation()?.covers_grant(wider)
            || iam.actor.may(named(LIST_ACTION)?, Resource::Account(iam.account.clone()))?;
        notes.push(match is_visible {
            true => format!("{to} still has a wider grant: {}", wider.as_typed_in(&iam.account)),
            false => format!("{to} still has a wider grant, which an administrator can revoke"),
        });
    }
    notes.dedup();
    Ok(with_notes(respond_done()?, notes))
}

/// Returns the policy after the change. An empty text means that the policy has to be deleted. `None`: nothing has to
/// change.
fn changed_policy(
    previous: Option<&str>,
    grant: &Grant,
    grantee: Option<&Grantee>,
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

/// Builds the error of a missing grant, with the grants that could be revoked instead.
fn not_granted(existing: &[Grant], account: &AccountId) -> Error {
    let grants = Vec::from_iter(existing.iter().map(|grant| grant.as_typed_in(account)));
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
/// She may give the weaker rights to her own groups, which are usually her team.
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
    let (action, account) = (named(LIST_ACTION)?, Resource::Account(iam.account.clone()));
    let delegation = iam.delegation()?;
    delegation.require(action, account, delegation.is_any())?;
    respond(&visible_grants(iam.control, &iam.actor, &iam.control.read().await?, &iam.account)?.0)
}

/// Returns the grants that the caller may see, and whether those are all. Grants to all are no secret within the account.
pub(crate) fn visible_grants(
    control: &Control,
    actor: &Actor,
    reader: &StateReader,
    account: &AccountId,
) -> Result<(Grants, bool)> {
    let sees_all = actor.may(named(LIST_ACTION)?, Resource::Account(account.clone()))?;
    let delegation = Delegation::of(control, actor, account)?;
    let is_shown = |grant: &Grant| sees_all || delegation.covers_grant(grant);
    let mut grants = Vec::new();
    if sees_all || delegation.is_any() {
        for (entity, text) in
            tokio::task::block_in_place(|| policy::policies_named(reader, account, GRANTS_POLICY))?
        {
            let kind = match entity.kind {
                EntityKind::User => IamEntityKind::User,
                EntityKind::Group => IamEntityKind::Group,
                EntityKind::Role => IamEntityKind::Role,
            };
            let info = |grant| GrantInfo { to: IamEntityRef { kind, name: entity.name.to_string() }, grant };
            grants.extend(Grant::all_in(&text, None).into_iter().filter(is_shown).map(info));
        }
    }
    grants.sort_by(|a, b| a.grant.repositories.cmp(&b.grant.repositories));
    let more = grants.len() > MAX_LISTED;
    grants.truncate(MAX_LISTED);

    let mut registry_grants = Vec::new();
    for (to, grant) in grants_of_registry(control, reader, account)? {
        let is_known = !matches!(to, Grantee::Account(_)) && actor.caller().account() == Some(account);
        if is_known || is_shown(&grant) {
            registry_grants.push(RegistryGrant { to: to.into(), grant });
        }
    }
    Ok((Grants { account: Some(account.clone()), grants, more, registry_grants }, sees_all))
}

/// Returns the registry whose policy has the grants to other accounts and to all.
fn home(control: &Control, account: &AccountId) -> RegistryId {
    RegistryId { account: account.clone(), region: control.default_registry().region.clone() }
}

/// Returns the grants to other accounts and to all.
fn grants_of_registry(
    control: &Control,
    reader: &StateReader,
    account: &AccountId,
) -> Result<Vec<(Grantee, Grant)>> {
    let mut grants = Vec::new();
    for policy in policies_of(reader, &home(control, account))?.into_iter().flatten() {
        for to in Grantee::all_in(&policy.text, account) {
            for grant in Grant::all_in(&policy.text, Some(&to)) {
                let found = (to.clone(), grant);
                grants.extend((!grants.contains(&found)).then_some(found));
            }
        }
    }
    Ok(grants)
}

/// Returns the grants to one of `groups`.
fn grants_to(iam: &IamRequest<'_>, reader: &StateReader, groups: &[Grantee]) -> Result<Vec<Grant>> {
    let grants = grants_of_registry(iam.control, reader, &iam.account)?;
    Ok(grants.into_iter().filter(|(to, _)| groups.contains(to)).map(|(_, grant)| grant).collect())
}

/// Returns the repositories that grants open to one of `groups`.
pub(super) fn opened_to(iam: &IamRequest<'_>, groups: &[Grantee]) -> Result<Vec<GrantPattern>> {
    let grants = grants_to(iam, &iam.control.metadata.read_local()?, groups)?;
    Ok(grants.into_iter().map(|grant| grant.repositories).collect())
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
            // After the first attempt, another request has revoked the grant meanwhile.
            if attempt > 0 || change == Change::Grant {
                return respond_done();
            }
            // The error would list the principal's grants on the repositories of other teams.
            if is_delegated(iam, grant)? {
                return Err(Error::conflict(
                    "there is no such grant: `shoal grants` lists the existing ones",
                ));
            }
            return Err(not_granted(&Grant::all_in(&before.unwrap_or_default(), None), &iam.account));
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

/// Changes a grant to another account or to all, which is a statement in a policy of the registry.
async fn change_registry_policy(
    iam: &IamRequest<'_>,
    to: &Grantee,
    grant: &Grant,
    change: Change,
) -> IamResponse {
    let registry = home(iam.control, &iam.account);
    let action = if change == Change::Grant { Ecr::PutRegistryPolicy } else { Ecr::DeleteRegistryPolicy };
    if let Grantee::Account(account) = to {
        iam.actor.require(action, &registry)?;
        if account::account(&iam.control.metadata.read().await?, account)?.is_none() {
            return Err(Error::NotFound("there is no such account"));
        }
    } else if grant.right == Right::Pull {
        let is_delegated = is_delegated(iam, grant)?;
        iam.delegation()?.require(action, &registry, is_delegated)?;
        all_regions::authorize(iam.control, &iam.actor, (action, is_delegated), &registry).await?;
    } else {
        return Err(Error::Invalid(format!("{to} can only get pull: give {} to a group", grant.right)));
    }
    let (reader, [policy, grants]) = (iam.control.metadata.read().await?, DocumentId::of_policies());
    let existing = grants_to(iam, &reader, std::slice::from_ref(to))?;
    let places = match change {
        Change::Revoke if !existing.contains(grant) => return Err(not_granted(&existing, &iam.account)),
        Change::Revoke => vec![policy, grants],
        Change::Grant => vec![grants],
    };
    drop(reader);
    for id in &places {
        change_in(iam, id, to, grant, change).await?;
    }
    respond_done()
}

/// Changes one policy of the registry, if that is necessary.
async fn change_in(
    iam: &IamRequest<'_>,
    id: &DocumentId,
    to: &Grantee,
    grant: &Grant,
    change: Change,
) -> Result<()> {
    let registry = home(iam.control, &iam.account);
    let documents = iam.control.metadata.documents(&registry);
    retry(|| async {
        let previous = documents.record::<RegistryPolicy>(id).await?;
        let before = previous.as_ref().map(|record| &*record.text);
        let Some(text) = changed_policy(before, grant, Some(to), change)? else { return Ok(()) };
        let text = within_limit(text)?;
        iam.control.refuse_on_edge()?;
        // Storing an empty text deletes the policy.
        let stored = documents.store(id, &RegistryPolicy(text), Replacing::AsRead(previous.as_ref())).await;
        stored.map_err(|error| failed::<RegistryPolicy>(id, error))?;
        let line = Some(format!("{grant} for {to}"));
        let (before, after) = if change == Change::Grant { (None, line) } else { (line, None) };
        let changes = vec![FieldChange { field: "grant".to_owned(), before, after }];
        iam.actor.record_change(
            &format!("registry policy in {registry}"),
            &Difference { changes, ..Difference::default() },
        );
        Ok(())
    })
    .await
}

/// Returns the policy of a registry, without its spaces if it is too long with them. A longer one would deny everything.
fn within_limit(text: String) -> Result<String> {
    let fits = |text: &String| text.chars().count() <= MAX_POLICY;
    if fits(&text) {
        return Ok(text);
    }
    text.parse::<serde_json::Value>().ok().map(|policy| policy.to_string()).filter(fits).ok_or_else(|| {
        Error::Conflict(format!(
            "the grants of the registry would have more than {MAX_POLICY} characters: replace some grants by a wider pattern"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_never_make_a_policy_too_long_to_read() {
        let mut policy = None;
        let count = (0..1000).take_while(|number| {
            let repositories = format!("team-{number}/*").parse().unwrap();
            let grant = Grant { right: Right::Pull, repositories, owner: "000000000000".parse().unwrap() };
            let text = within_limit(grant.add_to(policy.as_deref(), Some(&Grantee::Anonymous)).unwrap());
            text.map(|text| policy = Some(text)).is_ok()
        });
        assert!((180..1000).contains(&count.count()));
        assert!(policy.unwrap().len() <= MAX_POLICY);
    }
}
