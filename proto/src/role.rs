//! The role of a manifest in its repository: an image, a part of one, or something attached to one.
//!
//! `cluster_core::state::image::relations` derives the role. It is never stored, since each push or deletion can change
//! that of other manifests.

use derive_more::Display;
use schemars::JsonSchema;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

/// Parts of the media types of signatures, attestations and SBOMs.
const ATTACHMENT_TYPES: [&str; 9] =
    ["cosign", "sigstore", "notary", "dsse", "in-toto", "spdx", "cyclonedx", "syft", "openvex"];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Display, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A manifest that users push and pull by name: a container image, an index, a chart or another artifact.
    #[default]
    #[display("image")]
    Image,
    /// An entry of an index without a tag of its own, such as one platform.
    #[display("part")]
    Part,
    /// A signature, an SBOM or another artifact that refers to a manifest of the repository.
    #[display("attachment")]
    Attachment,
    /// A part whose index is gone, an attachment whose subject is gone or not here yet, or a list of signatures that a
    /// longer one has replaced.
    #[display("leftover")]
    Leftover,
}

#[derive(Deserialize)]
struct Document {
    layers: Option<Vec<Entry>>,
    manifests: Option<Vec<Entry>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    media_type: Option<String>,
    artifact_type: Option<IgnoredAny>,
    platform: Option<IgnoredAny>,
}

/// Whether all layers of a manifest are typed as signatures, attestations or SBOMs. For an index: whether its entries
/// are described as a list of referrers describes them. The pusher chooses these types.
pub fn is_typed_as_attachment(manifest: &[u8]) -> bool {
    let Ok(Document { layers, manifests }) = serde_json::from_slice(manifest) else { return false };
    let is_referrer = |entry: &Entry| entry.artifact_type.is_some() && entry.platform.is_none();
    let is_attached = |layer: &Entry| {
        let kind = layer.media_type.as_deref().unwrap_or_default();
        ATTACHMENT_TYPES.iter().any(|part| kind.contains(part))
    };
    match (layers.unwrap_or_default(), manifests.unwrap_or_default()) {
        (layers, _) if !layers.is_empty() => layers.iter().all(is_attached),
        (_, entries) => !entries.is_empty() && entries.iter().all(is_referrer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_manifests_that_have_nothing_else_are_typed_as_attachments() {
        let cases = [
            (r#"{"layers":[{"mediaType":"application/vnd.dsse.envelope.v1+json"}]}"#, true),
            (r#"{"layers":[{"mediaType":"text/spdx"},{"mediaType":"application/vnd.in-toto+json"}]}"#, true),
            (r#"{"layers":[{"mediaType":"text/spdx"},{"mediaType":"application/x-tar"}]}"#, false),
            (r#"{"layers":[{}]}"#, false),
            (r#"{"layers":[]}"#, false),
            (r#"{"manifests":[{"artifactType":"text/spdx"}]}"#, true),
            (r#"{"manifests":[{"artifactType":"application/wasm","platform":{"os":"wasi"}}]}"#, false),
            (r#"{"manifests":null}"#, false),
        ];
        for (manifest, expected) in cases {
            assert_eq!(is_typed_as_attachment(manifest.as_bytes()), expected, "{manifest}");
        }
    }
}
