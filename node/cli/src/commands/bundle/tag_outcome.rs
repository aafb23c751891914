//! Moves the tags of an import, unless they were also moved in the target registry.
//!
//! `current` is always the digest to which the tag points in the target registry.

use proto::bundle::BundledImage;
use proto::digest::Digest;
use proto::name::{Reference, RepositoryName, Tag};
use proto::referrer_list::{TagChange, compare};
use proto::route::Route;
use serde::Serialize;
use serde_json::Value;

use crate::client::ClientError;
use crate::registry::{MAX_ATTEMPTS, Registry, StoredManifest, TagResult};

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "outcome", rename_all = "lowercase")]
pub(crate) enum TagOutcome {
    New,
    Moved {
        from: Digest,
    },
    Same,
    /// The tag was also moved in the target registry, so it stays.
    Conflict {
        #[serde(rename = "there")]
        current: Digest,
    },
    Refused {
        reason: String,
    },
}

impl TagOutcome {
    pub(crate) fn is_done(&self) -> bool {
        !matches!(self, Self::Conflict { .. } | Self::Refused { .. })
    }

    pub(crate) fn text(&self) -> String {
        match self {
            Self::New => "new".to_owned(),
            Self::Moved { from } => format!("moved from {from}"),
            Self::Same => "same".to_owned(),
            Self::Conflict { current } => format!("NOT MOVED: here it is {current}"),
            Self::Refused { reason } => format!("NOT MOVED: {reason}"),
        }
    }
}

/// Decides whether to move a tag.
fn decide_tag(image: &BundledImage, current: Option<Digest>, force: bool) -> TagOutcome {
    match current {
        None => TagOutcome::New,
        Some(current) if current == image.digest => TagOutcome::Same,
        Some(current) if force || image.replaces.contains(&current) => TagOutcome::Moved { from: current },
        Some(current) => TagOutcome::Conflict { current },
    }
}

