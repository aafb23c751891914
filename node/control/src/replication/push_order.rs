//! Lets copies run side by side, while those of one repository take effect in their order. Lists show images by
//! their arrival, and the retention of other registries goes by it.

use std::collections::HashMap;

use cluster_core::key::RepositoryId;
use tokio_util::sync::CancellationToken;

/// Has for each repository the end of its last copy.
#[derive(Default)]
pub(crate) struct PushOrder(HashMap<RepositoryId, CancellationToken>);

/// Position of one copy in the order. The copy must be started after those before it, and be ended unless all later
/// ones are dropped.
#[derive(Default)]
pub(crate) struct PushTicket {
    /// Cancelled when the copy before this one has ended.
    pub(crate) previous: Option<CancellationToken>,
    ended: CancellationToken,
}

impl PushOrder {
    pub(crate) fn next(&mut self, repository: &RepositoryId) -> PushTicket {
        let ended = CancellationToken::new();
        PushTicket { previous: self.0.insert(repository.clone(), ended.clone()), ended }
    }
}

impl PushTicket {
    pub(crate) async fn wait(&self) {
        if let Some(previous) = &self.previous {
            previous.cancelled().await;
        }
    }

    pub(crate) async fn end(self) {
        // A copy that fails or has nothing to do has not waited yet.
        self.wait().await;
        self.ended.cancel();
    }
}
