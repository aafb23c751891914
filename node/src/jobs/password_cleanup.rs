//! At an edge that is limited to some repositories: removes password hashes from the state's file once they have left
//! the state.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::Metadata;
use cluster_core::state;
use proto::identity::NodeId;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Runs until `stop`.
pub(crate) async fn run(metadata: Metadata, node: NodeId, stop: CancellationToken) {
    let (mut in_file, mut delay) = (None, POLL_INTERVAL);
    while stop.run_until_cancelled(tokio::time::sleep(delay)).await.is_some() {
        let (metadata, before) = (metadata.clone(), in_file.take());
        match tokio::task::spawn_blocking(move || clean(&metadata, node, before)).await {
            Ok(Ok(Some(hashes))) => (in_file, delay) = (Some(hashes), POLL_INTERVAL),
            Ok(Err(error)) => {
                tracing::warn!(
                    reason = format!("{error:#}"),
                    "cannot remove old password hashes from the state's file"
                );
                delay = RETRY_DELAY;
            }
            Ok(Ok(None)) | Err(_) => return,
        }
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
