//! Confirms with a quorum that this node leads.

use std::time::Duration;

use openraft::ReadPolicy;
use openraft::errors::{LinearizableReadError, RaftError};
use tokio::time::Instant;

use super::config::Raft;
use super::transport::TransportHandle;
use crate::storage::TypeConfig;

/// Time for which a read may wait behind an earlier heartbeat. Longer than a round trip in one data centre.
const MAX_QUEUE_TIME: Duration = Duration::from_millis(5);

/// Returns the index of an applied entry that follows all writes acknowledged before the call. Cancel safe.
pub(crate) async fn read_index(
    raft: &Raft,
    transport: &TransportHandle,
) -> Result<u64, RaftError<TypeConfig, LinearizableReadError<TypeConfig>>> {
    let start = Instant::now();
    let mut read = std::pin::pin!(raft.ensure_linearizable(ReadPolicy::ReadIndex));
    if let Ok(confirmed) = tokio::time::timeout(MAX_QUEUE_TIME, &mut read).await {
        return Ok(confirmed?.index());
    }
    transport.waiting_read.send_replace(Some(start));
    Ok(read.await?.index())
}
