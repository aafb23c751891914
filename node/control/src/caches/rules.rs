//! Pull-through cache rules in ECR's format.

use auth::actor::Actor;
use macros::boxed;
use proto::cache_rule::CacheRule;
use proto::cool_down::{COOL_DOWN_SECONDS, NewImages, WhenDeleted};
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use proto::upstream::{MAX_TAG_TTL, check_patterns};
use runtime::telemetry::log::error_chain;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use store::credential;
use store::credential::StoredCredential;
use upstream::CacheRuleError;
use upstream::assignment::{drop_outdated_pending_tags, settle_cached_content};
use upstream::rule::{check_cache_credential, check_new_rule};

use crate::access::resource_policies::require_role;
use crate::documents::{
    DocumentPage, Documents, Fields, Format, Members, Selection, Setting, Stored, field, refused,
};
use crate::{Control, DocumentRefusal, Error, Result};

const LOGIN_NOT_STORED: Error = Error::Unavailable(
    "the cache was added, but perhaps not its login: give that again with `shoal cache update`",
);

/// Pulls below the prefix fail while its rule cannot be read.
impl Setting for CacheRule {
    const NOUN: &'static str = "cache";
    const FIELDS: Fields = &[&[
        field("upstream", "/upstream"),
        field("upstream-prefix", "/upstream_prefix"),
        field("credential", "/credential"),
        field("tag-ttl", "/tag_ttl_seconds").shown_as(Format::Seconds),
        field("allow", "/allow"),
        field("deny", "/deny"),
        field("cool-down", "/cool_down_seconds").shown_as(Format::Seconds),
        field("new-images", "/new_images"),
        field("when-deleted", "/when_deleted"),
    ]];

    fn compared(&self, _: &DocumentId) -> Value {
        let mut compared = json!(CacheSettings::of(self));
        compared["customRoleArn"] = json!(self.custom_role_arn);
        if let Value::Object(members) = &mut compared {
            members.retain(|name, value| name == "credential" || !(value.is_null() || *value == json!([])));
        }
        compared
    }
}

/// The members of a rule that the admin API has, under its names.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CacheSettings {
    pub(super) upstream: String,
    pub(super) upstream_prefix: Option<String>,
    pub(super) credential: Option<String>,
    #[serde(flatten)]
    pub(super) options: CacheOptions,
}

/// The members of a rule that ECR's API does not have.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CacheOptions {
    pub(super) tag_ttl_seconds: Option<u64>,
    pub(super) allow: Vec<String>,
    pub(super) deny: Vec<String>,
    /// 0 is none.
    pub(super) cool_down_seconds: Option<u64>,
    pub(super) new_images: Option<NewImages>,
    pub(super) when_deleted: Option<WhenDeleted>,
}

impl CacheSettings {
    pub(super) fn of(rule: &CacheRule) -> Self {
        Self {
            upstream: rule.upstream_registry_url.clone(),
            upstream_prefix: rule.upstream_repository_prefix.clone(),
            credential: credential_id(rule).map(|id| id.to_string()),
            options: CacheOptions {
                tag_ttl_seconds: rule.tag_ttl_seconds,
                allow: rule.allowed_repositories.clone(),
                deny: rule.denied_repositories.clone(),
                cool_down_seconds: rule.cool_down_seconds,
                new_images: rule.new_images,
                when_deleted: rule.when_deleted,
            },
        }
    }
}

impl CacheOptions {
    /// Checks the options, and returns `rule` with them in place of its own.
    pub(super) fn applied_to(self, rule: CacheRule, now_ms: u64) -> Result<CacheRule> {
        let Self { tag_ttl_seconds, allow, deny, cool_down_seconds, new_images, when_deleted } = self;
        if tag_ttl_seconds > Some(MAX_TAG_TTL.as_secs()) {
            return Err(Error::invalid("a tag can be served without a check for 365 days at most"));
        }
        check_patterns(&allow).and(check_patterns(&deny)).map_err(Error::invalid)?;
        let seconds = cool_down_seconds.filter(|seconds| *seconds > 0);
        if seconds.is_some_and(|seconds| !COOL_DOWN_SECONDS.contains(&seconds)) {
            return Err(Error::invalid("a cool-down lasts from 1 hour to 90 days, such as 3d; 0s ends it"));
        }
        if seconds.is_none() && new_images == Some(NewImages::Refuse) && new_images != rule.new_images {
            return Err(Error::invalid(
                "new images are refused only during a cool-down: also give --cool-down",
            ));
        }
        Ok(CacheRule {
            tag_ttl_seconds,
            allowed_repositories: allow,
            denied_repositories: deny,
            cool_down_seconds: seconds,
            cool_down_start_ms: seconds.map(|_| rule.cool_down().map_or(now_ms, |running| running.start_ms)),
            new_images: seconds.map(|_| new_images.unwrap_or_default()),
            when_deleted,
            ..rule
        })
    }
}

pub(super) fn credential_id(rule: &CacheRule) -> Option<DocumentId> {
    rule.credential().and_then(credential::id_from_arn)
}

