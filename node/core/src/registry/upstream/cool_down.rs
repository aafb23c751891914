//! Applies the cool-down of a cache: asks upstream, lets [`cluster_core::plan::cool_down`] decide, and fetches only the
//! image that it chose. Nothing of a waiting image is stored but its digest.

use std::sync::atomic::Ordering::Relaxed;

use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::plan::cool_down::{Check, decide, held_at, is_new, next_release};
use cluster_core::record::{Change, EventRecord};
use cluster_core::state;
use macros::boxed;
use proto::cool_down::{CoolDown, Hold, TagWatch};
use proto::digest::Digest;
use proto::image_manifests::{is_own_tag, subject_of_artifact};
use proto::name::{Reference, Tag};
use proto::upstream::Upstream;

use super::imports::is_immutable;
use super::manifest::{ManifestFetch, local_tag, missing};
use super::watch::set_presence;
use super::whole_image::Requester;
use super::{UpstreamError, UpstreamResult, author, unless_recalled};
use crate::registry::Registry;
use crate::registry::error::{RegistryError, Result};
use crate::telemetry::log::error_chain;

/// Decisions for one check. Each waiting image can turn out to be deleted, and other nodes can check at the same time.
const MAX_ROUNDS: usize = 48;
/// Indexes that are read for one manifest.
const MAX_INDEXES: usize = 16;
/// Precision of [`TagWatch::used_ms`].
const USE_INTERVAL_MS: u64 = 24 * 3600 * 1000;

