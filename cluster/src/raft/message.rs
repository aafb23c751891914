//! Converts openraft's requests and replies to and from the messages of `proto/wire/raft.proto`.
//!
//! Decoding uses bounded memory, and rejects all bytes from another node that are not a value that Raft can handle.
//! [`super::request_handler`] checks whether the sender may send that value.

use cluster_core::command::Batch;
use cluster_core::command::encoding::DecodeError;
use cluster_core::format_level::SupportedLevels;
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use prost::Message;
use proto::wire::raft as wire;
use wire::appended::Outcome;
pub(crate) use wire::raft_reply::Kind as ReplyKind;
pub(crate) use wire::raft_request::Kind as RequestKind;

use super::transport::MAX_MESSAGE_BYTES;
use crate::storage::{
    Entry, LogId, Membership, SnapshotHeader, SnapshotMeta, Storable, StoredMembership, TypeConfig, Vote,
};

/// Version of the requests that this release sends and accepts.
pub(crate) const VERSION: u32 = 1;
/// Maximum number of entries in one request. openraft sends fewer.
pub(super) const MAX_ENTRIES: usize = 1024;
const MAX_MEMBERS: usize = 4096;
/// Maximum term and index. No cluster ever gets that far.
const MAX_TERM_AND_INDEX: u64 = 1 << 56;
/// Maximum length of a snapshot id, in bytes.
const MAX_SNAPSHOT_ID_LEN: usize = 128;

pub(crate) fn encode_request(kind: RequestKind, incarnation: u64) -> Vec<u8> {
    wire::RaftRequest { version: VERSION, kind: Some(kind), incarnation }.encode_to_vec()
}

pub(crate) fn encode_reply(kind: ReplyKind, incarnation: u64, clock_ms: u64, is_disk_low: bool) -> Vec<u8> {
    wire::RaftReply { kind: Some(kind), incarnation, clock_ms: Some(clock_ms), is_disk_low }.encode_to_vec()
}

/// Decodes a request and the incarnation of its sender. `Err`: the reason why it is invalid.
pub(crate) fn decode_request(bytes: &[u8]) -> Result<(RequestKind, u64), &'static str> {
    if bytes.len() > MAX_MESSAGE_BYTES {
        return Err("the request is too large");
    }
    let request = wire::RaftRequest::decode(bytes).map_err(|_| "the request cannot be decoded")?;
    if request.version != VERSION {
        return Err("the request has a version that this release does not know");
    }
    let kind = request.kind.ok_or("the request is of a kind that this release does not know")?;
    Ok((kind, request.incarnation))
}

/// Returns the vote of the node that replied, if the reply has a valid one.
pub(super) fn vote_in(reply: &ReplyKind) -> Option<Vote> {
    vote_from_wire(match reply {
        ReplyKind::Append(wire::Appended { outcome: Some(Outcome::HigherVote(vote)) }) => *vote,
        ReplyKind::Vote(reply) => reply.vote?,
        ReplyKind::SnapshotChunk(reply) => reply.vote?,
        _ => return None,
    })
}

pub(crate) fn append_to_wire(request: &AppendEntriesRequest<TypeConfig>) -> wire::Append {
    let wire_entries: Vec<_> = request.entries.iter().map(Storable::to_wire).collect();
    let mut entries = Vec::with_capacity(wire_entries.iter().map(|entry| 4 + entry.encoded_len()).sum());
    for entry in wire_entries {
        // An entry is far smaller than 4 GiB, and encoding into a vector cannot fail.
        entries.extend_from_slice(&u32::try_from(entry.encoded_len()).unwrap_or(u32::MAX).to_be_bytes());
        let _ = entry.encode(&mut entries);
    }
    wire::Append {
        vote: Some(request.vote.to_wire()),
        previous: request.prev_log_id.as_ref().map(Storable::to_wire),
        committed: request.leader_commit.as_ref().map(Storable::to_wire),
        entries,
    }
}

