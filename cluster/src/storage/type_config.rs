//! The types with which openraft is used, and the encoding of a log entry, which depends on them.

use cluster_core::command::Response;
use openraft::rt::deterministic_rng::DeterministicRng;
use openraft::{BasicNode, EntryPayload};
use openraft_rt_tokio::TokioRuntime;
use proto::wire::raft as wire;
use wire::entry::Payload;

use super::encoding::{EncodedBatch, Storable, membership_from_wire, membership_to_wire};
use super::raft_types::{LeaderId, LogId, Membership};
use super::snapshot::StateSnapshot;

/// Takes Raft's random numbers from a seed, which the simulation controls. A call of openraft that starts a task must
/// run in [`DeterministicRng::scope`].
pub(crate) type RaftRuntime = DeterministicRng<TokioRuntime>;
pub(crate) type Entry = openraft::Entry<LeaderId, EntryPayload<EncodedBatch, Membership>>;
pub(crate) type Snapshot = openraft::Snapshot<LeaderId, Membership, StateSnapshot>;

openraft::declare_raft_types!(
    /// openraft types of the group. The id of a member is the number of its `NodeId`.
    pub(crate) TypeConfig:
        D = EncodedBatch,
        R = Vec<Response>,
        NodeId = u64,
        Node = BasicNode,
        AsyncRuntime = RaftRuntime,
);

impl Storable for Entry {
    type Wire = wire::Entry;

    fn to_wire(&self) -> wire::Entry {
        let payload = match &self.payload {
            EntryPayload::Blank => Payload::Blank(wire::Blank {}),
            EntryPayload::Normal(batch) => Payload::Batch(batch.0.clone()),
            EntryPayload::Membership(membership) => Payload::Membership(membership_to_wire(membership)),
        };
        wire::Entry { log_id: Some(self.log_id.to_wire()), payload: Some(payload) }
    }

    fn from_wire(wire: wire::Entry) -> Option<Self> {
        let payload = match wire.payload? {
            Payload::Blank(wire::Blank {}) => EntryPayload::Blank,
            Payload::Batch(batch) => EntryPayload::Normal(EncodedBatch(batch)),
            Payload::Membership(membership) => EntryPayload::Membership(membership_from_wire(membership)?),
        };
        Some(Self { log_id: LogId::from_wire(wire.log_id?)?, payload })
    }
}
