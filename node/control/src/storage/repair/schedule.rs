//! Decides which blobs a node checks in each round of the repair.

/// One in this many rounds checks all copies on this node. The other rounds check the blobs with too few copies.
const OWN_CHECK_ROUNDS: u64 = 30;
/// Replaces [`OWN_CHECK_ROUNDS`] while this node is being drained, so that it becomes empty sooner.
const OWN_CHECK_ROUNDS_IF_DRAINING: u64 = 5;
/// One in this many rounds checks all blobs. A blob with enough copies may still be missing on a home (a node that must
/// keep a copy), and other nodes keep their copies until every home has the blob. Without this check, a drained node
/// might never become empty.
const FULL_CHECK_ROUNDS: u64 = 600;
/// If a check of this node's copies found no work, the next one waits. The pause in rounds is the number of copies
/// divided by this.
const OWN_COPIES_PER_ROUND: u64 = 200;
/// Like [`OWN_COPIES_PER_ROUND`], for the blobs with too few copies. There are many of them while a node is away. This
/// pause is much shorter, because it delays the repair of new blobs.
const TOO_FEW_COPIES_PER_ROUND: u64 = 10_000;
/// Longest pause. The next check of this node's copies then follows 300 rounds after the last one.
const MAX_PAUSE_ROUNDS: u64 = 299;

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

/// Result of checking a set of blobs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CheckResult {
    pub(super) blobs: usize,
    /// Number of steps that the blobs needed, successful or not.
    pub(super) steps: usize,
}

/// Counts the rounds, and remembers which checks can wait.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// Number of the next round.
    round: u64,
    /// Version of the layout when all blobs were last checked.
    layout: Option<u64>,
    /// Rounds before which these sets are not checked, because they are large and needed nothing the last time.
    own_paused_until: u64,
    too_few_paused_until: u64,
}

impl Schedule {
    /// Begins a round, and returns the sets to check in it. `layout`: the current version of the layout.
    pub(super) fn next_round(&mut self, role: Role, layout: Option<u64>) -> Vec<BlobSet> {
        let round = self.round;
        self.round += 1;
        let is_own_due = match role {
            Role::Draining => round.is_multiple_of(OWN_CHECK_ROUNDS_IF_DRAINING),
            _ => round.is_multiple_of(OWN_CHECK_ROUNDS) && round >= self.own_paused_until,
        };
        if is_own_due {
            return vec![BlobSet::Own];
        }
        // An edge is never a home, so `All` and `InOneRegion` have no work for it. Each node that joins changes the
        // layout, and hundreds of edges would check all blobs each time.
        let is_home = role != Role::Edge;
        if is_home && layout != self.layout {
            // Copies of this node become unnecessary as soon as their new homes have them.
            (self.layout, self.own_paused_until) = (layout, 0);
            return vec![BlobSet::All];
        }
        if is_home && round % FULL_CHECK_ROUNDS == FULL_CHECK_ROUNDS - 1 {
            return vec![BlobSet::All];
        }
        let too_few = (round >= self.too_few_paused_until).then_some(BlobSet::TooFewCopies);
        too_few.into_iter().chain(is_home.then_some(BlobSet::InOneRegion)).collect()
    }

    /// Pauses the checks of a set that needed nothing, for a time that grows with its size.
    pub(super) fn record(&mut self, set: BlobSet, result: CheckResult) {
        let needless = if result.steps == 0 { result.blobs as u64 } else { 0 };
        let pause_end = |per_round: u64| self.round + (needless / per_round).min(MAX_PAUSE_ROUNDS);
        match set {
            BlobSet::Own => self.own_paused_until = pause_end(OWN_COPIES_PER_ROUND),
            BlobSet::TooFewCopies => self.too_few_paused_until = pause_end(TOO_FEW_COPIES_PER_ROUND),
            BlobSet::InOneRegion | BlobSet::All | BlobSet::Damaged => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the rounds of one full period that check `set`, if each check has this result.
    fn count(set: BlobSet, role: Role, blobs: usize, steps: usize) -> usize {
        let mut schedule = Schedule::default();
        let mut checks_set = || {
            let sets = schedule.next_round(role, None);
            sets.iter().for_each(|set| schedule.record(*set, CheckResult { blobs, steps }));
            sets.contains(&set)
        };
        (0..FULL_CHECK_ROUNDS).filter(|_| checks_set()).count()
    }

    #[test]
    fn a_home_checks_all_blobs_rarely_and_after_a_change_of_the_layout() {
        assert_eq!(count(BlobSet::All, Role::Home, 0, 0), 1);
        let mut schedule = Schedule { round: 1, ..Schedule::default() };
        assert_eq!(schedule.next_round(Role::Home, Some(1)), [BlobSet::All]);
        assert_eq!(schedule.next_round(Role::Home, Some(1)), [BlobSet::TooFewCopies, BlobSet::InOneRegion]);
    }

    #[test]
    fn an_edge_never_checks_all_blobs() {
        assert_eq!(count(BlobSet::All, Role::Edge, 0, 0), 0);
        assert_eq!(count(BlobSet::Own, Role::Edge, 0, 0), 20);
        assert_eq!(count(BlobSet::TooFewCopies, Role::Edge, 0, 0), 580);
        let mut schedule = Schedule { round: 1, ..Schedule::default() };
        assert_eq!(schedule.next_round(Role::Edge, Some(1)), [BlobSet::TooFewCopies]);
    }

    #[test]
    fn a_draining_node_checks_its_copies_more_often() {
        assert_eq!(count(BlobSet::Own, Role::Draining, 1_000_000, 0), 120);
    }

    #[test]
    fn large_sets_are_checked_less_often_while_they_need_nothing() {
        let own = |blobs| count(BlobSet::Own, Role::Home, blobs, 0);
        assert_eq!([5000, 20_000, 60_000, usize::MAX].map(own), [20, 5, 2, 2]);
        assert_eq!(count(BlobSet::Own, Role::Home, 1_000_000, 1), 20);
        let too_few = |(blobs, steps)| count(BlobSet::TooFewCopies, Role::Edge, blobs, steps);
        assert_eq!([(4000, 0), (300_000, 0), (300_000, 1)].map(too_few), [580, 20, 580]);
    }

    #[test]
    fn a_change_of_the_layout_ends_the_pause_of_own_copies() {
        let mut schedule = Schedule { round: OWN_CHECK_ROUNDS - 1, ..Schedule::default() };
        schedule.record(BlobSet::Own, CheckResult { blobs: 1_000_000, steps: 0 });
        assert_eq!(schedule.next_round(Role::Home, Some(1)), [BlobSet::All]);
        assert_eq!(schedule.next_round(Role::Home, Some(1)), [BlobSet::Own]);
    }
}
