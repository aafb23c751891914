//! Referrers: manifests of a repository that name another manifest as their subject.

use proto::digest::Digest;

use super::manifest::manifest;
use super::page::{Page, filtered_page};
use super::records::StateResult;
use crate::key::{self, RepositoryId};
use crate::record::ReferrerRecord;
use crate::view::View;

/// Returns the next referrers of `subject` after `after`, ordered by digest. If `artifact_type` is set, others are left
/// out and do not use up `limit`.
pub fn referrers<V: View>(
    view: &V,
    id: &RepositoryId,
    subject: &Digest,
    artifact_type: Option<&str>,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<(Digest, ReferrerRecord)>, V> {
    let prefix = key::referrers(id, subject);
    filtered_page(view, &prefix, after.map(Digest::to_bytes), limit, |row| {
        let record: ReferrerRecord = row.record()?;
        let is_match = artifact_type.is_none() || record.artifact_type.as_deref() == artifact_type;
        Ok(is_match.then_some((row.digest()?, record)))
    })
}

/// Returns the manifest among whose referrers the referrers API lists this one.
pub fn listed_under<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Option<Digest>, V> {
    Ok(manifest(view, id, digest)?.and_then(|record| record.subject))
}
