//! Fetches the manifests that refer to an image in its upstream registry, such as signatures and bills of materials.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_core::command::removal::Removal;
use cluster_core::key::RepositoryId;
use cluster_core::plan::fetch::{Answer, Freshness, Outcome, REFRESH_TIMEOUT};
use cluster_core::record::{Cause, Source};
use cluster_core::state;
use cluster_core::state::image::{Extent, whole};
use futures::StreamExt as _;
use macros::boxed;
use proto::digest::Digest;
use proto::image_manifests::MAX_MANIFESTS;
use proto::name::Reference;
use proto::name::Tag;
use proto::referrer::cosign_tags;
use proto::role::Role;
use proto::upstream::Upstream;

use super::Withdrawals;
use super::author;
use super::imports::can_do_without;
use super::running::Part;
use super::whole_image::unless_absent;
use super::{PullThroughCache, UpstreamError, UpstreamResult, log_refresh_error};
use crate::registry::Registry;
use crate::registry::error::Result;
use crate::registry::image_deletion::ImageDeletion;
use crate::registry::scan::referrers;
use crate::telemetry::log::error_chain;

const MAX_CONCURRENT_MANIFESTS: usize = 4;

impl PullThroughCache {
    /// Makes sure that the manifests that refer to `subject` upstream are here too, without their layers. Drops those that
    /// upstream no longer lists. Dropping the future does not stop the fetch.
    #[boxed]
    pub async fn refresh_referrers(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        subject: Digest,
        withdrawals: Withdrawals,
    ) -> UpstreamResult<()> {
        let (this, registry, upstream) = (self.clone(), registry.clone(), upstream.clone());
        let (id, repository) = (repository, repository.clone());
        let work = async move {
            match this.fetch_referrers(&registry, &repository, &upstream, subject, withdrawals).await {
                Err(error) if can_do_without(&registry, &repository, &upstream, &error) => Ok(()),
                fetched => fetched,
            }
        };
        self.0.running.share(id, Part::Referrers(subject, withdrawals), work).await
    }

    /// Returns the time since the referrers of an image were last compared with upstream, and whether the result is still
    /// valid.
    pub fn referrers_age(
        &self,
        repository: &RepositoryId,
        upstream: &Upstream,
        subject: Digest,
        now_ms: u64,
    ) -> Option<(Duration, bool)> {
        let answer = *self.0.referrer_answers.lock().get(&(repository.clone(), subject))?;
        let (age, ttl) = (answer.age(now_ms)?, self.ttl(upstream));
        Some((age, age < ttl && answer.is_valid(ttl, now_ms)))
    }

    /// Records that another node has compared the referrers of an image with upstream.
    pub fn record_forwarded_referrers(&self, repository: &RepositoryId, subject: Digest, at_ms: u64) {
        let answer = Answer { at_ms, outcome: Outcome::Forwarded(subject) };
        self.0.referrer_answers.lock().put((repository.clone(), subject), answer);
    }

    async fn fetch_referrers(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        subject: Digest,
        withdrawals: Withdrawals,
    ) -> UpstreamResult<()> {
        let server = self.server(registry, &repository.registry, upstream).await?;
        // Read first: a referrer that arrives during the request may be newer than the list.
        let known = known_referrers(registry, repository, &subject).map_err(UpstreamError::from)?;
        let (listed, is_complete) =
            server.request(server.remote.referrers(&upstream.repository, &subject)).await?;
        if is_complete {
            let withdrawn = known.into_iter().filter(|referrer| !listed.contains(referrer)).collect();
            self.drop_withdrawn(registry, repository, upstream, (subject, withdrawn), withdrawals).await?;
        }
        let missing = missing_manifests(registry, repository, &listed).map_err(UpstreamError::from)?;
        let fetches = missing.into_iter().map(|referrer| async move {
            self.refresh(registry, repository, upstream, &Reference::Digest(referrer)).await.map(drop)
        });
        let mut fetches =
            futures::stream::iter(fetches.collect::<Vec<_>>()).buffer_unordered(MAX_CONCURRENT_MANIFESTS);
        // An image is often signed shortly after its push, so an empty list is soon checked again.
        let mut uses_full_ttl = !listed.is_empty();
        while let Some(fetched) = fetches.next().await {
            match fetched {
                // Deleted upstream since it was listed.
                Err(error) if error.is_missing() => {}
                // For example a manifest of an unsupported type. The other referrers are still fetched.
                Err(error) if error.is_unusable() => {
                    uses_full_ttl = false;
                    let reason = error_chain(&error);
                    tracing::warn!(%repository, %subject, reason, "cannot store a referrer from upstream");
                }
                fetched => fetched?,
            }
        }
        let outcome = if uses_full_ttl { Outcome::Names(subject) } else { Outcome::Missing };
        let answer = Answer { at_ms: registry.clock.now_ms(), outcome };
        self.0.referrer_answers.lock().put((repository.clone(), subject), answer);
        Ok(())
    }

