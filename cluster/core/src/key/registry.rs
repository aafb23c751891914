//! Keys of registries and repositories, with their documents, sizes and links to blobs.

use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::settings::DocumentId;

use crate::record::{RegistryDocument, RepositoryDocument};
use crate::repository_id::RepositoryId;

/// Bytes that are allocated for a key in a registry. Most keys fit, so that they need only one allocation.
const KEY_CAPACITY: usize = 120;

/// Returns the prefix of all keys of one kind in a registry.
pub(super) fn registry_prefix(kind: u8, registry: &RegistryId) -> Vec<u8> {
    let parts =
        [&[kind], registry.account.as_str().as_bytes(), b"\0", registry.region.as_str().as_bytes(), b"\0"];
    parts.into_iter().fold(Vec::with_capacity(KEY_CAPACITY), append)
}

pub(super) fn append(mut key: Vec<u8>, part: &[u8]) -> Vec<u8> {
    key.extend_from_slice(part);
    key
}

/// Prefix of every [`repository`] key of a registry.
pub(crate) fn repositories(registry: &RegistryId) -> Vec<u8> {
    registry_prefix(b'r', registry)
}

pub(crate) fn repository_count(registry: &RegistryId) -> Vec<u8> {
    registry_prefix(b'N', registry)
}

pub(crate) fn repository(id: &RepositoryId) -> Vec<u8> {
    append(repositories(&id.registry), id.name.as_str().as_bytes())
}

/// Returns the prefix of all keys of one kind in a repository.
pub(super) fn repository_prefix(kind: u8, id: &RepositoryId) -> Vec<u8> {
    let mut key = repository(id);
    key[0] = kind;
    key.push(0);
    key
}

/// First byte of every [`repository_document`] key.
pub(crate) const REPOSITORY_DOCUMENTS: u8 = b'd';

pub(crate) fn is_repository_policy(key: &[u8]) -> bool {
    key.first() == Some(&REPOSITORY_DOCUMENTS) && key.last() == Some(&RepositoryDocument::Policy.number())
}

pub(crate) fn repository_document(id: &RepositoryId, kind: RepositoryDocument) -> Vec<u8> {
    let mut key = repository_prefix(REPOSITORY_DOCUMENTS, id);
    key.push(kind.number());
    key
}

/// Prefix of every [`registry_document`] key of a kind.
pub(crate) fn registry_documents(registry: &RegistryId, kind: RegistryDocument) -> Vec<u8> {
    let mut key = registry_prefix(REGISTRY_DOCUMENTS[0], registry);
    key.push(kind.number());
    key
}

/// Prefix of every [`registry_document`] key.
pub(crate) const REGISTRY_DOCUMENTS: &[u8] = b"D";

/// Prefix of the [`repository`] keys of all registries.
pub(crate) const REPOSITORIES: &[u8] = b"r";

/// Returns the registry of a [`registry_document`] key.
pub(crate) fn parse_document_registry(key: &[u8]) -> Option<RegistryId> {
    parse_registry_part(key.strip_prefix(REGISTRY_DOCUMENTS)?)
}

/// Returns the registry with whose [`super::registry_part`] these bytes begin.
pub(crate) fn parse_registry_part(bytes: &[u8]) -> Option<RegistryId> {
    let mut parts = bytes.split(|byte| *byte == 0).map(std::str::from_utf8);
    Some(RegistryId { account: parts.next()?.ok()?.parse().ok()?, region: parts.next()?.ok()?.parse().ok()? })
}

pub(crate) fn registry_document(registry: &RegistryId, kind: RegistryDocument, id: &DocumentId) -> Vec<u8> {
    append(registry_documents(registry, kind), id.as_str().as_bytes())
}

/// Prefix of every [`repository_bytes`] key.
pub(crate) const REPOSITORY_BYTES: &[u8] = b"B";

/// Prefix of every [`repository_bytes`] key of a registry.
pub(crate) fn bytes_of_repositories(registry: &RegistryId) -> Vec<u8> {
    registry_prefix(REPOSITORY_BYTES[0], registry)
}

pub(crate) fn repository_bytes(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(REPOSITORY_BYTES[0], id)
}

