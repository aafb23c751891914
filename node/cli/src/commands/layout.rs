//! `shoal layout`: plans changes of node capacity, shows how many copies they would move, and applies them.

use std::time::Duration;

use clap::Subcommand;
use proto::admin::{
    ApplyLayoutRequest, Layout, LayoutChange, LayoutPlan, LayoutPlanRequest, LayoutTraffic, NodeState,
};

use crate::client::ClientError;
use crate::output::{bytes, columns, pairs};
use crate::{CommonArgs, size};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show how many copies would move, and for how long. Changes nothing.
    Plan {
        #[command(flatten)]
        changes: ChangeArgs,
        /// Assumed speed at which each node fetches copies, in bytes a second
        #[arg(long, default_value = "100MiB", value_parser = size::parse, value_name = "SIZE")]
        rate: u64,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Apply planned changes. Fails if the layout changed since the plan was made.
    Apply {
        #[command(flatten)]
        changes: ChangeArgs,
        /// Layout version of the plan, as `shoal layout plan` shows it
        #[arg(long, value_name = "NUMBER")]
        version: u64,
        #[command(flatten)]
        options: CommonArgs,
    },
}

/// Planned changes.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = true)]
pub struct ChangeArgs {
    /// Node whose capacity changes; needs one --capacity each
    #[arg(long, value_name = "NODE", requires = "capacity", add = crate::complete::node())]
    node: Vec<String>,
    /// Capacity for the placement of copies, such as 2TiB; 0 uses the size of the volume
    #[arg(long, value_parser = size::parse, value_name = "SIZE", requires = "node")]
    capacity: Vec<u64>,
    /// Move all copies away from this node. `shoal node remove` removes it afterwards
    #[arg(long, visible_alias = "remove", value_name = "NODE", add = crate::complete::node())]
    drain: Vec<String>,
    /// Let a drained node receive copies again
    #[arg(long, value_name = "NODE", add = crate::complete::node())]
    undrain: Vec<String>,
}

impl ChangeArgs {
    fn list(&self) -> Result<Vec<LayoutChange>, ClientError> {
        if self.node.len() != self.capacity.len() {
            return Err(ClientError::refused("each --node needs one --capacity"));
        }
        let change = |node: &String| LayoutChange { node: node.clone(), state: None, capacity_bytes: None };
        let resized = self.node.iter().zip(&self.capacity);
        let resized =
            resized.map(|(node, bytes)| LayoutChange { capacity_bytes: Some(*bytes), ..change(node) });
        let to = |state| move |node| LayoutChange { state: Some(state), ..change(node) };
        let drained = self.drain.iter().map(to(NodeState::Draining));
        let undrained = self.undrain.iter().map(to(NodeState::Active));
        Ok(resized.chain(drained).chain(undrained).collect())
    }

    /// Formats the changes as command line arguments.
    fn arguments(&self) -> String {
        let resized = self.node.iter().zip(&self.capacity);
        let resized = resized.map(|(node, bytes)| format!(" --node {node} --capacity {bytes}"));
        let drained = self.drain.iter().map(|node| format!(" --drain {node}"));
        let undrained = self.undrain.iter().map(|node| format!(" --undrain {node}"));
        resized.chain(drained).chain(undrained).collect()
    }
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Plan { changes, rate, options } => {
            let request = LayoutPlanRequest { changes: changes.list()?, rate_bytes: rate };
            options.post("layout/plan", &request, |plan: &LayoutPlan| show(plan, rate, &changes.arguments()))
        }
        Command::Apply { changes, version, options } => {
            let request = ApplyLayoutRequest { version, changes: changes.list()? };
            options.post("layout", &request, |layout: &Layout| {
                format!("done; the layout is at version {}, copies move in the background\n", layout.version)
            })
        }
    }
}

fn show(plan: &LayoutPlan, rate: u64, arguments: &str) -> String {
    let sample = if plan.is_complete { "" } else { " (estimated from a sample)" };
    let time = humantime::format_duration(Duration::from_secs(plan.seconds));
    let head = pairs([
        ("layout", format!("version {}", plan.version)),
        ("blobs", format!("{}, {}{sample}", plan.blobs, bytes(plan.bytes))),
        ("moves", format!("{} blobs, {}", plan.moved_blobs, bytes(plan.moved_bytes))),
        ("takes", format!("about {time} if each node fetches {} a second", bytes(rate))),
    ]);
    let row = |node: &LayoutTraffic| {
        let [copies_in, copies_out] = [node.copies_in, node.copies_out].map(|copies| copies.to_string());
        vec![node.node.clone(), copies_in, bytes(node.bytes_in), copies_out, bytes(node.bytes_out)]
    };
    let titles = ["NODE", "COPIES IN", "BYTES IN", "COPIES OUT", "BYTES OUT"];
    let nodes = columns(&titles, plan.nodes.iter().map(row));
    let nodes = if plan.nodes.is_empty() { String::new() } else { format!("\n{nodes}") };
    format!("{head}{nodes}\nto do it: shoal layout apply --version {}{arguments}\n", plan.version)
}