    /// Compares everything that is attached to an image or to its platforms with upstream, and drops what upstream has
    /// withdrawn, whatever the gate.
    #[boxed]
    pub async fn refresh_attachments(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        image: Digest,
    ) -> UpstreamResult<()> {
        let read = || -> Result<_> {
            let (reader, mut parts) = (registry.metadata.read_local()?, Vec::new());
            for part in whole(&reader, repository, &image, Extent::Parts)?.unwrap_or_default().digests() {
                parts.push((part, state::image::attached_tags(&reader, repository, &part, MAX_MANIFESTS)?));
            }
            Ok(parts)
        };
        for (part, tags) in read().map_err(UpstreamError::from)? {
            self.refresh_referrers(registry, repository, upstream, part, Withdrawals::Always).await?;
            for tag in BTreeSet::from_iter(tags.into_iter().map(|(tag, _)| tag).chain(cosign_tags(&part))) {
                self.forget_missing(repository, upstream, &Reference::Tag(tag.clone()));
                match self.fetch_tag(registry, repository, upstream, &tag).await {
                    Err(error) if error.is_missing() => {
                        _ = self
                            .drop_withdrawn_tag(registry, repository, upstream, &tag, Withdrawals::Always)
                            .await
                    }
                    fetched => unless_absent(fetched)?,
                }
            }
        }
        Ok(())
    }

    /// Drops what is attached by a fallback tag that upstream no longer has. False: it stays, or this is another tag.
    pub(super) async fn drop_withdrawn_tag(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        tag: &Tag,
        withdrawals: Withdrawals,
    ) -> bool {
        let read = || -> Result<_> {
            let reader = registry.metadata.read_local()?;
            Ok(state::image::subject_of_tag(&reader, repository, tag)?
                .zip(state::tag::tag(&reader, repository, tag)?))
        };
        let Ok(Some((subject, record))) = read() else { return false };
        let Ok(server) = self.server(registry, &repository.registry, upstream).await else { return false };
        if server.remote.hides_tag(&upstream.repository, tag).await {
            return false;
        }
        let dropped = self
            .drop_withdrawn(registry, repository, upstream, (subject, vec![record.digest]), withdrawals)
            .await;
        dropped.inspect_err(|error| log_refresh_error(repository, error)).unwrap_or(false)
    }

    /// Deletes those of a subject's attachments that were only fetched, if upstream still has the subject: a registry
    /// that has lost or hides an image says nothing about its signatures. Returns whether it deleted any.
    async fn drop_withdrawn(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        (subject, withdrawn): (Digest, Vec<Digest>),
        withdrawals: Withdrawals,
    ) -> UpstreamResult<bool> {
        let plans = plan_withdrawals(registry, (repository, upstream), &withdrawn, withdrawals)
            .map_err(UpstreamError::from)?;
        if plans.is_empty() || upstream.import.is_some() {
            return Ok(false);
        }
        let server = self.server(registry, &repository.registry, upstream).await?;
        match server.request(server.remote.resolve(&upstream.repository, &Reference::Digest(subject))).await {
            Err(error) if error.is_missing() => return Ok(false),
            found => found?,
        };
        let mut has_dropped = false;
        for plan in plans {
            let digest = plan.digest;
            if registry.delete_planned(plan, &author()).await.map_err(UpstreamError::from)?.is_ok() {
                tracing::info!(%repository, %subject, %digest, "upstream has withdrawn an attached artifact: deleted it here");
                has_dropped = true;
            }
        }
        Ok(has_dropped)
    }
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

fn missing_manifests(
    registry: &Registry,
    repository: &RepositoryId,
    listed: &[Digest],
) -> Result<Vec<Digest>> {
    let reader = registry.metadata.read_local()?;
    let mut missing = Vec::new();
    for digest in listed {
        if state::manifest::manifest(&reader, repository, digest)?.is_none() {
            missing.push(*digest);
        }
    }
    Ok(missing)
}

fn known_referrers(registry: &Registry, repository: &RepositoryId, subject: &Digest) -> Result<Vec<Digest>> {
    referrers(&registry.metadata.read_local()?, repository, subject, |digest, _| Some(digest))
}

fn plan_withdrawals(
    registry: &Registry,
    (repository, upstream): (&RepositoryId, &Upstream),
    withdrawn: &[Digest],
    withdrawals: Withdrawals,
) -> Result<Vec<ImageDeletion>> {
    let (reader, mut plans) = (registry.metadata.read_local()?, Vec::new());
    if withdrawn.is_empty()
        || (withdrawals == Withdrawals::UnlessGated && registry.has_old_signature_gate(repository)?)
    {
        return Ok(plans);
    }
    for digest in withdrawn {
        if state::image::role(&reader, repository, digest)? == Some(Role::Attachment) {
            let how = (Cause::Upstream(Source::of_upstream(upstream)), Removal::Delete);
            plans.extend(ImageDeletion::plan(&reader, repository, &Reference::Digest(*digest), how)?);
        }
    }
    Ok(plans)
}
