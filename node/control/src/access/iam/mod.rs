//! Users, groups, roles, their policies and credentials (`proto::admin::iam`). Handlers get a principal
//! only through [`IamRequest`], which checks the caller's permission.

mod entity;
mod grant;
mod key;
mod policy;
mod robot;
mod simulate;
mod user;
mod who_can;

use crate::{Control, Error, Result};
use cluster::StateReader;
use cluster_core::access::{Caller, Resource};
use cluster_core::command::PrincipalCommand;
use cluster_core::record::{Entity, EntityKind, Owner};
use cluster_core::state::principal::{group, role, user as user_state};
use node_core::auth::actor::Actor;
use proto::admin::iam::{Done, IamCall, IamEntityKind};
use proto::identity::AccountId;
use proto::policy::action::ActionName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const PAGE_SIZE: usize = 1000;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountQuery {
    /// 12 digits. By default, the caller's account.
    pub account: Option<String>,
}

/// IAM request with its caller and account.
struct IamRequest<'a> {
    control: &'a Control,
    /// Its target in the audit log is the detail of the call.
    actor: Actor,
    account: AccountId,
}

/// Response with a document of `proto::admin::iam`.
type IamResponse = Result<serde_json::Value>;

pub async fn call(control: &Control, actor: &Actor, query: AccountQuery, call: IamCall) -> IamResponse {
    let caller_account = actor.caller().account().ok_or(Error::LoginNeeded)?;
    let account = match query.account {
        Some(text) => text.parse().map_err(Error::invalid)?,
        None => caller_account.clone(),
    };
    let actor = actor.clone().with_target(call.detail().map(str::to_owned));
    dispatch(&IamRequest { control, actor, account }, call).await
}

async fn dispatch(iam: &IamRequest<'_>, call: IamCall) -> IamResponse {
    use IamCall as C;
    match call {
        C::CreateUser { name, password } => user::create(iam, &name, password).await,
        C::CreateGroup { name } => entity::create_group(iam, &name).await,
        C::CreateRole { name, trust_policy, max_session_seconds } => {
            entity::create_role(iam, &name, trust_policy, max_session_seconds).await
        }
        C::UpdateRole { name, trust_policy, max_session_seconds } => {
            entity::update_role(iam, &name, trust_policy, max_session_seconds).await
        }
        C::UpdateLoginProfile { user, password } => user::set_password(iam, user.as_deref(), password).await,
        C::RevokeSessions { user } => user::revoke_sessions(iam, user.as_deref()).await,
        C::AddUserToGroup { user, group } => user::add_to_group(iam, &user, &group).await,
        C::RemoveUserFromGroup { user, group } => user::remove_from_group(iam, &user, &group).await,
        C::Get(entity) => entity::get(iam, &entity).await,
        C::List { kind, after } => entity::list(iam, kind, after.as_deref()).await,
        C::Delete { kind, name, force } => entity::delete(iam, kind, &name, force).await,
        C::PutPolicy { entity, policy, document } => policy::put(iam, &entity, &policy, document).await,
        C::GetPolicy { entity, policy } => policy::get(iam, &entity, &policy).await,
        C::DeletePolicy { entity, policy } => policy::delete(iam, &entity, &policy).await,
        C::CreateAccessKey { user } => key::create(iam, user.as_deref()).await,
        C::ListAccessKeys { user } => key::list(iam, user.as_deref()).await,
        C::UpdateAccessKey { user, id, is_active } => key::set(iam, user.as_deref(), &id, is_active).await,
        C::DeleteAccessKey { user, id } => key::delete(iam, user.as_deref(), &id).await,
        C::CreateRobotToken { user, name, policy, grants, ttl_seconds } => {
            let policy = robot::policy(iam, policy, grants)?;
            robot::create(iam, user.as_deref(), name, policy, ttl_seconds).await
        }
        C::ListRobotTokens { user } => robot::list(iam, user.as_deref()).await,
        C::RevokeRobotToken { user, id } => robot::revoke(iam, user.as_deref(), &id).await,
        C::Grant(request) => grant::change(iam, request, grant::Change::Grant).await,
        C::RevokeGrant(request) => grant::change(iam, request, grant::Change::Revoke).await,
        C::WhoCan(request) => who_can::list(iam, request).await,
        C::Simulate { principal, action, resource, context } => {
            simulate::simulate(iam, &principal, &action, &resource, context).await
        }
    }
}

