//! Encodes and decodes requests and replies of the protocol `metadata`, defined in `proto/wire/raft.proto`.

use cluster_core::command::Response;
use prost::Message;
use proto::wire::raft as wire;
use wire::answer::Kind as AnswerKind;
pub(super) use wire::metadata_reply::Kind as ReplyKind;
pub(super) use wire::metadata_request::Kind as RequestKind;

use super::Unavailable;
use super::propose::{Committed, ProposeError, ProposeResult};
use crate::raft::transport::MAX_MESSAGE_BYTES;

/// Version of the requests that this release sends and accepts.
const VERSION: u32 = 1;

pub(super) fn encode_request(kind: RequestKind) -> Vec<u8> {
    wire::MetadataRequest { version: VERSION, kind: Some(kind) }.encode_to_vec()
}

pub(super) fn encode_reply(kind: ReplyKind) -> Vec<u8> {
    wire::MetadataReply { kind: Some(kind) }.encode_to_vec()
}

/// Decodes a request. `Err`: the reason why it is invalid.
pub(super) fn decode_request(bytes: &[u8]) -> Result<RequestKind, &'static str> {
    if bytes.len() > MAX_MESSAGE_BYTES {
        return Err("the request is too large");
    }
    let request = wire::MetadataRequest::decode(bytes).map_err(|_| "the request cannot be decoded")?;
    if request.version != VERSION {
        return Err("the request has a version that this release does not know");
    }
    request.kind.ok_or("the request is of a kind that this release does not know")
}

/// Decodes a reply. `None`: the bytes are not a valid reply.
pub(super) fn decode_reply(bytes: &[u8]) -> Option<ReplyKind> {
    wire::MetadataReply::decode(bytes).ok()?.kind
}

pub(super) fn result_to_wire(result: ProposeResult) -> wire::Answer {
    let (index, kind) = match result {
        Ok(Committed { index, response: None }) => (index, AnswerKind::Ticked(wire::Nothing {})),
        Ok(Committed { index, response: Some(response) }) => (index, AnswerKind::Response(response.encode())),
        Err(error) => (0, AnswerKind::Failure(error_to_wire(&error).into())),
    };
    wire::Answer { index, kind: Some(kind) }
}

/// Decodes the result of a command. An invalid result is an unknown outcome, since the command may have been carried
/// out.
pub(super) fn result_from_wire(result: wire::Answer) -> ProposeResult {
    let unknown = ProposeError::Unavailable(Unavailable::TimedOut);
    let response = match result.kind {
        Some(AnswerKind::Ticked(_)) => None,
        Some(AnswerKind::Response(response)) => Some(Response::decode(&response).ok_or(unknown)?),
        Some(AnswerKind::Failure(failure)) => return Err(error_from_wire(failure)),
        None => return Err(unknown),
    };
    Ok(Committed { index: result.index, response })
}

fn error_to_wire(error: &ProposeError) -> wire::Failure {
    match error {
        // Commands that are still queued when this node stops were not written to the log.
        ProposeError::Unavailable(Unavailable::NoLeader | Unavailable::Stopping) => wire::Failure::NoLeader,
        ProposeError::Unavailable(Unavailable::Overloaded) => wire::Failure::Overloaded,
        ProposeError::Unavailable(Unavailable::TimedOut) | ProposeError::StorageFailed(_) => {
            wire::Failure::Unknown
        }
        ProposeError::TooLarge => wire::Failure::TooLarge,
        ProposeError::Full => wire::Failure::Full,
        ProposeError::ClockInvalid => wire::Failure::ClockInvalid,
    }
}

fn error_from_wire(failure: i32) -> ProposeError {
    match wire::Failure::try_from(failure) {
        Ok(wire::Failure::NoLeader) => ProposeError::Unavailable(Unavailable::NoLeader),
        Ok(wire::Failure::Overloaded) => ProposeError::Unavailable(Unavailable::Overloaded),
        Ok(wire::Failure::TooLarge) => ProposeError::TooLarge,
        Ok(wire::Failure::Full) => ProposeError::Full,
        Ok(wire::Failure::ClockInvalid) => ProposeError::ClockInvalid,
        Ok(wire::Failure::Unknown | wire::Failure::Unspecified) | Err(_) => {
            ProposeError::Unavailable(Unavailable::TimedOut)
        }
    }
}
