//! Limits of a registry, of the repositories with a prefix, or of one repository. Callers that may manage the
//! cluster set them. Leads see those of their teams.

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::json_document;
use cluster_core::key::RepositoryId;
use cluster_core::state::{quota, usage};
use macros::boxed;
use proto::admin::quota::{NewQuota, QuotaInfo, Quotas, RepositoryQuota};
use proto::admin::setting::Changed;
use proto::identity::RegistryId;
use proto::name::RepositoryName;
use proto::settings::{DocumentId, Quota, matches_wildcards};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::access::delegation::ReportScope;
use crate::documents::{Fields, JSON_FIELDS, Setting, Stored};
use crate::{Control, Error, Result, unmatched};

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct QuotaQuery {
    /// Registry as `account/region`. By default, the default registry.
    pub registry: Option<String>,
    /// Repository of the registry, or a prefix such as `team/*`. By default, the whole registry.
    pub repository: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct QuotaLimit(u64);

json_document!(QuotaLimit, Quota);

impl Setting for QuotaLimit {
    const NOUN: &'static str = "quota";
    const FIELDS: Fields = JSON_FIELDS;

    fn pattern<'a>(&'a self, id: &'a DocumentId) -> Option<&'a str> {
        id.as_str().split_once('/').map(|(_, repositories)| repositories)
    }

    fn compared(&self, id: &DocumentId) -> Value {
        let quota = id.as_str().split('/').next().and_then(|name| name.parse::<Quota>().ok());
        json!({"limit": quota.map_or_else(|| self.0.to_string(), |quota| quota.format_exactly(self.0))})
    }
}

enum Scope {
    Registry,
    Repository(RepositoryName),
    /// The repositories whose names begin with this name and a slash.
    Prefix(RepositoryName),
}

impl Scope {
    fn parse(text: Option<&str>) -> Result<Self> {
        let Some(text) = text else { return Ok(Self::Registry) };
        let name = text.strip_suffix("/*");
        if name.unwrap_or(text).contains('*') {
            return Err(Error::invalid(
                "a quota is for one repository, or for a prefix that ends with /*, such as team/*",
            ));
        }
        let parsed = name.unwrap_or(text).parse().map_err(Error::invalid)?;
        Ok(if name.is_some() { Self::Prefix(parsed) } else { Self::Repository(parsed) })
    }

    fn has(&self, quota: Quota) -> bool {
        match self {
            Self::Registry => true,
            Self::Repository(_) => quota.is_of_repository(),
            Self::Prefix(_) => quota.is_of_prefix(),
        }
    }

    fn document_id(&self, quota: Quota) -> String {
        match self {
            Self::Registry => quota.to_string(),
            Self::Repository(name) => quota::quota_id(quota, name.as_str()),
            Self::Prefix(name) => quota::quota_id(quota, &format!("{name}/*")),
        }
    }

    fn limit(&self, reader: &StateReader, registry: &RegistryId, quota: Quota) -> Result<u64> {
        Ok(match self {
            Self::Registry => quota::limit(reader, registry, quota)?,
            Self::Repository(name) => quota::repository_limit(
                reader,
                &RepositoryId { registry: registry.clone(), name: name.clone() },
                quota,
            )?,
            Self::Prefix(name) => quota::prefix_limit(reader, registry, name, quota)?,
        })
    }
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: QuotaQuery) -> Result<Quotas> {
    let visible = ReportScope::of(control, actor, Action::ManageCluster)?;
    let (registry, scope) =
        (control.registry_id(query.registry.as_deref())?, Scope::parse(query.repository.as_deref())?);
    let is_own = match &query.repository {
        Some(repositories) => visible.covers(&registry, repositories),
        None => actor.caller().account() == Some(&registry.account),
    };
    if !is_own && !matches!(visible, ReportScope::All) {
        actor.require_on_cluster(Action::ManageCluster)?;
    }
    list_visible(control, actor, &registry, &scope, &visible).await
}

/// Returns the quotas that were set for the repositories of a team, or for a prefix that has them.
pub(crate) async fn of_teams(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    teams: &ReportScope,
) -> Result<Vec<RepositoryQuota>> {
    Ok(list_visible(control, actor, registry, &Scope::Registry, teams).await?.of_repositories)
}

/// Returns how much of each quota is used, for the repositories that `is_wanted`. Leaves out those of caches, which make
/// room by themselves. Blocks.
pub(crate) fn uses(
    reader: &StateReader,
    registry: &RegistryId,
    is_wanted: impl Fn(&RepositoryId) -> bool,
) -> Result<Vec<usage::QuotaUse>, store::RegistryError> {
    let mut uses = Vec::new();
    for one in usage::quota_uses(reader, registry, is_wanted)? {
        // Any name with a prefix has the same cache.
        let name = one.repositories.replace("/*", "/a").parse().ok();
        let cache = name.map(|name| {
            store::cache_rule::cache_prefix_of(reader, &RepositoryId { registry: registry.clone(), name })
        });
        let is_of_cache = cache.transpose()?.flatten().is_some_and(|prefix| prefix.as_str() != "ROOT");
        uses.extend((!is_of_cache).then_some(one));
    }
    Ok(uses)
}

/// Sets a quota, or restores its default.
#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    query: QuotaQuery,
    request: NewQuota,
) -> Result<Changed<Quotas>> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let (registry, scope) =
        (control.registry_id(query.registry.as_deref())?, Scope::parse(query.repository.as_deref())?);
    let quota: Quota = request.name.parse().map_err(Error::invalid)?;
    if !scope.has(quota) {
        let advice = if quota == Quota::Bytes {
            ", and of prefixes such as team/*: for one repository, set bytes-per-repository"
        } else {
            " only"
        };
        return Err(Error::Invalid(format!("{quota} is a quota of registries{advice}")));
    }
    let (documents, id) =
        (control.documents(actor, &registry), scope.document_id(quota).parse().map_err(Error::invalid)?);
    let mut difference;
    if let Some(limit) = request.limit {
        difference = documents.put(&id, QuotaLimit(limit)).await?.difference;
        difference.notes = unmatched::notes(control, actor, &registry, query.repository.as_slice());
    } else {
        difference = documents.difference_to::<QuotaLimit>(&id, &Value::Null).await?;
        documents.delete::<QuotaLimit>(&id).await?;
    }
    Ok(Changed {
        result: list_visible(control, actor, &registry, &scope, &ReportScope::All).await?,
        difference,
    })
}

