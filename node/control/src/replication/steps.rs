//! Replicates images to other registries of the cluster, by Amazon ECR's rules.

use auth::authorizer::Authorizer;
use cluster::StateReader;
use cluster_core::command::image::{ImageCommand, RecordReplica};
use cluster_core::command::{Author, ImageRefusal};
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::{Step, TagSelection};
use cluster_core::record::Job;
use cluster_core::state;
use cluster_core::state::image::order::{Destination, Outgoing, Sender, place};
use node_core::images::copy::{CopyKind, ImageCopy, ImageCopyError, ImmutableTags, copy_image};
use node_core::images::{self, CompleteImage, ImageError};
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::image_manifests::ImageManifest;
use proto::name::Tag;
use proto::replication::{ReplicatedChanges, ReplicationRules};
use proto::route::Route;
use proto::settings::{DocumentId, Scenario};
use runtime::telemetry::log::error_chain;
use store::removal::remove;
use store::tagged_images::tags_pointing_to;
use store::{ManifestRefusal, RefusableResult, RegistryError, RegistryResult as Result};
use upstream::Upstreams;

use super::admission::Admission;
use super::deletion;
use super::push_order::PushTicket;
use crate::dead_letter::{DeadLetters, Retry, Setback};
use crate::lifecycle::plan::report_pulls_for_plan;

/// Replication from one registry to another.
pub(crate) struct Replication<'a> {
    pub(crate) upstreams: &'a Upstreams,
    pub(crate) authorizer: &'a Authorizer,
    pub(crate) source: &'a RegistryId,
    pub(crate) target: &'a RegistryId,
    pub(crate) rules: ReplicationRules,
    /// The backfill for which images are copied, if any.
    pub(crate) backfill: Option<&'a DocumentId>,
}

