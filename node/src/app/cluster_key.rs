//! `shoal cluster key`: makes the key with which nodes form a cluster by themselves.

use std::path::PathBuf;

use anyhow::{Context, Result};
use proto::cluster_key::{ClusterKey, SECRET_LENGTH};
use proto::day::Day;
use proto::identity::ClusterName;
use runtime::wall_clock::unix_seconds;

use super::bootstrap::random_text;
use super::process::print;

/// Arguments of `shoal cluster key`.
#[derive(Debug, clap::Args)]
pub(crate) struct NewClusterKey {
    /// Name of the cluster, such as images
    #[arg(value_name = "NAME", required_unless_present = "derive_from")]
    name: Option<ClusterName>,
    /// Instead of a new key, print the edge key and the metrics key that belong to the cluster key in this file
    #[arg(long, value_name = "FILE", conflicts_with = "name")]
    derive_from: Option<PathBuf>,
}

impl NewClusterKey {
    /// Prints the key or keys. Blocks.
    pub(crate) fn run(self) -> Result<()> {
        if let Some(file) = self.derive_from {
            let text = crate::config::file::read_text(&file)
                .with_context(|| format!("{} cannot be read", file.display()))?;
            let key: ClusterKey = text.parse().with_context(|| format!("{}", file.display()))?;
            let metrics =
                key.metrics_key().context("this is an edge key: give the file with the cluster key")?;
            return print(&format!("edge key     {}\nmetrics key  {metrics}\n", key.edge_key()));
        }
        let name = self.name.context("give the cluster a name, such as images")?;
        let day = Day::of_ms(unix_seconds().saturating_mul(1000));
        print(&format!("{}\n", ClusterKey::new(name, day, random_text(SECRET_LENGTH)?)?))
    }
}
