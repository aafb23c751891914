//! Decides which blobs a node checks in each round of the repair.

/// One in this many rounds checks all copies on this node. The other rounds check the blobs with too few copies.
const OWN_CHECK_ROUNDS: u32 = 30;
/// Replaces [`OWN_CHECK_ROUNDS`] while this node is being drained, so that it becomes empty sooner.
const OWN_CHECK_ROUNDS_IF_DRAINING: u32 = 5;
/// One in this many rounds checks all blobs. A blob with enough copies may still be missing on a home (a node that must
/// keep a copy), and other nodes keep their copies until every home has the blob. Without this check, a drained node
/// might never become empty.
const FULL_CHECK_ROUNDS: u32 = 600;

/// Set of blobs to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlobSet {
    /// Blobs with too few copies. This node may be a home of some.
    TooFewCopies,
    /// Blobs that must survive the loss of a region, but have no copies in a second one. Only for nodes outside the
    /// cluster's own region, because one of them makes the copy.
    InOneRegion,
    /// Blobs with a copy on this node. The copy may be lost or no longer needed.
    Own,
    /// All blobs. This node may have to fetch a blob although it has enough copies on other nodes.
    All,
    /// Blobs whose copy on this node was found missing or damaged.
    Damaged,
}

/// Role of this node in the placement of blobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Home,
    Draining,
    Edge,
}

/// Returns the sets to check in a round. `is_layout_new`: the layout has changed since all blobs were last checked.
pub(super) fn sets_of_round(round: u32, role: Role, is_layout_new: bool) -> &'static [BlobSet] {
    let own_check_rounds =
        if role == Role::Draining { OWN_CHECK_ROUNDS_IF_DRAINING } else { OWN_CHECK_ROUNDS };
    if round.is_multiple_of(own_check_rounds) {
        &[BlobSet::Own]
    } else if role == Role::Edge {
        // An edge is never a home, so the other sets have no work for it. Each node that joins changes the layout, and
        // hundreds of edges would check all blobs each time.
        &[BlobSet::TooFewCopies]
    } else if is_layout_new || round % FULL_CHECK_ROUNDS == FULL_CHECK_ROUNDS - 1 {
        &[BlobSet::All]
    } else {
        &[BlobSet::TooFewCopies, BlobSet::InOneRegion]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the rounds of one full period that check `set`.
    fn count(set: BlobSet, role: Role, is_layout_new: bool) -> usize {
        (0..FULL_CHECK_ROUNDS)
            .filter(|round| sets_of_round(*round, role, is_layout_new).contains(&set))
            .count()
    }

    #[test]
    fn a_home_checks_all_blobs_rarely_and_after_a_change_of_the_layout() {
        assert_eq!(count(BlobSet::All, Role::Home, false), 1);
        assert_eq!(sets_of_round(1, Role::Home, true), [BlobSet::All]);
    }

    #[test]
    fn an_edge_never_checks_all_blobs() {
        assert_eq!(count(BlobSet::All, Role::Edge, true), 0);
        assert_eq!(count(BlobSet::Own, Role::Edge, true), 20);
        assert_eq!(count(BlobSet::TooFewCopies, Role::Edge, true), 580);
    }

    #[test]
    fn a_draining_node_checks_its_copies_more_often() {
        assert_eq!(count(BlobSet::Own, Role::Draining, false), 120);
    }
}
