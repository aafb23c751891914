//! Decides what a manifest is: its [`Role`], the indexes that hold it, and the manifests to which it is
//! attached.
//!
//! An *own tag* is any tag but a fallback tag of another digest. A *subject* is named by the manifest's `subject`, or by
//! such a fallback tag. A *list* is an index without an own tag whose stored entries, at least one, have the same
//! subject. Clients keep lists where a registry has no referrers API. A list holds none of its entries.

use proto::digest::Digest;
use proto::image_manifests::is_own_tag;
use proto::name::Tag;
use proto::referrer::{fallback_tag, is_fallback_tag, is_fallback_tag_of, subject_of_fallback_tag};
use proto::role::{Role, is_typed_as_attachment};

use super::lookup::{MAX_READS, is_archived, state};
use super::rows::manifests_containing;
use crate::key::{self, RepositoryId};
use crate::record::{ImageState, ManifestRecord};
use crate::state::manifest::manifest;
use crate::state::page::{first_digests, has_match, page};
use crate::state::records::{StateError, StateResult};
use crate::state::tag;
use crate::view::View;

/// Maximum number of a manifest's fallback tags, for each algorithm, that are read for its subjects.
const MAX_SUBJECTS: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Relations {
    pub role: Role,
    /// Indexes that contain the manifest and are no lists, sorted; at most 10,000.
    pub indexes: Vec<Digest>,
    /// Subjects that the repository has, sorted.
    pub subjects: Vec<Digest>,
    /// Number of subjects that it names, including missing ones.
    pub named_subjects: usize,
}

/// Returns `None` if the repository does not have the manifest.
pub fn relations<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Option<Relations>, V> {
    manifest(view, id, digest)?.map(|record| relations_of(view, id, digest, &record)).transpose()
}

/// Like [`relations`], for a caller that has read the record.
pub fn relations_of<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<Relations, V> {
    let (subjects, named_subjects) = subjects(view, id, digest, record)?;
    let mut indexes = Vec::new();
    for index in manifests_containing(view, id, digest, MAX_READS)? {
        if holds(view, id, &index, record)? {
            indexes.push(index);
        }
    }
    indexes.sort();
    Ok(Relations { role: role_of(view, id, digest, record)?, indexes, subjects, named_subjects })
}

/// Returns only the role, which costs less. `None`: the repository does not have the manifest.
pub fn role<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Option<Role>, V> {
    manifest(view, id, digest)?.map(|record| role_of(view, id, digest, &record)).transpose()
}

/// Like [`role`], for a caller that has read the record.
pub fn role_of<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<Role, V> {
    if has_own_tag(view, id, digest)? {
        return Ok(Role::Image);
    }
    if has_match(view, &key::indexes_of_child(id, digest), |row| holds(view, id, &row.digest()?, record))? {
        return Ok(Role::Part);
    }
    let (subjects, named_subjects) = subjects(view, id, digest, record)?;
    if !subjects.is_empty() {
        return Ok(Role::Attachment);
    }
    // An image that once had a tag of its own was more than a platform.
    let was_only_part = |state: ImageState| state.was_part && state.untagged_ms.is_none();
    let is_leftover = named_subjects > 0
        || was_only_part(state(view, id, digest)?)
        || shares_subject(view, id, record)?
        || is_typed(view, id, digest)?
        || is_merged(view, id, digest, record)?;
    Ok(if is_leftover { Role::Leftover } else { Role::Image })
}

/// Whether this is the index of one platform, with its attestation, whose entries a larger index has taken over. buildx
/// pushes one from each runner, and `imagetools create` merges them.
pub fn is_merged<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<bool, V> {
    /// Each build of an unchanged platform adds an index, and reading all for each would take too long.
    const MAX_COMPARED: usize = 16;
    let ([platform] | [platform, _]) = &record.children[..] else { return Ok(false) };
    // After the larger index is deleted, one that never had a tag does not become a release.
    let mut is_taken = state(view, id, platform)?.was_part
        && state(view, id, digest)?.untagged_ms.is_none()
        && !has_own_tag(view, id, digest)?;
    for other in manifests_containing(view, id, platform, MAX_COMPARED)? {
        is_taken = is_taken
            || (other != *digest
                && manifest(view, id, &other)?
                    .is_some_and(|other| other.children.len() > record.children.len()));
    }
    Ok(is_taken && record.children.get(1).map_or(Ok(true), |second| is_typed(view, id, second))?)
}

/// Whether the manifest's layers are typed as signatures, attestations or SBOMs.
pub fn is_typed<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    let content = view.get(&key::manifest_content(id, digest)).map_err(StateError::View)?;
    Ok(content.is_some_and(|content| is_typed_as_attachment(&content)))
}

pub(super) fn has_own_tag<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    has_match(view, &key::tags_of_manifest(id, digest), |row| Ok(is_own_tag(&row.parse()?, digest)))
}

/// Whether the manifest is a list of referrers.
pub fn is_list<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    let Some(record) = manifest(view, id, digest)? else { return Ok(false) };
    Ok(!has_own_tag(view, id, digest)? && shares_subject(view, id, &record)?)
}

