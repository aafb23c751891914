//! Finds the parts and attachments of images in the trash. Its records have no rows for indexes and referrers, so these
//! read all of a repository's trash.

use std::collections::{BTreeMap, BTreeSet};

use crate::key;
use crate::state::blob;
use crate::state::page::has_match;
use proto::digest::Digest;
use proto::image_manifests::subject_of_tag;
use proto::image_manifests::{ManifestLinks, TooManyManifests, is_own_tag, manifests_of_image};
use proto::manifest::Manifest;
use proto::referrer::{fallback_tag, is_fallback_tag_of};

use super::trash::{trash, trashed, trashed_content};
use crate::key::RepositoryId;
use crate::record::TrashRecord;
use crate::state::manifest::manifest;
use crate::state::records::StateResult;
use crate::view::View;

/// Returns the record and the content of a manifest in the trash.
pub fn trashed_manifest<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Option<(TrashRecord, Vec<u8>)>, V> {
    Ok(trashed(view, id, digest)?.zip(trashed_content(view, id, digest)?))
}

/// Whether a manifest in the trash has the blob.
pub fn is_blob_in_trash<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    // The repository's own link is the first.
    Ok(blob::blob(view, digest)?.is_some_and(|record| record.links > 1)
        && has_match(view, &key::trash(id), |row| {
            Ok(row.record::<TrashRecord, _>()?.blobs.contains(digest))
        })?)
}

/// Whether the manifest is in the trash, and went there with or after its index or its subject. Reads no other trash.
pub fn is_trashed_detail<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    let Some(record) = trashed(view, id, digest)? else { return Ok(false) };
    if record.tags.iter().any(|tag| is_own_tag(tag, digest)) {
        return Ok(false);
    }
    let subject = record.subject.or(record.tags.first().and_then(|tag| subject_of_tag(tag, digest)));
    Ok(record.was_part
        || subject
            .map(|subject| manifest(view, id, &subject))
            .transpose()?
            .is_some_and(|found| found.is_none()))
}

/// Returns for each platform of these images in the trash the last of them that contains it.
fn indexes_of_platforms<V: View>(
    view: &V,
    id: &RepositoryId,
    images: &[(Digest, TrashRecord)],
) -> StateResult<BTreeMap<Digest, Digest>, V> {
    let mut indexes = BTreeMap::new();
    for (index, record) in images {
        let content = trashed_content(view, id, index)?.unwrap_or_default();
        let manifest = Manifest::parse(Some(&record.media_type), &content);
        indexes.extend(
            manifest.into_iter().flat_map(|manifest| manifest.children).map(|child| (child.digest, *index)),
        );
    }
    Ok(indexes)
}

/// Like [`indexes_of_platforms`], for all images in the trash but `own`.
fn indexes_besides<V: View>(
    view: &V,
    id: &RepositoryId,
    own: &BTreeSet<&Digest>,
) -> StateResult<BTreeMap<Digest, Digest>, V> {
    let mut others = trash(view, id, None, usize::MAX)?.items;
    // A list of referrers only helps to find them.
    others.retain(|(other, record)| {
        !own.contains(other) && record.tags.iter().all(|tag| is_own_tag(tag, other))
    });
    indexes_of_platforms(view, id, &others)
}

/// Returns an index in the trash that contains the manifest.
pub fn trashed_index_of<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Option<Digest>, V> {
    Ok(indexes_besides(view, id, &BTreeSet::new())?.get(digest).copied())
}

/// Like [`trashed_whole`], without those that another index in the trash needs. If the image is one of
/// these, returns that index instead.
pub fn deletable_trash<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Result<Vec<Digest>, Digest>, V> {
    let related = trashed_whole(view, id, digest)?.unwrap_or_else(|_| vec![*digest]);

    let indexes = indexes_besides(view, id, &BTreeSet::from_iter(&related))?;
    if let Some(index) = indexes.get(digest) {
        return Ok(Err(*index));
    }
    let mut needed = BTreeSet::new();
    for platform in related.iter().filter(|image| indexes.contains_key(image)) {
        needed.extend(trashed_whole(view, id, platform)?.unwrap_or_else(|_| vec![*platform]));
    }
    Ok(Ok(related.into_iter().filter(|image| !needed.contains(image)).collect()))
}

