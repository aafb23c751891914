//! The part of this node's state on which a gate's decision about an image depends.
//!
//! Its fingerprint changes whenever the decision could, so it is part of the cache key. An image can have thousands of
//! referrers and indexes. So the hash of these is kept while the repository has no new event.

use std::collections::BTreeSet;
use std::hash::Hash;
use std::sync::Arc;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::ScanRecord;
use cluster_core::state;
use cluster_core::state::image::{Relations, pulled_images};
use proto::digest::{Algorithm, Digest, Hasher};
use proto::role::Role;
use store::attachments::attached_artifacts;
use store::error::Result;

use super::cosign;
use crate::scan::{vex_documents, vex_tags};

/// Maximum number of images in an index that a gate judges. An index with more does not pass.
const MAX_IMAGES: usize = 100;
/// Maximum number of manifests that an index and its nested indexes name. An index with more does not pass.
const MAX_MANIFESTS: usize = 1000;

/// Maximum number of indexes above an image whose signatures and exceptions apply to it.
const MAX_INDEXES: usize = 100_000;

pub(super) struct Subject {
    pub(super) contents: Contents,
    pub(super) related: Related,
}

/// Content that a client gets with a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Contents {
    /// Digest of the image or index itself.
    digest: Digest,
    /// The image itself, or the images of the index that are in the repository, at most [`MAX_IMAGES`].
    pub(super) images: Vec<Image>,
    /// Whether `images` is complete. False if the index exceeds [`MAX_IMAGES`] or [`MAX_MANIFESTS`].
    pub(super) is_whole: bool,
    /// An index that lists layers directly, as build caches do. Such layers cannot be scanned.
    pub(super) index_of_layers: Option<Digest>,
}

/// Further facts about a manifest in its repository. They change only with an event, or when a VEX document gets a layer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Related {
    /// Whether it describes another manifest, by its subject or its types, and has no tag of its own. An index that lists
    /// it, or once did, changes nothing about this.
    pub(super) is_attached: bool,
    /// Digests for which exceptions and signatures apply: the image's own, and those of the indexes above it.
    pub(super) digests: BTreeSet<Digest>,
    /// Manifests that may contain signatures, for each of `digests` that has any.
    pub(super) signatures: Vec<Vec<Digest>>,
    /// Attached VEX documents, which can change the images' findings, each with the number of its blobs.
    pub(super) vex_documents: Vec<(Digest, usize)>,
    /// Tags by which these documents can name the images.
    vex_tags: Vec<String>,
}