/// Whether an index that names `entry` holds it. Only a manifest with a subject can be in a list.
fn holds<V: View>(
    view: &V,
    id: &RepositoryId,
    index: &Digest,
    entry: &ManifestRecord,
) -> StateResult<bool, V> {
    Ok(entry.subject.is_none() || !is_list(view, id, index)?)
}

/// Whether the first stored entries of an index, at least one, have the same subject. Clients store a longer list for
/// each new referrer, so reading all entries of all lists would take too long.
pub(super) fn shares_subject<V: View>(
    view: &V,
    id: &RepositoryId,
    index: &ManifestRecord,
) -> StateResult<bool, V> {
    const MAX_COMPARED: usize = 4;
    let mut subjects = Vec::new();
    for entry in index.children.iter().take(MAX_READS) {
        match manifest(view, id, entry)?.map(|entry| entry.subject) {
            None => continue,
            Some(Some(subject)) if subjects.first().is_none_or(|first| *first == subject) => {
                subjects.push(subject)
            }
            Some(_) => return Ok(false),
        }
        if subjects.len() == MAX_COMPARED {
            break;
        }
    }
    Ok(!subjects.is_empty())
}

/// Returns the subjects that the repository has, and how many the manifest names.
pub(super) fn subjects<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<(Vec<Digest>, usize), V> {
    // `None` stands for the missing SHA-512 subjects, whose tags have only half of the hash.
    let mut named = Vec::from_iter(record.subject.map(Some));
    for start in ["sha256-", "sha512-"] {
        for name in tag::tags_of_manifest_with_prefix(view, id, digest, start, MAX_SUBJECTS)? {
            if !is_own_tag(&name, digest) {
                named.push(subject_of_tag(view, id, &name)?);
            }
        }
    }
    named.sort();
    named.dedup();
    let mut stored = Vec::new();
    for subject in named.iter().flatten() {
        stored.extend(manifest(view, id, subject)?.map(|_| *subject));
    }
    Ok((stored, named.len()))
}

/// Whether the manifest's subject is missing, in a repository that has only such manifests. The first few stand for all,
/// because each removal asks.
pub(super) fn is_attached_elsewhere<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<bool, V> {
    const MAX_COMPARED: u32 = 32;
    let (stored, named) = subjects(view, id, digest, record)?;
    if named == 0 || !stored.is_empty() {
        return Ok(false);
    }
    for other in first_digests(view, &key::manifests(id), MAX_COMPARED)?.items {
        let Some(record) = manifest(view, id, &other)? else { continue };
        // A new signature under a fallback tag leaves the earlier one without a subject, but with its type.
        if subjects(view, id, &other, &record)?.1 == 0 && !is_typed(view, id, &other)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the manifest that a fallback tag names. `None` for other tags.
pub fn subject_of_tag<V: View>(view: &V, id: &RepositoryId, tag: &Tag) -> StateResult<Option<Digest>, V> {
    let subject = subject_of_fallback_tag(tag);
    if subject.is_some() || !is_fallback_tag(tag) {
        return Ok(subject);
    }
    // The tag has only the first half of a SHA-512 hash.
    let half = tag.as_str().split('.').next().unwrap_or_default().replacen('-', ":", 1);
    let Ok(lowest) = format!("{half}{}", "0".repeat(64)).parse::<Digest>() else { return Ok(None) };
    let next = page(view, &key::manifests(id), Some(lowest.to_bytes()), 1, |row| row.digest())?;
    Ok(next.items.into_iter().find(|found| is_fallback_tag_of(tag, found)))
}

/// Returns the fallback tags that attach other manifests to `subject`, with these manifests, at most `limit`.
pub fn attached_tags<V: View>(
    view: &V,
    id: &RepositoryId,
    subject: &Digest,
    limit: usize,
) -> StateResult<Vec<(Tag, Digest)>, V> {
    let Some(start) = fallback_tag(subject) else { return Ok(Vec::new()) };
    let tags = tag::tag_records_with_prefix(view, id, start.as_str(), None, limit)?.items.into_iter();
    let attached =
        tags.filter(|(name, record)| is_fallback_tag_of(name, subject) && record.digest != *subject);
    Ok(attached.map(|(name, record)| (name, record.digest)).collect())
}

/// Indexes of a repository that contain a manifest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ParentIndexes {
    /// Any of the indexes. It must be deleted before the manifest can be deleted.
    pub any: Option<Digest>,
    /// Any of the indexes that is not archived. It must be archived before the manifest can be archived.
    pub active: Option<Digest>,
}

/// Returns indexes that contain a manifest and are no lists.
pub(in crate::state) fn holding_indexes<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<ParentIndexes, V> {
    parent_indexes(view, id, digest, |index| holds(view, id, index, record))
}

pub(in crate::state) fn parent_indexes<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    counts: impl Fn(&Digest) -> StateResult<bool, V>,
) -> StateResult<ParentIndexes, V> {
    let mut indexes = ParentIndexes::default();
    has_match(view, &key::indexes_of_child(id, digest), |row| {
        let index = row.digest()?;
        if !counts(&index)? {
            return Ok(false);
        }
        indexes.any.get_or_insert(index);
        indexes.active = (!is_archived(view, id, &index)?).then_some(index);
        Ok(indexes.active.is_some())
    })?;
    Ok(indexes)
}
