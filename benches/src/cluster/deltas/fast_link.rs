//! Measures whether deltas cost time on a link that is too fast for them.

use super::pair::Pair;
use crate::cluster::Bench;
use crate::cluster::clients::{Client, pull};
use crate::cluster::shoal::{Cluster, NodePlacement};
use crate::cluster::table::{Row, Target};

/// Pulls all updates at an edge with the default settings, and at one without deltas.
pub(super) async fn measure(bench: &Bench, pairs: &[Pair]) -> anyhow::Result<Row> {
    let dir = tempfile::tempdir_in(&bench.memory)?;
    let mut cluster = Cluster::start(bench, dir.path(), NodePlacement::local(0)).await?;
    let place =
        |region: &str, deltas| NodePlacement { region: region.into(), deltas, ..NodePlacement::local(1) };
    cluster.join(vec![place("a", None), place("b", Some("never"))], true).await?;
    let clients: Vec<Client> = cluster.nodes.iter().map(Client::beside).collect();
    let mut seconds = [0.0; 3];
    for (number, pair) in pairs.iter().enumerate() {
        pair.push(&clients[0])?;
        pull(&clients[1..], &pair.old.path).await?;
        // The second to pull finds the sender's checks done, so the edges take turns.
        for edge in if number % 2 == 0 { [1, 2] } else { [2, 1] } {
            seconds[edge] += pull(&clients[edge..=edge], &pair.new.path).await?[0];
        }
    }
    let row = Row::new("all updates over loopback", "s", seconds[1]);
    Ok(row.compared_with("without deltas", seconds[2]).target(Target::MaxRatio(1.05)))
}
