//! Signs the images that are pushed to a registry, as its signing configuration requires. The job processes the events
//! of the registry. It skips signed images, so a repeated event does no harm.

use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, Job, Source};
use cluster_core::state;
use gates::Gates;
use proto::digest::Digest;
use proto::identity::RegistryId;
use runtime::telemetry::log::error_chain;
use store::RegistryError;

use super::signer;
use super::signer::SigningError;
use crate::dead_letter::{DeadLetters, Retry, image_of};
use crate::job_run::error::JobError;
use crate::job_run::events::PendingEvents;
use crate::job_run::progress::{JobProgress, JobResult};

/// Processes the events of a registry until there are no more for a while.
pub(crate) async fn sign(
    gates: &Gates,
    registry_id: &RegistryId,
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let (store, job) = (gates.store(), &Job::Signing(registry_id.clone()));
    let letters = DeadLetters { store, job };
    for (repository, digest) in letters.due(is_requested)?.iter().filter_map(image_of) {
        sign_image(gates, letters, &repository, digest, None).await?;
    }
    let mut events = PendingEvents::new(store.metadata(), job, progress)?;
    while let Some(batch) = events.next().await? {
        for (number, event) in batch {
            // A tag can make an image of an attachment.
            let (Change::ImagePushed(digest) | Change::TagMoved { to: Some(digest), .. }) = event.change
            else {
                continue;
            };
            // A signature would vouch for an image that nobody has pushed here.
            let image = state::image::image(&store.metadata().read_local()?, &event.repository, &digest)?;
            let source = event.source.or(image.map(|image| image.source()));
            if matches!(source, Some(Source::Import(_))) {
                continue;
            }
            if let Err(error) = sign_image(gates, letters, &event.repository, digest, source).await {
                events.mark_processed(number - 1).await?;
                return Err(error);
            }
        }
    }
    Ok(events.finished())
}

/// Sets the image aside if its repository refuses the signature, so that it does not hold up the others.
async fn sign_image(
    gates: &Gates,
    letters: DeadLetters<'_>,
    repository: &RepositoryId,
    digest: Digest,
    source: Option<Source>,
) -> Result<(), JobError> {
    let setback = match signer::sign_pushed(gates, repository, &digest, source).await {
        Ok(()) => None,
        Err(error @ (SigningError::Refused(_) | SigningError::Registry(RegistryError::OverQuota(_)))) => {
            Some((Retry::Soon, error_chain(&error)))
        }
        Err(error) => return Err(error.into()),
    };
    Ok(letters.settle(letters.image_event(repository, digest), setback).await?)
}
