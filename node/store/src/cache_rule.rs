//! Finds the cache that covers a repository. The crate `upstream` fetches for it.

use cluster::StateReader;
use cluster_core::command::Author;
use cluster_core::key::RepositoryId;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use proto::settings::DocumentId;
use proto::upstream::Upstream;

use crate::Store;
use crate::error::Result;

/// Returns the cache that covers a repository, also if it excludes it.
pub fn cache_rule_of(reader: &StateReader, repository: &RepositoryId) -> Result<Option<Upstream>> {
    let Some((prefix, text)) = find_rule(reader, repository)? else { return Ok(None) };
    Ok(Upstream::read(&text, &prefix, &repository.name)?)
}

/// Returns the prefix of the cache that covers a repository.
pub fn cache_prefix_of(reader: &StateReader, repository: &RepositoryId) -> Result<Option<DocumentId>> {
    Ok(find_rule(reader, repository)?.map(|(prefix, _)| prefix))
}

fn find_rule(reader: &StateReader, repository: &RepositoryId) -> Result<Option<(DocumentId, String)>> {
    for id in Upstream::ids_for(&repository.name) {
        let kind = RegistryDocument::PullThroughCacheRule;
        if let Some(rule) = state::document::document(reader, &repository.registry, kind, &id)? {
            return Ok(Some((id, rule.text)));
        }
    }
    Ok(None)
}

/// Whether a cache rule covers the repository.
pub fn is_of_cache(store: &Store, repository: &RepositoryId) -> Result<bool> {
    Ok(cache_rule_of(&store.metadata.read_local()?, repository)?.is_some())
}

/// Whether the patterns of a cache keep it from fetching the repository.
pub fn is_excluded_from_cache(store: &Store, repository: &RepositoryId) -> Result<bool> {
    Ok(cache_rule_of(&store.metadata.read_local()?, repository)?.is_some_and(|upstream| upstream.is_excluded))
}

/// Returns the author of everything that caches do.
pub fn cache_author() -> Author {
    state::image::CACHE_AUTHOR.into()
}
