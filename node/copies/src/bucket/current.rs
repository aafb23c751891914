//! The bucket as the state describes it.

use cluster::{StateReader, StorageError};
use cluster_core::record::{BucketRecord, RegistryDocument, format_cluster_id};
use cluster_core::state::{self, StateError};
use proto::admin::bucket::{BucketMode, StoredBucket};
use proto::identity::RegistryId;
use proto::settings::DocumentId;

#[derive(Clone, Debug)]
pub struct CurrentBucket {
    pub record: BucketRecord,
    pub stored: StoredBucket,
    /// False in a restored cluster, until it takes the bucket over.
    pub is_own: bool,
    /// Registry of the document and of the credential.
    pub registry: RegistryId,
    pub created_ms: u64,
}

impl CurrentBucket {
    /// `None`: the cluster has no bucket, or this edge does not get its document.
    pub fn read(reader: &StateReader) -> Result<Option<Self>, StateError<StorageError>> {
        let Some(record) = state::bucket::bucket(reader)? else { return Ok(None) };
        let Some(cluster) = state::cluster::cluster(reader)? else { return Ok(None) };
        let document = state::document::document(
            reader,
            &cluster.registry,
            RegistryDocument::Bucket,
            &DocumentId::singleton(),
        )?;
        Ok(document.and_then(|document| {
            let stored: StoredBucket = serde_json::from_str(&document.text).ok()?;
            let is_own = stored.cluster_id == format_cluster_id(cluster.cluster_id);
            Some(Self { record, stored, is_own, registry: cluster.registry, created_ms: document.created_ms })
        }))
    }

    pub fn mode(&self) -> BucketMode {
        match (self.record.is_active(), self.is_own) {
            (false, _) => BucketMode::Removing,
            (true, false) => BucketMode::ReadOnly,
            (true, true) => BucketMode::Active,
        }
    }
}
