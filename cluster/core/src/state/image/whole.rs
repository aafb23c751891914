//! Finds the manifests and blobs that belong to an image in its repository.

use std::collections::{BTreeMap, BTreeSet};

use proto::digest::Digest;
use proto::identity::NodeId;
use proto::image_manifests::{
    ImageManifest, MAX_MANIFESTS, ManifestLinks, TooManyManifests, manifests_of_image,
};
use proto::name::Tag;

use super::lookup::{MAX_READS, image};
use super::relations::{attached_tags, has_own_tag, is_list, relations, shares_subject, subjects};
use super::rows::manifests_containing;
use crate::key::{self, RepositoryId};
use crate::record::{ManifestRecord, StorageClass};
use crate::state::manifest::{manifest, manifest_with_late_layers};
use crate::state::page::first_digests;
use crate::state::records::{StateResult, log_time};
use crate::state::{blob, tag};
use crate::view::View;

/// How much belongs to an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// The entries of its indexes, at every level. A client pulls these.
    Parts,
    /// Also everything that is attached to any of these. Archived manifests count as missing.
    Copy,
    /// Like `Copy`, with archived manifests.
    Restore,
    /// Like `Restore`, without what is protected, or has an own tag, another index or another subject.
    Delete,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Whole {
    /// Each manifest comes after those that belong to it, so the image itself is last. Empty if it is missing.
    pub manifests: Vec<ImageManifest>,
    /// Blobs of these manifests that the repository has, sorted.
    pub blobs: Vec<Digest>,
    /// Entries of indexes that the repository has neither as a manifest nor as a layer, sorted. Those of lists are left
    /// out, because a list goes on naming referrers that were deleted.
    pub missing: Vec<Digest>,
}

impl Whole {
    pub fn digests(&self) -> impl DoubleEndedIterator<Item = Digest> {
        self.manifests.iter().map(|manifest| manifest.digest)
    }
}

/// Returns an image with everything that belongs to it. A deletion is never refused as too large: it leaves the rest.
pub fn whole<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    extent: Extent,
) -> StateResult<Result<Whole, TooManyManifests>, V> {
    let manifests = match extent {
        Extent::Delete => Ok(deleted_with(view, id, digest, MAX_MANIFESTS)?),
        _ => manifests_of_image(*digest, |digest| links(view, id, digest, extent))?,
    };
    let manifests = match manifests {
        Ok(manifests) => manifests,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let present: BTreeSet<Digest> = manifests.iter().map(|manifest| manifest.digest).collect();
    let (mut blobs, mut missing) = (BTreeSet::new(), BTreeSet::new());
    for digest in &present {
        let Some(record) = manifest_with_late_layers(view, id, digest)? else { continue };
        let is_absent =
            |entry: &&Digest| !present.contains(entry) && record.blobs.binary_search(entry).is_err();
        let absent: Vec<&Digest> = record.children.iter().filter(is_absent).collect();
        if extent != Extent::Delete && !absent.is_empty() && !lists_referrers(view, id, digest, &record)? {
            missing.extend(absent);
        }
        blobs.extend(record.blobs);
    }
    Ok(Ok(Whole { manifests, blobs: Vec::from_iter(blobs), missing: Vec::from_iter(missing) }))
}

/// Returns the blobs of `manifests` and of their entries, at every level. Reads each manifest once.
pub fn blobs_below<V: View>(
    view: &V,
    id: &RepositoryId,
    mut manifests: Vec<Digest>,
) -> StateResult<BTreeSet<Digest>, V> {
    let (mut seen, mut blobs) = (BTreeSet::new(), BTreeSet::new());
    while let Some(digest) = manifests.pop() {
        if seen.insert(digest)
            && let Some(record) = manifest_with_late_layers(view, id, &digest)?
        {
            blobs.extend(record.blobs);
            manifests.extend(record.children);
        }
    }
    Ok(blobs)
}

/// Whether an index is a list, or was one under a fallback tag until its last entry was deleted.
pub(super) fn lists_referrers<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<bool, V> {
    let has_tags = tag::first_tag_of_manifest(view, id, digest, "")?.is_some();
    Ok(!has_own_tag(view, id, digest)? && (has_tags || shares_subject(view, id, record)?))
}

fn links<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    extent: Extent,
) -> StateResult<Option<ManifestLinks>, V> {
    let found = image(view, id, digest)?;
    let Some(found) =
        found.filter(|found| extent != Extent::Copy || found.state.class == StorageClass::Active)
    else {
        return Ok(None);
    };
    let children = found.manifest.children;
    if extent == Extent::Parts {
        return Ok(Some(ManifestLinks { children, ..ManifestLinks::default() }));
    }
    let referrers = first_digests(view, &key::referrers(id, digest), MAX_MANIFESTS as u32)?.items;
    Ok(Some(ManifestLinks {
        children,
        fallback_tags: attached_tags(view, id, digest, MAX_MANIFESTS)?,
        referrers,
    }))
}

