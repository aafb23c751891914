//! Compares and joins the lists that clients store under fallback tags ([`crate::referrer`]): indexes of referrers, and
//! cosign's images, whose layers are signatures or attestations.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::digest::{Algorithm, Digest};
use crate::manifest::{MAX_MANIFEST_BYTES, Manifest, OCI_INDEX};
use crate::name::Tag;
use crate::referrer::fallback_tag;

/// Media types of the layers in cosign's lists. Other attached images, such as SBOMs, have a single document.
const SIGNATURE_TYPES: [&str; 2] =
    ["application/vnd.dev.cosign.simplesigning.v1+json", "application/vnd.dsse.envelope.v1+json"];

/// Media types of configurations that list the layers.
const CONFIG_TYPES: [&str; 2] =
    ["application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json"];

/// Action for a manifest that is copied to an existing fallback tag. No action loses a signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TagChange {
    /// The tag moves to the copied manifest, which has all entries of the old one.
    Move,
    /// The old manifest has all entries of the copied one.
    Keep,
    /// The tag moves to this manifest, which has the entries of both, and the same media type.
    Join {
        manifest: Vec<u8>,
        /// New configuration of the manifest, to be stored first.
        config: Option<Vec<u8>>,
    },
    /// Each manifest has entries that the other one lacks, and they cannot be joined. Or one is not JSON.
    Conflict,
}

/// Header with which an edge's outbox names the [`ListBase`] of a list that it delivers.
pub const LIST_BASE_HEADER: &str = "shoal-list-base";

/// What a fallback tag named when the sender's list was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum ListBase {
    #[display("none")]
    None,
    List(Digest),
}

impl std::str::FromStr for ListBase {
    type Err = <Digest as std::str::FromStr>::Err;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "none" { Ok(Self::None) } else { text.parse().map(Self::List) }
    }
}

/// Whether two lists that both started from `base` may be joined. `None`: that list is gone.
///
/// A join would bring back a signature that one side has withdrawn. An operator can force that for a withdrawal here.
/// Forcing a withdrawal of the sender moves the tag instead.
pub fn may_join(base: Option<&[u8]>, here: &[u8], arriving: &[u8], is_forced: bool) -> bool {
    base.map_or(is_forced, |base| {
        let has_only_grown = |list| compare(base, list) == TagChange::Move;
        has_only_grown(arriving) && (is_forced || has_only_grown(here))
    })
}

/// Compares the manifest under a fallback tag with the one that is copied to it.
pub fn compare(old: &[u8], new: &[u8]) -> TagChange {
    let (Ok(old), Ok(new)) = (serde_json::from_slice::<Value>(old), serde_json::from_slice::<Value>(new))
    else {
        return TagChange::Conflict;
    };
    let (old_entries, new_entries) = (entries(&old), entries(&new));
    if new_entries.is_superset(&old_entries) {
        TagChange::Move
    } else if old_entries.is_superset(&new_entries) {
        TagChange::Keep
    } else {
        join(old, &new, &old_entries).unwrap_or(TagChange::Conflict)
    }
}

/// Returns the fallback tag of a manifest's subject, and an index with only this manifest, to be joined with the index
/// under that tag (OCI distribution-spec, "Pushing Manifests with Subject"). The registry has the manifest under
/// `digest`. `None`: it has no subject.
pub fn referrer_index(digest: &Digest, media_type: &str, content: &[u8]) -> Option<(Tag, Vec<u8>)> {
    let manifest = Manifest::parse(Some(media_type), content).ok()?;
    let tag = fallback_tag(manifest.subject.as_ref()?)?;
    let mut entry = json!({
        "mediaType": manifest.kind.media_type(),
        "digest": digest,
        "size": content.len(),
    });
    if let Some(kind) = &manifest.artifact_type {
        entry["artifactType"] = json!(kind);
    }
    if !manifest.annotations.is_empty() {
        entry["annotations"] = json!(manifest.annotations);
    }
    let index = json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": [entry]});
    Some((tag, index.to_string().into_bytes()))
}

