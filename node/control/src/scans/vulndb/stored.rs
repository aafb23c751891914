//! The document with the settings and the state of the updates, and the decision which sources are due.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{StateReader, StorageError};
use cluster_core::command::{JobChange, JobCommand};
use cluster_core::document::Document as _;
use cluster_core::json_document;
use cluster_core::plan::problems::FailedSource;
use cluster_core::record::{DocumentRecord, Job};
use cluster_core::state::{self, StateError};
use proto::admin::vulndb::{SourceCheck, UpdateRequest, UpdateSettings};
use proto::advisory_source::Feed;
use proto::digest::Digest;
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};
use store::{RegistryError, Store};

use crate::documents::{Fields, Format, Setting, field};
use crate::job_run::clock::due_ms;

/// Name under which the server of OSV is checked as long as no ecosystem is needed.
pub(super) const OSV: &str = "OSV";
/// Time after the first failure of a source until the next attempt, in milliseconds. It doubles with each further one.
const RETRY_DELAY_MS: u64 = 60 * 1000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredUpdates {
    pub(super) settings: UpdateSettings,
    /// Ecosystems that images need.
    pub(super) needed: BTreeSet<String>,
    /// Number of an operator's last request for an update.
    requested: u64,
    /// Number of the last request with [`UpdateRequest::force`].
    forced: u64,
    /// Number of the last request that an update has answered.
    served: u64,
    /// Start of the last update of all sources. `None`: there was none with these settings.
    pub(super) updated_ms: Option<u64>,
    /// Digest of the data set that has what `sources` describes. An import or a rollback makes it another one.
    pub(super) data: Option<Digest>,
    pub(super) sources: BTreeMap<String, SourceState>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SourceState {
    /// Time of the last successful attempt.
    pub(super) checked_ms: Option<u64>,
    pub(super) downloaded_bytes: u64,
    pub(super) failure: Option<Failure>,
    pub(super) files: SeenFiles,
}

/// Versions of the files of a source that are in the data set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SeenFiles {
    /// Values for conditional requests, by file name.
    pub(super) validators: BTreeMap<String, Validator>,
    /// Size of an ecosystem's list in bytes.
    pub(super) list_size: Option<u64>,
    /// Time at which all records of an ecosystem were last compared with its list or its archive.
    pub(super) compared_ms: Option<u64>,
}

/// Value for a conditional request (RFC 9110 §13.1).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Validator {
    Etag(String),
    LastModified(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Failure {
    reason: String,
    /// Number of failed attempts in a row.
    count: u32,
    since_ms: u64,
    retry_ms: u64,
}

/// Work of one run.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UpdatePlan {
    /// Names of the sources, the ecosystems first.
    pub(super) sources: Vec<String>,
    /// Whether these are all sources.
    pub(super) is_whole: bool,
    pub(super) is_forced: bool,
}

impl SourceState {
    /// Records a failed attempt. The next one comes after `least_delay_ms` at the earliest.
    pub(super) fn fail(&mut self, reason: String, now_ms: u64, least_delay_ms: u64) {
        let (count, since_ms) = self.failure.as_ref().map_or((0, now_ms), |last| (last.count, last.since_ms));
        let delay_ms = (RETRY_DELAY_MS << count.min(16)).max(least_delay_ms);
        let (count, retry_ms) = (count.saturating_add(1), now_ms.saturating_add(delay_ms));
        self.failure = Some(Failure { reason, count, since_ms, retry_ms });
    }
}

impl StoredUpdates {
    /// Returns `None` if there are no automatic updates, or if a newer release wrote the document.
    pub(crate) fn read(
        reader: &StateReader,
    ) -> Result<Option<(Self, DocumentRecord)>, StateError<StorageError>> {
        let Some(cluster) = state::cluster::cluster(reader)? else { return Ok(None) };
        let document =
            state::document::document(reader, &cluster.registry, Self::KIND, &DocumentId::singleton())?;
        Ok(document.and_then(|document| Some((Self::from_text(&document.text)?, document))))
    }

    /// Changes the document, if there is one. Calls `change` again if another request has changed it meanwhile.
    pub(super) async fn change(store: &Store, change: impl Fn(&mut Self)) -> Result<(), RegistryError> {
        let change = |stored: Option<Self>| {
            let mut stored = stored?;
            change(&mut stored);
            Some(stored)
        };
        store
            .metadata()
            .documents(&store.default_registry()?)
            .update(&DocumentId::singleton(), change)
            .await?;
        Ok(())
    }

