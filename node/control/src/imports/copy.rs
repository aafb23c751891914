//! Copies one image of a source: its blobs, then its platforms, then its signatures, and its tags last.
//!
//! Each step first looks at what is here, so a repeated copy downloads nothing, and an interrupted one continues.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use cluster_core::command::Command;
use cluster_core::command::image::Provenance;
use cluster_core::command::image::{ImageCommand, Pull};
use cluster_core::document::{self, ImportRecord};
use cluster_core::record::Source;
use cluster_core::record::StorageClass;
use cluster_core::state;
use cluster_core::state::import::{TagPlan, is_wanted, plan_tag};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use lru::LruCache;
use node_core::images;
use outgoing::{Fault, source::SourceImage};
use parking_lot::Mutex;
use proto::admin::imports::PassCounts;
use proto::digest::Digest;
use proto::image_manifests::{entries, is_own_tag};
use proto::import::{LastPull, SourceTimes, author_name, parse_time};
use proto::manifest::{Descriptor, Manifest};
use proto::name::{Reference, RepositoryName, Tag};
use proto::referrer_list::is_list;
use serde_json::Value;
use store::configuration::configuration_of;
use store::mount::mount_blob;
use store::recall::refuse_recalled_manifest;
use store::{ManifestPut, ManifestRefusal, PutSource};
use tokio::sync::Semaphore;
use upstream::ensure_repository_for;
use upstream::layer::fetch_layer;

use super::error::{ImportError, ImportResult};
use super::source::{Failure, MAX_MANIFESTS, SourceRepository, with_pauses};
use crate::lifecycle::expired_tags::ExpiredTags;

const MAX_CONCURRENT_BLOBS: usize = 3;
/// Maximum size of all manifests of an image in bytes. They are in memory while its blobs are copied.
const MAX_MANIFEST_BYTES: usize = 16 << 20;
/// Maximum nesting of indexes, and of artifacts that are attached to each other.
const MAX_DEPTH: usize = 8;
const SEEN_BLOBS_CAPACITY: NonZeroUsize = NonZeroUsize::new(10_000).unwrap();
/// A pull in the source within this time after an image was copied may be the import's own, in milliseconds.
const OWN_PULL_MS: u64 = 60 * 60 * 1000;
const CREATED_ANNOTATION: &str = "org.opencontainers.image.created";

/// Blobs that a pass has met, with a repository that has them. Only these are linked instead of downloaded: by naming a
/// digest, a source must not gain a blob of some other repository.
pub(super) struct SeenBlobs(Mutex<LruCache<Digest, RepositoryName>>);

impl Default for SeenBlobs {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(SEEN_BLOBS_CAPACITY)))
    }
}

pub(super) struct RepositoryCopy<'a> {
    repository: &'a SourceRepository<'a>,
    seen_blobs: &'a SeenBlobs,
    manifest_permits: &'a Semaphore,
    /// Blobs that are being downloaded. Images that share one count it once.
    downloads: Mutex<BTreeSet<Digest>>,
    pub(super) counts: Mutex<PassCounts>,
    /// Denied platforms, and attached artifacts that could not be copied. Their images are copied without them.
    pub(super) failures: Mutex<Vec<Failure>>,
}

/// One manifest of an image.
struct Part {
    digest: Digest,
    manifest: Manifest,
    content: Vec<u8>,
}

impl Part {
    fn put(&self, tags: Vec<Tag>, by: cluster_core::command::Author) -> ManifestPut {
        let (content, manifest) = (self.content.clone(), self.manifest.clone());
        ManifestPut { digest: self.digest, content, manifest, tags, condition: None, by }
    }
}

#[derive(Default)]
struct Parts {
    /// Each index comes after its entries.
    read: Vec<Part>,
    /// Entries that the source does not send, although it may have them.
    withheld: BTreeMap<Digest, ImportError>,
}

/// Place of a manifest below the image that the source lists.
#[derive(Clone, Copy, Default)]
struct Nesting {
    depth: usize,
    /// Whether its subject was missing here. Then it was deleted with its subject, if at all, and returns with it.
    has_new_subject: bool,
}

