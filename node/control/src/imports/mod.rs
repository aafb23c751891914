//! Imports: they copy the images of another registry into this one, as a move or as a mirror (`proto::import`).
//!
//! This file has the operations. `job` makes the passes. The data plane serves images that are not copied yet
//! (the crate `upstream`).

pub mod changes;
mod copy;
mod deletion;
mod error;
pub(crate) mod job;
mod kept_manifests;
mod login;
mod policies;
mod preview;
mod source;
mod status;
mod unreadable;
mod verification;

use std::time::Duration;

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::command::{Command, JobChange, JobCommand, JobRefusal, Response};
use cluster_core::document::ImportRecord;
use cluster_core::key::RepositoryId;
use cluster_core::record::Job;
use cluster_core::state;
use macros::boxed;
use proto::admin::imports::{
    ImportInfo, ImportPreview, Imports, NewImport, PageRequest, PolicyImport, PolicyReport, RefusedImages,
    Verification,
};
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::import::Import;
use proto::settings::DocumentId;
use proto::upstream::upstream_url;
use runtime::telemetry::log::error_chain;
use store::cache_rule::is_of_cache;
use store::credential::StoredCredential;
use upstream::Server;

use crate::documents::{Fields, Format, Setting, SettingQuery, field};
use crate::integrations::{FILTER_FIELDS, RegistryQuery, check_credential, check_registry, parse_name};
use crate::job_run::info::job_document;
use crate::{Control, Error, Result, credentials, records};
use error::ImportError;
use source::Source;
use status::Status;
pub(crate) use status::incomplete;
pub use status::{ImportHealth, health};

/// An import configures what enters the registry, like replication, and uses credentials, like a cache.
const ACTIONS: [Ecr; 2] = [Ecr::PutReplicationConfiguration, Ecr::CreatePullThroughCacheRule];
const NOT_FOUND: Error = Error::NotFound("there is no such import: `shoal import list` shows all");
/// Time for the source to answer when an import is set.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

impl Setting for Import {
    const NOUN: &'static str = "import";
    /// Maximum number of imports in a registry.
    const MAX_COUNT: usize = 50;
    const FIELDS: Fields = &[
        &[
            field("source", "/url"),
            field("address", "/address"),
            field("ecr-region", "/ecr_region"),
            field("credential", "/credential"),
            field("prefix", "/prefix"),
            field("every", "/every_seconds").shown_as(Format::Seconds),
            field("rate", "/rate").shown_as(Format::Rate),
            field("deletes", "/deletes"),
        ],
        FILTER_FIELDS,
        &[field("semver", "/semver"), field("newest", "/newest")],
    ];
}

fn authorize(control: &Control, actor: &Actor, registry: Option<&str>) -> Result<RegistryId> {
    let registry = control.registry_id(registry)?;
    ACTIONS.into_iter().try_for_each(|action| actor.require(action, &registry))?;
    // Edges get neither the credentials nor the records.
    control.refuse_on_edge()?;
    Ok(registry)
}

/// Returns an import that must exist. Fails unless the caller may manage imports.
async fn find(
    control: &Control,
    actor: &Actor,
    registry: Option<&str>,
    name: &str,
) -> Result<(RegistryId, DocumentId, Import)> {
    let (registry, name) = (authorize(control, actor, registry)?, parse_name(name)?);
    let settings = control.documents(actor, &registry).find(&name).await?.ok_or(NOT_FOUND)?.value;
    Ok((registry, name, settings))
}

async fn describe(
    control: &Control,
    registry: &RegistryId,
    name: &DocumentId,
    settings: Import,
) -> Result<ImportInfo> {
    let (reader, job) = (control.metadata.read().await?, Job::Import(registry.clone(), name.clone()));
    let progress = Status { metadata: &control.metadata, registry, name }.progress(&reader)?;
    Ok(ImportInfo {
        name: name.to_string(),
        settings,
        pass: progress.pass,
        last_pass: progress.last_pass,
        job: job_document(&job, state::job::job(&reader, &job)?.unwrap_or_default()),
        now_ms: state::log_time(&reader)?,
        notes: Vec::new(),
    })
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: RegistryQuery) -> Result<Imports> {
    let (registry, mut imports) = (authorize(control, actor, query.registry.as_deref())?, Vec::new());
    for stored in control.documents(actor, &registry).list().await? {
        imports.push(describe(control, &registry, &stored.id, stored.value).await?);
    }
    Ok(Imports { imports })
}