impl IamRequest<'_> {
    /// Fails unless the caller has the permission for `action`, which includes the service, such as `iam:GetUser`.
    fn check_permission(&self, action: &str, resource: Resource) -> Result<()> {
        let action: ActionName = action.parse().map_err(Error::invalid)?;
        Ok(self.actor.require(action, resource)?)
    }

    /// Returns the named principal. Fails unless the caller may run `action` on it.
    fn authorize_entity(&self, action: &str, kind: EntityKind, name: &str) -> Result<Entity> {
        let name = name.parse().map_err(Error::invalid)?;
        let entity = Entity { account: self.account.clone(), kind, name };
        self.check_permission(action, Resource::Entity(entity.clone()))?;
        Ok(entity)
    }

    /// Returns the owner of credentials: the named user, or else the caller itself.
    fn owner(&self, user: Option<&str>) -> Result<Owner> {
        Ok(match (user, self.actor.caller()) {
            (Some(name), _) => Owner::User(self.account.clone(), name.parse().map_err(Error::invalid)?),
            (None, Caller::User(account, name)) if *account == self.account => {
                Owner::User(account.clone(), name.clone())
            }
            // A caller from another account has no permission on it.
            (None, _) => Owner::Root(self.account.clone()),
        })
    }

    /// Like [`Self::owner`]. Fails unless the caller may run `action` on the owner.
    fn authorize_owner(&self, action: &str, user: Option<&str>) -> Result<Owner> {
        let owner = self.owner(user)?;
        self.check_permission(action, owner.clone().into())?;
        Ok(owner)
    }

    /// Fails unless the principal exists with exactly this path and case. This check is needed because policies are
    /// stored under keys without path and case.
    fn exists(&self, view: &StateReader, entity: &Entity) -> Result<()> {
        let (account, name) = (&entity.account, &entity.name);
        let exists = match entity.kind {
            EntityKind::User => user_state::user(view, account, name)?.is_some(),
            EntityKind::Group => group::group(view, account, name)?.is_some(),
            EntityKind::Role => role::role(view, account, name)?.is_some(),
        };
        let not_found = Error::NotFound("there is no such user, group or role: create it first");
        if exists { Ok(()) } else { Err(not_found) }
    }

    /// Like [`Self::exists`], for the owner of credentials. Root always exists.
    fn owner_exists(&self, view: &StateReader, owner: &Owner) -> Result<()> {
        let Owner::User(account, name) = owner else { return Ok(()) };
        let (account, name) = (account.clone(), name.clone());
        self.exists(view, &Entity { account, kind: EntityKind::User, name })
    }

    /// Proposes a change that was authorized before. Returns an empty document.
    async fn change(&self, command: PrincipalCommand) -> IamResponse {
        self.control.change_principal(command).await?;
        respond_done()
    }
}

fn kind_of(kind: IamEntityKind) -> EntityKind {
    match kind {
        IamEntityKind::User => EntityKind::User,
        IamEntityKind::Group => EntityKind::Group,
        IamEntityKind::Role => EntityKind::Role,
    }
}

/// Returns the kind as it appears in the names of IAM actions.
fn action_name(kind: IamEntityKind) -> &'static str {
    match kind {
        IamEntityKind::User => "User",
        IamEntityKind::Group => "Group",
        IamEntityKind::Role => "Role",
    }
}

fn respond(document: &impl Serialize) -> IamResponse {
    let value = serde_json::to_value(document);
    value.map_err(|_| Error::Unavailable("the response cannot be serialized"))
}

fn respond_done() -> IamResponse {
    respond(&Done {})
}
