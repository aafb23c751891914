//! Chooses the repositories whose images are scanned after each push. The settings are those
//! of the ECR API: a pattern with `*` is stored in the registry's scanning configuration, a plain name in its
//! repository's settings.

use cluster_core::command::repository::{PutRegistryDocument, RepositoryCommand, RepositoryRefusal};
use cluster_core::command::{Command, Response};
use cluster_core::record::{DocumentRecord, RegistryDocument};
use proto::admin::scan::{ScanOnPush, ScanOnPushPatterns};
use proto::identity::RegistryId;
use proto::scanning::{Frequency, ScanRules};
use proto::settings::DocumentId;
use serde::Deserialize;

use crate::documents::if_unchanged;
use crate::error::UNEXPECTED_RESPONSE;
use crate::names::NO_REPOSITORY;
use crate::{Control, Error, Result};
use node_core::auth::actor::Actor;
use proto::ecr::OperationName as Ecr;

const KIND: RegistryDocument = RegistryDocument::Scanning;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegistryQuery {
    pub registry: Option<String>,
}

pub async fn list(control: &Control, actor: &Actor, query: RegistryQuery) -> Result<ScanOnPushPatterns> {
    let action = Ecr::GetRegistryScanningConfiguration;
    let registry = control.authorize_registry(actor, query.registry.as_deref(), action)?;
    let (rules, _) = read_rules(control, &registry).await?;
    let patterns = rules.push_filters().into_iter().map(str::to_owned).collect();
    Ok(ScanOnPushPatterns { patterns })
}

pub async fn set(control: &Control, actor: &Actor, request: ScanOnPush) -> Result<ScanOnPush> {
    if request.repositories.contains('*') {
        set_pattern(control, actor, &request).await?;
    } else {
        set_repository(control, actor, &request).await?;
    }
    Ok(request)
}

async fn set_pattern(control: &Control, actor: &Actor, request: &ScanOnPush) -> Result<()> {
    let (pattern, action) = (&request.repositories, Ecr::PutRegistryScanningConfiguration);
    let registry = control.authorize_registry(actor, request.registry.as_deref(), action)?;
    let (mut rules, stored) = read_rules(control, &registry).await?;
    if request.is_on {
        rules.add_push_filter(pattern).map_err(Error::invalid)?;
    } else if !rules.remove_push_filter(pattern) {
        return Err(Error::Conflict(format!(
            "{pattern} is no pattern for scans after a push: `shoal scan on-push` lists them"
        )));
    }
    let (id, text, condition) = (DocumentId::singleton(), rules.to_text(), if_unchanged(stored.as_ref()));
    let document = PutRegistryDocument { registry, kind: KIND, id, text, condition, jobs: Vec::new() };
    control.put_document(document, "scanning configuration").await
}

/// Changes the setting of one repository. Fails if the registry's rules would override it.
async fn set_repository(control: &Control, actor: &Actor, request: &ScanOnPush) -> Result<()> {
    let repository = control.repository(request.registry.as_deref(), &request.repositories)?;
    actor.require(Ecr::PutImageScanningConfiguration, &repository)?;
    let (rules, _) = read_rules(control, &repository.registry).await?;
    let (frequency, filters) = rules.frequency(&repository.name, request.is_on);
    let name = &repository.name;
    match (request.is_on, frequency >= Frequency::OnPush) {
        (true, false) => {
            return Err(Error::Conflict(format!(
                "the scanning configuration of this registry ignores the setting of {name}: use a pattern, such as \
                 '{name}*'"
            )));
        }
        // ECR's API also accepts patterns without `*`. They look like names, and match a part of a name.
        (false, true) if filters == [name.as_str()] => return set_pattern(control, actor, request).await,
        (false, true) => {
            return Err(Error::Conflict(format!(
                "{name} is scanned because of a pattern, which `shoal scan on-push PATTERN --off` removes: {}",
                filters.join(", ")
            )));
        }
        _ => {}
    }
    let command = RepositoryCommand::SetScanOnPush { repository, scans_on_push: request.is_on };
    let command = Command::Repository(Box::new(command)).with_author(actor.author());
    match control.propose(command).await? {
        Response::RepositoryChanged { .. } => Ok(()),
        Response::RepositoryRefused(RepositoryRefusal::NotFound) => Err(NO_REPOSITORY),
        _ => Err(UNEXPECTED_RESPONSE),
    }
}

/// Reads the registry's scanning configuration. Also returns the stored document, if there is one.
async fn read_rules(control: &Control, registry: &RegistryId) -> Result<(ScanRules, Option<DocumentRecord>)> {
    let stored = control.document(registry, KIND, &DocumentId::singleton()).await?;
    let rules = stored.as_ref().map(|stored| ScanRules::read(&stored.text)).transpose();
    Ok((rules.map_err(Error::conflict)?.unwrap_or_default(), stored))
}