/// Checks and stores a new rule, and the credential that comes with it. That is stored second, so that a request which is
/// refused cannot replace the login of the one that was faster.
pub(super) async fn store_new(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    id: &DocumentId,
    mut rule: CacheRule,
    login: Option<(DocumentId, StoredCredential)>,
) -> Result<Result<Stored<CacheRule>, CacheRuleError>> {
    control.refuse_on_edge()?;
    if let Err(refusal) = check_new_rule(&control.store, registry, &mut rule).await {
        return Ok(Err(refusal));
    }
    settle_cached_content(&control.store, registry, id).await?;
    if let Some((name, _)) = &login {
        rule.credential_arn = Some(credential::arn(registry, name));
    }
    let documents = control.documents(actor, registry);
    let stored = match documents.create(id, rule).await {
        Err(Error::Document { refusal: DocumentRefusal::Exists, .. }) => {
            return Ok(Err(CacheRuleError::Exists));
        }
        Err(Error::Document { refusal: DocumentRefusal::LimitReached, .. }) => {
            return Ok(Err(CacheRuleError::Limit));
        }
        stored => stored?,
    };
    if let Some((name, sealed)) = login {
        documents.put(&name, sealed).await.map_err(|_| LOGIN_NOT_STORED)?;
    }
    drop_outdated_pending_tags(&control.store).await?;
    Ok(Ok(stored))
}

fn authorize_change(actor: &Actor, action: Ecr, registry: &RegistryId, members: &Members) -> Result<()> {
    actor.require(action, registry)?;
    require_role(actor, members)?;
    if members.contains_key("upstreamRoleArn") {
        let reason = "the role is for the upstream registry ecr-public-premium, which is not supported";
        return Err(Error::invalid_member("upstreamRoleArn", reason));
    }
    Ok(())
}

#[boxed]
pub async fn create(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    prefix: &DocumentId,
    members: Members,
) -> Result<Result<Stored<CacheRule>, CacheRuleError>> {
    authorize_change(actor, Ecr::CreatePullThroughCacheRule, registry, &members)?;
    let id = control.documents(actor, registry).stored_prefix::<CacheRule>(prefix).await?;
    store_new(control, actor, registry, &id, CacheRule::deserialize(members).map_err(Error::invalid)?, None)
        .await
}

/// Changes the credential and the role, if `changes` has them.
#[boxed]
pub async fn update(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    prefix: &DocumentId,
    changes: Members,
) -> Result<Result<Stored<CacheRule>, CacheRuleError>> {
    authorize_change(actor, Ecr::UpdatePullThroughCacheRule, registry, &changes)?;
    let (documents, given) =
        (control.documents(actor, registry), |name| Some(changes.get(name)?.as_str()?.to_owned()));
    let Stored { id, value: stored, .. } = find(&documents, prefix).await?;
    if let Some(arn) = given("credentialArn").filter(|arn| !arn.is_empty())
        && let Err(refusal) = check_cache_credential(&control.store, registry, &stored.url(), &arn).await
    {
        return Ok(Err(refusal));
    }
    let change = |rule: Option<CacheRule>| {
        let mut rule = rule.ok_or_else(|| refused::<CacheRule>(&id, DocumentRefusal::NotFound))?;
        rule.credential_arn = given("credentialArn").or(rule.credential_arn);
        rule.custom_role_arn = given("customRoleArn").or(rule.custom_role_arn);
        Ok(rule)
    };
    documents.update(&id, change).await.map(Ok)
}

/// Deletes a rule and returns it. The images that it has fetched stay. So does its credential, unless that was created
/// together with the cache: others are there before a rule, and Terraform uses them again for the next one.
#[boxed]
pub async fn delete(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    prefix: &DocumentId,
) -> Result<Stored<CacheRule>> {
    actor.require(Ecr::DeletePullThroughCacheRule, registry)?;
    let documents = control.documents(actor, registry);
    let id = documents.stored_prefix::<CacheRule>(prefix).await?;
    control.refuse_on_edge()?;
    settle_cached_content(&control.store, registry, &id).await?;
    let rule = documents.take::<CacheRule>(&id).await?;
    if let Some(id) = credential_id(&rule.value)
        && documents.find::<StoredCredential>(&id).await?.is_some_and(|stored| stored.value.is_of_cache)
    {
        delete_unused_credential(&documents, &id).await?;
    }
    Ok(rule)
}

/// Deletes a credential unless a cache uses it.
pub(super) async fn delete_unused_credential(documents: &Documents<'_>, id: &DocumentId) -> Result<()> {
    let rules = documents.list::<CacheRule>().await?;
    if rules.iter().all(|rule| credential_id(&rule.value).as_ref() != Some(id)) {
        documents.delete::<StoredCredential>(id).await?;
    }
    Ok(())
}

#[boxed]
pub async fn list(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    selection: Selection,
) -> Result<DocumentPage<CacheRule>> {
    actor.require(Ecr::DescribePullThroughCacheRules, registry)?;
    control.documents(actor, registry).select(selection).await
}

/// Sends a test request to the upstream registry. Returns the rule, and the reason if the request has failed.
#[boxed]
pub async fn validate(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    prefix: &DocumentId,
) -> Result<(Stored<CacheRule>, Option<String>)> {
    actor.require(Ecr::ValidatePullThroughCacheRule, registry)?;
    let rule = find(&control.documents(actor, registry), prefix).await?;
    let (url, credential) = (rule.value.url(), rule.value.credential());
    let result = control.upstreams.test(registry, &url, credential, None).await;
    Ok((rule, result.err().map(|error| error_chain(&error))))
}

async fn find(documents: &Documents<'_>, prefix: &DocumentId) -> Result<Stored<CacheRule>> {
    documents.get(&documents.stored_prefix::<CacheRule>(prefix).await?).await
}