/// Returns whether a manifest under a fallback tag is a list, to which others may add entries.
pub fn is_list(manifest: &[u8]) -> bool {
    serde_json::from_slice::<Value>(manifest).is_ok_and(|manifest| list_field(&manifest).is_some())
}

/// Returns the name of the JSON field with the entries of a list. `None`: the manifest is not a list.
fn list_field(manifest: &Value) -> Option<&'static str> {
    if manifest["manifests"].is_array() {
        return Some("manifests");
    }
    let layers = manifest["layers"].as_array().filter(|layers| !layers.is_empty())?;
    let is_signature =
        |layer: &Value| layer["mediaType"].as_str().is_some_and(|kind| SIGNATURE_TYPES.contains(&kind));
    layers.iter().all(is_signature).then_some("layers")
}

/// Returns a key for each layer and index entry, by which they are compared.
fn entries(manifest: &Value) -> BTreeSet<String> {
    let list = |field: &str| manifest[field].as_array().map(Vec::as_slice).unwrap_or_default();
    let children = list("manifests").iter().map(|child| child["digest"].to_string());
    list("layers").iter().map(layer_key).chain(children).collect()
}

/// Returns the key of a layer. It includes the annotations, because signatures of one image by several signers have the
/// same digest.
fn layer_key(layer: &Value) -> String {
    format!("{} {}", layer["digest"], layer["annotations"])
}

/// Adds the entries to `old` that only `new` has. `None`: the manifests are not lists of the same kind, or the result
/// is too long.
fn join(mut old: Value, new: &Value, old_entries: &BTreeSet<String>) -> Option<TagChange> {
    let field = list_field(&old).filter(|field| list_field(new) == Some(*field))?;
    let types = [&old["mediaType"], &new["mediaType"]];
    if types[0] != types[1] && !types.iter().any(|kind| kind.is_null()) {
        return None;
    }
    let is_known = |entry: &Value| match field {
        "layers" => old_entries.contains(&layer_key(entry)),
        _ => old_entries.contains(&entry["digest"].to_string()),
    };
    let added = new[field].as_array()?.iter().filter(|entry| !is_known(entry)).cloned();
    old.get_mut(field)?.as_array_mut()?.extend(added);
    let config = replace_config(&mut old);
    let manifest = old.to_string().into_bytes();
    (manifest.len() <= MAX_MANIFEST_BYTES).then_some(TagChange::Join { manifest, config })
}

