//! Finds the parts of a recalled digest, and the images that contain any of them. Each search reads all manifests of the
//! cluster once, also those in the trash, and blocks.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use cluster_core::state::recall::{ManifestPlace, NamedContent, visit_manifests};
use proto::digest::Digest;
use proto::image_manifests::entries;
use proto::manifest::Manifest;
use proto::name::Tag;
use proto::recall::MAX_PARTS;
use proto::role::is_typed_as_attachment;
use proto::upstream::index_entries;
use store::StoredManifest;
use store::configuration::configuration_of;

use crate::Result;

/// Maximum number of tags that are shown for an image.
const MAX_TAGS: usize = 100;

/// The inside of a manifest, as far as the cluster has it. Empty for a layer.
#[derive(Default)]
pub(super) struct Contents {
    /// Platforms and configurations. One more than [`MAX_PARTS`] shows that there are too many.
    pub(super) parts: Vec<Digest>,
    pub(super) platforms: usize,
    /// The layers of each container image, the lowest first.
    pub(super) layers: Vec<Vec<Digest>>,
}

impl Contents {
    pub(super) fn read(reader: &StateReader, root: Digest) -> Result<Self> {
        let mut holders = BTreeSet::new();
        visit_manifests(reader, &mut |place, _| {
            holders.extend((place.digest == root).then_some(place.repository))
        })?;
        let (mut found, mut unread) = (Self::default(), VecDeque::from([root]));
        while let Some(digest) = unread.pop_front() {
            let mut copies =
                holders.iter().filter_map(|holder| read_manifest(reader, holder, &digest).transpose());
            let Some((manifest, content)) = copies.next().transpose()? else { continue };
            let children = Vec::from_iter(entries(&manifest).manifests.iter().map(|entry| entry.digest));
            found.platforms +=
                index_entries(&content).iter().filter(|entry| entry.platform.is_some()).count();
            unread.extend(children.into_iter().filter(|child| found.add(*child)));
            if is_container_image(&manifest, &content) {
                found.add(manifest.blobs[0].digest);
                found.layers.push(manifest.blobs[1..].iter().map(|layer| layer.digest).collect());
            }
        }
        Ok(found)
    }

    fn add(&mut self, part: Digest) -> bool {
        let is_added = self.parts.len() <= MAX_PARTS && !self.parts.contains(&part);
        self.parts.extend(is_added.then_some(part));
        is_added
    }
}

/// Only its configuration names its layers. Unrelated artifacts share theirs, often `{}` with the type of an image's.
fn is_container_image(manifest: &Manifest, content: &[u8]) -> bool {
    let [configuration, _, ..] = manifest.blobs.as_slice() else { return false };
    configuration_of(manifest).is_some()
        && configuration.size > "{}\n".len() as u64
        && manifest.artifact_type.as_ref() == Some(&configuration.media_type)
        && !is_typed_as_attachment(content)
}

