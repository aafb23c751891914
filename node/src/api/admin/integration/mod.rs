//! `/api/v1/webhooks`, `/api/v1/exports` and `/api/v1/scanners`: integrations that receive the events of a registry,
//! copies of its images, or images to scan. Only for callers that may configure the registry's replication.

mod settings;

use std::sync::Arc;

use axum::routing::{get, post};
use axum::{Json, Router};
use cluster::StateReader;
use cluster_core::command::repository::PutRegistryDocument;
use cluster_core::record::{Job, Outcome};
use cluster_core::state;
use proto::admin::integration::{
    CreateIntegration, DeadLetter, DeadLetters, Integration, IntegrationCreated, IntegrationList,
    IntegrationRef, IntegrationTest,
};
use proto::identity::RegistryId;
use proto::settings::DocumentId;

use super::admin_state::AdminState;
use super::documents::if_unchanged;
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonBody, JsonResponse};
use node_core::registry::dead_letter;
use node_core::registry::export::records;
use node_core::telemetry::log::error_chain;
use settings::IntegrationSettings;
pub(super) use settings::check_credential;

const CONFIGURE_ACTION: &str = "ecr:PutReplicationConfiguration";
const MAX_NAME_LENGTH: usize = 64;
/// Maximum number of integrations of one kind in a registry.
const MAX_INTEGRATIONS: usize = 50;

/// Returns the routes of one kind of integration.
pub(super) fn routes<T: IntegrationSettings>(path: &str) -> Router<Arc<AdminState>> {
    Router::new()
        .route(path, get(list::<T>).post(set::<T>).delete(remove::<T>))
        .route(&format!("{path}/test"), post(test::<T>))
        .route(&format!("{path}/dead"), get(dead_letters::<T>))
}

async fn list<T: IntegrationSettings>(admin: AdminRequest) -> JsonResponse<IntegrationList<T>> {
    let query: RegistryQuery = admin.query()?;
    let registry = admin.authorize_registry(query.registry.as_deref(), CONFIGURE_ACTION).await?;
    let reader = admin.metadata.read().await?;
    let mut integrations = Vec::new();
    for (name, document) in state::document::documents(&reader, &registry, T::KIND, None, usize::MAX)?.items {
        let Some(settings) = T::read(&admin, (&registry, &name), &document.text).await else { continue };
        integrations.extend(describe_integration(&reader, &registry, name, settings)?);
    }
    Ok(Json(IntegrationList { integrations }))
}

#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct RegistryQuery {
    registry: Option<String>,
}

fn describe_integration<T: IntegrationSettings>(
    reader: &StateReader,
    registry: &RegistryId,
    name: DocumentId,
    settings: T,
) -> AdminResult<Option<Integration<T>>> {
    let job = T::JOB(registry.clone(), name.clone());
    let Some(record) = state::job::job(reader, &job)? else {
        return Ok(None);
    };
    let waits = state::event::events_of_registry(reader, registry, record.last_event, 1)?;
    let failed = record.ended.last().filter(|ended| record.failures > 0 && ended.outcome == Outcome::Failed);
    Ok(Some(Integration {
        name: name.to_string(),
        settings,
        job: job.to_string(),
        waits_since_ms: waits.items.first().map(|(_, event)| event.time_ms),
        failure: failed.map(|ended| ended.summary.clone()),
        missed: record.missed_events,
    }))
}

async fn set<T: IntegrationSettings>(
    admin: AdminRequest,
    request: JsonBody<CreateIntegration<T>>,
) -> JsonResponse<IntegrationCreated> {
    let Json(request) = request?;
    let registry = admin.authorize_registry(request.registry.as_deref(), CONFIGURE_ACTION).await?;
    let id = parse_name(&request.name)?;
    request.settings.check(&admin.metadata.read().await?, &registry)?;
    let integrations = admin.documents(&registry, T::KIND).await?;
    let previous = integrations.iter().find(|(name, _)| *name == id).map(|(_, document)| document);
    if previous.is_none() && integrations.len() >= MAX_INTEGRATIONS {
        return Err(AdminError::Conflict(format!(
            "a registry has at most {MAX_INTEGRATIONS} integrations of this kind"
        )));
    }
    let previous_text = previous.map(|document| document.text.as_str());
    let (text, secret) = request.settings.store(&admin, (&registry, &id), previous_text).await?;
    let job = T::JOB(registry.clone(), id.clone());
    let (condition, jobs) = (if_unchanged(previous), vec![job.clone()]);
    let document = PutRegistryDocument { registry, kind: T::KIND, id, text, condition, jobs };
    admin.put_document(document, "integration").await?;
    Ok(Json(IntegrationCreated { job: job.to_string(), secret }))
}

fn parse_name(text: &str) -> AdminResult<DocumentId> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !(1..=MAX_NAME_LENGTH).contains(&text.len()) || !text.bytes().all(is_plain) {
        return Err(AdminError::invalid("a name is 1 to 64 letters, digits, hyphens, underscores and dots"));
    }
    text.parse().map_err(AdminError::invalid)
}

/// Returns the registry and the name in the request. Fails unless the caller may configure the integration.
async fn authorize(
    admin: &AdminRequest,
    integration: IntegrationRef,
) -> AdminResult<(RegistryId, DocumentId)> {
    let registry = admin.authorize_registry(integration.registry.as_deref(), CONFIGURE_ACTION).await?;
    Ok((registry, parse_name(&integration.name)?))
}

const NOT_FOUND: AdminError = AdminError::NotFound("there is no integration with this name");

async fn remove<T: IntegrationSettings>(admin: AdminRequest) -> JsonResponse<IntegrationCreated> {
    let (registry, id) = authorize(&admin, admin.query()?).await?;
    let job = T::JOB(registry.clone(), id.clone());
    if !admin.delete_document(&registry, T::KIND, id).await? {
        return Err(NOT_FOUND);
    }
    // Deletes the dead letters too. Otherwise a new integration with this name would show them.
    for (id, _) in read_dead_letters(&admin, &job)? {
        let _ = dead_letter::remove(&admin.metadata, &job, &id).await;
    }
    if let Job::Export(registry, name) = &job {
        records::remove_all(&admin.metadata, registry, name).await?;
    }
    Ok(Json(IntegrationCreated { job: job.to_string(), secret: None }))
}

async fn test<T: IntegrationSettings>(
    admin: AdminRequest,
    request: JsonBody<IntegrationRef>,
) -> JsonResponse<IntegrationTest> {
    let Json(request) = request?;
    let (registry, id) = authorize(&admin, request).await?;
    let failure = match T::test(&admin, (&registry, &id)).await {
        Ok(None) => return Err(NOT_FOUND),
        Ok(Some(())) => None,
        Err(error) => Some(error_chain(&*error)),
    };
    Ok(Json(IntegrationTest { failure }))
}

async fn dead_letters<T: IntegrationSettings>(admin: AdminRequest) -> JsonResponse<DeadLetters> {
    let (registry, id) = authorize(&admin, admin.query()?).await?;
    admin.metadata.wait_until_current().await?;
    let letters = read_dead_letters(&admin, &T::JOB(registry, id))?;
    Ok(Json(DeadLetters { letters: letters.into_iter().map(|(_, letter)| letter).collect() }))
}

fn read_dead_letters(admin: &AdminState, job: &Job) -> AdminResult<Vec<(DocumentId, DeadLetter)>> {
    dead_letter::list(&admin.metadata.read_local()?, job).map_err(|error| {
        tracing::warn!(%job, reason = %error_chain(&error), "cannot read dead letters");
        AdminError::Unavailable("the refused events cannot be read now")
    })
}
