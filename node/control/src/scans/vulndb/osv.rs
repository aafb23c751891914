//! Updates an ecosystem of OSV: from its archive at first, and then record by record.

use std::io::BufReader;

use advisories::{Batch, ListChanges, ListPart, ListPlan, MAX_RECORD_SIZE, ShrinkPolicy};
use outgoing::StatusCode;
use proto::advisory_source::{OSV_ARCHIVE, OSV_LIST};

use super::download::{Download, Extent, FileError, SourceError};
use super::stored::SeenFiles;
use super::updater::Updater;

/// Bytes of a list that are read first: about 50 records.
const FIRST_PART_SIZE: u64 = 2 << 10;
/// Largest list in bytes. Chainguard's has 70 MB.
const MAX_LIST_SIZE: u64 = 512 << 20;
/// Time after which the whole list is read, in milliseconds.
const COMPARE_INTERVAL_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// Whether this update has compared the records with the archive.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Archive {
    Unchecked,
    Current,
}

/// Returns `None` for a file that a mirror may lack. Buckets answer 403 for those.
fn optional<T>(result: Result<T, SourceError>) -> Result<Option<T>, SourceError> {
    match result {
        Err(SourceError {
            error: FileError::Missing | FileError::Status(StatusCode::FORBIDDEN, _), ..
        }) => Ok(None),
        result => result.map(Some),
    }
}

impl Updater {
    /// Finds out whether the server can be reached, before an image waits for it.
    pub(super) fn check_osv(&mut self) -> Result<(), SourceError> {
        let url = format!("{}/ecosystems.txt", self.urls.osv.trim_end_matches('/'));
        optional(self.downloader.get(&url, None, Extent::Start(FIRST_PART_SIZE))).map(drop)
    }

    pub(super) fn update_ecosystem(
        &mut self,
        ecosystem: &str,
        seen: &mut SeenFiles,
    ) -> Result<(), SourceError> {
        let is_present = self.import.has_source(ecosystem) && self.policy == ShrinkPolicy::Refuse;
        if is_present && self.follow_list(ecosystem, seen, Archive::Unchecked)? {
            return Ok(());
        }
        let url = self.urls.osv_file(ecosystem, OSV_ARCHIVE);
        let is_new = self.add_file((OSV_ARCHIVE, &url), seen, |import, file, policy| {
            import.replace_archive(ecosystem, BufReader::new(file), policy)
        })?;
        if is_new {
            seen.validators.remove(OSV_LIST);
            // A comparison with the whole list stays due, because this archive may be older than that list.
            let is_due = is_present && seen.compared_ms.is_none();
            (seen.list_size, seen.compared_ms) = (None, (!is_due).then_some(self.now_ms));
        }
        // The list can be newer than the archive.
        self.follow_list(ecosystem, seen, Archive::Current).map(drop)
    }

    /// Applies the changes that the list names. Returns false if the archive is needed instead.
    fn follow_list(
        &mut self,
        ecosystem: &str,
        seen: &mut SeenFiles,
        archive: Archive,
    ) -> Result<bool, SourceError> {
        let url = self.urls.osv_file(ecosystem, OSV_LIST);
        let is_recent = seen.compared_ms.is_some_and(|then_ms| self.now_ms < then_ms + COMPARE_INTERVAL_MS);
        let mut known = seen.validators.get(OSV_LIST).filter(|_| is_recent);
        let mut extent =
            if is_recent { Extent::Start(FIRST_PART_SIZE) } else { Extent::AtMost(MAX_LIST_SIZE) };
        loop {
            let mut list = match optional(self.downloader.get(&url, known.take(), extent))? {
                None => return Ok(false),
                Some(None) => return Ok(true),
                Some(Some(list)) => list,
            };
            let bytes = list.bytes().map_err(SourceError::of(&url))?;
            let growth =
                list.size.zip(seen.list_size).and_then(|(now, before)| now.checked_signed_diff(before));
            let part = ListPart { bytes: &bytes, is_whole: list.is_whole, growth };
            extent = match (self.import.plan_update(ecosystem, part).map_err(SourceError::of(&url))?, extent)
            {
                (ListPlan::Apply(changes), _) if changes.has_unlisted && archive == Archive::Unchecked => {
                    tracing::info!(
                        ecosystem,
                        "the list of OSV no longer has some advisories: checking its archive"
                    );
                    seen.compared_ms = None;
                    return Ok(false);
                }
                (ListPlan::Apply(changes), _) => return self.apply((ecosystem, &changes), list, seen),
                (ListPlan::ReadMore, Extent::Start(size)) if size < MAX_LIST_SIZE / 4 => {
                    Extent::Start(size * 4)
                }
                (ListPlan::ReadMore | ListPlan::ReadWhole, Extent::Start(_)) => Extent::AtMost(MAX_LIST_SIZE),
                _ => return Ok(false),
            };
        }
    }

    /// Downloads the changed records. Returns false if the server does not have them as single files.
    fn apply(
        &mut self,
        update: (&str, &ListChanges),
        list: Download,
        seen: &mut SeenFiles,
    ) -> Result<bool, SourceError> {
        let ((ecosystem, changes), mut batch) = (update, Batch::default());
        for id in changes.ids() {
            let url = self.urls.osv_file(ecosystem, &format!("{id}.json"));
            match optional(self.downloader.get(&url, None, Extent::AtMost(MAX_RECORD_SIZE)))?.flatten() {
                Some(mut record) => {
                    let json = record.bytes().map_err(SourceError::of(&url))?;
                    self.import.read_change(update, &mut batch, id, &json).map_err(SourceError::of(&url))?;
                }
                None => return Ok(false),
            }
        }
        let applied = self.import.apply_changes(ecosystem, batch);
        applied.map_err(SourceError::of(&self.urls.osv_file(ecosystem, OSV_LIST)))?;
        self.is_changed |= changes.ids().next().is_some();
        seen.validators.remove(OSV_LIST);
        seen.validators.extend(list.validator.map(|validator| (OSV_LIST.to_owned(), validator)));
        seen.list_size = list.size;
        if list.is_whole {
            // While the archive has records that the list lacks, each update compares them again.
            seen.compared_ms = (!changes.has_unlisted).then_some(self.now_ms);
        }
        Ok(true)
    }
}
