//! Finds everything that belongs to an image: the images that an index contains, and the manifests attached to any of
//! these, such as signatures and SBOMs.

use std::collections::{BTreeMap, BTreeSet};

use crate::digest::Digest;
use crate::manifest::{Descriptor, Kind, Manifest};
use crate::name::Tag;
use crate::referrer::{is_fallback_tag, is_fallback_tag_of, subject_of_fallback_tag};

/// Maximum number of manifests that belong to one image.
pub const MAX_MANIFESTS: usize = 100_000;
/// Request header with which a read asks a cache only for what it has stored. Proxies would act on `only-if-cached`.
pub const STORED_ONLY_HEADER: &str = "shoal-stored-only";
/// Media types of configurations. Other artifacts have a blob of another type in their place.
pub const CONFIGURATION_TYPES: [&str; 2] =
    ["application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json"];
pub const CHART_CONFIGURATION_TYPE: &str = "application/vnd.cncf.helm.config.v1+json";

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "more than {MAX_MANIFESTS} manifests belong to the image: use the images of its index one by one instead"
)]
pub struct TooManyManifests;

/// Manifest that belongs to an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageManifest {
    pub digest: Digest,
    /// Fallback tags by which clients find it, if it is attached to another manifest ([`crate::referrer`]).
    pub tags: Vec<Tag>,
}

/// Links from a manifest to others in its repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManifestLinks {
    /// Entries of an index. They can also be layers, as in build caches.
    pub children: Vec<Digest>,
    /// Fallback tags of the manifest, with the manifests to which they point.
    pub fallback_tags: Vec<(Tag, Digest)>,
    /// Manifests whose subject it is.
    pub referrers: Vec<Digest>,
}

/// Step of the search.
enum Step {
    Visit(Digest),
    /// Adds the manifest, after everything that belongs to it was added.
    Add(Digest),
}

/// Returns the manifests that belong to an image, each once and after those that belong to it. So the image itself is
/// last. `links_of` returns `None` for a manifest that the repository does not have. Without the image, the result is
/// empty.
///
/// Uses no recursion, because whoever pushed an index decides how deeply indexes are nested.
///
/// # Errors
/// The first error of `links_of`.
pub fn manifests_of_image<E>(
    image: Digest,
    mut links_of: impl FnMut(&Digest) -> Result<Option<ManifestLinks>, E>,
) -> Result<Result<Vec<ImageManifest>, TooManyManifests>, E> {
    let (mut steps, mut seen) = (vec![Step::Visit(image)], BTreeSet::new());
    let (mut order, mut tags) = (Vec::new(), BTreeMap::<Digest, Vec<Tag>>::new());
    while let Some(step) = steps.pop() {
        let digest = match step {
            Step::Add(digest) => {
                order.push(digest);
                continue;
            }
            Step::Visit(digest) if !seen.insert(digest) => continue,
            Step::Visit(digest) => digest,
        };
        let Some(ManifestLinks { mut children, fallback_tags, referrers }) = links_of(&digest)? else {
            continue;
        };
        steps.push(Step::Add(digest));
        for (tag, attached) in fallback_tags {
            tags.entry(attached).or_default().push(tag);
            children.push(attached);
        }
        children.extend(referrers);
        steps.extend(children.into_iter().rev().map(Step::Visit));
        if steps.len().max(seen.len()) > MAX_MANIFESTS {
            return Ok(Err(TooManyManifests));
        }
    }
    let found = |digest| ImageManifest { digest, tags: tags.remove(&digest).unwrap_or_default() };
    Ok(Ok(order.into_iter().map(found).collect()))
}

/// Content that a manifest names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entries<'a> {
    /// Entries of an index that are manifests, or have no media type.
    pub manifests: Vec<&'a Descriptor>,
    /// Configuration and layers of an image, or the layers that an index lists, as those of build caches do.
    pub blobs: Vec<&'a Descriptor>,
}

impl Entries<'_> {
    /// Returns the entries without a media type. Those that a registry lacks as manifests may be layers.
    pub fn untyped(&self) -> impl Iterator<Item = &Descriptor> {
        self.manifests.iter().copied().filter(|entry| entry.media_type.is_empty())
    }
}

/// Tells the manifests that a manifest names from its blobs. Some registries fail if they are asked for a layer as a
/// manifest.
pub fn entries(manifest: &Manifest) -> Entries<'_> {
    let is_manifest = |entry: &&Descriptor| {
        let kind = entry.media_type.as_str();
        kind.is_empty() || Kind::of_media_type(kind).is_some() || kind.contains(".manifest.")
    };
    let (manifests, layers): (Vec<_>, Vec<_>) = manifest.children.iter().partition(is_manifest);
    Entries { manifests, blobs: manifest.blobs.iter().chain(layers).collect() }
}

/// Returns all entries of an index, manifests and layers.
pub fn entry_digests(manifest: &Manifest) -> Vec<Digest> {
    manifest.children.iter().map(|entry| entry.digest).collect()
}

