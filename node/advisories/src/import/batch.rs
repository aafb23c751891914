//! Adds OSV records to an import, all of a download or none, and decides which ecosystems they cover.

use std::collections::BTreeSet;
use std::io::{Read, Seek, SeekFrom};

use super::error::ImportError;
use super::records::RecordInfo;
use super::shrink::{ShrinkPolicy, check_source};
use super::timestamp::Timestamp;
use super::{Import, archive, osv};
use crate::data::SourceStats;
use crate::ecosystem::EcosystemSet;

/// Maximum number of broken records whose names are reported.
const MAX_BROKEN_NAMES: usize = 100;

/// Records that were read, but are not part of the import yet.
#[derive(Debug, Default)]
pub struct Batch {
    pub(super) records: Vec<(Box<str>, RecordInfo)>,
    broken: u64,
    broken_names: Vec<String>,
    /// Size of the archive. 0: the records are single files.
    size_bytes: u64,
}

impl Batch {
    pub(super) fn add_broken(&mut self, name: &str) {
        self.broken += 1;
        if self.broken_names.len() < MAX_BROKEN_NAMES {
            self.broken_names
                .push(name.chars().filter(|character| !character.is_control()).take(200).collect());
        }
    }

    /// Fails if more than a tenth of the records is broken, because then the format has changed.
    pub(super) fn check_format(&self) -> Result<(), ImportError> {
        let total = self.records.len() as u64 + self.broken;
        match self.broken_names.first().filter(|_| self.broken * 10 > total) {
            Some(first) => {
                Err(ImportError::BrokenRecords { broken: self.broken, total, first: first.clone() })
            }
            None => Ok(()),
        }
    }

    /// Returns the ecosystems whose own archives the records are from. An archive also has records that name other
    /// ecosystems besides its own, but these are not covered.
    fn covered(&self, folder: EcosystemSet) -> EcosystemSet {
        let named = || self.records.iter().map(|(_, info)| info.named).filter(|named| named.len() > 0);
        let named_alone = named().filter(|named| named.len() == 1).fold(folder, EcosystemSet::union);
        let named_by_all = named().reduce(EcosystemSet::intersection).unwrap_or_default();
        if named_alone.len() > 0 { named_alone } else { named_by_all }
    }

    fn stats(&self, ecosystem: &str) -> SourceStats {
        let ecosystem = EcosystemSet::of([ecosystem]);
        let own = || self.records.iter().map(|(_, info)| info).filter(|info| info.named.overlaps(ecosystem));
        SourceStats {
            records: own().filter(|info| info.affected.overlaps(ecosystem)).count() as u64,
            changed: own().map(|info| info.changed).max().unwrap_or_default().to_string(),
            size_bytes: self.size_bytes,
        }
    }
}

impl Import {
    /// Adds the records of a zip file, whose ecosystems follow from its content.
    ///
    /// # Errors
    /// Fails if the file is damaged anywhere.
    pub fn add_zip(&mut self, zip: impl Read + Seek) -> Result<(), ImportError> {
        self.add_archive("", zip)
    }

    /// Like [`Self::add_zip`], for the `all.zip` in a folder that may have the name of an ecosystem.
    pub(super) fn add_archive(&mut self, folder: &str, zip: impl Read + Seek) -> Result<(), ImportError> {
        let batch = self.read_zip(zip)?;
        self.commit(batch.covered(EcosystemSet::of([folder])), batch);
        Ok(())
    }

    /// Adds one record in the OSV format. A broken record is counted, and reported under `name`.
    pub fn add_record(&mut self, name: &str, json: &[u8]) {
        let mut batch = Batch::default();
        self.read_record(&mut batch, name, json);
        self.commit(batch.covered(EcosystemSet::default()), batch);
    }

    /// Replaces the records of an ecosystem by those of its `all.zip`.
    ///
    /// # Errors
    /// Fails if the file is damaged or empty, or has another format. Also fails if it has far fewer advisories than the
    /// import, or older ones, unless `policy` allows it.
    pub fn replace_archive(
        &mut self,
        ecosystem: &str,
        zip: impl Read + Seek,
        policy: ShrinkPolicy,
    ) -> Result<(), ImportError> {
        let batch = self.read_zip(zip)?;
        batch.check_format()?;
        let stats = batch.stats(ecosystem);
        if stats.records == 0 {
            return Err(ImportError::Empty);
        }
        check_source(ecosystem, self.sources.get(ecosystem), &stats, policy)?;
        let own = EcosystemSet::of([ecosystem]);
        let ids: BTreeSet<&str> = batch.records.iter().map(|(id, _)| &**id).collect();
        let newest = Timestamp::parse(&stats.changed).filter(|_| self.has_source(ecosystem));
        self.records.retain(|id, info| match ids.contains(id) {
            _ if info.named == own => false,
            true => policy == ShrinkPolicy::Refuse,
            // A record that names other ecosystems too may come from their archives, if these are newer.
            false => !info.named.overlaps(own) || Some(info.changed) > newest,
        });
        self.commit(EcosystemSet::default(), batch);
        self.sources.insert(ecosystem.to_owned(), stats);
        Ok(())
    }

    fn read_zip(&mut self, mut zip: impl Read + Seek) -> Result<Batch, ImportError> {
        let size_bytes = zip.seek(SeekFrom::End(0)).map_err(ImportError::Read)?;
        let mut batch = Batch { size_bytes, ..Batch::default() };
        archive::for_each_record(zip, |name, json| {
            self.read_record(&mut batch, name, json.unwrap_or_default())
        })?;
        Ok(batch)
    }

    fn read_record(&mut self, batch: &mut Batch, name: &str, json: &[u8]) {
        match osv::read(json) {
            Some(record) => {
                batch.records.push((record.advisory.id.as_str().into(), self.records.stage(&record)))
            }
            None => batch.add_broken(name),
        }
    }

    /// Makes the records part of the import, which then covers `covered`.
    pub(super) fn commit(&mut self, covered: EcosystemSet, batch: Batch) {
        for ecosystem in covered.names() {
            let (new, stats) =
                (batch.stats(ecosystem), self.sources.entry(ecosystem.to_owned()).or_default());
            if Timestamp::parse(&new.changed) > Timestamp::parse(&stats.changed) {
                stats.changed = new.changed;
            }
            // `write` counts the records.
            stats.size_bytes += new.size_bytes;
        }
        for (id, info) in batch.records {
            self.records.insert(id, info);
        }
        self.broken += batch.broken;
        self.broken_names.extend(batch.broken_names);
        self.broken_names.truncate(MAX_BROKEN_NAMES);
    }
}
