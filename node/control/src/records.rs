//! Records in which exports and imports keep their work. They are documents without an author, whose ids begin with the
//! name of the export or import and a slash.

use cluster::Metadata;
use cluster_core::document::{Document, deletion};
use cluster_core::state;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use store::{BATCH_SIZE, RegistryError, RegistryResult as Result, propose_all};

/// Deletes the records of an export or import that was removed.
pub(crate) async fn remove_all<T: Document>(
    metadata: &Metadata,
    registry: &RegistryId,
    owner: &DocumentId,
) -> Result<()> {
    let prefix = format!("{owner}/");
    let mut after: DocumentId = prefix.parse().map_err(|_| RegistryError::Unexpected)?;
    loop {
        let mut own =
            state::document::documents(&metadata.read_local()?, registry, T::KIND, Some(&after), BATCH_SIZE)?
                .items;
        own.retain(|(id, _)| id.as_str().starts_with(&prefix));
        let Some((last, _)) = own.last() else { return Ok(()) };
        after = last.clone();
        propose_all(metadata, own.into_iter().map(|(id, _)| deletion::<T>(registry, &id))).await?;
    }
}
