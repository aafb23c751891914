//! `/settings/retention`.

use ::console::pages::settings::{FilledForm, ListQuery, Listing, retention};
use control::documents::Mode;
use control::lifecycle::patterns::{self, PatternQuery};
use control::lifecycle::policies::{self, PolicyQuery};
use control::repositories::immutable_tags::{self, ImmutableQuery};
use control::{Error, Result, repositories};
use proto::admin::lifecycle_policy::{LifecyclePatterns, NewRetention};
use proto::admin::repositories::{RepositoryInfo, RepositoryListQuery, TagMutabilityRequest};
use proto::admin::rules::NewImmutablePattern;
use proto::ecr::OperationName as Ecr;
use proto::grant::GrantPattern;
use proto::lifecycle::simple_rules::SimpleRules;
use proto::settings::{TagMutability, matches_wildcards};

use super::{Change, PageRequest, parse, parse_optional, preview_of_edit, previewing};

/// Maximum number of repositories whose rules the web console changes at once.
///
/// Each needs a plan, and a browser does not wait long.
const MAX_CHANGED: usize = 200;
/// Maximum number of pages of 1000 repositories that one request reads.
const MAX_PAGES: usize = 100;

/// Returns up to `limit` repositories that the user sees and that `is_wanted`.
async fn find(
    request: &PageRequest,
    limit: usize,
    is_wanted: impl Fn(&str) -> Result<bool> + Send + Sync,
) -> Result<Vec<RepositoryInfo>> {
    let (mut found, mut after) = (Vec::new(), None);
    for _ in 0..MAX_PAGES {
        let (registry, prefix) = (request.registry_name(), None);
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
    for repository in find(request, query.needed_rows(), is_shown).await? {
        let query = PolicyQuery { registry: request.registry_name(), repository: repository.name };
        rows.push((
            policies::show(request.control(), &request.actor, query).await?,
            repository.tag_mutability,
        ));
    }
    let all = ImmutableQuery { registry: request.registry_name(), pattern: None };
    let immutable = immutable_tags::list(request.control(), &request.actor, all).await?.patterns;
    Ok(retention::listing((&patterns, &immutable), &rows))
}

/// Rules are saved only if `is_previewed`: the user has seen the preview of exactly these values.
pub(super) async fn change(request: &PageRequest, form: &FilledForm, is_previewed: bool) -> Result<Change> {
    if ["protect", "unprotect"].contains(&form.form.name) {
        return change_immutable_pattern(request, form, is_previewed).await;
    }
    if form.form.name == "tags" {
        let tag_mutability =
            if form.get("tags") == "mutable" { TagMutability::Mutable } else { TagMutability::Immutable };
        let change = TagMutabilityRequest {
            registry: request.registry_name(),
            name: form.get("repository").to_owned(),
            tag_mutability,
            exceptions: Vec::new(),
        };
        let changed =
            immutable_tags::set_of_repository(request.control(), &request.actor, Mode::Store, change).await?;
        let dropped = changed.difference.changes.iter().filter(|change| change.after.is_none());
        let notes = dropped.map(ToString::to_string).chain(changed.difference.notes.iter().cloned());
        return Ok(Change::Saved(notes.collect()));
    }
    let pattern = parse::<GrantPattern>(form, "repositories")?.to_string();
    let existing = control::repositories::retention::matching(
        request.control(),
        &request.actor,
        &request.registry,
        &pattern,
    )
    .await?;
    if existing.len() > MAX_CHANGED {
        return Err(Error::Invalid(format!(
            "more than {MAX_CHANGED} repositories match: use the command below"
        )));
    }
    if form.form.name == "delete" {
        remove(request, pattern, existing).await
    } else {
        set(request, form, pattern, is_previewed).await
    }
}

async fn change_immutable_pattern(
    request: &PageRequest,
    form: &FilledForm,
    is_previewed: bool,
) -> Result<Change> {
    let (control, actor, registry) = (request.control(), &request.actor, request.registry_name());
    let pattern: GrantPattern = parse(form, "repositories")?;
    if form.form.name == "unprotect" {
        let query = ImmutableQuery { registry, pattern: Some(pattern) };
        return Ok(Change::Saved(
            immutable_tags::remove(control, actor, Mode::Store, query).await?.difference.notes,
        ));
    }
    if !pattern.as_str().contains('*') {
        return Err(Error::invalid(
            "give a pattern such as team/*: one repository has the link Tags in the list",
        ));
    }
    let tags =
        form.words("tags").iter().map(|tag| tag.parse()).collect::<Result<_, _>>().map_err(Error::invalid)?;
    let new = NewImmutablePattern { registry, pattern, tags, all_regions: false };
    if !is_previewed {
        let planned = immutable_tags::set(control, &previewing(request), Mode::DryRun, new.clone()).await?;
        if let Some(preview) = preview_of_edit(&planned.difference, false) {
            return Ok(preview);
        }
    }
    Ok(Change::Saved(immutable_tags::set(control, actor, Mode::Store, new).await?.difference.remarks()))
}

async fn remove(request: &PageRequest, pattern: String, existing: Vec<String>) -> Result<Change> {
    let (control, actor, registry) = (request.control(), &request.actor, || request.registry_name());
    if pattern.contains('*') {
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
    for repository in existing {
        policies::remove(control, actor, PolicyQuery { registry: registry(), repository }).await?;
    }
    Ok(Change::Done)
}

fn rules(form: &FilledForm) -> Result<SimpleRules> {
    let number = |name| {
        let invalid = |_| Error::Invalid(format!("{}: enter a whole number from 1 on", form.label(name)));
        Ok::<_, Error>(parse_optional(form, name).map_err(invalid)?.map(std::num::NonZeroU32::get))
    };
    Ok(SimpleRules {
        keep_last: number("keep")?,
        untagged_after: number("untagged")?,
        expire_unpulled_after: number("unpulled")?,
        tags: form.words("tags"),
    })
}

async fn set(
    request: &PageRequest,
    form: &FilledForm,
    pattern: String,
    is_previewed: bool,
) -> Result<Change> {
    let removes = (form.form.name == "remove").then(|| parse(form, "rule")).transpose()?;
    let new = NewRetention {
        registry: request.registry_name(),
        repositories: pattern,
        rules: if removes.is_some() { SimpleRules::default() } else { rules(form)? },
        policy: None,
        adds: form.form.name == "add",
        removes,
        allow_delete_all: form.is_checked("all"),
        allow_present_only: false,
    };
    if is_previewed {
        return control::repositories::retention::set(request.control(), &request.actor, Mode::Store, new)
            .await
            .map(|_| Change::Done);
    }
    let planned =
        control::repositories::retention::set(request.control(), &previewing(request), Mode::DryRun, new)
            .await?;
    Ok(Change::Preview(retention::preview(&planned, request.now_ms())))
}