impl<'a> RepositoryCopy<'a> {
    pub(super) fn new(
        repository: &'a SourceRepository<'a>,
        seen_blobs: &'a SeenBlobs,
        manifest_permits: &'a Semaphore,
    ) -> Self {
        Self {
            repository,
            seen_blobs,
            manifest_permits,
            downloads: Mutex::default(),
            counts: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    /// Copies an image, unless it was deleted here. Cancel safe.
    pub(super) async fn copy(&self, image: &SourceImage) -> ImportResult<()> {
        self.forget_expired_tags(image).await?;
        self.copy_nested(image, Nesting::default(), &mut BTreeSet::new()).await?;
        self.follow_pull(image).await
    }

    fn copy_nested<'b>(
        &'b self,
        image: &'b SourceImage,
        nesting: Nesting,
        visited: &'b mut BTreeSet<Digest>,
    ) -> BoxFuture<'b, ImportResult<()>> {
        async move {
            if nesting.has_new_subject {
                self.forget_deleted_tags(image).await?;
            }
            let Some((mut tags, is_new)) = self.plan(image, nesting)? else { return Ok(()) };
            let Parts { read: mut parts, withheld } =
                with_pauses(|| self.read_image(image.digest, nesting.depth)).await?;
            if is_new {
                self.refuse_recalled(&parts)?;
            }
            if !withheld.is_empty() {
                self.report_withheld(image, withheld).await?;
                // A tag that works here must not lose a platform, and a new one needs at least one.
                tags = if parts.len() > 1 { self.unused_tags(tags)? } else { Vec::new() };
            }
            let mut attachments = Vec::new();
            let copied = async {
                for part in &parts {
                    self.copy_blobs(&part.manifest).await?;
                    // A source can list two manifests as each other's referrers.
                    if visited.insert(part.digest) {
                        attachments.append(&mut self.repository.attachments(part.digest).await?);
                    }
                }
                Ok(())
            };
            self.keep_if_limited(copied.await, &parts).await?;
            if visited.len() > MAX_MANIFESTS {
                return Err(ImportError::TooLarge);
            }
            let times = self.times(image.times, &parts).await?;
            let Some(root) = parts.pop() else { return Ok(()) };
            for part in parts {
                self.store(&part, Vec::new(), times).await?;
            }
            if !attachments.is_empty() {
                self.store(&root, Vec::new(), times).await?;
            }
            for attachment in attachments {
                let (attachment, depth) = (SourceImage { times, ..attachment }, nesting.depth + 1);
                let copied =
                    self.copy_nested(&attachment, Nesting { depth, has_new_subject: is_new }, visited).await;
                if let Err(error) = copied {
                    let failure = self.repository.source.failure(self.repository.item(&attachment), error)?;
                    self.failures.lock().push(failure);
                }
            }
            self.store(&root, tags, times).await?;
            self.join_lists(image, &root).await
        }
        .boxed()
    }

    /// Adds the source's new signatures to the lists that a client has extended here, whose tags no longer follow it.
    async fn join_lists(&self, image: &SourceImage, list: &Part) -> ImportResult<()> {
        let SourceRepository { source, id, upstream, records, .. } = self.repository;
        for tag in image.tags.iter().filter(|tag| !is_own_tag(tag, &list.digest) && is_list(&list.content)) {
            let known = records.tag(&source.upstreams.store().metadata().read_local()?, tag)?;
            if known.imported != Some(list.digest) && plan_tag(known, list.digest) == TagPlan::PushedHere {
                let put = list.put(vec![tag.clone()], author_name(&upstream.url).into());
                match images::put(source.upstreams, id, put, PutSource::List(&Provenance::from(Source::Push)))
                    .await?
                {
                    // Lists that cannot be joined stay as they are here, and a verification names them.
                    Ok(()) | Err(ManifestRefusal::OtherList(_)) => {}
                    Err(refusal) => return Err(refusal.into()),
                }
            }
        }
        Ok(())
    }

    /// Fails before the other layers and platforms of a recalled image are copied.
    fn refuse_recalled(&self, parts: &[Part]) -> ImportResult<()> {
        let SourceRepository { source, id, .. } = self.repository;
        for Part { digest, manifest, .. } in parts {
            if let Some(recalled) = refuse_recalled_manifest(source.upstreams.store(), id, digest, manifest)?
            {
                return Err(ManifestRefusal::Recalled(recalled).into());
            }
        }
        Ok(())
    }

