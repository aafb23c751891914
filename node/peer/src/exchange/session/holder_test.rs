//! Tests of the state of one holder.

use proto::identity::NodeId;

use super::*;

#[test]
fn the_last_one_is_asked_again_though_it_never_answered_but_not_for_ever() {
    let candidate = HolderCandidate {
        node: NodeId::new(1).unwrap(),
        locality: PeerLocality::OtherRegion,
        expected: ExpectedContent::Complete,
    };
    let mut holder = Holder::new(&candidate, &PieceLayout::of(LEAF_SIZE));
    for _ in 1..MAX_FAILURES {
        holder.mark_dropped(DropReason::Silent, Duration::ZERO);
        assert!(!holder.reactivate(Duration::ZERO, false) && holder.reactivate(Duration::ZERO, true));
    }
    holder.mark_dropped(DropReason::Silent, Duration::ZERO);
    assert!(!holder.reactivate(Duration::MAX, true));
}
