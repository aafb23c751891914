//! Pull-through caches of upstream registries. A cache is a pull-through cache rule of the ECR API.
//! This API can create the credential for the upstream registry in the same request.

mod cached_images;
pub mod changes;
pub mod cool_down;
pub mod deletions;
pub mod host_names;
pub mod prefetch;
mod refresh;
pub mod rules;
pub mod upstream_images;
mod watches;

use crate::DocumentRefusal;
use crate::documents::{Documents, Stored};
use auth::actor::Actor;
use macros::boxed;
use outgoing::Login;
pub use refresh::refresh;
use rules::{CacheOptions, CacheSettings, credential_id, delete_unused_credential};
use runtime::telemetry::log::error_chain;
use store::cache_rule::is_excluded_from_cache;
use store::credential;
use store::credential::StoredCredential;
use upstream::{CacheRuleError, advice};

use cluster_core::key::RepositoryId;
use proto::admin::caches::{CacheInfo, CacheTarget, CacheTest, Caches, NewCache};
use proto::admin::credential::NewCredential;
use proto::cache_rule::CacheRule;
use proto::identity::RegistryId;
use proto::name::Reference;
use proto::settings::DocumentId;
use proto::upstream::{Upstream, cache_prefix, default_cache_prefix, upstream_url};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::names::parse_image_name;
use crate::{Control, Error, Result, credentials};
use proto::ecr::OperationName as Ecr;

const NOT_FOUND: Error = Error::NotFound("there is no such cache: `shoal cache list` shows all");

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CacheQuery {
    pub registry: Option<String>,
    pub prefix: Option<String>,
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: CacheQuery) -> Result<Caches> {
    let registry =
        control.authorize_registry(actor, query.registry.as_deref(), Ecr::DescribePullThroughCacheRules)?;
    Ok(Caches { caches: control.documents(actor, &registry).list().await?.iter().map(cache_info).collect() })
}

/// Creates a cache, and the credential that it needs.
#[boxed]
pub async fn create(control: &Control, actor: &Actor, request: NewCache) -> Result<CacheInfo> {
    let registry =
        control.authorize_registry(actor, request.registry.as_deref(), Ecr::CreatePullThroughCacheRule)?;
    control.refuse_on_edge()?;
    let prefix = request.prefix.unwrap_or_else(|| default_cache_prefix(&request.upstream));
    let prefix = cache_prefix(&prefix).map_err(Error::invalid)?;
    let documents = control.documents(actor, &registry);
    if find(&documents, &prefix).await?.is_some() {
        return Err(rule_error(&prefix, CacheRuleError::Exists));
    }
    let NewCache { tag_ttl_seconds, allow, deny, cool_down_seconds, new_images, when_deleted, .. } = request;
    let options = CacheOptions { tag_ttl_seconds, allow, deny, cool_down_seconds, new_images, when_deleted };
    let plain = CacheRule { upstream_registry_url: request.upstream.clone(), ..CacheRule::default() };
    let rule = options.applied_to(plain, control.now_ms())?;
    let login = match (request.user, request.password) {
        (Some(user), Some(password)) => {
            let (id, login) = (cache_credential_id(&prefix)?, Login { user, password, realm: None });
            let sealed = seal_login(control, &registry, &id, request.upstream, login).await?;
            Some((id, sealed))
        }
        (None, None) => None,
        _ => return Err(Error::invalid("a login needs both a user and a password")),
    };
    let stored = rules::store_new(control, actor, &registry, &prefix, rule, login).await?;
    let cache = cache_info(&stored.map_err(|refusal| rule_error(&prefix, refusal))?);
    let count =
        upstream::assignment::tags_of_other_caches(&control.store, &registry, &prefix, request.adopt).await?;
    if count > 0 {
        tracing::info!(%registry, %prefix, count, adopted = request.adopt, "a new cache covers tags of another cache");
    }
    Ok(CacheInfo { tags_of_other_caches: (count > 0).then_some(count), ..cache })
}

/// Returns a credential that is deleted with its cache.
async fn seal_login(
    control: &Control,
    registry: &RegistryId,
    id: &DocumentId,
    server: String,
    login: Login,
) -> Result<StoredCredential> {
    let Login { user, password, realm } = login;
    let new = NewCredential { registry: None, name: id.to_string(), server, user, password, realm };
    let mut sealed = credentials::seal(control, registry, new).await?.1;
    sealed.is_of_cache = true;
    Ok(sealed)
}

