//! The leader assigns due jobs to nodes, and ends the runs of nodes that no longer report.
//!
//! The whole state is replicated, and each step is one entry, so the next leader continues where this one stopped.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cluster::{Metadata, StateChanges};
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::plan::jobs::{MAX_JOBS_PER_NODE, assign};
use cluster_core::record::{Job, NodeKind, NodeRecord, NodeState, Outcome};
use cluster_core::state;
use macros::boxed;
use proto::identity::NodeId;

use crate::backup;
use crate::dead_letter;
use crate::imports;
use crate::scans::vulndb;
use node_core::registry::{RegistryError, propose_all};
use node_core::tasks::{PeriodicTask, RunsOn, TaskResult};
use node_core::telemetry::log::now_ms;

/// Shortest time between two checks, however often the state changes.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
/// Longest wait for a change of the state. Jobs also become due, and leases end, as time passes.
const MAX_IDLE_TIME: Duration = Duration::from_secs(1);
/// Time for which a node that stopped reporting during a job gets no new job, unless all nodes did so. After this time,
/// the cluster knows whether the node is unreachable.
const AVOID_TIME: Duration = Duration::from_secs(600);
/// Time between two searches for exports with images to retry, which read all their dead letters, and for
/// imports whose next pass is due.
const RETRY_POLL_INTERVAL: Duration = Duration::from_secs(5);

pub struct JobScheduler {
    metadata: Metadata,
    changes: StateChanges,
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
        let commands = self.steps()?.into_iter().map(|step| Command::Job(Box::new(step)));
        // A refused step means that the state has changed. The next check uses the new state.
        propose_all(&self.metadata, commands).await?;
        Ok(())
    }
}

impl JobScheduler {
    pub fn new(metadata: Metadata) -> Self {
        Self { changes: metadata.changes(), metadata, lost: BTreeMap::new(), retries_polled: Instant::now() }
    }

    /// Returns the necessary steps, by this node's state and clock. They are checked again when they are applied, with
    /// the same clock.
    fn steps(&mut self) -> Result<Vec<JobCommand>, RegistryError> {
        let reader = self.metadata.read_local()?;
        let nodes = state::node::nodes(&reader)?;
        let mut steps = Vec::new();
        if state::job::job(&reader, &Job::Collection)?.is_none() {
            steps.push(JobCommand { job: Job::Collection, change: JobChange::Request });
        }
        let now_ms = now_ms().max(state::log_time(&reader)?);
        let running = state::job::current_runs(&reader)?;
        for (node, job) in &running {
            let run = state::job::job(&reader, job)?.and_then(|record| record.run);
            if let Some(run) = run.filter(|run| run.lease_until_ms < now_ms) {
                tracing::warn!(%job, node.id = %node, "a node no longer reports on its job");
                self.lost.insert(*node, Instant::now());
                let summary = "the node stopped reporting".to_owned();
                let change =
                    JobChange::End { number: run.number, outcome: Outcome::Lost, done: run.done, summary };
                steps.push(JobCommand { job: job.clone(), change });
            }
        }
        self.lost.retain(|_, since| since.elapsed() < AVOID_TIME);
        let can_run_jobs = |node: &NodeRecord| node.kind == NodeKind::Full && node.state == NodeState::Active;
        let mut workers: Vec<NodeId> =
            nodes.iter().filter(|(_, record)| can_run_jobs(record)).map(|(node, _)| *node).collect();
        if workers.iter().any(|node| !self.lost.contains_key(node)) {
            workers.retain(|node| !self.lost.contains_key(node));
        }
        steps.extend(backup::due_request(&reader, now_ms)?);
        steps.extend(vulndb::stored::due_request(&reader, now_ms)?);
        if self.retries_polled.elapsed() >= RETRY_POLL_INTERVAL {
            self.retries_polled = Instant::now();
            steps.extend(dead_letter::due_retries(&reader, now_ms)?);
            steps.extend(imports::job::due_passes(&reader, now_ms)?);
        }
        let mut due = state::job::due_jobs(&reader, now_ms, workers.len() * MAX_JOBS_PER_NODE)?;
        // Rotates the accounts and the nodes every 500 ms, because `assign` breaks ties in favour of the first.
        let turn = usize::try_from(now_ms / 500).unwrap_or(0);
        let (first_job, first_worker) = (turn.checked_rem(due.len()), turn.checked_rem(workers.len()));
        due.rotate_left(first_job.unwrap_or_default());
        workers.rotate_left(first_worker.unwrap_or_default());
        for (node, job) in assign(due, &running, &workers) {
            let node =
                if job == Job::Backup { backup::assignee(&reader, node, &workers)? } else { Some(node) };
            steps.extend(node.map(|node| JobCommand { job, change: JobChange::Start(node) }));
        }
        Ok(steps)
    }
}
