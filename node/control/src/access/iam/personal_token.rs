//! Personal tokens: robot tokens that a person makes for herself in the console, to log docker in.
//!
//! She needs no Allow for them, because such a token can do no more than she can, and ends with her sessions.

use auth::actor::Actor;
use auth::console_session::ConsoleSession;
use auth::robot;
use cluster::StateReader;
use cluster_core::access::Caller;
use cluster_core::command::PrincipalCommand;
use cluster_core::command::principal::CreatePersonalToken;
use cluster_core::record::{Owner, Redacted};
use cluster_core::state;
use cluster_core::state::principal::robot_token;
use cluster_core::state::principal::user;
use macros::boxed;
use proto::admin::iam::{RobotToken, RobotTokenInfo};

use super::robot::{LIST_ACTION, REVOKE_ACTION, robot_info};
use super::robot_owner::CREATE_ACTION;
use super::{PAGE_SIZE, named};
use crate::random::random;
use crate::{Control, Error, Result};

/// In characters. The audit log and events show no more of a name.
const MAX_NAME_LENGTH: usize = 64;
/// Maximum lifetime of a personal token, in days.
const MAX_DAYS: u64 = 365;
const DAY_MS: u64 = 24 * 3600 * 1000;

/// A valid name and lifetime.
#[derive(Debug, PartialEq, Eq)]
pub struct NewPersonalToken {
    name: String,
    days: u64,
}

impl NewPersonalToken {
    pub fn parse(name: &str, days: &str) -> Result<Self> {
        let name = name.trim();
        if !(1..=MAX_NAME_LENGTH).contains(&name.chars().count()) || name.chars().any(char::is_control) {
            return Err(Error::Invalid(format!(
                "give the token a name of 1 to {MAX_NAME_LENGTH} characters without control characters, such as laptop"
            )));
        }
        let days = days.parse().ok().filter(|days| (1..=MAX_DAYS).contains(days));
        let days =
            days.ok_or_else(|| Error::Invalid(format!("choose a lifetime of 1 to {MAX_DAYS} days")))?;
        Ok(Self { name: name.to_owned(), days })
    }
}

/// Rights of a user on her personal tokens. Only a Deny or an edge takes one away.
#[derive(Clone, Copy, Debug)]
pub struct PersonalTokenRights {
    pub may_create: bool,
    pub may_list: bool,
    pub may_revoke: bool,
}

fn owner(actor: &Actor) -> Result<Owner> {
    match actor.caller() {
        Caller::Root(account) => Ok(Owner::Root(account.clone())),
        Caller::User(account, name) => Ok(Owner::User(account.clone(), name.clone())),
        _ => Err(Error::LoginNeeded),
    }
}

/// Writes no audit entry.
pub fn rights(control: &Control, actor: &Actor) -> Result<PersonalTokenRights> {
    let may = |action| Ok::<_, Error>(actor.may_for_personal_tokens(named(action)?, owner(actor)?.into())?);
    Ok(PersonalTokenRights {
        may_create: !control.is_edge() && may(CREATE_ACTION)?,
        may_list: may(LIST_ACTION)?,
        may_revoke: !control.is_edge() && may(REVOKE_ACTION)?,
    })
}

/// Returns the caller's personal tokens, the newest first; none if a policy denies her the list.
#[boxed]
pub async fn list(control: &Control, actor: &Actor) -> Result<Vec<RobotTokenInfo>> {
    if !rights(control, actor)?.may_list {
        return Ok(Vec::new());
    }
    of_owner(control, &control.read().await?, &owner(actor)?)
}

fn of_owner(control: &Control, reader: &StateReader, owner: &Owner) -> Result<Vec<RobotTokenInfo>> {
    let mut tokens = robot_token::robot_tokens_of_owner(reader, owner, None, PAGE_SIZE)?.items;
    tokens.retain(|(_, token)| token.personal.is_some());
    tokens.sort_by_key(|(_, token)| std::cmp::Reverse(token.created_ms));
    tokens.into_iter().map(|(id, token)| robot_info(control, reader, id, token)).collect()
}

/// Creates a token for the user of `session`. Only this response contains its password.
///
/// No token can start a session of the console, and so none can make a token that outlasts it.
#[boxed]
pub async fn create(
    control: &Control,
    actor: &Actor,
    session: &ConsoleSession,
    NewPersonalToken { name, days }: NewPersonalToken,
) -> Result<RobotToken> {
    let owner = owner(actor)?;
    actor.with_detail(&name).require_for_personal_tokens(named(CREATE_ACTION)?, owner.clone().into())?;
    control.refuse_on_edge()?;
    // Otherwise the old log time of an idle cluster would shorten the token's lifetime.
    control.metadata.tick().await?;
    let reader = control.metadata.read().await?;
    let expires_ms = state::log_time(&reader)? + days * DAY_MS;
    let user_end_ms = user::credentials_end_ms(&reader, &owner)?;
    let mut namesakes = of_owner(control, &reader, &owner)?;
    drop(reader);
    namesakes.retain(|token| token.name == name);
    if namesakes.iter().any(|token| !token.is_expired) {
        return Err(Error::conflict("you have a token with this name: revoke it, or choose another name"));
    }
    for id in namesakes.iter().filter_map(|ended| robot::parse_id(&ended.id)) {
        control.change_principal(PrincipalCommand::RevokeRobotToken { id }).await?;
    }
    let (id, provider) = (random()?, session.identity.provider.as_ref());
    let (password, hash) = robot::credentials(&random()?);
    let command = CreatePersonalToken {
        id,
        owner,
        name,
        secret_hash: Redacted(hash),
        expires_ms,
        // So a logout during this request ends the token too.
        login_index: session.identity.basis.index.unwrap_or(0),
        provider: provider.map(|provider| provider.name.clone()),
        provider_generation: provider.map(|provider| provider.generation.clone()).unwrap_or_default(),
    };
    control.change_principal(PrincipalCommand::CreatePersonalToken(command)).await?;
    let expires_ms = Some(user_end_ms.map_or(expires_ms, |end_ms| end_ms.min(expires_ms)));
    Ok(RobotToken {
        id: robot::format_id(id),
        user: robot::user_name(id),
        password,
        expires_ms,
        team: None,
        warning: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_needs_a_name_and_an_end() {
        let parsed = NewPersonalToken::parse(" my laptop ", "365").expect("a token");
        assert_eq!(parsed, NewPersonalToken { name: "my laptop".to_owned(), days: 365 });
        assert!(NewPersonalToken::parse(&"é".repeat(MAX_NAME_LENGTH), "1").is_ok());
        for name in ["", "  ", "a\nb", &"a".repeat(MAX_NAME_LENGTH + 1)] {
            assert!(NewPersonalToken::parse(name, "30").is_err(), "{name}");
        }
        for days in ["", "0", "366", "-1", "1.5", "never", "18446744073709551615"] {
            assert!(NewPersonalToken::parse("laptop", days).is_err(), "{days}");
        }
    }
}
