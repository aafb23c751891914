//! Fetches manifests from upstream registries, or compares the local ones with them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_core::command::Condition;
use cluster_core::key::RepositoryId;
use cluster_core::record::Source;
use cluster_core::state;
use futures::StreamExt as _;
use macros::boxed;
use outgoing::{RemoteError, RemoteManifest};
use proto::digest::Digest;
use proto::image_manifests::{entries, is_artifact};
use proto::import::SourceTimes;
use proto::manifest::Manifest;
use proto::name::{Reference, Tag};
use proto::upstream::Upstream;

use super::Withdrawals;
use super::eviction::Addition;
use super::imports::is_immutable;
use super::imports::{can_do_without, may_ask};
use super::server::Server;
use super::{NOT_FOUND_TTL, PullThroughCache, UpstreamError, UpstreamResult, author_for, unless_recalled};
use crate::registry::Registry;
use crate::registry::error::{RefusableResult, Result};
use crate::registry::push::PutSource;
use crate::registry::push::{ManifestPut, ManifestRefusal};
use crate::registry::stored_manifest::StoredManifest;
use crate::telemetry::log::error_chain;

/// Number of an image's layers that are fetched in parallel in the background.
const MAX_CONCURRENT_LAYERS: usize = 3;
/// Attempts to store a manifest under a used-up quota. Of the fetches that compete for room, one wins in each.
const MAX_ATTEMPTS: u32 = 32;
/// Time for which a cached tag is not checked again after upstream has moved it to a recalled image.
const RECALLED_TTL: Duration = Duration::from_secs(600);

impl PullThroughCache {
    /// Makes sure that the manifest is here, and that a tag points to the same manifest as upstream, at least as a
    /// pending tag. Dropping the future does not stop the fetch.
    #[boxed]
    pub async fn refresh(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
    ) -> UpstreamResult<()> {
        let key = (repository.clone(), reference.clone());
        // During a move, clients may still push to the source, and pull from here a moment later.
        let absent_since = self.0.absent.lock().get(&key).copied().filter(|_| upstream.import.is_none());
        if absent_since.is_some_and(|since| since.elapsed() < NOT_FOUND_TTL)
            && !is_pushed_tag(registry, repository, reference).map_err(UpstreamError::from)?
        {
            return Err(Arc::new(missing(upstream)));
        }
        let (this, registry, upstream) = (self.clone(), registry.clone(), upstream.clone());
        let (repository, reference) = key.clone();
        let work = move || async move {
            let done = this.fetch_manifest(&registry, &repository, &upstream, &reference).await;
            if !done.as_ref().is_err_and(UpstreamError::is_outage) {
                this.0.silent.lock().pop(&upstream.url);
            }
            if done.as_ref().is_err_and(UpstreamError::is_missing) {
                if let (Reference::Tag(tag), None) = (&reference, &upstream.import)
                    && matches!(local_tag(&registry, &repository, tag), Ok(Some(_)))
                    && !this
                        .drop_withdrawn_tag(&registry, &repository, &upstream, tag, Withdrawals::UnlessGated)
                        .await
                {
                    tracing::warn!(
                        %repository,
                        %tag,
                        "the upstream registry no longer has this tag, or hides it: serving the cached image"
                    );
                }
                this.0.absent.lock().put((repository.clone(), reference.clone()), Instant::now());
            }
            // The tag keeps its image. Without a pause, each pull would ask upstream.
            if done.as_ref().is_err_and(UpstreamError::is_recalled) {
                this.record_checked(&repository, &reference, RECALLED_TTL.min(this.ttl(&upstream)));
            }
            let is_tag = matches!(reference, Reference::Tag(_));
            done.map_err(|error| {
                let is_missing = is_tag && can_do_without(&registry, &repository, &upstream, &error);
                Arc::new(if is_missing { missing(&upstream) } else { error })
            })
        };
        let done = self.0.manifests.run(&self.0.tasks, key, work).await;
        done.unwrap_or_else(|| Err(Arc::new(UpstreamError::Stopping)))
    }

