//! Makes tags immutable, in one repository or in all that match a pattern. A pattern needs the permission for the whole
//! registry, or `admin` on the pattern. [`cluster_core::state::image::immutability`] applies both.

use auth::actor::Actor;
use cluster_core::record::RegistryDocument;
use cluster_core::state::image::immutability::read_rule;
use cluster_core::state::patterns::{self, PatternRule};
use macros::boxed;
use proto::admin::repositories::{RepositoryInfo, TagMutabilityRequest};
use proto::admin::rules::{ImmutablePattern, ImmutablePatterns, NewImmutablePattern};
use proto::admin::setting::{Changed, Difference};
use proto::ecr::OperationName as Ecr;
use proto::grant::GrantPattern;
use proto::identity::RegistryId;
use proto::immutable_tags::{ImmutableTags, MAX_FILTERS, MAX_PATTERNS, describe_tags};
use proto::settings::{DocumentId, Mutability, TagMutability, matches_wildcards};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{repository_info, settings};
use crate::access::all_regions;
use crate::access::delegation::Delegation;
use crate::documents::{Fields, JSON_FIELDS, Mode, Setting, compare};
use crate::names::read_repository;
use crate::{Control, Error, Result, unmatched};

const ACTION: Ecr = Ecr::PutImageTagMutability;
const KIND: RegistryDocument = RegistryDocument::ImmutableTags;

impl Setting for ImmutableTags {
    const NOUN: &'static str = "immutable tag rule";
    const MAX_COUNT: usize = MAX_PATTERNS;
    const FIELDS: Fields = JSON_FIELDS;

    fn pattern<'a>(&'a self, id: &'a DocumentId) -> Option<&'a str> {
        Some(id.as_str())
    }

    fn compared(&self, _: &DocumentId) -> Value {
        let tags = if self.tags.is_empty() { json!(["*"]) } else { json!(self.tags) };
        json!({"tag": tags, "all-regions": self.all_regions})
    }

    fn check(&self) -> Result<()> {
        if self.tags.len() > MAX_FILTERS {
            return Err(Error::Invalid(format!(
                "a pattern has at most {MAX_FILTERS} tag filters: use wider ones"
            )));
        }
        Ok(())
    }
}

fn compared(mutability: &Mutability) -> Value {
    let filters = if mutability.mode() == TagMutability::Immutable { "exception" } else { "tag" };
    let tags = match (mutability.mode(), mutability.exclusions()) {
        (TagMutability::Mutable, []) => "mutable",
        _ => "immutable",
    };
    json!({"tags": tags, filters: mutability.exclusions()})
}

/// Replaces the setting of one repository. The notes name the patterns that apply beside it.
#[boxed]
pub async fn set_of_repository(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    request: TagMutabilityRequest,
) -> Result<Changed<RepositoryInfo>> {
    let id = control.repository(request.registry.as_deref(), &request.name)?;
    let new = Mutability::new(request.tag_mutability, request.exceptions).map_err(Error::invalid)?;
    actor.require_in_advance(ACTION, &id, None)?;
    let (reader, record) = read_repository(control, &id).await?;
    let mut difference = compare(JSON_FIELDS, &compared(&record.settings.mutability), &compared(&new));
    difference.notes = patterns::matching(&reader, &id, KIND)?.iter().map(still_applies).collect();
    drop(reader);
    if mode == Mode::Store {
        settings::set_mutability(control, actor, &id, new).await?;
        actor
            .about(&id.registry.account, id.name.as_str())
            .record_change(&format!("tag mutability {} in {}", id.name, id.registry), &difference);
    }
    let result = repository_info(&control.metadata.read().await?, &id)?.ok_or(Error::NoRepository)?;
    Ok(Changed { result, difference })
}

fn still_applies(rule: &PatternRule) -> String {
    format!("the pattern {} keeps {} immutable", rule.pattern, describe_tags(&read_rule(rule).tags))
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImmutableQuery {
    pub registry: Option<String>,
    pub pattern: Option<GrantPattern>,
}

/// Callers that may not list the whole registry see the patterns that reach into their teams.
#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: ImmutableQuery) -> Result<ImmutablePatterns> {
    let registry = control.registry_id(query.registry.as_deref())?;
    let delegation = Delegation::of(control, actor, &registry.account)?;
    delegation.require(Ecr::DescribeRepositories, &registry, delegation.is_any())?;
    let mut listed = visible(control, actor, &registry).await?;
    listed
        .patterns
        .retain(|rule| query.pattern.as_ref().is_none_or(|asked| is_related(asked, &rule.pattern)));
    Ok(listed)
}

