//! `/settings/retention`.

use ::console::pages::settings::{FilledForm, ListQuery, Listing, retention};
use control::lifecycle::patterns::{self, PatternQuery};
use control::lifecycle::policies::{self, PolicyQuery};
use control::{Error, Result, lifecycle, repositories};
use node_core::telemetry::log::now_ms;
use proto::admin::lifecycle::{LifecyclePlan, LifecyclePlanRequest};
use proto::admin::lifecycle_policy::{LifecyclePatterns, NewLifecyclePolicy};
use proto::admin::repositories::{RepositoryInfo, RepositoryListQuery, TagMutabilityRequest};
use proto::ecr::OperationName as Ecr;
use proto::grant::GrantPattern;
use proto::lifecycle::simple_rules::{Dialect, SimpleRules};
use proto::settings::{TagMutability, matches_wildcards};

use super::{Change, PageRequest, parse, parse_optional};

/// Maximum number of repositories that one form changes. Each needs a plan for the preview.
const MAX_CHANGED: usize = 200;
/// Maximum number of pages of 1000 repositories that one request reads.
const MAX_PAGES: usize = 100;

/// Returns up to `limit` repositories that the user sees, that begin with `prefix`, and that `is_wanted`.
async fn find(
    request: &PageRequest,
    prefix: &str,
    limit: usize,
    is_wanted: impl Fn(&str) -> Result<bool> + Send + Sync,
) -> Result<Vec<RepositoryInfo>> {
    let (mut found, mut after) = (Vec::new(), None);
    for _ in 0..MAX_PAGES {
        let (registry, prefix) = (request.registry_name(), Some(prefix.to_owned()));
        let query = RepositoryListQuery { registry, prefix, contains: None, after, limit: Some(1000) };
        let page = repositories::list(request.control(), &request.actor, query).await?;
        for repository in page.repositories {
            if found.len() < limit && is_wanted(&repository.name)? {
                found.push(repository);
            }
        }
        after = page.next;
        if after.is_none() || found.len() == limit {
            return Ok(found);
        }
    }
    Err(Error::invalid("there are too many repositories for this page: use `shoal lifecycle`"))
}

async fn stored_patterns(request: &PageRequest) -> Result<LifecyclePatterns> {
    let query = PatternQuery { registry: request.registry_name(), repository: None };
    patterns::list(request.control(), &request.actor, query).await
}

pub(super) async fn list(request: &PageRequest, query: &ListQuery) -> Result<Listing> {
    let (patterns, mut rows) = (stored_patterns(request).await?, Vec::new());
    let is_shown = |name: &str| {
        let repository = request.repository(&name.parse().map_err(Error::invalid)?);
        Ok(query.matches(name) && request.actor.may(Ecr::GetLifecyclePolicy, &repository)?)
    };
    for repository in find(request, "", query.needed_rows(), is_shown).await? {
        let query = PolicyQuery { registry: request.registry_name(), repository: repository.name };
        rows.push((
            policies::show(request.control(), &request.actor, query).await?,
            repository.tag_mutability,
        ));
    }
    Ok(retention::listing(&patterns, &rows))
}

/// Rules are saved only if `is_previewed`: the user has seen the preview of exactly these values.
pub(super) async fn change(request: &PageRequest, form: &FilledForm, is_previewed: bool) -> Result<Change> {
    if form.form.name == "tags" {
        let tag_mutability =
            if form.get("tags") == "mutable" { TagMutability::Mutable } else { TagMutability::Immutable };
        let change = TagMutabilityRequest {
            registry: request.registry_name(),
            name: form.get("repository").to_owned(),
            tag_mutability,
        };
        return repositories::set_tag_mutability(request.control(), &request.actor, change)
            .await
            .map(|_| Change::Done);
    }
    let target = Target::find(request, parse(form, "repositories")?).await?;
    if form.form.name == "delete" {
        remove(request, target).await
    } else {
        set(request, form, target, is_previewed).await
    }
}

/// Repositories that a form changes.
struct Target {
    /// `None`: the form names one repository.
    pattern: Option<String>,
    existing: Vec<String>,
}

