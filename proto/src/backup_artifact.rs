//! Form of a backup in another registry: an index under a tag, which lists manifests of two types. The layers of the
//! first type, joined in order, are the backup file (`crate::encrypted_backup` or `crate::backup`). The layers of the
//! second type are the blobs that the backup needs. Every blob is listed as a layer, and every manifest has a tag, so
//! that the registry's garbage collection keeps them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::bundle::SizedDigest;
use crate::digest::{Algorithm, Digest};
use crate::manifest::OCI_INDEX;

/// Artifact type of the manifests whose layers are the backup file.
pub const STATE_TYPE: &str = "application/vnd.shoal.backup.state.v1";
/// Artifact type of the manifests whose layers are blobs.
pub const BLOBS_TYPE: &str = "application/vnd.shoal.backup.blobs.v1";
/// Maximum number of layers in one manifest. Some registries accept no more.
pub const MAX_LAYERS: usize = 4000;
pub const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
/// Content of the configuration that every manifest must have (image-spec, manifest.md).
pub const EMPTY_CONFIG: &[u8] = b"{}";
const EMPTY_TYPE: &str = "application/vnd.oci.empty.v1+json";
const LAYER_TYPE: &str = "application/octet-stream";
/// Annotation with the tag of a manifest. So no two backups share one, and the deletion of an old backup by digest
/// leaves the others whole.
const TAG_ANNOTATION: &str = "vnd.shoal.backup.tag";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    media_type: String,
    digest: Digest,
    size: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    artifact_type: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    schema_version: u32,
    media_type: String,
    artifact_type: String,
    config: Descriptor,
    layers: Vec<Descriptor>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Index {
    schema_version: u32,
    media_type: String,
    manifests: Vec<Descriptor>,
}

fn descriptor(media_type: &str, part: SizedDigest, artifact_type: Option<&str>) -> Descriptor {
    let SizedDigest { digest, size } = part;
    Descriptor {
        media_type: media_type.to_owned(),
        digest,
        size,
        artifact_type: artifact_type.map(str::to_owned),
    }
}

/// Returns digest and size of `content`.
pub fn sized(content: &[u8]) -> SizedDigest {
    SizedDigest { digest: Digest::of(Algorithm::Sha256, content), size: content.len() as u64 }
}

/// Returns the tag of the manifest at `position` in the index of the backup `name`.
pub fn part_tag(name: &str, position: usize) -> String {
    format!("{name}.part-{}", position + 1)
}

/// Returns a manifest with at most [`MAX_LAYERS`] layers.
pub fn manifest(tag: &str, artifact_type: &str, layers: &[SizedDigest]) -> Vec<u8> {
    json(&Manifest {
        schema_version: 2,
        media_type: MANIFEST_TYPE.to_owned(),
        artifact_type: artifact_type.to_owned(),
        config: descriptor(EMPTY_TYPE, sized(EMPTY_CONFIG), None),
        layers: layers.iter().map(|layer| descriptor(LAYER_TYPE, *layer, None)).collect(),
        annotations: BTreeMap::from([(TAG_ANNOTATION.to_owned(), tag.to_owned())]),
    })
}

/// Returns the index of manifests, each with its artifact type.
pub fn index(manifests: &[(&str, SizedDigest)]) -> Vec<u8> {
    let entry = |(kind, part): &(&str, SizedDigest)| descriptor(MANIFEST_TYPE, *part, Some(*kind));
    json(&Index {
        schema_version: 2,
        media_type: OCI_INDEX.to_owned(),
        manifests: manifests.iter().map(entry).collect(),
    })
}

fn json(document: &impl Serialize) -> Vec<u8> {
    // This cannot fail, because all keys are texts. If it did, the registry would refuse the empty document.
    serde_json::to_vec(document).unwrap_or_default()
}

/// Reads an index. Returns its manifests.
///
/// # Errors
/// The document is no index.
pub fn read_index(index: &[u8]) -> Result<Vec<SizedDigest>, serde_json::Error> {
    let index: Index = serde_json::from_slice(index)?;
    Ok(index.manifests.into_iter().map(sized_digest).collect())
}

/// Reads a manifest. Returns its artifact type and its layers.
///
/// # Errors
/// The document is no manifest of an artifact.
pub fn read_manifest(manifest: &[u8]) -> Result<(String, Vec<SizedDigest>), serde_json::Error> {
    let manifest: Manifest = serde_json::from_slice(manifest)?;
    Ok((manifest.artifact_type, manifest.layers.into_iter().map(sized_digest).collect()))
}

fn sized_digest(descriptor: Descriptor) -> SizedDigest {
    SizedDigest { digest: descriptor.digest, size: descriptor.size }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_written_is_read() {
        let layers = [sized(b"a"), sized(b"bc")];
        let written = manifest("a", STATE_TYPE, &layers);
        assert_ne!(written, manifest("b", STATE_TYPE, &layers));
        assert_eq!(read_manifest(&written).expect("a manifest"), (STATE_TYPE.to_owned(), layers.to_vec()));
        let listed = index(&[(STATE_TYPE, sized(&written))]);
        assert_eq!(read_index(&listed).expect("an index"), [sized(&written)]);
        assert!(read_index(&written).is_err() && read_manifest(&listed).is_err());
    }

    #[test]
    fn a_full_manifest_fits_into_every_registry() {
        let layer = SizedDigest { digest: Digest::of(Algorithm::Sha512, b""), size: u64::MAX };
        let size = manifest("a", BLOBS_TYPE, &vec![layer; MAX_LAYERS]).len();
        assert!(size <= crate::manifest::MAX_MANIFEST_BYTES, "{size}");
    }
}
