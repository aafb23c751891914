//! Sends a snapshot in chunks, from the first byte that the receiver lacks.

use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;
use openraft::type_config::TypeConfigExt as _;
use proto::wire::raft as wire;

use super::call::{CallError, call};
use super::message::{self, ReplyKind, RequestKind};
use super::transport::{Member, TransportHandle};
use crate::environment;
use crate::storage::{
    OutgoingSnapshot, Snapshot, SnapshotFile, SnapshotHeader, Storable, StorageError, TypeConfig, Vote,
};

const CHUNK_BYTES: usize = 1 << 20;
/// Longest time from sending a chunk to its reply.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest time for the receiver to verify and install the snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(300);
/// Time before a retry after the snapshot file could not be written, for example because the disk is full.
const FILE_RETRY_DELAY: Duration = Duration::from_secs(10);

type SendError = StreamingError<TypeConfig>;

/// Returns when the receiver has installed the snapshot, or knows a later vote. Cancel safe: the next call continues
/// from the last byte that the receiver has.
pub(super) async fn send_snapshot(
    transport: &TransportHandle,
    outgoing: &OutgoingSnapshot,
    to: &Member,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<SnapshotResponse<TypeConfig>, SendError> {
    let header = SnapshotHeader::whole(snapshot.meta.clone());
    tracing::info!(node.id = %to.node, snapshot = %header.id, "sending a snapshot");
    let file = outgoing.file(snapshot).await;
    if let Err(error @ StorageError::Snapshot { .. }) = &file {
        let reason = std::error::Error::source(error).map(ToString::to_string);
        tracing::warn!(
            node.id = %to.node,
            reason,
            "cannot write a snapshot for a node that lacks log entries: this node tries again every 10 s"
        );
        tokio::time::sleep(FILE_RETRY_DELAY).await;
    }
    let file = file.map_err(|error| send_error(&error))?;
    let size = file.size().map_err(|error| send_error(&error))?;
    let mut offset = 0;
    let mut data = Vec::new();
    loop {
        outgoing.touch();
        let chunk_len = data.len() as u64;
        let is_last = chunk_len > 0 && offset + chunk_len == size;
        let chunk = chunk(vote, &header, size, offset, std::mem::take(&mut data));
        let timeout = if is_last { INSTALL_TIMEOUT } else { CHUNK_TIMEOUT };
        let reply = match call(transport, to, RequestKind::SnapshotChunk(chunk), timeout).await? {
            ReplyKind::SnapshotChunk(reply) => reply,
            _ => return Err(CallError::InvalidReply.into()),
        };
        let receiver_vote = reply.vote.and_then(message::vote_from_wire);
        if let Some(later_vote) = receiver_vote.filter(|receiver_vote| *receiver_vote > vote) {
            return Ok(SnapshotResponse::new(later_vote));
        }
        if reply.installed {
            return Ok(SnapshotResponse::new(vote));
        }
        // The first chunk is empty and asks how much the receiver has. After that, a wrong count means that another
        // transfer came in between or that the received data was deleted. The next try asks for the count again.
        if reply.received >= size || (chunk_len > 0 && reply.received != offset + chunk_len) {
            return Err(CallError::InvalidReply.into());
        }
        offset = reply.received;
        // If the file cannot be read, the next attempt writes a new one.
        data = read_chunk(&file, offset, CHUNK_BYTES).await.inspect_err(|_| outgoing.clear())?;
    }
}

/// Reads up to `max_len` bytes of `file` from `offset` on.
pub(super) async fn read_chunk(
    file: &Arc<SnapshotFile>,
    offset: u64,
    max_len: usize,
) -> Result<Vec<u8>, SendError> {
    let file = Arc::clone(file);
    let data = environment::blocking(move || file.read_at(offset, max_len)).await;
    let data = data.map_err(|error| SendError::from(Unreachable::new(&error)))?;
    let data = data.map_err(|error| send_error(&error))?;
    if data.is_empty() { Err(CallError::InvalidReply.into()) } else { Ok(data) }
}

/// Reports only a damaged state as a storage error, because that stops Raft. After an error of the snapshot file, the
/// snapshot is sent again.
fn send_error(error: &StorageError) -> SendError {
    match error {
        StorageError::Snapshot { .. } => Unreachable::new(error).into(),
        damage => StreamingError::StorageError(openraft::StorageError::read_snapshot(
            None,
            TypeConfig::err_from_error(damage),
        )),
    }
}

pub(super) fn chunk(
    vote: Vote,
    header: &SnapshotHeader,
    size: u64,
    offset: u64,
    data: Vec<u8>,
) -> wire::SnapshotChunk {
    wire::SnapshotChunk {
        vote: Some(vote.to_wire()),
        snapshot_id: header.id.clone(),
        last: header.meta.last_log_id.as_ref().map(Storable::to_wire),
        membership: Some(header.meta.last_membership.to_wire()),
        size,
        offset,
        data,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_damaged_state_stops_raft() {
        let source = std::io::ErrorKind::StorageFull.into();
        let full = StorageError::Snapshot { path: "snapshot/1".into(), source };
        assert!(matches!(send_error(&full), StreamingError::Unreachable(_)));
        assert!(matches!(send_error(&StorageError::SnapshotDamaged), StreamingError::StorageError(_)));
    }
}
