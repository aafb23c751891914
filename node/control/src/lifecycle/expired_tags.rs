//! Tells imported tags that a lifecycle rule has deleted from those that a person has. A rule deletes an old image, not
//! a name, so its tag returns when the source moves it.
//!
//! The history of a deleted tag ends with the event log, so a record keeps the number of the deletion's event.

use cluster::{Metadata, StateReader};
use cluster_core::command::Command;
use cluster_core::document::{self, ImportRecord};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord, RegistryDocument};
use cluster_core::state;
use cluster_core::state::import::RepositoryRecords;
use proto::digest::Digest;
use proto::name::{Reference, Tag};
use store::{RegistryResult as Result, Removed, propose_all};
use upstream::imports_of;

/// Author of the changes that the job of a lifecycle policy makes.
pub(crate) const LIFECYCLE_AUTHOR: &str = "lifecycle";
const KIND: RegistryDocument = RegistryDocument::Imported;

/// Records the imported tags that an executed step of a lifecycle policy has deleted.
pub(crate) async fn record(metadata: &Metadata, id: &RepositoryId, removed: &Removed) -> Result<()> {
    let mut commands = Vec::new();
    let imports = imports_of(&metadata.read_local()?, id)?;
    for import in imports.into_iter().filter_map(|source| source.import) {
        let (reader, records) = (metadata.read().await?, RepositoryRecords::new(&import.name, id));
        for (digest, tag) in removed.iter().filter_map(|(digest, tag)| Some((*digest, tag.as_ref()?))) {
            let known = records.tag(&reader, tag)?;
            if known.here.is_none() && known.imported == Some(digest) {
                let number = last_move(&reader, id, tag)?.map_or(0, |(number, _)| number);
                commands.push(document::put(
                    &id.registry,
                    &records.expired_id(tag),
                    &ImportRecord(number.to_string()),
                ));
            }
        }
    }
    propose_all(metadata, commands.into_iter()).await?;
    Ok(())
}

fn last_move(reader: &StateReader, id: &RepositoryId, tag: &Tag) -> Result<Option<(u64, EventRecord)>> {
    Ok(state::history::changes(reader, id, Some(tag), None, 1)?.changes.pop())
}

/// The tags of one import in one repository.
pub(crate) struct ExpiredTags<'a> {
    pub(crate) reader: &'a StateReader,
    pub(crate) id: &'a RepositoryId,
    pub(crate) records: &'a RepositoryRecords,
}

impl ExpiredTags<'_> {
    /// Whether a deleted tag has to return, now that it names the image `source` in the source.
    pub(crate) fn returns(&self, tag: &Tag, source: Digest) -> Result<bool> {
        Ok(self.expired_image(tag)?.is_some_and(|expired| expired != source))
    }

    /// Returns the commands that let a tag return if it has to, and that delete a record which no longer applies.
    pub(crate) fn updates(&self, tag: &Tag, source: Digest) -> Result<Vec<Command>> {
        let (expired, mut outdated) = (self.expired_image(tag)?, Vec::new());
        if expired != Some(source) {
            outdated.extend(expired.map(|_| self.records.id(&Reference::Tag(tag.clone()))));
            outdated.extend(self.recorded_event(tag)?.map(|_| self.records.expired_id(tag)));
        }
        Ok(outdated
            .into_iter()
            .map(|id| document::deletion::<ImportRecord>(&self.id.registry, &id))
            .collect())
    }

    /// Whether a tag was deleted, and neither by a rule nor by the import, whose events have `import_author`.
    pub(crate) fn is_deleted_by_person(&self, tag: &Tag, import_author: &str) -> Result<bool> {
        Ok(self.records.tag(self.reader, tag)?.here.is_none()
            && self.expired_image(tag)?.is_none()
            && last_move(self.reader, self.id, tag)?.is_none_or(|(_, event)| event.actor != import_author))
    }

    /// Returns the imported image of a tag whose last change was its deletion by a rule.
    fn expired_image(&self, tag: &Tag) -> Result<Option<Digest>> {
        let known = self.records.tag(self.reader, tag)?;
        let (None, Some(imported)) = (known.here, known.imported) else { return Ok(None) };
        let recorded = self.recorded_event(tag)?;
        let is_by_rule =
            last_move(self.reader, self.id, tag)?.map_or(recorded.is_some(), |(number, event)| {
                // An earlier release writes no record, and neither does a job that stops right after the deletion.
                let is_of_job = event.actor == LIFECYCLE_AUTHOR
                    && matches!(event.change, Change::TagMoved { from, .. } if from == Some(imported));
                recorded == Some(number) || is_of_job
            });
        Ok(is_by_rule.then_some(imported))
    }

    fn recorded_event(&self, tag: &Tag) -> Result<Option<u64>> {
        let record =
            state::document::document(self.reader, &self.id.registry, KIND, &self.records.expired_id(tag))?;
        Ok(record.and_then(|record| record.text.parse().ok()))
    }
}