impl Target {
    async fn find(request: &PageRequest, pattern: GrantPattern) -> Result<Self> {
        let pattern = pattern.as_str();
        let Some((prefix, _)) = pattern.split_once('*') else {
            return Ok(Self { pattern: None, existing: vec![pattern.to_owned()] });
        };
        let found =
            find(request, prefix, MAX_CHANGED + 1, |name| Ok(matches_wildcards(pattern, name))).await?;
        if found.len() > MAX_CHANGED {
            return Err(Error::Invalid(format!(
                "more than {MAX_CHANGED} repositories match: use the command below"
            )));
        }
        Ok(Self {
            pattern: Some(pattern.to_owned()),
            existing: found.into_iter().map(|found| found.name).collect(),
        })
    }
}

async fn remove(request: &PageRequest, target: Target) -> Result<Change> {
    let (control, actor, registry) = (request.control(), &request.actor, || request.registry_name());
    if let Some(pattern) = target.pattern {
        let mut narrower = stored_patterns(request).await?.patterns;
        narrower.retain(|other, _| *other != pattern && matches_wildcards(&pattern, other));
        for pattern in [pattern].into_iter().chain(narrower.into_keys()) {
            patterns::remove(
                control,
                actor,
                PatternQuery { registry: registry(), repository: Some(pattern) },
            )
            .await?;
        }
    }
    for repository in target.existing {
        policies::remove(control, actor, PolicyQuery { registry: registry(), repository }).await?;
    }
    Ok(Change::Done)
}

fn rules(form: &FilledForm) -> Result<SimpleRules> {
    let number = |name| {
        let invalid = |_| Error::Invalid(format!("{}: enter a whole number from 1 on", form.label(name)));
        Ok::<_, Error>(parse_optional(form, name).map_err(invalid)?.map(std::num::NonZeroU32::get))
    };
    let rules = SimpleRules {
        keep_last: number("keep")?,
        untagged_after: number("untagged")?,
        expire_unpulled_after: number("unpulled")?,
        tags: form.words("tags"),
    };
    if rules.has_unused_tags() {
        return Err(Error::invalid("tags need a number of images to keep, or of days without a pull"));
    }
    Ok(rules)
}

async fn plan(request: &PageRequest, repository: &str, policy: &str) -> Result<LifecyclePlan> {
    let (registry, policy) = (request.registry_name(), Some(policy.to_owned()));
    let plan = LifecyclePlanRequest { registry, repository: repository.to_owned(), policy, apply: None };
    lifecycle::plan(request.control(), &request.actor, plan).await
}

async fn set(request: &PageRequest, form: &FilledForm, target: Target, is_previewed: bool) -> Result<Change> {
    let rules = rules(form)?;
    let document =
        |dialect| rules.document(dialect).ok_or_else(|| Error::invalid("enter at least one number"));
    let accepts_usage_options = match target.existing.first() {
        Some(first) => plan(request, first, &document(Dialect::Basic)?).await?.accepts_usage_options,
        None => stored_patterns(request).await?.accepts_usage_options,
    };
    let policy = document(if accepts_usage_options { Dialect::Usage } else { Dialect::Basic })?;
    let mut plans = Vec::new();
    for repository in target.existing {
        let mut plan = plan(request, &repository, &policy).await?;
        let counts = plan.counts();
        if counts.expire == counts.images && counts.images > 0 && !form.is_checked("all") {
            return Err(Error::Invalid(format!(
                "this would delete all images of {repository}: keep some, or allow it below"
            )));
        }
        plan.decisions.truncate(::console::pages::PAGE_SIZE);
        plans.push((repository, plan));
    }
    if !is_previewed {
        return Ok(Change::Preview(retention::preview(&policy, &plans, now_ms())));
    }
    let new = |repository| NewLifecyclePolicy {
        registry: request.registry_name(),
        repository,
        policy: policy.clone(),
    };
    // First, so that nothing changes if the user does not administer the whole pattern.
    if let Some(pattern) = target.pattern {
        patterns::set(request.control(), &request.actor, new(pattern)).await?;
    }
    for (repository, _) in plans {
        policies::set(request.control(), &request.actor, new(repository)).await?;
    }
    Ok(Change::Done)
}
