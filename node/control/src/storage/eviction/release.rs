//! Checks the object and releases the copy, before a full node evicts a blob of the bucket. It may be the last on a disk.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::Metadata;
use cluster_core::command::{Command, ConfirmCopies};
use cluster_core::plan::cache::{LocalCopy, keep_reason};
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::record::BlobRecord;
use cluster_core::state;
use copies::bucket::HomeBucket;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::identity::NodeId;
use store::RegistryError;

use crate::storage::bucket_copy::check_object;

/// Time for which other copies go first after the check of an object has failed.
const DOUBT_TIME: Duration = Duration::from_secs(20);

pub(super) struct Releases {
    node: NodeId,
    metadata: Metadata,
    bucket: Arc<HomeBucket>,
    doubts: Mutex<HashMap<Digest, Instant>>,
}

impl Releases {
    pub(super) fn new(node: NodeId, metadata: Metadata, bucket: Arc<HomeBucket>) -> Self {
        Self { node, metadata, bucket, doubts: Mutex::default() }
    }

    /// Returns the record if deleting this node's copy relies on the bucket.
    fn relying<'a>(&self, record: Option<&'a BlobRecord>) -> Option<&'a BlobRecord> {
        record.filter(|record| record.copies.is_in_bucket() && !self.is_edge())
    }

    pub(super) fn is_edge(&self) -> bool {
        self.metadata.members().borrow().edges.contains(&self.node)
    }

    pub(super) fn is_in_doubt(&self, digest: &Digest, record: Option<&BlobRecord>) -> bool {
        self.relying(record).is_some()
            && (!self.bucket.is_trusted()
                || self.doubts.lock().get(digest).is_some_and(|since| since.elapsed() < DOUBT_TIME))
    }

    /// Returns whether the file of a copy that the plan has chosen may be deleted now.
    pub(super) async fn release(&self, copy: &LocalCopy) -> Result<bool, RegistryError> {
        let Some(record) = self.relying(copy.record.as_ref()) else { return Ok(true) };
        let LocalCopy { digest, generation, .. } = *copy;
        // In doubt, the copy of another node was checked instead.
        if !copy.is_bucket_in_doubt && check_object(&self.bucket, record.to_copy(digest)).await.is_err() {
            let mut doubts = self.doubts.lock();
            doubts.retain(|_, since| since.elapsed() < DOUBT_TIME);
            doubts.insert(digest, Instant::now());
            return Ok(false);
        }
        if record.copies.is_on(self.node) {
            let release = ConfirmCopies {
                digest,
                generation,
                added: Vec::new(),
                lost: Vec::new(),
                released: vec![self.node],
            };
            self.metadata.propose(Command::ConfirmCopies(release)).await?;
        }
        let reader = self.metadata.read().await?;
        let record = state::blob::blob(&reader, &digest)?.filter(|record| !record.copies.is_on(self.node));
        Ok(keep_reason(self.node, &PlacementNodes::read(&reader)?, &digest, generation, record.as_ref())
            .is_none())
    }
}