/// Whether the types of a manifest are neither those of a container image, nor those of an index of images.
pub fn is_artifact(manifest: &Manifest, content: &[u8]) -> bool {
    manifest.blobs.first().is_some_and(|first| !CONFIGURATION_TYPES.contains(&first.media_type.as_str()))
        || crate::role::is_typed_as_attachment(content)
}

/// Returns the subject of a manifest that is not stored yet, if [`is_artifact`] holds for it.
pub fn subject_of_artifact(manifest: &Manifest, content: &[u8]) -> Option<Digest> {
    manifest.subject.filter(|_| is_artifact(manifest, content))
}

/// Whether the tag names the manifest `tagged` for its own sake. That is any tag but a fallback tag of another digest:
/// some mirroring tools tag each image with its own.
pub fn is_own_tag(tag: &Tag, tagged: &Digest) -> bool {
    !is_fallback_tag(tag) || is_fallback_tag_of(tag, tagged)
}

/// Returns the manifest to which the tag attaches `tagged`. `None` for own tags, and for SHA-512, whose hashes are
/// truncated in the tag.
pub fn subject_of_tag(tag: &Tag, tagged: &Digest) -> Option<Digest> {
    subject_of_fallback_tag(tag).filter(|subject| subject != tagged)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;
    use crate::digest::Algorithm;

    fn digest(content: &str) -> Digest {
        Digest::of(Algorithm::Sha256, content.as_bytes())
    }

    fn digests(contents: &[&str]) -> Vec<Digest> {
        contents.iter().map(|content| digest(content)).collect()
    }

    /// Returns the contents of the found manifests. Each manifest of `repository` has children, referrers and manifests
    /// under its fallback tags.
    fn found(image: &str, repository: &[(&str, [&[&str]; 3])]) -> Vec<String> {
        let mut reads = BTreeSet::new();
        let links_of = |wanted: &Digest| {
            assert!(reads.insert(*wanted), "read twice: {wanted}");
            let known = repository.iter().find(|(content, _)| digest(content) == *wanted);
            Ok::<_, Infallible>(known.map(|(content, [children, referrers, attached])| {
                ManifestLinks {
                    children: digests(children),
                    referrers: digests(referrers),
                    fallback_tags: attached
                        .iter()
                        .map(|name| (format!("{content}.{name}").parse().expect("a tag"), digest(name)))
                        .collect(),
                }
            }))
        };
        let Ok(manifests) = manifests_of_image(digest(image), links_of);
        let name = |manifest: ImageManifest| {
            let (content, _) = repository
                .iter()
                .find(|(content, _)| digest(content) == manifest.digest)
                .expect("a manifest");
            let tags = manifest.tags.iter().map(|tag| format!(" {tag}")).collect::<String>();
            format!("{content}{tags}")
        };
        manifests.expect("few manifests").into_iter().map(name).collect()
    }

    #[test]
    fn an_image_comes_after_its_parts_and_all_that_refers_to_them() {
        let repository: [(&str, [&[&str]; 3]); 8] = [
            ("index", [&["nested", "arm", "layer", "arm"], &["sbom"], &["sig"]]),
            ("nested", [&["amd", "arm"], &[], &[]]),
            ("amd", [&[], &["provenance"], &[]]),
            ("arm", [&[], &[], &[]]),
            ("provenance", [&[], &["countersignature"], &[]]),
            ("countersignature", [&[], &[], &[]]),
            ("sbom", [&[], &[], &[]]),
            ("sig", [&[], &[], &[]]),
        ];
        let order = "countersignature provenance amd arm nested sig index.sig sbom index";
        assert_eq!(found("index", &repository).join(" "), order);
        assert_eq!(found("arm", &repository), ["arm"]);
        assert!(found("layer", &repository).is_empty());
    }

    #[test]
    fn manifests_that_are_attached_to_each_other_by_tags_are_found_once() {
        let repository: [(&str, [&[&str]; 3]); 2] =
            [("a", [&[], &[], &["b", "a"]]), ("b", [&[], &[], &["a"]])];
        assert_eq!(found("a", &repository), ["b a.b", "a a.a b.a"]);
    }

    #[test]
    fn a_limit_is_an_error_and_never_a_shorter_list() {
        let list = |count: usize| {
            let children = || (0..count).map(|number| digest(&number.to_string())).collect();
            let links = |wanted: &Digest| {
                let children = if *wanted == digest("index") { children() } else { Vec::new() };
                Ok::<_, Infallible>(Some(ManifestLinks { children, ..ManifestLinks::default() }))
            };
            let Ok(manifests) = manifests_of_image(digest("index"), links);
            manifests.map(|manifests| manifests.len())
        };
        assert_eq!(list(1200), Ok(1201));
        assert_eq!(list(MAX_MANIFESTS), Err(TooManyManifests));
    }
}
