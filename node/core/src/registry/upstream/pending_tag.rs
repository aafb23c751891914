//! Stores the tag of a cached image last, as a push does: after its manifest and its layers.
//!
//! Until then the tag is *pending*. Only the node that fetches knows it, in memory, and answers pulls with it. So
//! whatever reads stored tags finds an image that can be pulled without upstream: a pull in an outage, an edge, a
//! replication. If a pending tag is lost, the next pull asks upstream again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::StateReader;
use cluster_core::command::Condition;
use cluster_core::key::RepositoryId;
use cluster_core::record::Source;
use cluster_core::state;
use cluster_core::state::image::manifests_above;
use macros::boxed;
use proto::digest::Digest;
use proto::name::{Reference, Tag};
use proto::upstream::{IndexEntry, Upstream, index_entries};

use super::manifest::{Downloaded, lacks_layers, store_manifest};
use super::{MAX_PARENTS, PullThroughCache, UpstreamError, UpstreamResult};
use crate::registry::Registry;
use crate::registry::error::Result;
use crate::registry::push::ManifestRefusal;
use crate::registry::stored_manifest::StoredManifest;
use crate::registry::tagged_images::TaggedImage;
use crate::telemetry::log::error_chain;

/// Age up to which [`PullThroughCache::store_complete_tags`] checks a pending tag. Later, only a pull does.
const MAX_WATCH_TIME: Duration = Duration::from_secs(3600);
/// Maximum number of nested indexes above an image.
const MAX_DEPTH: usize = 3;

#[derive(Clone, Debug)]
pub(super) struct PendingTag {
    /// The cache or import that has found the tag, and becomes its source.
    upstream: Arc<Upstream>,
    /// Image to which the tag points upstream. Its manifest is stored.
    pub(super) digest: Digest,
    /// Image to which the stored tag points.
    pub(super) former: Option<Digest>,
    /// Image of the pending tag that this one replaced. A command that stores that tag may still be under way.
    replaced: Option<Digest>,
    pub(super) progress: Progress,
    since: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// This node fetches the image in the background.
    Fetching,
    /// The image waits for a client to pull it, or for room.
    Waiting,
    /// The last fetch ended in an outage.
    Interrupted,
}

impl PullThroughCache {
    /// Returns a pending tag, unless its image was deleted or recalled, the stored tag has moved since, or the
    /// repository has another upstream now.
    pub(super) fn pending_tag(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        tag: &Tag,
    ) -> Result<Option<PendingTag>> {
        let key = (repository.clone(), tag.clone());
        let Some(pending) = self.0.pending_tags.lock().peek(&key).cloned() else { return Ok(None) };
        let reader = registry.metadata.read_local()?;
        let stored = state::tag::tag(&reader, repository, tag)?.map(|record| record.digest);
        let has_moved = stored.is_some() && stored != pending.former && stored != pending.replaced;
        let is_other = |now: Upstream| Source::of_upstream(&now) != Source::of_upstream(&pending.upstream);
        if has_moved
            || registry.upstream_of(repository)?.is_some_and(is_other)
            || state::manifest::manifest(&reader, repository, &pending.digest)?.is_none()
            || registry.recall_of_image(repository, &pending.digest)?.is_some()
        {
            self.forget_pending(&key, pending.digest);
            return Ok(None);
        }
        Ok(Some(PendingTag { former: stored, ..pending }))
    }

    fn forget_pending(&self, key: &(RepositoryId, Tag), digest: Digest) {
        let mut tags = self.0.pending_tags.lock();
        if tags.peek(key).is_some_and(|pending| pending.digest == digest) {
            tags.pop(key);
        }
    }

    /// Records that a tag points to the stored manifest `digest` upstream, and to `former` here. A tag that has moved
    /// is in use, so its new image is fetched at once. `replaced`: the pending image from before `former` was read.
    pub(super) async fn move_tag(
        &self,
        registry: &Registry,
        (repository, tag): (&RepositoryId, &Tag),
        upstream: &Upstream,
        digest: Digest,
        (former, replaced): (Option<Digest>, Option<Digest>),
    ) -> Result<(), UpstreamError> {
        let is_known =
            self.pending_tag(registry, repository, tag)?.is_some_and(|known| known.digest == digest);
        if !is_known {
            let progress = if former.is_some() { Progress::Fetching } else { Progress::Waiting };
            let replaced = replaced.filter(|replaced| *replaced != digest);
            let upstream = Arc::new(upstream.clone());
            let pending = PendingTag { upstream, digest, former, replaced, progress, since: Instant::now() };
            self.0.pending_tags.lock().put((repository.clone(), tag.clone()), pending);
        }
        if former.is_some() {
            self.complete_tag_in_background(
                registry.clone(),
                repository.clone(),
                upstream.clone(),
                tag.clone(),
            );
        }
        self.store_tag(registry, repository, tag).await
    }