impl ManifestFetch<'_> {
    /// The tags of attachments of served images have none.
    pub(super) fn cool_down_of(&self, tag: &Tag) -> Result<Option<CoolDown>> {
        let Some(cool_down) = self.upstream.cool_down else { return Ok(None) };
        let subject =
            state::image::subject_of_tag(&self.registry.metadata.read_local()?, self.repository, tag)?;
        let is_own =
            local_tag(self.registry, self.repository, tag)?.is_some_and(|(image, _)| is_own_tag(tag, &image));
        Ok((is_own || !self.is_served(subject)?).then_some(cool_down))
    }

    /// Whether the repository has a manifest, or an index of images that lists it. A list of signatures has not waited, so
    /// it vouches for nothing.
    fn is_served(&self, digest: Option<Digest>) -> Result<bool> {
        let (Some(digest), Self { registry, repository, .. }) = (digest, self) else { return Ok(false) };
        let reader = registry.metadata.read_local()?;
        for index in state::image::manifests_containing(&reader, repository, &digest, MAX_INDEXES)? {
            if state::manifest::manifest(&reader, repository, &index)?.is_some_and(|record| record.is_index())
                && !state::image::is_typed(&reader, repository, &index)?
            {
                return Ok(true);
            }
        }
        Ok(state::manifest::manifest(&reader, repository, &digest)?.is_some())
    }

    /// Returns the stored state of a tag or digest. If it has no image yet, and another name in the repository is held at
    /// `newest`, then that image is not new, even after its eviction.
    fn known_hold(
        &self,
        watch: &TagWatch,
        cool_down: CoolDown,
        newest: Option<Digest>,
    ) -> Result<Option<Hold>> {
        let (stored, now_ms) = (watch.hold_of(cool_down), self.registry.clock.now_ms());
        let holds_it = |other: &TagWatch| {
            other
                .hold_of(cool_down)
                .is_some_and(|hold| hold.served == newest && !is_new(hold, cool_down, now_ms))
        };
        Ok(match newest {
            Some(digest)
                if stored.is_none_or(|hold| hold.served.is_none())
                    && self.registry.has_watch(self.repository, holds_it)? =>
            {
                Some(held_at(digest, cool_down, now_ms))
            }
            _ => stored.cloned(),
        })
    }

    /// Returns the image that a client gets under a tag, and stores its manifest.
    pub(super) async fn held_image(
        &self,
        tag: &Tag,
        cool_down: CoolDown,
        cached: Option<Digest>,
    ) -> Result<Digest, UpstreamError> {
        let hold = self.advance(tag, cool_down, cached, Requester::User).await?;
        self.served_image(&hold, cool_down)
    }

    fn served_image(&self, hold: &Hold, cool_down: CoolDown) -> Result<Digest, UpstreamError> {
        hold.served.ok_or_else(|| match next_release(hold, cool_down) {
            Some((_, release_ms)) => {
                self.registry.upstreams.watch_metrics().refused.fetch_add(1, Relaxed);
                UpstreamError::CoolingDown { release_ms }
            }
            None => missing(self.upstream),
        })
    }

    /// Compares a tag with upstream, and stores its new state. A job downloads nothing for a tag that is not cached.
    async fn advance(
        &self,
        tag: &Tag,
        cool_down: CoolDown,
        cached: Option<Digest>,
        requester: Requester,
    ) -> Result<Hold, UpstreamError> {
        let (Self { registry, repository, .. }, reference) = (self, Reference::Tag(tag.clone()));
        let upstream = self.look_up(&reference).await?;
        let downloads = upstream.is_some() && (cached.is_some() || requester == Requester::User);
        let (mut unusable, mut failure) = (Vec::new(), None);
        for _ in 0..MAX_ROUNDS {
            registry.metadata.wait_until_current().await.map_err(RegistryError::from)?;
            let ((before, condition), recalls) =
                (registry.read_watch(repository, &reference)?, registry.current_recalls()?);
            let earlier = self.known_hold(&before, cool_down, upstream.filter(|_| cached.is_none()))?;
            let (earlier, now_ms) = (earlier.as_ref(), registry.clock.now_ms());
            if upstream.or(cached).is_none() && earlier.is_none() {
                return Err(missing(self.upstream));
            }
            let is_usable =
                |digest: &Digest| !unusable.contains(digest) && recalls.check_digest(digest).is_none();
            let hold = decide(earlier, cool_down, Check { now_ms, upstream, cached }, &is_usable);
            let was_served = earlier.and_then(|earlier| earlier.served).or(cached);
            if let Some(digest) = hold.served.filter(|_| hold.served != cached) {
                match self.obtain(digest, downloads, hold.served != was_served).await {
                    Err(error) if error.is_deleted() || error.is_recalled() => {
                        tracing::info!(%repository, %tag, %digest, "cool-down: dropped an image that is deleted or recalled");
                        unusable.push(digest);
                        failure = Some(error);
                        continue;
                    }
                    obtained => obtained?,
                }
            }
            let mut watch = TagWatch { hold: Some(hold.clone()), ..before.clone() };
            set_presence(&mut watch, upstream.is_some(), now_ms);
            if requester == Requester::User && now_ms.abs_diff(watch.used_ms) >= USE_INTERVAL_MS {
                watch.used_ms = now_ms;
            }
            if watch != before && !registry.store_watch(repository, &watch, condition).await? {
                continue;
            }
            self.announce(tag, cool_down, earlier, &hold).await;
            let newest = upstream.ok_or_else(|| missing(self.upstream))?;
            if hold.served.is_none() && next_release(&hold, cool_down).is_none() {
                unless_recalled(registry.refuse_recalled_digest(repository, &newest))?;
                failure.map_or(Ok(()), Err)?;
            }
            return Ok(hold);
        }
        Err(RegistryError::Unexpected.into())
    }

    /// Makes sure that the tag can name an image. `is_released`: it has not named it before.
    async fn obtain(&self, digest: Digest, downloads: bool, is_released: bool) -> Result<(), UpstreamError> {
        let (Self { registry, repository, .. }, reference) = (self, Reference::Digest(digest));
        unless_recalled(registry.recall_of_image(repository, &digest))?;
        if downloads && registry.find_manifest(repository, &reference).await?.is_none() {
            self.store(self.download(&reference).await?).await?;
        } else if is_released && self.look_up(&reference).await?.is_none() {
            return Err(missing(self.upstream));
        }
        Ok(())
    }

    /// Logs a release, and adds an event for an image that begins to wait.
    async fn announce(&self, tag: &Tag, cool_down: CoolDown, earlier: Option<&Hold>, hold: &Hold) {
        let Self { registry, repository, .. } = *self;
        let has_waited = |digest: &Digest| {
            earlier.is_some_and(|earlier| earlier.waiting.iter().any(|one| one.digest == *digest))
        };
        if let Some(digest) = hold.served.filter(has_waited) {
            registry.upstreams.watch_metrics().released.fetch_add(1, Relaxed);
            tracing::info!(%repository, %tag, %digest, "cool-down: the tag takes a new image");
        }
        let Some(newest) = hold.waiting.last().filter(|newest| !has_waited(&newest.digest)) else { return };
        tracing::info!(%repository, %tag, digest = %newest.digest, "cool-down: upstream has a new image, which waits");
        let release_ms = newest.first_ms.saturating_add(cool_down.length_ms);
        let change =
            Change::TagHeld { tag: tag.clone(), served: hold.served, waiting: newest.digest, release_ms };
        let (repository, actor) = (repository.clone(), author().name);
        let event = EventRecord { actor, ..EventRecord::new(0, repository, change) };
        if let Err(error) = registry.propose(ImageCommand::RecordEvent(event).into()).await {
            tracing::warn!(%tag, reason = %error_chain(&error), "cannot record the event of a held tag");
        }
    }

    /// Stores the manifest of a digest. In a cool-down it is a new image, unless it belongs to a served one.
    pub(super) async fn download_by_digest(&self, digest: Digest) -> Result<(), UpstreamError> {
        let (Self { registry, repository, upstream, .. }, reference) = (self, Reference::Digest(digest));
        unless_recalled(registry.refuse_recalled_digest(repository, &digest))?;
        let cool_down = match upstream.cool_down {
            Some(cool_down) => {
                // Another node may just have stored its index.
                registry.metadata.wait_until_current().await.map_err(RegistryError::from)?;
                (!self.is_served(Some(digest))?).then_some(cool_down)
            }
            None => None,
        };
        let Some(cool_down) = cool_down else {
            return self.store(self.download(&reference).await?).await.map(drop);
        };
        let check = Check { now_ms: registry.clock.now_ms(), upstream: Some(digest), cached: None };
        let watch = registry.watch(repository, &reference)?;
        let known = self.known_hold(&watch, cool_down, Some(digest))?;
        let hold = decide(known.as_ref(), cool_down, check, &|_| true);
        // Clients that retry must not use up Docker Hub's limit on pulls.
        if known.is_some_and(|known| known.checked_ms <= check.now_ms)
            && !self.is_served(watch.attached_to)?
        {
            self.served_image(&hold, cool_down)?;
        }
        let downloaded = self.download(&reference).await?;
        // A container image must not avoid its cool-down by naming a subject.
        let subject = subject_of_artifact(&downloaded.manifest, &downloaded.content);
        if !self.is_served(subject)? {
            let change = |watch: &mut TagWatch| {
                (watch.hold, watch.attached_to) = (Some(hold.clone()), subject);
                (watch.used_ms, watch.missing_since_ms) = (check.now_ms, None);
            };
            registry.update_watch(repository, &reference, &change).await?;
            self.served_image(&hold, cool_down)?;
        }
        self.store(downloaded).await.map(drop)
    }
}