/// Whether one of two patterns includes the other.
fn is_related(one: &GrantPattern, other: &str) -> bool {
    one.includes(other) || matches_wildcards(other, one.as_str())
}

async fn visible(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<ImmutablePatterns> {
    let sees_all = actor.may(Ecr::DescribeRepositories, registry)? || actor.may(ACTION, registry)?;
    let delegation = Delegation::of(control, actor, &registry.account)?;
    let is_shown =
        |pattern: &str| sees_all || delegation.patterns().iter().any(|team| is_related(team, pattern));
    let rules = patterns::in_registry(&control.read().await?, registry, KIND, is_shown)?;
    let info = |rule: &PatternRule| ImmutablePattern {
        pattern: rule.pattern.to_string(),
        tags: read_rule(rule).tags,
        regions: rule.regions(),
    };
    Ok(ImmutablePatterns { patterns: rules.iter().map(info).collect() })
}

/// Creates or replaces the rule of a pattern.
#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    request: NewImmutablePattern,
) -> Result<Changed<ImmutablePatterns>> {
    let NewImmutablePattern { registry, pattern, mut tags, all_regions } = request;
    let (registry, id) = authorize(control, actor, registry.as_deref(), &pattern, all_regions).await?;
    tags.sort();
    tags.dedup();
    let documents = control.documents(actor, &registry).in_mode(mode);
    let mut difference = documents.put(&id, ImmutableTags { tags, all_regions }).await?.difference;
    difference.notes = unmatched::notes(control, actor, &registry, &[pattern.as_str()]);
    Ok(Changed { result: visible(control, actor, &registry).await?, difference })
}

/// Removes the rule of a pattern. The settings of repositories and other patterns stay.
#[boxed]
pub async fn remove(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    query: ImmutableQuery,
) -> Result<Changed<ImmutablePatterns>> {
    let pattern = query.pattern.ok_or_else(|| Error::invalid("name the pattern, such as team/*"))?;
    let (registry, id) = authorize(control, actor, query.registry.as_deref(), &pattern, false).await?;
    let documents = control.documents(actor, &registry).in_mode(mode);
    let difference = documents.difference_to::<ImmutableTags>(&id, &Value::Null).await?;
    let is_wider = |other: &str| matches_wildcards(other, pattern.as_str());
    let mut others = patterns::in_registry(&control.read().await?, &registry, KIND, is_wider)?;
    let own = others.iter().position(|rule| (&rule.registry, &rule.pattern) == (&registry, &id));
    let Some(own) = own else {
        let name = |rule: &PatternRule| format!("; {}, and is set in {}", still_applies(rule), rule.registry);
        return Err(Error::Conflict(format!(
            "the pattern {pattern} makes no tags immutable in {registry}: `shoal repo show '*'` lists those that do{}",
            others.iter().map(name).collect::<String>()
        )));
    };
    others.remove(own);
    documents.delete::<ImmutableTags>(&id).await?;
    let difference = Difference { notes: others.iter().map(still_applies).collect(), ..difference };
    Ok(Changed { result: visible(control, actor, &registry).await?, difference })
}

/// Returns the registry and the id of a rule that the caller may change. `for_all`: the new one covers all regions.
async fn authorize(
    control: &Control,
    actor: &Actor,
    registry: Option<&str>,
    pattern: &GrantPattern,
    for_all: bool,
) -> Result<(RegistryId, DocumentId)> {
    let registry = control.registry_id(registry)?;
    let actor = &actor.about(&registry.account, pattern.as_str());
    let delegation = Delegation::of(control, actor, &registry.account)?;
    let is_delegated = delegation.administers(pattern.as_str())?;
    delegation.require(ACTION, &registry, is_delegated)?;
    control.refuse_on_edge()?;
    if registry.is_public() {
        return Err(Error::invalid(
            "a public registry has no patterns for immutable tags: name a repository",
        ));
    }
    let present =
        patterns::in_registry(&control.read().await?, &registry, KIND, |other| other == pattern.as_str())?;
    if for_all || present.iter().any(|rule| rule.registry == registry && rule.is_for_all_regions()) {
        all_regions::authorize(control, actor, (ACTION, is_delegated), &registry).await?;
    }
    Ok((registry, pattern.as_str().parse().map_err(Error::invalid)?))
}
