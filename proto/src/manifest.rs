//! Parses and checks manifests: image and index documents of OCI and Docker.
//!
//! Decides which documents the registry accepts (OCI image-spec manifest.md, image-index.md), and extracts the fields
//! that it needs. Manifests are stored unchanged; nothing here encodes them again. Limits: [`MAX_MANIFEST_BYTES`], and
//! 128 levels of nesting (serde_json).

use std::collections::BTreeMap;

use derive_more::Display;
use serde::Deserialize;

use crate::digest::{Digest, DigestError};
use crate::strict_json;
use crate::text::shorten;

/// Maximum size of a manifest in bytes. A push of a larger one gets 413.
///
/// OCI distribution-spec: registries should accept at least 4 MiB.
pub const MAX_MANIFEST_BYTES: usize = 4 << 20;
/// Maximum length of a media type or artifact type in bytes (RFC 6838 allows 127 on each side of the slash).
pub const MAX_MEDIA_TYPE: usize = 255;

/// Media type of OCI indexes and of responses of the referrers API.
pub const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
const OCI_IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";
const DOCKER_IMAGE: &str = "application/vnd.docker.distribution.manifest.v2+json";
const DOCKER_LIST: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
const OCI_EMPTY: &str = "application/vnd.oci.empty.v1+json";

/// Kind of manifest. Other kinds are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// OCI image manifest, also used for artifacts.
    OciImage,
    OciIndex,
    /// Docker image manifest, version 2 schema 2.
    DockerImage,
    DockerList,
}

impl Kind {
    pub fn media_type(self) -> &'static str {
        match self {
            Self::OciImage => OCI_IMAGE,
            Self::OciIndex => OCI_INDEX,
            Self::DockerImage => DOCKER_IMAGE,
            Self::DockerList => DOCKER_LIST,
        }
    }

    /// Returns whether the document lists other manifests.
    pub fn is_index(self) -> bool {
        matches!(self, Self::OciIndex | Self::DockerList)
    }

    pub fn of_media_type(media_type: &str) -> Option<Self> {
        [Self::OciImage, Self::OciIndex, Self::DockerImage, Self::DockerList]
            .into_iter()
            .find(|kind| kind.media_type().eq_ignore_ascii_case(media_type))
    }
}

/// Reason why a manifest is refused. Every variant is an error of the client.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error(
        "the manifest has at least {size} bytes, and {MAX_MANIFEST_BYTES} are allowed: move large data into a layer"
    )]
    TooLarge {
        /// Number of bytes that are known to be in the manifest. It may not have been read to its end.
        size: u64,
    },
    /// The document is not strict JSON with the expected types. The source is the parser's message.
    #[error("the manifest is not valid")]
    Json(#[from] serde_json::Error),
    #[error("schemaVersion must be 2")]
    SchemaVersion,
    /// Neither the request nor the document names an accepted media type.
    #[error("the media type {0:?} is not that of an image manifest or index")]
    UnsupportedMediaType(String),
    /// The request and the document name different media types.
    #[error("Content-Type and mediaType differ: {content_type:?} and {media_type:?}")]
    MediaTypeMismatch { content_type: String, media_type: String },
    /// The document could be read both as an image and as an index (CVE-2021-41190).
    #[error("the manifest is ambiguous: {0} does not belong in this media type")]
    Ambiguous(&'static str),
    #[error("the manifest lacks {0}")]
    Missing(&'static str),
    #[error("{digest:?} in {place} is not a digest")]
    Digest {
        /// Member of the document that contains the descriptor.
        place: &'static str,
        /// The text, shortened.
        digest: String,
        #[source]
        reason: DigestError,
    },
    #[error("the size {size} in {place} is negative")]
    Size {
        /// Member of the document that contains the descriptor.
        place: &'static str,
        size: i64,
    },
    #[error("{media_type:?} in {place} is not a media type such as application/json")]
    BadType {
        /// Member of the document that contains the type.
        place: &'static str,
        /// The text, shortened.
        media_type: String,
    },
}

/// Descriptor of a blob or manifest, with the fields that the registry uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Descriptor {
    pub media_type: String,
    pub digest: Digest,
    /// Size in bytes.
    pub size: u64,
    /// Whether the content may be stored elsewhere: the descriptor has `urls` or a non-distributable media type.
    pub foreign: bool,
}

/// Parsed manifest, with the fields that the registry uses.
#[derive(Clone, Debug)]
pub struct Manifest {
    pub kind: Kind,
    /// Configuration and layers of an image, in order; can contain duplicates. Empty for an index.
    pub blobs: Vec<Descriptor>,
    /// Entries of an index. They need not exist in the registry.
    pub children: Vec<Descriptor>,
    /// Digest of the manifest to which this one is attached.
    pub subject: Option<Digest>,
    /// Artifact type in referrers listings: `artifactType`, else the media type of an image's configuration.
    pub artifact_type: Option<String>,
    /// All annotations; referrers listings repeat them.
    pub annotations: BTreeMap<String, String>,
    /// Suspicious properties of an accepted manifest, sent to clients in `Warning` headers.
    pub warnings: Vec<ManifestWarning>,
}

/// Property of a manifest that is valid, but probably a mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display)]
pub enum ManifestWarning {
    /// The image has neither layers nor an artifact type.
    #[display("the image has no layers")]
    NoLayers,
    #[display("the index has no entries")]
    EmptyIndex,
    /// The configuration is empty and there is no artifact type, so tools cannot recognize the artifact.
    #[display("the config is empty and artifactType is not set")]
    UntypedArtifact,
    /// Some layers may be stored outside this registry.
    #[display("layers with urls are stored here only if a client pushed them")]
    ForeignLayers,
    #[display("the document has no mediaType")]
    NoMediaType,
    /// Go compares the names of members without their case, so most clients read another image than this registry.
    #[display(
        "a member such as layers or mediaType is spelled in another case, so clients may read another image"
    )]
    OtherSpelling,
}