    fn complete_tag_in_background(
        &self,
        registry: Registry,
        repository: RepositoryId,
        upstream: Upstream,
        tag: Tag,
    ) {
        let this = self.clone();
        self.0.tasks.spawn(async move {
            let completed = this.complete_tag(&registry, &repository, &upstream, &tag).await;
            if let Some(error) =
                completed.err().filter(|error| !error.is_outage() && !error.is_storage_failure())
            {
                let reason = error_chain(&error);
                tracing::warn!(%repository, %tag, reason, "could not fetch the new image of a tag");
            }
        });
    }

    /// Fetches what a pending tag waits for, and stores it. Of an index, fetches the platforms that the tag's former
    /// image has here. Dropping the future does not stop the fetch.
    #[boxed]
    pub async fn complete_tag(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        tag: &Tag,
    ) -> UpstreamResult<()> {
        let pending = self.pending_tag(registry, repository, tag).map_err(UpstreamError::from)?;
        let Some(pending) = pending else { return Ok(()) };
        let (this, registry, upstream) = (self.clone(), registry.clone(), upstream.clone());
        let key = (repository.clone(), tag.clone());
        let flight = (key.clone(), pending.digest);
        let work = move || async move {
            let fetched = this.fetch_required(&registry, (&key.0, &key.1), &upstream, &pending).await;
            // Upstream may have lost parts of an image during its cool-down.
            let is_interrupted = fetched.as_ref().is_err_and(|error| {
                error.is_outage() || (error.is_missing() && upstream.cool_down.is_some())
            });
            if let Some(now) =
                this.0.pending_tags.lock().peek_mut(&key).filter(|now| now.digest == pending.digest)
            {
                now.progress = if is_interrupted { Progress::Interrupted } else { Progress::Waiting };
            }
            fetched
        };
        let done = self.0.tag_completions.run(&self.0.tasks, flight, work).await;
        done.unwrap_or_else(|| Err(Arc::new(UpstreamError::Stopping)))
    }

    async fn fetch_required(
        &self,
        registry: &Registry,
        (repository, tag): (&RepositoryId, &Tag),
        upstream: &Upstream,
        pending: &PendingTag,
    ) -> UpstreamResult<()> {
        let required = || required_images(&registry.metadata.read_local()?, repository, pending);
        for image in required().map_err(UpstreamError::from)? {
            if registry.stored_manifest(repository, &image).map_err(UpstreamError::from)?.is_none() {
                self.refresh(registry, repository, upstream, &Reference::Digest(image)).await?;
            }
            self.fetch_layers(registry, repository, upstream, image).await?;
        }
        Ok(self.store_tag(registry, repository, tag).await?)
    }

