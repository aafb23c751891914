//! Keys of manifests, tags and images. The table in [`crate::key`] shows the values.

use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::name::Tag;

use super::registry::{
    append, parse_repository_and_digest, parse_repository_of, registry_prefix, repository_prefix,
};
use crate::repository_id::RepositoryId;

/// Prefix of every [`tag`] key of a repository.
pub(crate) fn tags(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(b't', id)
}

/// Prefix of every [`tag`] key of a registry.
pub(crate) fn tags_of_registry(registry: &RegistryId) -> Vec<u8> {
    registry_prefix(b't', registry)
}

pub(crate) fn tag(id: &RepositoryId, tag: &Tag) -> Vec<u8> {
    append(tags(id), tag.as_str().as_bytes())
}

pub(crate) fn manifest(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(manifests(id), &digest.to_bytes())
}

pub(crate) fn manifest_content(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(repository_prefix(b'M', id), &digest.to_bytes())
}

/// Prefix of every [`tag_of_manifest`] key of a manifest.
pub(crate) fn tags_of_manifest(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(repository_prefix(b'T', id), &digest.to_bytes())
}

pub(crate) fn tag_of_manifest(id: &RepositoryId, digest: &Digest, tag: &Tag) -> Vec<u8> {
    append(tags_of_manifest(id, digest), tag.as_str().as_bytes())
}

/// Prefix of every [`referrer`] key of a subject.
pub(crate) fn referrers(id: &RepositoryId, subject: &Digest) -> Vec<u8> {
    append(repository_prefix(b'f', id), &subject.to_bytes())
}

pub(crate) fn referrer(id: &RepositoryId, subject: &Digest, digest: &Digest) -> Vec<u8> {
    append(referrers(id, subject), &digest.to_bytes())
}

/// Prefix of every [`manifest`] key.
pub(crate) const MANIFESTS: &[u8] = b"m";

/// Returns the repository and digest in a [`manifest`] key.
pub(crate) fn parse_manifest(key: &[u8]) -> Option<(RepositoryId, Digest)> {
    parse_repository_and_digest(key.strip_prefix(MANIFESTS)?)
}

/// Prefix of every [`manifest`] key of a registry.
pub(crate) fn manifests_of_registry(registry: &RegistryId) -> Vec<u8> {
    registry_prefix(MANIFESTS[0], registry)
}

/// Prefix of every [`manifest`] key of a repository.
pub(crate) fn manifests(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(b'm', id)
}

/// Prefix of every [`image`] key.
pub(crate) const IMAGES: &[u8] = b"i";

/// Returns the repository and digest in an [`image`] key.
pub(crate) fn parse_image(key: &[u8]) -> Option<(RepositoryId, Digest)> {
    parse_repository_and_digest(key.strip_prefix(IMAGES)?)
}

/// Prefix of every [`image`] key of a repository.
pub(crate) fn images(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(b'i', id)
}

pub(crate) fn image(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(images(id), &digest.to_bytes())
}

/// Prefix of every [`replica`] key of an image.
pub(crate) fn replicas(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(repository_prefix(b'o', id), &digest.to_bytes())
}

pub(crate) fn replica(id: &RepositoryId, digest: &Digest, to: &RegistryId) -> Vec<u8> {
    append(replicas(id, digest), to.to_string().as_bytes())
}

/// Prefix of every [`scan`] key.
pub(crate) const SCANS: &[u8] = b"s";

/// Prefix of every [`scan`] key of a repository.
pub(crate) fn scans(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(b's', id)
}

pub(crate) fn scan(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(scans(id), &digest.to_bytes())
}

/// Returns the repository and digest in a [`scan`] key.
pub(crate) fn parse_scan(key: &[u8]) -> Option<(RepositoryId, Digest)> {
    parse_repository_and_digest(key.strip_prefix(SCANS)?)
}

pub(crate) fn image_count(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(b'C', id)
}

/// Prefix of every [`push`] key of a repository. These keys sort its manifests by the time of their push.
pub(crate) fn pushes(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(b'q', id)
}