impl Manifest {
    /// Parses a manifest. Its kind is named by `content_type` (the value of the header; parameters are ignored) or by
    /// the document itself.
    pub fn parse(content_type: Option<&str>, bytes: &[u8]) -> Result<Self, ManifestError> {
        if bytes.len() > MAX_MANIFEST_BYTES {
            return Err(ManifestError::TooLarge { size: bytes.len() as u64 });
        }
        strict_json::check(bytes, usize::MAX)?;
        let document: Document = serde_json::from_slice(bytes)?;
        if document.schema_version != Some(2) {
            return Err(ManifestError::SchemaVersion);
        }
        // Some Go programs write an empty text in place of a missing type.
        let media_type = document.media_type.as_deref().filter(|media_type| !media_type.is_empty());
        let kind = kind_of(content_type, media_type)?;
        document.into_manifest(kind)
    }

    /// Whether clients may find other blobs or types in it than this registry does.
    pub fn is_ambiguous(&self) -> bool {
        self.warnings.contains(&ManifestWarning::OtherSpelling)
    }
}

fn kind_of(content_type: Option<&str>, media_type: Option<&str>) -> Result<Kind, ManifestError> {
    let content_type = content_type
        .map(|value| value.split(';').next().unwrap_or_default().trim())
        .filter(|value| !value.is_empty() && !value.eq_ignore_ascii_case("application/json"));
    let media_type = match (content_type, media_type) {
        (Some(header), Some(document)) if !header.eq_ignore_ascii_case(document) => {
            return Err(ManifestError::MediaTypeMismatch {
                content_type: shorten(header),
                media_type: shorten(document),
            });
        }
        (Some(media_type), _) | (None, Some(media_type)) => media_type,
        (None, None) => return Err(ManifestError::UnsupportedMediaType(String::new())),
    };
    Kind::of_media_type(media_type).ok_or_else(|| ManifestError::UnsupportedMediaType(shorten(media_type)))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    schema_version: Option<i64>,
    media_type: Option<String>,
    artifact_type: Option<String>,
    config: Option<RawDescriptor>,
    layers: Option<Vec<RawDescriptor>>,
    /// `Some(None)`: null, which Go programs write for an empty list.
    #[serde(default, deserialize_with = "null_or_value")]
    manifests: Option<Option<Vec<RawDescriptor>>>,
    fs_layers: Option<serde::de::IgnoredAny>,
    subject: Option<RawDescriptor>,
    annotations: Option<BTreeMap<String, String>>,
    /// Other members. Without this field, serde would also read an array of the members' values.
    #[serde(flatten)]
    others: OtherMembers,
}

type OtherMembers = BTreeMap<String, serde::de::IgnoredAny>;

/// Whether one of the unknown members differs from one of `names` only in its case.
fn has_other_spelling(others: &OtherMembers, names: &[&str]) -> bool {
    others.keys().any(|other| names.iter().any(|name| other.to_uppercase().eq_ignore_ascii_case(name)))
}

