//! Users, groups, roles, their policies and credentials (`proto::admin::iam`). Handlers get a principal
//! only through [`IamRequest`], which checks the caller's permission.

mod administrator;
pub(crate) mod adoption;
mod entity;
pub(crate) mod grant;
mod key;
pub mod personal_token;
mod policy;
mod remains;
mod robot;
mod robot_owner;
mod robot_replacement;
mod simulate;
mod user;
mod who_can;
mod workload;

pub(crate) use self::robot::robot_info;
pub use super::account_query::AccountQuery;
use super::delegation::Delegation;
use crate::{Control, Error, Result, unmatched};
use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::{Caller, Resource};
use cluster_core::command::PrincipalCommand;
use cluster_core::record::{Entity, EntityKind, Owner};
use cluster_core::state::principal::{group, role, user as user_state};
use macros::boxed;
use proto::admin::iam::{Done, IamCall, IamEntityKind};
use proto::arn::EntityName;
use proto::grant::GrantPattern;
use proto::identity::{AccountId, RegistryId};
use proto::policy::action::ActionName;
use serde::Serialize;
use serde_json::Value;

const PAGE_SIZE: usize = 1000;
pub(super) const PASSWORD_ACTION: &str = "iam:UpdateLoginProfile";

/// IAM request with its caller and account.
struct IamRequest<'a> {
    control: &'a Control,
    /// Its target in the audit log is the detail of the call.
    actor: Actor,
    account: AccountId,
}

impl IamRequest<'_> {
    /// Returns a warning for a new login of another account than the default one. Commands print the host that they have
    /// used themselves, which is usually that of the default account.
    fn warning_of_host(&self) -> Option<String> {
        let (account, default) = (&self.account, self.control.default_registry());
        (*account != default.account).then(|| {
            format!(
                "log in at a host of the account {account}, such as {account}.dkr.ecr.{}.DOMAIN: other hosts belong to \
                 the account {}",
                default.region, default.account
            )
        })
    }
}

/// Response with a document of `proto::admin::iam`.
type IamResponse = Result<Value>;

#[boxed]
pub async fn call(control: &Control, actor: &Actor, query: AccountQuery, call: IamCall) -> IamResponse {
    let account = query.account_or_own(actor)?;
    let mut actor = actor.clone().with_target(call.detail().map(str::to_owned));
    if let Some(pattern) = pattern_of_grant(&call, &account) {
        actor = actor.about(&account, pattern.as_str());
    }
    let (iam, patterns) = (IamRequest { control, actor, account }, granted_patterns(&call));
    let leadership = remains::Leadership::before(&iam, &call);
    let response = dispatch(&iam, call).await?;
    let mut notes = leadership.map(|leadership| leadership.notes(&iam)).unwrap_or_default();
    if !patterns.is_empty() {
        let registry = RegistryId { account: iam.account, region: control.default_registry().region.clone() };
        notes.extend(unmatched::notes(control, &iam.actor, &registry, &patterns));
    }
    Ok(with_notes(response, notes))
}

/// Adds remarks for people to a response.
fn with_notes(mut response: Value, notes: Vec<String>) -> Value {
    if let Some(members) = response.as_object_mut().filter(|_| !notes.is_empty())
        && let Value::Array(all) = members.entry("notes").or_insert_with(|| Value::Array(Vec::new()))
    {
        all.extend(notes.into_iter().map(Value::from));
    }
    response
}

/// Returns the repositories of `account` on which a call gives or takes a grant.
fn pattern_of_grant<'c>(call: &'c IamCall, account: &AccountId) -> Option<&'c GrantPattern> {
    match call {
        IamCall::Grant(grant) | IamCall::RevokeGrant(grant) => {
            grant.owner.as_ref().is_none_or(|owner| owner == account).then_some(&grant.repositories)
        }
        IamCall::GrantWorkload(grant) | IamCall::RevokeWorkloadGrant(grant) => Some(&grant.repositories),
        _ => None,
    }
}

