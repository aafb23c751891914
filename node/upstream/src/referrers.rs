//! Fetches the manifests that refer to an image in its upstream registry, such as signatures and bills of materials.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_core::key::RepositoryId;
use cluster_core::plan::fetch::{Answer, Freshness, Outcome, REFRESH_TIMEOUT};
use cluster_core::state;
use cluster_core::state::image::{Extent, whole};
use futures::StreamExt as _;
use macros::boxed;
use outgoing::Fault;
use proto::digest::Digest;
use proto::image_manifests::MAX_MANIFESTS;
use proto::name::Reference;
use proto::referrer::cosign_tags;
use proto::upstream::Upstream;
use runtime::telemetry::log::error_chain;
use store::Store;
use store::attachments::pick_referrers;
use store::error::Result;

use crate::error::unless_absent;
use crate::imports::can_do_without;
use crate::running::Part;
use crate::server;
use crate::shared_run::fetch_by_digest;
use crate::tag::fetch_attached_tag;
use crate::withdrawal::{drop_withdrawn, drop_withdrawn_tag};
use crate::{UpstreamError, UpstreamResult, Upstreams, log_refresh_error};

const MAX_CONCURRENT_MANIFESTS: usize = 4;

/// Makes sure that the manifests that refer to `subject` upstream are here too, without their layers. Drops those that
/// upstream no longer lists. Dropping the future does not stop the fetch.
#[boxed]
pub async fn refresh_referrers(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    subject: Digest,
) -> UpstreamResult<()> {
    let upstream = upstream.clone();
    let work = |upstreams: Upstreams, repository| async move {
        match fetch_referrers(&upstreams, &repository, &upstream, subject).await {
            Err(error) if can_do_without(upstreams.store(), &repository, &upstream, &error) => Ok(()),
            fetched => fetched,
        }
    };
    upstreams.share(repository, Part::Referrers(subject), work).await
}

/// Returns the time since the referrers of an image were last compared with upstream, and whether the result is still
/// valid.
pub fn referrers_age(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    subject: Digest,
    now_ms: u64,
) -> Option<(Duration, bool)> {
    let answer = *upstreams.0.referrer_answers.lock().get(&(repository.clone(), subject))?;
    let (age, ttl) = (answer.age(now_ms)?, upstreams.ttl(upstream));
    Some((age, age < ttl && answer.is_valid(ttl, now_ms)))
}

/// Records that another node has compared the referrers of an image with upstream.
pub fn record_forwarded_referrers(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    subject: Digest,
    at_ms: u64,
) {
    let answer = Answer { at_ms, outcome: Outcome::Forwarded(subject) };
    upstreams.0.referrer_answers.lock().put((repository.clone(), subject), answer);
}

async fn fetch_referrers(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    subject: Digest,
) -> UpstreamResult<()> {
    let server = server::server(upstreams, &repository.registry, upstream).await?;
    // Read first: a referrer that arrives during the request may be newer than the list.
    let known = known_referrers(upstreams.store(), repository, &subject).map_err(UpstreamError::from)?;
    let (listed, is_complete) =
        server.request(&upstream.repository, server.remote.referrers(&upstream.repository, &subject)).await?;
    if is_complete {
        let withdrawn = known.into_iter().filter(|referrer| !listed.contains(referrer)).collect();
        drop_withdrawn(upstreams, repository, upstream, subject, withdrawn).await?;
    }
    let missing = missing_manifests(upstreams.store(), repository, &listed).map_err(UpstreamError::from)?;
    let fetches =
        missing.into_iter().map(|referrer| fetch_by_digest(upstreams, repository, upstream, referrer));
    let mut fetches =
        futures::stream::iter(fetches.collect::<Vec<_>>()).buffer_unordered(MAX_CONCURRENT_MANIFESTS);
    // An image is often signed shortly after its push, so an empty list is soon checked again.
    let mut uses_full_ttl = !listed.is_empty();
    while let Some(fetched) = fetches.next().await {
        match fetched {
            // Deleted upstream since it was listed.
            Err(error) if error.fault().is_missing() => {}
            // For example a manifest of an unsupported type. The other referrers are still fetched.
            Err(error) if error.fault() == Fault::Unusable => {
                uses_full_ttl = false;
                let reason = error_chain(&error);
                tracing::warn!(%repository, %subject, reason, "cannot store a referrer from upstream");
            }
            fetched => fetched?,
        }
    }
    let outcome = if uses_full_ttl { Outcome::Names(subject) } else { Outcome::Missing };
    let answer = Answer { at_ms: upstreams.store().clock().now_ms(), outcome };
    upstreams.0.referrer_answers.lock().put((repository.clone(), subject), answer);
    Ok(())
}

/// Compares everything that is attached to an image or to its platforms with upstream, and drops what upstream has
/// withdrawn.
#[boxed]
pub async fn refresh_attachments(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    image: Digest,
) -> UpstreamResult<()> {
    let read = || -> Result<_> {
        let (reader, mut parts) = (upstreams.store().metadata().read_local()?, Vec::new());
        for part in whole(&reader, repository, &image, Extent::Parts)?.unwrap_or_default().digests() {
            parts.push((part, state::image::attached_tags(&reader, repository, &part, MAX_MANIFESTS)?));
        }
        Ok(parts)
    };
    for (part, tags) in read().map_err(UpstreamError::from)? {
        refresh_referrers(upstreams, repository, upstream, part).await?;
        for tag in BTreeSet::from_iter(tags.into_iter().map(|(tag, _)| tag).chain(cosign_tags(&part))) {
            upstreams.forget_missing(repository, upstream, &Reference::Tag(tag.clone()));
            match fetch_attached_tag(upstreams, repository, upstream, &tag).await {
                Err(error) if error.fault().is_missing() => {
                    _ = drop_withdrawn_tag(upstreams, repository, upstream, &tag).await
                }
                fetched => unless_absent(fetched)?,
            }
        }
    }
    Ok(())
}

/// Waits some seconds for the refresh of attachments that were last compared `age` ago. A failure only makes them stale.
pub async fn revalidate(
    repository: &RepositoryId,
    age: Option<Duration>,
    refresh: impl Future<Output = UpstreamResult<()>>,
) -> Freshness {
    match tokio::time::timeout(REFRESH_TIMEOUT, refresh).await {
        Ok(Ok(())) => return Freshness::Current,
        Ok(Err(error)) => log_refresh_error(repository, &error),
        Err(_) => {}
    }
    Freshness::Stale(age)
}

fn missing_manifests(store: &Store, repository: &RepositoryId, listed: &[Digest]) -> Result<Vec<Digest>> {
    let reader = store.metadata().read_local()?;
    let mut missing = Vec::new();
    for digest in listed {
        if state::manifest::manifest(&reader, repository, digest)?.is_none() {
            missing.push(*digest);
        }
    }
    Ok(missing)
}

fn known_referrers(store: &Store, repository: &RepositoryId, subject: &Digest) -> Result<Vec<Digest>> {
    pick_referrers(&store.metadata().read_local()?, repository, subject, |digest, _| Some(digest))
}