/// Returns an image with the manifests that only it needs. A manifest that waits for another index or subject is
/// skipped; if that one is deleted too, it leads to the manifest again. Returns at most `limit`.
pub(super) fn deleted_with<V: View>(
    view: &V,
    id: &RepositoryId,
    first: &Digest,
    limit: usize,
) -> StateResult<Vec<ImageManifest>, V> {
    let mut order = Vec::from_iter(manifest(view, id, first)?.map(|_| *first));
    let (mut deleted, mut attached) = (BTreeSet::from([*first]), BTreeMap::<Digest, Vec<Tag>>::new());
    let (now_ms, mut next) = (log_time(view)?, 0);
    while let Some(digest) = order.get(next).copied() {
        next += 1;
        let ManifestLinks { children: mut parts, fallback_tags, referrers } =
            links(view, id, &digest, Extent::Delete)?.unwrap_or_default();
        // Lists come before their entries, which they hold in clusters of older levels.
        for (tag, part) in fallback_tags {
            attached.entry(part).or_default().push(tag);
            parts.push(part);
        }
        let mut seen = BTreeSet::new();
        for part in parts.into_iter().chain(referrers).filter(|part| seen.insert(*part)) {
            if order.len() == limit || deleted.contains(&part) {
                continue;
            }
            let (Some(found), Some(related)) = (image(view, id, &part)?, relations(view, id, &part)?) else {
                continue;
            };
            let known_tags = attached.get(&part).map_or(0, Vec::len);
            let is_spared = found.state.protected_until_ms > Some(now_ms)
                || tag::tags_of_manifest_after(view, id, &part, None, known_tags + 1)?.items.len()
                    > known_tags
                || related.indexes.len() == MAX_READS
                || !related.indexes.iter().chain(&related.subjects).all(|other| deleted.contains(other));
            if !is_spared {
                deleted.insert(part);
                order.push(part);
            }
        }
    }
    let found = |digest| ImageManifest { digest, tags: attached.remove(&digest).unwrap_or_default() };
    Ok(order.into_iter().rev().map(found).collect())
}

/// Manifests with layers that a client of an image or index can get.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PulledImages {
    /// The image itself, or the stored images of its indexes at every level. A list has none.
    pub images: BTreeSet<Digest>,
    /// An index that lists layers, as build caches do.
    pub index_of_layers: Option<Digest>,
    /// False if the indexes name more manifests than the limit.
    pub is_complete: bool,
}

/// Like [`Extent::Parts`], for each pull through a gate: reads at most `limit` manifests. `None`: the manifest is missing.
pub fn pulled_images<V: View>(
    view: &V,
    id: &RepositoryId,
    first: &Digest,
    limit: usize,
) -> StateResult<Option<PulledImages>, V> {
    let Some(record) = manifest(view, id, first)? else { return Ok(None) };
    let mut found = PulledImages { is_complete: true, ..PulledImages::default() };
    let (mut known, mut unread) = (BTreeSet::from([*first]), vec![(*first, record)]);
    while let Some((digest, record)) = unread.pop() {
        if !record.is_index() {
            found.images.insert(digest);
        }
        let is_list = digest == *first && record.is_index() && is_list(view, id, first)?;
        for entry in record.children {
            if !known.insert(entry) {
                continue;
            }
            if known.len() > limit && !is_list {
                found.is_complete = false;
                break;
            }
            match manifest(view, id, &entry)? {
                Some(_) if is_list => {}
                Some(record) => unread.push((entry, record)),
                // An image that is not in the repository cannot be pulled, but a layer can.
                None if blob::link(view, id, &entry)?.is_some() => found.index_of_layers = Some(digest),
                None => {}
            }
        }
    }
    Ok(Some(found))
}