/// Returns the repository in a [`repository_bytes`] key.
pub(crate) fn parse_repository_bytes(key: &[u8]) -> Option<RepositoryId> {
    let mut parts = std::str::from_utf8(key.strip_prefix(REPOSITORY_BYTES)?).ok()?.split('\0');
    let registry = RegistryId { account: parts.next()?.parse().ok()?, region: parts.next()?.parse().ok()? };
    let name = parts.next()?.parse().ok()?;
    (parts.next() == Some("") && parts.next().is_none()).then_some(RepositoryId { registry, name })
}

pub(crate) fn registry_bytes(registry: &RegistryId) -> Vec<u8> {
    registry_prefix(b'H', registry)
}

pub(crate) const SIZE_COUNT: &[u8] = b"w";
pub(crate) const SHARED_COUNT: &[u8] = b"cshared";

pub(crate) fn shared_bytes(registry: &RegistryId, prefix: &str) -> Vec<u8> {
    append(registry_prefix(b'%', registry), prefix.as_bytes())
}

/// Prefix of every [`deleted_repository`] key.
pub(crate) const DELETED_REPOSITORIES: &[u8] = b"!";
/// Prefix of the keys of all items of deleted repositories.
pub(crate) const DELETED_ITEMS: &[u8] = b"#";

/// Prefix of every [`deleted_repository`] key with this name.
pub(crate) fn deleted_of_name(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(DELETED_REPOSITORIES[0], id)
}

pub(crate) fn deleted_repository(id: &RepositoryId, created_ms: u64) -> Vec<u8> {
    append(deleted_of_name(id), &created_ms.to_be_bytes())
}

/// Prefix of the keys of one deleted repository's items.
pub(crate) fn deleted_items(id: &RepositoryId, created_ms: u64) -> Vec<u8> {
    append(repository_prefix(DELETED_ITEMS[0], id), &created_ms.to_be_bytes())
}

/// Prefix of every [`usage`] key.
pub(crate) const USAGE: &[u8] = b"Q";

/// Prefix of every [`usage`] key of a day.
pub(crate) fn usage_of_day(day: u32) -> Vec<u8> {
    [USAGE, &day.to_be_bytes()].concat()
}

pub(crate) fn usage(day: u32, id: Option<&RepositoryId>) -> Vec<u8> {
    let name = id.map(ToString::to_string).unwrap_or_default();
    [usage_of_day(day), name.into_bytes()].concat()
}

/// Returns the repository of a key that begins with one.
pub(crate) fn parse_repository_of(key: &[u8]) -> Option<RepositoryId> {
    let mut parts = key.get(1..)?.split(|byte| *byte == 0).map(|part| std::str::from_utf8(part).ok());
    let registry = RegistryId { account: parts.next()??.parse().ok()?, region: parts.next()??.parse().ok()? };
    Some(RepositoryId { registry, name: parts.next()??.parse().ok()? })
}

pub(super) fn parse_repository_and_digest(rest: &[u8]) -> Option<(RepositoryId, Digest)> {
    let mut parts = rest.splitn(4, |byte| *byte == 0);
    let mut text = || parts.next().and_then(|part| std::str::from_utf8(part).ok());
    let registry = RegistryId { account: text()?.parse().ok()?, region: text()?.parse().ok()? };
    let name = text()?.parse().ok()?;
    Some((RepositoryId { registry, name }, Digest::from_bytes(parts.next()?)?))
}

/// Prefix of every [`link`] key.
pub(crate) const LINKS: &[u8] = b"l";

/// Prefix of every [`link`] key of a repository.
pub(crate) fn links(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(b'l', id)
}

pub(crate) fn link(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(links(id), &digest.to_bytes())
}

/// Returns the repository and digest in a [`link`] key.
pub(crate) fn parse_link(key: &[u8]) -> Option<(RepositoryId, Digest)> {
    parse_repository_and_digest(key.strip_prefix(LINKS)?)
}

/// Prefix of every [`linking_repository`] key.
pub(crate) const LINKING_REPOSITORIES: &[u8] = b"L";

/// Prefix of every [`linking_repository`] key of a blob in a registry.
pub(crate) fn linking_repositories(registry: &RegistryId, digest: &Digest) -> Vec<u8> {
    let mut key = registry_prefix(LINKING_REPOSITORIES[0], registry);
    key.extend(digest.to_bytes());
    key
}

pub(crate) fn linking_repository(id: &RepositoryId, digest: &Digest) -> Vec<u8> {
    append(linking_repositories(&id.registry, digest), id.name.as_str().as_bytes())
}
