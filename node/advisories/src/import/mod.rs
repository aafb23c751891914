//! Builds a data set from the records that osv.dev publishes.
//!
//! The same records result in the same file, in whatever order they are added. The caller downloads them.

mod archive;
mod collection;
mod enrichment;
mod error;
mod osv;
mod osv_format;
mod release;
mod write;

use std::collections::BTreeMap;
use std::io::{Read, Seek};

use crate::record::{CveEnrichment, EndOfSupport};

pub use error::ImportError;
pub use write::{ImportSummary, ShrinkPolicy, check_update};

/// Maximum number of broken records whose names are reported.
const MAX_BROKEN_NAMES: usize = 100;

/// Collects records for a data set.
#[derive(Debug, Default)]
pub struct Import {
    /// Records by id. They are kept as JSON text, because a hundred thousand of them take less memory that way.
    records: BTreeMap<String, ImportedRecord>,
    enrichments: BTreeMap<String, CveEnrichment>,
    support: Vec<EndOfSupport>,
    not_affected: BTreeMap<String, Vec<String>>,
    broken: u64,
    broken_names: Vec<String>,
}

/// Record of an import. If an id occurs twice, the greater record is kept: the newer one. If both are equally new,
/// their text decides, so that the order of import does not matter.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ImportedRecord {
    changed: String,
    record: String,
}

impl Import {
    /// Adds the records of an `all.zip`.
    ///
    /// # Errors
    /// Fails if the file is damaged anywhere. In this case no record is added.
    pub fn add_zip(&mut self, zip: impl Read + Seek) -> Result<(), ImportError> {
        let mut import = Self::default();
        archive::for_each_record(zip, |name, content| import.add_record(name, content.unwrap_or_default()))?;
        for (id, record) in import.records {
            self.insert_newest(id, record);
        }
        self.broken += import.broken;
        self.broken_names.extend(import.broken_names);
        self.broken_names.truncate(MAX_BROKEN_NAMES);
        Ok(())
    }

    /// Adds one record in the OSV format. A broken record is counted, and reported under `name`.
    pub fn add_record(&mut self, name: &str, json: &[u8]) {
        let record =
            Some(json).filter(|json| json.len() as u64 <= archive::MAX_RECORD_SIZE).and_then(osv::read);
        let imported = record.and_then(|record| {
            let text = serde_json::to_string(&record).ok()?;
            Some((record.advisory.id, ImportedRecord { changed: record.changed, record: text }))
        });
        match imported {
            Some((id, imported)) => self.insert_newest(id, imported),
            None => {
                self.broken += 1;
                if self.broken_names.len() < MAX_BROKEN_NAMES {
                    self.broken_names
                        .push(name.chars().filter(|character| !character.is_control()).take(200).collect());
                }
            }
        }
    }

    /// Adds `cve.csv.gz`: scores of CVE ids, and which of them are exploited.
    ///
    /// # Errors
    /// Fails if the file is invalid anywhere.
    pub fn add_scores(&mut self, packed: impl Read) -> Result<(), ImportError> {
        self.enrichments = enrichment::parse_scores(packed)?;
        Ok(())
    }

    /// Adds `distro-eol.csv`: the ends of support of distributions.
    ///
    /// # Errors
    /// Fails if the file is invalid anywhere.
    pub fn add_support(&mut self, file: impl Read) -> Result<(), ImportError> {
        self.support = enrichment::parse_support(file)?;
        Ok(())
    }

    /// Adds `alpine-not-affected.json`: vulnerabilities that never affected a package.
    ///
    /// # Errors
    /// Fails if the file is invalid anywhere.
    pub fn add_not_affected(&mut self, file: impl Read) -> Result<(), ImportError> {
        self.not_affected = enrichment::parse_not_affected(file)?;
        Ok(())
    }

    fn insert_newest(&mut self, id: String, record: ImportedRecord) {
        if self.records.get(&id).is_none_or(|existing| *existing < record) {
            self.records.insert(id, record);
        }
    }
}

#[cfg(test)]
#[path = "import_test.rs"]
mod tests;