pub(crate) fn push(id: &RepositoryId, pushed_ms: u64, digest: &Digest) -> Vec<u8> {
    append(append(pushes(id), &pushed_ms.to_be_bytes()), &digest.to_bytes())
}

/// Prefix of every [`index_of_child`] key of a child.
pub(crate) fn indexes_of_child(id: &RepositoryId, child: &Digest) -> Vec<u8> {
    append(repository_prefix(b'I', id), &child.to_bytes())
}

pub(crate) fn index_of_child(id: &RepositoryId, child: &Digest, index: &Digest) -> Vec<u8> {
    append(indexes_of_child(id, child), &index.to_bytes())
}

/// Prefix of every [`trashed`] key.
pub(crate) const TRASH: &[u8] = b"Z";

/// Prefix of every [`trashed`] key of a repository.
pub(crate) fn trash(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(b'Z', id)
}

pub(crate) fn trashed(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(trash(id), &digest.to_bytes())
}

pub(crate) fn trashed_content(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(repository_prefix(b'z', id), &digest.to_bytes())
}

/// Returns the repository and digest in a [`trashed`] key.
pub(crate) fn parse_trashed(key: &[u8]) -> Option<(RepositoryId, Digest)> {
    parse_repository_and_digest(key.strip_prefix(TRASH)?)
}

/// Prefixes of every [`index_of_child`] key and of every [`referrer`] key of a repository.
pub(crate) fn parts(id: &RepositoryId) -> [Vec<u8>; 2] {
    [repository_prefix(b'I', id), repository_prefix(b'f', id)]
}

/// Prefix of every [`trashed_attachment`] key of the subject with this fallback tag.
pub(crate) fn trashed_attachments(id: &RepositoryId, subject: &Tag) -> Vec<u8> {
    append(append(repository_prefix(b'7', id), subject.as_str().as_bytes()), b"\0")
}

pub(crate) fn trashed_attachment(id: &RepositoryId, subject: &Tag, digest: &Digest) -> Vec<u8> {
    append(trashed_attachments(id, subject), &digest.to_bytes())
}

/// Prefix of every [`pin`] key of a repository.
pub(crate) fn pins(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(b'$', id)
}

pub(crate) fn pin(id: &RepositoryId, tag: &Tag) -> Vec<u8> {
    append(pins(id), tag.as_str().as_bytes())
}

/// Prefix of every [`lease`] key.
pub(crate) const LEASES: &[u8] = b"6";

/// Prefix of every [`lease`] key of an image.
pub(crate) fn leases(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(repository_prefix(LEASES[0], id), &digest.to_bytes())
}

pub(crate) fn lease(id: &RepositoryId, digest: &Digest, holder: u64) -> Vec<u8> {
    append(leases(id, digest), &holder.to_be_bytes())
}

/// Prefix of every [`pending_tag`] key.
pub(crate) const PENDING_TAGS: &[u8] = b"8";

/// Prefix of every [`pending_tag`] key of a repository.
pub(crate) fn pending_tags(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(PENDING_TAGS[0], id)
}

pub(crate) fn pending_tag(id: &RepositoryId, tag: &Tag) -> Vec<u8> {
    append(pending_tags(id), tag.as_str().as_bytes())
}

pub(crate) fn parse_pending_tag(key: &[u8]) -> Option<(RepositoryId, Tag)> {
    let tag = std::str::from_utf8(key.rsplit(|byte| *byte == 0).next()?).ok()?;
    Some((parse_repository_of(key)?, tag.parse().ok()?))
}

/// Prefix of every [`pending_tag_of_manifest`] key of a manifest.
pub(crate) fn pending_tags_of_manifest(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(repository_prefix(b'9', id), &digest.to_bytes())
}

pub(crate) fn pending_tag_of_manifest(id: &RepositoryId, digest: &Digest, tag: &Tag) -> Vec<u8> {
    append(pending_tags_of_manifest(id, digest), tag.as_str().as_bytes())
}
