//! Decides which topics of the settings a user sees.

use ::console::pages::settings::Topic;
use auth::actor::Actor;
use cluster_core::access::{Action, Caller, Resource};
use cluster_core::record::Owner;
use control::access::delegation::Delegation;
use control::{Control, Error, Result};
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::policy::action::ActionName;

/// Whether the user may list a topic. This only chooses links: the operations decide again.
pub(super) fn may_list(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    topic: Topic,
) -> Result<bool> {
    let (account, own) = match actor.caller() {
        Caller::Root(account) => (account, Owner::Root(account.clone())),
        Caller::User(account, name) => (account, Owner::User(account.clone(), name.clone())),
        _ => return Ok(false),
    };
    let may = |action: &str, resource| {
        Ok::<_, Error>(actor.may(action.parse::<ActionName>().map_err(Error::invalid)?, resource)?)
    };
    let in_account = |action| may(action, Resource::Account(account.clone()));
    let is_lead = || Ok::<_, Error>(Delegation::of(control, actor, account)?.is_any());
    Ok(match topic {
        Topic::Members => in_account("iam:GetAccountAuthorizationDetails")? || is_lead()?,
        Topic::Robots => may("shoal:ListRobotTokens", own.into())? || is_lead()?,
        Topic::Retention => actor.may(Ecr::DescribeRepositoryCreationTemplates, registry)? || is_lead()?,
        Topic::Users => in_account("iam:ListUsers")?,
        Topic::Groups => in_account("iam:ListGroups")?,
        Topic::Gates => actor.may(Ecr::GetRegistryScanningConfiguration, registry)?,
        Topic::Caches => actor.may(Ecr::DescribePullThroughCacheRules, registry)?,
        Topic::Webhooks => actor.may(Ecr::PutReplicationConfiguration, registry)? || is_lead()?,
        Topic::Exports => actor.may(Ecr::PutReplicationConfiguration, registry)?,
        Topic::Imports => {
            !control.is_edge()
                && actor.may(Ecr::PutReplicationConfiguration, registry)?
                && actor.may(Ecr::CreatePullThroughCacheRule, registry)?
        }
        Topic::Quotas | Topic::Recalls | Topic::Backups => actor.may_on_cluster(Action::ManageCluster)?,
        Topic::Audit => actor.may_on_cluster(Action::ReadAudit)? || is_lead()?,
    })
}