/// Hash of [`Related`], with what shows whether it is still valid.
#[derive(Clone)]
pub(super) struct RelatedHash {
    hash: Digest,
    /// Number of the newest event at the last check.
    event: u64,
    /// VEX documents of a cache that lack layers, each with the number of its blobs.
    incomplete: Arc<[(Digest, usize)]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Image {
    pub(super) digest: Digest,
    pub(super) scan_progress: ScanProgress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ScanProgress {
    /// No scan was requested.
    Never,
    /// The first scan is not finished.
    Pending,
    /// Log time at which the last scan ended.
    EndedAt(u64),
}

impl Subject {
    /// Returns `None` if the manifest does not exist.
    pub(super) fn read(
        reader: &StateReader,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Result<Option<Self>> {
        let Some(contents) = Contents::read(reader, repository, digest)? else { return Ok(None) };
        Ok(Some(Self { related: Related::read(reader, repository, &contents)?, contents }))
    }
}

impl Contents {
    /// Returns `None` if the manifest does not exist.
    pub(super) fn read(
        reader: &StateReader,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Result<Option<Self>> {
        let Some(parts) = pulled_images(reader, repository, digest, MAX_MANIFESTS)? else { return Ok(None) };
        let is_whole = parts.is_complete && parts.images.len() <= MAX_IMAGES;
        let read = |digest: Digest| Image::read(reader, repository, digest);
        let images = parts.images.into_iter().take(MAX_IMAGES).map(read).collect::<Result<_, _>>()?;
        Ok(Some(Self { digest: *digest, images, is_whole, index_of_layers: parts.index_of_layers }))
    }

    pub(super) fn digest(&self) -> &Digest {
        &self.digest
    }

    /// Returns the digest of the index and the reason for its refusal, if it exceeds a limit.
    pub(super) fn exceeded_limit(&self) -> Option<(Digest, String)> {
        let reason = || format!("the index has more than {MAX_IMAGES} images or {MAX_MANIFESTS} manifests");
        (!self.is_whole).then(|| (self.digest, reason()))
    }

    /// Returns a hash of the whole [`Subject`].
    pub(super) fn fingerprint(&self, related: &RelatedHash) -> Digest {
        hash(&(self, related.hash))
    }
}

impl Related {
    fn read(reader: &StateReader, repository: &RepositoryId, contents: &Contents) -> Result<Self> {
        let digests = state::image::manifests_above(reader, repository, contents.digest, MAX_INDEXES)?;
        let (mut signatures, mut documents) = (Vec::new(), Vec::new());
        for digest in &digests {
            signatures
                .extend(Some(own_signatures(reader, repository, digest)?).filter(|own| !own.is_empty()));
        }
        for image in &contents.images {
            documents.extend(vex_documents(reader, repository, &image.digest)?);
        }
        let mut tags = Vec::new();
        for image in contents.images.iter().filter(|_| !documents.is_empty()) {
            tags.extend(vex_tags(reader, repository, &image.digest)?);
        }
        let Relations { role, named_subjects, .. } =
            state::image::relations(reader, repository, &contents.digest)?.unwrap_or_default();
        let is_attached = role != Role::Image
            && (named_subjects > 0
                || state::image::is_typed(reader, repository, &contents.digest)?
                || state::image::is_list(reader, repository, &contents.digest)?);
        Ok(Self { is_attached, digests, signatures, vex_documents: documents, vex_tags: tags })
    }
}

impl RelatedHash {
    /// Reads all related manifests. Blocks.
    pub(super) fn read(reader: &StateReader, repository: &RepositoryId, contents: &Contents) -> Result<Self> {
        let (related, mut incomplete) = (Related::read(reader, repository, contents)?, Vec::new());
        for (digest, blobs) in &related.vex_documents {
            let record = state::manifest::manifest(reader, repository, digest)?;
            let lacks_layers = record.is_some_and(|record| {
                record.foreign_layers.iter().any(|layer| !record.blobs.contains(layer))
            });
            incomplete.extend(lacks_layers.then_some((*digest, *blobs)));
        }
        Ok(Self {
            hash: hash(&related),
            event: state::event::newest_number(reader)?,
            incomplete: incomplete.into(),
        })
    }

    /// Returns the same hash for this later state. `None`: it may have changed.
    pub(super) fn confirmed(self, reader: &StateReader, repository: &RepositoryId) -> Result<Option<Self>> {
        if !state::history::is_unchanged_since(reader, repository, self.event)? {
            return Ok(None);
        }
        for (digest, blobs) in self.incomplete.iter() {
            if state::manifest::manifest(reader, repository, digest)?
                .is_none_or(|record| record.blobs.len() != *blobs)
            {
                return Ok(None);
            }
        }
        Ok(Some(Self { event: state::event::newest_number(reader)?, ..self }))
    }
}

/// Returns the manifests that may contain signatures of this very digest.
pub(super) fn own_signatures(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Vec<Digest>> {
    let tag = cosign::signature_tag(digest).parse().ok();
    let tagged = tag.map(|tag| state::tag::tag(reader, repository, &tag)).transpose()?.flatten();
    let mut own = Vec::from_iter(tagged.map(|tag| tag.digest));
    own.extend(attached_artifacts(reader, repository, digest, cosign::is_signature)?);
    Ok(own)
}

fn hash(value: &impl Hash) -> Digest {
    struct Sha256(Hasher);
    impl std::hash::Hasher for Sha256 {
        fn write(&mut self, bytes: &[u8]) {
            self.0.update(bytes);
        }

        fn finish(&self) -> u64 {
            self.0.clone().finish().hash().first_chunk().copied().map_or(0, u64::from_be_bytes)
        }
    }
    let mut hasher = Sha256(Hasher::new(Algorithm::Sha256));
    value.hash(&mut hasher);
    hasher.0.finish()
}

impl Image {
    fn read(reader: &StateReader, repository: &RepositoryId, digest: Digest) -> Result<Self> {
        let scanned = match state::image::scan(reader, repository, &digest)? {
            None => ScanProgress::Never,
            Some(ScanRecord { ended: None, .. }) => ScanProgress::Pending,
            Some(ScanRecord { ended: Some(ended), .. }) => ScanProgress::EndedAt(ended.at_ms),
        };
        Ok(Self { digest, scan_progress: scanned })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_over_the_limit_is_refused_even_without_images() {
        let digest = Digest::of(Algorithm::Sha256, b"index");
        let subject = Contents { digest, images: Vec::new(), is_whole: false, index_of_layers: None };
        assert_eq!(subject.exceeded_limit().map(|(refused, _)| refused), Some(digest));
        assert_eq!(Contents { is_whole: true, ..subject }.exceeded_limit(), None);
    }
}