/// Removes a cache, and keeps the images that it has fetched.
#[boxed]
pub async fn remove(control: &Control, actor: &Actor, query: CacheQuery) -> Result<CacheInfo> {
    let registry = control.registry_id(query.registry.as_deref())?;
    let prefix = cache_prefix(query.prefix.as_deref().unwrap_or_default()).map_err(Error::invalid)?;
    let removed = rules::delete(control, actor, &registry, &prefix).await.map_err(|error| match error {
        Error::Document { refusal: DocumentRefusal::NotFound, .. } => NOT_FOUND,
        error => error,
    })?;
    // Earlier releases did not mark the credentials that they created with a cache. Only the name shows it.
    let own = cache_credential_id(&prefix)?;
    if credential_id(&removed.value).as_ref() == Some(&own) {
        delete_unused_credential(&control.documents(actor, &registry), &own).await?;
    }
    Ok(cache_info(&removed))
}

/// Sends one small request to the upstream registry.
#[boxed]
pub async fn test(control: &Control, actor: &Actor, request: CacheTarget) -> Result<CacheTest> {
    let CacheTarget { registry, target } = request;
    let registry =
        control.authorize_registry(actor, registry.as_deref(), Ecr::ValidatePullThroughCacheRule)?;
    control.refuse_on_edge()?;
    let cache = match cache_prefix(&target) {
        Ok(prefix) => find(&control.documents(actor, &registry), &prefix).await?.as_ref().map(cache_info),
        Err(_) => None,
    };
    let (url, credential, image) = match cache {
        Some(cache) => {
            let id = cache.credential.map(|name| name.parse()).transpose().map_err(Error::invalid)?;
            (upstream_url(&cache.upstream), id.map(|id| credential::arn(&registry, &id)), None)
        }
        None => {
            let (repository, reference) = image(&registry, &target)?;
            let upstream = upstream_of(control, &repository)?;
            (upstream.url, upstream.credential, Some((upstream.repository, reference)))
        }
    };
    let image = image.as_ref().map(|(name, reference)| (name, reference));
    let result = control.upstreams.test(&registry, url.as_str(), credential.as_deref(), image).await;
    let host = url.split_once("://").map_or(url.as_str(), |(_, host)| host).to_owned();
    Ok(match result {
        Ok(digest) => {
            CacheTest { upstream: host, problem: None, digest: digest.map(|digest| digest.to_string()) }
        }
        Err(error) => {
            let problem = Some(advice(&error, credential.is_some()));
            CacheTest { upstream: host, problem, digest: None }
        }
    })
}

fn upstream_of(control: &Control, repository: &RepositoryId) -> Result<Upstream> {
    if is_excluded_from_cache(&control.store, repository)? {
        return Err(Error::conflict(
            "the cache excludes this repository: `shoal cache list` shows its patterns",
        ));
    }
    upstream::upstream_of(&control.store, repository)?.ok_or(NOT_FOUND)
}

/// Returns a cache with its prefix as it is stored: ECR's API keeps a slash at the end.
async fn find(documents: &Documents<'_>, prefix: &DocumentId) -> Result<Option<Stored<CacheRule>>> {
    documents.find(&documents.stored_prefix::<CacheRule>(prefix).await?).await
}

/// Returns the name of the credential that is created together with a cache.
fn cache_credential_id(prefix: &DocumentId) -> Result<DocumentId> {
    format!("ecr-pullthroughcache/{prefix}").parse().map_err(Error::invalid)
}

fn rule_error(prefix: &DocumentId, error: CacheRuleError) -> Error {
    match error {
        CacheRuleError::Exists => Error::Conflict(format!(
            "the cache {prefix} exists already: change it with `shoal cache update`, or choose another name with --prefix"
        )),
        CacheRuleError::Limit => Error::conflict(error),
        CacheRuleError::Registry(error) => error.into(),
        other => Error::Invalid(error_chain(&other)),
    }
}

fn cache_info(rule: &Stored<CacheRule>) -> CacheInfo {
    let CacheSettings { upstream, upstream_prefix, credential, options } = CacheSettings::of(&rule.value);
    CacheInfo {
        prefix: rule.id.to_string(),
        upstream,
        upstream_prefix,
        credential,
        tag_ttl_seconds: options.tag_ttl_seconds,
        allow: options.allow,
        deny: options.deny,
        cool_down_seconds: options.cool_down_seconds,
        new_images: options.new_images.unwrap_or_default(),
        when_deleted: options.when_deleted.unwrap_or_default(),
        created_ms: rule.created_ms,
        tags_of_other_caches: None,
    }
}

/// Parses the name of an image. The default tag is `latest`.
fn image(registry: &RegistryId, text: &str) -> Result<(RepositoryId, Reference)> {
    let (name, reference) = parse_image_name(text)?;
    let repository = RepositoryId { registry: registry.clone(), name: name.parse().map_err(Error::invalid)? };
    let reference = match reference {
        Some(reference) => reference,
        None => Reference::Tag("latest".parse().map_err(Error::invalid)?),
    };
    Ok((repository, reference))
}
