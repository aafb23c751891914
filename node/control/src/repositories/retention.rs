//! Gives one lifecycle policy to all present and future repositories of a pattern, except those of a closer pattern. Or
//! adds a rule to the policy of each, or removes one.
//!
//! Everything is checked and planned before anything is stored. Each policy is a log entry of its own, so an outage can
//! leave some repositories unchanged. The error then says so.

use std::collections::BTreeSet;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::record::{Job, RegistryDocument};
use cluster_core::state;
use macros::boxed;
use proto::admin::lifecycle::LifecyclePlanRequest;
use proto::admin::lifecycle_policy::{NewLifecyclePolicy, NewRetention, RepositoryRetention, Retention};
use proto::admin::repositories::RepositoryListQuery;
use proto::admin::setting::{Changed, Difference};
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::lifecycle::{Rule, edit};
use proto::settings::{CreationTemplate, Scenario, matches_wildcards, specificity};

use crate::documents::Mode;
use crate::error::UNEXPECTED_RESPONSE;
use crate::lifecycle::{patterns, policies};
use crate::{Control, Error, Result, unmatched};

/// Maximum number of decisions in all plans of a response.
const MAX_DECISIONS: usize = 100;
const PAGE_SIZE: usize = 1000;
/// Has the same effect as no policy.
const KEEP_ALL: &str =
    r#"{"rules": [{"rulePriority": 1, "selection": {"tagStatus": "any"}, "action": {"type": "retain"}}]}"#;

/// The difference beside the result is that of the policy for future repositories.
#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    request: NewRetention,
) -> Result<Changed<Retention>> {
    let (registry, pattern) = (control.registry_id(request.registry.as_deref())?, &request.repositories);
    control.refuse_on_edge()?;
    let own = match pattern.contains('*') {
        _ if !request.adds && request.removes.is_none() => None,
        true if request.adds => patterns::patterns(control, actor, &registry).await?.patterns.remove(pattern),
        true => patterns::to_change(control, actor, &registry, pattern).await?,
        false => present_policy(control, actor, &request, pattern).await?,
    };
    let change = PolicyChange::of(&request, own.as_deref())?;
    let policy = change.apply(own.as_deref()).map_err(Error::invalid)?;
    let mut changed = Vec::new();
    let (mut repositories, mut room) = (Vec::new(), MAX_DECISIONS);
    let names = matching(control, actor, &registry, pattern).await?;
    let (names, closer) = without_closer(&control.metadata.read().await?, &registry, pattern, names)?;
    for name in names {
        let present = match change {
            PolicyChange::Set(_) => None,
            _ => present_policy(control, actor, &request, &name).await?,
        };
        let new =
            change.apply(present.as_deref()).map_err(|error| Error::Invalid(format!("{name}: {error}")))?;
        if matches!(change, PolicyChange::Remove(_)) && new == present {
            continue;
        }
        let mut planned = plan(control, actor, (&registry, &name), new.as_deref()).await?;
        changed.push((name.clone(), new));
        let counts = planned.plan.whole_images;
        if counts.expire == counts.images && counts.images > 0 && !request.allow_delete_all {
            let all = counts.images;
            return Err(Error::Invalid(format!(
                "this would delete all {all} images of {name}: keep some, or allow it (--allow-delete-all)"
            )));
        }
        planned.plan.decisions.retain(|decision| decision.action != "keep");
        planned.plan.decisions.truncate(room);
        planned.plan.decisions.shrink_to_fit();
        room -= planned.plan.decisions.len();
        repositories.push(planned);
    }
    let (mut difference, mut covers_future) = (Difference::default(), false);
    if pattern.contains('*') {
        match store_pattern(control, actor, mode, &request, policy.clone()).await {
            Ok(stored) => (difference, covers_future) = (stored, true),
            Err(Error::LifecyclePolicy(error)) => {
                return Err(Error::Invalid(error.explain(policy.as_deref().unwrap_or_default())));
            }
            Err(error) if repositories.is_empty() || !request.allow_present_only => return Err(error),
            Err(error) => {
                difference.notes.push(format!("the policy covers only existing repositories: {error}"))
            }
        }
        difference.notes.extend(pattern_notes(control, actor, (&registry, pattern), closer).await?);
    }
    if mode == Mode::Store {
        // Continues if the client leaves.
        let storing = control.node.tasks.spawn(store(control.clone(), actor.clone(), registry, changed));
        storing.await.map_err(|_| UNEXPECTED_RESPONSE)??;
    }
    Ok(Changed {
        result: Retention {
            policy: policy.unwrap_or_default(),
            repositories,
            covers_future,
            accepts_usage_options: true,
        },
        difference,
    })
}

