//! The leader assigns due jobs to nodes, and takes them from nodes that are away, full or no longer report.
//!
//! The whole state is replicated, and each step is one entry, so the next leader continues where this one stopped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::{Metadata, StateChanges, StateReader};
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::plan::jobs::{self, Availability, MAX_JOBS_PER_NODE, assign, reason_to_move};
use cluster_core::record::{Job, JobRecord, NodeKind, NodeRecord, NodeState, Outcome};
use cluster_core::state;
use macros::boxed;
use proto::identity::NodeId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use store::{RegistryError, propose_all};

use crate::nodes::problems::ProblemMonitor;
use crate::scans::vulndb;
use crate::{backup, dead_letter, imports};

/// Shortest time between two checks, however often the state changes.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
/// Longest wait for a change of the state. Jobs also become due, and leases end, as time passes.
const MAX_IDLE_TIME: Duration = Duration::from_secs(1);
/// Time for which a node that stopped reporting during a job gets no new job, unless all nodes did so. After this time,
/// the cluster knows whether the node is unreachable.
const AVOID_TIME: Duration = Duration::from_secs(600);
/// Time between two searches for jobs with work to retry, which read all dead letters, and for
/// imports whose next pass is due.
const RETRY_POLL_INTERVAL: Duration = Duration::from_secs(5);

pub struct JobScheduler {
    metadata: Metadata,
    changes: StateChanges,
    monitor: Arc<ProblemMonitor>,
    /// Nodes that stopped reporting during a job, and when this was noticed. The clock of this process is sufficient,
    /// because the time only decides which nodes get no new job.
    lost: BTreeMap<NodeId, Instant>,
    retries_polled: Instant,
}

impl PeriodicTask for JobScheduler {
    const NAME: &'static str = "job_scheduler";
    const RUNS_ON: RunsOn = RunsOn::Leader;

    fn interval(&self) -> Duration {
        MIN_INTERVAL
    }

    #[boxed]
    async fn wait_for_work(&mut self) {
        let _ = tokio::time::timeout(MAX_IDLE_TIME, self.changes.next()).await;
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let mut commands = Vec::from_iter(self.steps()?.into_iter().map(|step| Command::Job(Box::new(step))));
        if self.retries_polled.elapsed() >= RETRY_POLL_INTERVAL {
            self.retries_polled = Instant::now();
            let (reader, now_ms) = (self.metadata.read_local()?, self.metadata.leader_time());
            commands.extend(dead_letter::due_retries(&reader, now_ms)?);
            let passes = imports::job::due_passes(&reader, now_ms)?;
            commands.extend(passes.into_iter().map(|step| Command::Job(Box::new(step))));
        }
        // A refused step means that the state has changed. The next check uses the new state.
        propose_all(&self.metadata, commands.into_iter()).await?;
        Ok(())
    }
}

impl JobScheduler {
    pub fn new(metadata: Metadata, monitor: Arc<ProblemMonitor>) -> Self {
        Self {
            changes: metadata.changes(),
            metadata,
            monitor,
            lost: BTreeMap::new(),
            retries_polled: Instant::now(),
        }
    }

    /// Returns the necessary steps, by this node's state and the time that it gives entries. They are checked again
    /// when they are applied, with the same clock.
    fn steps(&mut self) -> Result<Vec<JobCommand>, RegistryError> {
        let reader = self.metadata.read_local()?;
        let nodes = state::node::nodes(&reader)?;
        let mut steps = Vec::new();
        if state::job::job(&reader, &Job::Collection)?.is_none() {
            steps.push(JobCommand { job: Job::Collection, change: JobChange::Request });
        }
        let (now_ms, running) = (self.metadata.leader_time(), state::job::current_runs(&reader)?);
        let all = self.availability(&nodes);
        let is_active =
            |node: &NodeId| nodes.iter().any(|(id, record)| id == node && record.state == NodeState::Active);
        let mut active = all.clone();
        active.retain(|node, _| is_active(node));
        let best = active.values().min().copied().unwrap_or(Availability::Away);
        for (node, job) in &running {
            let reason = reason_to_move(job, all.get(node).copied().unwrap_or(Availability::Away), best);
            steps.extend(self.end_of_run(&reader, job, reason, now_ms)?);
        }
        let mut workers = jobs::workers(&active);
        active.retain(|_, availability| *availability != Availability::Away);
        let responding: Vec<NodeId> = active.into_keys().collect();
        steps.extend(backup::due_request(&reader, now_ms)?);
        steps.extend(vulndb::stored::due_request(&reader, now_ms)?);
        let mut due = state::job::due_jobs(&reader, now_ms, workers.len() * MAX_JOBS_PER_NODE)?;
        // Rotates the accounts and the nodes every 500 ms, because `assign` breaks ties in favour of the first.
        let turn = usize::try_from(now_ms / 500).unwrap_or(0);
        let (first_job, first_worker) = (turn.checked_rem(due.len()), turn.checked_rem(workers.len()));
        due.rotate_left(first_job.unwrap_or_default());
        workers.rotate_left(first_worker.unwrap_or_default());
        for (node, job) in
            assign(due, &running, &workers, |job| fruitless_node(&state::job::job(&reader, job).ok()??))
        {
            let node =
                if job == Job::Backup { backup::assignee(&reader, node, &responding)? } else { Some(node) };
            steps.extend(node.map(|node| JobCommand { job, change: JobChange::Start(node) }));
        }
        Ok(steps)
    }

    /// Returns how well each full node can run jobs.
    fn availability(&mut self, nodes: &[(NodeId, NodeRecord)]) -> BTreeMap<NodeId, Availability> {
        self.lost.retain(|_, since| since.elapsed() < AVOID_TIME);
        let unready = self.monitor.unready_nodes();
        let of = |node: &NodeId| {
            let doubt = self.lost.contains_key(node).then_some(Availability::Doubtful);
            unready.get(node).copied().or(doubt).unwrap_or(Availability::Ready)
        };
        nodes
            .iter()
            .filter(|(_, record)| record.kind == NodeKind::Full)
            .map(|(node, _)| (*node, of(node)))
            .collect()
    }

    /// Returns the step that ends the run of a job, if it has a `reason` to move or no longer reports.
    fn end_of_run(
        &mut self,
        reader: &StateReader,
        job: &Job,
        reason: Option<&str>,
        now_ms: u64,
    ) -> Result<Option<JobCommand>, RegistryError> {
        let Some(run) = state::job::job(reader, job)?.and_then(|record| record.run) else { return Ok(None) };
        let (outcome, summary) = match reason {
            Some(reason) => {
                tracing::info!(%job, node.id = %run.node, reason, "moving a job to another node");
                (Outcome::Unfinished, reason)
            }
            None if run.lease_until_ms < now_ms => {
                tracing::warn!(%job, node.id = %run.node, "a node no longer reports on its job");
                self.lost.insert(run.node, Instant::now());
                (Outcome::Lost, "the node stopped reporting")
            }
            None => return Ok(None),
        };
        let change =
            JobChange::End { number: run.number, outcome, done: run.done, summary: summary.to_owned() };
        Ok(Some(JobCommand { job: job.clone(), change }))
    }
}

/// Returns the node of a job's last run, if that failed or did nothing.
fn fruitless_node(record: &JobRecord) -> Option<NodeId> {
    let last = record.ended.last()?;
    let is_fruitless = record.failures > 0 || (last.outcome == Outcome::Unfinished && last.run.done == 0);
    is_fruitless.then_some(last.run.node)
}