/// Returns those parts of an image in the trash that another index there needs, with their attachments.
pub fn needed_by_other_trash<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<BTreeSet<Digest>, V> {
    let Ok(deletable) = deletable_trash(view, id, digest)? else { return Ok(BTreeSet::new()) };
    Ok(&BTreeSet::from_iter(trashed_whole(view, id, digest)?.unwrap_or_default())
        - &BTreeSet::from_iter(deletable))
}

/// Returns the image in the trash of which a manifest there is a platform or an attachment, or else the manifest itself.
pub fn trashed_owner<V: View>(view: &V, id: &RepositoryId, first: Digest) -> StateResult<Digest, V> {
    let mut all = trash(view, id, None, usize::MAX)?.items;
    // A platform of several indexes was deleted with the last of them.
    all.sort_by_key(|(_, record)| record.deleted_ms);
    let indexes = indexes_of_platforms(view, id, &all)?;
    // Each record is visited once, because tags can form a circle.
    let (mut digest, mut unvisited) = (first, BTreeMap::from_iter(all));
    while let Some(part) =
        unvisited.remove(&digest).filter(|part| !part.tags.iter().any(|tag| is_own_tag(tag, &digest)))
    {
        let named =
            part.tags.first().and_then(|tag| unvisited.keys().find(|other| is_fallback_tag_of(tag, other)));
        let whole = part.subject.or(named.or(indexes.get(&digest)).copied());
        digest = whole.filter(|whole| unvisited.contains_key(whole)).unwrap_or(digest);
    }
    let belongs =
        digest == first || trashed_whole(view, id, &digest)?.ok().is_none_or(|all| all.contains(&first));
    Ok(if belongs { digest } else { first })
}

/// Returns the manifests in the trash that belong to an image, followed by the image itself. Empty if the image is not
/// in the trash. An attachment that was deleted by itself is left out: it may be a withdrawn signature.
pub fn trashed_whole<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Result<Vec<Digest>, TooManyManifests>, V> {
    let mut referrers: BTreeMap<Digest, Vec<Digest>> = BTreeMap::new();
    // Manifests with fallback tags, by the part of the tag that names the subject.
    let mut attached: BTreeMap<String, Vec<Digest>> = BTreeMap::new();
    let Some(TrashRecord { deleted_ms, .. }) = trashed(view, id, digest)? else { return Ok(Ok(Vec::new())) };
    for (referrer, record) in trash(view, id, None, usize::MAX)?.items {
        if record.is_withdrawn(deleted_ms) {
            continue;
        }
        if let Some(subject) = record.subject {
            referrers.entry(subject).or_default().push(referrer);
        }
        for tag in record.tags.iter().filter(|tag| !is_own_tag(tag, &referrer)) {
            let start = tag.as_str().split('.').next().unwrap_or_default();
            attached.entry(start.to_owned()).or_default().push(referrer);
        }
    }
    let manifests = manifests_of_image(*digest, |one| -> StateResult<_, V> {
        let Some((record, content)) = trashed_manifest(view, id, one)? else { return Ok(None) };
        let manifest = Manifest::parse(Some(&record.media_type), &content);
        let children = manifest.into_iter().flat_map(|manifest| manifest.children).map(|child| child.digest);
        let mut referrers = referrers.remove(one).unwrap_or_default();
        referrers.extend(fallback_tag(one).and_then(|tag| attached.remove(tag.as_str())).unwrap_or_default());
        Ok(Some(ManifestLinks { children: children.collect(), fallback_tags: Vec::new(), referrers }))
    })?;
    Ok(manifests.map(|manifests| manifests.into_iter().map(|manifest| manifest.digest).collect()))
}