/// Decodes the entries that a leader sends. They must follow `previous` and each other, and must not be of a later
/// leader than the vote. Does not check whether this release can apply them.
pub(crate) fn append_from_wire(append: wire::Append) -> Option<AppendEntriesRequest<TypeConfig>> {
    let vote = vote_from_wire(append.vote?)?;
    let prev_log_id = optional_log_id(append.previous)?;
    let leader_commit = optional_log_id(append.committed)?;
    let mut entries = Vec::new();
    let mut rest = append.entries.as_slice();
    let mut previous = prev_log_id;
    while let Some((length, after)) = rest.split_first_chunk::<4>() {
        let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
        let (entry, after) = after.split_at_checked(length)?;
        let entry = entry_from_wire(wire::Entry::decode(entry).ok()?)?;
        let follows = entry.log_id.index == previous.map_or(0, |log_id| log_id.index + 1)
            && previous.is_none_or(|log_id| log_id.leader_id <= entry.log_id.leader_id)
            && entry.log_id.leader_id <= vote.leader_id;
        if !follows || entries.len() == MAX_ENTRIES {
            return None;
        }
        previous = Some(entry.log_id);
        entries.push(entry);
        rest = after;
    }
    let is_valid = rest.is_empty() && prev_log_id.is_none_or(|prev| prev.leader_id <= vote.leader_id);
    is_valid.then_some(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

fn entry_from_wire(entry: wire::Entry) -> Option<Entry> {
    let entry = Entry::from_wire(entry)?;
    let is_valid = match &entry.payload {
        EntryPayload::Blank | EntryPayload::Normal(_) => true,
        EntryPayload::Membership(membership) => is_valid_membership(membership),
    };
    (is_valid && entry.log_id.index <= MAX_TERM_AND_INDEX).then_some(entry)
}

/// Returns the first entry that a release with these levels cannot apply, and the reason.
pub(crate) fn first_unsupported(levels: SupportedLevels, entries: &[Entry]) -> Option<(u64, DecodeError)> {
    entries.iter().find_map(|entry| match &entry.payload {
        EntryPayload::Normal(batch) => {
            Batch::decode_as(levels, &batch.0).err().map(|error| (entry.log_id.index, error))
        }
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    })
}

fn is_valid_membership(membership: &Membership) -> bool {
    let configs = membership.get_joint_config();
    let has_voters = (1..=2).contains(&configs.len()) && configs.iter().all(|config| !config.is_empty());
    has_voters && membership.nodes().count() <= MAX_MEMBERS && membership.nodes().all(|(node, _)| *node != 0)
}

pub(crate) fn appended_to_wire(response: &AppendResult<TypeConfig>) -> wire::Appended {
    let outcome = match response {
        // openraft accepts all entries of a request or none.
        Ok(_) => Outcome::Success(wire::Nothing {}),
        Err(AppendError::Conflict { .. }) => Outcome::Conflict(wire::Nothing {}),
        Err(AppendError::HigherVote(vote)) => Outcome::HigherVote(vote.to_wire()),
    };
    wire::Appended { outcome: Some(outcome) }
}

/// Decodes the reply to `request`. Rejects a reply that does not fit the request, since Raft would believe it.
pub(crate) fn appended_from_wire(
    appended: wire::Appended,
    request: &AppendEntriesRequest<TypeConfig>,
) -> Option<AppendResult<TypeConfig>> {
    let last = request.entries.last().map_or(request.prev_log_id, |entry| Some(entry.log_id));
    match appended.outcome? {
        Outcome::Success(_) => Some(Ok(last)),
        Outcome::PartialSuccess(partial) => {
            let matching = optional_log_id(partial.matching)?;
            let is_valid = matching >= request.prev_log_id && matching <= last;
            is_valid.then_some(Ok(matching))
        }
        Outcome::Conflict(_) => {
            request.prev_log_id.map(|log_id| Err(AppendError::Conflict { log_id, hint: None }))
        }
        Outcome::HigherVote(vote) => {
            let vote = vote_from_wire(vote)?;
            (vote > request.vote).then_some(Err(AppendError::HigherVote(vote)))
        }
    }
}

pub(crate) fn ballot_to_wire(request: &VoteRequest<TypeConfig>) -> wire::Ballot {
    wire::Ballot {
        vote: Some(request.vote.to_wire()),
        last: request.last_log_id.as_ref().map(Storable::to_wire),
        handed_over: request.leadership_transfer_from.is_some(),
        former_leader: request.leadership_transfer_from.as_ref().map(Storable::to_wire),
    }
}

pub(crate) fn ballot_from_wire(ballot: wire::Ballot) -> Option<VoteRequest<TypeConfig>> {
    let vote = vote_from_wire(ballot.vote?).filter(|vote| !vote.committed)?;
    let leadership_transfer_from =
        ballot.former_leader.filter(|_| ballot.handed_over).and_then(vote_from_wire);
    Some(VoteRequest { vote, last_log_id: optional_log_id(ballot.last)?, leadership_transfer_from })
}

pub(crate) fn ballot_reply_to_wire(response: &VoteResponse<TypeConfig>) -> wire::BallotReply {
    wire::BallotReply {
        vote: Some(response.vote.to_wire()),
        last: response.last_log_id.as_ref().map(Storable::to_wire),
        granted: response.vote_granted,
    }
}

pub(crate) fn ballot_reply_from_wire(reply: wire::BallotReply) -> Option<VoteResponse<TypeConfig>> {
    let vote = vote_from_wire(reply.vote?)?;
    Some(VoteResponse::new(vote, optional_log_id(reply.last)?, reply.granted))
}

/// Description of a snapshot chunk, without its data.
pub(crate) struct ChunkInfo {
    pub(crate) vote: Vote,
    pub(crate) header: SnapshotHeader,
    pub(crate) size: u64,
    pub(crate) offset: u64,
}

pub(crate) fn chunk_from_wire(chunk: wire::SnapshotChunk) -> Option<(ChunkInfo, Vec<u8>)> {
    let vote = vote_from_wire(chunk.vote?)?;
    let last_membership = StoredMembership::from_wire(chunk.membership?)?;
    let last_log_id = Some(log_id_from_wire(chunk.last?)?);
    let is_valid = vote.committed
        // A node can apply the entries of a new leader while it still sends with its former vote.
        && last_log_id.is_some_and(|last| last.leader_id <= vote.leader_id)
        && (1..=MAX_SNAPSHOT_ID_LEN).contains(&chunk.snapshot_id.len())
        && is_valid_membership(last_membership.membership())
        && *last_membership.log_id() <= last_log_id
        && chunk.offset.checked_add(chunk.data.len() as u64)? <= chunk.size;
    let header =
        SnapshotHeader { id: chunk.snapshot_id, meta: SnapshotMeta { last_log_id, last_membership } };
    is_valid.then_some((ChunkInfo { vote, header, size: chunk.size, offset: chunk.offset }, chunk.data))
}

pub(crate) fn vote_from_wire(vote: wire::Vote) -> Option<Vote> {
    let is_valid = vote.term <= MAX_TERM_AND_INDEX && vote.node != 0;
    is_valid.then(|| Vote::from_wire(vote)).flatten()
}

fn log_id_from_wire(log_id: wire::LogId) -> Option<LogId> {
    let is_valid = log_id.term <= MAX_TERM_AND_INDEX && log_id.index <= MAX_TERM_AND_INDEX;
    is_valid.then(|| LogId::from_wire(log_id)).flatten()
}

/// Outer `None`: the log id is invalid. Inner `None`: there is no log id.
#[expect(clippy::option_option, reason = "a missing log id is valid, a wrong one is not")]
pub(super) fn optional_log_id(log_id: Option<wire::LogId>) -> Option<Option<LogId>> {
    log_id.map_or(Some(None), |log_id| log_id_from_wire(log_id).map(Some))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_of_a_later_leader_than_the_sender_are_refused() {
        let vote = Some(Vote::new_committed(4, 2).to_wire());
        let members = StoredMembership::new(None, Membership::new_with_defaults(vec![[2].into()], []));
        for (term, node, is_valid) in [(3, 9, true), (4, 2, true), (4, 3, false), (5, 1, false)] {
            let (last, membership) = (Some(wire::LogId { term, node, index: 7 }), Some(members.to_wire()));
            let chunk =
                wire::SnapshotChunk { vote, last, membership, snapshot_id: "a".into(), ..Default::default() };
            assert_eq!(chunk_from_wire(chunk).is_some(), is_valid, "{last:?}");
            let append = wire::Append { vote, previous: last, ..Default::default() };
            assert_eq!(append_from_wire(append).is_some(), is_valid, "{last:?}");
        }
    }
}
