//! Gives one lifecycle policy to all present and future repositories of a pattern, except those of a closer pattern.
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
use proto::lifecycle::simple_rules::Dialect;
use proto::settings::{CreationTemplate, Scenario, matches_wildcards, specificity};

use crate::documents::Mode;
use crate::error::UNEXPECTED_RESPONSE;
use crate::lifecycle::{patterns, policies};
use crate::{Control, Error, Result, unmatched};

/// Maximum number of decisions in all plans of a response.
const MAX_DECISIONS: usize = 100;
const PAGE_SIZE: usize = 1000;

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
    let accepts_usage_options = store::account_setting::accepts_usage_options(&control.store, &registry)?;
    let policy = policy_of(&request, if accepts_usage_options { Dialect::Usage } else { Dialect::Basic })?;
    let new = |name: &str| NewLifecyclePolicy {
        registry: request.registry.clone(),
        repository: name.to_owned(),
        policy: policy.clone(),
    };
    let (mut repositories, mut room) = (Vec::new(), MAX_DECISIONS);
    let names = matching(control, actor, &registry, pattern).await?;
    let (names, mut closer) = without_closer(&control.metadata.read().await?, &registry, pattern, names)?;
    for name in names {
        let mut planned = plan(control, actor, new(&name)).await?;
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
        match patterns::store(control, actor, mode, new(pattern)).await {
            Ok(stored) => (difference, covers_future) = (stored, true),
            Err(Error::LifecyclePolicy(error)) => return Err(Error::Invalid(error.explain(&policy))),
            Err(error) if repositories.is_empty() || !request.allow_present_only => return Err(error),
            Err(error) => {
                difference.notes.push(format!("the policy covers only existing repositories: {error}"))
            }
        }
        difference.notes.extend(unmatched::notes(control, actor, &registry, &[pattern]));
        for prefix in templates_with_policy(&control.metadata.read_local()?, &registry, pattern)? {
            difference.notes.push(format!(
                "new repositories of the creation template {prefix} get its lifecycle policy instead"
            ));
        }
        let known = patterns::patterns(control, actor, &registry).await?.patterns.into_keys();
        closer.extend(known.filter(|other| other != pattern && matches_wildcards(pattern, other)));
        for other in closer {
            difference
                .notes
                .push(format!("repositories like {other} keep the policy of that closer pattern"));
        }
    }
    if !request.rules.tags.is_empty() && request.rules.untagged_after.is_none() {
        let note =
            "the platforms of a deleted multi-platform image keep their room: --untagged-after frees it";
        difference.notes.push(note.to_owned());
    }
    if mode == Mode::Store {
        let all = repositories.iter().map(|planned| new(&planned.repository)).collect();
        // Continues if the client leaves.
        let storing = control.node.tasks.spawn(store(control.clone(), actor.clone(), all));
        storing.await.map_err(|_| UNEXPECTED_RESPONSE)??;
    }
    Ok(Changed {
        result: Retention { policy, repositories, covers_future, accepts_usage_options },
        difference,
    })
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

fn policy_of(request: &NewRetention, dialect: Dialect) -> Result<String> {
    if request.rules.has_unused_tags() {
        return Err(Error::invalid("tags need a number of images to keep, or of days without a pull"));
    }
    match (request.rules.document(dialect), request.policy.clone()) {
        (Some(policy), None) | (None, Some(policy)) => Ok(policy),
        (None, None) => Err(Error::invalid("enter at least one number")),
        (Some(_), Some(_)) => Err(Error::invalid("give either rules or a policy")),
    }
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

/// Fails if the policy could not be set.
async fn plan(control: &Control, actor: &Actor, new: NewLifecyclePolicy) -> Result<RepositoryRetention> {
    let NewLifecyclePolicy { registry, repository, policy } = new;
    let id = control.repository(registry.as_deref(), &repository)?;
    let request = LifecyclePlanRequest {
        registry,
        repository: repository.clone(),
        policy: Some(policy.clone()),
        apply: None,
    };
    let plan = crate::lifecycle::plan(control, actor, request).await?;
    actor.require_in_advance(Ecr::PutLifecyclePolicy, &id, None)?;
    policies::check_new(control, actor, &id.registry, &(&id).into(), &policy)?;
    let mut difference = if actor.may(Ecr::GetLifecyclePolicy, &id)? {
        policies::difference_to(control, &id, Some(&policy)).await?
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

async fn store(control: Control, actor: Actor, all: Vec<NewLifecyclePolicy>) -> Result<()> {
    let count = all.len();
    for (done, new) in all.into_iter().enumerate() {
        policies::set(&control, &actor, new).await.map_err(|error| match count {
            1 => error,
            _ => Error::Conflict(format!(
                "only {done} of {count} repositories got the policy, so try again: {error}"
            )),
        })?;
    }
    Ok(())
}
