//! Robot tokens, which can be found by id, and by the user or team that owns them.

use proto::grant::GrantPattern;
use proto::identity::AccountId;

use super::super::page::{Page, Row, all_rows, page};
use super::super::records::{ApplyContext, StateError, StateResult, inconsistent, read, write};
use super::account;
use super::check::{CommandResult, check_capacity, check_limit};
use super::entity::check_owner;
use crate::command::principal::{CreatePersonalToken, CreateRobotToken};
use crate::command::{Limit, PrincipalRefusal, ResourceKind};
use crate::record::{Owner, PersonalToken, RobotTokenRecord};
use crate::view::{View, ViewMut};
use crate::{format_level, key};

/// Id of a token. It is not secret.
pub type TokenId = [u8; 16];

fn new_record(create: CreateRobotToken, created_ms: u64) -> RobotTokenRecord {
    let CreateRobotToken { id: _, owner, name, secret_hash, policy, expires_ms, team } = create;
    RobotTokenRecord {
        owner,
        name,
        secret_hash,
        policy,
        expires_ms,
        created_ms,
        team,
        is_replaced: false,
        personal: None,
    }
}

pub(super) fn create<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    create: CreateRobotToken,
) -> CommandResult<(), V> {
    insert(view, context, create.id, new_record(create, context.now_ms))
}

pub(super) fn create_personal<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    create: CreatePersonalToken,
) -> CommandResult<(), V> {
    let CreatePersonalToken { login_index, provider, provider_generation, .. } = create;
    check_limit(provider_generation.len(), Limit::Text)?;
    let record = RobotTokenRecord {
        owner: create.owner,
        name: create.name,
        secret_hash: create.secret_hash,
        policy: None,
        expires_ms: Some(create.expires_ms),
        created_ms: context.now_ms,
        team: None,
        is_replaced: false,
        personal: Some(PersonalToken { login_index, provider, provider_generation, used_ms: None }),
    };
    insert(view, context, create.id, record)
}

pub(super) fn record_use<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &TokenId,
    at_ms: u64,
) -> StateResult<(), V> {
    if let Some(mut token) = robot_token(view, id)?
        && let Some(personal) = &mut token.personal
    {
        personal.used_ms = personal.used_ms.max(Some(at_ms.min(context.now_ms).max(token.created_ms)));
        write(view, key::robot_token(id), &token);
    }
    Ok(())
}

/// Returns how much of [`Limit::RobotTokens`] a token takes. Every user can make personal tokens, which so must not
/// take the room of robots.
fn weight(token: &RobotTokenRecord) -> u32 {
    token.personal.is_none().into()
}

fn insert<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: TokenId,
    record: RobotTokenRecord,
) -> CommandResult<(), V> {
    check_limit(record.name.len(), Limit::Text)?;
    check_limit(record.policy.as_ref().map_or(0, String::len), Limit::TokenPolicyBytes)?;
    check_owner(view, &record.owner)?;
    if let Some(existing) = robot_token(view, &id)? {
        let is_same = existing == RobotTokenRecord { created_ms: existing.created_ms, ..record };
        return if is_same { Ok(()) } else { Err(PrincipalRefusal::Exists(ResourceKind::RobotToken).into()) };
    }
    let (id_of_account, expired) = (record.owner.account(), check_room(view, context, &record)?);
    if weight(&record) > 0 {
        let mut count = account::existing(view, id_of_account)?.robot_tokens;
        for id in &expired {
            count = count.saturating_sub(robot_token(view, id)?.as_ref().map_or(0, weight));
        }
        check_capacity(count as usize, Limit::RobotTokens)?;
    }

    remove(view, &expired)?;
    let mut account = account::existing(view, id_of_account)?;
    account.robot_tokens += weight(&record);
    write(view, key::account(id_of_account), &account);
    put(view, &id, &record);
    Ok(())
}