/// Returns the digest of an image, or `None` if it does not exist or may not be pulled: a gate may refuse an image that
/// this import replaces. If pushing is denied as well, the push reports it.
pub(super) fn find_digest(
    registry: &Registry,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Option<Digest>, ClientError> {
    match registry.digest_of(name, reference) {
        Err(ClientError::Refused { .. }) => Ok(None),
        found => found,
    }
}

/// Moves a tag, unless it was also moved in the target registry, or a change after that of `route` has set it there.
pub(crate) fn move_tag(
    registry: &Registry,
    image: &BundledImage,
    tag: &Tag,
    manifest: &StoredManifest,
    force: bool,
    (route, copied): (Option<&Route>, Option<proto::copied::Copied>),
) -> Result<TagOutcome, ClientError> {
    let route = route.filter(|_| !force && registry.knows_routes);
    let mut current = find_digest(registry, &image.repository, &Reference::Tag(tag.clone()))?;
    for _ in 0..MAX_ATTEMPTS {
        let may_be_list = image.is_attached();
        let mut outcome = decide_tag(image, current, force && !may_be_list);
        let mut joined = None;
        if let TagOutcome::Conflict { current } = outcome
            && may_be_list
        {
            (outcome, joined) = join_list(registry, &image.repository, current, manifest)?;
            if force && matches!(outcome, TagOutcome::Conflict { .. }) {
                outcome = TagOutcome::Moved { from: current };
            }
        }
        let mut expected = current;
        match outcome {
            // This condition fails, unless the registry finds that an earlier bundle has set the tag.
            TagOutcome::Conflict { current } if route.is_some() && !may_be_list => {
                (outcome, expected) = (TagOutcome::Moved { from: current }, Some(image.digest));
            }
            TagOutcome::Same | TagOutcome::Conflict { .. } => return Ok(outcome),
            _ => {}
        }
        let manifest = joined.as_ref().unwrap_or(manifest);
        let put = |manifest: &StoredManifest| {
            let digest = Digest::of(image.digest.algorithm(), &manifest.bytes);
            registry.put_tag(&image.repository, (tag, &digest), manifest, expected, (route, copied))
        };
        let mut result = put(manifest)?;
        // Some registries refuse a list with a deleted entry.
        if may_be_list
            && matches!(result, TagResult::Refused(_))
            && let Some(shorter) = without_deleted_entries(registry, &image.repository, manifest)?
        {
            result = put(&shorter)?;
        }
        match result {
            TagResult::Done
                if route.is_some()
                    && current.is_some()
                    && find_digest(registry, &image.repository, &Reference::Tag(tag.clone()))? == current =>
            {
                return Ok(TagOutcome::Refused { reason: "a later bundle has set it".to_owned() });
            }
            TagResult::Done => return Ok(outcome),
            TagResult::Refused(reason) => return Ok(TagOutcome::Refused { reason }),
            // With the expected image, the registry has found that the tag was moved back after this bundle.
            TagResult::Changed(Some(now)) if expected != current || Some(now) == current => {
                return Ok(TagOutcome::Conflict { current: now });
            }
            TagResult::Changed(now) => current = now,
        }
    }
    Ok(TagOutcome::Refused { reason: "other clients keep moving it".to_owned() })
}

/// Decides whether to move a fallback tag whose list of signatures or referrers has changed in the target registry.
/// Also returns the merged list to store, if each side has entries that the other lacks.
fn join_list(
    registry: &Registry,
    name: &RepositoryName,
    current: Digest,
    manifest: &StoredManifest,
) -> Result<(TagOutcome, Option<StoredManifest>), ClientError> {
    let change = match registry.manifest(name, &current) {
        Ok(Some(current)) => compare(&current.bytes, &manifest.bytes),
        // It was deleted meanwhile, or a gate refuses it.
        Ok(None) | Err(ClientError::Refused { .. }) => TagChange::Conflict,
        Err(error) => return Err(error),
    };
    Ok(match change {
        TagChange::Move => (TagOutcome::Moved { from: current }, None),
        TagChange::Keep => (TagOutcome::Same, None),
        TagChange::Join { manifest: bytes, config } => {
            if let Some(config) = config {
                registry.put_blob(name, &config)?;
            }
            let media_type = manifest.media_type.clone();
            (TagOutcome::Moved { from: current }, Some(StoredManifest { media_type, bytes }))
        }
        TagChange::Conflict => (TagOutcome::Conflict { current }, None),
    })
}

/// Removes those entries from an index that the registry does not have. `None`: there are none, or the manifest is no
/// index.
fn without_deleted_entries(
    registry: &Registry,
    name: &RepositoryName,
    manifest: &StoredManifest,
) -> Result<Option<StoredManifest>, ClientError> {
    let mut index: Value = serde_json::from_slice(&manifest.bytes).unwrap_or_default();
    let Some(entries) = index.get_mut("manifests").and_then(Value::as_array_mut) else { return Ok(None) };
    let all = std::mem::take(entries);
    let count = all.len();
    for entry in all {
        let digest = entry["digest"].as_str().and_then(|digest| digest.parse().ok());
        let Some(digest) = digest else { continue };
        match registry.digest_of(name, &Reference::Digest(digest)) {
            Ok(None) => {}
            // A gate can refuse an image that exists.
            Ok(Some(_)) | Err(ClientError::Refused { .. }) => entries.push(entry),
            Err(error) => return Err(error),
        }
    }
    if entries.len() == count {
        return Ok(None);
    }
    let (media_type, bytes) = (manifest.media_type.clone(), index.to_string().into_bytes());
    Ok(Some(StoredManifest { media_type, bytes }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::digest::Algorithm;

    #[test]
    fn a_tag_moves_only_from_where_a_bundle_had_it() {
        let digest = |text: &str| Digest::of(Algorithm::Sha256, text.as_bytes());
        let image = BundledImage {
            repository: "app".parse().unwrap(),
            tag: Some("v1".parse().unwrap()),
            digest: digest("new"),
            replaces: vec![digest("old")],
        };
        assert_eq!(decide_tag(&image, None, false), TagOutcome::New);
        assert_eq!(decide_tag(&image, Some(digest("new")), false), TagOutcome::Same);
        assert_eq!(decide_tag(&image, Some(digest("old")), false), TagOutcome::Moved { from: digest("old") });
        assert_eq!(
            decide_tag(&image, Some(digest("theirs")), false),
            TagOutcome::Conflict { current: digest("theirs") }
        );
        assert_eq!(
            decide_tag(&image, Some(digest("theirs")), true),
            TagOutcome::Moved { from: digest("theirs") }
        );
    }
}
