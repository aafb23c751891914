//! `shoal time`: shows the cluster's time, and repairs one that is in the future.

use clap::Subcommand;
use proto::admin::time::{ClusterTime, rounded_duration};

use crate::CommonArgs;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{format_time, pairs};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the time by which the cluster dates changes, and the clock of this node
    Show(CommonArgs),
    /// Set a time that is in the future back to that of the clocks. Nothing expires, and nothing is deleted
    Repair {
        #[command(flatten)]
        options: CommonArgs,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Show(options) => options.get("time", show),
        Command::Repair { options, confirmation } => {
            let time: ClusterTime = options.client()?.get("time")?;
            if time.ahead_ms.is_some() {
                confirmation.ask_if_terminal(&format!(
                    "If the clocks are behind, images will later look too old, and lifecycle rules may delete them. Is it {} now?",
                    format_time(time.node_ms)
                ))?;
            }
            options.post("time/repair", &(), show_repair)
        }
    }
}

fn show_repair(time: &ClusterTime) -> String {
    let mut text = match time.set_back_ms {
        Some(ms) => format!(
            "the cluster's time was set back by {}, to {}",
            rounded_duration(ms),
            format_time(time.cluster_ms)
        ),
        None => "the cluster's time is at most 5 minutes ahead of its clocks".to_owned(),
    };
    match time.documents_set_back.unwrap_or(0) {
        0 if time.set_back_ms.is_none() => text += ": nothing was changed",
        0 => {}
        count => text += &format!("\nsettings and records of jobs whose dates were set back: {count}"),
    }
    text + "\n"
}

fn show(time: &ClusterTime) -> String {
    let rows = [("cluster", format_time(time.cluster_ms)), ("this node", format_time(time.node_ms))];
    let ahead =
        time.ahead_ms.map(|ms| ("ahead by", format!("{}: see `shoal time repair`", rounded_duration(ms))));
    pairs(rows.into_iter().chain(ahead))
}
