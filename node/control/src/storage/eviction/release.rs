//! Checks the object and releases the copy, before a full node evicts a blob of the bucket. It may be the last on a disk.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use blobs::BlobCopy;
use cluster_core::command::{Command, ConfirmCopies};
use cluster_core::plan::cache::{LocalCopy, keep_reason};
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::record::BlobRecord;
use cluster_core::state;
use node_core::adapters::copies::CopyService;
use node_core::registry::RegistryError;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::identity::NodeId;
use tokio::time::timeout;

use crate::storage::bucket_copy::check_object;

/// Time for which other copies go first after the check of an object, or of another node's copy, has failed.
const DOUBT_TIME: Duration = Duration::from_secs(20);
/// Time limit for the receipt of that node. Shorter than a push waits for space.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Releases {
    node: NodeId,
    copies: CopyService,
    doubts: Mutex<HashMap<Digest, Instant>>,
    /// Nodes that gave no receipt, and when.
    failed_keepers: Mutex<HashMap<NodeId, Instant>>,
}

impl Releases {
    pub(super) fn new(node: NodeId, copies: CopyService) -> Self {
        Self { node, copies, doubts: Mutex::default(), failed_keepers: Mutex::default() }
    }

    /// Returns the record if deleting this node's copy relies on the bucket.
    fn relying<'a>(&self, record: Option<&'a BlobRecord>) -> Option<&'a BlobRecord> {
        record.filter(|record| record.copies.is_in_bucket() && !self.is_edge())
    }

    pub(super) fn is_edge(&self) -> bool {
        self.copies.metadata.members().borrow().edges.contains(&self.node)
    }

    pub(super) fn is_in_doubt(&self, digest: &Digest, record: Option<&BlobRecord>) -> bool {
        self.relying(record).is_some()
            && (!self.copies.bucket().is_trusted()
                || self.doubts.lock().get(digest).is_some_and(|since| since.elapsed() < DOUBT_TIME))
    }

    /// Whether the eviction of this copy would rely on a node that has lately given no receipt.
    pub(super) fn has_keeper_failed(&self, copy: &LocalCopy) -> bool {
        let failed = copy.keeper().and_then(|keeper| self.failed_keepers.lock().get(&keeper).copied());
        failed.is_some_and(|since| since.elapsed() < DOUBT_TIME)
    }

    /// Asks the bucket or, while that is in doubt, the node that keeps its copy.
    async fn is_stored_elsewhere(&self, copy: &LocalCopy, blob: BlobCopy) -> bool {
        match copy.keeper() {
            Some(_) if self.has_keeper_failed(copy) => {}
            Some(keeper) => match timeout(RECEIPT_TIMEOUT, self.copies.ensure_copy(keeper, &blob)).await {
                Ok(Some(_)) => return true,
                _ => _ = self.failed_keepers.lock().insert(keeper, Instant::now()),
            },
            None if check_object(self.copies.bucket(), blob).await.is_ok() => return true,
            None => {
                let mut doubts = self.doubts.lock();
                doubts.retain(|_, since| since.elapsed() < DOUBT_TIME);
                doubts.insert(blob.digest, Instant::now());
            }
        }
        false
    }

    /// Returns whether the file of a copy that the plan has chosen may be deleted now.
    pub(super) async fn release(&self, copy: &LocalCopy) -> Result<bool, RegistryError> {
        let Some(record) = self.relying(copy.record.as_ref()) else { return Ok(true) };
        let LocalCopy { digest, generation, .. } = *copy;
        if !self.is_stored_elsewhere(copy, record.to_copy(digest)).await {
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
            self.copies.metadata.propose(Command::ConfirmCopies(release)).await?;
        }
        let reader = self.copies.metadata.read().await?;
        let record = state::blob::blob(&reader, &digest)?.filter(|record| !record.copies.is_on(self.node));
        Ok(keep_reason(self.node, &PlacementNodes::read(&reader)?, &digest, generation, record.as_ref())
            .is_none())
    }
}