    async fn fetch_manifest(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
    ) -> Result<(), UpstreamError> {
        let is_asked = || may_ask(&registry.metadata.read_local()?, repository, upstream, reference);
        if !is_asked()? {
            let is_here = registry.find_manifest(repository, reference).await?.is_some();
            return if is_here { Ok(()) } else { Err(missing(upstream)) };
        }
        let fetch = ManifestFetch::connect(registry, repository, upstream).await?;
        let tag = match reference {
            Reference::Tag(tag) => tag,
            Reference::Digest(digest) => return fetch.download_by_digest(*digest).await,
        };
        let pending = self.pending_tag(registry, repository, tag)?.map(|pending| pending.digest);
        let local_tag = || -> Result<Option<(Digest, bool)>> {
            let follows_source = upstream.import.is_some() && is_asked()?;
            let stored = local_tag(registry, repository, tag)?;
            Ok(stored.map(|(digest, is_from_upstream)| (digest, is_from_upstream || follows_source)))
        };
        let stored = local_tag()?;
        // A tag that another source has set keeps its image, and so does an immutable one.
        if let Some((_, is_from_upstream)) = stored
            && (!is_from_upstream || is_immutable(registry, repository, tag)?)
        {
            self.record_checked(repository, reference, self.ttl(upstream));
            return Ok(());
        }
        let former = stored.map(|(digest, _)| digest);
        let digest = match fetch.cool_down_of(tag)? {
            Some(cool_down) => fetch.held_image(tag, cool_down, former.or(pending)).await?,
            None => fetch.newest_image(tag, pending, former).await?,
        };
        // The pending tag may have been stored meanwhile, or a client may have pushed the tag.
        let (before, (former, is_from_upstream)) = (former, local_tag()?.unzip());
        // Another node may have released a later image.
        if upstream.cool_down.is_some() && former.is_some() && former != before && former != pending {
            return Ok(());
        }
        if former == Some(digest) || is_from_upstream == Some(false) || !is_asked()? {
            self.0.pending_tags.lock().pop(&(repository.clone(), tag.clone()));
        } else {
            self.move_tag(registry, (repository, tag), upstream, digest, (former, pending)).await?;
        }
        self.record_checked(repository, reference, self.ttl(upstream));
        Ok(())
    }

    /// Like [`Self::refresh`], but also waits for the layers of a tag, and so for the tag to be stored.
    #[boxed]
    pub async fn fetch_tag(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        tag: &Tag,
    ) -> UpstreamResult<()> {
        self.refresh(registry, repository, upstream, &Reference::Tag(tag.clone())).await?;
        self.complete_tag(registry, repository, upstream, tag).await
    }

    /// Calls [`Self::fetch_layers`] in the background.
    pub fn fetch_missing_layers(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        digest: Digest,
    ) {
        let (this, registry) = (self.clone(), registry.clone());
        let (repository, upstream) = (repository.clone(), upstream.clone());
        self.0.tasks.spawn(async move {
            let (cache, key) = (this.clone(), (repository.clone(), digest));
            let work = move || async move {
                let fetched = cache.fetch_layers(&registry, &repository, &upstream, digest).await;
                let is_expected = |error: &UpstreamError| error.is_outage() || error.is_storage_failure();
                if let Some(error) = fetched.err().filter(|error| !is_expected(error)) {
                    let reason = error_chain(&error);
                    tracing::warn!(%repository, %digest, %reason, "could not fetch all layers of an image");
                }
            };
            this.0.completions.run(&this.0.tasks, key, work).await
        });
    }

    /// Fetches the missing layers of an image, and links them to its manifest.
    #[boxed]
    pub async fn fetch_layers(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        digest: Digest,
    ) -> UpstreamResult<()> {
        unless_recalled(registry.recall_of_image(repository, &digest))?;
        let incomplete = find_missing_layers(registry, repository, &digest).map_err(UpstreamError::from)?;
        let Some(IncompleteImage { manifest, content, layers }) = incomplete else { return Ok(()) };
        let import = |layer| self.fetch_layer(registry, repository, upstream, layer);
        let mut imports =
            futures::stream::iter(layers.into_iter().map(import)).buffer_unordered(MAX_CONCURRENT_LAYERS);
        let mut failure = None;
        while let Some(done) = imports.next().await {
            failure = failure.or(done.err());
        }
        // Links the layers that were fetched, even if others failed. Does nothing if the image was deleted.
        let condition = Some(Condition::IfMatchAny);
        let image = Downloaded { digest, manifest, content };
        let stored = store_manifest(registry, repository, upstream, image, Vec::new(), condition);
        match stored.await.map_err(UpstreamError::from)? {
            Ok(()) | Err(ManifestRefusal::ConditionFailed(_)) => {}
            Err(refusal) => return Err(Arc::new(refusal.into())),
        }
        self.store_tags_above(registry, repository, digest).await;
        failure.map_or(Ok(()), Err)
    }
}

/// Requests for the manifests of one repository.
pub(super) struct ManifestFetch<'a> {
    pub(super) registry: &'a Registry,
    pub(super) repository: &'a RepositoryId,
    pub(super) upstream: &'a Upstream,
    pub(super) server: Server,
}

/// A manifest from upstream.
pub(super) struct Downloaded {
    pub(super) digest: Digest,
    pub(super) manifest: Manifest,
    pub(super) content: Vec<u8>,
}