    /// Begins anew with these settings: forgets failures, and the ecosystems that images needed.
    pub(super) fn with_settings(previous: Option<Self>, settings: UpdateSettings) -> Self {
        let requested = previous.as_ref().map_or(0, |previous| previous.requested) + 1;
        let same = previous.filter(|previous| previous.settings.urls == settings.urls);
        let (data, mut sources) = same.map(|same| (same.data, same.sources)).unwrap_or_default();
        sources.retain(|_, source| source.failure.is_none());
        let (needed, served) = (BTreeSet::new(), requested - 1);
        Self { settings, needed, requested, forced: 0, served, updated_ms: None, data, sources }
    }

    pub(super) fn request(&mut self, request: UpdateRequest) {
        self.requested += 1;
        if request.force {
            self.forced = self.requested;
        }
    }

    /// Takes over the results of a run that began with the document `began`, unless the settings were set again.
    pub(super) fn finish(&mut self, began: &Self, result: &Self) {
        if self.settings == began.settings && self.updated_ms == began.updated_ms {
            (self.served, self.updated_ms, self.data) = (began.requested, result.updated_ms, result.data);
            self.sources.clone_from(&result.sources);
        }
    }

    /// Whether an operator or an image waits for an update.
    pub(super) fn has_open_requests(&self) -> bool {
        self.served < self.requested || self.needed.iter().any(|name| !self.sources.contains_key(name))
    }

    pub(super) fn next_regular_ms(&self) -> Option<u64> {
        Some(self.updated_ms?.saturating_add(self.settings.interval_seconds.saturating_mul(1000)))
    }

    fn regular_due_ms(&self, now_ms: u64) -> Option<u64> {
        Some(due_ms(self.updated_ms?, self.next_regular_ms()?, now_ms))
    }

    fn is_due(&self, now_ms: u64) -> bool {
        let retries = self.sources.values().filter_map(|source| Some(source.failure.as_ref()?.retry_ms));
        self.has_open_requests() || retries.chain(self.regular_due_ms(now_ms)).any(|due_ms| due_ms <= now_ms)
    }

    /// Returns the names of all sources in use. `present` are the ecosystems of the data set.
    pub(super) fn source_names(&self, present: &BTreeSet<String>) -> Vec<String> {
        let mut ecosystems = &(&self.settings.ecosystems | &self.needed) | present;
        if ecosystems.is_empty() {
            ecosystems.insert(OSV.to_owned());
        }
        let feeds = Feed::ALL.into_iter().filter(|feed| self.settings.urls.of_feed(*feed).is_some());
        ecosystems.into_iter().chain(feeds.map(|feed| feed.to_string())).collect()
    }

    /// Chooses the sources of a run: all of them at each interval and on request, else those that are new or have
    /// failed.
    pub(super) fn plan(&self, present: &BTreeSet<String>, is_requested: bool, now_ms: u64) -> UpdatePlan {
        let is_whole =
            is_requested || self.served < self.requested || self.regular_due_ms(now_ms) <= Some(now_ms);
        let is_due = |name: &String| match self.sources.get(name) {
            Some(source) => source.failure.as_ref().is_some_and(|failure| failure.retry_ms <= now_ms),
            None => true,
        };
        let mut sources = self.source_names(present);
        let has_new_records = sources.iter().any(|name| Feed::named(name).is_none() && is_due(name));
        // New records can lack scores of other years.
        let is_nvd_needed = |name: &String| has_new_records && Feed::named(name) == Some(Feed::Nvd);
        sources.retain(|name| is_whole || is_due(name) || is_nvd_needed(name));
        UpdatePlan { sources, is_whole, is_forced: self.served < self.forced }
    }

    pub(super) fn checks(&self) -> Vec<SourceCheck> {
        let check = |(name, source): (&String, &SourceState)| SourceCheck {
            name: name.clone(),
            checked_ms: source.checked_ms,
            downloaded_bytes: source.downloaded_bytes,
            failure: source.failure.as_ref().map(|failure| failure.reason.clone()),
            retry_ms: source
                .failure
                .iter()
                .flat_map(|failure| self.next_regular_ms().map(|next_ms| next_ms.min(failure.retry_ms)))
                .next(),
        };
        self.sources.iter().map(check).collect()
    }

