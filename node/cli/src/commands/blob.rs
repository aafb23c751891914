//! `shoal blob`: lists damaged blobs, and shows which nodes have a blob.

use clap::Subcommand;
use proto::admin::holder::{BlobHolder, BlobHolders, NodeLocality};
use proto::admin::{DamagedBlob, DamagedBlobs};
use proto::digest::Digest;

use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{api_name, bytes, columns};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List blobs of which no good copy is left. Pushing such a blob again repairs it
    Damaged(CommonArgs),
    /// Show how much of a blob each node has, beginning with the node that you are connected to.
    Peers {
        /// Digest of the blob, such as sha256:…
        #[arg(value_name = "DIGEST")]
        digest: Digest,
        #[command(flatten)]
        options: CommonArgs,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Damaged(options) => options.get("blobs/damaged", damaged_table),
        Command::Peers { digest, options } => {
            options.get(&format!("blobs/holders?digest={digest}"), holders_table)
        }
    }
}

fn holders_table(holders: &BlobHolders) -> String {
    let row = |node: &BlobHolder| {
        let what = match (node.held_bytes, node.is_counted) {
            (None, _) => "no response".to_owned(),
            (Some(0), _) => "nothing".to_owned(),
            (Some(held), _) if held < holders.size_bytes => {
                format!("{} of {}, being copied", bytes(held), bytes(holders.size_bytes))
            }
            (Some(_), true) => "permanent copy".to_owned(),
            (Some(_), false) => "cached copy".to_owned(),
        };
        let BlobHolder { id, region, zone, locality, .. } = node;
        vec![id.clone(), region.clone(), zone.clone(), locality_name(*locality), what]
    };
    columns(&["NODE", "REGION", "ZONE", "LINK", "HAS"], holders.nodes.iter().map(row))
        + if holders.is_in_bucket { "The bucket has the blob.\n" } else { "" }
}

/// Returns the distance of a node as text, such as `wide area`.
pub(super) fn locality_name(locality: NodeLocality) -> String {
    api_name(locality).replace('-', " ")
}

fn damaged_table(found: &DamagedBlobs) -> String {
    let row =
        |blob: &DamagedBlob| vec![blob.digest.clone(), bytes(blob.size_bytes), blob.repositories.join(",")];
    let rows = columns(&["DIGEST", "SIZE", "REPOSITORIES"], found.blobs.iter().map(row));
    if found.more { rows + "and more\n" } else { rows }
}
