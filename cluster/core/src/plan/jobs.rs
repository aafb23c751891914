//! Assigns waiting jobs to nodes.
//!
//! Each free slot goes to the account with the fewest runs, and to the node with the fewest runs. Among equals, the
//! first in the list wins, so callers rotate their lists. An account with ten thousand jobs therefore does not block
//! the others, and runs spread over the nodes.

use std::collections::{BTreeMap, VecDeque};

use proto::identity::{AccountId, NodeId};

use crate::record::{Job, JobClass};

/// Maximum number of imports, exports and backfills that run at once on a node. As many jobs of housekeeping can run
/// beside them.
const MAX_RUNS_PER_NODE: usize = 4;
/// Maximum number of scan jobs that run at once on a node. As many reactions to events can run beside them: webhooks,
/// signing and replication.
///
/// Higher than for other runs, because a short run spends most of its time waiting.
const MAX_SHORT_RUNS_PER_NODE: usize = 16;
/// Maximum number of jobs from one waiting list that [`assign`] gives to one node.
pub const MAX_JOBS_PER_NODE: usize = MAX_SHORT_RUNS_PER_NODE;
/// Maximum number of jobs of one account that run at once on all nodes. Transfers, housekeeping, scans and reactions
/// are counted separately.
pub const MAX_RUNS_PER_ACCOUNT: usize = 32;

/// How well a node can run jobs. The best is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Availability {
    Ready,
    /// The node has missed a request for its status, or has lately stopped reporting on a job.
    Doubtful,
    /// Its disk is full or has failed.
    CannotStore,
    /// The node does not respond, or was removed.
    Away,
}

/// Returns the nodes that get new jobs: the best ones. So garbage collection still runs if all disks are full.
pub fn workers(nodes: &BTreeMap<NodeId, Availability>) -> Vec<NodeId> {
    let best = nodes.values().min().filter(|best| **best != Availability::Away);
    nodes.iter().filter(|(_, availability)| Some(*availability) == best).map(|(node, _)| *node).collect()
}

/// Returns why a run has to leave its node, if it has to. `best` is the availability of the best worker.
pub fn reason_to_move(job: &Job, of_node: Availability, best: Availability) -> Option<&'static str> {
    match of_node {
        // Its target is another disk, which only this node may have.
        _ if *job == Job::Backup => None,
        Availability::Away if best != Availability::Away => Some("the node is away"),
        Availability::CannotStore if best == Availability::Ready => {
            Some("the node's disk is full or has failed")
        }
        _ => None,
    }
}

/// Assigns waiting jobs to nodes that have a free slot.
///
/// `waiting` has lists of one class and one account, ordered by due time. `running` has all current runs, including
/// those of nodes that are missing in `nodes`, which get no new jobs. `avoided` returns the node at which the last run
/// of a job got nowhere: that one gets the job only if no other has a free slot.
pub fn assign(
    waiting: Vec<Vec<Job>>,
    running: &[(NodeId, Job)],
    nodes: &[NodeId],
    avoided: impl Fn(&Job) -> Option<NodeId>,
) -> Vec<(NodeId, Job)> {
    let (mut assigned, mut waiting) = (Vec::new(), waiting);
    for class in JobClass::ALL {
        let of_class = waiting.extract_if(.., |jobs| jobs.first().map(Job::class) == Some(class)).collect();
        let running = running.iter().filter(|(_, job)| job.class() == class);
        let slots = match class {
            JobClass::Event | JobClass::Scan => MAX_SHORT_RUNS_PER_NODE,
            JobClass::Transfer | JobClass::Housekeeping => MAX_RUNS_PER_NODE,
        };
        assigned.extend(assign_fairly(of_class, running, (nodes, slots), &avoided));
    }
    assigned
}