/// Checks new settings, and connects to their source. Also returns the credential to store, if the request has a login.
async fn connect<'a>(
    control: &'a Control,
    actor: &Actor,
    registry: &RegistryId,
    request: NewImport,
) -> Result<(Source<'a>, Option<(DocumentId, StoredCredential)>)> {
    if request.machine_role {
        // The role belongs to the cluster, and not to one of its accounts.
        actor.require_on_cluster(Action::ManageCluster)?;
    }
    let login = login::own_login(&request)?;
    let NewImport { name, mut settings, .. } = request;
    let name = parse_name(&name)?;
    settings.url = upstream_url(&settings.url);
    settings.prefix = settings.prefix.trim_end_matches('/').to_owned();
    check_registry(&settings.url)?;
    settings.check().map_err(Error::invalid)?;
    let inside = control.repository(None, &settings.with_prefix("image"))?.name;
    if is_of_cache(&control.store, &RepositoryId { registry: registry.clone(), name: inside })? {
        return Err(Error::conflict(
            "a cache has these names: remove it with `shoal cache remove`, or choose another --prefix",
        ));
    }
    let (server, sealed) = match login {
        None => {
            check_credential(
                &control.metadata.read().await?,
                registry,
                settings.credential.as_deref(),
                &settings.url,
            )?;
            (upstream::server::source(&control.upstreams, registry, &settings).await, None)
        }
        Some(login) => {
            let name = own_credential(&name);
            let sealed = credentials::seal_login(control, registry, (&name, &settings.url), &login).await?;
            settings.credential = Some(name);
            (Server::of_import(&control.store, &settings, Some(login)).await, Some(sealed))
        }
    };
    let has_login = settings.credential.is_some();
    let connect = async { Source::connect(&control.upstreams, (registry, &name), settings, server?).await };
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, connect).await;
    let connected = connected.map_err(|_| {
        Error::conflict("the source does not answer in time, or limits requests: try again later")
    })?;
    Ok((connected.map_err(|error| Error::Conflict(error.reason(has_login)))?, sealed))
}

/// Returns the name of the credential that is created together with an import.
fn own_credential(import: &DocumentId) -> String {
    format!("import/{import}")
}

/// Shows what an import with these settings would copy.
#[boxed]
pub async fn preview(control: &Control, actor: &Actor, mut request: NewImport) -> Result<ImportPreview> {
    let (registry, after) = (authorize(control, actor, request.registry.as_deref())?, request.after.take());
    request.settings.is_no_use = true;
    let (source, _) = connect(control, actor, &registry, request).await?;
    preview::preview(&source, after).await.map_err(|error| Error::Conflict(source.reason(&error)))
}

/// Returns the log time, advanced to now. A client waits for a pass that begins at this time or later.
async fn time_before_pass(control: &Control) -> Result<u64> {
    control.metadata.tick().await?;
    Ok(state::log_time(&control.metadata.read().await?)?)
}

/// Returns false if the job is paused.
async fn request_pass(control: &Control, registry: &RegistryId, name: &DocumentId) -> Result<bool> {
    let command = JobCommand { job: Job::Import(registry.clone(), name.clone()), change: JobChange::Request };
    Ok(control.propose(Command::Job(Box::new(command))).await? != Response::JobRefused(JobRefusal::Paused))
}

/// Starts a pass now, or after the one that is running.
#[boxed]
pub async fn run(control: &Control, actor: &Actor, request: SettingQuery) -> Result<ImportInfo> {
    let (registry, name, settings) = find(control, actor, request.registry.as_deref(), &request.name).await?;
    let now_ms = time_before_pass(control).await?;
    if !request_pass(control, &registry, &name).await? {
        return Err(Error::Conflict(format!(
            "the import is paused: run `shoal job resume import/{registry}/{name}`"
        )));
    }
    Ok(ImportInfo { now_ms, ..describe(control, &registry, &name, settings).await? })
}

/// Removes an import with its records and its own credential. The images stay.
#[boxed]
pub async fn remove(control: &Control, actor: &Actor, request: SettingQuery) -> Result<ImportInfo> {
    let (registry, name, settings) = find(control, actor, request.registry.as_deref(), &request.name).await?;
    let removed = describe(control, &registry, &name, settings).await?;
    let documents = control.documents(actor, &registry);
    documents.delete::<Import>(&name).await?;
    documents.delete::<StoredCredential>(&own_credential(&name).parse().map_err(Error::invalid)?).await?;
    // Continues if the client leaves: a large import has millions of records.
    let metadata = control.metadata.clone();
    let cleanup = control.node.tasks.spawn(async move {
        if let Err(error) = records::remove_all::<ImportRecord>(&metadata, &registry, &name).await {
            tracing::warn!(import = %name, reason = %error_chain(&error), "cannot delete all records of a removed import");
        }
    });
    let _ = cleanup.await;
    Ok(removed)
}

#[boxed]
pub async fn refused(control: &Control, actor: &Actor, request: SettingQuery) -> Result<RefusedImages> {
    let (registry, name, _) = find(control, actor, request.registry.as_deref(), &request.name).await?;
    Ok(Status { metadata: &control.metadata, registry: &registry, name: &name }.failures()?)
}

async fn open<'a>(
    control: &'a Control,
    actor: &Actor,
    registry: Option<&str>,
    name: &str,
) -> Result<Source<'a>> {
    let (registry, name, settings) = find(control, actor, registry, name).await?;
    let has_login = settings.credential.is_some();
    let failed = |error: ImportError| Error::Conflict(error.reason(has_login));
    // A comparison is no use of the images of the source.
    let settings = Import { is_no_use: true, ..settings };
    Source::open(&control.upstreams, (&registry, &name), settings).await.map_err(failed)
}

#[boxed]
pub async fn verify(control: &Control, actor: &Actor, request: PageRequest) -> Result<Verification> {
    let source = open(control, actor, request.registry.as_deref(), &request.name).await?;
    verification::verify(&source, request.after).await.map_err(|error| Error::Conflict(source.reason(&error)))
}

/// Translates the policies of the source. Stores them if the request says so, each with the caller's permissions.
#[boxed]
pub async fn policies(control: &Control, actor: &Actor, request: PolicyImport) -> Result<PolicyReport> {
    let source = open(control, actor, request.registry.as_deref(), &request.name).await?;
    policies::import(control, actor, &source, request).await
}
