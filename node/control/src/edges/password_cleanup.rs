//! At an edge that is limited to some repositories: removes password hashes from the state's file once they have left
//! the state.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::Metadata;
use cluster_core::state;
use macros::boxed;
use proto::identity::NodeId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(60);

pub struct PasswordCleanup {
    metadata: Metadata,
    node: NodeId,
    /// Hashes in the state's file. `None`: unknown.
    in_file: Option<BTreeSet<String>>,
    has_all_repositories: bool,
}

impl PasswordCleanup {
    pub fn new(metadata: Metadata, node: NodeId) -> Self {
        Self { metadata, node, in_file: None, has_all_repositories: false }
    }
}

impl PeriodicTask for PasswordCleanup {
    const NAME: &'static str = "password_cleanup";
    const RUNS_ON: RunsOn = RunsOn::Edges;
    /// The storage must not be closed while its file is rewritten.
    const IS_CANCEL_SAFE: bool = false;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    fn retry_delay(&self) -> Duration {
        RETRY_DELAY
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let (metadata, node, before) = (self.metadata.clone(), self.node, self.in_file.take());
        self.in_file = tokio::task::spawn_blocking(move || clean(&metadata, node, before)).await??;
        self.has_all_repositories = self.in_file.is_none();
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.has_all_repositories
    }
}

/// Returns the hashes that the file has afterwards, or `None` if the edge has all repositories. `in_file` is unknown
/// after a start, since an earlier process may have left any hash there.
fn clean(
    metadata: &Metadata,
    node: NodeId,
    in_file: Option<BTreeSet<String>>,
) -> anyhow::Result<Option<BTreeSet<String>>> {
    let reader = metadata.read_local()?;
    if state::node::node(&reader, node)?.is_some_and(|record| record.repositories.is_empty()) {
        return Ok(None);
    }
    let hashes = state::edge_passwords::stored_hashes(&reader)?;
    if in_file.is_none_or(|in_file| !in_file.is_subset(&hashes)) {
        metadata.rewrite_state_file()?;
        tracing::info!(remaining = hashes.len(), "rewrote the state's file without old password hashes");
    }
    Ok(Some(hashes))
}
