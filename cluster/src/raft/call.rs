//! Sends one request of the protocol `raft`.

use std::time::Duration;

use openraft::errors::{RPCError, StreamingError, Unreachable};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use prost::Message as _;
use proto::wire::raft::RaftReply;

use super::leader_contact::LeaderFault;
use super::message::{self, ReplyKind, RequestKind};
use super::transport::{Member, Service, TransportError, TransportHandle};
use crate::storage::TypeConfig;

#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("refused: {0}")]
    Refused(String),
    #[error("the reply is invalid")]
    InvalidReply,
    #[error("the reply is ignored: {0}")]
    Ignored(&'static str),
}

// Every error becomes `Unreachable`, since openraft retries the other kinds without a delay.
impl From<CallError> for RPCError<TypeConfig> {
    fn from(error: CallError) -> Self {
        Unreachable::new(&error).into()
    }
}

impl From<CallError> for StreamingError<TypeConfig> {
    fn from(error: CallError) -> Self {
        Unreachable::new(&error).into()
    }
}

pub(super) async fn call(
    transport: &TransportHandle,
    to: &Member,
    request: RequestKind,
    timeout: Duration,
) -> Result<ReplyKind, CallError> {
    if transport.leader_fault() == Some(LeaderFault::StuckDisk) {
        return Err(TransportError::Unreachable.into());
    }
    let guard = &transport.rollback_guard;
    let request = message::encode_request(request, guard.incarnation);
    let reply = transport.call(to, Service::Raft, request, timeout).await?;
    let Ok(RaftReply { kind: Some(reply), incarnation, clock_ms, is_disk_low }) = RaftReply::decode(&*reply)
    else {
        return Err(CallError::InvalidReply);
    };
    guard.check_peer(to.node, incarnation).map_err(CallError::Ignored)?;
    transport.clocks.record(to.node.get(), clock_ms);
    transport.followers.record_disk(to.node.get(), is_disk_low);
    if let Some(vote) = message::vote_in(&reply) {
        guard.check_vote(vote).map_err(CallError::Ignored)?;
    }
    match reply {
        ReplyKind::Refused(refused) => Err(CallError::Refused(refused.reason)),
        reply => Ok(reply),
    }
}

pub(super) async fn append(
    transport: &TransportHandle,
    to: &Member,
    request: &AppendEntriesRequest<TypeConfig>,
    timeout: Duration,
) -> Result<AppendResult<TypeConfig>, CallError> {
    let kind = RequestKind::Append(message::append_to_wire(request));
    match call(transport, to, kind, timeout).await? {
        ReplyKind::Append(appended) => {
            message::appended_from_wire(appended, request).ok_or(CallError::InvalidReply)
        }
        _ => Err(CallError::InvalidReply),
    }
}
