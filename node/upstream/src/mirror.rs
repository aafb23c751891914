//! Finds the repository that a client of a mirror means. containerd names the image's registry and its name there.

use cluster_core::key::RepositoryId;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use proto::identity::RegistryId;
use proto::name::RepositoryName;
use proto::upstream::{MirrorNames, Upstream};
use store::Store;
use store::error::Result;
use store::host_names::HostNames;

use crate::upstream_of;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorTarget {
    /// A repository of a cache of the host.
    Cached(RepositoryName),
    /// The name begins with the prefix of the cache. It is that of a repository of the cache, unless upstream lacks
    /// what is asked for there. Then it is a name in the other registry, and the repository is `whole`.
    Ambiguous { name: RepositoryName, whole: RepositoryName },
    /// The host is this cluster.
    Own,
    /// The host has a cache, whose patterns exclude the repository.
    Excluded,
    /// The host has no cache, and is not this cluster.
    UnknownHost,
}

/// Returns where the repository `name` of the registry `host` is in this registry.
pub fn mirror_target(
    store: &Store,
    registry: &RegistryId,
    host: &str,
    name: &RepositoryName,
) -> Result<MirrorTarget> {
    let reader = store.metadata().read_local()?;
    let id = |name: &RepositoryName| RepositoryId { registry: registry.clone(), name: name.clone() };
    let exists = |name| state::repository::repository(&reader, &id(name)).map(|found| found.is_some());
    let kind = RegistryDocument::PullThroughCacheRule;
    let mut candidates = Vec::new();
    for (prefix, rule) in state::document::documents(&reader, registry, kind, None, usize::MAX)?.items {
        candidates.push(Upstream::mirror_names(&rule.text, &prefix, host, name)?);
    }
    let prefixed = candidates.iter().filter_map(|names: &MirrorNames| names.with_prefix.as_ref());
    let mut prefixed: Vec<&RepositoryName> = prefixed.collect();
    if candidates.iter().any(|names| names.has_prefix) {
        // A name in the other registry can begin like the prefix by chance.
        let is_cached = |name| upstream_of(store, &id(name)).map(|upstream| upstream.is_some());
        match prefixed.first().copied() {
            Some(whole) if !exists(name)? && exists(whole)? => {}
            Some(whole) if is_cached(name)? && is_cached(whole)? => {
                return Ok(MirrorTarget::Ambiguous { name: name.clone(), whole: whole.clone() });
            }
            _ => prefixed = vec![name],
        }
    }
    for name in &prefixed {
        if upstream_of(store, &id(name))?.is_some() {
            return Ok(MirrorTarget::Cached((*name).clone()));
        }
    }
    Ok(match prefixed.is_empty() {
        false => MirrorTarget::Excluded,
        true if HostNames::read(&reader)?.with(store.host_names()).may_include(host) => MirrorTarget::Own,
        true => MirrorTarget::UnknownHost,
    })
}