/// Says which repositories of the pattern do not get its policy. `closer` are patterns that are known to come first.
async fn pattern_notes(
    control: &Control,
    actor: &Actor,
    (registry, pattern): (&RegistryId, &str),
    mut closer: BTreeSet<String>,
) -> Result<Vec<String>> {
    let mut notes = Vec::from_iter(unmatched::notes(control, actor, registry, &[pattern]));
    for prefix in templates_with_policy(&control.metadata.read_local()?, registry, pattern)? {
        notes.push(format!(
            "new repositories of the creation template {prefix} get its lifecycle policy instead"
        ));
    }
    let known = patterns::patterns(control, actor, registry).await?.patterns.into_keys();
    closer.extend(known.filter(|other| other != pattern && matches_wildcards(pattern, other)));
    notes.extend(
        closer
            .iter()
            .map(|other| format!("repositories like {other} keep the policy of that closer pattern")),
    );
    Ok(notes)
}

/// Returns the prefixes of the creation templates whose lifecycle policies come before that of `pattern`.
fn templates_with_policy(reader: &StateReader, registry: &RegistryId, pattern: &str) -> Result<Vec<String>> {
    let all =
        state::document::documents(reader, registry, RegistryDocument::CreationTemplate, None, usize::MAX)?;
    let start = pattern.split('*').next().unwrap_or_default();
    let overlaps = |prefix: &str| {
        prefix == "ROOT" || start.starts_with(&format!("{prefix}/")) || prefix.starts_with(start)
    };
    let has_policy = |text: &str| {
        let template = CreationTemplate::read(text, Scenario::CreateOnPush).ok().flatten();
        template.is_some_and(|template| template.lifecycle_policy.is_some())
    };
    let found = all.items.into_iter().filter(|(id, record)| {
        overlaps(id.as_str()) && !CreationTemplate::yields_to(id, pattern) && has_policy(&record.text)
    });
    Ok(found.map(|(id, _)| id.to_string()).collect())
}

/// Returns the repositories for which no stored pattern is closer than `pattern`, and the patterns of the others. A plain
/// name is the closest of all.
fn without_closer(
    reader: &StateReader,
    registry: &RegistryId,
    pattern: &str,
    mut names: Vec<String>,
) -> Result<(Vec<String>, BTreeSet<String>)> {
    let is_closer = |other: &str| pattern.contains('*') && specificity(other) > specificity(pattern);
    let stored =
        state::patterns::in_registry(reader, registry, RegistryDocument::LifecyclePattern, is_closer)?;
    let mut closer = BTreeSet::new();
    names.retain(|name| {
        let other =
            stored.iter().map(|rule| rule.pattern.as_str()).find(|other| matches_wildcards(other, name));
        closer.extend(other.map(str::to_owned));
        other.is_none()
    });
    Ok((names, closer))
}

/// Change of a policy that a request asks for.
enum PolicyChange {
    Set(String),
    Add(String),
    Remove(Rule),
}

impl PolicyChange {
    /// `own` is the policy of the repository or the pattern that the request names.
    fn of(request: &NewRetention, own: Option<&str>) -> Result<Self> {
        if request.rules.has_unused_tags() {
            return Err(Error::invalid("tags need a number of images to keep, or of days without a pull"));
        }
        let rules = if request.adds { request.rules.added() } else { request.rules.document() };
        match (rules, request.policy.clone(), request.removes) {
            (Some(text), None, None) | (None, Some(text), None) if request.adds => {
                policies::parse_new(&text).map_err(|error| Error::Invalid(error.explain(&text)))?;
                Ok(Self::Add(text))
            }
            (Some(text), None, None) | (None, Some(text), None) => Ok(Self::Set(text)),
            (None, None, Some(number)) => {
                let name = &request.repositories;
                let own = own.ok_or_else(|| {
                    Error::Invalid(format!(
                        "{name} has no rules of its own: `shoal lifecycle show` lists all"
                    ))
                })?;
                Ok(Self::Remove(edit::find(own, number).map_err(Error::invalid)?))
            }
            (None, None, None) => Err(Error::invalid("enter at least one number")),
            _ => Err(Error::invalid("give either rules, a policy, or a rule to remove")),
        }
    }

