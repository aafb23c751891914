//! Updates an ecosystem by its `modified_id.csv`, which lists `<time>,<id>` for all records, the newest first.
//!
//! The start of the list is usually enough. But OSV also publishes records with earlier times, and removes some from an
//! ecosystem. Only the whole list shows that.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::batch::Batch;
use super::error::ImportError;
use super::timestamp::Timestamp;
use super::{Import, osv};
use crate::ecosystem::EcosystemSet;

/// Up to this number of records, or a twentieth of all, single downloads are less work than the archive.
const MAX_SINGLE_RECORDS: u64 = 100;
/// Bytes by which a line can grow when its time changes: the fraction has up to nine digits.
const MAX_TIME_GROWTH: i64 = 10;
/// Bytes by which changed times may shorten the whole list. It is less than any line, so a removed one shows.
const MAX_TIME_LOSS: i64 = 20;

/// The first bytes of a list.
#[derive(Clone, Copy, Debug)]
pub struct ListPart<'a> {
    pub bytes: &'a [u8],
    pub is_whole: bool,
    /// Bytes by which the whole list has grown since the last update. Negative if it has shrunk.
    pub growth: Option<i64>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum ListPlan {
    /// The changes go on after this part.
    ReadMore,
    /// The list has grown or shrunk by more than this part explains.
    ReadWhole,
    /// So much has changed that the archive is the smaller download.
    Archive,
    Apply(ListChanges),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct ListChanges {
    /// Records to download, with their listed times.
    changed: Vec<(String, Timestamp)>,
    /// Whether the list lacks records of the import. A cut list looks the same, and OSV leaves the files of removed
    /// records in place, so only the archive can tell whether they are gone.
    pub has_unlisted: bool,
}

impl ListChanges {
    /// Returns the ids of the records to download.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        self.changed.iter().map(|(id, _)| id.as_str())
    }
}

struct Line<'a> {
    time: Timestamp,
    id: &'a str,
    /// Bytes, with the line break.
    length: i64,
}

fn parse(part: ListPart<'_>) -> Result<Vec<Line<'_>>, ImportError> {
    let invalid = || ImportError::Format("a list of `time,id`", "a line is different".to_owned());
    let lines = part.bytes.split_inclusive(|byte| *byte == b'\n');
    let mut parsed = Vec::new();
    for bytes in
        lines.filter(|line| (part.is_whole || line.ends_with(b"\n")) && !line.trim_ascii().is_empty())
    {
        let line = std::str::from_utf8(bytes).ok().and_then(|line| line.trim_end().split_once(','));
        let (time, id) = line.ok_or_else(invalid)?;
        let time = Timestamp::parse(time).ok_or_else(invalid)?;
        parsed.extend(osv::is_id(id).then_some(Line {
            time,
            id,
            length: bytes.len().try_into().unwrap_or_default(),
        }));
    }
    if parsed.is_empty() { Err(ImportError::Empty) } else { Ok(parsed) }
}

impl Import {
    /// Returns the time of the newest record that came from the ecosystem's own files.
    fn updated_until(&self, ecosystem: &str) -> Timestamp {
        self.sources.get(ecosystem).and_then(|stats| Timestamp::parse(&stats.changed)).unwrap_or_default()
    }

    /// Compares a part of an ecosystem's list with the records of the import.
    ///
    /// # Errors
    /// Fails if the list is empty, has another format, or is much shorter than before.
    pub fn plan_update(&self, ecosystem: &str, part: ListPart<'_>) -> Result<ListPlan, ImportError> {
        let lines = parse(part)?;
        let is_changed =
            |line: &&Line<'_>| self.records.get(line.id).is_none_or(|info| info.changed < line.time);
        let changed: Vec<&Line<'_>> = lines.iter().filter(is_changed).collect();
        let records = self.sources.get(ecosystem).map_or(0, |stats| stats.records);
        if changed.len() as u64 > MAX_SINGLE_RECORDS.max(records / 20) {
            return Ok(ListPlan::Archive);
        }
        if part.is_whole {
            if (lines.len() as u64).saturating_mul(10) < records.saturating_mul(9) {
                let (name, now) = (ecosystem.to_owned(), lines.len() as u64);
                return Err(ImportError::TooFewAdvisories { name, before: records, now });
            }
        } else if lines
            .last()
            .is_some_and(|last| is_changed(&last) || last.time > self.updated_until(ecosystem))
        {
            return Ok(ListPlan::ReadMore);
        } else {
            let added: i64 = changed
                .iter()
                .filter(|line| self.records.get(line.id).is_none())
                .map(|line| line.length)
                .sum();
            let of_times: i64 =
                changed.iter().filter_map(|line| self.records.get(line.id)).map(|_| MAX_TIME_GROWTH).sum();
            if part.growth.is_some_and(|growth| !(added - MAX_TIME_LOSS..=added + of_times).contains(&growth))
            {
                return Ok(ListPlan::ReadWhole);
            }
        }
        let changed = changed.iter().map(|line| (line.id.to_owned(), line.time)).collect();
        Ok(ListPlan::Apply(ListChanges {
            changed,
            has_unlisted: part.is_whole && self.has_unlisted(ecosystem, &lines),
        }))
    }

    /// Whether the whole list lacks a record that affects the ecosystem. Newer ones are ignored: the list may be older
    /// than the archive.
    fn has_unlisted(&self, ecosystem: &str, lines: &[Line<'_>]) -> bool {
        let listed: BTreeSet<&str> = lines.iter().map(|line| line.id).collect();
        let (own, newest) = (EcosystemSet::of([ecosystem]), lines.iter().map(|line| line.time).max());
        self.records.iter().any(|(id, info)| {
            info.affected.overlaps(own) && Some(info.changed) <= newest && !listed.contains(id)
        })
    }

    /// Reads the downloaded record `id` of `changes` into `batch`.
    ///
    /// # Errors
    /// Fails if the file is something else, such as an error page.
    pub fn read_change(
        &mut self,
        (ecosystem, changes): (&str, &ListChanges),
        batch: &mut Batch,
        id: &str,
        json: &[u8],
    ) -> Result<(), ImportError> {
        #[derive(Deserialize)]
        struct Identified {
            id: String,
        }
        let record = osv::read(json).filter(|record| record.advisory.id == id);
        if record.is_none() && !serde_json::from_slice(json).is_ok_and(|named: Identified| named.id == id) {
            return Err(ImportError::Format("an OSV record", format!("it does not have the id {id}")));
        }
        let listed = changes.changed.iter().find(|(other, _)| other == id).map(|(_, time)| *time);
        match record.filter(|record| record.is_withdrawn || !record.advisory.ecosystems.is_empty()) {
            Some(record) => batch.records.push((id.into(), self.records.stage(&record))),
            // An old record that was always broken must not stop all updates.
            None if listed <= Some(self.updated_until(ecosystem)) => {}
            None => batch.add_broken(id),
        }
        Ok(())
    }

    /// Applies the changes of an ecosystem.
    ///
    /// # Errors
    /// Fails if more than a tenth of the records is broken.
    pub fn apply_changes(&mut self, ecosystem: &str, batch: Batch) -> Result<(), ImportError> {
        batch.check_format()?;
        self.commit(EcosystemSet::of([ecosystem]), batch);
        Ok(())
    }
}
