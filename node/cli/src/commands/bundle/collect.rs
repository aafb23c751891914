//! Collects everything that belongs to an image: its manifests ([`manifests_of_image`]) and their blobs.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::str::FromStr;

use proto::bundle::{BundleError, BundledContent, BundledImage, MAX_CONTENTS};
use proto::digest::{Digest, DigestError};
use proto::image_manifests::{Entries, entries};
use proto::image_manifests::{ImageManifest, ManifestLinks, manifests_of_image};
use proto::manifest::{Descriptor, Kind, Manifest};
use proto::name::{NameError, Reference, RepositoryName, Tag};
use proto::referrer::{fallback_tag, is_fallback_tag_of};

use crate::client::ClientError;
use crate::error::unless_withheld;
use crate::registry::Registry;

/// Image as the user typed it, such as `team/app:v1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImageReference {
    pub(crate) repository: RepositoryName,
    pub(crate) reference: Reference,
}

impl ImageReference {
    pub(crate) fn not_found(&self) -> ClientError {
        ClientError::refused(format!("{self} was not found"))
    }
}

impl fmt::Display for ImageReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if matches!(self.reference, Reference::Tag(_)) { ':' } else { '@' };
        write!(f, "{}{separator}{}", self.repository, self.reference)
    }
}

impl FromStr for ImageReference {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some((host, name)) = text.split_once('/').filter(|(host, _)| host.contains(':')) {
            return Err(format!("write the image as {name}, and give {host} with --url"));
        }
        let name_error = |error: NameError| error.to_string();
        let (repository, reference) = match text.split_once('@') {
            Some((repository, digest)) => (
                repository,
                Reference::Digest(digest.parse().map_err(|error: DigestError| error.to_string())?),
            ),
            None => {
                let (repository, tag) = text.split_once(':').unwrap_or((text, "latest"));
                (repository, Reference::Tag(tag.parse().map_err(name_error)?))
            }
        };
        Ok(Self { repository: repository.parse().map_err(name_error)?, reference })
    }
}

/// Images collected so far, with their manifests and blobs. The order depends only on the content, so that two exports
/// of the same images have the same bytes.
pub(super) struct ImageCollector<'a> {
    registry: &'a Registry,
    pub(super) images: BTreeSet<BundledImage>,
    pub(super) contents: Vec<BundledContent>,
    /// Artifact types of the manifests that refer to another one by their subject.
    pub(super) referrers: BTreeMap<Digest, Option<String>>,
    /// Manifests or blobs that an index or a referrers list names, but that the registry does not have.
    pub(super) absent: BTreeSet<String>,
    /// Manifests that each index names.
    children: HashMap<Digest, Vec<Digest>>,
    content_positions: HashMap<Digest, usize>,
    /// Kinds and sizes of the manifests that were read, by repository.
    manifests: HashMap<(RepositoryName, Digest), (Kind, u64)>,
    tags: HashMap<RepositoryName, BTreeSet<Tag>>,
}

impl<'a> ImageCollector<'a> {
    pub(super) fn new(registry: &'a Registry) -> Self {
        Self {
            registry,
            images: BTreeSet::new(),
            contents: Vec::new(),
            referrers: BTreeMap::new(),
            absent: BTreeSet::new(),
            children: HashMap::new(),
            content_positions: HashMap::new(),
            manifests: HashMap::new(),
            tags: HashMap::new(),
        }
    }

    /// Adds an image with everything that belongs to it. Returns false if the registry does not have it.
    pub(super) fn add_image(&mut self, image: ImageReference) -> Result<bool, ClientError> {
        let ImageReference { repository, reference } = image;
        let Some(image) = self.registry.digest_of(&repository, &reference)? else { return Ok(false) };
        let manifests = manifests_of_image(image, |digest| self.read_manifest(&repository, digest))??;
        for ImageManifest { digest, tags } in manifests {
            if let Some((kind, size)) = self.manifests.get(&(repository.clone(), digest)).copied() {
                let content = self.content_mut(digest, size)?;
                content.manifest_of.insert(repository.clone());
                content.media_type = Some(kind.media_type().to_owned());
            }
            for tag in tags {
                self.add_name(&repository, Some(tag), digest);
            }
        }
        let tag = match reference {
            Reference::Tag(tag) => Some(tag),
            Reference::Digest(_) => None,
        };
        self.add_name(&repository, tag, image);
        Ok(true)
    }

    /// Returns the absent entries that make an image incomplete. Entries of referrer lists are left out, because these
    /// lists still name referrers that were deleted.
    pub(super) fn missing_entries(&self) -> Vec<String> {
        let mut missing = self.absent.clone();
        for list in self.images.iter().filter(|image| image.is_attached()) {
            for referrer in self.children.get(&list.digest).into_iter().flatten() {
                missing.remove(&format!("{}@{referrer}", list.repository));
            }
        }
        missing.into_iter().collect()
    }

    fn add_name(&mut self, repository: &RepositoryName, tag: Option<Tag>, digest: Digest) {
        let (repository, replaces) = (repository.clone(), Vec::new());
        self.images.insert(BundledImage { repository, tag, digest, replaces });
    }

