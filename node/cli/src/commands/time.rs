//! `shoal time`: shows the cluster's time, and repairs one that is in the future.

use std::time::Duration;

use clap::Subcommand;
use proto::admin::time::ClusterTime;

use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{format_time, pairs};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the time by which the cluster dates changes, and the clock of this node
    Show(CommonArgs),
    /// Set a time that is in the future back to that of the clocks. Nothing expires, and nothing is deleted
    Repair(CommonArgs),
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Show(options) => options.get("time", show),
        Command::Repair(options) => {
            options.post("time/repair", &(), |time: &ClusterTime| match time.set_back_ms {
                Some(ms) => format!(
                    "the cluster's time was set back by {}, to {}\n",
                    duration(ms),
                    format_time(time.cluster_ms)
                ),
                None => "the cluster's time is not ahead of its clocks: nothing was changed\n".to_owned(),
            })
        }
    }
}

fn show(time: &ClusterTime) -> String {
    let rows = [("cluster", format_time(time.cluster_ms)), ("this node", format_time(time.node_ms))];
    let ahead = time.ahead_ms.map(|ms| ("ahead by", format!("{}: see `shoal time repair`", duration(ms))));
    pairs(rows.into_iter().chain(ahead))
}

/// Rounds to whole minutes.
fn duration(ms: u64) -> String {
    humantime::format_duration(Duration::from_secs((ms + 30_000) / 60_000 * 60)).to_string()
}
