//! Sends the heartbeats to one member.
//!
//! openraft sends one at a time, and confirms a read only with one that began after the read. Between regions, a read
//! would thus take up to two round trips. So a heartbeat that holds up a read is no longer waited for.

use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::time::Instant;

use super::call::{CallError, append};
use super::config::{LEADER_LEASE, LEARNER_HEARTBEAT_INTERVAL, REQUEST_TIMEOUT};
use super::transport::{Member, TransportError, TransportHandle};
use crate::storage::{LogId, TypeConfig, Vote};

#[derive(Debug, Default)]
pub(super) struct HeartbeatSender {
    last_success: Option<(HeartbeatContent, Instant)>,
    /// The last heartbeat made way for a read. The next one does not, or the farthest member would never be heard.
    has_made_way: bool,
    /// The last round trip was so long that the lease could end if a reply is given up.
    is_far: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HeartbeatContent {
    vote: Vote,
    last_entry: Option<LogId>,
    committed: Option<LogId>,
}

impl HeartbeatSender {
    /// A learner gets the request only if its content is new or [`LEARNER_HEARTBEAT_INTERVAL`] has passed.
    pub(super) async fn send(
        &mut self,
        transport: &TransportHandle,
        to: Member,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, CallError> {
        let content = HeartbeatContent {
            vote: request.vote,
            last_entry: request.prev_log_id,
            committed: request.leader_commit,
        };
        let is_recent = self
            .last_success
            .is_some_and(|(last, time)| last == content && time.elapsed() < LEARNER_HEARTBEAT_INTERVAL);
        if is_recent && !transport.followers.is_voter(to.node.get()) {
            // A success would confirm reads if the learner has just become a voter.
            return Err(TransportError::NoReply.into());
        }
        let (start, mut reads) = (Instant::now(), transport.waiting_read.subscribe());
        let may_make_way = !std::mem::take(&mut self.has_made_way) && !self.is_far;
        let transport = transport.clone();
        let mut reply = Box::pin(async move { append(&transport, &to, &request, REQUEST_TIMEOUT).await });
        tokio::select! {
            biased;
            reply = &mut reply => {
                self.last_success = matches!(reply, Ok(Ok(_))).then(|| (content, Instant::now()));
                self.is_far = start.elapsed() > LEADER_LEASE / 4;
                return reply;
            }
            _ = reads.wait_for(|read| *read > Some(start)), if may_make_way => self.has_made_way = true,
            // The transport waits longer on a slow link, but the next heartbeat must arrive within the lease.
            () = tokio::time::sleep(REQUEST_TIMEOUT) => {}
        }
        // Cancelling the request would close its stream, which the transport can use again.
        tokio::spawn(reply);
        Err(TransportError::NoReply.into())
    }
}

#[cfg(test)]
#[path = "heartbeat_test.rs"]
mod tests;