fn null_or_value<'de, D, T>(deserializer: D) -> Result<Option<Option<T>>, D::Error>
where
    D: serde::Deserializer<'de>,
    T: Deserialize<'de>,
{
    Option::deserialize(deserializer).map(Some)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawDescriptor {
    media_type: Option<String>,
    digest: String,
    size: i64,
    urls: Option<Vec<String>>,
    /// As in [`Document`].
    #[serde(flatten)]
    others: OtherMembers,
}

impl RawDescriptor {
    fn check(self, place: &'static str) -> Result<Descriptor, ManifestError> {
        let digest = self.digest.parse().map_err(|reason| ManifestError::Digest {
            place,
            digest: shorten(&self.digest),
            reason,
        })?;
        let size = u64::try_from(self.size).map_err(|_| ManifestError::Size { place, size: self.size })?;
        let media_type = self.media_type.unwrap_or_default();
        // Build tools and artifact clients also write no type at all.
        let is_valid = if place == "layers" { is_layer_type } else { is_media_type };
        if !media_type.is_empty() && !is_valid(&media_type) {
            return Err(ManifestError::BadType { place, media_type: shorten(&media_type) });
        }
        let foreign = media_type.contains(".nondistributable.")
            || media_type.contains(".foreign.")
            || self.urls.is_some_and(|urls| !urls.is_empty());
        Ok(Descriptor { media_type, digest, size, foreign })
    }
}

fn check_all(raw: Option<Vec<RawDescriptor>>, place: &'static str) -> Result<Vec<Descriptor>, ManifestError> {
    raw.unwrap_or_default().into_iter().map(|entry| entry.check(place)).collect()
}

impl Document {
    fn into_manifest(self, kind: Kind) -> Result<Manifest, ManifestError> {
        if self.fs_layers.is_some() {
            return Err(ManifestError::Ambiguous("fsLayers"));
        }
        if let Some(kind) =
            self.artifact_type.as_deref().filter(|kind| !kind.is_empty() && !is_media_type(kind))
        {
            return Err(ManifestError::BadType { place: "artifactType", media_type: shorten(kind) });
        }
        let mut warnings = Vec::new();
        if self.media_type.as_deref().is_none_or(str::is_empty) {
            warnings.push(ManifestWarning::NoMediaType);
        }
        let mut artifact_type = self.artifact_type.filter(|kind| !kind.is_empty());
        let (mut blobs, mut children) = (Vec::new(), Vec::new());
        if kind.is_index() {
            if self.config.is_some() || self.layers.is_some() {
                return Err(ManifestError::Ambiguous("config or layers"));
            }
            children = check_all(self.manifests.ok_or(ManifestError::Missing("manifests"))?, "manifests")?;
            if children.is_empty() {
                warnings.push(ManifestWarning::EmptyIndex);
            }
        } else {
            if self.manifests.flatten().is_some() {
                return Err(ManifestError::Ambiguous("manifests"));
            }
            let is_misspelled =
                |raw: &RawDescriptor| has_other_spelling(&raw.others, &["mediaType", "digest", "urls"]);
            if has_other_spelling(&self.others, &["mediaType", "config", "layers", "manifests"])
                || self.config.iter().chain(self.layers.iter().flatten()).any(is_misspelled)
            {
                warnings.push(ManifestWarning::OtherSpelling);
            }
            let config = self.config.ok_or(ManifestError::Missing("config"))?.check("config")?;
            let layers = check_all(self.layers, "layers")?;
            warnings.extend(image_warnings(&config, &layers, artifact_type.is_some()));
            artifact_type =
                artifact_type.or_else(|| Some(config.media_type.clone()).filter(|kind| !kind.is_empty()));
            blobs.push(config);
            blobs.extend(layers);
        }
        let subject = self.subject.map(|subject| subject.check("subject")).transpose()?;
        Ok(Manifest {
            kind,

            blobs,
            children,
            subject: subject.map(|subject| subject.digest),
            artifact_type,
            annotations: self.annotations.unwrap_or_default(),
            warnings,
        })
    }
}

fn image_warnings(config: &Descriptor, layers: &[Descriptor], has_type: bool) -> Vec<ManifestWarning> {
    let warnings = [
        (layers.is_empty() && !has_type, ManifestWarning::NoLayers),
        (config.media_type == OCI_EMPTY && !has_type, ManifestWarning::UntypedArtifact),
        (layers.iter().any(|layer| layer.foreign), ManifestWarning::ForeignLayers),
    ];
    warnings.into_iter().filter_map(|(applies, warning)| applies.then_some(warning)).collect()
}

/// Returns whether the text is `type/subtype`, both of them restricted names as in RFC 6838. Parameters may follow,
/// such as `; charset=utf-8`, in printable ASCII.
fn is_media_type(text: &str) -> bool {
    count_type_names(text) == Some(2)
}

/// Like [`is_media_type`], but one name is enough: ko has written `spdx+json` for SBOMs, and distribution stores that.
fn is_layer_type(text: &str) -> bool {
    matches!(count_type_names(text), Some(1 | 2))
}

/// Returns how many names the slashes of a media type separate. `None`: a name or a parameter is not valid.
fn count_type_names(text: &str) -> Option<usize> {
    let (names, parameters) = text.split_once(';').unwrap_or((text, ""));
    let names = names.trim_end_matches(' ').split('/');
    let is_name = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte))
    };
    let is_valid = text.len() <= MAX_MEDIA_TYPE
        && names.clone().all(is_name)
        && parameters.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
    is_valid.then(|| names.count())
}

#[cfg(test)]
#[path = "manifest_test.rs"]
mod tests;
