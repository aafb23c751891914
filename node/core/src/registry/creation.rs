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

use super::Registry;
use super::account_setting::AccountSettings;
use super::error::{RegistryError, Result};

impl Registry {
    /// Creates a missing repository implicitly, for example for a push. CreateRepository requests do not use this.
    #[boxed]
    pub async fn ensure_repository(
        &self,
        repository: &RepositoryId,
        scenario: Scenario,
        by: &Author,
    ) -> Result<()> {
        let Some(create) = self.plan_creation(repository, scenario).await? else { return Ok(()) };
        let create = Command::Repository(Box::new(RepositoryCommand::Create(create))).with_author(by);
        match self.propose(create).await? {
            Response::RepositoryRefused(refusal) if refusal != RepositoryRefusal::Exists => {
                Err(self.creation_error(repository, refusal))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a push if it may not create the missing repository.
    #[boxed]
    pub async fn check_may_create_repository(&self, repository: &RepositoryId) -> Result<()> {
        self.plan_creation(repository, Scenario::CreateOnPush).await.map(|_| ())
    }

    /// Refuses an upload if a storage quota is used up. The exact check follows when the manifest is pushed.
    pub fn check_storage_quota(&self, repository: &RepositoryId) -> Result<()> {
        match state::usage::reached_quota(&self.metadata.read_local()?, repository)? {
            Some(quota) => Err(self.over_quota(repository, quota)),
            None => Ok(()),
        }
    }

    /// Returns the command that creates a missing repository, by a template or else with defaults. `None` if the
    /// repository exists.
    ///
    /// Pushes to strict and to public registries need a template, so that nothing is published by mistake. Reads only
    /// this node's state, unless the repository is missing there.
    async fn plan_creation(
        &self,
        repository: &RepositoryId,
        scenario: Scenario,
    ) -> Result<Option<CreateRepository>> {
        if state::repository::repository(&self.metadata.read_local()?, repository)?.is_some() {
            return Ok(None);
        }
        let reader = self.metadata.read().await?;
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
            return Err(self.over_quota(repository, Quota::Repositories));
        }
        Ok(Some(create_command(repository.clone(), template)))
    }

    /// Converts the refusal of a command that would have created the repository.
    pub(super) fn creation_error(
        &self,
        repository: &RepositoryId,
        refusal: RepositoryRefusal,
    ) -> RegistryError {
        match refusal {
            RepositoryRefusal::NotFound => RegistryError::NotCreated,
            RepositoryRefusal::LimitReached => self.over_quota(repository, Quota::Repositories),
            _ => RegistryError::Unexpected,
        }
    }

    fn over_quota(&self, repository: &RepositoryId, quota: Quota) -> RegistryError {
        self.exceeded_quota(repository, quota, None)
            .map_or_else(RegistryError::from, RegistryError::OverQuota)
    }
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

fn template(
    reader: &StateReader,
    repository: &RepositoryId,
    scenario: Scenario,
) -> Result<Option<CreationTemplate>> {
    for id in CreationTemplate::ids_for(&repository.name) {
        let kind = RegistryDocument::CreationTemplate;
        let Some(stored) = state::document::document(reader, &repository.registry, kind, &id)? else {
            continue;
        };
        if let Some(template) = CreationTemplate::read(&stored.text, scenario)? {
            return Ok(Some(template));
        }
    }
    Ok(None)
}
