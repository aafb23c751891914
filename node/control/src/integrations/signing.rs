//! Signs the images that are pushed to a registry, as its signing configuration requires. The job processes the events
//! of the registry. It skips signed images, so a repeated event does no harm.

use cluster_core::record::{Change, Job, Source};
use cluster_core::state;
use gates::Gates;
use proto::identity::RegistryId;

use super::signer;
use super::signer::SigningError;
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};
use crate::replication::PendingEvents;

/// Processes the events of a registry until there are no more for a while.
pub(crate) async fn sign(
    gates: &Gates,
    registry_id: &RegistryId,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let mut events = PendingEvents::new(gates.store().metadata(), Job::Signing(registry_id.clone()))?;
    while let Some(batch) = events.next(progress).await? {
        for (number, event) in batch {
            // A tag can make an image of an attachment.
            let (Change::ImagePushed(digest) | Change::TagMoved { to: Some(digest), .. }) = event.change
            else {
                continue;
            };
            // A signature would vouch for an image that nobody has pushed here.
            let image =
                state::image::image(&gates.store().metadata().read_local()?, &event.repository, &digest)?;
            if matches!(event.source.or(image.map(|image| image.source())), Some(Source::Import(_))) {
                continue;
            }
            match signer::sign_pushed(gates, &event.repository, &digest).await {
                // A retry would be refused too, so this image must not hold up the others.
                Err(SigningError::Refused(reason)) => {
                    tracing::warn!(repository = %event.repository, %digest, %reason, "image not signed");
                }
                Err(error) => {
                    events.mark_processed(number - 1).await?;
                    return Err(error.into());
                }
                Ok(()) => {}
            }
        }
    }
    Ok(events.finished())
}
