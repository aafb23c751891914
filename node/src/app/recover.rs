//! `shoal recover`: creates a new one-node cluster from the data of this node, after the other voters were lost for
//! good. Changes that only the lost nodes had are lost, so the operator must accept this explicitly.
//!
//! The new metadata replaces the old metadata in one step. The old metadata is kept beside it.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use blobs::BlobStore;
use cli::{Format, pairs, render, warn};
use cluster::{BootstrapConfig, OfflineState};
use cluster_core::record::{ClusterRecord, NodeKind, format_cluster_id};
use cluster_core::state;
use member::node_key::NodeKey;
use proto::digest::Digest;
use runtime::data_dir::DataDir;
use rustix::fs::{CWD, RenameFlags};
use serde::Serialize;

use super::process::print;
use super::restore::{
    NewCluster, PAUSED_JOBS, READ_ONLY_BUCKET, UNFINISHED_METADATA, indented_lines, new_cluster_id,
};

/// Blobs read from the state at once.
const PAGE_SIZE: usize = 1024;
/// Time limit for closing the storage.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `shoal recover`.
#[derive(Debug, clap::Args)]
pub(crate) struct Recover {
    /// Data directory of this node, which must not be running
    #[arg(long, env = "SHOAL_DATA_DIR", hide_env_values = true, value_name = "DIR")]
    data_dir: PathBuf,
    /// Create the new cluster, although changes that only the lost nodes had are lost; without this option, the losses
    /// are listed and nothing changes
    #[arg(long)]
    accept_data_loss: bool,
    /// Output format: table, json or yaml
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", hide_possible_values = true)]
    output: Format,
}

/// Result of the command, or the expected losses.
#[derive(Debug, Serialize)]
struct Report {
    /// Id of the new cluster. `None`: nothing was changed.
    cluster_id: Option<String>,
    /// Id of the old cluster.
    recovered_from: String,
    /// Index of the last log entry of this node. Later entries are lost.
    index: u64,
    term: u64,
    /// Addresses of the other nodes, which cannot join the new cluster again.
    left_behind: Vec<String>,
    /// Edges of the old cluster. They get no more changes until they join the new one as new nodes.
    orphaned_edges: Vec<OrphanedEdge>,
    blobs: u64,
    /// Blobs without a copy on this node or in the bucket. Pulls of them return 503 until they are pushed again.
    lost_blobs: Vec<String>,
}

#[derive(Debug, Serialize)]
struct OrphanedEdge {
    id: String,
    name: Option<String>,
    zone: String,
    addresses: Vec<String>,
}

impl Recover {
    /// Runs the command. Blocks.
    pub(crate) fn run(self) -> Result<()> {
        tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(self.recover())
    }

    async fn recover(self) -> Result<()> {
        let metadata = self.data_dir.join("metadata");
        if !metadata.try_exists()? {
            bail!("{} has no metadata: it is not the data directory of a node", self.data_dir.display());
        }
        let data = DataDir::open(&self.data_dir)?;
        let key = NodeKey::open(data.path())?;
        let offline = OfflineState::open(&data.metadata()).await?;
        let old: ClusterRecord =
            state::cluster::cluster(&offline)?.context("this node was never a member of a cluster")?;
        let own = |node: &u64| *node == key.node().get();
        let members = offline.members();
        let left_behind: Vec<String> =
            members.iter().filter(|(node, _)| !own(node)).map(|(_, address)| address.clone()).collect();
        if left_behind.is_empty() {
            bail!("this node is its whole cluster: nothing is lost, start it with shoal serve");
        }
        let address = members.iter().find(|(node, _)| own(node)).map(|(_, address)| address.clone());
        let (blobs, missing, lost_blobs) = missing_blobs(&data, &key, &offline).await?;
        let has_bucket = state::bucket::bucket(&offline)?.is_some();
        let position = offline.position();
        let mut report = Report {
            cluster_id: None,
            recovered_from: format_cluster_id(old.cluster_id),
            index: position.index,
            term: position.term,
            left_behind,
            orphaned_edges: orphaned_edges(&offline, &key)?,
            blobs,
            lost_blobs,
        };
        if !self.accept_data_loss {
            print(&self.show(&report))?;
            bail!("nothing was changed; if the other voters are lost for good, add --accept-data-loss");
        }
        let cluster_id = new_cluster_id()?;
        let config = BootstrapConfig { node: key.node(), address: address.unwrap_or_default(), position };
        let unfinished = data.path().join(UNFINISHED_METADATA);
        let target = NewCluster { id: cluster_id, node: key.node(), missing };
        cluster::bootstrap(&unfinished, config, target.convert(offline.into_pairs())).await?;
        // Exchanges the directories atomically, so that the node has metadata at every moment.
        rustix::fs::renameat_with(CWD, &unfinished, CWD, data.metadata(), RenameFlags::EXCHANGE)
            .context("the new metadata cannot replace the old metadata")?;
        let kept = data.path().join(format!("metadata.{}", report.recovered_from));
        fs::rename(&unfinished, kept).context("the old metadata cannot be renamed")?;
        fs::File::open(data.path())?.sync_all()?;
        report.cluster_id = Some(format_cluster_id(cluster_id));
        warn(PAUSED_JOBS);
        if has_bucket {
            warn(READ_ONLY_BUCKET);
        }
        print(&self.show(&report))
    }