async fn list_visible(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    scope: &Scope,
    visible: &ReportScope,
) -> Result<Quotas> {
    let stored = if matches!(scope, Scope::Registry) {
        control.documents(actor, registry).list().await?
    } else {
        Vec::new()
    };
    let reader = control.metadata.read().await?;
    let mut quotas = Vec::new();
    for quota in Quota::ALL.into_iter().filter(|quota| scope.has(*quota)) {
        let limit = scope.limit(&reader, registry, quota)?;
        quotas.push(QuotaInfo { name: quota.to_string(), limit, default: quota.default_limit() });
    }
    let mut of_repositories = Vec::new();
    for Stored { id, value: QuotaLimit(limit), .. } in stored {
        let Some((name, repositories)) = id.as_str().split_once('/') else { continue };
        let has_team = visible.teams().iter().any(|team| matches_wildcards(repositories, team.as_str()));
        if !visible.covers(registry, repositories) && !has_team {
            continue;
        }
        let used = match (name.parse(), repositories.parse()) {
            (Ok(Quota::Bytes), _) => Some(usage::prefix_bytes(&reader, registry, repositories)?),
            (Ok(Quota::RepositoryBytes), Ok(name)) => {
                Some(usage::repository_bytes(&reader, &RepositoryId { registry: registry.clone(), name })?)
            }
            _ => None,
        };
        of_repositories.push(RepositoryQuota {
            repositories: repositories.to_owned(),
            name: name.to_owned(),
            limit,
            used,
        });
    }
    Ok(Quotas { registry: registry.to_string(), quotas, of_repositories })
}