impl Replication<'_> {
    /// Executes a replication step if the rules include it. Cancel safe and idempotent.
    ///
    /// # Errors
    /// Only failures of the whole cluster. An image that fails is set aside instead.
    pub(crate) async fn execute(&self, step: Step, ticket: &PushTicket) -> Result<()> {
        let (Step::Copy { repository, .. }
        | Step::Untag { repository, .. }
        | Step::Delete { repository, .. }) = &step;
        let Some(replicated_kinds) = self.rules.replicated_changes(&repository.name, self.target) else {
            return match &step {
                Step::Copy { repository, digest, .. } => self.settle(repository, *digest, None).await,
                _ => Ok(()),
            };
        };
        let there = RepositoryId { registry: self.target.clone(), name: repository.name.clone() };
        if let Step::Copy { repository, digest, tags } = &step {
            return self.copy(repository, *digest, tags, &there, ticket).await.map(drop);
        }
        if replicated_kinds == ReplicatedChanges::Pushes {
            return Ok(());
        }
        if !self.admission(&self.upstreams.store().metadata().read_local()?, &there).admits_deletions()? {
            tracing::info!(?step, to = %self.target, "deletion not replicated: the target's policy lacks ecr:ReplicateImageDelete");
            return Ok(());
        }
        ticket.wait().await;
        if matches!(&step, Step::Untag { cause, .. } | Step::Delete { cause, .. } if cause.expiry().is_some())
        {
            report_pulls_for_plan(self.upstreams.store()).await;
        }
        loop {
            // The steps before this one must be visible, since they may have removed the image's tags.
            let reader = self.upstreams.store().metadata().read().await?;
            let route =
                step.deletion_route(&Sender::new(&reader, repository, &destination(&reader, &there)?)?)?;
            let Some(route) = route else { return Ok(()) };
            let planned = tokio::task::block_in_place(|| deletion::command(&reader, &step, &there))?;
            drop(reader);
            let Some(command) = planned else { return Ok(()) };
            match remove(self.upstreams.store(), command, Some(&self.author(route))).await? {
                Ok(_) | Err(ImageRefusal::NotFound) => return Ok(()),
                // A cache or a prefetch rule has changed.
                Err(ImageRefusal::Changed) => {}
                Err(reason) => {
                    tracing::info!(?step, to = %self.target, ?reason, "deletion not replicated: the replica keeps the image");
                    return Ok(());
                }
            }
        }
    }

    /// Copies an image with those of `tags` that point to it. If the image cannot be copied, returns the failure code
    /// and stores it with the image. Does nothing if the image was deleted.
    pub(crate) async fn copy(
        &self,
        repository: &RepositoryId,
        digest: Digest,
        tags: &TagSelection,
        target_repository: &RepositoryId,
        ticket: &PushTicket,
    ) -> Result<Option<String>> {
        if self.is_lost_where_it_came_from(repository, digest, target_repository)? {
            return Ok(Some("UnableToReplicate".to_owned()));
        }
        let is_admitted = self
            .admission(&self.upstreams.store().metadata().read_local()?, target_repository)
            .admits_images()?;
        let failure = if !is_admitted {
            let reason = "the policy of the target registry does not allow the replication";
            Some((("AccessDenied", Retry::Rarely), reason.to_owned()))
        } else {
            let copied = match images::complete(self.upstreams, repository, digest, images::Completion::Job)
                .await
            {
                Ok(image) => self.copy_admitted(repository, image, tags, target_repository, ticket).await,
                Err(ImageError::Upstream { source, .. }) => Ok(Err(ImageCopyError::Upstream(source))),
                Err(ImageError::TooMany(refusal)) => Ok(Err(refusal.into())),
                Err(ImageError::Recalled(recalled)) => Ok(Err(ManifestRefusal::Recalled(recalled).into())),
                Err(ImageError::Registry(error)) => Err(error),
                Err(_) => Ok(Err(ImageCopyError::NotFound)),
            };
            match copied {
                Ok(Ok(())) => None,
                // The deletion of the image is replicated by its own event.
                Ok(Err(ImageCopyError::NotFound)) => {
                    return self.settle(repository, digest, None).await.map(|()| None);
                }
                Ok(Err(refusal)) => Some((failure_code(&refusal), error_chain(&refusal))),
                Err(RegistryError::OverQuota(quota)) => Some((OVER_QUOTA, quota.to_string())),
                Err(error) => return Err(error),
            }
        };
        self.settle(repository, digest, failure.clone().map(|((_, retry), reason)| (retry, reason))).await?;
        let failure = failure.map(|((code, _), _)| code.to_owned());
        let result = RecordReplica {
            repository: repository.clone(),
            digest,
            to: self.target.clone(),
            failure: failure.clone(),
            backfill: self.backfill.cloned(),
        };
        self.upstreams.store().metadata().propose(ImageCommand::RecordReplica(result).into()).await?;
        Ok(failure)
    }

    /// Whether a backfill is asked for an image that it does not send back, and that the target lacks. It must not count as
    /// copied.
    fn is_lost_where_it_came_from(
        &self,
        from: &RepositoryId,
        digest: Digest,
        to: &RepositoryId,
    ) -> Result<bool> {
        let reader = self.upstreams.store().metadata().read_local()?;
        let has = |id| state::manifest::manifest(&reader, id, &digest).map(|found| found.is_some());
        if self.backfill.is_none() || has(to)? || !has(from)? {
            return Ok(false);
        }
        let image = ImageManifest { digest, tags: state::tag::tags_of_manifest(&reader, from, &digest)? };
        let is_theirs = Sender::new(&reader, from, &destination(&reader, to)?)?.image(&[image])?.is_empty();
        if is_theirs {
            tracing::warn!(%from, %digest, "a backfill sends no image back to where it came from: use `shoal image copy`");
        }
        Ok(is_theirs)
    }

    async fn settle(
        &self,
        repository: &RepositoryId,
        digest: Digest,
        setback: Option<Setback>,
    ) -> Result<()> {
        let job = &Job::Replication(self.source.clone(), self.target.clone());
        let letters = DeadLetters { store: self.upstreams.store(), job };
        letters.settle(letters.image_event(repository, digest), setback).await
    }

    async fn copy_admitted(
        &self,
        from: &RepositoryId,
        CompleteImage { whole, lease: _lease, .. }: CompleteImage,
        tags: &TagSelection,
        to: &RepositoryId,
        ticket: &PushTicket,
    ) -> RefusableResult<(), ImageCopyError> {
        let (mut manifests, reader) = (whole.manifests, self.upstreams.store().metadata().read_local()?);
        let Some(image) = manifests.last_mut() else { return Ok(Err(ImageCopyError::NotFound)) };
        // A failed copy may have left out other tags, and this one clears its status.
        let replicas = state::image::replicas(&reader, from, &image.digest)?;
        let has_failed = replicas.iter().any(|(to, last)| to == self.target && last.failure.is_some());
        let tags = if has_failed { &TagSelection::All } else { tags };
        let outgoing = tokio::task::block_in_place(|| {
            image.tags = tags_pointing_to(&reader, from, &image.digest, tags)?;
            Sender::new(&reader, from, &destination(&reader, to)?)?.image(std::slice::from_ref(image))
        })?;
        drop(reader);
        let changes = self.rules.replicated_changes(&from.name, self.target);
        let kind = CopyKind::Replication {
            passes_deletions: changes.is_some_and(|changes| changes != ReplicatedChanges::Pushes),
        };
        let mut result = Ok(());
        for (route, tags) in outgoing.into_iter().flat_map(tags_by_route) {
            let mut manifests = manifests.clone();
            if let Some(image) = manifests.last_mut() {
                image.tags = tags;
            }
            let (scenario, immutable_tags, by) =
                (Scenario::Replication, ImmutableTags::Skip, self.author(route));
            let copy = ImageCopy { from, manifests, to, scenario, immutable_tags, kind, by };
            result = result.and(copy_image(self.upstreams, copy, ticket.previous.as_ref()).await?);
        }
        Ok(result)
    }

    fn admission<'b>(&'b self, reader: &'b StateReader, to: &'b RepositoryId) -> Admission<'b> {
        Admission { authorizer: self.authorizer, reader, from: self.source, to }
    }

    fn author(&self, route: Route) -> Author {
        Author {
            replicated_from: Some(self.source.clone()),
            route: Some(route),
            ..Author::from(state::image::REPLICATION_AUTHOR)
        }
    }
}

