//! Policies of users, groups and roles. They are checked strictly before they are stored.

use cluster_core::command::PrincipalCommand;
use cluster_core::record::Entity;
use cluster_core::state::principal::policy;
use proto::admin::iam::{IamEntityRef, PolicyText};
use proto::credential::PolicyName;
use proto::policy::{Extensions, Policy, PolicyKind};
use runtime::telemetry::log::error_chain;

use super::{Error, IamRequest, IamResponse, Result, action_name, kind_of, respond};

fn check_kind(iam: &IamRequest<'_>, text: &str, kind: PolicyKind) -> Result<()> {
    let policy = Policy::parse(text.as_bytes(), kind, Extensions::Allowed)
        .map_err(|error| Error::Invalid(format!("this is no policy: {}", error_chain(&error))))?;

    iam.control.node.access_settings.check_policy(&policy).map_err(Error::invalid)
}

/// Checks the policy of a principal or token.
pub(super) fn check(iam: &IamRequest<'_>, text: &str) -> Result<()> {
    check_kind(iam, text, PolicyKind::Identity)
}

/// Checks a trust policy, which states who may assume a role.
pub(super) fn check_trust_policy(iam: &IamRequest<'_>, text: &str) -> Result<()> {
    check_kind(iam, text, PolicyKind::Trust)
}

fn authorize_policy(
    iam: &IamRequest<'_>,
    verb: &str,
    entity: &IamEntityRef,
    name: &str,
) -> Result<(Entity, PolicyName)> {
    let action = format!("iam:{verb}{}Policy", action_name(entity.kind));
    let entity = iam.authorize_entity(&action, kind_of(entity.kind), &entity.name)?;
    Ok((entity, name.parse().map_err(Error::invalid)?))
}

fn policy_response(document: String) -> IamResponse {
    let warnings = Policy::parse_stored(document.as_bytes(), PolicyKind::Identity).warnings();
    let warnings = warnings.into_iter().map(|(number, warning)| format!("statement {number}: {warning}"));
    respond(&PolicyText { warnings: warnings.collect(), document })
}

pub(super) async fn put(
    iam: &IamRequest<'_>,
    entity: &IamEntityRef,
    name: &str,
    document: String,
) -> IamResponse {
    let (entity, name) = authorize_policy(iam, "Put", entity, name)?;
    check(iam, &document)?;
    iam.control
        .change_principal(PrincipalCommand::PutPolicy { entity, name, text: document.clone() })
        .await?;
    policy_response(document)
}

pub(super) async fn get(iam: &IamRequest<'_>, entity: &IamEntityRef, name: &str) -> IamResponse {
    let (entity, name) = authorize_policy(iam, "Get", entity, name)?;
    let reader = iam.control.metadata.read().await?;
    iam.exists(&reader, &entity)?;
    let text = policy::policy(&reader, &entity, &name)?;
    policy_response(text.ok_or(Error::NotFound("there is no such policy"))?)
}

pub(super) async fn delete(iam: &IamRequest<'_>, entity: &IamEntityRef, name: &str) -> IamResponse {
    let (entity, name) = authorize_policy(iam, "Delete", entity, name)?;
    iam.change(PrincipalCommand::DeletePolicy { entity, name }).await
}