    async fn report_withheld(
        &self,
        image: &SourceImage,
        withheld: BTreeMap<Digest, ImportError>,
    ) -> ImportResult<()> {
        let SourceRepository { source, id, .. } = self.repository;
        for (digest, error) in withheld {
            let mut failure = source.failure(format!("{}@{digest}", id.name), error)?;
            failure.remark.reason.insert_str(0, &format!("a platform of {}: ", self.repository.item(image)));
            self.failures.lock().push(failure);
        }
        Ok(())
    }

    fn unused_tags(&self, tags: Vec<Tag>) -> ImportResult<Vec<Tag>> {
        let (reader, mut unused) =
            (self.repository.source.upstreams.store().metadata().read_local()?, Vec::new());
        for tag in tags {
            if state::tag::tag(&reader, &self.repository.id, &tag)?.is_none() {
                unused.push(tag);
            }
        }
        Ok(unused)
    }

    /// Lets the tags return that a lifecycle rule has deleted with another image.
    async fn forget_expired_tags(&self, image: &SourceImage) -> ImportResult<()> {
        let SourceRepository { source, id, records, .. } = self.repository;
        let metadata = &source.upstreams.store().metadata();
        for tag in &image.tags {
            let updates =
                ExpiredTags { reader: &metadata.read_local()?, id, records }.updates(tag, image.digest)?;
            for command in updates {
                metadata.propose(command).await?;
            }
        }
        Ok(())
    }