impl Registry {
    /// Whether clients get a tag or digest before the end of its cool-down. An edge that knows only some repositories
    /// cannot tell.
    pub(crate) fn is_served_as_new(
        &self,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
    ) -> Result<bool> {
        let Some(cool_down) = upstream.cool_down else { return Ok(false) };
        let watch = self.watch(repository, reference)?;
        Ok(watch.hold_of(cool_down).is_some_and(|hold| is_new(hold, cool_down, self.clock.now_ms())))
    }

    /// Whether a tag keeps its image whatever upstream does, because another source has set it or it is immutable.
    pub fn ignores_upstream(&self, repository: &RepositoryId, tag: &Tag) -> Result<bool> {
        let Some((_, is_from_upstream)) = local_tag(self, repository, tag)? else { return Ok(false) };
        Ok(!is_from_upstream || is_immutable(self, repository, tag)?)
    }

    /// Compares a tag with upstream although no client asks for it. A released image is fetched in the background.
    #[boxed]
    pub async fn check_held_tag(
        &self,
        repository: &RepositoryId,
        upstream: &Upstream,
        tag: &Tag,
    ) -> UpstreamResult<()> {
        let check = async {
            let fetch = ManifestFetch::connect(self, repository, upstream).await?;
            let Some(cool_down) = fetch.cool_down_of(tag)? else { return Ok(()) };
            let cached = local_tag(self, repository, tag)?.map(|(digest, _)| digest);
            match fetch.advance(tag, cool_down, cached, Requester::Job).await?.served {
                Some(served)
                    if cached.is_some_and(|cached| cached != served)
                        && !self.ignores_upstream(repository, tag)? =>
                {
                    self.upstreams.move_tag(self, (repository, tag), upstream, served, (cached, None)).await
                }
                _ => Ok(()),
            }
        };
        Ok(check.await?)
    }

    /// Ends the wait of the image that upstream has under `reference`, and returns it. The next fetch takes it.
    #[boxed]
    pub async fn skip_cool_down(
        &self,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
        cool_down: CoolDown,
    ) -> Result<Digest, UpstreamError> {
        let fetch = ManifestFetch::connect(self, repository, upstream).await?;
        let digest = fetch.look_up(reference).await?.ok_or_else(|| missing(upstream))?;
        fetch.obtain(digest, true, false).await?;
        let hold = held_at(digest, cool_down, self.clock.now_ms());
        self.update_watch(repository, reference, &|watch| watch.hold = Some(hold.clone())).await?;
        Ok(digest)
    }
}
