//! Shows the tags of a cache that wait, and those that upstream has deleted.

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::plan::cool_down::next_release;
use cluster_core::state;
use proto::admin::caches::{DeletedTag, ShownCache, WaitingTag};
use proto::admin::setting::ShownSetting;
use proto::cool_down::TagWatch;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::name::Reference;
use proto::upstream::Upstream;
use store::recall::current_recalls;
use store::stored_manifest::stored_manifest;
use store::{RegistryResult as Result, Store};
use upstream::ignores_upstream;
use upstream::watch::visit_watches;

use super::cached_images::CacheId;
use crate::names::image_name;

/// Maximum length of each list.
const MAX_SHOWN: usize = 1000;

/// Blocks.
pub(super) fn show(
    store: &Store,
    actor: &Actor,
    cache: &CacheId,
    setting: ShownSetting,
) -> Result<ShownCache> {
    let (reader, mut waiting, mut deleted) = (store.metadata().read_local()?, Vec::new(), Vec::new());
    visit_watches(&reader, &cache.registry, &mut |_, repository, watch| {
        let differs =
            watch.missing_since_ms.is_some() || watch.hold.iter().any(|hold| !hold.waiting.is_empty());
        if differs
            && let Some(upstream) = cache.upstream_of(store, &repository)?
            && actor.may(Ecr::DescribeImages, &repository).unwrap_or(false)
        {
            waiting.extend(waiting_tag(store, &repository, &upstream, &watch)?);
            let since_ms = cached_image(&reader, &repository, &watch.reference)?.and(watch.missing_since_ms);
            deleted.extend(
                since_ms.map(|since_ms| DeletedTag {
                    image: image_name(&repository, &watch.reference),
                    since_ms,
                }),
            );
        }
        Ok(())
    })?;
    waiting.sort_by_key(|tag| tag.release_ms);
    deleted.sort_by_key(|tag| std::cmp::Reverse(tag.since_ms));
    let omitted = (waiting.len().saturating_sub(MAX_SHOWN) + deleted.len().saturating_sub(MAX_SHOWN)) as u64;
    waiting.truncate(MAX_SHOWN);
    deleted.truncate(MAX_SHOWN);
    Ok(ShownCache { setting, waiting, deleted, omitted })
}

/// `None`: no image waits that clients will get.
pub(super) fn waiting_tag(
    store: &Store,
    repository: &RepositoryId,
    upstream: &Upstream,
    watch: &TagWatch,
) -> Result<Option<WaitingTag>> {
    let Some(cool_down) = upstream.cool_down else { return Ok(None) };
    let (mut hold, recalls) =
        (watch.hold_of(cool_down).cloned().unwrap_or_default(), current_recalls(store)?);
    hold.waiting.retain(|sighting| recalls.check_digest(&sighting.digest).is_none());
    let Some((next, release_ms)) = next_release(&hold, cool_down) else { return Ok(None) };
    let is_over = match &watch.reference {
        Reference::Tag(tag) => ignores_upstream(store, repository, upstream, tag)?,
        Reference::Digest(digest) => {
            release_ms <= store.clock().now_ms() || stored_manifest(store, repository, digest)?.is_some()
        }
    };
    let (image, served) = (image_name(repository, &watch.reference), hold.served);
    Ok((!is_over).then_some(WaitingTag {
        image,
        served,
        digest: next.digest,
        first_seen_ms: next.first_ms,
        release_ms,
    }))
}

pub(super) fn cached_image(
    reader: &StateReader,
    repository: &RepositoryId,
    reference: &Reference,
) -> Result<Option<Digest>> {
    Ok(match reference {
        Reference::Tag(tag) => state::tag::tag(reader, repository, tag)?.map(|record| record.digest),
        Reference::Digest(digest) => state::manifest::manifest(reader, repository, digest)?.map(|_| *digest),
    })
}
