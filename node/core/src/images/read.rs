//! Reads an image for a caller: authorizes, asks upstream, resolves the tag, and applies recalls and the gate.

use std::sync::Arc;
use std::time::Duration;

use auth::actor::{AccessError, Actor};
use cluster::ReadError;
use cluster_core::key::RepositoryId;
use cluster_core::state::image::missing_layers;
use gates::Gates;
use gates::gate::{GateDecision, check_image, scan_for_gate};
use macros::boxed;
use member::authority::edge::CutOff;
use proto::digest::Digest;
use proto::ecr::OperationName;
use proto::name::{Reference, Tag};
use proto::upstream::Upstream;
use store::arrival::lease_for_push;
use store::outbox::lookup::queued_push;
use store::pull::{find_in, find_manifest, read_manifest};
use store::safety::may_skip_layers;
use store::stale_tag::earlier_image;
use store::stored_manifest::is_complete;
use store::{FoundManifest, RegistryError};
use upstream::referrers::referrers_age;
use upstream::rest::fetch_rest;
use upstream::watch::is_served_as_new;
use upstream::{Freshness, ReadOptions, Reading, revalidate, upstream_of, upstream_of_image};

use super::complete::lacks_cached_parts;
use super::signatures::fetch_signatures;
use super::{
    Answer, Checked, Fetcher, Forward, ImageError, Images, Intent, Pull, Purpose, Route, fetcher, may_fetch,
};

/// Time after which upstream is asked again for missing signatures. An image is often signed shortly after its push.
const MISSING_SIGNATURES_TTL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub struct Read {
    pub purpose: Purpose,
    /// False: the client asks only for the digest, the type and the size.
    pub needs_content: bool,
    /// The client wants only an image that upstream confirms now.
    pub wants_newest: bool,
    pub route: Route,
}

pub struct ReadImage {
    pub manifest: FoundManifest,
    /// Bytes of the manifest. Empty unless they are needed.
    pub content: Vec<u8>,
    pub freshness: Freshness,
    /// Decision of the gate, if the image is served although it does not pass.
    pub violation: Option<Arc<GateDecision>>,
    /// Whether the image is served before the end of its cool-down, because it is new.
    pub is_new: bool,
}

/// Returns a manifest, or the node that has to return it. The caller [records](Pull::record) the pull.
#[boxed]
pub(crate) async fn read(
    images: &Images,
    actor: &Actor,
    repository: &RepositoryId,
    reference: &Reference,
    read: Read,
) -> Result<Answer<ReadImage>, ImageError> {
    if !read.purpose.is_authorized() {
        let tags = match reference {
            Reference::Tag(tag) => std::slice::from_ref(tag),
            Reference::Digest(_) => &[],
        };
        actor.require_on_image(OperationName::BatchGetImage, repository, tags)?;
    }
    let reader = Reader { images, actor, repository, read };
    // A client that finds a manifest before a push skips it with its layers. So a cache shows it only what is stored.
    let precedes_push = read.purpose.precedes_push(actor, repository)?;
    let earlier = match reference {
        Reference::Tag(tag)
            if images.store().edge().is_some() && read.purpose.is_client() && !precedes_push =>
        {
            Box::pin(reader.stand_in(tag)).await?
        }
        _ => None,
    };
    let asks =
        |upstream: &Upstream| read.purpose.asks_upstream() && (upstream.import.is_some() || !precedes_push);
    match upstream_of(images.store(), repository)?.filter(asks).filter(|_| read.route != Route::Stored) {
        // Boxed, so that its memory is not part of every read.
        Some(upstream)
            if earlier.is_none() && queued_push(images.store(), repository, reference)?.is_none() =>
        {
            Box::pin(reader.read_through(&upstream, reference)).await
        }
        _ => {
            let (manifest, content) = reader.find(earlier.as_ref().unwrap_or(reference)).await?;
            if precedes_push && !Box::pin(reader.may_be_skipped(reference, manifest.digest)).await? {
                return Err(ImageError::NotFound);
            }
            if read.route == Route::Stored
                && !missing_layers(&images.store().metadata().read_local()?, repository, &manifest.digest)
                    .map_err(ReadError::from)?
                    .is_empty()
            {
                return Err(ImageError::NotFound);
            }
            reader.pull(reference).refuse_recalled(&manifest.digest)?;
            let violation = reader.pull(reference).admit(&manifest.digest).await?;
            Ok(Answer::Here(ReadImage {
                manifest,
                content,
                freshness: Freshness::Current,
                violation,
                is_new: false,
            }))
        }
    }
}