pub(super) fn replace<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    old_id: &TokenId,
    until_ms: Option<u64>,
    successor: CreateRobotToken,
) -> CommandResult<(), V> {
    if robot_token(view, &successor.id)?.is_some() {
        // The command is repeated, or the id is taken.
        return create(view, context, successor);
    }
    let old = robot_token(view, old_id)?.ok_or(PrincipalRefusal::NotFound(ResourceKind::RobotToken))?;
    let new = new_record(successor.clone(), context.now_ms);
    if old.is_replaced || !old.is_namesake(&new) || old.policy != new.policy {
        return Err(PrincipalRefusal::Changed.into());
    }
    create(view, context, successor)?;
    for (id, token) in namesakes(view, &new)? {
        match until_ms {
            _ if id != *old_id && !token.is_replaced => {}
            None => remove(view, &[id])?,
            Some(until_ms) => {
                let expires_ms = Some(token.expires_ms.map_or(until_ms, |own_ms| own_ms.min(until_ms)));
                put(view, &id, &RobotTokenRecord { expires_ms, is_replaced: true, ..token });
            }
        }
    }
    Ok(())
}

pub(super) fn transfer<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &TokenId,
    team: GrantPattern,
    policy: String,
) -> CommandResult<(), V> {
    check_limit(policy.len(), Limit::TokenPolicyBytes)?;
    let before = robot_token(view, id)?.filter(|token| token.personal.is_none());
    let before = before.ok_or(PrincipalRefusal::NotFound(ResourceKind::RobotToken))?;
    let after = RobotTokenRecord { team: Some(team), policy: Some(policy), ..before.clone() };
    if before.team != after.team {
        let expired = check_room(view, context, &after)?;
        remove(view, &expired)?;
    }
    view.delete(row(id, &before));
    put(view, id, &after);
    Ok(())
}

/// Returns the prefix of the rows that list the tokens of this token's user or team.
fn rows_beside(token: &RobotTokenRecord) -> Vec<u8> {
    match &token.team {
        Some(team) => key::robot_tokens_of_team(token.owner.account(), team),
        None => key::robot_tokens_of_owner(&token.owner),
    }
}

fn row(id: &TokenId, token: &RobotTokenRecord) -> Vec<u8> {
    [rows_beside(token).as_slice(), id].concat()
}

fn put(view: &mut impl ViewMut, id: &TokenId, token: &RobotTokenRecord) {
    view.put(row(id, token), Vec::new());
    write(view, key::robot_token(id), token);
}

/// Fails unless the user or team of `token` can have one more. Returns their expired tokens that go in its place.
fn check_room<V: View>(
    view: &V,
    context: ApplyContext,
    token: &RobotTokenRecord,
) -> CommandResult<Vec<TokenId>, V> {
    let present = all_rows(view, &rows_beside(token), token_id)?;
    let in_account = account::existing(view, token.owner.account())?.robot_tokens as usize;
    // Expired tokens stay while there is room: the time may be wrong, and its repair lets them work again.
    let keeps_others = context.entry_level >= format_level::TIME_REWIND
        && check_capacity(present.len(), Limit::RobotTokensOfOwner).is_ok()
        && check_capacity(in_account, Limit::RobotTokens).is_ok();
    let is_replaced = |old: RobotTokenRecord| {
        old.expires_ms.is_some_and(|until| until < context.now_ms)
            && (!keeps_others || old.name == token.name)
    };
    let mut expired = Vec::new();
    for id in &present {
        expired.extend(robot_token(view, id)?.is_some_and(is_replaced).then_some(*id));
    }
    check_capacity(present.len() - expired.len(), Limit::RobotTokensOfOwner)?;
    Ok(expired)
}

pub(super) fn revoke<V: ViewMut>(view: &mut V, id: &TokenId) -> CommandResult<(), V> {
    robot_token(view, id)?.ok_or(PrincipalRefusal::NotFound(ResourceKind::RobotToken))?;
    remove(view, &[*id])
}

