//! Reads what a lifecycle policy needs to know about a repository.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use proto::copied::Copied;
use proto::digest::Digest;
use proto::image_manifests::CONFIGURATION_TYPES;
use proto::lifecycle::StorageClass;
use proto::name::Tag;
use proto::role::Role;

use super::Candidate;
use crate::key::RepositoryId;
use crate::record::ManifestRecord;
use crate::state::image::{self, Image, ListedImage, Relations};
use crate::state::{StateResult, blob, cluster, tag};
use crate::view::View;

/// Media type of the configuration of BuildKit's caches.
const BUILD_CACHE_TYPE: &str = "application/vnd.buildkit.cacheconfig.v0";
/// Images that are read from the state at once.
const PAGE_SIZE: usize = 1000;

/// An image is counted only with those of its kind. So a new kind can only keep more.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    ContainerImage,
    BuildCache,
    /// Contains the artifact type, such as that of Helm's charts.
    Artifact(String),
    /// An image with a tag of its own and a subject, such as one of nydus.
    WithSubject,
    CopyOfPlatform,
    /// Pulls count for these, and must not push out an image that cannot be fetched again.
    Cached(Box<Kind>),
    Recalled,
    Leftover,
}

/// Any manifest of the repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub digest: Digest,
    pub tags: Vec<Tag>,
    pub role: Role,
    pub class: StorageClass,
    pub pushed_ms: u64,
    /// Indexes that contain the manifest, followed by its subjects. Empty for a candidate.
    pub owners: Vec<Digest>,
    /// Time of the last push, pull or loss of a tag.
    pub(super) idle_since_ms: u64,
    /// Whether the manifest is removed with the last of its owners. False if it has a tag of its own.
    pub(super) follows_owners: bool,
    /// Whether the manifest has no date yet, because its index may still come.
    pub(super) may_be_arriving: bool,
}

/// Both lists have the oldest first.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    pub manifests: Vec<Listed>,
    pub candidates: Vec<Candidate>,
}