    /// `None`: no policy.
    fn apply(&self, present: Option<&str>) -> Result<Option<String>, edit::EditError> {
        match self {
            Self::Set(text) => Ok(Some(text.clone())),
            Self::Add(text) => edit::add(present, text).map(Some),
            Self::Remove(rule) => present.map_or(Ok(None), |present| edit::remove(present, rule)),
        }
    }
}

async fn present_policy(
    control: &Control,
    actor: &Actor,
    request: &NewRetention,
    name: &str,
) -> Result<Option<String>> {
    let query = policies::PolicyQuery { registry: request.registry.clone(), repository: name.to_owned() };
    Ok(policies::show(control, actor, query).await?.policy)
}

/// Sets or removes the policy for future repositories.
async fn store_pattern(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    request: &NewRetention,
    policy: Option<String>,
) -> Result<Difference> {
    let (registry, repository) = (request.registry.clone(), request.repositories.clone());
    if let Some(policy) = policy {
        return patterns::store(control, actor, mode, NewLifecyclePolicy { registry, repository, policy })
            .await;
    }
    if mode == Mode::Store {
        patterns::remove(control, actor, patterns::PatternQuery { registry, repository: Some(repository) })
            .await?;
    }
    Ok(Difference { notes: vec!["no rule is left".to_owned()], ..Difference::default() })
}

/// Returns the repositories of a pattern that the caller may see. A plain name is returned even if it does not exist.
#[boxed]
pub async fn matching(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    pattern: &str,
) -> Result<Vec<String>> {
    let Some((prefix, _)) = pattern.split_once('*') else { return Ok(vec![pattern.to_owned()]) };
    let (mut names, mut after) = (Vec::new(), None);
    loop {
        let (registry, prefix) = (Some(registry.to_string()), Some(prefix.to_owned()));
        let query = RepositoryListQuery { registry, prefix, contains: None, after, limit: Some(PAGE_SIZE) };
        let page = super::list(control, actor, query).await?;
        names.extend(
            page.repositories
                .into_iter()
                .map(|found| found.name)
                .filter(|name| matches_wildcards(pattern, name)),
        );
        after = page.next;
        if after.is_none() {
            return Ok(names);
        }
    }
}

/// Fails if the policy could not be set, or without one, not be removed.
async fn plan(
    control: &Control,
    actor: &Actor,
    (registry, name): (&RegistryId, &str),
    policy: Option<&str>,
) -> Result<RepositoryRetention> {
    let (registry, repository) = (Some(registry.to_string()), name.to_owned());
    let id = control.repository(registry.as_deref(), name)?;
    let text = Some(policy.unwrap_or(KEEP_ALL).to_owned());
    let request =
        LifecyclePlanRequest { registry, repository: repository.clone(), policy: text, apply: None };
    let plan = crate::lifecycle::plan(control, actor, request).await?;
    let action = if policy.is_some() { Ecr::PutLifecyclePolicy } else { Ecr::DeleteLifecyclePolicy };
    actor.require_in_advance(action, &id, None)?;
    policies::check_new(actor, &(&id).into(), policy.unwrap_or(KEEP_ALL))?;
    let mut difference = if actor.may(Ecr::GetLifecyclePolicy, &id)? {
        policies::difference_to(control, &id, policy).await?
    } else {
        let note = "this replaces any rules, which cannot be shown without ecr:GetLifecyclePolicy";
        Difference { notes: vec![note.to_owned()], ..Difference::default() }
    };
    let job = Job::Lifecycle(id);
    if state::job::job(&control.metadata.read_local()?, &job)?.is_some_and(|record| record.is_paused) {
        difference.notes.push(format!("its job is paused, so no run begins before `shoal job resume {job}`"));
    }
    Ok(RepositoryRetention { repository, plan, difference })
}

async fn store(
    control: Control,
    actor: Actor,
    registry: RegistryId,
    all: Vec<(String, Option<String>)>,
) -> Result<()> {
    let count = all.len();
    for (done, (repository, policy)) in all.into_iter().enumerate() {
        let registry = Some(registry.to_string());
        let stored = match policy {
            Some(policy) => {
                policies::set(&control, &actor, NewLifecyclePolicy { registry, repository, policy }).await
            }
            None => policies::remove(&control, &actor, policies::PolicyQuery { registry, repository }).await,
        };
        stored.map_err(|error| match count {
            1 => error,
            _ => Error::Conflict(format!(
                "only {done} of {count} repositories got the policy, so try again: {error}"
            )),
        })?;
    }
    Ok(())
}
