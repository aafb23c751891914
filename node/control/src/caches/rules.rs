//! Pull-through cache rules in ECR's format.

use auth::actor::Actor;
use cluster_core::record::RegistryDocument;
use macros::boxed;
use proto::cool_down::{
    COOL_DOWN_MEMBER, COOL_DOWN_SECONDS, COOL_DOWN_START_MEMBER, NEW_IMAGES_MEMBER, NewImages,
    WHEN_DELETED_MEMBER, WhenDeleted,
};
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use proto::upstream::{ALLOW_MEMBER, DENY_MEMBER, MAX_TAG_TTL, TAG_TTL_MEMBER, check_patterns, upstream_url};
use runtime::telemetry::log::error_chain;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use store::credential;
use store::credential::StoredCredential;
use upstream::assignment::settle_cached_content;
use upstream::rule::{check_cache_credential, create_cache_rule};
use upstream::{CacheRuleError, RuleTimes};

use crate::access::resource_policies::require_role;
use crate::documents::{
    Document, DocumentPage, Documents, Fields, Format, Members, Selection, Stored, field, refused,
    stored_as_json,
};
use crate::{Control, DocumentRefusal, Error, Result};

/// The input of ECR's `CreatePullThroughCacheRule` without the prefix, and Shoal's own members.
#[derive(Clone, Serialize, Deserialize)]
pub struct CacheRule(pub Members);

/// Pulls below the prefix fail while its rule cannot be read.
impl Document for CacheRule {
    const KIND: RegistryDocument = RegistryDocument::PullThroughCacheRule;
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

    /// Members that the admin API has get its names.
    fn compared(&self, _: &DocumentId) -> Value {
        let mut members = self.0.clone();
        for (stored, name) in [
            ("upstreamRegistryUrl", "upstream"),
            ("upstreamRepositoryPrefix", "upstream_prefix"),
            (TAG_TTL_MEMBER, "tag_ttl_seconds"),
            (ALLOW_MEMBER, "allow"),
            (DENY_MEMBER, "deny"),
            (COOL_DOWN_MEMBER, "cool_down_seconds"),
            (NEW_IMAGES_MEMBER, "new_images"),
            (WHEN_DELETED_MEMBER, "when_deleted"),
        ] {
            let value = members.remove(stored);
            members.extend(value.map(|value| (name.to_owned(), value)));
        }
        // ECR's name of the registry follows from its URL.
        members.retain(|name, _| {
            !["credentialArn", "upstreamRegistry", COOL_DOWN_START_MEMBER].contains(&name.as_str())
        });
        members.insert("credential".to_owned(), self.credential().map(|id| id.to_string()).into());
        members.into()
    }

    stored_as_json!();
}

/// How a cache follows the changes of upstream.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Following {
    pub(super) cool_down_seconds: Option<u64>,
    pub(super) new_images: Option<NewImages>,
    pub(super) when_deleted: Option<WhenDeleted>,
}

impl Following {
    pub(super) fn deletes(self) -> bool {
        self.when_deleted == Some(WhenDeleted::Delete)
    }
}

impl CacheRule {
    pub(super) fn following(&self) -> Following {
        Following {
            cool_down_seconds: self.0.get(COOL_DOWN_MEMBER).and_then(Value::as_u64),
            new_images: self.0.get(NEW_IMAGES_MEMBER).and_then(|value| NewImages::deserialize(value).ok()),
            when_deleted: self
                .0
                .get(WHEN_DELETED_MEMBER)
                .and_then(|value| WhenDeleted::deserialize(value).ok()),
        }
    }

    /// A cool-down of 0 seconds is none.
    pub(super) async fn set_following(&mut self, control: &Control, new: Following) -> Result<()> {
        let (old, seconds) = (self.following(), new.cool_down_seconds.filter(|seconds| *seconds > 0));
        if seconds.is_some_and(|seconds| !COOL_DOWN_SECONDS.contains(&seconds)) {
            return Err(Error::invalid("a cool-down lasts from 1 hour to 90 days, such as 3d; 0s ends it"));
        }
        if seconds.is_none() && new.new_images == Some(NewImages::Refuse) && new.new_images != old.new_images
        {
            return Err(Error::invalid(
                "new images are refused only during a cool-down: also give --cool-down",
            ));
        }
        if seconds.is_some() != old.cool_down_seconds.is_some() {
            self.set(COOL_DOWN_START_MEMBER, seconds.map(|_| control.store.clock().now_ms()));
        }
        self.set(COOL_DOWN_MEMBER, seconds);
        self.set(NEW_IMAGES_MEMBER, seconds.map(|_| new.new_images.unwrap_or_default().to_string()));
        self.set(WHEN_DELETED_MEMBER, new.when_deleted.map(|choice| choice.to_string()));
        Ok(())
    }