/// Reads an image and records the pull, for an API that forwards no requests.
#[boxed]
pub async fn read_here(
    images: &Images,
    actor: &Actor,
    repository: &RepositoryId,
    reference: &Reference,
    purpose: Purpose,
) -> Result<ReadImage, ImageError> {
    let here = Read { purpose, needs_content: true, wants_newest: false, route: Route::Here };
    match read(images, actor, repository, reference, here).await {
        Ok(Answer::Here(image)) => {
            Pull { images, actor, repository, reference, purpose }.record(&image.manifest.digest)?;
            Ok(image)
        }
        Ok(Answer::Forward(_)) | Err(ImageError::MayNotFetch) => Err(ImageError::NotFound),
        Err(ImageError::Upstream { source, .. }) if source.fault().is_missing() => Err(ImageError::NotFound),
        Err(error) => Err(error),
    }
}

struct Reader<'a> {
    images: &'a Images,
    actor: &'a Actor,
    repository: &'a RepositoryId,
    read: Read,
}

impl Reader<'_> {
    async fn find(&self, reference: &Reference) -> Result<(FoundManifest, Vec<u8>), ImageError> {
        let Self { images, repository, .. } = *self;
        let found = if self.read.needs_content {
            read_manifest(images.store(), repository, reference).await
        } else {
            let found =
                images.store().find_before_push(find_manifest(images.store(), repository, reference)).await;
            found.map(|found| found.map(|found| (found, Vec::new())))
        };
        // Otherwise the days without a quorum would count as days on which nobody wanted the image.
        if let Err(RegistryError::Read(ReadError::Unavailable(_))) = found
            && let Ok(Some(wanted)) = find_in(&images.store().metadata().read_local()?, repository, reference)
        {
            self.pull(reference).record_use(&wanted.digest)?;
        }
        found?.ok_or(ImageError::NotFound)
    }

    /// Returns the [earlier image](earlier_image) of a tag, unless the gate refuses it.
    async fn stand_in(&self, tag: &Tag) -> Result<Option<Reference>, ImageError> {
        let Self { images, repository, .. } = *self;
        let Some(image) = earlier_image(images.store(), repository, tag).await? else { return Ok(None) };
        let decision = check_image(images.gates(), repository, &image).await?;
        Ok(decision.is_none_or(|decision| decision.is_allowed()).then_some(Reference::Digest(image)))
    }

    /// Whether a client that is about to push may rely on a stored manifest. If it asks by digest, that is leased.
    async fn may_be_skipped(&self, reference: &Reference, digest: Digest) -> Result<bool, ImageError> {
        let Self { images, repository, .. } = *self;
        if let Some(push) = queued_push(images.store(), repository, reference)? {
            return Ok(push.refused.is_none());
        }
        Ok(!lacks_cached_parts(images.store(), repository, &digest)?
            && may_skip_layers(images.store(), repository, &digest).await?
            && (matches!(reference, Reference::Tag(_))
                || lease_for_push(images.store(), repository, digest).await?))
    }

    /// A client that pushes its own image below the prefix of a cache first checks whether the manifest exists.
    fn may_precede_push(&self) -> Result<bool, AccessError> {
        Ok(!self.read.needs_content && Intent::of(self.actor, self.repository)? == Intent::Push)
    }

    async fn read_through(
        &self,
        upstream: &Upstream,
        reference: &Reference,
    ) -> Result<Answer<ReadImage>, ImageError> {
        let Self { images, actor, repository, read } = *self;
        let may_fetch = may_fetch(actor, repository, upstream)?;
        let options = ReadOptions {
            wants_newest: read.wants_newest,
            needs_content: read.needs_content,
            may_precede_push: self.may_precede_push()?,
        };
        let fetcher = || match may_fetch {
            true => fetcher(images.store(), repository, read.route).unwrap_or(Fetcher::Failed),
            false => Fetcher::Denied,
        };
        let reading =
            upstream::read::read(images.upstreams(), repository, upstream, reference, options, &fetcher)
                .await?;
        let mut resolved = match reading.map_err(ImageError::of_upstream(upstream))? {
            Reading::Served(resolved) => resolved,
            Reading::Forward { node, is_cached } => {
                return Ok(Answer::Forward(Forward { node, is_cached, checks: Checked::Content }));
            }
            Reading::NotFetched(Fetcher::Denied) if !options.may_precede_push => {
                return Err(ImageError::MayNotFetch);
            }
            Reading::NotFetched(Fetcher::CutOff) => return Err(CutOff.into()),
            Reading::NotFetched(_) => return Err(ImageError::NotFound),
        };
        // After a failed layer, a pull gets the tag's previous image. A copy is for good, so it tries that layer again.
        if let Some(pending) = resolved.pending
            && read.purpose == Purpose::Copy
            && resolved.freshness != Freshness::Current
        {
            resolved.manifest = Some(self.find(&Reference::Digest(pending)).await?);
            resolved.freshness = Freshness::Current;
        }
        let digest = resolved.manifest.as_ref().ok_or(ImageError::NotFound)?.0.digest;
        self.pull(reference).refuse_recalled(&digest)?;
        if may_fetch && self.lacks_documents(upstream, &digest).await? {
            match fetcher() {
                Fetcher::Other(node) => {
                    return Ok(Answer::Forward(Forward {
                        node,
                        is_cached: true,
                        checks: Checked::Referrers(digest),
                    }));
                }
                // Without an answer, the gate decides with the stored signatures.
                Fetcher::ThisNode => {
                    _ = revalidate(
                        repository,
                        None,
                        fetch_signatures(images.upstreams(), repository, upstream, &digest),
                    )
                    .await
                }
                Fetcher::Failed | Fetcher::CutOff | Fetcher::Denied => {}
            }
        }
        let admitted = self.pull(reference).admit(&digest).await;
        // A client that has the image only checks its digest, and relies on the cache all the same. An image that is refused
        // because it has no scan is scanned once its layers are here. A copy that may go on fetches them itself, under its lease.
        if resolved.fetches_rest
            && (admitted.is_err() || !(options.may_precede_push || read.purpose == Purpose::Copy))
        {
            let scan = request_scan(images.gates().clone(), repository.clone(), digest);
            fetch_rest(images.upstreams(), repository, upstream, reference, &resolved, scan);
        }
        let ((manifest, content), freshness) =
            (resolved.manifest.ok_or(ImageError::NotFound)?, resolved.freshness);
        let is_new = is_served_as_new(images.store(), repository, upstream, reference)?;
        Ok(Answer::Here(ReadImage { manifest, content, freshness, violation: admitted?, is_new }))
    }

    /// Whether upstream has to be asked, because the gate would refuse a cached image without more signatures, or goes by
    /// VEX documents that may be out of date.
    async fn lacks_documents(&self, upstream: &Upstream, digest: &Digest) -> Result<bool, ImageError> {
        let Self { images, repository, .. } = *self;
        let Some(decision) = check_image(images.gates(), repository, digest).await? else { return Ok(false) };
        let age =
            referrers_age(images.upstreams(), repository, upstream, *digest, images.store().clock().now_ms());
        // What is missing may be pushed after its image, so it is checked more often than tags.
        let may_have_come = age.is_none_or(|(age, _)| age >= MISSING_SIGNATURES_TTL);
        let mut is_due = may_have_come && decision.lacks_signatures();
        for document in gates::needs(images.store(), repository, digest)?.statements {
            is_due |= age.is_none_or(|(_, is_fresh)| !is_fresh)
                || (may_have_come && !is_complete(images.store(), repository, &document)?);
        }
        Ok(is_due && upstream_of_image(images.store(), repository, digest)?.is_some())
    }

    fn pull<'a>(&'a self, reference: &'a Reference) -> Pull<'a> {
        let Self { images, actor, repository, read: Read { purpose, .. } } = *self;
        Pull { images, actor, repository, reference, purpose }
    }
}

/// Requests the scan that a gate waits for. After a failure, the next pull does.
async fn request_scan(gates: Gates, repository: RepositoryId, image: Digest) {
    if let Ok(Some(decision)) = check_image(&gates, &repository, &image).await {
        scan_for_gate(gates.store(), &repository, &decision).await;
    }
}