    pub(crate) fn failed_sources(&self) -> Vec<FailedSource> {
        let failed = |(name, source): (&String, &SourceState)| {
            let Failure { reason, since_ms, .. } = source.failure.clone()?;
            Some(FailedSource { name: name.clone(), since_ms, reason })
        };
        self.sources.iter().filter_map(failed).collect()
    }
}

/// Returns the command that starts an update, if one is due at `now_ms`. The leader sends it.
pub(crate) fn due_request(
    reader: &StateReader,
    now_ms: u64,
) -> Result<Option<JobCommand>, StateError<StorageError>> {
    let job = state::job::job(reader, &Job::Vulndb)?;
    if !job.is_some_and(|job| job.run.is_none() && job.due_ms.is_none() && !job.is_paused) {
        return Ok(None);
    }
    let is_due = StoredUpdates::read(reader)?.is_some_and(|(stored, _)| stored.is_due(now_ms));
    Ok(is_due.then_some(JobCommand { job: Job::Vulndb, change: JobChange::Wake }))
}

json_document!(StoredUpdates, Vulndb, jobs: |_, _, _| vec![Job::Vulndb]);

/// No updates are made by settings that cannot be read.
impl Setting for StoredUpdates {
    const NOUN: &'static str = "update schedule";
    const FIELDS: Fields = &[&[
        field("every", "/interval_seconds").shown_as(Format::Seconds),
        field("ecosystem", "/ecosystems"),
    ]];

    fn compared(&self, _: &DocumentId) -> serde_json::Value {
        serde_json::json!(self.settings)
    }
}

#[cfg(test)]
mod tests {
    use proto::advisory_source::SourceUrls;

    use super::*;

    const DAY_MS: u64 = 24 * 60 * 60 * 1000;

    /// Returns a document after a successful update of Debian and the feeds at time 0.
    fn updated() -> (StoredUpdates, BTreeSet<String>) {
        let settings = UpdateSettings {
            urls: SourceUrls::default(),
            interval_seconds: 86_400,
            ecosystems: BTreeSet::new(),
        };
        let (mut stored, present) =
            (StoredUpdates::with_settings(None, settings), ["Debian".to_owned()].into());
        assert!(stored.is_due(0));
        let sources =
            stored.plan(&present, false, 0).sources.into_iter().map(|name| (name, SourceState::default()));
        let result = StoredUpdates { updated_ms: Some(0), sources: sources.collect(), ..stored.clone() };
        stored.finish(&stored.clone(), &result);
        (stored, present)
    }

    #[test]
    fn all_sources_are_due_after_the_interval_and_on_request() {
        let (mut stored, present) = updated();
        assert!(!stored.is_due(DAY_MS - 1) && stored.is_due(DAY_MS));
        assert_eq!(stored.plan(&present, false, DAY_MS).sources, ["Debian", "KEV", "NVD", "EPSS"]);
        stored.request(UpdateRequest { force: true });
        let plan = stored.plan(&present, false, 1);
        assert!(stored.is_due(1) && plan.is_whole && plan.is_forced);
    }

    #[test]
    fn all_sources_are_due_after_the_time_was_set_back() {
        let (stored, present) = updated();
        let stored = StoredUpdates { updated_ms: Some(365 * DAY_MS), ..stored };
        assert!(stored.is_due(0) && stored.plan(&present, false, 0).is_whole);
    }

    #[test]
    fn an_ecosystem_that_an_image_needs_is_due_at_once_with_its_scores() {
        let (mut stored, present) = updated();
        stored.needed.insert("Go".to_owned());
        assert!(stored.is_due(1));
        assert_eq!(stored.plan(&present, false, 1).sources, ["Go", "NVD"]);
    }

    #[test]
    fn a_failed_source_is_tried_again_alone_and_ever_later() {
        let (mut stored, present) = updated();
        for (least_delay_ms, retry_ms) in [(0, 60_000), (0, 120_000), (3_600_000, 3_600_000)] {
            stored.sources.get_mut("KEV").unwrap().fail("429".to_owned(), 0, least_delay_ms);
            assert!(!stored.is_due(retry_ms - 1) && stored.is_due(retry_ms));
            assert_eq!(stored.plan(&present, false, retry_ms).sources, ["KEV"]);
        }
    }

    #[test]
    fn a_request_during_a_run_gets_another_run() {
        let (mut stored, _) = updated();
        let began = stored.clone();
        stored.request(UpdateRequest::default());
        stored.finish(&began, &StoredUpdates { updated_ms: Some(5), ..began.clone() });
        assert!(stored.has_open_requests() && stored.updated_ms == Some(5));
    }
}