fn read_manifest(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<(Manifest, Vec<u8>)>> {
    let found = match StoredManifest::read(reader, repository, digest)? {
        Some(stored) => Some((stored.record.media_type, stored.content)),
        None => state::image::trashed_manifest(reader, repository, digest)?
            .map(|(record, content)| (record.media_type, content)),
    };
    Ok(found.and_then(|(media_type, content)| {
        Some((Manifest::parse(Some(&media_type), &content).ok()?, content))
    }))
}

pub(super) struct Affected {
    /// Refused images, without the platforms that a listed index stands for.
    pub(super) images: Vec<ManifestPlace>,
    /// The recalled digests, then those of all refused manifests.
    pub(super) digests: Vec<Digest>,
    pub(super) built_on: Vec<ManifestPlace>,
    /// The highest first.
    pub(super) own_layers: Vec<Digest>,
}

impl Affected {
    /// `layers`: see [`Contents::layers`].
    pub(super) fn find(
        reader: &StateReader,
        digest: Digest,
        parts: &[Digest],
        layers: &[Vec<Digest>],
    ) -> Result<Self> {
        let mut digests = [&[digest], parts].concat();
        let recalled: HashSet<Digest> = digests.iter().copied().collect();
        let mut unshared: HashSet<Digest> = layers.iter().flatten().copied().collect();
        let (mut refused, mut built_on, mut indexes) = (BTreeSet::new(), BTreeSet::new(), Indexes::default());
        visit_manifests(reader, &mut |place, NamedContent { blobs, children }| {
            indexes.add(&place, &children);
            if [&place.digest].into_iter().chain(&blobs).chain(&children).any(|one| recalled.contains(one)) {
                refused.insert(place);
                return;
            }
            let base = layers.iter().find(|base| base.iter().rev().all(|layer| blobs.contains(layer)));
            // An image with just the same layers may be the original, of which only the configuration was changed.
            if base
                .is_none_or(|base| BTreeSet::from_iter(&blobs).len() <= BTreeSet::from_iter(base).len() + 1)
            {
                blobs.iter().for_each(|blob| _ = unshared.remove(blob));
            }
            built_on.extend(base.map(|_| place));
        })?;
        let refused = indexes.with_those_above(refused);
        let mut built_on = indexes.whole_images(reader, &indexes.with_those_above(built_on))?;
        built_on.retain(|image| !refused.contains(image));
        digests.extend(BTreeSet::from_iter(refused.iter().map(|place| place.digest)));
        let own_layers =
            layers.iter().flat_map(|base| base.iter().rev()).filter(|layer| unshared.remove(*layer));
        Ok(Self {
            images: indexes.whole_images(reader, &refused)?,
            digests,
            built_on,
            own_layers: own_layers.copied().collect(),
        })
    }
}

/// All indexes of the cluster.
#[derive(Default)]
struct Indexes {
    places: Vec<ManifestPlace>,
    /// Positions in `places`.
    by_entry: HashMap<Digest, Vec<usize>>,
}

impl Indexes {
    fn add(&mut self, place: &ManifestPlace, entries: &[Digest]) {
        for entry in entries {
            self.by_entry.entry(*entry).or_default().push(self.places.len());
        }
        self.places.extend((!entries.is_empty()).then(|| place.clone()));
    }

    fn above(&self, entry: &Digest) -> impl Iterator<Item = &ManifestPlace> {
        self.by_entry.get(entry).into_iter().flatten().map(|position| &self.places[*position])
    }

    fn with_those_above(&self, mut found: BTreeSet<ManifestPlace>) -> BTreeSet<ManifestPlace> {
        let mut unread = BTreeSet::from_iter(found.iter().map(|place| place.digest));
        while let Some(entry) = unread.pop_first() {
            unread.extend(
                self.above(&entry).filter(|index| found.insert((*index).clone())).map(|index| index.digest),
            );
        }
        found
    }

    /// Leaves out the entries of indexes, unless they have a tag.
    fn whole_images(
        &self,
        reader: &StateReader,
        manifests: &BTreeSet<ManifestPlace>,
    ) -> Result<Vec<ManifestPlace>> {
        let mut images = Vec::new();
        for place in manifests {
            let is_beside = |index: &ManifestPlace| {
                (&index.repository, index.in_trash) == (&place.repository, place.in_trash)
            };
            if !self.above(&place.digest).any(is_beside) || !tags(reader, place)?.is_empty() {
                images.push(place.clone());
            }
        }
        Ok(images)
    }
}

pub(super) fn tags(
    reader: &StateReader,
    ManifestPlace { repository, digest, in_trash }: &ManifestPlace,
) -> Result<Vec<Tag>> {
    if *in_trash {
        let record = state::image::trashed(reader, repository, digest)?.unwrap_or_default();
        return Ok(record.tags.into_iter().take(MAX_TAGS).collect());
    }
    Ok(state::tag::tags_of_manifest_after(reader, repository, digest, None, MAX_TAGS)?.items)
}
