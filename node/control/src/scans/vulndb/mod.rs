//! Automatic updates of the advisories from their publishers or a mirror. The cluster contacts no server before an
//! operator has switched them on.

mod download;
mod feeds;
pub(crate) mod job;
pub(crate) mod needs;
mod osv;
pub(crate) mod stored;
mod updater;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::record::Job;
use cluster_core::state;
use macros::boxed;
use outgoing::Url;
use proto::admin::setting::Changed;
use proto::admin::vulndb::{UpdateRequest, UpdateSettings, UpdateStatus};
use proto::advisory_source::SourceUrls;
use proto::settings::DocumentId;

use crate::{Control, Error, Result};
use stored::StoredUpdates;

/// Shortest time between two updates from a publisher, in seconds. NVD changes its files every two hours.
const MIN_INTERVAL_SECONDS: u64 = 60 * 60;
/// Shortest time between two updates if all sources are mirrors, in seconds.
const MIN_MIRROR_INTERVAL_SECONDS: u64 = 5;
/// Longest time between two updates, in seconds.
const MAX_INTERVAL_SECONDS: u64 = 365 * 24 * 60 * 60;
const MAX_URL_LENGTH: usize = 1024;
const NOT_ENABLED: Error =
    Error::NotFound("there are no automatic updates: switch them on with `shoal scan enable`");
const PAUSED: &str = "the job is paused: run `shoal job resume vulndb`";

#[boxed]
pub async fn show(control: &Control, actor: &Actor) -> Result<UpdateStatus> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    status(&control.read().await?)
}

/// Switches the updates on or changes their settings, and starts one.
#[boxed]
pub async fn enable(
    control: &Control,
    actor: &Actor,
    settings: UpdateSettings,
) -> Result<Changed<UpdateStatus>> {
    actor.require_on_cluster(Action::ManageCluster)?;
    check(&settings)?;
    change(control, actor, |stored| Ok(StoredUpdates::with_settings(stored, settings.clone()))).await
}

/// The advisories stay.
#[boxed]
pub async fn disable(control: &Control, actor: &Actor) -> Result<UpdateStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    control
        .documents(actor, control.default_registry())
        .delete::<StoredUpdates>(&DocumentId::singleton())
        .await?;
    status(&control.metadata.read().await?)
}

/// Starts an update of all sources.
#[boxed]
pub async fn update(control: &Control, actor: &Actor, request: UpdateRequest) -> Result<UpdateStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    change(control, actor, |stored| {
        let mut stored = stored.ok_or(NOT_ENABLED)?;
        stored.request(request);
        Ok(stored)
    })
    .await
    .map(|changed| changed.result)
}

async fn change(
    control: &Control,
    actor: &Actor,
    change: impl Fn(Option<StoredUpdates>) -> Result<StoredUpdates>,
) -> Result<Changed<UpdateStatus>> {
    let documents = control.documents(actor, control.default_registry());
    let difference = documents.update(&DocumentId::singleton(), change).await?.difference;
    // After a failed run, the job would wait for its next attempt.
    if state::job::job(&control.metadata.read().await?, &Job::Vulndb)?.is_some_and(|job| job.failures > 0) {
        control
            .propose(Command::Job(Box::new(JobCommand { job: Job::Vulndb, change: JobChange::Request })))
            .await?;
    }
    Ok(Changed { result: status(&control.metadata.read().await?)?, difference })
}

fn check(settings: &UpdateSettings) -> Result<()> {
    let UpdateSettings { urls, interval_seconds, ecosystems } = settings;
    for (name, url) in urls.in_use() {
        let is_plain = |url: Url| {
            let has_more = !url.username().is_empty() || url.password().is_some() || url.query().is_some();
            matches!(url.scheme(), "http" | "https") && !has_more && url.fragment().is_none()
        };
        if url.len() > MAX_URL_LENGTH || !url.parse().is_ok_and(is_plain) {
            return Err(Error::Invalid(format!(
                "the address of {name} must begin with https:// or http://, and have no login and no query; \
                 `shoal vulndb import` reads a folder"
            )));
        }
    }
    let publishers = SourceUrls::default();
    let is_public = urls.in_use().any(|own| publishers.in_use().any(|public| public == own));
    let least = if is_public { MIN_INTERVAL_SECONDS } else { MIN_MIRROR_INTERVAL_SECONDS };
    if !(least..=MAX_INTERVAL_SECONDS).contains(interval_seconds) {
        return Err(Error::Invalid(format!(
            "the time between updates from these sources (--every) must be {least} seconds to a year"
        )));
    }
    match ecosystems.iter().find(|name| !advisories::ecosystem_names().any(|known| known == *name)) {
        None => Ok(()),
        Some(name) => {
            let known = advisories::ecosystem_names().collect::<Vec<_>>().join(", ");
            Err(Error::Invalid(format!("there is no ecosystem {name:?}: choose from {known}")))
        }
    }
}

pub(super) fn status(reader: &StateReader) -> Result<UpdateStatus> {
    let Some((stored, _)) = StoredUpdates::read(reader)? else { return Ok(UpdateStatus::default()) };
    let job = state::job::job(reader, &Job::Vulndb)?.unwrap_or_default();
    // A request makes the job due at once, long before the attempt that follows a failure.
    let is_retried = job.run.is_some() || job.due_ms <= Some(state::log_time(reader)?);
    let failed = job.ended.last().filter(|_| job.failures > 0 && !is_retried);
    let failure = job.is_paused.then(|| PAUSED.to_owned()).or(failed.map(|ended| ended.summary.clone()));
    Ok(UpdateStatus {
        is_running: job.run.is_some() || (failure.is_none() && stored.has_open_requests()),
        next_ms: stored.next_regular_ms().filter(|_| !job.is_paused),
        failure,
        sources: stored.checks(),
        settings: Some(stored.settings),
    })
}

/// Returns the seconds since the source that is the furthest behind was checked, and the number of sources whose last
/// update failed. `None`: there are no automatic updates.
pub fn health(reader: &StateReader, now_ms: u64) -> Option<(u64, u64)> {
    let (stored, document) = StoredUpdates::read(reader).ok()??;
    let checks = stored.checks();
    let oldest_ms = checks.iter().map(|check| check.checked_ms.unwrap_or(document.created_ms)).min();
    let failed = checks.iter().filter(|check| check.failure.is_some()).count();
    Some((now_ms.saturating_sub(oldest_ms.unwrap_or(document.created_ms)) / 1000, failed as u64))
}
