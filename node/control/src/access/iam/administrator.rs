//! Administrators: users, groups and roles with one fixed policy that allows everything in their account.

use cluster::StateReader;
use cluster_core::command::PrincipalCommand;
use cluster_core::record::Entity;
use cluster_core::state::principal::policy;
use proto::admin::iam::IamEntityRef;
use proto::credential::PolicyName;

use super::{Error, IamRequest, IamResponse, Result, action_name, kind_of};

const POLICY_NAME: &str = "administrator";
const POLICY: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;

fn policy_name() -> Result<PolicyName> {
    POLICY_NAME.parse().map_err(Error::invalid)
}

pub(super) fn is_administrator(reader: &StateReader, entity: &Entity) -> Result<bool> {
    Ok(policy::policy(reader, entity, &policy_name()?)?.as_deref() == Some(POLICY))
}

pub(super) async fn set(
    iam: &IamRequest<'_>,
    principal: &IamEntityRef,
    is_administrator: bool,
) -> IamResponse {
    let action = format!(
        "iam:{}{}Policy",
        if is_administrator { "Put" } else { "Delete" },
        action_name(principal.kind)
    );
    let (entity, name) =
        (iam.authorize_entity(&action, kind_of(principal.kind), &principal.name)?, policy_name()?);
    let stored = {
        let reader = iam.control.metadata.read().await?;
        iam.exists(&reader, &entity)?;
        policy::policy(&reader, &entity, &name)?
    };
    match stored.as_deref() {
        None | Some(POLICY) if is_administrator => {
            iam.change(PrincipalCommand::PutPolicy { entity, name, text: POLICY.to_owned() }).await
        }
        Some(POLICY) => iam.change(PrincipalCommand::DeletePolicy { entity, name }).await,
        None => Err(Error::Conflict(format!(
            "{principal} was not made an administrator itself: `shoal {} show` lists its groups and policies",
            principal.kind
        ))),
        Some(_) => Err(Error::Conflict(format!(
            "{principal} has a hand-written policy named {POLICY_NAME}: change it with `shoal policy`"
        ))),
    }
}
