//! Describes the content of a bundle: a file with images, for sites without a network connection. The description, the
//! *statement*, is signed.
//!
//! The file is a tar archive in the form of an OCI image layout (image-spec, image-layout.md), with the statement as an
//! additional file. The files are in the order that the statement lists. The blobs and images that a manifest contains
//! come before it, so that a reader can push while it reads. Blobs that an earlier bundle contains can be left out,
//! and be the bases of deltas for other blobs; manifests cannot.
//!
//! Statements are untrusted input: [`Statement::read`] refuses inconsistent ones.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::digest::{Algorithm, Digest};
use crate::image_manifests::is_own_tag;
use crate::manifest::{Kind, MAX_MANIFEST_BYTES};
use crate::name::{RepositoryName, Tag};
use crate::strict_json;
use crate::text::consists_of;

/// Media type of a statement. It keeps a document that was signed with the same key for another purpose from being used
/// as a statement.
pub const BUNDLE_TYPE: &str = "application/vnd.shoal.bundle.v1+json";
/// Media type of a statement with deltas. Releases without deltas refuse it with a clear error.
pub const DELTA_BUNDLE_TYPE: &str = "application/vnd.shoal.bundle.v2+json";
/// Maximum size of a statement, and of the image layout's `index.json`, in bytes.
pub const MAX_STATEMENT_BYTES: usize = 64 << 20;
/// Maximum number of manifests and blobs in a bundle.
pub const MAX_CONTENTS: usize = 200_000;
/// Maximum size of all contents together, bytes: more than any medium holds, and small enough that sums cannot
/// overflow.
const MAX_TOTAL_BYTES: u64 = 1 << 56;
/// Maximum length of a host name with its port, bytes.
const MAX_SOURCE_BYTES: usize = 261;
/// Last time whose year has four digits, milliseconds since 1970.
const MAX_TIME_MS: u64 = 253_402_300_799_999;
/// Maximum nesting of objects and lists.
const MAX_DEPTH: usize = 4;

#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    /// The statement exceeds [`MAX_STATEMENT_BYTES`] or [`MAX_CONTENTS`].
    #[error(
        "a bundle has at most {MAX_CONTENTS} manifests and blobs, and a statement of at most {} MiB",
        MAX_STATEMENT_BYTES >> 20
    )]
    TooLarge,
    #[error("the statement of the bundle is not valid")]
    Json(#[from] serde_json::Error),
    /// The document was written by a newer release, or it is not a statement.
    #[error("the statement of the bundle has a format that this release does not support")]
    UnsupportedFormat,
    #[error("the statement of the bundle is not consistent: {0}")]
    Inconsistent(&'static str),
}

/// Content of a bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Statement {
    /// [`BUNDLE_TYPE`] or [`DELTA_BUNDLE_TYPE`].
    pub media_type: String,
    /// Time of creation, milliseconds since 1970.
    pub created_ms: u64,
    /// Host name of the registry that wrote the bundle, with its port if needed.
    pub source: String,
    /// The image layout's `index.json`, from which other tools read the list of images.
    pub index: SizedDigest,
    /// The requested images, sorted by repository and tag.
    pub images: Vec<BundledImage>,
    /// All manifests and blobs, each once. The blobs and images that a manifest contains come before it.
    pub contents: Vec<BundledContent>,
    /// Earlier bundles that contain the blobs left out of this one.
    pub earlier: Vec<EarlierBundle>,
}

/// Digest and size of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SizedDigest {
    pub digest: Digest,
    /// Size in bytes.
    pub size: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BundledImage {
    pub repository: RepositoryName,
    /// Tag to set when the bundle is imported. `None`: the image has no tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<Tag>,
    /// Digest of the manifest.
    pub digest: Digest,
    /// Digests that the tag named in earlier bundles. An import moves the tag only from one of these.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<Digest>,
}

/// Manifest or blob. The same bytes can be both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BundledContent {
    pub digest: Digest,
    /// Size in bytes.
    pub size: u64,
    /// Manifests only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub media_type: Option<String>,
    /// Repositories that contain it as a manifest.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub manifest_of: BTreeSet<RepositoryName>,
    /// Repositories that contain it as a blob.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub blob_of: BTreeSet<RepositoryName>,
    /// Id of the earlier bundle that contains the bytes. `None`: this bundle contains them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier: Option<Digest>,
    /// Present: this bundle contains a delta in place of the blob.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delta: Option<BundledDelta>,
}

/// A delta in the format of the crate `delta`, from a blob of an earlier bundle. It has no nested objects: older
/// releases would refuse these as too deep before they notice the newer format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BundledDelta {
    /// Digest of the delta itself.
    pub digest: Digest,
    pub size: u64,
    pub base_digest: Digest,
    pub base_size: u64,
    /// Repository that has the base.
    pub base_of: RepositoryName,
    /// Id of the earlier bundle that contains the base.
    pub earlier: Digest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EarlierBundle {
    /// Time of creation, milliseconds since 1970.
    pub created_ms: u64,
    pub id: Digest,
}

/// Returns the id of a bundle: the digest of its statement.
pub fn bundle_id(statement: &[u8]) -> Digest {
    Digest::of(Algorithm::Sha256, statement)
}

