//! Keeps the manifests of images that a limit on pulls has interrupted, so that none is downloaded twice.
//!
//! They are records of the import. In the repository, platforms without their index would count as images, also for
//! lifecycle rules.

use cluster::Metadata;
use cluster_core::command::repository::MAX_DOCUMENT_BYTES;
use cluster_core::document::{self, ImportRecord};
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use cluster_core::state::import::record_id;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::manifest::Manifest;
use proto::settings::DocumentId;
use store::RegistryResult as Result;

use crate::records;

const KIND: RegistryDocument = RegistryDocument::Imported;
const FOLDER: &str = "manifests";

/// The text of a record is a line with the media type, and then the manifest.
pub(super) struct KeptManifests<'a> {
    pub(super) metadata: &'a Metadata,
    pub(super) registry: &'a RegistryId,
    pub(super) import: &'a DocumentId,
}

impl KeptManifests<'_> {
    /// Returns a manifest with its bytes.
    pub(super) fn find(&self, digest: Digest) -> Result<Option<(Manifest, Vec<u8>)>> {
        let record =
            state::document::document(&self.metadata.read_local()?, self.registry, KIND, &self.id(digest))?;
        Ok(record.and_then(|record| {
            let (media_type, content) = record.text.split_once('\n')?;
            Some((Manifest::parse(Some(media_type), content.as_bytes()).ok()?, content.into()))
        }))
    }

    /// Leaves out a manifest that is too large for a record.
    pub(super) async fn keep(&self, digest: Digest, manifest: &Manifest, content: &[u8]) -> Result<()> {
        let Ok(content) = str::from_utf8(content) else { return Ok(()) };
        let text = format!("{}\n{content}", manifest.kind.media_type());
        if text.len() <= MAX_DOCUMENT_BYTES {
            self.metadata
                .propose(document::put(self.registry, &self.id(digest), &ImportRecord(text)))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn remove_all(&self) -> Result<()> {
        records::remove_all::<ImportRecord>(self.metadata, self.registry, &record_id(self.import, FOLDER))
            .await
    }

    fn id(&self, digest: Digest) -> DocumentId {
        record_id(self.import, &format!("{FOLDER}/{digest}"))
    }
}
