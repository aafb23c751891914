//! Assigns waiting jobs to nodes.
//!
//! Each free slot goes to the account with the fewest runs, and to the node with the fewest runs. Among equals, the
//! first in the list wins, so callers rotate their lists. An account with ten thousand jobs therefore does not block
//! the others, and runs spread over the nodes.

use std::collections::{BTreeMap, VecDeque};

use proto::identity::{AccountId, NodeId};

use crate::record::Job;

/// Maximum concurrent runs on one node, not counting scans.
const MAX_RUNS_PER_NODE: usize = 4;
/// Maximum concurrent scans on one node. Higher than for other runs, because a short scan spends most of its time
/// waiting.
const MAX_SCANS_PER_NODE: usize = 16;
/// Maximum number of jobs from one waiting list that [`assign`] gives to one node.
pub const MAX_JOBS_PER_NODE: usize = MAX_SCANS_PER_NODE;
/// Maximum concurrent runs of one account on all nodes. Scans are counted separately.
pub const MAX_RUNS_PER_ACCOUNT: usize = 32;

/// Assigns waiting jobs to nodes that have a free slot.
///
/// `waiting` has one list for each account and one for the cluster, ordered by due time; scans are in lists of their
/// own. `running` has all current runs, including those of nodes that are missing in `nodes`, which get no new jobs.
/// Scans and other jobs do not use each other's slots.
pub fn assign(waiting: Vec<Vec<Job>>, running: &[(NodeId, Job)], nodes: &[NodeId]) -> Vec<(NodeId, Job)> {
    let has_scans = |jobs: &Vec<Job>| jobs.first().is_some_and(Job::is_scan);
    let (scans, other_jobs): (Vec<_>, Vec<_>) = waiting.into_iter().partition(has_scans);
    let running = |are_scans| running.iter().filter(move |(_, job)| job.is_scan() == are_scans);
    let mut assigned = assign_fairly(other_jobs, running(false), nodes, MAX_RUNS_PER_NODE);
    assigned.extend(assign_fairly(scans, running(true), nodes, MAX_SCANS_PER_NODE));
    assigned
}

fn assign_fairly<'a>(
    waiting: Vec<Vec<Job>>,
    running: impl Iterator<Item = &'a (NodeId, Job)>,
    nodes: &[NodeId],
    max_per_node: usize,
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
        let node = loads.iter_mut().filter(|(_, load)| *load < max_per_node).min_by_key(|(_, load)| *load);
        let queue =
            queues.iter_mut().filter(|(share, jobs)| *share < MAX_RUNS_PER_ACCOUNT && !jobs.is_empty());
        let (Some((node, load)), Some((share, jobs))) = (node, queue.min_by_key(|(share, _)| *share)) else {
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
        assert_eq!(assigned.iter().filter(|(_, job)| job.is_scan()).count(), MAX_SCANS_PER_NODE - 1);
        assert_eq!(assigned.len(), MAX_SCANS_PER_NODE);
    }
}
