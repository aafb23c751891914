//! Progress and failures of an import, as its job stores them. Their ids are listed in [`cluster_core::state::import`].

use cluster::{Metadata, StateReader};
use cluster_core::document::{self, Document, ImportRecord};
use cluster_core::plan::problems::IncompleteImport;
use cluster_core::record::{Job, RegistryDocument};
use cluster_core::state::import::{RepositoryRecords, record_id};
use cluster_core::{json_document, state};
use proto::admin::imports::{Pass, RefusedImages, Remark};
use proto::digest::{Algorithm, Digest};
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};
use store::{BATCH_SIZE, RegistryError, RegistryResult as Result};

const KIND: RegistryDocument = RegistryDocument::Imported;
/// Stands for a repository in the failures of closed lists of repositories.
pub(super) const CLOSED_LISTS: &str = "*";
/// Failures that are kept for one repository, and listed for one import.
const MAX_KEPT_FAILURES: usize = 100;
const MAX_LISTED_FAILURES: usize = 10_000;
/// Maximum length of the name and of the reason of a failure, in bytes.
const MAX_TEXT: usize = 600;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) pass: Option<Pass>,
    pub(super) last_pass: Option<Pass>,
    /// Log index of the settings with which `pass` began. With others, it begins again.
    pub(super) settings_index: u64,
}

json_document!(Progress, Imported);

/// Failures in one repository.
#[derive(Serialize, Deserialize)]
struct Failures {
    /// Name in the source.
    repository: String,
    #[serde(flatten)]
    list: RefusedImages,
}

json_document!(Failures, Imported);

#[derive(Clone, Copy)]
pub(super) struct Status<'a> {
    pub(super) metadata: &'a Metadata,
    pub(super) registry: &'a RegistryId,
    pub(super) name: &'a DocumentId,
}

impl Status<'_> {
    pub(super) fn progress(self, reader: &StateReader) -> Result<Progress> {
        progress(reader, self.registry, self.name)
    }

    pub(super) async fn store_progress(self, progress: &Progress) -> Result<()> {
        self.store(record_id(self.name, "progress"), Some(progress)).await
    }

    /// Stores a record whose existence is all that it says.
    pub(super) async fn mark(self, id: DocumentId) -> Result<()> {
        self.store(id, Some(&ImportRecord(String::new()))).await
    }

    /// Records that the source's repository `name` is copied.
    pub(super) async fn mark_copied(self, records: &RepositoryRecords, name: &str) -> Result<()> {
        self.store(records.complete_id(), Some(&ImportRecord(name.to_owned()))).await
    }

    /// Returns the names in the source that were copied or have failures. Some may be invalid.
    pub(super) fn visited_repositories(self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        self.visit_failures(|_, failures| names.push(failures.repository))?;
        self.visit("complete/", |_, name| {
            names.extend((!name.is_empty()).then_some(name));
            Ok(())
        })?;
        Ok(names)
    }

    pub(super) fn is_marked(self, id: &DocumentId) -> Result<bool> {
        Ok(state::document::document(&self.metadata.read_local()?, self.registry, KIND, id)?.is_some())
    }

    /// Replaces the failures of the source's repository `name`.
    pub(super) async fn store_failures(self, name: &str, mut refused: Vec<Remark>) -> Result<()> {
        refused.sort();
        let more = refused.len().saturating_sub(MAX_KEPT_FAILURES) as u64;
        refused.truncate(MAX_KEPT_FAILURES);
        for text in refused.iter_mut().flat_map(|remark| [&mut remark.item, &mut remark.reason]) {
            text.truncate(text.floor_char_boundary(MAX_TEXT));
        }
        let repository = name[..name.floor_char_boundary(MAX_TEXT)].to_owned();
        let failures =
            (!refused.is_empty()).then_some(Failures { repository, list: RefusedImages { refused, more } });
        let hash = Digest::of(Algorithm::Sha256, name.as_bytes()).hex();
        self.store(record_id(self.name, &format!("refused/{hash}")), failures.as_ref()).await
    }

    /// Forgets the failures of repositories that are no longer among `names`, which are sorted.
    pub(super) async fn forget_other_failures(self, names: &[String]) -> Result<()> {
        let mut outdated = Vec::new();
        self.visit_failures(|id, failures| {
            let is_current =
                failures.repository == CLOSED_LISTS || names.binary_search(&failures.repository).is_ok();
            outdated.extend((!is_current).then_some(id))
        })?;
        for id in outdated {
            self.store::<Failures>(id, None).await?;
        }
        Ok(())
    }

    pub(super) fn failures(self) -> Result<RefusedImages> {
        let mut all = RefusedImages::default();
        self.visit_failures(|_, Failures { mut list, .. }| {
            all.more += list.more;
            if all.refused.len() < MAX_LISTED_FAILURES {
                all.refused.append(&mut list.refused);
            }
            all.more += list.refused.len() as u64;
        })?;
        all.refused.sort();
        Ok(all)
    }

    fn visit_failures(self, mut visit: impl FnMut(DocumentId, Failures)) -> Result<()> {
        self.visit("refused/", |id, text| {
            visit(id, serde_json::from_str(&text).map_err(|_| RegistryError::Unexpected)?);
            Ok(())
        })
    }

    fn visit(self, prefix: &str, mut visit: impl FnMut(DocumentId, String) -> Result<()>) -> Result<()> {
        let (reader, prefix) = (self.metadata.read_local()?, record_id(self.name, prefix));
        let mut after = prefix.clone();
        loop {
            let page = state::document::documents(&reader, self.registry, KIND, Some(&after), BATCH_SIZE)?;
            for (id, record) in page.items {
                if !id.as_str().starts_with(prefix.as_str()) {
                    return Ok(());
                }
                after = id.clone();
                visit(id, record.text)?;
            }
            if !page.more {
                return Ok(());
            }
        }
    }

    /// Writes or deletes a record, unless it is so already.
    async fn store<T: Document>(self, id: DocumentId, record: Option<&T>) -> Result<()> {
        let stored = state::document::document(&self.metadata.read_local()?, self.registry, KIND, &id)?;
        if stored.map(|record| record.text) != record.map(T::to_text) {
            let command = match record {
                Some(record) => document::put(self.registry, &id, record),
                None => document::deletion::<T>(self.registry, &id),
            };
            self.metadata.propose(command).await?;
        }
        Ok(())
    }
}

