//! Reports the name of this node to the cluster, once all nodes support names.

use std::time::Duration;

use cluster::Metadata;
use cluster_core::command::{Command, NodeCommand, Response};
use cluster_core::state;
use macros::boxed;
use proto::identity::{NodeId, NodeName};
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};

const RETRY_DELAY: Duration = Duration::from_secs(5);

pub struct NameReporter {
    pub metadata: Metadata,
    pub node: NodeId,
    /// Name that the cluster may still lack. `None`: there is nothing to report.
    pub name: Option<NodeName>,
}

impl PeriodicTask for NameReporter {
    const NAME: &'static str = "node_name";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;
    const STARTS_AT_ONCE: bool = true;

    fn interval(&self) -> Duration {
        RETRY_DELAY
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let Some(name) = &self.name else { return Ok(()) };
        let command = Command::Node(Box::new(NodeCommand::SetName { node: self.node, name: name.clone() }));
        // Other results are no failure: there is no leader, or the node is not registered yet.
        if has_name(&self.metadata, self.node, name)
            || matches!(self.metadata.propose(command).await, Ok(Response::NodeUpdated))
        {
            self.name = None;
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.name.is_none()
    }
}

fn has_name(metadata: &Metadata, node: NodeId, name: &NodeName) -> bool {
    let record = metadata.read_local().ok().and_then(|reader| state::node::node(&reader, node).ok()?);
    record.is_some_and(|record| record.name.as_ref() == Some(name))
}
