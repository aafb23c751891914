//! Chooses the repositories whose images are scanned after each push. The settings are those of the ECR API: a pattern
//! with `*` is stored in the registry's scanning configuration, a plain name in its repository's settings.

use auth::actor::Actor;
use cluster_core::command::repository::RepositoryCommand;
use cluster_core::json_document;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use macros::boxed;
use proto::admin::scan::{ScanOnPush, ScanOnPushPatterns};
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::scanning::{Frequency, ScanRules};
use proto::settings::DocumentId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::access::delegation::Delegation;
use crate::documents::{Fields, JSON_FIELDS, Setting};
use crate::{Control, Error, Result};

/// ECR's `RegistryScanningConfiguration`, as it was sent.
#[derive(Serialize, Deserialize)]
struct ScanningConfiguration(Value);

json_document!(ScanningConfiguration, Scanning);

impl Setting for ScanningConfiguration {
    const NOUN: &'static str = "scanning configuration";
    const FIELDS: Fields = JSON_FIELDS;

    fn check(&self) -> Result<()> {
        let mut rules = self.0["rules"].as_array().into_iter().flatten();
        if self.0["scanType"] == "BASIC" && rules.any(|rule| rule["scanFrequency"] == "CONTINUOUS_SCAN") {
            return Err(Error::invalid("CONTINUOUS_SCAN needs the scan type ENHANCED"));
        }
        Ok(())
    }
}

fn rules_of(stored: Option<ScanningConfiguration>) -> Result<ScanRules> {
    let rules = stored.map(|stored| ScanRules::read(&stored.0.to_string())).transpose();
    Ok(rules.map_err(Error::conflict)?.unwrap_or_default())
}

async fn read_rules(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<ScanRules> {
    let stored = control.documents(actor, registry).find(&DocumentId::singleton()).await?;
    rules_of(stored.map(|stored| stored.value))
}

#[boxed]
pub async fn configuration(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<Value> {
    actor.require(Ecr::GetRegistryScanningConfiguration, registry)?;
    let stored =
        control.documents(actor, registry).find::<ScanningConfiguration>(&DocumentId::singleton()).await?;
    Ok(stored.map_or_else(|| json!({"scanType": "BASIC", "rules": []}), |stored| stored.value.0))
}

#[boxed]
pub async fn set_configuration(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    new: Value,
) -> Result<()> {
    actor.require(Ecr::PutRegistryScanningConfiguration, registry)?;
    control
        .documents(actor, registry)
        .put(&DocumentId::singleton(), ScanningConfiguration(new))
        .await
        .map(drop)
}

/// When the images of one repository are scanned.
pub struct RepositoryScanning {
    /// The repository's own setting.
    pub scans_on_push: bool,
    /// By the registry's rules, or by the repository's own setting if no rule applies.
    pub frequency: Frequency,
    /// The filters of the rules that apply.
    pub filters: Vec<String>,
}

/// `None`: there is no such repository.
#[boxed]
pub async fn of_repository(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
) -> Result<Option<RepositoryScanning>> {
    actor.require(Ecr::BatchGetRepositoryScanningConfiguration, repository)?;
    let reader = control.metadata.read().await?;
    let Some(record) = state::repository::repository(&reader, repository)? else { return Ok(None) };
    let (rules, scans_on_push) =
        (state::image::scan_rules(&reader, &repository.registry)?, record.settings.scans_on_push);
    let (frequency, filters) = rules.frequency(&repository.name, scans_on_push);
    let filters = filters.iter().map(ToString::to_string).collect();
    Ok(Some(RepositoryScanning { scans_on_push, frequency, filters }))
}

/// Changes the repository's own setting, even if the registry's rules override it.
#[boxed]
pub async fn set_of_repository(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    scans_on_push: bool,
) -> Result<()> {
    actor.require(Ecr::PutImageScanningConfiguration, repository)?;
    let command = RepositoryCommand::SetScanOnPush { repository: repository.clone(), scans_on_push };
    control.change_repository(actor, repository, command).await.map(drop)
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RegistryQuery {
    pub registry: Option<String>,
}

/// Callers without the permission for the registry see the patterns that they administer.
#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: RegistryQuery) -> Result<ScanOnPushPatterns> {
    let (action, registry) =
        (Ecr::GetRegistryScanningConfiguration, control.registry_id(query.registry.as_deref())?);
    let delegation = Delegation::of(control, actor, &registry.account)?;
    delegation.require(action, &registry, delegation.is_any())?;
    let (rules, sees_all) = (read_rules(control, actor, &registry).await?, actor.may(action, &registry)?);
    let shown = rules.push_filters().into_iter().filter(|filter| sees_all || delegation.covers(filter));
    let patterns = shown.map(str::to_owned).collect();
    Ok(ScanOnPushPatterns { patterns })
}

#[boxed]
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
    let registry = control.registry_id(request.registry.as_deref())?;
    // Only for the decision: the entry about the changed document has the patterns of all teams.
    let of_pattern = actor.about(&registry.account, pattern);
    let delegation = Delegation::of(control, &of_pattern, &registry.account)?;
    // A filter without `*` matches a part of any name.
    let is_delegated = pattern.contains('*') && delegation.administers(pattern)?;
    delegation.require(action, &registry, is_delegated)?;
    let change = |stored| {
        let mut rules = rules_of(stored)?;
        if request.is_on {
            rules.add_push_filter(pattern).map_err(Error::invalid)?;
        } else if !rules.remove_push_filter(pattern) {
            return Err(Error::Conflict(format!(
                "{pattern} is no pattern for scans after a push: `shoal scan on-push` lists them"
            )));
        }
        serde_json::from_str(&rules.to_text()).map_err(Error::invalid)
    };
    control
        .documents(actor, &registry)
        .update::<ScanningConfiguration>(&DocumentId::singleton(), change)
        .await
        .map(drop)
}

/// Changes the setting of one repository. Fails if the registry's rules would override it.
async fn set_repository(control: &Control, actor: &Actor, request: &ScanOnPush) -> Result<()> {
    let repository = control.repository(request.registry.as_deref(), &request.repositories)?;
    actor.require_in_advance(Ecr::PutImageScanningConfiguration, &repository, None)?;
    let rules = read_rules(control, actor, &repository.registry).await?;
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
    set_of_repository(control, actor, &repository, request.is_on).await
}
