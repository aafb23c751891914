//! Fetches committed entries from another node and passes them to the Raft node of this edge, as a leader would.
//! [`super::edge_log_sender`] describes why edges do so.

use std::time::Duration;

use cluster_core::state;
use openraft::rt::WatchReceiver as _;
use prost::Message as _;
use proto::wire::raft as wire;
use tokio::time::Instant;
use wire::follow_reply::Kind;

use super::config::Raft;
use super::message;
use super::request_handler::RaftRequestHandler;
use super::transport::{Member, Service, TransportError, TransportHandle};
use crate::storage::{LogId, Storable};

/// Why entries could not be fetched from a node. Another node may have them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchEntriesError {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("refused: {0}")]
    Refused(String),
    /// The reply does not fit the request, or the other node knows less than this one.
    #[error("the reply is invalid or out of date")]
    InvalidReply,
    /// This node cannot apply the reply.
    #[error("{0}")]
    NotApplied(&'static str),
}

impl RaftRequestHandler {
    /// Waits up to `wait` until `source` has entries that this node lacks, and applies them.
    pub(crate) async fn fetch_entries(
        &self,
        raft: &Raft,
        transport: &TransportHandle,
        source: &Member,
        wait: Duration,
        timeout: Duration,
    ) -> Result<(), FetchEntriesError> {
        let contact = &transport.edge_contact;
        // A new source must answer at once. So must one whose replies follow each other too quickly for a confirmation.
        let is_settled = contact.source() == Some(source.node)
            && contact
                .confirmed_at()
                .is_some_and(|at| at.elapsed() < wait / 2 + transport.extra_time(source.node));
        let wait = if is_settled { wait } else { Duration::ZERO };
        self.request_entries(raft, transport, source, wait, timeout)
            .await
            .inspect_err(|_| contact.record_loss())
    }

    async fn request_entries(
        &self,
        raft: &Raft,
        transport: &TransportHandle,
        source: &Member,
        wait: Duration,
        timeout: Duration,
    ) -> Result<(), FetchEntriesError> {
        let sent_at = Instant::now();
        let after = *self.state.apply_notifier.applied().borrow();
        let (snapshot_id, received) = self.incoming.progress();
        let request = wire::FollowRequest {
            version: message::VERSION,
            after: after.as_ref().map(Storable::to_wire),
            snapshot_id,
            received,
            wait_ms: u32::try_from(wait.as_millis()).ok(),
            newest_level: self.state.release.levels.newest,
            // Read after the position, so that it is not older than that entry.
            log_time_ms: self.state.reader().ok().and_then(|view| state::log_time(&view).ok()),
        };
        let reply = transport.call(source, Service::Follow, request.encode_to_vec(), timeout).await?;
        let reply =
            wire::FollowReply::decode(reply.as_slice()).map_err(|_| FetchEntriesError::InvalidReply)?;
        match reply.kind.ok_or(FetchEntriesError::InvalidReply)? {
            Kind::Refused(refused) => Err(FetchEntriesError::Refused(refused.reason)),
            Kind::Entries(append) => self.apply_entries(raft, after, append, timeout).await,
            Kind::SnapshotChunk(chunk) => {
                let (chunk, data) = message::chunk_from_wire(chunk).ok_or(FetchEntriesError::InvalidReply)?;
                if chunk.vote < raft.server_metrics().borrow_watched().vote {
                    return Err(FetchEntriesError::InvalidReply);
                }
                let reply = self.incoming.receive_chunk(raft, &self.state, chunk, data).await;
                reply.map(drop).map_err(FetchEntriesError::NotApplied)
            }
        }?;
        let confirmation =
            reply.confirmation.filter(|confirmed| Some(confirmed.index) <= self.state.applied_index());
        let confirmed_at = confirmation
            .map(|confirmed| Instant::now().min(sent_at + Duration::from_millis(confirmed.after_ms.into())));
        transport.edge_contact.record_reply(source.node, reply.relays, confirmed_at);
        Ok(())
    }

    async fn apply_entries(
        &self,
        raft: &Raft,
        after: Option<LogId>,
        append: wire::Append,
        timeout: Duration,
    ) -> Result<(), FetchEntriesError> {
        let request = message::append_from_wire(append).ok_or(FetchEntriesError::InvalidReply)?;
        let last = request.entries.last().map_or(after, |entry| Some(entry.log_id));
        // Only committed entries are accepted, since no later leader can replace them.
        if !request.vote.committed || request.prev_log_id != after || request.leader_commit != last {
            return Err(FetchEntriesError::InvalidReply);
        }
        let response = self.append_to_log(raft, request).await.map_err(FetchEntriesError::NotApplied)?;
        if response.is_err() {
            return Err(FetchEntriesError::InvalidReply);
        }
        // Otherwise the next request would fetch the same entries again.
        let mut applied = self.state.apply_notifier.applied();
        let is_applied = applied.wait_for(|applied| *applied >= last);
        match tokio::time::timeout(timeout, is_applied).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(FetchEntriesError::NotApplied("this node has not applied the new entries in time")),
        }
    }
}
