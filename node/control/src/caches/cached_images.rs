//! Lists the caches of all registries, and the images that each has fetched.

use cluster::StateReader;
use cluster_core::document::Document as _;
use cluster_core::key::RepositoryId;
use cluster_core::plan::eviction::longest_unused_first;
use cluster_core::record::Source;
use cluster_core::state::image::UpstreamImage;
use cluster_core::state::{self, document};
use proto::cache_rule::CacheRule;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::image_manifests::is_own_tag;
use proto::name::Tag;
use proto::role::Role;
use proto::settings::DocumentId;
use proto::upstream::Upstream;
use store::{RegistryResult as Result, Store};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CacheId {
    pub(super) registry: RegistryId,
    pub(super) prefix: DocumentId,
}

/// An image that only a cache has stored. Its platforms and attachments belong to it.
pub(super) struct CachedImage {
    pub(super) repository: RepositoryId,
    pub(super) digest: Digest,
    /// Its tags that follow upstream.
    pub(super) tags: Vec<Tag>,
    pub(super) last_use_ms: u64,
}

/// Returns the caches that `is_wanted` selects, each with the log index of its last change.
pub(super) fn caches(reader: &StateReader, is_wanted: fn(&CacheRule) -> bool) -> Result<Vec<(CacheId, u64)>> {
    let mut found = Vec::new();
    for registry in document::registries(reader)? {
        for (prefix, rule) in document::documents(reader, &registry, CacheRule::KIND, None, usize::MAX)?.items
        {
            if CacheRule::from_text(&rule.text).as_ref().is_some_and(is_wanted) {
                found.push((CacheId { registry: registry.clone(), prefix }, rule.changed_index));
            }
        }
    }
    Ok(found)
}

impl CacheId {
    /// `None`: this cache does not fetch the repository. One with a longer prefix may.
    pub(super) fn upstream_of(&self, store: &Store, repository: &RepositoryId) -> Result<Option<Upstream>> {
        for id in Upstream::ids_for(&repository.name).filter(|_| repository.registry == self.registry) {
            if store.document(&self.registry, CacheRule::KIND, &id)?.is_some() {
                return if id == self.prefix { upstream::upstream_of(store, repository) } else { Ok(None) };
            }
        }
        Ok(None)
    }

    /// Returns the images of this cache, the most recently used first. Blocks.
    pub(super) fn images(&self, store: &Store) -> Result<Vec<CachedImage>> {
        let (reader, mut images) = (store.metadata().read_local()?, Vec::new());
        for UpstreamImage { repository, digest, last_use_ms } in
            longest_unused_first(&reader)?.into_iter().rev()
        {
            let Some(upstream) = self.upstream_of(store, &repository)? else { continue };
            if state::image::role(&reader, &repository, &digest)? != Some(Role::Image) {
                continue;
            }
            let cache = Source::of_upstream(&upstream);
            let tags = state::image::tag_sources(&reader, &repository, &digest)?.into_iter();
            let tags = tags
                .filter(|(tag, source)| cache.owns(source) && is_own_tag(tag, &digest))
                .map(|(tag, _)| tag)
                .collect();
            images.push(CachedImage { repository, digest, tags, last_use_ms });
        }
        Ok(images)
    }
}