    pub(super) fn text(&self, member: &str) -> Option<&str> {
        self.0.get(member).and_then(Value::as_str).filter(|text| !text.is_empty())
    }

    pub(super) fn credential(&self) -> Option<DocumentId> {
        self.text("credentialArn").and_then(credential::id_from_arn)
    }

    pub(super) fn set(&mut self, member: &str, value: Option<impl Into<Value>>) {
        match value {
            Some(value) => self.0.insert(member.to_owned(), value.into()),
            None => self.0.remove(member),
        };
    }

    /// Checks and replaces the members that ECR's API does not have.
    pub(super) fn set_options(
        &mut self,
        tag_ttl_seconds: Option<u64>,
        allow: Vec<String>,
        deny: Vec<String>,
    ) -> Result<()> {
        if tag_ttl_seconds > Some(MAX_TAG_TTL.as_secs()) {
            return Err(Error::invalid("a tag can be served without a check for 365 days at most"));
        }
        self.set(TAG_TTL_MEMBER, tag_ttl_seconds);
        for (member, patterns) in [(ALLOW_MEMBER, allow), (DENY_MEMBER, deny)] {
            check_patterns(&patterns).map_err(Error::invalid)?;
            self.set(member, (!patterns.is_empty()).then_some(patterns));
        }
        Ok(())
    }

    pub(super) fn url(&self) -> String {
        upstream_url(self.text("upstreamRegistryUrl").unwrap_or_default())
    }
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
    mut members: Members,
) -> Result<Result<Stored<CacheRule>, CacheRuleError>> {
    authorize_change(actor, Ecr::CreatePullThroughCacheRule, registry, &members)?;
    let id = control.documents(actor, registry).stored_prefix::<CacheRule>(prefix).await?;
    let created = create_cache_rule(&control.store, registry, &id, &mut members).await;
    Ok(created.map(|RuleTimes { created_ms, changed_ms }| {
        let value = CacheRule(members);
        let difference = control.documents(actor, registry).log_created(&id, &value);
        Stored { id, value, created_ms, changed_ms, difference }
    }))
}

/// Changes only the members in `changes`.
#[boxed]
pub async fn update(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    prefix: &DocumentId,
    changes: Members,
) -> Result<Result<Stored<CacheRule>, CacheRuleError>> {
    authorize_change(actor, Ecr::UpdatePullThroughCacheRule, registry, &changes)?;
    let (documents, changes) = (control.documents(actor, registry), CacheRule(changes));
    let Stored { id, value: stored, .. } = find(&documents, prefix).await?;
    if let Some(arn) = changes.text("credentialArn")
        && let Err(refusal) = check_cache_credential(&control.store, registry, &stored.url(), arn).await
    {
        return Ok(Err(refusal));
    }
    let change = |rule: Option<CacheRule>| {
        let mut rule = rule.ok_or_else(|| refused::<CacheRule>(&id, DocumentRefusal::NotFound))?;
        rule.0.extend(changes.0.clone());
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
    if let Some(id) = rule.value.credential()
        && documents.find::<StoredCredential>(&id).await?.is_some_and(|stored| stored.value.is_of_cache)
    {
        delete_unused_credential(&documents, &id).await?;
    }
    Ok(rule)
}

/// Deletes a credential unless a cache uses it.
pub(super) async fn delete_unused_credential(documents: &Documents<'_>, id: &DocumentId) -> Result<()> {
    let rules = documents.list::<CacheRule>().await?;
    if rules.iter().all(|rule| rule.value.credential().as_ref() != Some(id)) {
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
    let (url, credential) = (rule.value.url(), rule.value.text("credentialArn"));
    let result = control.upstreams.test(registry, &url, credential, None).await;
    Ok((rule, result.err().map(|error| error_chain(&error))))
}

async fn find(documents: &Documents<'_>, prefix: &DocumentId) -> Result<Stored<CacheRule>> {
    documents.get(&documents.stored_prefix::<CacheRule>(prefix).await?).await
}
