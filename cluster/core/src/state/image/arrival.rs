//! Finds what keeps an image from being whole: parts and attachments that are archived, in the trash, or missing.
//!
//! Apply sets no tag on an image that has dormant manifests ([`Gaps::has_dormant`]). The node that proposes the tag
//! brings them back, each by a command of its own, and then proposes the tag again.

use std::collections::BTreeSet;

use proto::digest::Digest;
use proto::referrer::fallback_tag;

use super::lookup::image;
use super::relations::{attached_tags, has_own_tag};
use super::trash::trashed;
use super::whole::lists_referrers;
use crate::key::{self, RepositoryId};
use crate::record::{Source, StorageClass};
use crate::state::blob;
use crate::state::page::first_page;
use crate::state::records::StateResult;
use crate::view::View;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    pub archived: Vec<Digest>,
    /// Their own parts show only after they are restored.
    pub trashed: Vec<Digest>,
    /// Entries of indexes that the repository does not have at all.
    pub missing: Vec<Digest>,
}

impl Gaps {
    /// Whether manifests can be brought back.
    pub fn has_dormant(&self) -> bool {
        !self.archived.is_empty() || !self.trashed.is_empty()
    }
}

/// Image that gets a tag or a protection. It need not be stored yet.
#[derive(Clone, Copy, Debug)]
pub struct Arriving<'a> {
    pub digest: Digest,
    /// Entries of an index.
    pub entries: &'a [Digest],
    pub source: &'a Source,
}

/// Reads at most `limit` manifests beyond the image's own entries.
pub fn gaps<V: View>(view: &V, id: &RepositoryId, root: Arriving<'_>, limit: usize) -> StateResult<Gaps, V> {
    // Jobs bring the attachments that their origin still has. One in the trash here may have been withdrawn there.
    let takes_trashed = *root.source == Source::Push;
    let attachments = |subject: &Digest| -> StateResult<Vec<Digest>, V> {
        let mut found = first_page(view, &key::referrers(id, subject), limit, |row| row.digest())?.items;
        found.extend(attached_tags(view, id, subject, limit)?.into_iter().map(|(_, digest)| digest));
        if let Some(tag) = fallback_tag(subject).filter(|_| takes_trashed) {
            let prefix = key::trashed_attachments(id, &tag);
            found.append(&mut first_page(view, &prefix, limit, |row| row.digest())?.items);
        }
        Ok(found)
    };
    let (mut gaps, mut seen) = (Gaps::default(), BTreeSet::from([root.digest]));
    let mut entries = Vec::from_iter(root.entries.iter().rev().copied());
    let (mut attached, mut own_left) = (attachments(&root.digest)?, entries.len());
    // The entries of nested indexes wait in `nested`, so that the image's own are read whatever the limit.
    let (mut nested, mut reads) = (Vec::new(), 0);
    loop {
        let entry = entries.pop().or_else(|| nested.pop());
        let Some(digest) = entry.or_else(|| attached.pop()) else { return Ok(gaps) };
        match own_left.checked_sub(1) {
            Some(left) => own_left = left,
            None if reads >= limit => return Ok(gaps),
            None => reads += 1,
        }
        if !seen.insert(digest) {
            continue;
        }
        let Some(found) = image(view, id, &digest)? else {
            if trashed(view, id, &digest)?.is_some() {
                gaps.trashed.push(digest);
            } else if blob::link(view, id, &digest)?.is_none() {
                gaps.missing.push(digest);
            }
            continue;
        };
        // An attached image with a tag of its own has a life of its own.
        if entry.is_none() && has_own_tag(view, id, &digest)? {
            continue;
        }
        gaps.archived.extend((found.state.class == StorageClass::Archived).then_some(digest));
        // A list goes on naming the referrers that were withdrawn.
        if found.manifest.is_index() && !lists_referrers(view, id, &digest, &found.manifest)? {
            nested.extend(found.manifest.children);
            nested.truncate(limit);
        }
        if attached.len() < limit {
            attached.append(&mut attachments(&digest)?);
        }
    }
}