    /// Stores a pending tag if its image is complete.
    pub(super) async fn store_tag(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        tag: &Tag,
    ) -> Result<(), UpstreamError> {
        let Some(pending) = self.pending_tag(registry, repository, tag)? else { return Ok(()) };
        let Some(stored) = complete_manifest(registry, repository, &pending)? else { return Ok(()) };
        let condition =
            pending.former.map_or(Condition::IfNoneMatchAny, |former| Condition::IfMatch(vec![former]));
        let (digest, tags) = (pending.digest, vec![tag.clone()]);
        let image = Downloaded { digest, manifest: stored.parse()?, content: stored.content };
        match store_manifest(registry, repository, &pending.upstream, image, tags, Some(condition)).await? {
            // The stored tag has moved. [`Self::pending_tag`] decides whether that ends this one.
            Err(ManifestRefusal::ConditionFailed(_)) => Ok(()),
            Ok(()) | Err(ManifestRefusal::TagImmutable(_) | ManifestRefusal::NoRepository) => {
                self.forget_pending(&(repository.clone(), tag.clone()), digest);
                Ok(())
            }
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Stores the pending tags that a layer or manifest has completed. A tag that fails stays pending.
    pub(super) async fn store_tags_above(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        part: Digest,
    ) {
        let find = || -> Result<_> {
            Ok(manifests_above(&registry.metadata.read_local()?, repository, part, MAX_PARENTS)?)
        };
        let Ok(images) = find() else { return };
        self.store_tags(registry, |(owner, _), pending| {
            owner == repository && images.contains(&pending.digest)
        })
        .await;
    }

    /// Stores the pending tags whose images other nodes have completed, for example for a replication.
    #[boxed]
    pub async fn store_complete_tags(&self, registry: &Registry) {
        self.store_tags(registry, |_, pending| pending.since.elapsed() < MAX_WATCH_TIME).await;
    }

    async fn store_tags(
        &self,
        registry: &Registry,
        is_wanted: impl Fn(&(RepositoryId, Tag), &PendingTag) -> bool,
    ) {
        let wanted: Vec<_> = {
            let tags = self.0.pending_tags.lock();
            tags.iter().filter(|(key, pending)| is_wanted(key, pending)).map(|(key, _)| key.clone()).collect()
        };
        for (repository, tag) in wanted {
            if let Err(error) = self.store_tag(registry, &repository, &tag).await {
                let reason = error_chain(&error);
                tracing::warn!(%repository, %tag, reason, "cannot store the tag of a cached image");
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Returns the pending tags with their images.
    pub(super) fn pending_images(&self) -> Vec<TaggedImage> {
        let image = |((repository, tag), pending): (&(RepositoryId, Tag), &PendingTag)| TaggedImage {
            repository: repository.clone(),
            digest: pending.digest,
            tags: [tag.clone()].into(),
        };
        self.0.pending_tags.lock().iter().map(image).collect()
    }

    /// Returns the number of tags whose images have not arrived yet.
    pub fn pending_tag_count(&self) -> u64 {
        self.0.pending_tags.lock().len() as u64
    }
}

/// Returns the manifest of a pending tag, if everything has arrived that the tag waits for.
fn complete_manifest(
    registry: &Registry,
    repository: &RepositoryId,
    pending: &PendingTag,
) -> Result<Option<StoredManifest>> {
    let reader = registry.metadata.read_local()?;
    if !can_be_pulled(&reader, repository, pending.digest)? {
        return Ok(None);
    }
    for image in required_images(&reader, repository, pending)? {
        if !can_be_pulled(&reader, repository, image)? {
            return Ok(None);
        }
    }
    Ok(StoredManifest::read(&reader, repository, &pending.digest)?)
}

/// Returns the images without which the move of the tag would take something from clients: the image itself, or of an
/// index the platforms that can be pulled under the tag now.
fn required_images(
    reader: &StateReader,
    repository: &RepositoryId,
    pending: &PendingTag,
) -> Result<Vec<Digest>> {
    let entries = |digest: Option<Digest>| -> Result<Vec<IndexEntry>> {
        let content = digest.map(|digest| state::manifest::manifest_content(reader, repository, &digest));
        Ok(content.transpose()?.flatten().map(|content| index_entries(&content)).unwrap_or_default())
    };
    let new_entries = entries(Some(pending.digest))?;
    if new_entries.is_empty() {
        return Ok(vec![pending.digest]);
    }
    let mut platforms = BTreeSet::new();
    for entry in entries(pending.former)? {
        if can_be_pulled(reader, repository, entry.digest)? {
            platforms.extend(entry.platform);
        }
    }
    let is_required = |entry: &IndexEntry| entry.platform.as_ref().is_some_and(|own| platforms.contains(own));
    Ok(new_entries.into_iter().filter(is_required).map(|entry| entry.digest).collect())
}

/// Whether an image has all its layers. An index needs one such image.
fn can_be_pulled(reader: &StateReader, repository: &RepositoryId, image: Digest) -> Result<bool> {
    let (mut seen, mut level) = (BTreeSet::new(), vec![image]);
    for _ in 0..=MAX_DEPTH {
        for digest in std::mem::take(&mut level).into_iter().filter(|digest| seen.insert(*digest)) {
            let is_here = match StoredManifest::read(reader, repository, &digest)? {
                // The index of a build cache lists layers.
                None => state::blob::link(reader, repository, &digest)?.is_some(),
                Some(stored) if !stored.record.is_index() => !lacks_layers(&stored)?,
                Some(stored) => {
                    level.extend(index_entries(&stored.content).into_iter().map(|entry| entry.digest));
                    false
                }
            };
            if is_here {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
