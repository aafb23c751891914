//! Writes a line into the log of this node when another node becomes the leader, and when the leader is lost.

/// State that the last line about the leader described.
#[derive(Debug)]
pub(super) struct LeaderLog {
    this_node: u64,
    leader: Option<Leader>,
    is_lost: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Leader {
    node: u64,
    term: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Elected(Leader),
    Lost(Leader),
    Returned(Leader),
}

impl LeaderLog {
    pub(super) fn new(this_node: u64) -> Self {
        Self { this_node, leader: None, is_lost: false }
    }

    /// Records that `node` leads in `term`, and responds.
    pub(super) fn record_leader(&mut self, node: u64, term: u64) {
        let leader = Leader { node, term };
        self.write(self.change(Some(leader)));
    }

    /// Records that the leader was silent for its whole lease.
    pub(super) fn record_silence(&mut self) {
        self.write(self.change(None));
    }

    fn change(&self, heard: Option<Leader>) -> Option<Change> {
        match (heard, self.leader) {
            (None, Some(last)) if !self.is_lost => Some(Change::Lost(last)),
            (None, _) => None,
            (Some(leader), last) if last != Some(leader) => Some(Change::Elected(leader)),
            (Some(leader), _) => self.is_lost.then_some(Change::Returned(leader)),
        }
    }

    fn write(&mut self, change: Option<Change>) {
        match change {
            None => return,
            Some(Change::Elected(Leader { node, term })) if node == self.this_node => {
                tracing::info!(term, "this node leads the cluster now");
            }
            Some(Change::Elected(Leader { node, term })) => {
                tracing::info!(node.id = %format_args!("{node:x}"), term, "another node leads the cluster now");
            }
            Some(Change::Lost(Leader { node, .. })) => tracing::warn!(
                node.id = %format_args!("{node:x}"),
                "the leader does not respond to this node: pushes here wait for it, or until another one leads"
            ),
            Some(Change::Returned(Leader { node, .. })) => {
                tracing::info!(node.id = %format_args!("{node:x}"), "the leader responds again");
            }
        }
        if let Some(Change::Elected(leader)) = change {
            self.leader = Some(leader);
        }
        self.is_lost = matches!(change, Some(Change::Lost(_)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_the_leader_is_one_line() {
        let mut log = LeaderLog::new(1);
        let leader = |node, term| Leader { node, term };
        let steps = [
            (None, None),
            (Some(leader(2, 1)), Some(Change::Elected(leader(2, 1)))),
            (Some(leader(2, 1)), None),
            (None, Some(Change::Lost(leader(2, 1)))),
            (None, None),
            (Some(leader(2, 1)), Some(Change::Returned(leader(2, 1)))),
            (None, Some(Change::Lost(leader(2, 1)))),
            (Some(leader(1, 2)), Some(Change::Elected(leader(1, 2)))),
            (Some(leader(1, 2)), None),
            (Some(leader(1, 3)), Some(Change::Elected(leader(1, 3)))),
        ];
        for (heard, expected) in steps {
            let change = log.change(heard);
            assert_eq!(change, expected, "{log:?}");
            log.write(change);
        }
    }
}
