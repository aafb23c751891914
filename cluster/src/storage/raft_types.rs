//! openraft's values for this group, as far as they do not depend on the content of the log.

use openraft::BasicNode;

/// A term and the node that leads in it, or wants to.
pub(crate) type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type Membership = openraft::Membership<u64, BasicNode>;
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;

/// Describes the bytes of a snapshot to their receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotHeader {
    /// An interrupted transfer continues at any node that has the same id, so all releases must spell it alike.
    pub(crate) id: String,
    pub(crate) meta: SnapshotMeta,
}

impl SnapshotHeader {
    pub(crate) fn whole(meta: SnapshotMeta) -> Self {
        Self { id: meta.last_log_id.map_or_else(|| "empty".to_owned(), position_id), meta }
    }

    /// For an edge that may see only some repositories, and has the state at `after`.
    pub(super) fn filtered(after: Option<LogId>, meta: SnapshotMeta) -> Self {
        let Self { id, meta } = Self::whole(meta);
        Self { id: format!("{} to {id}", after.map_or_else(|| "nothing".to_owned(), position_id)), meta }
    }
}

fn position_id(LogId { leader_id, index }: LogId) -> String {
    format!("T{}-N{}-{index}", leader_id.term, leader_id.node_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_have_the_ids_of_earlier_releases() {
        let at = |index| Some(LogId::new(LeaderId { term: 3, node_id: 17 }, index));
        let meta = || SnapshotMeta { last_log_id: at(9), ..SnapshotMeta::default() };
        assert_eq!(SnapshotHeader::whole(meta()).id, "T3-N17-9");
        assert_eq!(SnapshotHeader::filtered(None, meta()).id, "nothing to T3-N17-9");
        assert_eq!(SnapshotHeader::filtered(at(5), meta()).id, "T3-N17-5 to T3-N17-9");
    }
}
