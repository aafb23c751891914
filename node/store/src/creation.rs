//! Creates repositories on push, with the settings of a creation template or with defaults.

use std::collections::BTreeMap;

use cluster::StateReader;
use cluster_core::command::repository::{CreateRepository, RepositoryCommand, RepositoryRefusal};
use cluster_core::command::{Author, Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::{RegistryDocument, RepositoryDocument, RepositorySettings};
use cluster_core::state;
use macros::boxed;
use proto::settings::{CreationTemplate, Quota, Scenario};

use crate::Store;
use crate::account_setting::AccountSettings;
use crate::error::{RegistryError, Result};
use crate::propose::propose;
use crate::quota::exceeded_quota;

/// Proposes the command of a push to `repository`. If the repository is missing, it is created first. This happens
/// only after all other checks, so a refused push leaves no repository behind.
pub(super) async fn propose_push(
    store: &Store,
    repository: &RepositoryId,
    command: Command,
    by: &Author,
) -> Result<Response> {
    let command = command.with_author(by);
    // Saves a log entry if the repository is missing and the push may not create it.
    check_may_create_repository(store, repository).await?;
    let response = propose(store, command.clone()).await?;
    if response != Response::RepositoryRefused(RepositoryRefusal::NotFound) {
        return Ok(response);
    }
    ensure_repository(store, repository, Scenario::CreateOnPush, by).await?;
    Ok(propose(store, command).await?)
}

/// Creates a missing repository implicitly, for example for a push. CreateRepository requests do not use this.
#[boxed]
pub async fn ensure_repository(
    store: &Store,
    repository: &RepositoryId,
    scenario: Scenario,
    by: &Author,
) -> Result<()> {
    let Some(create) = plan_creation(store, repository, scenario).await? else { return Ok(()) };
    let create = Command::Repository(Box::new(RepositoryCommand::Create(create))).with_author(by);
    match propose(store, create).await? {
        Response::RepositoryRefused(refusal) if refusal != RepositoryRefusal::Exists => {
            Err(creation_error(store, repository, refusal))
        }
        _ => Ok(()),
    }
}

/// Refuses a push if it may not create the missing repository.
#[boxed]
pub async fn check_may_create_repository(store: &Store, repository: &RepositoryId) -> Result<()> {
    plan_creation(store, repository, Scenario::CreateOnPush).await.map(|_| ())
}

/// Refuses an upload if a storage quota is used up. The exact check follows when the manifest is pushed.
pub fn check_storage_quota(store: &Store, repository: &RepositoryId) -> Result<()> {
    match state::usage::reached_quota(&store.metadata.read_local()?, repository)? {
        Some(quota) => Err(over_quota(store, repository, quota)),
        None => Ok(()),
    }
}

/// Returns the command that creates a missing repository, by a template or else with defaults. `None` if the
/// repository exists.
///
/// Pushes to strict and to public registries need a template, so that nothing is published by mistake. Reads only
/// this node's state, unless the repository is missing there.
async fn plan_creation(
    store: &Store,
    repository: &RepositoryId,
    scenario: Scenario,
) -> Result<Option<CreateRepository>> {
    if state::repository::repository(&store.metadata.read_local()?, repository)?.is_some() {
        return Ok(None);
    }
    let reader = store.metadata.read().await?;
    if state::repository::repository(&reader, repository)?.is_some() {
        return Ok(None);
    }
    let template = template(&reader, repository, scenario)?;
    let needs_template = scenario == Scenario::CreateOnPush
        && (repository.registry.is_public()
            || AccountSettings::read(&reader, &repository.registry)?.is_strict);
    if needs_template && template.is_none() {
        return Err(RegistryError::NotCreated);
    }
    if state::repository::has_reached_quota(&reader, &repository.registry)? {
        return Err(over_quota(store, repository, Quota::Repositories));
    }
    Ok(Some(create_command(repository.clone(), template)))
}

/// Converts the refusal of a command that would have created the repository.
pub fn creation_error(store: &Store, repository: &RepositoryId, refusal: RepositoryRefusal) -> RegistryError {
    match refusal {
        RepositoryRefusal::NotFound => RegistryError::NotCreated,
        RepositoryRefusal::LimitReached => over_quota(store, repository, Quota::Repositories),
        _ => RegistryError::Unexpected,
    }
}

fn over_quota(store: &Store, repository: &RepositoryId, quota: Quota) -> RegistryError {
    exceeded_quota(store, repository, quota, None).map_or_else(RegistryError::from, RegistryError::OverQuota)
}

fn create_command(repository: RepositoryId, template: Option<CreationTemplate>) -> CreateRepository {
    let (mut settings, mut documents) = (RepositorySettings::default(), BTreeMap::new());
    if let Some(template) = template {
        let CreationTemplate { mutability, encryption, tags, repository_policy, lifecycle_policy } = template;
        settings = RepositorySettings { mutability, scans_on_push: false, encryption, tags };
        documents.extend(repository_policy.map(|text| (RepositoryDocument::Policy, text)));
        documents.extend(lifecycle_policy.map(|text| (RepositoryDocument::LifecyclePolicy, text)));
    }
    CreateRepository { repository, settings, documents }
}

pub fn template(
    reader: &StateReader,
    repository: &RepositoryId,
    scenario: Scenario,
) -> Result<Option<CreationTemplate>> {
    for id in CreationTemplate::ids_for(&repository.name) {
        let kind = RegistryDocument::CreationTemplate;
        let Some(stored) = state::document::document(reader, &repository.registry, kind, &id)? else {
            continue;
        };
        if let Some(mut template) = CreationTemplate::read(&stored.text, scenario)? {
            // Apply gives a repository without a policy that of the closest pattern.
            if state::patterns::closest(reader, repository, RegistryDocument::LifecyclePattern)?
                .is_some_and(|rule| CreationTemplate::yields_to(&id, rule.pattern.as_str()))
            {
                template.lifecycle_policy = None;
            }
            return Ok(Some(template));
        }
    }
    Ok(None)
}
