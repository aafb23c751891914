//! Lists the images that an export or a scanner covers, for a run that a person has started.

use proto::identity::RegistryId;
use proto::integration::ImageFilter;
use store::tagged_images::{TaggedImage, images};
use store::{RegistryError, Store};

use crate::job_run::error::JobError;

/// Returns the images in the repositories that the filter of an integration selects.
pub(crate) async fn selected_images(
    store: &Store,
    registry_id: &RegistryId,
    filter: &ImageFilter,
) -> Result<Vec<TaggedImage>, JobError> {
    let (reader, registry_id, filter) = (store.metadata().read().await?, registry_id.clone(), filter.clone());
    let list = move || images(&reader, &registry_id, |name| filter.matches_repository(name));
    Ok(tokio::task::spawn_blocking(list).await.map_err(|_| RegistryError::Unexpected)??)
}