/// Deletes robot tokens. The caller has made all checks.
pub(super) fn remove<V: ViewMut>(view: &mut V, ids: &[TokenId]) -> CommandResult<(), V> {
    for id in ids {
        let Some(token) = robot_token(view, id)? else { continue };
        let mut account = account::existing(view, token.owner.account())?;
        account.robot_tokens = account.robot_tokens.saturating_sub(weight(&token));
        write(view, key::account(token.owner.account()), &account);
        view.delete(key::robot_token(id));
        view.delete(row(id, &token));
    }
    Ok(())
}

/// Returns the ids of the owner's personal tokens, at most [`Limit::RobotTokensOfOwner`].
pub(super) fn ids_of_owner<V: View>(view: &V, owner: &Owner) -> StateResult<Vec<TokenId>, V> {
    all_rows(view, &key::robot_tokens_of_owner(owner), token_id)
}

/// Parses the id at the end of a key.
fn token_id<E: std::error::Error>(row: Row<'_>) -> Result<TokenId, StateError<E>> {
    row.check(row.id.last_chunk::<16>().copied())
}

/// Returns a token, expired or not.
pub fn robot_token<V: View>(view: &V, id: &TokenId) -> StateResult<Option<RobotTokenRecord>, V> {
    read(view, &key::robot_token(id))
}

/// Returns the tokens with the name of `token` that belong to its user or team, expired or not.
pub fn namesakes<V: View>(
    view: &V,
    token: &RobotTokenRecord,
) -> StateResult<Vec<(TokenId, RobotTokenRecord)>, V> {
    let ids = page(view, &rows_beside(token), None::<&[u8]>, usize::MAX, token_id)?;
    Ok(with_records(view, ids)?.items.into_iter().filter(|(_, other)| other.is_namesake(token)).collect())
}

/// Returns the next tokens of an account after the one with this owner and id: those of the root user first, then those
/// of the teams and users by name, and those of one owner by id. Expired tokens are included.
pub fn robot_tokens<V: View>(
    view: &V,
    account: &AccountId,
    after: Option<(&Owner, &TokenId)>,
    limit: usize,
) -> StateResult<Page<(TokenId, RobotTokenRecord)>, V> {
    let prefix = key::robot_tokens(account);
    let after = after.map(|(owner, id)| key::robot_token_of_owner(owner, id));
    let after = after.as_ref().and_then(|key| key.get(prefix.len()..));
    with_records(view, page(view, &prefix, after, limit, token_id)?)
}

/// Returns the next tokens of a user or root user after `after`, ordered by id.
pub fn robot_tokens_of_owner<V: View>(
    view: &V,
    owner: &Owner,
    after: Option<&TokenId>,
    limit: usize,
) -> StateResult<Page<(TokenId, RobotTokenRecord)>, V> {
    with_records(view, page(view, &key::robot_tokens_of_owner(owner), after, limit, token_id)?)
}

/// Returns the tokens of all teams of an account, by team and id.
pub fn robot_tokens_of_teams<V: View>(
    view: &V,
    account: &AccountId,
) -> StateResult<Vec<(TokenId, RobotTokenRecord)>, V> {
    let ids = page(view, &key::robot_tokens_of_teams(account), None::<&[u8]>, usize::MAX, token_id)?;
    Ok(with_records(view, ids)?.items)
}

/// Reads the tokens of all accounts, and returns the values that `keep` gives for them.
pub fn filter_robot_tokens<T, V: View>(
    view: &V,
    keep: impl Fn(TokenId, RobotTokenRecord) -> Option<T>,
) -> StateResult<Vec<T>, V> {
    let kept = all_rows(view, key::ROBOT_TOKENS, |row| Ok(keep(token_id(row)?, row.record()?)))?;
    Ok(kept.into_iter().flatten().collect())
}

fn with_records<V: View>(view: &V, ids: Page<TokenId>) -> StateResult<Page<(TokenId, RobotTokenRecord)>, V> {
    ids.try_map(|id| {
        let record = robot_token(view, &id)?;
        Ok((id, record.ok_or_else(|| inconsistent(key::robot_token(&id), "the robot token has no record"))?))
    })
}
