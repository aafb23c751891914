//! `/api/v1/quotas`: limits of a registry or a repository. Only for callers that may manage the cluster.

use axum::Json;
use cluster_core::access::Action;
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::key::RepositoryId;
use cluster_core::record::RegistryDocument;
use cluster_core::state::quota;
use proto::admin::quota::{NewQuota, QuotaInfo, Quotas};
use proto::identity::RegistryId;
use proto::name::RepositoryName;
use proto::settings::Quota;
use serde::Deserialize;

use super::admin_state::AdminState;
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonBody, JsonResponse};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct QuotaQuery {
    /// Registry as `account/region`. By default, the default registry.
    registry: Option<String>,
    /// Repository of the registry. By default, the whole registry.
    repository: Option<String>,
}

/// Registry, and optionally one of its repositories.
type QuotaOwner = (RegistryId, Option<RepositoryName>);

impl QuotaQuery {
    fn owner(self, admin: &AdminState) -> AdminResult<QuotaOwner> {
        let name = self.repository.map(|name| name.parse().map_err(AdminError::invalid)).transpose()?;
        Ok((admin.registry_id(self.registry.as_deref())?, name))
    }
}

/// `GET /api/v1/quotas`.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<Quotas> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let query: QuotaQuery = admin.query()?;
    list_quotas(&admin, &query.owner(&admin)?).await
}

/// `POST /api/v1/quotas`: sets a quota, or restores its default.
pub(super) async fn set(admin: AdminRequest, request: JsonBody<NewQuota>) -> JsonResponse<Quotas> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let query: QuotaQuery = admin.query()?;
    let Json(request) = request?;
    let owner = query.owner(&admin)?;
    let quota: Quota = request.name.parse().map_err(AdminError::invalid)?;
    let id = match &owner.1 {
        Some(_) if !quota.is_of_repository() => {
            return Err(AdminError::Invalid(format!("{quota} is a quota of registries only")));
        }
        Some(name) => quota::repository_quota_id(quota, name),
        None => quota.to_string(),
    };
    let (kind, id) = (RegistryDocument::Quota, id.parse().map_err(AdminError::invalid)?);
    if let Some(limit) = request.limit {
        let (registry, text, condition) = (owner.0.clone(), limit.to_string(), DocumentCondition::Any);
        let document = PutRegistryDocument { registry, kind, id, text, condition, jobs: Vec::new() };
        admin.put_document(document, "quota").await?;
    } else {
        admin.delete_document(&owner.0, kind, id).await?;
    }
    list_quotas(&admin, &owner).await
}

async fn list_quotas(admin: &AdminState, (registry, name): &QuotaOwner) -> JsonResponse<Quotas> {
    let reader = admin.metadata.read().await?;
    let id = name.clone().map(|name| RepositoryId { registry: registry.clone(), name });
    let mut quotas = Vec::new();
    for quota in Quota::ALL.into_iter().filter(|quota| id.is_none() || quota.is_of_repository()) {
        let limit = match &id {
            Some(id) => quota::repository_limit(&reader, id, quota)?,
            None => quota::limit(&reader, registry, quota)?,
        };
        quotas.push(QuotaInfo { name: quota.to_string(), limit, default: quota.default_limit() });
    }
    Ok(Json(Quotas { registry: registry.to_string(), quotas }))
}
