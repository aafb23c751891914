//! `shoal bundle export --deltas`: replaces layers by their deltas from layers of earlier bundles.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};

use proto::bundle::{BundledContent, BundledDelta, DELTA_BUNDLE_TYPE, EarlierBundle, SizedDigest, Statement};
use proto::deltas::{ImageBlobs, MIN_LAYER_SIZE, choose_bases};
use proto::digest::{Algorithm, Digest, Hasher};
use proto::name::RepositoryName;

use crate::client::ClientError;
use crate::error::unless_withheld;
use crate::layer_delta::{client_error, images_of, write_delta};
use crate::output::{bytes, warn};
use crate::progress::TransferProgress;
use crate::registry::Registry;

/// Manifests of each repository.
pub(super) type Manifests = BTreeMap<RepositoryName, Vec<Digest>>;

/// Adds the manifests of a bundle.
pub(super) fn add_manifests(manifests: &mut Manifests, statement: &Statement) {
    for content in &statement.contents {
        content
            .manifest_of
            .iter()
            .for_each(|name| manifests.entry(name.clone()).or_default().push(content.digest));
    }
}

/// The computed deltas, in one temporary file. The statement needs their digests, and comes before them.
pub(super) struct DeltaFiles {
    file: File,
    /// Offset of each delta, by the digest of its layer.
    offsets: HashMap<Digest, u64>,
}

impl DeltaFiles {
    /// Computes the deltas that are worth it, and enters them in the statement. `earlier` are the manifests of earlier
    /// bundles, the oldest first, and `bundle_of` returns the bundle that has a blob.
    pub(super) fn compute(
        registry: &Registry,
        statement: &mut Statement,
        earlier: &Manifests,
        bundle_of: impl Fn(&Digest) -> Option<EarlierBundle>,
    ) -> Result<Self, ClientError> {
        let mut deltas = Self { file: tempfile::tempfile().map_err(client_error)?, offsets: HashMap::new() };
        let (mut own, mut bundles) =
            (Manifests::new(), BTreeSet::from_iter(statement.earlier.iter().copied()));
        add_manifests(&mut own, statement);
        let mut progress = TransferProgress::new(None);
        for (name, manifests) in &own {
            let is_new =
                |content: &&mut BundledContent| is_whole_layer(content) && content.blob_of.contains(name);
            let new: Vec<&mut BundledContent> = statement.contents.iter_mut().filter(is_new).collect();
            let Some(before) = earlier.get(name).filter(|_| !new.is_empty()) else { continue };
            let (images, before) =
                (read_images(registry, name, manifests)?, read_images(registry, name, before)?);
            for content in new {
                let layer = content.file();
                let image =
                    images.iter().find(|image| image.blobs.contains(&layer)).cloned().unwrap_or_default();
                let bases = choose_bases(layer, &image, &before, |base| bundle_of(base).is_some());
                let added = deltas.add(registry, name, (layer, &bases))?;
                content.delta = added.and_then(|(base, file)| {
                    let bundle = bundle_of(&base.digest)?;
                    bundles.insert(bundle);
                    Some(BundledDelta {
                        digest: file.digest,
                        size: file.size,
                        base_digest: base.digest,
                        base_size: base.size,
                        base_of: name.clone(),
                        earlier: bundle.id,
                    })
                });
                progress.add(layer.size);
            }
        }
        let whole = statement.contents.iter().filter(|content| is_whole_layer(content));
        if let whole @ 1.. = whole.map(|content| content.size).fold(0, u64::saturating_add) {
            warn(&format!(
                "{} of layers have no delta: they resemble no layer of the earlier bundles that their repository still has",
                bytes(whole)
            ));
        }
        statement.earlier = bundles.into_iter().collect();
        if !deltas.offsets.is_empty() {
            DELTA_BUNDLE_TYPE.clone_into(&mut statement.media_type);
        }
        Ok(deltas)
    }

    /// Returns the base and the delta, if one is worth it.
    fn add(
        &mut self,
        registry: &Registry,
        name: &RepositoryName,
        (layer, bases): (SizedDigest, &[SizedDigest]),
    ) -> Result<Option<(SizedDigest, SizedDigest)>, ClientError> {
        let start = self.file.seek(SeekFrom::End(0)).map_err(client_error)?;
        let Some(base) = write_delta(registry, name, (layer, bases), &self.file)? else { return Ok(None) };
        let file = self.describe_from(start).map_err(client_error)?;
        if !delta::is_worthwhile(file.size, layer.size) {
            return self.file.set_len(start).map(|()| None).map_err(client_error);
        }
        self.offsets.insert(layer.digest, start);
        Ok(Some((base, file)))
    }

    /// Returns digest and size of the bytes from `start` to the end of the file.
    fn describe_from(&mut self, start: u64) -> io::Result<SizedDigest> {
        let (mut hasher, mut buffer, mut size) = (Hasher::new(Algorithm::Sha256), vec![0; 1 << 16], 0);
        self.file.seek(SeekFrom::Start(start))?;
        while let count @ 1.. = self.file.read(&mut buffer)? {
            hasher.update(&buffer[..count]);
            size += count as u64;
        }
        Ok(SizedDigest { digest: hasher.finish(), size })
    }

    /// Returns a reader that begins with the delta for a layer.
    pub(super) fn read(&self, layer: &Digest) -> io::Result<impl Read + use<'_>> {
        let mut file = &self.file;
        file.seek(SeekFrom::Start(*self.offsets.get(layer).ok_or(io::ErrorKind::NotFound)?))?;
        Ok(file)
    }
}

/// Whether the bundle has all bytes of a blob that is large enough for a delta.
fn is_whole_layer(content: &BundledContent) -> bool {
    content.earlier.is_none()
        && content.delta.is_none()
        && content.manifest_of.is_empty()
        && content.size >= MIN_LAYER_SIZE
}

/// Returns the images that the registry still has, the last of `manifests` first.
fn read_images(
    registry: &Registry,
    name: &RepositoryName,
    manifests: &[Digest],
) -> Result<Vec<ImageBlobs>, ClientError> {
    let (mut images, mut seen) = (Vec::new(), BTreeSet::new());
    for manifest in manifests.iter().rev().filter(|manifest| seen.insert(**manifest)) {
        let found =
            unless_withheld(images_of(registry, name, *manifest), format!("the base {name}@{manifest}"))?;
        images.extend(found.unwrap_or_default());
    }
    Ok(images)
}