/// Replaces the configuration of a list of signatures by one that lists its present layers, and returns the new one.
/// cosign copies only layers that the configuration lists. `None`: the manifest has no such configuration.
fn replace_config(manifest: &mut Value) -> Option<Vec<u8>> {
    let media_type = manifest["config"]["mediaType"].as_str().filter(|kind| CONFIG_TYPES.contains(kind))?;
    // These layers are not compressed, so their `diff_ids` are their digests.
    let layers: Vec<&Value> = manifest["layers"].as_array()?.iter().map(|layer| &layer["digest"]).collect();
    let rootfs = json!({"type": "layers", "diff_ids": layers});
    let config =
        json!({"architecture": "", "os": "", "config": {}, "rootfs": rootfs}).to_string().into_bytes();
    let digest = Digest::of(Algorithm::Sha256, &config);
    let descriptor = json!({"mediaType": media_type, "digest": digest, "size": config.len()});
    manifest["config"] = descriptor;
    Some(config)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns an image with layers of this type, given as digest and signature.
    fn image(media_type: &str, layers: &[(&str, &str)]) -> Vec<u8> {
        let layer = |(digest, signature): &(&str, &str)| json!({"mediaType": media_type, "digest": digest, "annotations": {"signature": signature}});
        let layers: Vec<Value> = layers.iter().map(layer).collect();
        json!({"config": {"digest": format!("config of {layers:?}")}, "layers": layers})
            .to_string()
            .into_bytes()
    }

    fn index(digests: &[&str]) -> Vec<u8> {
        let entries: Vec<Value> = digests.iter().map(|digest| json!({"digest": digest})).collect();
        json!({"mediaType": "index", "manifests": entries}).to_string().into_bytes()
    }

    #[test]
    fn a_copy_never_removes_signatures() {
        let (dev, qa, prod) = (("a", "dev"), ("b", "qa"), ("a", "prod"));
        for (old, new, expected) in [
            (&[dev][..], &[dev, qa][..], TagChange::Move),
            (&[dev, prod], &[dev], TagChange::Keep),
            (&[dev], &[dev], TagChange::Move),
            (&[prod], &[dev], TagChange::Conflict),
        ] {
            assert_eq!(compare(&image("sbom", old), &image("sbom", new)), expected, "{old:?} to {new:?}");
        }
        assert_eq!(compare(b"<html>", &index(&[])), TagChange::Conflict);
    }

    #[test]
    fn lists_are_joined() {
        let joined = |old: &[u8], new: &[u8]| match compare(old, new) {
            TagChange::Join { manifest, config: None } => {
                serde_json::from_slice::<Value>(&manifest).expect("JSON")
            }
            other => panic!("{other:?}"),
        };
        let index = joined(&index(&["a", "b"]), &index(&["c", "b"]));
        assert_eq!(index["manifests"], json!([{"digest": "a"}, {"digest": "b"}, {"digest": "c"}]));
        for media_type in SIGNATURE_TYPES {
            let (old, new) = (image(media_type, &[("a", "dev")]), image(media_type, &[("a", "prod")]));
            assert!(is_list(&old));
            let signatures = joined(&old, &new);
            assert_eq!(signatures["layers"].as_array().map(Vec::len), Some(2), "{signatures}");
            assert_eq!(signatures["layers"][1]["annotations"]["signature"], "prod");
        }
        assert!(!is_list(&image("sbom", &[("a", "")])) && !is_list(b"{}") && !is_list(b"[]"));
    }

    #[test]
    fn the_configuration_of_a_joined_list_names_all_layers() {
        let list = |digest: &str| {
            let config = json!({"mediaType": CONFIG_TYPES[0], "digest": "old", "size": 1});
            let layers = json!([{"mediaType": SIGNATURE_TYPES[0], "digest": digest}]);
            json!({"config": config, "layers": layers}).to_string().into_bytes()
        };
        let TagChange::Join { manifest, config: Some(config) } = compare(&list("a"), &list("b")) else {
            panic!("not joined");
        };
        let manifest: Value = serde_json::from_slice(&manifest).expect("JSON");
        let digest = Digest::of(Algorithm::Sha256, &config);
        let descriptor = json!({"mediaType": CONFIG_TYPES[0], "digest": digest, "size": config.len()});
        assert_eq!(manifest["config"], descriptor);
        let config: Value = serde_json::from_slice(&config).expect("JSON");
        assert_eq!(config["rootfs"], json!({"type": "layers", "diff_ids": ["a", "b"]}));
    }

    #[test]
    fn a_referrer_is_listed_under_the_tag_of_its_subject() {
        const IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";
        let digest = Digest::of(Algorithm::Sha256, b"{}");
        let descriptor = json!({"mediaType": "application/json", "digest": digest, "size": 2});
        let mut manifest = json!({"schemaVersion": 2, "artifactType": "text/sbom", "annotations": {"a": "b"},
            "config": descriptor, "layers": [descriptor]});
        let own_digest = |manifest: &Value| Digest::of(Algorithm::Sha512, manifest.to_string().as_bytes());
        let listed =
            |manifest: &Value| referrer_index(&own_digest(manifest), IMAGE, manifest.to_string().as_bytes());
        assert_eq!(listed(&manifest), None);
        manifest["subject"] = descriptor;
        let (tag, index) = listed(&manifest).expect("a subject");
        assert_eq!(Some(tag), fallback_tag(&digest));
        let index: Value = serde_json::from_slice(&index).expect("JSON");
        let entry = json!({"mediaType": IMAGE, "artifactType": "text/sbom", "annotations": {"a": "b"},
            "digest": own_digest(&manifest), "size": manifest.to_string().len()});
        assert_eq!(index["manifests"], json!([entry]));
    }
}
