//! Encodes Raft's values for the disk: a version byte, then a message of `proto/wire/raft.proto`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use openraft::BasicNode;
use prost::Message;
use prost::bytes::Bytes;
use proto::wire::command::CommandIds;
use proto::wire::raft as wire;

use super::error::StorageError;
use super::raft_types::{LeaderId, LogId, Membership, StoredMembership, Vote};

const VERSION: u8 = 1;

/// Encoded `cluster_core::command::Batch`, as stored in the log. It is decoded when it is applied, so a batch that
/// this release does not support stops the node there. Clones share the bytes.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct EncodedBatch(pub(crate) Bytes);

impl EncodedBatch {
    /// Adds the ids of the commands to an encoded batch, in order. 0: none.
    pub(crate) fn with_command_ids(mut batch: Vec<u8>, ids: Vec<u64>) -> Self {
        let ids = CommandIds { ids };
        batch.reserve_exact(ids.encoded_len());
        // Encoding into a vector cannot fail.
        let _ = ids.encode(&mut batch);
        Self(batch.into())
    }

    /// Returns the ids of the commands, in order; fewer or none if the batch lacks them.
    pub(super) fn command_ids(&self) -> Vec<u64> {
        CommandIds::decode(&*self.0).map(|decoded| decoded.ids).unwrap_or_default()
    }
}

impl std::fmt::Debug for EncodedBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "EncodedBatch({} bytes)", self.0.len())
    }
}

impl std::fmt::Display for EncodedBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Debug::fmt(self, f)
    }
}

/// Value of Raft that can be stored.
pub(crate) trait Storable: Sized {
    type Wire: Message + Default;

    fn to_wire(&self) -> Self::Wire;
    /// `None`: the message is invalid.
    fn from_wire(wire: Self::Wire) -> Option<Self>;

    fn encode(&self) -> Vec<u8> {
        let wire = self.to_wire();
        let mut out = Vec::with_capacity(wire.encoded_len() + 16);
        out.push(VERSION);
        // Encoding into a vector cannot fail.
        let _ = wire.encode(&mut out);
        out
    }

    /// `path` and `key` appear in the error.
    fn decode(path: &Path, key: &[u8], value: &[u8]) -> Result<Self, StorageError> {
        let damaged = || StorageError::Damaged { path: path.to_owned(), key: key.to_vec() };
        match value.split_first() {
            Some((&VERSION, message)) => {
                Self::Wire::decode(message).ok().and_then(Self::from_wire).ok_or_else(damaged)
            }
            Some((&version, _)) => {
                Err(StorageError::UnknownVersion { path: path.to_owned(), key: key.to_vec(), version })
            }
            None => Err(damaged()),
        }
    }
}

/// Outer `None`: the message is invalid. Inner `None`: there is no message.
#[expect(clippy::option_option, reason = "a missing value is valid, a wrong one is not")]
pub(super) fn optional_from_wire<T: Storable>(wire: Option<T::Wire>) -> Option<Option<T>> {
    wire.map_or(Some(None), |wire| T::from_wire(wire).map(Some))
}

impl Storable for Vote {
    type Wire = wire::Vote;

    fn to_wire(&self) -> wire::Vote {
        wire::Vote { term: self.leader_id.term, node: self.leader_id.node_id, committed: self.committed }
    }

    fn from_wire(wire: wire::Vote) -> Option<Self> {
        let mut vote = Self::new(wire.term, wire.node);
        vote.committed = wire.committed;
        Some(vote)
    }
}

impl Storable for LogId {
    type Wire = wire::LogId;

    fn to_wire(&self) -> wire::LogId {
        wire::LogId { term: self.leader_id.term, node: self.leader_id.node_id, index: self.index }
    }

    fn from_wire(wire: wire::LogId) -> Option<Self> {
        Some(Self::new(LeaderId { term: wire.term, node_id: wire.node }, wire.index))
    }
}

impl Storable for StoredMembership {
    type Wire = wire::StoredMembership;

    fn to_wire(&self) -> wire::StoredMembership {
        wire::StoredMembership {
            log_id: self.log_id().as_ref().map(Storable::to_wire),
            membership: Some(membership_to_wire(self.membership())),
        }
    }

    fn from_wire(wire: wire::StoredMembership) -> Option<Self> {
        Some(Self::new(optional_from_wire(wire.log_id)?, membership_from_wire(wire.membership?)?))
    }
}

pub(super) fn membership_to_wire(membership: &Membership) -> wire::Membership {
    let voters = |nodes: &BTreeSet<u64>| wire::VoterSet { nodes: nodes.iter().copied().collect() };
    let member =
        |(node, basic): (&u64, &BasicNode)| wire::Member { node: *node, address: basic.addr.clone() };
    wire::Membership {
        configs: membership.get_joint_config().iter().map(voters).collect(),
        members: membership.nodes().map(member).collect(),
    }
}

pub(super) fn membership_from_wire(wire: wire::Membership) -> Option<Membership> {
    let members: BTreeMap<u64, BasicNode> =
        wire.members.into_iter().map(|member| (member.node, BasicNode { addr: member.address })).collect();
    let configs: Vec<_> = wire.configs.into_iter().map(|set| set.nodes.into_iter().collect()).collect();
    Membership::new(configs, members).ok()
}
