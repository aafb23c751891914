//! Grants for CI jobs and pods. Each workload has a role, whose trust policy accepts only its tokens.

use std::sync::Arc;

use auth::provider::Provider;
use cluster_core::access::Resource;
use cluster_core::command::PrincipalCommand;
use cluster_core::command::principal::{CreateRole, Deletion};
use cluster_core::record::Entity;
use cluster_core::state::principal::role;
use proto::admin::iam::{IamEntityKind, IamEntityRef, WorkloadGrant, WorkloadRole};
use proto::admin::providers::ProviderSettings;
use proto::grant::Grant;
use proto::oidc::workload::{Platform, Workload, WorkloadRequest};

use super::grant::{self, Change};
use super::{Error, IamRequest, IamResponse, Result, named, respond};
use crate::access::providers;

/// Longest session of a new role, in seconds. A session lasts an hour unless the job asks for more, and a job at
/// GitHub ends after six.
const MAX_SESSION_SECONDS: u32 = 6 * 3600;

/// Returns the workload with its role and grant. Fails unless the caller may make the change.
fn authorize(
    iam: &IamRequest<'_>,
    request: WorkloadGrant,
    change: Change,
) -> Result<(Workload, Entity, Grant)> {
    let workload = Workload::new(&request.workload).map_err(Error::invalid)?;
    let name = workload.role().ok_or_else(|| Error::invalid("this workload cannot have a role"))?;
    let grant =
        Grant { right: request.right, repositories: request.repositories, owner: iam.account.clone() };
    let role = IamEntityRef { kind: IamEntityKind::Role, name: name.to_string() };
    Ok((workload, grant::authorize(iam, &role, &grant, change)?, grant))
}

pub(super) async fn grant(iam: &IamRequest<'_>, request: WorkloadGrant) -> IamResponse {
    let WorkloadRequest { branch, environment, protected, .. } = &request.workload;
    let has_only_environment = environment.is_some() && branch.is_none() && !protected;
    let (workload, role, grant) = authorize(iam, request, Change::Grant)?;
    let provider = provider(iam, &workload).await?;
    let audience = provider.stored.audiences.first().cloned().ok_or_else(|| {
        Error::Conflict(format!(
            "{0} accepts no audience: run `shoal provider update {0} --audience HOST`",
            provider.name
        ))
    })?;
    create_role(iam, &workload, &role, &grant).await?;
    grant::change_entity_policy(iam, &role, &grant, Change::Grant).await?;
    let warning = (workload.matches_reusable_name && workload.platform == Platform::GitHub).then_some(
        "if the owner is deleted or renamed, others can register its name and get this permission: to prevent that, \
         write github:OWNER@ID/REPOSITORY@ID, with the ids that `gh api repos/OWNER/REPOSITORY --jq .owner.id,.id` prints",
    );
    let of_environment = has_only_environment.then_some(
        "any job of the project can name this environment, also that of a pull request: limit the environment to \
         some branches at the platform, or grant with --branch too",
    );
    let of_host = iam.warning_of_host();
    let warnings = Vec::from_iter(of_environment.into_iter().chain(warning).chain(of_host.as_deref()));
    let warning = (!warnings.is_empty()).then(|| warnings.join("; also, "));
    respond(&WorkloadRole {
        platform: workload.platform,
        provider: provider.name.to_string(),
        role: role.name.to_string(),
        role_arn: role.arn().to_string(),
        audience,
        url: iam.control.node.public_url.as_ref().map(ToString::to_string),
        warning,
    })
}

/// Returns the provider of a workload. That of github.com or gitlab.com is created if the caller may do so.
async fn provider(iam: &IamRequest<'_>, workload: &Workload) -> Result<Arc<Provider>> {
    let find = || providers::find(iam.control, &iam.account, &workload.provider);
    if let (None, Some(issuer)) = (find().await?, workload.public_issuer) {
        if iam.control.node.public_url.is_none() {
            return Err(Error::Conflict(format!(
                "tokens need this registry's name as their audience: start the nodes with --public-url, or run \
                 `shoal provider create --issuer {issuer} --audience HOST` first"
            )));
        }
        let settings = ProviderSettings { issuer: Some(issuer.to_owned()), ..ProviderSettings::default() };
        providers::create_in(iam.control, &iam.actor, &iam.account, settings).await?;
    }
    find().await?.ok_or(providers::NOT_FOUND)
}

async fn create_role(iam: &IamRequest<'_>, workload: &Workload, role: &Entity, grant: &Grant) -> Result<()> {
    let (Entity { account, name, .. }, trust_policy) = (role.clone(), workload.trust_policy(&role.account));
    match role::role_by_name(&iam.control.metadata.read().await?, &account, name.as_str())? {
        Some(existing) if existing.head.name == name && existing.trust_policy == trust_policy => {
            return Ok(());
        }
        Some(_) => {
            return Err(Error::Conflict(format!(
                "the role {name} has a trust policy of its own: check it with `shoal role show {name}`, then grant to role/{name}"
            )));
        }
        None => {}
    }
    iam.delegation()?.require(
        named("iam:CreateRole")?,
        Resource::Entity(role.clone()),
        grant::is_delegated(iam, grant)?,
    )?;
    super::policy::check_trust_policy(iam, &trust_policy)?;
    let create = CreateRole { account, name, trust_policy, max_session_seconds: MAX_SESSION_SECONDS };
    iam.control.change_principal(PrincipalCommand::CreateRole(create)).await
}

pub(super) async fn revoke(iam: &IamRequest<'_>, request: WorkloadGrant) -> IamResponse {
    let (workload, entity, grant) = authorize(iam, request, Change::Revoke)?;
    let record = role::role(&iam.control.metadata.read().await?, &entity.account, &entity.name)?;
    let record = record.ok_or(Error::NotFound(
        "this workload has no grant: give the same --branch and other options as for the grant, see `shoal grants`",
    ))?;
    let done = grant::change_entity_policy(iam, &entity, &grant, Change::Revoke).await?;
    let may_delete = grant::is_delegated(iam, &grant)?
        || iam.actor.may(named("iam:DeleteRole")?, Resource::Entity(entity.clone()))?;
    if may_delete && record.trust_policy == workload.trust_policy(&entity.account) {
        // Refused while the role has other policies, and then it stays.
        let _ = iam.change(PrincipalCommand::Delete { entity, deletion: Deletion::IfEmpty }).await;
    }
    Ok(done)
}
