//! Creates accounts, and resets the password of their roots. Only for callers that may manage the
//! cluster.

use auth::Secret;
use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::command::PrincipalCommand;
use cluster_core::command::principal::{CreateAccount, PasswordChange, SetLogin, TokenChange};
use cluster_core::record::{AccountRecord, Owner, Redacted};
use cluster_core::state::principal::account;
use macros::boxed;
use proto::admin::iam::{AccountInfo, Accounts, Done, NewAccount, NewRootPassword};
use proto::identity::AccountId;

use crate::names::PageQuery;
use crate::{Control, Error, Result};

const PAGE_SIZE: usize = 1000;
/// Minimum length of a password in characters.
///
/// NIST SP 800-63B §3.1.1.2 requires 15 if there is no second factor, and never less than 8.
const MIN_PASSWORD_LENGTH: usize = 8;
/// Maximum length of a password in bytes.
const MAX_PASSWORD_LENGTH: usize = 1024;

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: PageQuery) -> Result<Accounts> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let after = query.after.map(|text| text.parse().map_err(Error::invalid)).transpose()?;
    let page = account::accounts(&control.metadata.read().await?, after.as_ref(), PAGE_SIZE)?;
    let to_info = |(id, record): (AccountId, AccountRecord)| AccountInfo {
        id: id.to_string(),
        name: record.name,
        created_ms: record.created_ms,
        users: record.users,
        groups: record.groups,
        roles: record.roles,
        robot_tokens: record.robot_tokens,
    };
    Ok(Accounts { accounts: page.items.into_iter().map(to_info).collect(), more: page.more })
}

/// Creates an account.
#[boxed]
pub async fn create(control: &Control, actor: &Actor, request: NewAccount) -> Result<Done> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let account: AccountId = request.id.parse().map_err(Error::invalid)?;
    if request.name.is_empty() || request.name.chars().any(char::is_control) {
        return Err(Error::invalid("an account needs a name without control characters"));
    }
    let root_password_hash = hash_password(control, request.root_password).await?;
    let command = CreateAccount { account, name: request.name, root_password_hash };
    control.change_principal(PrincipalCommand::CreateAccount(command)).await?;
    Ok(Done {})
}

/// Sets the password of the account's root.
#[boxed]
pub async fn set_root_password(
    control: &Control,
    actor: &Actor,
    id: String,
    request: NewRootPassword,
) -> Result<Done> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let account: AccountId = id.parse().map_err(Error::invalid)?;
    let password = PasswordChange::Set(hash_password(control, request.root_password).await?);
    let owner = Owner::Root(account);
    let login = SetLogin { owner, password, tokens: TokenChange::Invalidate };
    control.change_principal(PrincipalCommand::SetLogin(login)).await?;
    Ok(Done {})
}

/// Checks a password and returns its hash.
pub(crate) async fn hash_password(control: &Control, password: String) -> Result<Redacted<String>> {
    let has_valid_length =
        password.chars().count() >= MIN_PASSWORD_LENGTH && password.len() <= MAX_PASSWORD_LENGTH;
    if !has_valid_length || password.chars().any(char::is_control) {
        let rule = format!(
            "a password has {MIN_PASSWORD_LENGTH} characters or more, and at most {MAX_PASSWORD_LENGTH} bytes"
        );
        return Err(Error::Invalid(rule));
    }
    let hash = control.node.authenticator.hash(Secret::new(password)).await;
    hash.map(Redacted).ok_or(Error::Unavailable("the password cannot be hashed just now"))
}