fn progress(reader: &StateReader, registry: &RegistryId, name: &DocumentId) -> Result<Progress> {
    let record = state::document::document(reader, registry, KIND, &record_id(name, "progress"))?;
    Ok(record.and_then(|record| serde_json::from_str(&record.text).ok()).unwrap_or_default())
}

/// Returns an item that the import could not copy, and the reason.
fn first_failure(
    reader: &StateReader,
    registry: &RegistryId,
    name: &DocumentId,
) -> Result<Option<(String, String)>> {
    let prefix = record_id(name, "refused/");
    let first = state::document::documents(reader, registry, KIND, Some(&prefix), 1)?.items.pop();
    let first = first.filter(|(id, _)| id.as_str().starts_with(prefix.as_str()));
    let failures = first.and_then(|(_, record)| serde_json::from_str::<Failures>(&record.text).ok());
    Ok(failures
        .and_then(|failures| failures.list.refused.into_iter().next())
        .map(|first| (first.item, first.reason)))
}

/// Returns the imports whose last pass could not copy everything.
pub(crate) fn incomplete(reader: &StateReader) -> Result<Vec<IncompleteImport>> {
    let mut found = Vec::new();
    for job in state::job::jobs_with_prefix(reader, "import/", None, usize::MAX)?.items {
        let Job::Import(registry, name) = &job else { continue };
        let refused = progress(reader, registry, name)?.last_pass.map_or(0, |pass| pass.counts.refused);
        if refused > 0 {
            let (example, name) = (first_failure(reader, registry, name)?, name.to_string());
            found.push(IncompleteImport { name, registry: registry.to_string(), refused, example });
        }
    }
    Ok(found)
}

/// State of all imports of the cluster together, for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct ImportHealth {
    /// Images that the last passes could not copy.
    pub refused_images: u64,
    /// Imports whose last run failed.
    pub failing: u64,
    /// Time since the oldest of the last passes ended. Before its first pass ends, an import counts from its start.
    pub pass_age_seconds: u64,
}

/// Returns `None` if there is no import, or the state cannot be read.
pub fn health(reader: &StateReader, now_ms: u64) -> Option<ImportHealth> {
    let mut health: Option<ImportHealth> = None;
    for job in state::job::jobs_with_prefix(reader, "import/", None, usize::MAX).ok()?.items {
        let Job::Import(registry, name) = &job else { continue };
        let Progress { pass, last_pass, .. } = progress(reader, registry, name).ok()?;
        let since_ms = last_pass.as_ref().and_then(|pass| pass.ended_ms).or(pass.map(|pass| pass.started_ms));
        let health = health.get_or_insert_default();
        health.refused_images += last_pass.map_or(0, |pass| pass.counts.refused);
        health.failing += u64::from(state::job::job(reader, &job).ok()??.failures > 0);
        health.pass_age_seconds =
            health.pass_age_seconds.max(now_ms.saturating_sub(since_ms.unwrap_or(now_ms)) / 1000);
    }
    health
}