    /// Reads a manifest, adds its blobs, and returns its children, fallback tags and referrers. `None`: the registry
    /// has no such manifest. Then `digest` may name a layer, because the entries of an index may lack their media type.
    fn read_manifest(
        &mut self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<ManifestLinks>, ClientError> {
        if self.manifests.contains_key(&(name.clone(), *digest)) {
            // Everything that belongs to it was added with an earlier image.
            return Ok(Some(ManifestLinks::default()));
        }
        let Some(found) = unless_withheld(self.registry.manifest(name, digest), format!("{name}@{digest}"))?
        else {
            return Ok(None);
        };
        let Some(found) = found else {
            self.add_layer(name, digest)?;
            return Ok(None);
        };
        let manifest = Manifest::parse(Some(&found.media_type), &found.bytes)
            .map_err(|error| ClientError::refused(format!("{name}@{digest} cannot be read: {error}")))?;
        let Entries { manifests: children, blobs } = entries(&manifest);
        for Descriptor { digest, size, foreign, .. } in blobs {
            if manifest.kind.is_index() {
                self.add_layer(name, digest)?;
            // Foreign layers may never have been pushed.
            } else if !foreign || self.registry.blob_size(name, digest)? == Some(*size) {
                self.content_mut(*digest, *size)?.blob_of.insert(name.clone());
            }
        }
        self.manifests.insert((name.clone(), *digest), (manifest.kind, found.bytes.len() as u64));
        if manifest.subject.is_some() {
            self.referrers.insert(*digest, manifest.artifact_type.clone());
        }
        let children: Vec<Digest> = children.iter().map(|child| child.digest).collect();
        self.children.insert(*digest, children.clone());
        Ok(Some(ManifestLinks {
            children,
            fallback_tags: self.fallback_tags(name, digest)?,
            referrers: self.registry.referrers(name, digest)?,
        }))
    }

    /// Adds a layer that an index lists, as the indexes of build caches do.
    fn add_layer(&mut self, name: &RepositoryName, digest: &Digest) -> Result<(), ClientError> {
        match self.registry.blob_size(name, digest)? {
            Some(size) => {
                self.content_mut(*digest, size)?.blob_of.insert(name.clone());
            }
            None => {
                self.absent.insert(format!("{name}@{digest}"));
            }
        }
        Ok(())
    }

    /// Returns the fallback tags of `subject`, with the manifests to which they point.
    fn fallback_tags(
        &mut self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<(Tag, Digest)>, ClientError> {
        if !self.tags.contains_key(name) {
            let tags = self.registry.tags(name)?.unwrap_or_default();
            self.tags.insert(name.clone(), tags.into_iter().collect());
        }
        let (Some(tags), Some(first)) = (self.tags.get(name), fallback_tag(subject)) else {
            return Ok(Vec::new());
        };
        let begins = |tag: &&Tag| tag.as_str().starts_with(first.as_str());
        let mut found = Vec::new();
        for tag in tags.range::<Tag, _>(&first..).take_while(begins) {
            if is_fallback_tag_of(tag, subject) {
                let digest = self.registry.digest_of(name, &Reference::Tag(tag.clone()));
                let digest = unless_withheld(digest, format!("{name}:{tag}"))?.flatten();
                found.extend(digest.filter(|digest| digest != subject).map(|digest| (tag.clone(), digest)));
            }
        }
        Ok(found)
    }

    fn content_mut(&mut self, digest: Digest, size: u64) -> Result<&mut BundledContent, ClientError> {
        let position = *self.content_positions.entry(digest).or_insert(self.contents.len());
        if position == MAX_CONTENTS {
            return Err(BundleError::TooLarge.into());
        }
        if position == self.contents.len() {
            self.contents.push(BundledContent {
                digest,
                size,
                media_type: None,
                manifest_of: BTreeSet::new(),
                blob_of: BTreeSet::new(),
                earlier: None,
                delta: None,
            });
        }
        Ok(&mut self.contents[position])
    }

    pub(super) fn content_of(&self, digest: &Digest) -> Option<&BundledContent> {
        self.content_positions.get(digest).map(|position| &self.contents[*position])
    }

    /// Removes images that were deleted during the export, and the second digest of a tag that moved meanwhile.
    pub(super) fn remove_deleted(&mut self) {
        let mut tags = HashSet::new();
        let images = std::mem::take(&mut self.images).into_iter().filter(|image| {
            let BundledImage { repository, tag, digest, .. } = image;
            self.has_manifest(repository, digest)
                && tag.as_ref().is_none_or(|tag| tags.insert((repository.clone(), tag.clone())))
        });
        self.images = images.collect();
    }

    fn has_manifest(&self, name: &RepositoryName, digest: &Digest) -> bool {
        self.content_of(digest).is_some_and(|content| content.manifest_of.contains(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_named_as_docker_names_them() {
        let digest = format!("sha256:{}", "a".repeat(64));
        for (text, repository, reference) in [
            ("app", "app", "latest"),
            ("team/app:v1", "team/app", "v1"),
            (&format!("team/app@{digest}"), "team/app", &digest),
        ] {
            let wanted: ImageReference = text.parse().unwrap();
            assert_eq!(
                (wanted.repository.as_str(), wanted.reference.to_string().as_str()),
                (repository, reference)
            );
        }
        for text in ["", "App", "app:", "app@v1", "app:v1:v2", "127.0.0.1:5000/app:v1", "app@sha256:a"] {
            assert!(text.parse::<ImageReference>().is_err(), "{text}");
        }
    }
}