/// Returns the repositories of the own account on which a call gives permissions.
fn granted_patterns(call: &IamCall) -> Vec<String> {
    match call {
        IamCall::Grant(grant) if grant.owner.is_none() => vec![grant.repositories.to_string()],
        IamCall::GrantWorkload(grant) => vec![grant.repositories.to_string()],
        IamCall::CreateRobotToken { grants, .. } | IamCall::TransferRobotToken { grants, .. } => {
            grants.iter().map(|grant| grant.repositories.to_string()).collect()
        }
        _ => Vec::new(),
    }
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
        C::SetUserDisabled { user, is_disabled } => user::set_disabled(iam, &user, is_disabled).await,
        C::LinkUser { user, provider, subject } => user::link(iam, &user, &provider, subject).await,
        C::UnlinkUser { user } => user::unlink(iam, &user).await,
        C::SetAdministrator { entity, is_administrator } => {
            administrator::set(iam, &entity, is_administrator).await
        }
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
        C::CreateRobotToken { user, team, name, policy, grants, ttl_seconds } => {
            let owner = robot_owner::of_new(iam, user.as_deref(), team, grants)?;
            robot::create(iam, owner, name, policy, ttl_seconds).await
        }
        C::ReplaceRobotToken { user, team, id, grants, overlap_seconds, ttl_seconds } => {
            let old = robot::find(iam, (user.as_deref(), &id), team.as_ref()).await?;
            robot_replacement::replace(iam, old, grants, overlap_seconds, ttl_seconds).await
        }
        C::TransferRobotToken { user, id, team, grants } => {
            robot::transfer(iam, (user.as_deref(), &id), team, grants).await
        }
        C::ListManagedRobotTokens {} => robot::list_managed(iam).await,
        C::ListRobotTokens { user } => robot::list(iam, user.as_deref()).await,
        C::RevokeRobotToken { user, id } => robot::revoke(iam, user.as_deref(), &id).await,
        C::Grant(request) => grant::change(iam, request, grant::Change::Grant).await,
        C::RevokeGrant(request) => grant::change(iam, request, grant::Change::Revoke).await,
        C::GrantWorkload(request) => workload::grant(iam, request).await,
        C::RevokeWorkloadGrant(request) => workload::revoke(iam, request).await,
        C::ListGrants {} => grant::list(iam).await,
        C::WhoCan(request) => who_can::list(iam, request).await,
        C::Simulate { principal, action, resource, context } => {
            simulate::simulate(iam, &principal, &action, &resource, context).await
        }
    }
}

impl IamRequest<'_> {
    /// Fails unless the caller has the permission for `action`, which includes the service, such as `iam:GetUser`.
    fn check_permission(&self, action: &str, resource: Resource) -> Result<()> {
        Ok(self.actor.require(named(action)?, resource)?)
    }

    fn delegation(&self) -> Result<Delegation<'_>> {
        Delegation::of(self.control, &self.actor, &self.account)
    }

    /// Parses the name of a principal. A user can be named without its path, as at a login.
    fn entity(&self, kind: EntityKind, name: &str) -> Result<Entity> {
        let mut name: EntityName = name.parse().map_err(Error::invalid)?;
        if kind == EntityKind::User
            && let Some(user) =
                user_state::user_by_name(&self.control.metadata.read_local()?, &self.account, name.as_str())?
            && user.head.name.name() == name.as_str()
        {
            name = user.head.name;
        }
        Ok(Entity { account: self.account.clone(), kind, name })
    }

    /// Returns the named principal. Fails unless the caller may run `action` on it.
    fn authorize_entity(&self, action: &str, kind: EntityKind, name: &str) -> Result<Entity> {
        let entity = self.entity(kind, name)?;
        self.check_permission(action, Resource::Entity(entity.clone()))?;
        Ok(entity)
    }

    /// Returns the owner of credentials: the named user, or else the caller itself.
    fn owner(&self, user: Option<&str>) -> Result<Owner> {
        Ok(match (user, self.actor.caller()) {
            (Some(name), _) => Owner::User(self.account.clone(), self.entity(EntityKind::User, name)?.name),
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
        let exists = |kind| {
            Ok::<_, Error>(match kind {
                EntityKind::User => user_state::user(view, account, name)?.is_some(),
                EntityKind::Group => group::group(view, account, name)?.is_some(),
                EntityKind::Role => role::role(view, account, name)?.is_some(),
            })
        };
        if exists(entity.kind)? {
            return Ok(());
        }
        for (kind, word) in
            [(EntityKind::Group, "group"), (EntityKind::Role, "role"), (EntityKind::User, "user")]
        {
            if exists(kind)? {
                return Err(Error::NotFoundWithHint(format!(
                    "{name} is a {word}: if you mean that one, and a command takes any kind, write {word}/{name}"
                )));
            }
        }
        Err(Error::NotFound("there is no such user, group or role: create it first"))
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

fn named(action: &str) -> Result<ActionName> {
    action.parse().map_err(Error::invalid)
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
