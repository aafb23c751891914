//! Simulates a request (IAM: `SimulatePrincipalPolicy`). The decision is the one that a real request would get.

use cluster_core::access::{Action, Caller, Context, Permission, Resource};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Entity, EntityKind};
use proto::admin::iam::SimulationResult;
use proto::arn::{PrincipalArn, arn_parts};
use proto::identity::{AccountId, RegistryId};
use proto::policy::action::ActionName;
use proto::policy::key::ConditionKey;

use super::{Error, IamRequest, IamResponse, Result, respond};

/// Maximum number of context values, and maximum length of one in bytes.
const MAX_CONTEXT_VALUES: usize = 100;
const MAX_VALUE_LENGTH: usize = 2048;

pub(super) async fn simulate(
    iam: &IamRequest<'_>,
    principal: &str,
    action: &str,
    resource: &str,
    context: Vec<(String, String)>,
) -> IamResponse {
    let caller = parse_caller(principal)?;
    let action: ActionName = action.parse().map_err(Error::invalid)?;
    let resource = parse_resource(resource, &iam.account, iam)?;
    let accounts = [caller.account(), Some(resource.account())];
    if accounts.into_iter().flatten().all(|account| *account == iam.account) {
        iam.check_permission("iam:SimulatePrincipalPolicy", Resource::Account(iam.account.clone()))?;
    } else {
        // The response shows policies of several accounts.
        iam.actor.for_reading().require_on_cluster(Action::ManageCluster)?;
    }
    let context = parse_context(iam.control.node.authorizer.time_conditions(), context)?;
    let reader = iam.control.metadata.read().await?;
    let permission = Permission::for_operation(action, resource);
    let explanation = iam.control.node.authorizer.explain(&reader, caller, &permission, context)?;
    let (is_allowed, reason) = explanation.ok_or(Error::NotFound("there is no such principal"))?;
    respond(&SimulationResult { is_allowed, reason })
}

fn parse_caller(text: &str) -> Result<Caller> {
    if text == "*" {
        return Ok(Caller::Anonymous);
    }
    match text.parse().map_err(Error::invalid)? {
        PrincipalArn::Root(account) => Ok(Caller::Root(account)),
        PrincipalArn::User(account, name) => Ok(Caller::User(account, name)),
        PrincipalArn::Role(..) | PrincipalArn::Session(..) => {
            Err(Error::invalid("expected the ARN of a user or root, or * for anonymous"))
        }
    }
}

fn parse_resource(text: &str, account: &AccountId, iam: &IamRequest<'_>) -> Result<Resource> {
    let registry = |account: AccountId, region: &str| {
        let default = &iam.control.default_registry().region;
        let region = if region.is_empty() { Ok(default.clone()) } else { region.parse() };
        region.map(|region| RegistryId { account, region }).map_err(Error::invalid)
    };
    if text == "*" {
        return Ok(Resource::Registry(registry(account.clone(), "")?));
    }
    let invalid = || Error::invalid("expected * or the ARN of a repository, user, group or role");
    let [_, partition, service, region, account, resource] = arn_parts(text).ok_or_else(invalid)?;
    let account: AccountId = account.parse().map_err(|_| invalid())?;
    let (kind, name) = resource.split_once('/').unwrap_or((resource, ""));
    let entity = |kind| {
        let name = name.parse().map_err(Error::invalid)?;
        Ok(Resource::Entity(Entity { account: account.clone(), kind, name }))
    };
    match (partition, service, kind) {
        ("aws", "ecr" | "ecr-public", "repository") => {
            let name = name.parse().map_err(Error::invalid)?;
            let registry = match service {
                "ecr-public" => RegistryId::public(account.clone()),
                _ => registry(account.clone(), region)?,
            };
            Ok(Resource::Repository(RepositoryId { registry, name }))
        }
        ("aws", "iam", "user") => entity(EntityKind::User),
        ("aws", "iam", "group") => entity(EntityKind::Group),
        ("aws", "iam", "role") => entity(EntityKind::Role),
        _ => Err(invalid()),
    }
}

fn parse_context(mut context: Context, values: Vec<(String, String)>) -> Result<Context> {
    if values.len() > MAX_CONTEXT_VALUES || values.iter().any(|(_, value)| value.len() > MAX_VALUE_LENGTH) {
        return Err(Error::Invalid(format!(
            "the context may have {MAX_CONTEXT_VALUES} values of {MAX_VALUE_LENGTH} bytes each"
        )));
    }
    for (key, value) in values {
        context.insert(key.parse::<ConditionKey>().map_err(Error::invalid)?, value);
    }
    Ok(context)
}