    /// Lets the tags of an attachment return that were deleted with its subject.
    async fn forget_deleted_tags(&self, attachment: &SourceImage) -> ImportResult<()> {
        let SourceRepository { source, id, records, .. } = self.repository;
        for tag in &attachment.tags {
            let plan = records.plan_tag(
                &source.upstreams.store().metadata().read_local()?,
                tag,
                attachment.digest,
            )?;
            if plan == TagPlan::DeletedHere {
                let record = records.id(&Reference::Tag(tag.clone()));
                source
                    .upstreams
                    .store()
                    .metadata()
                    .propose(document::deletion::<ImportRecord>(&id.registry, &record))
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns the tags to move, and whether the image is missing here. `None`: it stays deleted.
    fn plan(&self, image: &SourceImage, nesting: Nesting) -> ImportResult<Option<(Vec<Tag>, bool)>> {
        let SourceRepository { source, id, records, .. } = self.repository;
        let reader = source.upstreams.store().metadata().read_local()?;
        let plans = image.tags.iter().map(|tag| records.plan_tag(&reader, tag, image.digest));
        let plans: Vec<TagPlan> = plans.collect::<Result<_, _>>()?;
        for (tag, plan) in image.tags.iter().zip(&plans) {
            if *plan == TagPlan::PushedHere && is_own_tag(tag, &image.digest) {
                self.counts.lock().not_followed += 1;
                tracing::info!(repository = %id, %tag, import = %source.name, "a tag that was set here does not follow its source");
            }
        }
        let exists = state::manifest::manifest(&reader, id, &image.digest)?.is_some();
        let was_imported = records.imported_ms(&reader, image.digest)?.is_some();
        if !is_wanted(exists, was_imported && !nesting.has_new_subject, &plans) {
            return Ok(None);
        }
        let moved = image.tags.iter().zip(plans).filter(|(_, plan)| *plan == TagPlan::Move);
        Ok(Some((moved.map(|(tag, _)| tag.clone()).collect(), !exists)))
    }

    async fn read_image(&self, digest: Digest, depth: usize) -> ImportResult<Parts> {
        let (_permit, mut parts) = (self.manifest_permits.acquire().await, Parts::default());
        let read = self.read_parts(digest, depth, &mut parts).await;
        self.keep_if_limited(read, &parts.read).await.map(|()| parts)
    }

    /// Passes on the result of a step. If that is a rate limit, first keeps the manifests that were downloaded.
    async fn keep_if_limited(&self, result: ImportResult<()>, parts: &[Part]) -> ImportResult<()> {
        if result.as_ref().is_err_and(|error| error.fault().retry_after().is_some()) {
            for Part { digest, manifest, content } in parts {
                if self.repository.known_manifest(*digest)?.is_none() {
                    self.repository.source.kept_manifests().keep(*digest, manifest, content).await?;
                }
            }
        }
        result
    }

    /// Adds a manifest with its entries. After a failure, `parts` has all that were read.
    fn read_parts<'b>(
        &'b self,
        digest: Digest,
        depth: usize,
        parts: &'b mut Parts,
    ) -> BoxFuture<'b, ImportResult<()>> {
        async move {
            let size: usize = parts.read.iter().map(|part| part.content.len()).sum();
            if depth > MAX_DEPTH
                || size > MAX_MANIFEST_BYTES
                || parts.read.len() + parts.withheld.len() > MAX_MANIFESTS
            {
                return Err(ImportError::TooLarge);
            }
            let (manifest, content) = self.repository.manifest(digest).await?;
            let read = self.read_entries(&manifest, depth + 1, parts).await;
            parts.read.push(Part { digest, manifest, content });
            read
        }
        .boxed()
    }

    /// Skips entries that the source lacks itself.
    async fn read_entries(&self, index: &Manifest, depth: usize, parts: &mut Parts) -> ImportResult<()> {
        for child in entries(index).manifests {
            if parts.read.iter().all(|part| part.digest != child.digest) {
                match self.read_parts(child.digest, depth, parts).await {
                    // An entry without a type may be a layer.
                    Err(error) if error.fault().is_missing() && child.media_type.is_empty() => {
                        self.copy_blob(&Descriptor {
                            foreign: error.fault() == Fault::Missing,
                            ..child.clone()
                        })
                        .await?
                    }
                    Err(error) if error.fault() == Fault::Missing => {}
                    Err(error) if error.fault().is_withheld() => {
                        drop(parts.withheld.insert(child.digest, error))
                    }
                    read => read?,
                }
            }
        }
        Ok(())
    }

    async fn copy_blobs(&self, manifest: &Manifest) -> ImportResult<()> {
        let blobs: BTreeMap<Digest, &Descriptor> =
            entries(manifest).blobs.into_iter().map(|blob| (blob.digest, blob)).collect();
        let copies: Vec<_> = blobs.into_values().map(|blob| self.copy_blob(blob)).collect();
        futures::stream::iter(copies).buffer_unordered(MAX_CONCURRENT_BLOBS).try_collect().await
    }

    async fn copy_blob(&self, blob: &Descriptor) -> ImportResult<()> {
        let (SourceRepository { source, id, upstream, .. }, digest) = (self.repository, blob.digest);
        let upstreams = source.upstreams;
        let linked = state::blob::linked_blob(&upstreams.store().metadata().read_local()?, id, &digest)?;
        if linked.is_some_and(|(_, record)| !record.is_lost()) {
            return Ok(());
        }
        let holder = self.seen_blobs.0.lock().get(&digest).cloned();
        let author = author_name(&upstream.url).into();
        if !mount_blob(upstreams.store(), id, digest, Vec::from_iter(holder), &author).await? {
            let is_first = self.downloads.lock().insert(digest);
            let fetched = with_pauses(|| fetch_layer(upstreams, id, upstream, digest)).await;
            if is_first {
                self.downloads.lock().remove(&digest);
            }
            match fetched {
                // Clients get such a layer from its own URLs.
                Err(error) if error.fault().is_missing() && blob.foreign => return Ok(()),
                Err(error) if error.fault() == Fault::Missing => {
                    return Err(ImportError::MissingBlob(digest));
                }
                fetched => fetched?,
            }
            if is_first {
                *self.counts.lock() += PassCounts { blobs: 1, bytes: blob.size, ..PassCounts::default() };
            }
        }
        self.seen_blobs.0.lock().put(digest, id.name.clone());
        Ok(())
    }

    /// Returns the times for all parts of an image. Without a time of its push, that is the time of its creation.
    async fn times(&self, listed: SourceTimes, parts: &[Part]) -> ImportResult<SourceTimes> {
        let (SourceRepository { source, id, .. }, mut pushed_ms) = (self.repository, listed.pushed_ms);
        if let (None, Some(root)) = (pushed_ms, parts.last()) {
            let stored =
                state::image::image(&source.upstreams.store().metadata().read_local()?, id, &root.digest)?;
            pushed_ms = stored
                .filter(|image| !image.state.is_undated && !image.state.is_evictable())
                .map(|image| image.manifest.pushed_ms);
        }
        // A stored time is final, so none is guessed while a later pass may learn the true one.
        if pushed_ms.is_none() && !self.repository.awaits_times() {
            for part in parts {
                pushed_ms = pushed_ms.max(self.created_ms(&part.manifest).await);
            }
        }
        Ok(SourceTimes { pushed_ms, ..listed })
    }

    async fn created_ms(&self, manifest: &Manifest) -> Option<u64> {
        let Some(digest) = configuration_of(manifest) else {
            return parse_time(manifest.annotations.get(CREATED_ANNOTATION)?);
        };
        let configuration = store::configuration::configuration(
            self.repository.source.upstreams.store(),
            &self.repository.id,
            digest,
        )
        .await?;
        parse_time(serde_json::from_slice::<Value>(&configuration).ok()?["created"].as_str()?)
    }

    /// Stores a manifest with these tags, unless that would change nothing.
    async fn store(&self, part: &Part, mut tags: Vec<Tag>, times: SourceTimes) -> ImportResult<()> {
        let SourceRepository { source, id, upstream, .. } = self.repository;
        if tags.is_empty() && self.is_stored(part, times)? {
            return Ok(());
        }
        ensure_repository_for(source.upstreams.store(), id, upstream).await?;
        let mut refused = None;
        loop {
            let put = part.put(tags.clone(), author_name(&upstream.url).into());
            match images::put(source.upstreams, id, put, PutSource::Import { name: &source.name, times })
                .await?
            {
                Ok(()) => break,
                // The image and its other tags are still stored.
                Err(refusal) if refusal.fixed_tag().is_some() => {
                    tags.retain(|other| Some(other) != refusal.fixed_tag());
                    refused = Some(refusal);
                }
                Err(refusal) => return Err(refusal.into()),
            }
        }
        self.counts.lock().stored += 1;
        refused.map_or(Ok(()), |refusal| Err(refusal.into()))
    }

    /// Whether a manifest is here with its blobs, its time and the record of its import.
    fn is_stored(&self, part: &Part, times: SourceTimes) -> ImportResult<bool> {
        let SourceRepository { source, id, records, .. } = self.repository;
        let reader = source.upstreams.store().metadata().read_local()?;
        let Some(image) = state::image::image(&reader, id, &part.digest)? else { return Ok(false) };
        let lacks_time = image.state.is_evictable() || (image.state.is_undated && times.pushed_ms.is_some());
        let has_blobs = part
            .manifest
            .blobs
            .iter()
            .all(|blob| blob.foreign || image.manifest.blobs.contains(&blob.digest));
        // Storing an archived image would make it active.
        Ok(image.state.class == StorageClass::Archived
            || (has_blobs && !lacks_time && records.imported_ms(&reader, part.digest)?.is_some()))
    }

    /// Records a pull from the source since the image was copied, because some clients may not have switched yet.
    async fn follow_pull(&self, image: &SourceImage) -> ImportResult<()> {
        let SourceRepository { source, id, records, .. } = self.repository;
        let LastPull::At(at_ms) = image.times.last_pull else { return Ok(()) };
        let is_new = {
            let reader = source.upstreams.store().metadata().read_local()?;
            let stored = state::image::image(&reader, id, &image.digest)?;
            let imported_ms = records.imported_ms(&reader, image.digest)?;
            stored.zip(imported_ms).is_some_and(|(stored, imported_ms)| {
                stored.state.last_pull_ms < Some(at_ms) && at_ms > imported_ms + OWN_PULL_MS
            })
        };
        if is_new {
            let pull = Pull { repository: id.clone(), digest: image.digest, at_ms };
            source
                .upstreams
                .store()
                .metadata()
                .propose(Command::from(ImageCommand::RecordPulls(vec![pull])))
                .await?;
        }
        Ok(())
    }
}
