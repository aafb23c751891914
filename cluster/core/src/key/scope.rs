//! Decides which nodes may have a key: some edges may know only some repositories.

use proto::digest::Digest;
use proto::identity::RegistryId;

use super::registry::registry_prefix;
use crate::record::RegistryDocument;

/// First bytes of the keys that every node has, even an edge that may know only some repositories.
pub(crate) const KINDS_FOR_ALL_NODES: &[u8] = b"ADEGHKNOPRSUXacgknpwxy";

/// First bytes of the keys that belong to one repository, except
/// [`linking_repository`](super::linking_repository), which follows from [`link`](super::link).
pub(crate) const KINDS_OF_REPOSITORY: &[u8] = b"$%2BCIMTZdfilmoqrstz";

/// Nodes that may have a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyScope<'a> {
    AllNodes,
    /// Nodes that may know this repository. The first part is the key's bytes for the registry, with the last zero
    /// byte. The second is the repository's name.
    Repository(&'a [u8], &'a str),
    /// Nodes that may know a repository that links this blob.
    Blob(Digest),
    /// Nodes that may know all repositories. Covers jobs, events, join tokens, the copies on other nodes and every kind
    /// that is not listed. [`linking_repository`](super::linking_repository) is one of these, but edges derive it from
    /// [`link`](super::link).
    UnrestrictedNodes,
}

pub(crate) fn scope(key: &[u8]) -> KeyScope<'_> {
    let Some((kind, rest)) = key.split_first() else { return KeyScope::UnrestrictedNodes };
    let registry_end =
        || rest.iter().enumerate().filter(|(_, byte)| **byte == 0).map(|(at, _)| at + 1).nth(1);
    let of_repository = || {
        let (registry, rest) = rest.split_at(registry_end()?);
        let name = rest.split(|byte| *byte == 0).next()?;
        Some(KeyScope::Repository(registry, std::str::from_utf8(name).ok()?))
    };
    let scope = match kind {
        b'b' => Digest::from_bytes(rest).map(KeyScope::Blob),
        kind if KINDS_OF_REPOSITORY.contains(kind) => of_repository(),
        b'D' => {
            registry_end().filter(|end| is_for_all_nodes(rest.get(*end).copied())).map(|_| KeyScope::AllNodes)
        }
        kind if KINDS_FOR_ALL_NODES.contains(kind) => Some(KeyScope::AllNodes),
        _ => None,
    };
    scope.unwrap_or(KeyScope::UnrestrictedNodes)
}

/// Whether all edges get the registry's documents of this kind. Edges need the documents that decide on requests. They
/// get no documents with secrets, and none that only jobs read. The exceptions have encrypted secrets: the
/// certificate authority, whose replacement an edge must notice, and providers, whose keys it needs without a link.
fn is_for_all_nodes(document: Option<u8>) -> bool {
    use RegistryDocument::{
        Backfill, Backup, Bucket, Credential, DeadLetter, DeletionCount, Export, Exported, Imported,
        RecoveryKey, Scanner, SigningKey, TagWatch, Vulndb, Webhook,
    };
    let hidden = [
        Backfill,
        Backup,
        Bucket,
        Credential,
        DeadLetter,
        Export,
        Exported,
        Imported,
        RecoveryKey,
        Scanner,
        SigningKey,
        Vulndb,
        Webhook,
        TagWatch,
        DeletionCount,
    ];
    document.is_some_and(|kind| hidden.iter().all(|hidden| hidden.number() != kind))
}

/// Returns the registry's part of a key, as in [`KeyScope::Repository`].
pub(crate) fn registry_part(registry: &RegistryId) -> Vec<u8> {
    registry_prefix(0, registry).split_off(1)
}

/// Returns the prefix of all keys of a kind in [`KINDS_OF_REPOSITORY`] whose repository's name begins with `beginning`.
pub(crate) fn repository_name_prefix(kind: u8, registry: &RegistryId, beginning: &str) -> Vec<u8> {
    [&registry_prefix(kind, registry), beginning.as_bytes()].concat()
}
