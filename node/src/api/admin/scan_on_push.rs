//! `/api/v1/scans/on-push`: chooses the repositories whose images are scanned after each push. The settings are those
//! of the ECR API: a pattern with `*` is stored in the registry's scanning configuration, a plain name in its
//! repository's settings.

use axum::Json;
use cluster_core::command::repository::{PutRegistryDocument, RepositoryCommand, RepositoryRefusal};
use cluster_core::command::{Command, Response};
use cluster_core::record::{DocumentRecord, RegistryDocument};
use proto::admin::scan::{ScanOnPush, ScanOnPushPatterns};
use proto::identity::RegistryId;
use proto::scanning::{Frequency, ScanRules};
use proto::settings::DocumentId;
use serde::Deserialize;

use super::admin_state::AdminState;
use super::documents::if_unchanged;
use super::names::NO_REPOSITORY;
use super::problem::{AdminError, AdminResult, UNEXPECTED_RESPONSE};
use super::request::{AdminRequest, JsonBody, JsonResponse};

const KIND: RegistryDocument = RegistryDocument::Scanning;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RegistryQuery {
    registry: Option<String>,
}

/// `GET /api/v1/scans/on-push`.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<ScanOnPushPatterns> {
    let query: RegistryQuery = admin.query()?;
    let action = "ecr:GetRegistryScanningConfiguration";
    let registry = admin.authorize_registry(query.registry.as_deref(), action).await?;
    let (rules, _) = read_rules(&admin, &registry).await?;
    let patterns = rules.push_filters().into_iter().map(str::to_owned).collect();
    Ok(Json(ScanOnPushPatterns { patterns }))
}

/// `POST /api/v1/scans/on-push`.
pub(super) async fn set(admin: AdminRequest, request: JsonBody<ScanOnPush>) -> JsonResponse<ScanOnPush> {
    let Json(request) = request?;
    if request.repositories.contains('*') {
        set_pattern(&admin, &request).await?;
    } else {
        set_repository(&admin, &request).await?;
    }
    Ok(Json(request))
}

async fn set_pattern(admin: &AdminRequest, request: &ScanOnPush) -> AdminResult<()> {
    let (pattern, action) = (&request.repositories, "ecr:PutRegistryScanningConfiguration");
    let registry = admin.authorize_registry(request.registry.as_deref(), action).await?;
    let (mut rules, stored) = read_rules(admin, &registry).await?;
    if request.is_on {
        rules.add_push_filter(pattern).map_err(AdminError::invalid)?;
    } else if !rules.remove_push_filter(pattern) {
        return Err(AdminError::Conflict(format!(
            "{pattern} is no pattern for scans after a push: `shoal scan on-push` lists them"
        )));
    }
    let (id, text, condition) = (DocumentId::singleton(), rules.to_text(), if_unchanged(stored.as_ref()));
    let document = PutRegistryDocument { registry, kind: KIND, id, text, condition, jobs: Vec::new() };
    admin.put_document(document, "scanning configuration").await
}

/// Changes the setting of one repository. Fails if the registry's rules would override it.
async fn set_repository(admin: &AdminRequest, request: &ScanOnPush) -> AdminResult<()> {
    let repository = admin.repository(request.registry.as_deref(), &request.repositories)?;
    let identity = admin.authorize_repository(&repository, "ecr:PutImageScanningConfiguration").await?;
    let (rules, _) = read_rules(admin, &repository.registry).await?;
    let (frequency, filters) = rules.frequency(&repository.name, request.is_on);
    let name = &repository.name;
    match (request.is_on, frequency >= Frequency::OnPush) {
        (true, false) => {
            return Err(AdminError::Conflict(format!(
                "the scanning configuration of this registry ignores the setting of {name}: use a pattern, such as \
                 '{name}*'"
            )));
        }
        // ECR's API also accepts patterns without `*`. They look like names, and match a part of a name.
        (false, true) if filters == [name.as_str()] => return set_pattern(admin, request).await,
        (false, true) => {
            return Err(AdminError::Conflict(format!(
                "{name} is scanned because of a pattern, which `shoal scan on-push PATTERN --off` removes: {}",
                filters.join(", ")
            )));
        }
        _ => {}
    }
    let command = RepositoryCommand::SetScanOnPush { repository, scans_on_push: request.is_on };
    let command =
        Command::Repository(Box::new(command)).with_author(admin.connection.author(&identity.caller));
    match admin.propose(command).await? {
        Response::RepositoryChanged { .. } => Ok(()),
        Response::RepositoryRefused(RepositoryRefusal::NotFound) => Err(NO_REPOSITORY),
        _ => Err(UNEXPECTED_RESPONSE),
    }
}

/// Reads the registry's scanning configuration. Also returns the stored document, if there is one.
async fn read_rules(
    admin: &AdminState,
    registry: &RegistryId,
) -> AdminResult<(ScanRules, Option<DocumentRecord>)> {
    let stored = admin.document(registry, KIND, &DocumentId::singleton()).await?;
    let rules = stored.as_ref().map(|stored| ScanRules::read(&stored.text)).transpose();
    Ok((rules.map_err(AdminError::conflict)?.unwrap_or_default(), stored))
}
