//! Deletes signatures and other attachments that upstream has withdrawn.

use cluster_core::command::removal::Removal;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Cause, Source};
use cluster_core::state;
use proto::digest::Digest;
use proto::name::{Reference, Tag};
use proto::role::Role;
use proto::upstream::Upstream;
use store::Store;
use store::cache_rule::cache_author;
use store::error::Result;
use store::image_deletion::{ImageDeletion, delete_planned};

use crate::server;
use crate::{UpstreamError, UpstreamResult, Upstreams, log_refresh_error};

/// Drops what is attached by a fallback tag that upstream no longer has. False: it stays, or this is another tag.
pub(super) async fn drop_withdrawn_tag(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
) -> bool {
    let read = || -> Result<_> {
        let reader = upstreams.store().metadata().read_local()?;
        Ok(state::image::subject_of_tag(&reader, repository, tag)?
            .zip(state::tag::tag(&reader, repository, tag)?))
    };
    let Ok(Some((subject, record))) = read() else { return false };
    let Ok(server) = server::server(upstreams, &repository.registry, upstream).await else {
        return false;
    };
    if server.remote.hides_tag(&upstream.repository, tag).await {
        return false;
    }
    let dropped = drop_withdrawn(upstreams, repository, upstream, subject, vec![record.digest]).await;
    dropped.inspect_err(|error| log_refresh_error(repository, error)).unwrap_or(false)
}

/// Deletes those of a subject's attachments that were only fetched, if upstream still has the subject: a registry
/// that has lost or hides an image says nothing about its signatures. Returns whether it deleted any.
pub(super) async fn drop_withdrawn(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    subject: Digest,
    withdrawn: Vec<Digest>,
) -> UpstreamResult<bool> {
    let plans =
        plan_withdrawals(upstreams.store(), repository, upstream, &withdrawn).map_err(UpstreamError::from)?;
    if plans.is_empty() || upstream.import.is_some() {
        return Ok(false);
    }
    let server = server::server(upstreams, &repository.registry, upstream).await?;
    match server
        .request(
            &upstream.repository,
            server.remote.resolve(&upstream.repository, &Reference::Digest(subject)),
        )
        .await
    {
        Err(error) if error.fault().is_missing() => return Ok(false),
        found => found?,
    };
    let mut has_dropped = false;
    for plan in plans {
        let digest = plan.digest;
        if delete_planned(upstreams.store(), plan, &cache_author())
            .await
            .map_err(UpstreamError::from)?
            .is_ok()
        {
            tracing::info!(%repository, %subject, %digest, "upstream has withdrawn an attached artifact: deleted it here");
            has_dropped = true;
        }
    }
    Ok(has_dropped)
}

fn plan_withdrawals(
    store: &Store,
    repository: &RepositoryId,
    upstream: &Upstream,
    withdrawn: &[Digest],
) -> Result<Vec<ImageDeletion>> {
    let (reader, mut plans) = (store.metadata().read_local()?, Vec::new());
    for digest in withdrawn {
        // Upstream never had the signatures that the cluster has made.
        let is_own = state::image::image(&reader, repository, digest)?
            .is_some_and(|image| image.source() == Source::Cluster);
        if !is_own && state::image::role(&reader, repository, digest)? == Some(Role::Attachment) {
            plans.extend(ImageDeletion::plan(
                &reader,
                repository,
                &Reference::Digest(*digest),
                Cause::Upstream(Source::of_upstream(upstream)),
                Removal::Delete,
            )?);
        }
    }
    Ok(plans)
}
