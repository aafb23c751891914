//! Sends one request of the protocol `raft`.

use std::time::Duration;

use openraft::BasicNode;
use openraft::error::{Fatal, RPCError, RaftError, StreamingError, Unreachable};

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
impl From<CallError> for RPCError<u64, BasicNode, RaftError<u64>> {
    fn from(error: CallError) -> Self {
        Unreachable::new(&error).into()
    }
}

impl From<CallError> for StreamingError<TypeConfig, Fatal<u64>> {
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
    let guard = &transport.rollback_guard;
    let request = message::encode_request(request, guard.incarnation);
    let reply = transport.call(to, Service::Raft, request, timeout).await?;
    let (reply, incarnation, clock_ms) = message::decode_reply(&reply).ok_or(CallError::InvalidReply)?;
    guard.check_peer(to.node, incarnation).map_err(CallError::Ignored)?;
    transport.clocks.record(to.node.get(), clock_ms);
    if let Some(vote) = message::vote_in(&reply) {
        guard.check_vote(vote).map_err(CallError::Ignored)?;
    }
    match reply {
        ReplyKind::Refused(refused) => Err(CallError::Refused(refused.reason)),
        reply => Ok(reply),
    }
}
