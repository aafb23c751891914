//! Scans of images: the last request and the last result. They are deleted with the image.
//!
//! Each requested scan has a job of its own, which is deleted when the scan is done.

use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::scanning::{Frequency, ScanRules};
use proto::settings::DocumentId;

use super::super::page::{Page, filtered_page};
use super::super::records::{ApplyContext, StateResult, read, write};
use super::super::{document, event, job, repository};
use super::lookup::image;
use crate::command::image::RecordScan;
use crate::command::{ImageRefusal, Response};
use crate::key::{self, RepositoryId};
use crate::record::{
    Change, EndedScan, Job, JobRecord, ManifestRecord, RegistryDocument, ScanRecord, ScanState,
};
use crate::view::{View, ViewMut};

/// Requests a scan after a push, if a rule demands it. Indexes and referrers are not scanned, but the images in an
/// index are.
pub(super) fn request_after_push<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<(), V> {
    let is_image = record.children.is_empty() && record.subject.is_none() && !record.blobs.is_empty();
    // This push may have removed the reason for an earlier failure.
    let has_failed = |scan: ScanRecord| scan.ended.is_some_and(|ended| ended.state == ScanState::Failed);
    if is_image && scan(view, id, digest)?.is_none_or(has_failed) && frequency(view, id)? > Frequency::Manual
    {
        request(view, context, id, digest)?;
    }
    Ok(())
}

/// Returns when images of the repository are scanned.
pub fn frequency<V: View>(view: &V, id: &RepositoryId) -> StateResult<Frequency, V> {
    let scans_on_push = repository::repository(view, id)?.is_some_and(|record| record.settings.scans_on_push);
    Ok(scan_rules(view, &id.registry)?.frequency(&id.name, scans_on_push).0)
}

/// Returns the rules that decide which images of the registry are scanned. A listing calls this once instead of calling
/// [`frequency`] for each row.
pub fn scan_rules<V: View>(view: &V, registry: &RegistryId) -> StateResult<ScanRules, V> {
    let document = document::document(view, registry, RegistryDocument::Scanning, &DocumentId::singleton())?;
    // The text was validated before it was stored.
    Ok(document.and_then(|document| ScanRules::read(&document.text).ok()).unwrap_or_default())
}

/// Requests a scan of an image, even if it was scanned before.
pub(in crate::state) fn request<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Response, V> {
    if image(view, id, digest)?.is_none() {
        return Ok(Response::ImageRefused(ImageRefusal::NotFound));
    }
    let before = scan(view, id, digest)?.unwrap_or_default();
    let record = ScanRecord { requested_ms: context.now_ms, is_pending: true, ..before };
    write(view, key::scan(id, digest), &record);
    let job = Job::Scan(id.clone(), *digest);
    let before = job::job(view, &job)?.unwrap_or_default();
    let due_ms = Some(context.now_ms);
    job::put(view, &job, &before, &JobRecord { due_ms, failures: 0, ..before.clone() });
    Ok(Response::ImageChanged)
}

/// Records the result of a scan, unless the image was deleted.
pub(in crate::state) fn record_result<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    result: RecordScan,
) -> StateResult<Response, V> {
    let RecordScan { repository: id, digest, scan: ended } = result;
    if let Some(before) = scan(view, &id, &digest)? {
        let last_result = before.ended.as_ref().map(|ended| (ended.state, ended.counts));
        let hashes = [before.ended.as_ref().map_or(0, |ended| ended.findings_hash), ended.findings_hash];
        let has_other_findings = hashes[0] != hashes[1] && !hashes.contains(&0);
        let is_new = last_result != Some((ended.state, ended.counts)) || has_other_findings;
        if is_new && ended.state == ScanState::Complete {
            event::record_change(view, context, &id, Change::ImageScanned(digest, ended.counts))?;
        }
        let ended = Some(EndedScan { at_ms: context.now_ms, ..ended });
        write(view, key::scan(&id, &digest), &ScanRecord { is_pending: false, ended, ..before });
    }
    Ok(Response::ImageChanged)
}

/// Deletes the scan of a deleted image.
pub(super) fn delete<V: ViewMut>(view: &mut V, id: &RepositoryId, digest: &Digest) -> StateResult<(), V> {
    if scan(view, id, digest)?.is_some() {
        view.delete(key::scan(id, digest));
        job::delete(view, &Job::Scan(id.clone(), *digest))?;
    }
    Ok(())
}

/// Returns the scan of an image; `None`: none was ever requested.
pub fn scan<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Option<ScanRecord>, V> {
    read(view, &key::scan(id, digest))
}

/// Returns the next images of the cluster for which a scan was requested.
pub fn scans<V: View>(
    view: &V,
    after: Option<&(RepositoryId, Digest)>,
    limit: usize,
) -> StateResult<Page<(RepositoryId, Digest, ScanRecord)>, V> {
    scans_where(view, after, limit, |_| true)
}

/// Like [`scans`], for the repositories that `keep` accepts. Reads the keys of the others too.
pub fn scans_where<V: View>(
    view: &V,
    after: Option<&(RepositoryId, Digest)>,
    limit: usize,
    mut keep: impl FnMut(&RepositoryId) -> bool,
) -> StateResult<Page<(RepositoryId, Digest, ScanRecord)>, V> {
    let after = after.map(|(id, digest)| key::scan(id, digest)[key::SCANS.len()..].to_vec());
    filtered_page(view, key::SCANS, after, limit, |row| {
        let (id, digest) = row.check(key::parse_scan(row.key))?;
        keep(&id).then(|| Ok((id, digest, row.record()?))).transpose()
    })
}

#[cfg(test)]
#[path = "scan_test.rs"]
mod tests;
