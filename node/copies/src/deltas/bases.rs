//! Finds the layers on this node's disk that probably resemble a given one. They come from the repositories that have
//! that layer, so a limited edge never names a layer that it may not read.

use std::collections::{BTreeMap, BTreeSet};

use blobs::{BlobCopy, BlobStore};
use cluster::{Metadata, StateReader};
use cluster_core::key::RepositoryId;
use cluster_core::record::{BlobRecord, ManifestRecord};
use cluster_core::state::{self, StateResult};
use proto::bundle::SizedDigest;
use proto::deltas::{ImageBlobs, choose_bases};
use proto::digest::Digest;
use proto::manifest::Manifest;
use proto::platform::Platform;

/// Number of repositories that are searched.
const MAX_REPOSITORIES: usize = 4;
/// Number of the newest manifests of a repository that are searched for the base of a delta. A push can have several
/// for each platform.
const MAX_MANIFESTS: usize = 500;
/// Number of blobs of these whose files are looked for.
const MAX_BLOBS: usize = 4096;
/// Number of manifests that are parsed for the order of their layers.
const MAX_IMAGES: usize = 16;

/// The images of one repository.
struct Candidates {
    layer: SizedDigest,
    /// Empty if no manifest names the layer.
    image: ImageBlobs,
    /// The other images with the same platform, the nearest in time first.
    others: Vec<(Digest, ManifestRecord)>,
    copies: BTreeMap<Digest, BlobCopy>,
}

/// Returns bases for `layer`, the most likely first. `repository` is needed only for a layer that is not stored yet. An
/// error gives no bases.
pub(crate) async fn find_bases(
    metadata: &Metadata,
    blobs: &BlobStore,
    layer: Digest,
    repository: Option<RepositoryId>,
) -> Vec<BlobCopy> {
    let repositories = match repository {
        Some(repository) => Some(vec![repository]),
        None => {
            read(metadata, move |reader| state::blob::linking_repositories(reader, &layer, MAX_REPOSITORIES))
                .await
        }
    };
    for repository in repositories.unwrap_or_default() {
        let bases = find_in_repository(metadata, blobs, layer, repository).await.unwrap_or_default();
        if !bases.is_empty() {
            return bases;
        }
    }
    Vec::new()
}

async fn find_in_repository(
    metadata: &Metadata,
    blobs: &BlobStore,
    layer: Digest,
    repository: RepositoryId,
) -> Option<Vec<BlobCopy>> {
    let searched = repository.clone();
    let found = read(metadata, move |reader| candidates(reader, &searched, layer)).await??;
    let Candidates { layer, image, others, copies } = found;
    let files: Vec<_> = copies.values().map(|copy| (copy.digest, copy.generation)).collect();
    let held = blobs.existing_copies(&files).await.ok()?;
    let mut held: BTreeSet<Digest> = held.into_iter().map(|(digest, _)| digest).collect();
    // An image that has only layers of this one has no base.
    image.blobs.iter().for_each(|blob| _ = held.remove(&blob.digest));
    let has_held = |(_, record): &(Digest, ManifestRecord)| blobs_of(record).any(|blob| held.contains(blob));
    let others: Vec<_> = others.into_iter().filter(has_held).take(MAX_IMAGES).collect();
    let parse = move |reader: &StateReader| {
        others.iter().map(|(digest, record)| image_blobs(reader, &repository, digest, record)).collect()
    };
    let others: Vec<ImageBlobs> = read(metadata, parse).await?;
    let bases = choose_bases(layer, &image, &others, |digest| held.contains(digest));
    Some(bases.iter().filter_map(|base| copies.get(&base.digest).copied()).collect())
}

async fn read<T: Send + 'static>(
    metadata: &Metadata,
    read: impl FnOnce(&StateReader) -> StateResult<T, StateReader> + Send + 'static,
) -> Option<T> {
    let reader = metadata.read_local().ok()?;
    tokio::task::spawn_blocking(move || read(&reader).ok()).await.ok()?
}

fn candidates(
    reader: &StateReader,
    repository: &RepositoryId,
    layer: Digest,
) -> StateResult<Option<Candidates>, StateReader> {
    let listed = state::image::newest_images(reader, repository, None, MAX_MANIFESTS)?.items;
    let records: Vec<_> = listed.into_iter().map(|listed| (listed.digest, listed.image.manifest)).collect();
    let own = records.iter().position(|(_, record)| blobs_of(record).any(|blob| *blob == layer));
    let image = match own.map(|index| &records[index]) {
        Some((digest, record)) => image_blobs(reader, repository, digest, record)?,
        None => ImageBlobs::default(),
    };
    let recorded =
        state::blob::blob(reader, &layer)?.map(|record| SizedDigest { digest: layer, size: record.size });
    let Some(layer) = recorded.or(image.blobs.iter().find(|blob| blob.digest == layer).copied()) else {
        return Ok(None);
    };
    let mut others: Vec<_> =
        records.into_iter().enumerate().filter(|(index, _)| Some(*index) != own).collect();
    others.retain(|(_, (_, record))| image.is_for(platform(record)));
    others.sort_by_key(|(index, _)| index.abs_diff(own.unwrap_or(0)));
    let (mut copies, mut seen) = (BTreeMap::new(), BTreeSet::new());
    let blobs = others.iter().flat_map(|(_, (_, record))| blobs_of(record));
    for &digest in blobs.filter(|digest| seen.insert(**digest)).take(MAX_BLOBS) {
        if let Some((_, BlobRecord { size, generation, pieces_root, .. })) =
            state::blob::linked_blob(reader, repository, &digest)?
            && size >= layer.size / 4
        {
            copies.insert(digest, BlobCopy { digest, size, generation, pieces_root });
        }
    }
    Ok(Some(Candidates {
        layer,
        image,
        others: others.into_iter().map(|(_, other)| other).collect(),
        copies,
    }))
}

/// The layers of a cached image arrive after its manifest, which lists them as foreign.
fn blobs_of(record: &ManifestRecord) -> impl Iterator<Item = &Digest> {
    record.blobs.iter().chain(&record.foreign_layers)
}

fn platform(record: &ManifestRecord) -> Option<&Platform> {
    record.origin.as_ref()?.platform.as_ref()
}

fn image_blobs(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<ImageBlobs, StateReader> {
    let content = state::manifest::manifest_content(reader, repository, digest)?.unwrap_or_default();
    let descriptors = Manifest::parse(Some(&record.media_type), &content).map(|manifest| manifest.blobs);
    Ok(ImageBlobs::new(platform(record).cloned(), &descriptors.unwrap_or_default()))
}