    fn show(&self, report: &Report) -> String {
        render(self.output, report, |report| {
            let mut rows = vec![
                ("recovered from", report.recovered_from.clone()),
                ("last entry", format!("{} of term {}; later ones are lost", report.index, report.term)),
                ("nodes left behind", report.left_behind.join(" ")),
                ("blobs", format!("{}, of which {} are lost", report.blobs, report.lost_blobs.len())),
            ];
            if let Some(cluster_id) = &report.cluster_id {
                rows.insert(0, ("cluster", format!("{cluster_id} (new)")));
            }
            pairs(rows) + &indented_lines(&report.lost_blobs) + &show_edges(&report.orphaned_edges)
        })
    }
}

fn orphaned_edges(offline: &OfflineState, key: &NodeKey) -> Result<Vec<OrphanedEdge>> {
    let nodes = state::node::nodes(offline)?.into_iter();
    let edges = nodes.filter(|(node, record)| record.kind == NodeKind::Edge && *node != key.node());
    let edges = edges.map(|(node, record)| OrphanedEdge {
        id: node.to_string(),
        name: record.name.map(|name| name.to_string()),
        zone: record.zone.to_string(),
        addresses: record.addresses.iter().map(ToString::to_string).collect(),
    });
    Ok(edges.collect())
}

fn show_edges(edges: &[OrphanedEdge]) -> String {
    if edges.is_empty() {
        return String::new();
    }
    let line = |OrphanedEdge { id, name, zone, addresses }: &OrphanedEdge| {
        format!("{id}  {}  zone {zone}  {}", name.as_deref().unwrap_or("-"), addresses.join(","))
    };
    format!(
        "\nThese edges are orphaned: they get no changes from the new cluster. Pull the images that wait in their\n\
         outboxes, then let each join with an empty data directory and `shoal join-token create --edge`:\n{}",
        indented_lines(&edges.iter().map(line).collect::<Vec<_>>())
    )
}

/// Returns the number of blobs, those without a copy on this node, and those of them that no bucket has either.
async fn missing_blobs(
    data: &DataDir,
    key: &NodeKey,
    offline: &OfflineState,
) -> Result<(u64, BTreeSet<Digest>, Vec<String>)> {
    // Opening a missing store would create its directory, and hide from the next start that the blobs are gone.
    let store = match data.has_blobs()? {
        true => Some(BlobStore::open(&data.blobs(), blobs::Settings::new(key.node())).await?),
        false => None,
    };
    let (mut after, mut count, mut missing, mut lost) = (None, 0, BTreeSet::new(), Vec::new());
    loop {
        let page = state::blob::blobs(offline, after.as_ref(), PAGE_SIZE)?;
        for (digest, record) in &page.items {
            count += 1;
            let is_here = match &store {
                Some(store) => store.has_copy(digest, record.generation).await?,
                None => false,
            };
            if !is_here {
                missing.insert(*digest);
                lost.extend((!record.copies.is_in_bucket()).then(|| digest.to_string()));
            }
        }
        match page.items.last() {
            Some((last, _)) if page.more => after = Some(*last),
            _ => break,
        }
    }
    if let Some(store) = store {
        store.shutdown(SHUTDOWN_TIMEOUT).await;
    }
    Ok((count, missing, lost))
}