impl<'a> ManifestFetch<'a> {
    pub(super) async fn connect(
        registry: &'a Registry,
        repository: &'a RepositoryId,
        upstream: &'a Upstream,
    ) -> Result<Self, UpstreamError> {
        let server = registry.upstreams.server(registry, &repository.registry, upstream).await?;
        Ok(Self { registry, repository, upstream, server })
    }

    /// Returns the digest that upstream has under `reference`. `None`: it answers 404.
    pub(super) async fn look_up(&self, reference: &Reference) -> Result<Option<Digest>, UpstreamError> {
        let (server, name) = (&self.server, &self.upstream.repository);
        match server.request(server.remote.resolve_strictly(name, reference)).await {
            Err(error) if error.is_deleted() => Ok(None),
            Ok(None) => Ok(Some(server.request(server.remote.manifest(name, reference)).await?.digest)),
            found => found,
        }
    }

    /// Returns the image that a tag names upstream. Stores its manifest, unless it is `pending` or `former`.
    async fn newest_image(
        &self,
        name: &Tag,
        pending: Option<Digest>,
        former: Option<Digest>,
    ) -> Result<Digest, UpstreamError> {
        let (Self { registry, repository, upstream, server }, tag) = (self, &Reference::Tag(name.clone()));
        // Comparing does not use up Docker Hub's limit on pulls.
        let named = if former.is_some() && upstream.import.is_none() {
            let named = server.request(server.remote.resolve_strictly(&upstream.repository, tag)).await;
            if named.as_ref().err().is_none_or(UpstreamError::is_deleted)
                && let Err(error) = registry.record_presence(repository, tag, named.is_ok()).await
            {
                tracing::debug!(%repository, %tag, reason = %error_chain(&error), "cannot record a deleted tag");
            }
            named?
        } else if pending.or(former).is_some() || registry.current_recalls()?.count() > 0 {
            server.request(server.remote.resolve(&upstream.repository, tag)).await?
        } else {
            None
        };
        match named {
            Some(known) if named == pending || named == former => return Ok(known),
            Some(new) => unless_recalled(registry.refuse_recalled_digest(repository, &new))?,
            None => {}
        }
        let downloaded = self.download(tag).await?;
        match upstream.cool_down {
            // An image must not avoid its cool-down under the tag of a signature.
            Some(cool_down) if !is_artifact(&downloaded.manifest, &downloaded.content) => {
                self.held_image(name, cool_down, former.or(pending)).await
            }
            _ => self.store(downloaded).await,
        }
    }

    pub(super) async fn download(&self, reference: &Reference) -> Result<Downloaded, UpstreamError> {
        let Self { registry, repository, upstream, server } = self;
        let host = server.remote.host();
        let RemoteManifest { digest, media_type, content } =
            server.request(server.remote.manifest(&upstream.repository, reference)).await?;
        let Ok(manifest) = Manifest::parse(media_type.as_deref(), &content) else {
            let source = RemoteError::InvalidResponse("the manifest is invalid or of an unsupported type");
            return Err(UpstreamError::Remote { host, source });
        };
        tracing::info!(%repository, %reference, %digest, host, "fetched a manifest from upstream");
        // Before a repository is created for it, or other images are evicted.
        unless_recalled(registry.refuse_recalled_manifest(repository, &digest, &manifest))?;
        Ok(Downloaded { digest, manifest, content: content.to_vec() })
    }

    /// Stores a manifest without a tag.
    pub(super) async fn store(
        &self,
        Downloaded { digest, manifest, content }: Downloaded,
    ) -> Result<Digest, UpstreamError> {
        let Self { registry, repository, upstream, .. } = *self;
        registry.ensure_repository_for(repository, upstream).await?;
        let parts: Vec<Digest> = [digest].into_iter().chain(manifest.subject).collect();
        for attempt in 1.. {
            let (bytes, is_image) = added_by(registry, repository, &digest, &manifest)?;
            // Without room, the state refuses the manifest and names the quota.
            let addition = Addition { parts: &parts, bytes, is_image };
            let has_room = registry.upstreams.make_room(registry, repository, addition).await?.is_none();
            let image = Downloaded { digest, manifest: manifest.clone(), content: content.clone() };
            match store_manifest(registry, repository, upstream, image, Vec::new(), None).await? {
                // Another fetch has taken the room, or has added an image after the search for those to delete.
                Err(ManifestRefusal::OverQuota(_))
                    if attempt < MAX_ATTEMPTS && (has_room || attempt == 1) => {}
                Err(refusal) => return Err(refusal.into()),
                Ok(()) => break,
            }
        }
        // All its layers may be here already.
        registry.upstreams.store_tags_above(registry, repository, digest).await;
        Ok(digest)
    }
}

