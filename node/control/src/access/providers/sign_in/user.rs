//! Turns a person whom a provider has identified into a user with groups, and writes that to the audit log.

use std::collections::BTreeSet;

use auth::authorizer::LoginRecord;
use auth::client_info::ClientInfo;
use auth::provider::Provider;
use cluster_core::access::Caller;
use cluster_core::command::principal::{PasswordChange, PersonId, SetLogin, SignIn, TokenChange};
use cluster_core::command::{Command, Limit, PrincipalCommand, PrincipalRefusal, ResourceKind, Response};
use cluster_core::record::{Entity, EntityKind, Owner, UserRecord};
use cluster_core::state::principal::person::user_of_person;
use proto::arn::EntityName;
use proto::oidc::person::{linked_groups, omitted_claim, user_name};
use proto::oidc::token::{Claims, quoted};

use super::super::links;
use super::SignInError;
use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Error, Result};

/// Reason why a person is not let in.
enum Refusal {
    OmittedClaim(String),
    NoGroup,
    TooManyGroups,
    Disabled,
}

/// Returns the person's user, and the log index for its tokens.
pub(super) async fn admit(
    control: &Control,
    client: ClientInfo,
    provider: &Provider,
    subject: String,
    claims: &Claims,
) -> Result<(Caller, u64), SignInError> {
    let person =
        PersonId { provider: provider.name.clone(), issuer: provider.stored.issuer.clone(), subject };
    let before = find(control, provider, &person).await?;
    let mut refusal = update(control, provider, &person, claims, before.as_ref()).await?;
    let after = find(control, provider, &person).await?;
    if after.as_ref().is_some_and(|user| user.is_disabled) {
        refusal = Some(Refusal::Disabled);
    }
    let caller = after.as_ref().map(|user| Caller::User(provider.account.clone(), user.head.name.clone()));
    let result = match (refusal, &caller) {
        (Some(refusal), _) => Err(refusal.explain(provider, claims)),
        (None, Some(caller)) => Ok((caller.clone(), control.metadata.applied_index())),
        (None, None) => Err(SignInError::StartAgain("your user was deleted during the sign-in")),
    };
    let arn = provider.name.arn(&provider.account);
    let record = LoginRecord {
        principal: caller.map_or_else(|| arn.clone(), |caller| caller.to_string()),
        action: "shoal:SignIn",
        resource: arn,
        detail: format!("sub {}{}", quoted(&person.subject), group_changes(before.as_ref(), after.as_ref())),
        is_allowed: result.is_ok(),
        reason: result.as_ref().map_or_else(
            |error| format!("denied: {error}"),
            |_| "allowed: a link of a group matches".to_owned(),
        ),
    };
    tracing::info!(provider = %provider.name, user = record.principal, detail = record.detail, is_allowed = record.is_allowed, "sign-in");
    control.node.authorizer.record_login(client, record);
    result
}

async fn find(control: &Control, provider: &Provider, person: &PersonId) -> Result<Option<UserRecord>> {
    Ok(user_of_person(&control.metadata.read().await?, &provider.account, &person.issuer, &person.subject)?)
}

async fn update(
    control: &Control,
    provider: &Provider,
    person: &PersonId,
    claims: &Claims,
    user: Option<&UserRecord>,
) -> Result<Option<Refusal>> {
    let (account, all) = (&provider.account, &provider.stored.links);
    if let Some(claim) = omitted_claim(claims, all) {
        return Ok(Some(Refusal::OmittedClaim(claim.to_owned())));
    }
    let linked: BTreeSet<EntityName> = all.iter().map(|link| link.group.clone()).collect();
    let groups = linked_groups(claims, all);
    if groups.is_empty() {
        let Some(user) = user else { return Ok(Some(Refusal::NoGroup)) };
        // The person's earlier sessions end, and their robot tokens lose the permissions of these groups.
        let owner = Owner::User(account.clone(), user.head.name.clone());
        let logout = SetLogin { owner, password: PasswordChange::Keep, tokens: TokenChange::Invalidate };
        control.change_principal(PrincipalCommand::SetLogin(logout)).await?;
        for name in linked {
            if user.groups.contains(&name) {
                let group = Entity { account: account.clone(), kind: EntityKind::Group, name };
                links::leave(control, &group, user.head.name.clone()).await?;
            }
        }
        return Ok(Some(Refusal::NoGroup));
    }
    let name = format!("{}/{}", provider.name, user_name(claims)).parse().map_err(Error::invalid)?;
    let sign_in =
        SignIn { account: account.clone(), person: person.clone(), name, linked_groups: linked, groups };
    match control.propose(Command::Principal(Box::new(PrincipalCommand::SignIn(sign_in)))).await? {
        Response::PrincipalChanged => Ok(None),
        Response::PrincipalRefused(PrincipalRefusal::NotFound(ResourceKind::Group)) => {
            Ok(Some(Refusal::NoGroup))
        }
        Response::PrincipalRefused(PrincipalRefusal::LimitExceeded(Limit::GroupsOfUser)) => {
            Ok(Some(Refusal::TooManyGroups))
        }
        Response::PrincipalRefused(refusal) => Err(refusal.into()),
        _ => Err(UNEXPECTED_RESPONSE),
    }
}

impl Refusal {
    fn explain(self, provider: &Provider, claims: &Claims) -> SignInError {
        let name = &provider.name;
        let (reason, command) = match self {
            Self::OmittedClaim(claim) => (
                format!(
                    "the provider left out the claim {claim}, because you are in too many groups. In Entra, choose \
                     \"Groups assigned to the application\" for the groups claim"
                ),
                Some(format!("shoal provider show {name}")),
            ),
            Self::NoGroup => (
                "none of your groups at the provider is linked to a group of this registry".to_owned(),
                Some(format!("shoal group link GROUP {name} CLAIM=VALUE")),
            ),
            Self::TooManyGroups => (
                format!("you would be in more than {} groups", Limit::GroupsOfUser.max_value()),
                Some(format!("shoal group unlink GROUP {name} CLAIM=VALUE")),
            ),
            Self::Disabled => ("your user is disabled".to_owned(), Some("shoal user enable NAME".to_owned())),
        };
        SignInError::NotAdmitted { reason, claims: claims.describe(), command }
    }
}

/// Returns a text such as `; groups gained: ops; groups lost: dev`.
fn group_changes(before: Option<&UserRecord>, after: Option<&UserRecord>) -> String {
    let [before, after] = [before, after].map(|user| user.map_or(&[][..], |user| &user.groups));
    let part = |word: &str, these: &[EntityName], without: &[EntityName]| {
        let names: Vec<&str> =
            these.iter().filter(|name| !without.contains(name)).map(EntityName::as_str).collect();
        if names.is_empty() { String::new() } else { format!("; groups {word}: {}", names.join(", ")) }
    };
    part("gained", after, before) + &part("lost", before, after)
}
