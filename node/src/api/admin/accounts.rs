//! `/api/v1/accounts`: creates accounts, and resets the password of their roots. Only for callers that may manage the
//! cluster.

use axum::Json;
use axum::extract::Path;
use cluster_core::access::Action;
use cluster_core::command::PrincipalCommand;
use cluster_core::command::principal::{CreateAccount, PasswordChange, SetLogin, TokenChange};
use cluster_core::record::{AccountRecord, Owner, Redacted};
use cluster_core::state::principal::account;
use proto::admin::iam::{AccountInfo, Accounts, Done, NewAccount, NewRootPassword};
use proto::identity::AccountId;

use super::admin_state::AdminState;
use super::names::PageQuery;
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonBody, JsonResponse};
use node_core::auth::Secret;

const PAGE_SIZE: usize = 1000;
/// Minimum length of a password in characters (NIST SP 800-63B §3.1.1.2 requires 15 if there is no second factor, and
/// never less than 8).
const MIN_PASSWORD_LENGTH: usize = 8;
/// Maximum length of a password in bytes.
const MAX_PASSWORD_LENGTH: usize = 1024;

/// `GET /api/v1/accounts`.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<Accounts> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let query: PageQuery = admin.query()?;
    let after = query.after.map(|text| text.parse().map_err(AdminError::invalid)).transpose()?;
    let page = account::accounts(&admin.metadata.read().await?, after.as_ref(), PAGE_SIZE)?;
    let to_info = |(id, record): (AccountId, AccountRecord)| AccountInfo {
        id: id.to_string(),
        name: record.name,
        created_ms: record.created_ms,
        users: record.users,
        groups: record.groups,
        roles: record.roles,
        robot_tokens: record.robot_tokens,
    };
    Ok(Json(Accounts { accounts: page.items.into_iter().map(to_info).collect(), more: page.more }))
}

/// `POST /api/v1/accounts`: creates an account.
pub(super) async fn create(admin: AdminRequest, request: JsonBody<NewAccount>) -> JsonResponse<Done> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let Json(request) = request?;
    let account: AccountId = request.id.parse().map_err(AdminError::invalid)?;
    if request.name.is_empty() || request.name.chars().any(char::is_control) {
        return Err(AdminError::invalid("an account needs a name without control characters"));
    }
    let root_password_hash = hash_password(&admin, request.root_password).await?;
    let command = CreateAccount { account, name: request.name, root_password_hash };
    admin.change_principal(PrincipalCommand::CreateAccount(command)).await?;
    Ok(Json(Done {}))
}

/// `POST /api/v1/accounts/{id}/root`: sets the password of the account's root.
pub(super) async fn set_root_password(
    admin: AdminRequest,
    Path(id): Path<String>,
    request: JsonBody<NewRootPassword>,
) -> JsonResponse<Done> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let Json(request) = request?;
    let account: AccountId = id.parse().map_err(AdminError::invalid)?;
    let password = PasswordChange::Set(hash_password(&admin, request.root_password).await?);
    let owner = Owner::Root(account);
    let login = SetLogin { owner, password, tokens: TokenChange::Invalidate };
    admin.change_principal(PrincipalCommand::SetLogin(login)).await?;
    Ok(Json(Done {}))
}

/// Checks a password and returns its hash.
pub(super) async fn hash_password(admin: &AdminState, password: String) -> AdminResult<Redacted<String>> {
    let has_valid_length =
        password.chars().count() >= MIN_PASSWORD_LENGTH && password.len() <= MAX_PASSWORD_LENGTH;
    if !has_valid_length || password.chars().any(char::is_control) {
        let rule = format!(
            "a password has {MIN_PASSWORD_LENGTH} characters or more, and at most {MAX_PASSWORD_LENGTH} bytes"
        );
        return Err(AdminError::Invalid(rule));
    }
    let hash = admin.authenticator.hash(Secret::new(password)).await;
    hash.map(Redacted).ok_or(AdminError::Unavailable("the password cannot be hashed just now"))
}