/// Returns `part`, a manifest or a layer, with the manifests that contain it, also through indexes. Reads at most `limit`.
pub fn manifests_above<V: View>(
    view: &V,
    id: &RepositoryId,
    part: Digest,
    limit: usize,
) -> StateResult<BTreeSet<Digest>, V> {
    let (mut found, mut unread) = (BTreeSet::from([part]), vec![part]);
    while let Some(digest) = unread.pop().filter(|_| found.len() < limit) {
        let parents = manifests_containing(view, id, &digest, limit - found.len())?;
        unread.extend(parents.into_iter().filter(|parent| found.insert(*parent)));
    }
    Ok(found)
}

/// Returns the manifests to which `part` belongs: itself, its indexes and subjects, and theirs.
pub fn owners<V: View>(view: &V, id: &RepositoryId, part: Digest) -> StateResult<BTreeSet<Digest>, V> {
    let (mut found, mut unread) = (BTreeSet::from([part]), vec![part]);
    while let Some(digest) = unread.pop().filter(|_| found.len() < MAX_MANIFESTS) {
        let Some(record) = manifest(view, id, &digest)? else { continue };
        let mut above = manifests_containing(view, id, &digest, MAX_READS)?;
        above.extend(subjects(view, id, &digest, &record)?.0);
        unread.extend(above.into_iter().filter(|owner| found.insert(*owner)));
    }
    Ok(found)
}

/// Returns whether `node` has a copy of a blob that a client of the image pulls.
pub fn has_blob_on<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    node: NodeId,
) -> StateResult<bool, V> {
    for digest in whole(view, id, digest, Extent::Parts)?.unwrap_or_default().blobs {
        if blob::blob(view, &digest)?.is_some_and(|record| record.copies.is_on(node)) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;

    use super::super::subject_of_tag;
    use super::super::tests::{at, digest, id, manifest, push, remove, view};
    use super::*;
    use crate::command::PutManifest;
    use crate::command::removal::Removal;

    #[test]
    fn attached_manifests_belong_to_an_image_but_not_archived_ones() {
        let mut view = view();
        let sig = format!("sha256-{}.sig", digest("arm").hex());
        let other = format!("sha256-{}", digest("amd").hex());
        for (content, children, subject, tag) in [
            ("arm", &[][..], None, "arm"),
            ("index", &["arm", "amd", "layer"], None, "v1"),
            ("sbom", &[], Some("index"), "sbom"),
            ("old", &[], Some("index"), "old"),
            ("sig", &[], None, sig.as_str()),
            ("other", &[], None, other.as_str()),
        ] {
            let mut manifest = manifest("a", content, children, &[tag]);
            manifest.subject = subject.map(digest);
            push(&mut view, 1, manifest);
        }
        at(&mut view, 2, remove("old", Removal::Archive));
        let found = |content: &str| {
            let manifests =
                whole(&view, &id("a"), &digest(content), Extent::Copy).unwrap().unwrap().manifests;
            manifests.into_iter().map(|manifest| (manifest.digest, manifest.tags)).collect::<Vec<_>>()
        };
        let expected = [
            (digest("sig"), vec![sig.parse::<Tag>().unwrap()]),
            (digest("arm"), vec![]),
            (digest("sbom"), vec![]),
            (digest("index"), vec![]),
        ];
        assert_eq!(found("index"), expected);
        assert_eq!(found("old"), []);
    }

    #[test]
    fn a_fallback_tag_names_a_manifest_with_any_kind_of_digest() {
        use proto::referrer::fallback_tag;
        let mut view = view();
        let [image, other] =
            ["image", "other"].map(|content| Digest::of(Algorithm::Sha512, content.as_bytes()));
        for (digest, content) in [(image, "image"), (other, "other")] {
            let manifest = PutManifest { digest, ..manifest("a", content, &[], &[]) };
            push(&mut view, 1, manifest);
        }
        let subject = |tag: &str| subject_of_tag(&view, &id("a"), &tag.parse().unwrap()).unwrap();
        for digest in [image, other, digest("image")] {
            let tag = fallback_tag(&digest).unwrap();
            assert_eq!([subject(tag.as_str()), subject(&format!("{tag}.sig"))], [Some(digest); 2]);
        }
        let absent = fallback_tag(&Digest::of(Algorithm::Sha512, b"absent")).unwrap();
        assert_eq!([subject(absent.as_str()), subject("v1")], [None; 2]);
    }
}