fn assign_fairly<'a>(
    waiting: Vec<Vec<Job>>,
    running: impl Iterator<Item = &'a (NodeId, Job)>,
    (nodes, max_per_node): (&[NodeId], usize),
    avoided: &impl Fn(&Job) -> Option<NodeId>,
) -> Vec<(NodeId, Job)> {
    let mut loads: Vec<(NodeId, usize)> = nodes.iter().map(|node| (*node, 0)).collect();
    let mut shares: BTreeMap<Option<AccountId>, usize> = BTreeMap::new();
    for (node, job) in running {
        loads.iter_mut().filter(|(other, _)| other == node).for_each(|(_, load)| *load += 1);
        *shares.entry(job.account().cloned()).or_default() += 1;
    }
    let queue = |jobs: Vec<Job>| {
        let share = shares.get(&jobs.first()?.account().cloned()).copied().unwrap_or(0);
        Some((share, VecDeque::from(jobs)))
    };
    let mut queues: Vec<(usize, VecDeque<Job>)> = waiting.into_iter().filter_map(queue).collect();
    let mut assigned = Vec::new();
    loop {
        let queues =
            queues.iter_mut().filter(|(share, jobs)| *share < MAX_RUNS_PER_ACCOUNT && !jobs.is_empty());
        let Some((share, jobs)) = queues.min_by_key(|(share, _)| *share) else { return assigned };
        let (avoided, free) =
            (jobs.front().and_then(avoided), loads.iter_mut().filter(|(_, load)| *load < max_per_node));
        let Some((node, load)) = free.min_by_key(|(node, load)| (Some(*node) == avoided, *load)) else {
            return assigned;
        };
        assigned.extend(jobs.pop_front().map(|job| (*node, job)));
        (*load, *share) = (*load + 1, *share + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn assign(waiting: Vec<Vec<Job>>, running: &[(NodeId, Job)], nodes: &[NodeId]) -> Vec<(NodeId, Job)> {
        super::assign(waiting, running, nodes, |_| None)
    }

    fn named(name: &str) -> Job {
        name.replacen('/', "/000000000001/home/", 1).parse().unwrap()
    }

    #[test]
    fn short_jobs_and_backups_do_not_wait_for_transfers() {
        let running: Vec<_> =
            (0..MAX_RUNS_PER_NODE).map(|site| (node(1), named(&format!("export/{site}")))).collect();
        let waiting = vec![vec![named("import/old")], vec![named("webhook/deploy")], vec![Job::Backup]];
        let wanted = [(node(1), named("webhook/deploy")), (node(1), Job::Backup)];
        assert_eq!(assign(waiting, &running, &[node(1)]), wanted);
    }

    #[test]
    fn a_job_that_got_nowhere_goes_to_another_node_if_there_is_one() {
        let assignee = |nodes: &[NodeId]| super::assign(vec![jobs(1, 1)], &[], nodes, |_| Some(node(1)))[0].0;
        assert_eq!((assignee(&[node(1), node(2)]), assignee(&[node(1)])), (node(2), node(1)));
    }

    #[test]
    fn jobs_go_to_the_best_nodes_and_leave_the_others() {
        use Availability::{Away, CannotStore, Doubtful, Ready};
        let chosen = |all: &[Availability]| workers(&(1..).map(node).zip(all.iter().copied()).collect());
        assert_eq!(chosen(&[Away, Ready, CannotStore, Doubtful, Ready]), [node(2), node(5)]);
        assert_eq!(chosen(&[CannotStore, Away, CannotStore]), [node(1), node(3)]);
        assert_eq!(chosen(&[Away]), []);

        let moves = |of_node, best| reason_to_move(&Job::Collection, of_node, best).is_some();
        assert!(moves(Away, CannotStore) && moves(CannotStore, Ready));
        assert!(!moves(Doubtful, Ready) && !moves(CannotStore, CannotStore) && !moves(Away, Away));
    }

    fn jobs(account: u8, count: usize) -> Vec<Job> {
        let name = |number| format!("lifecycle/{account:012}/home/a{number}").parse().unwrap();
        (0..count).map(name).collect()
    }

    #[test]
    fn accounts_with_few_jobs_do_not_wait_for_those_with_many() {
        let waiting = vec![jobs(1, 10_000), jobs(2, 1), vec![Job::Collection]];
        let assigned = assign(waiting, &[], &[node(1)]);
        let accounts: Vec<_> =
            assigned.iter().map(|(_, job)| job.account().map(ToString::to_string)).collect();
        let first = || Some("000000000001".to_owned());
        assert_eq!(accounts, [first(), Some("000000000002".to_owned()), None, first()]);
    }

    #[test]
    fn runs_spread_over_nodes_up_to_their_limits() {
        let running = [(node(1), jobs(1, 1).remove(0)), (node(9), jobs(1, 2).remove(1))];
        let assigned = assign(vec![jobs(2, 100)], &running, &[node(1), node(2)]);
        let count = |id| assigned.iter().filter(|(assignee, _)| *assignee == node(id)).count();
        assert_eq!((count(1), count(2), count(9)), (MAX_RUNS_PER_NODE - 1, MAX_RUNS_PER_NODE, 0));
        let nodes: Vec<NodeId> = (1..100).map(node).collect();
        assert_eq!(assign(vec![jobs(1, 100)], &running, &nodes).len(), MAX_RUNS_PER_ACCOUNT - running.len());
        assert!(assign(vec![jobs(1, 1)], &[], &[]).is_empty());
    }

    #[test]
    fn scans_keep_no_other_job_waiting() {
        let scan = |number| {
            let text = format!("scan/000000000001/home/app@sha256:{number:064x}");
            text.parse::<Job>().unwrap()
        };
        let scans: Vec<Job> = (0..100).map(scan).collect();
        let running = [(node(1), scans[99].clone()), (node(1), jobs(1, 2).remove(1))];
        let assigned = assign(vec![scans, jobs(1, 1)], &running, &[node(1)]);
        assert_eq!(assigned.iter().filter(|(_, job)| job.is_scan()).count(), MAX_SHORT_RUNS_PER_NODE - 1);
        assert_eq!(assigned.len(), MAX_SHORT_RUNS_PER_NODE);
    }
}
