//! One update: adds what the sources have changed to the present data set, and stores the result as a new one.
//!
//! A source that fails keeps its earlier data. Nothing is stored before the end, so a run that is interrupted changes
//! nothing, and any node can repeat it.

use std::collections::BTreeSet;
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use advisories::{DataSet, Import, ImportError, ShrinkPolicy};
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::record::Job;
use gates::Gates;
use gates::scan::advisory_store::{advisories, advisories_digest, import_advisories};
use outgoing::ServerError as _;
use proto::advisory_source::Feed;
use store::{RegistryError, Store};
use tokio_util::sync::CancellationToken;

use super::download::Downloader;
use super::needs;
use super::stored::{OSV, SeenFiles, SourceState, StoredUpdates, UpdatePlan};
use super::updater::Updater;
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};

pub(crate) async fn run(
    gates: &Gates,
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    if read(gates.store()).await?.is_some_and(|stored| stored.updated_ms.is_none()) {
        needs::request_for_earlier_scans(gates).await?;
    }
    let Some(began) = read(gates.store()).await? else {
        return Ok(JobResult::complete("there are no updates"));
    };
    let (data, started_ms) = (advisories(gates).await?, gates.store().clock().now_ms());
    let (digest, present) = (data.as_ref().map(|data| data.digest()), ecosystems(data.as_deref()));
    let plan = began.plan(&present, is_requested, started_ms);
    let mut result = began.clone();
    let names = began.source_names(&present);
    result.sources.retain(|name, _| names.contains(name));
    if plan.is_forced || began.data != digest {
        result.sources.values_mut().for_each(|source| source.files = SeenFiles::default());
    }
    let file = if plan.sources.is_empty() {
        None
    } else {
        update(gates.store(), data, &plan, &mut result, progress).await?
    };
    gates.store().metadata().wait_until_current().await?;
    if advisories_digest(gates.store())? != digest {
        return Ok(JobResult { is_complete: false, summary: "an import came first".to_owned() });
    }
    if let Some(file) = file {
        // Each source was compared with its earlier data.
        import_advisories(gates, file, ShrinkPolicy::Allow).await?.map_err(JobError::Advisories)?;
    }
    result.data = advisories_digest(gates.store())?;
    // Also if an earlier run has stored the data set and was interrupted before this request.
    if result.data != began.data {
        let matching = JobCommand { job: Job::Matching, change: JobChange::Request };
        gates.store().metadata().propose(Command::Job(Box::new(matching))).await?;
    }
    result.updated_ms = if plan.is_whole { Some(started_ms) } else { result.updated_ms };
    StoredUpdates::change(gates.store(), |stored| stored.finish(&began, &result)).await?;
    let (checked, failed) = (plan.sources.len(), result.failed_sources().len());
    let outcome = if result.data == digest { "nothing new" } else { "new advisories" };
    Ok(JobResult::complete(format!("{checked} sources checked, {failed} failed, {outcome}")))
}

async fn read(store: &Store) -> Result<Option<StoredUpdates>, JobError> {
    Ok(StoredUpdates::read(&store.metadata().read().await?)?.map(|(stored, _)| stored))
}

fn ecosystems(data: Option<&DataSet>) -> BTreeSet<String> {
    let sources = data.into_iter().flat_map(|data| data.sources().keys());
    sources.filter(|name| Feed::named(name).is_none()).cloned().collect()
}

/// Updates the sources of `plan`, and records their states in `stored`. Returns the new data set, if anything changed.
async fn update(
    store: &Store,
    data: Option<Arc<DataSet>>,
    plan: &UpdatePlan,
    stored: &mut StoredUpdates,
    progress: &JobProgress,
) -> Result<Option<File>, JobError> {
    let stop = CancellationToken::new();
    let _stops_threads = stop.clone().drop_guard();
    let (client, blobs) = (store.outbound().client()?.clone().with_new_pacers(), store.blobs().clone());
    let mut import = Import::new(&blobs.scratch_directory());
    let import =
        blocking(move || data.map_or(Ok(()), |data| import.add_data_set(&data)).map(|()| import)).await??;
    let mut updater = Updater {
        import,
        is_changed: false,
        downloader: Downloader {
            client,
            blobs,
            runtime: tokio::runtime::Handle::current(),
            stop,
            downloaded_bytes: 0,
        },
        urls: stored.settings.urls.clone(),
        policy: if plan.is_forced { ShrinkPolicy::Allow } else { ShrinkPolicy::Refuse },
        now_ms: store.clock().now_ms(),
    };
    progress.total.store(plan.sources.len() as u64, Relaxed);
    for name in &plan.sources {
        let (source, mut state) = (name.clone(), stored.sources.remove(name).unwrap_or_default());
        updater.now_ms = store.clock().now_ms();
        let step = move || {
            update_source(&mut updater, &source, &mut state);
            (updater, state)
        };
        (updater, state) = blocking(step).await?;
        stored.sources.insert(name.clone(), state);
        progress.done.fetch_add(1, Relaxed);
    }
    let write = move || {
        let mut out = updater.downloader.temporary_file().map_err(ImportError::Write)?;
        updater.is_changed.then(|| updater.import.write(&mut out).map(|_| out.file)).transpose()
    };
    Ok(blocking(write).await??)
}

fn update_source(updater: &mut Updater, name: &str, state: &mut SourceState) {
    let began = Instant::now();
    if !updater.import.has_source(name) {
        state.files = SeenFiles::default();
    }
    let result = match Feed::named(name) {
        Some(feed) => updater.update_feed(feed, &mut state.files),
        None if name == OSV => updater.check_osv(),
        None => updater.update_ecosystem(name, &mut state.files),
    };
    state.downloaded_bytes = std::mem::take(&mut updater.downloader.downloaded_bytes);
    let (size_bytes, duration_ms) = (state.downloaded_bytes, to_ms(began.elapsed()));
    match result {
        Ok(()) => {
            tracing::info!(source = name, size_bytes, duration_ms, "source of advisories checked");
            (state.checked_ms, state.failure) = (Some(updater.now_ms + duration_ms), None);
        }
        Err(error) => {
            let reason = error.reason();
            tracing::warn!(
                source = name,
                reason,
                "source of advisories not updated: its earlier data stays in use"
            );
            let delay = error.error.fault().retry_after();
            state.fail(reason, updater.now_ms + duration_ms, delay.map_or(0, to_ms));
        }
    }
}

fn to_ms(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, RegistryError> {
    tokio::task::spawn_blocking(work).await.map_err(|_| RegistryError::Unexpected)
}