fn destination(reader: &StateReader, id: &RepositoryId) -> state::StateResult<Destination, StateReader> {
    Ok(Destination { place: Some(place(reader, id)?), import_author: None })
}

/// Groups the tags of an image, because one command has one route. Never empty.
fn tags_by_route(Outgoing { route, tags, .. }: Outgoing) -> Vec<(Route, Vec<Tag>)> {
    let groups = tags.chunk_by(|(_, one), (_, next)| one == next);
    let groups: Vec<_> = groups
        .map(|group| (group[0].1.clone(), group.iter().map(|(tag, _)| tag.clone()).collect()))
        .collect();
    if groups.is_empty() { vec![(route, Vec::new())] } else { groups }
}

const OVER_QUOTA: (&str, Retry) = ("LimitExceeded", Retry::Soon);

/// Returns the code of a failure in ECR's API, and when the image is tried again.
fn failure_code(refusal: &ImageCopyError) -> (&'static str, Retry) {
    match refusal {
        ImageCopyError::NotFound => ("ImageNotFound", Retry::Rarely),
        ImageCopyError::Upstream(_) => ("UpstreamUnavailable", Retry::Soon),
        ImageCopyError::Refused(ManifestRefusal::Recalled(_)) => ("ImageRecalled", Retry::Soon),
        ImageCopyError::LayerLost(_) => ("LayerInaccessible", Retry::Soon),
        ImageCopyError::Refused(ManifestRefusal::OverQuota(_)) => OVER_QUOTA,
        ImageCopyError::TooMany(_) => ("LimitExceeded", Retry::Rarely),
        ImageCopyError::Refused(_) => ("UnableToReplicate", Retry::Rarely),
    }
}