impl Statement {
    /// Parses and checks a statement.
    pub fn read(bytes: &[u8]) -> Result<Self, BundleError> {
        if bytes.len() > MAX_STATEMENT_BYTES {
            return Err(BundleError::TooLarge);
        }
        strict_json::check(bytes, MAX_DEPTH)?;
        let kind: MediaTypeOnly = serde_json::from_slice(bytes)?;
        if kind.media_type != BUNDLE_TYPE && kind.media_type != DELTA_BUNDLE_TYPE {
            return Err(BundleError::UnsupportedFormat);
        }
        let statement: Self = serde_json::from_slice(bytes)?;
        statement.check().map(|()| statement)
    }

    /// Returns the statement as JSON, which is then signed. Equal statements give equal bytes.
    ///
    /// # Errors
    /// [`BundleError`] if [`Statement::read`] would refuse the result.
    pub fn write(&self) -> Result<Vec<u8>, BundleError> {
        self.check()?;
        let bytes = serde_json::to_vec(self)?;
        if bytes.len() > MAX_STATEMENT_BYTES { Err(BundleError::TooLarge) } else { Ok(bytes) }
    }

    /// Iterates over the contents whose bytes are in this bundle, in their order.
    pub fn included_contents(&self) -> impl Iterator<Item = &BundledContent> {
        self.contents.iter().filter(|content| content.earlier.is_none())
    }

    fn check(&self) -> Result<(), BundleError> {
        let ensure = |is_met: bool, what| if is_met { Ok(()) } else { Err(BundleError::Inconsistent(what)) };
        if self.contents.len() > MAX_CONTENTS || self.images.len() > MAX_CONTENTS {
            return Err(BundleError::TooLarge);
        }
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
        ensure(consists_of(&self.source, MAX_SOURCE_BYTES, is_allowed), "the source is not a host name")?;
        let mut times = self.earlier.iter().map(|earlier| earlier.created_ms).chain([self.created_ms]);
        ensure(times.all(|time| time <= MAX_TIME_MS), "a time is after the year 9999")?;
        ensure(self.index.size <= MAX_STATEMENT_BYTES as u64, "the list of images is too long")?;

        let earlier: BTreeSet<Digest> = self.earlier.iter().map(|earlier| earlier.id).collect();
        let mut contents: BTreeMap<Digest, &BundledContent> = BTreeMap::new();
        let mut bytes = 0_u64;
        for content in &self.contents {
            let base_size = content.delta.as_ref().map_or(0, |delta| delta.base_size);
            bytes = bytes.saturating_add(content.size).saturating_add(base_size);
            ensure(
                content.delta.is_none() || self.media_type == DELTA_BUNDLE_TYPE,
                "its format has no deltas",
            )?;
            ensure(bytes <= MAX_TOTAL_BYTES, "the contents are too large")?;
            ensure(content.is_consistent(&earlier), "an entry is neither a valid manifest nor a valid blob")?;
            ensure(contents.insert(content.digest, content).is_none(), "a digest is listed twice")?;
        }
        let mut tags = BTreeSet::new();
        for BundledImage { repository, tag, digest, .. } in &self.images {
            let is_listed =
                contents.get(digest).is_some_and(|content| content.manifest_of.contains(repository));
            ensure(is_listed, "the manifest of an image is not listed")?;
            let is_first = tag.as_ref().is_none_or(|tag| tags.insert((repository, tag)));
            ensure(is_first, "a tag is listed twice")?;
        }
        Ok(())
    }
}

impl BundledDelta {
    pub fn base(&self) -> SizedDigest {
        SizedDigest { digest: self.base_digest, size: self.base_size }
    }
}

impl BundledContent {
    /// Returns what the archive contains for this content: its delta, or the content itself.
    pub fn file(&self) -> SizedDigest {
        let (digest, size) =
            self.delta.as_ref().map_or((self.digest, self.size), |delta| (delta.digest, delta.size));
        SizedDigest { digest, size }
    }

    fn is_consistent(&self, earlier: &BTreeSet<Digest>) -> bool {
        let is_manifest = !self.manifest_of.is_empty();
        let kind = self.media_type.as_deref().and_then(Kind::of_media_type);
        let has_type = if is_manifest { kind.is_some() } else { self.media_type.is_none() };
        // Manifests are small, and always in this bundle.
        let is_complete = !is_manifest || (self.size <= MAX_MANIFEST_BYTES as u64 && self.earlier.is_none());
        let is_needed = is_manifest || !self.blob_of.is_empty();
        let has_valid_delta = self.delta.as_ref().is_none_or(|delta| {
            !is_manifest
                && self.earlier.is_none()
                && delta.size < self.size
                && earlier.contains(&delta.earlier)
        });
        has_type
            && is_complete
            && is_needed
            && has_valid_delta
            && self.earlier.is_none_or(|id| earlier.contains(&id))
    }
}

/// The only field that statements of all releases have in common.
#[derive(Deserialize)]
struct MediaTypeOnly {
    media_type: String,
}

impl BundledImage {
    /// Whether its tag attaches it to another manifest.
    pub fn is_attached(&self) -> bool {
        self.tag.as_ref().is_some_and(|tag| !is_own_tag(tag, &self.digest))
    }
}

#[cfg(test)]
#[path = "bundle_test.rs"]
mod tests;