/// Reads all manifests of a repository. Blocks.
pub fn read<V: View>(
    view: &V,
    id: &RepositoryId,
    now_ms: u64,
    is_recalled: impl Fn(&Digest) -> StateResult<bool, V>,
) -> StateResult<Contents, V> {
    let restored_ms = cluster::cluster(view)?.map_or(0, |cluster| cluster.restored_ms);
    let (mut contents, mut after) = (Contents::default(), None);
    let (mut of_candidates, mut of_platforms) = (Vec::new(), BTreeSet::new());
    loop {
        let page = image::images(view, id, after.as_ref(), PAGE_SIZE)?;
        for ListedImage { digest, image, .. } in page.items {
            let related = image::relations_of(view, id, &digest, &image.manifest)?;
            let tags = tag::tags_of_manifest(view, id, &digest)?;
            let pulled_ms = image::last_pull_ms(view, id, &image)?.unwrap_or(0);
            let is_whole = matches!(related.role, Role::Image | Role::Leftover);
            let is_candidate = is_whole && related.indexes.is_empty();
            let was_named = !tags.is_empty() || image.state.untagged_ms.is_some() || image.state.was_part;
            // Clients push platforms by digest, and have as long for their index as for the manifest of a layer.
            let may_be_arriving =
                !was_named && now_ms < image.manifest.pushed_ms.saturating_add(blob::LEASE_MS);
            if is_candidate {
                let kind = match is_recalled(&digest)? {
                    true => Kind::Recalled,
                    false => kind(view, (id, &digest), &image, &related, &tags)?,
                };
                let candidate = candidate(digest, tags.clone(), kind, &image, pulled_ms);
                let pushes = candidate.pushes.filter(|_| !may_be_arriving);
                contents.candidates.push(Candidate {
                    pushes,
                    pulled_ms: pulled_ms.max(restored_ms).max(image.state.pulls_known_ms.unwrap_or(0)),
                    ..candidate
                });
                of_candidates.push(blobs_hash(&image.manifest));
            } else if !related.indexes.is_empty() {
                of_platforms.extend(blobs_hash(&image.manifest));
            }
            contents.manifests.push(Listed {
                digest,
                role: related.role,
                class: image.state.class,
                pushed_ms: image.manifest.pushed_ms,
                idle_since_ms: image
                    .last_arrival_ms()
                    .max(pulled_ms)
                    .max(image.state.untagged_ms.unwrap_or(0)),
                follows_owners: !is_whole && (tags.is_empty() || !related.subjects.is_empty()),
                may_be_arriving,
                owners: if is_candidate { Vec::new() } else { [related.indexes, related.subjects].concat() },
                tags,
            });
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    // docker pushes a platform in another format when it gives a multi-platform image another tag.
    for (candidate, hash) in contents.candidates.iter_mut().zip(of_candidates) {
        if candidate.kind == Kind::ContainerImage && hash.is_some_and(|hash| of_platforms.contains(&hash)) {
            candidate.kind = Kind::CopyOfPlatform;
        }
    }
    Ok(contents)
}

fn candidate(digest: Digest, tags: Vec<Tag>, mut kind: Kind, image: &Image, pulled_ms: u64) -> Candidate {
    let Image { manifest, state } = image;
    let untagged_ms = state.untagged_ms.filter(|_| tags.is_empty());
    let archived_ms = state.archived_ms.filter(|_| state.class == StorageClass::Archived);
    let mut changed_ms = image.last_arrival_ms().max(untagged_ms.max(archived_ms).unwrap_or(0));
    let mut pushes = image.pushes();
    if state.is_evictable() {
        kind = Kind::Cached(Box::new(kind));
        changed_ms = changed_ms.max(pulled_ms);
        pushes = Copied { last_push_ms: pushes.last_push_ms.max(pulled_ms), ..pushes };
    }
    let (artifact_type, pushes) = (manifest.artifact_type.clone(), pushes.is_dated().then_some(pushes));
    Candidate { digest, tags, kind, artifact_type, class: state.class, pushes, changed_ms, pulled_ms }
}

/// This file is the only place for knowledge about tools.
fn kind<V: View>(
    view: &V,
    (id, digest): (&RepositoryId, &Digest),
    Image { manifest, .. }: &Image,
    related: &Relations,
    tags: &[Tag],
) -> StateResult<Kind, V> {
    // buildah and kaniko push each cached step as an image, with a SHA-256 hash as its tag.
    let is_hash =
        |tag: &Tag| tag.as_str().len() == 64 && tag.as_str().bytes().all(|byte| byte.is_ascii_hexdigit());
    let artifact_type = manifest.artifact_type.as_deref().filter(|kind| !CONFIGURATION_TYPES.contains(kind));
    Ok(match artifact_type {
        _ if related.role == Role::Leftover => Kind::Leftover,
        _ if related.named_subjects > 0 => Kind::WithSubject,
        Some(BUILD_CACHE_TYPE) => Kind::BuildCache,
        // BuildKit's other form of a cache is an index of layers.
        _ if manifest.is_index() && !manifest.blobs.is_empty() => Kind::BuildCache,
        _ if !tags.is_empty() && tags.iter().all(is_hash) => Kind::BuildCache,
        _ if image::is_merged(view, id, digest, manifest)? => Kind::CopyOfPlatform,
        Some(other) => Kind::Artifact(other.to_owned()),
        // Such as an earlier list of signatures, after these were deleted.
        None if tags.is_empty() && is_hollow(view, id, manifest)? => Kind::Leftover,
        None => Kind::ContainerImage,
    })
}

/// Whether it is an index of which no entry is here.
fn is_hollow<V: View>(view: &V, id: &RepositoryId, manifest: &ManifestRecord) -> StateResult<bool, V> {
    for entry in &manifest.children {
        if image::image(view, id, entry)?.is_some() {
            return Ok(false);
        }
    }
    Ok(manifest.is_index())
}

/// `None` for a configuration alone: it may be the empty one, which unrelated artifacts share.
fn blobs_hash(manifest: &ManifestRecord) -> Option<u64> {
    (manifest.blobs.len() > 1).then(|| BuildHasherDefault::<DefaultHasher>::new().hash_one(&manifest.blobs))
}
