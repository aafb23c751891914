//! Integrations that receive the events of a registry,
//! copies of its images, or images to scan. `manager` decides who may configure them.

pub mod changes;
pub(crate) mod external_scan;
mod manager;
mod names;
pub(crate) mod receiver;
pub(crate) mod scanner;
pub(crate) mod selection;
mod settings;
pub(crate) mod signer;
pub(crate) mod signing;
pub mod signing_rules;
mod slack;
pub(crate) mod webhook;
mod webhook_ids;
pub mod webhook_urls;

use crate::dead_letter;
use crate::documents::Stored;
use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::document::ExportRecord;
use cluster_core::record::{Job, Outcome};
use cluster_core::state;
use proto::admin::integration::{
    DeadLetter, DeadLetters, Integration, IntegrationCreated, IntegrationList, IntegrationRef,
    IntegrationTest,
};
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use runtime::telemetry::log::error_chain;
use schemars::JsonSchema;

use crate::{Control, Error, Result, records};
pub(crate) use manager::Manager;
use proto::grant::GrantPattern;
pub use settings::IntegrationSettings;
pub(crate) use settings::{
    BoxError, FILTER_FIELDS, IntegrationId, MAX_INTEGRATIONS, check_credential, check_registry,
};

const MAX_NAME_LENGTH: usize = 64;

pub async fn list<T: IntegrationSettings>(
    control: &Control,
    actor: &Actor,
    query: RegistryQuery,
) -> Result<IntegrationList<T>> {
    let manager = Manager::authorize(control, actor, query.registry.as_deref(), T::IS_FOR_TEAMS)?;
    let (registry, mut integrations) = (&manager.registry, Vec::new());
    for Stored { id, value, .. } in control.documents(actor, registry).list().await? {
        let team = T::team(&value).cloned();
        if manager.manages(team.as_ref()) {
            let settings = T::from_stored(control, (registry, &id), value).await;
            integrations.extend(describe_integration(
                &control.metadata.read_local()?,
                registry,
                id,
                (settings, team),
            )?);
        }
    }
    Ok(IntegrationList { integrations })
}

#[derive(Debug, serde::Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RegistryQuery {
    pub registry: Option<String>,
}

fn describe_integration<T: IntegrationSettings>(
    reader: &StateReader,
    registry: &RegistryId,
    name: DocumentId,
    (settings, team): (T, Option<GrantPattern>),
) -> Result<Option<Integration<T>>> {
    let job = T::JOB(registry.clone(), name.clone());
    let Some(record) = state::job::job(reader, &job)? else {
        return Ok(None);
    };
    let waits = state::event::events_of_registry(reader, registry, record.last_event, 1)?;
    let failed = record.ended.last().filter(|ended| record.failures > 0 && ended.outcome == Outcome::Failed);
    Ok(Some(Integration {
        name: webhook_ids::name_of(&name).to_owned(),
        settings,
        job: job.to_string(),
        waits_since_ms: waits.items.first().map(|(_, event)| event.time_ms),
        failure: failed.map(|ended| ended.summary.clone()),
        missed: record.missed_events,
        refused: dead_letter::list(reader, &job)?.len() as u64,
        team,
    }))
}

pub(crate) fn parse_name(text: &str) -> Result<DocumentId> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !(1..=MAX_NAME_LENGTH).contains(&text.len()) || !text.bytes().all(is_plain) {
        return Err(Error::invalid("a name is 1 to 64 letters, digits, hyphens, underscores and dots"));
    }
    text.parse().map_err(Error::invalid)
}

/// Returns the registry and the id of the integration in the request. Fails unless the caller may configure it.
pub(crate) async fn authorize<T: IntegrationSettings>(
    control: &Control,
    actor: &Actor,
    IntegrationRef { registry, name, team }: IntegrationRef,
) -> Result<(RegistryId, DocumentId)> {
    let actor = &actor.with_detail(&name);
    let manager = Manager::authorize(control, actor, registry.as_deref(), T::IS_FOR_TEAMS)?;
    let (name, all) = (parse_id::<T>(&name, team.as_ref())?, names::teams_of_all::<T>(&manager).await?);
    let id = names::find(&manager, &all, &name, team.as_ref())?;
    Ok((manager.registry, id))
}

/// Parses the name in a request. That of a webhook can also be its id.
fn parse_id<T: IntegrationSettings>(name: &str, team: Option<&GrantPattern>) -> Result<DocumentId> {
    match (T::IS_FOR_TEAMS, team) {
        (true, _) => webhook_ids::parse(name),
        (false, None) => parse_name(name),
        (false, Some(_)) => Err(Error::invalid("only webhooks can belong to a team")),
    }
}

pub(crate) const NOT_FOUND: Error =
    Error::NotFound("there is no integration with this name: `list` shows all");

pub async fn remove<T: IntegrationSettings>(
    control: &Control,
    actor: &Actor,
    integration: IntegrationRef,
) -> Result<IntegrationCreated> {
    let (registry, id) = authorize::<T>(control, actor, integration).await?;
    let job = T::JOB(registry.clone(), id.clone());
    if !control.documents(actor, &registry).delete::<T::Stored>(&id).await? {
        return Err(NOT_FOUND);
    }
    // Deletes the dead letters too. Otherwise a new integration with this name would show them.
    let letters = dead_letter::DeadLetters { store: &control.store, job: &job };
    for letter in read_dead_letters(control, &job)? {
        let _ = letters.settle(letter.event, None).await;
    }
    if let Job::Webhook(registry, name) = &job {
        let _ = control.metadata.propose(webhook::position::deletion(registry, name)?).await;
    }
    if let Job::Export(registry, name) = &job {
        records::remove_all::<ExportRecord>(&control.metadata, registry, name).await?;
    }
    Ok(IntegrationCreated { job: job.to_string(), secret: None, team: None })
}

pub async fn test<T: IntegrationSettings>(
    control: &Control,
    actor: &Actor,
    request: IntegrationRef,
) -> Result<IntegrationTest> {
    let (registry, id) = authorize::<T>(control, actor, request).await?;
    let failure = match T::test(control, (&registry, &id)).await {
        Ok(None) => return Err(NOT_FOUND),
        Ok(Some(())) => None,
        Err(error) => Some(error_chain(&*error)),
    };
    Ok(IntegrationTest { failure })
}

pub async fn dead_letters<T: IntegrationSettings>(
    control: &Control,
    actor: &Actor,
    integration: IntegrationRef,
) -> Result<DeadLetters> {
    let (registry, id) = authorize::<T>(control, actor, integration).await?;
    control.metadata.wait_until_current().await?;
    let stored = control.documents(actor, &registry).find::<T::Stored>(&id).await.ok().flatten();
    let mut letters = read_dead_letters(control, &T::JOB(registry, id))?;
    // Letters from before the webhook belonged to the team may be about others.
    if let Some(team) = stored.as_ref().and_then(|stored| T::team(&stored.value)) {
        letters.retain(|letter| team.includes(&letter.event.repository));
        letters.iter_mut().for_each(|letter| letter.event.source = None);
    }
    Ok(DeadLetters { letters })
}

fn read_dead_letters(control: &Control, job: &Job) -> Result<Vec<DeadLetter>> {
    dead_letter::list(&control.metadata.read_local()?, job).map_err(|error| {
        tracing::warn!(%job, reason = %error_chain(&error), "cannot read dead letters");
        Error::Unavailable("the refused events cannot be read now")
    })
}
