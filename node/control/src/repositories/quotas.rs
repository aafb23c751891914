//! Limits of a registry or a repository. Only for callers that may manage the cluster.

use crate::documents::{Document, stored_as_json};
use crate::{Control, Error, Result};
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use cluster_core::record::RegistryDocument;
use cluster_core::state::quota;
use node_core::auth::actor::Actor;
use proto::admin::quota::{NewQuota, QuotaInfo, Quotas};
use proto::identity::RegistryId;
use proto::name::RepositoryName;
use proto::settings::Quota;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct QuotaQuery {
    /// Registry as `account/region`. By default, the default registry.
    pub registry: Option<String>,
    /// Repository of the registry. By default, the whole registry.
    pub repository: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct QuotaLimit(u64);

impl Document for QuotaLimit {
    const KIND: RegistryDocument = RegistryDocument::Quota;
    const NOUN: &'static str = "quota";

    stored_as_json!();
}

/// Registry, and optionally one of its repositories.
type QuotaOwner = (RegistryId, Option<RepositoryName>);

impl QuotaQuery {
    fn owner(self, control: &Control) -> Result<QuotaOwner> {
        let name = self.repository.map(|name| name.parse().map_err(Error::invalid)).transpose()?;
        Ok((control.registry_id(self.registry.as_deref())?, name))
    }
}

pub async fn list(control: &Control, actor: &Actor, query: QuotaQuery) -> Result<Quotas> {
    actor.require_on_cluster(Action::ManageCluster)?;
    list_quotas(control, &query.owner(control)?).await
}

/// Sets a quota, or restores its default.
pub async fn set(control: &Control, actor: &Actor, query: QuotaQuery, request: NewQuota) -> Result<Quotas> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let owner = query.owner(control)?;
    let quota: Quota = request.name.parse().map_err(Error::invalid)?;
    let id = match &owner.1 {
        Some(_) if !quota.is_of_repository() => {
            return Err(Error::Invalid(format!("{quota} is a quota of registries only")));
        }
        Some(name) => quota::repository_quota_id(quota, name),
        None => quota.to_string(),
    };
    let (documents, id) = (control.documents(actor, &owner.0), id.parse().map_err(Error::invalid)?);
    match request.limit {
        Some(limit) => drop(documents.put(&id, QuotaLimit(limit)).await?),
        None => drop(documents.delete::<QuotaLimit>(&id).await?),
    }
    list_quotas(control, &owner).await
}

async fn list_quotas(control: &Control, (registry, name): &QuotaOwner) -> Result<Quotas> {
    let reader = control.metadata.read().await?;
    let id = name.clone().map(|name| RepositoryId { registry: registry.clone(), name });
    let mut quotas = Vec::new();
    for quota in Quota::ALL.into_iter().filter(|quota| id.is_none() || quota.is_of_repository()) {
        let limit = match &id {
            Some(id) => quota::repository_limit(&reader, id, quota)?,
            None => quota::limit(&reader, registry, quota)?,
        };
        quotas.push(QuotaInfo { name: quota.to_string(), limit, default: quota.default_limit() });
    }
    Ok(Quotas { registry: registry.to_string(), quotas })
}