pub(super) fn missing(upstream: &Upstream) -> UpstreamError {
    UpstreamError::Remote { host: upstream.url.clone(), source: RemoteError::NotFound }
}

/// Returns the image to which a tag points here, and whether the tag follows upstream.
pub(super) fn local_tag(
    registry: &Registry,
    repository: &RepositoryId,
    tag: &Tag,
) -> Result<Option<(Digest, bool)>> {
    let reader = registry.metadata.read_local()?;
    let Some(record) = state::tag::tag(&reader, repository, tag)? else { return Ok(None) };
    let source = state::image::tag_source(&reader, repository, tag, &record)?;
    let follows = registry.upstream_of(repository)?.is_some_and(|upstream| match upstream.import {
        // The records of the import know which tags it has brought.
        Some(_) => matches!(source, Source::Import(_)),
        None => Source::of_upstream(&upstream).owns(&source),
    });
    Ok(Some((record.digest, follows)))
}

/// Whether this is a tag that another source than upstream has set.
fn is_pushed_tag(registry: &Registry, repository: &RepositoryId, reference: &Reference) -> Result<bool> {
    let Reference::Tag(tag) = reference else { return Ok(false) };
    Ok(local_tag(registry, repository, tag)?.is_some_and(|(_, is_from_upstream)| !is_from_upstream))
}

/// An image whose layers are not all here or not all linked to its manifest.
struct IncompleteImage {
    manifest: Manifest,
    content: Vec<u8>,
    /// Missing layers.
    layers: Vec<Digest>,
}

/// Returns `None` if the image is complete or does not exist.
fn find_missing_layers(
    registry: &Registry,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<IncompleteImage>> {
    let reader = registry.metadata.read_local()?;
    let Some(stored) = StoredManifest::read(&reader, repository, digest)? else { return Ok(None) };
    let manifest = stored.parse()?;
    let (mut layers, mut is_whole) = (Vec::new(), true);
    for blob in entries(&manifest)
        .blobs
        .iter()
        .filter(|blob| !blob.foreign && !stored.record.blobs.contains(&blob.digest))
    {
        is_whole = false;
        if state::blob::link(&reader, repository, &blob.digest)?.is_none() {
            layers.push(blob.digest);
        }
    }
    Ok((!is_whole).then_some(IncompleteImage { manifest, content: stored.content, layers }))
}

/// Whether the repository lacks a layer that the image needs.
pub(super) fn lacks_layers(stored: &StoredManifest) -> Result<bool> {
    Ok(stored.parse()?.blobs.iter().any(|blob| !blob.foreign && !stored.record.blobs.contains(&blob.digest)))
}

/// Whether all layers of the image are here. True if the image does not exist.
pub fn is_complete(registry: &Registry, repository: &RepositoryId, digest: &Digest) -> Result<bool> {
    Ok(find_missing_layers(registry, repository, digest)?.is_none())
}

/// Returns what a manifest adds to its repository: the size of its layers that no image needs yet, such as those of an
/// evicted image, and whether the image is new.
fn added_by(
    registry: &Registry,
    repository: &RepositoryId,
    digest: &Digest,
    manifest: &Manifest,
) -> Result<(u64, bool)> {
    let (reader, mut bytes) = (registry.metadata.read_local()?, 0_u64);
    for blob in &manifest.blobs {
        let linked = state::blob::linked_blob(&reader, repository, &blob.digest)?;
        let unused = linked.filter(|(link, _)| link.references == 0);
        bytes = bytes.saturating_add(unused.map_or(0, |(_, record)| record.size));
    }
    Ok((bytes, state::manifest::manifest(&reader, repository, digest)?.is_none()))
}

/// Stores a manifest whose layers may follow later. Its source is `upstream`, also if that cache or import has been
/// removed or replaced during the fetch.
pub(super) async fn store_manifest(
    registry: &Registry,
    repository: &RepositoryId,
    upstream: &Upstream,
    Downloaded { digest, mut manifest, content }: Downloaded,
    tags: Vec<Tag>,
    condition: Option<Condition>,
) -> RefusableResult<(), ManifestRefusal> {
    // The state accepts a manifest whose foreign layers are missing.
    manifest.blobs.iter_mut().for_each(|blob| blob.foreign = true);
    let put = ManifestPut { digest, content, manifest, tags, condition, by: author_for(upstream) };
    let cache = Source::of_upstream(upstream);
    let source = match &upstream.import {
        // The next pass adds the times.
        Some(import) => PutSource::Import { name: &import.name, times: SourceTimes::default() },
        None => PutSource::Upstream(&cache),
    };
    registry.store_manifest(repository, put, source).await
}
