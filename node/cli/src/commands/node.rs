//! `shoal node`: shows and manages the nodes of the cluster.

use std::time::Duration;

use clap::Subcommand;
use proto::admin::{LeadershipTransferQuery, Node, NodeLabelChange, Nodes, VotePin, VotePinRequest};
use proto::identity::NodeLabel;
use serde::Serialize;

use crate::client::ClientError;
use crate::commands::drain::{drain_and_remove, drain_and_wait};
use crate::commands::node_view::{node_path, show, shown_role, shown_state};
use crate::commands::replace::{self, ReplaceArgs};
use crate::confirm::Confirmation;
use crate::output::{columns, or_dash, render};
use crate::query::with_query;
use crate::{CommonArgs, WatchArgs};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List all nodes.
    List(WatchArgs),
    /// Show a node.
    Show(NodeArgs),
    /// Move all copies from a node to other nodes, and store no new ones on it.
    Drain {
        #[command(flatten)]
        node: NodeArgs,
        /// Wait until other nodes have the copies, and show the progress
        #[arg(long)]
        wait: bool,
        /// Maximum time to wait
        #[arg(long, requires = "wait", default_value = "12h", value_parser = humantime::parse_duration,
            value_name = "TIME")]
        timeout: Duration,
    },
    /// Let a drained node store copies again.
    Undrain(NodeArgs),
    /// Make another voter the leader, for example before you stop the leader's machine.
    TransferLeadership {
        /// Name or id of the next leader, or the beginning of the id. Default: the voter that has the most log entries
        #[arg(value_name = "NODE", add = crate::complete::node())]
        node: Option<String>,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Replace a node with another: drain the old one, wait for its copies, and remove it.
    Replace(ReplaceArgs),
    /// Always let a node vote, if possible. With --never, never let it vote.
    Pin {
        #[command(flatten)]
        node: NodeArgs,
        /// Never make it a voter
        #[arg(long)]
        never: bool,
    },
    /// Remove the pin of a node: the cluster decides whether the node votes.
    Unpin(NodeArgs),
    /// Add or remove labels of a node, which rules such as those of `shoal prefetch` use.
    Label {
        #[command(flatten)]
        node: NodeArgs,
        /// Labels to add, such as pilot or size=small
        #[arg(value_name = "LABEL", required_unless_present = "remove", add = crate::complete::label())]
        add: Vec<NodeLabel>,
        /// Label to remove. Can be given several times
        #[arg(long, value_name = "LABEL", add = crate::complete::label())]
        remove: Vec<NodeLabel>,
    },
    /// Remove a node from the cluster. Fails while blobs would have too few copies without it.
    Remove {
        #[command(flatten)]
        node: NodeArgs,
        /// Remove it even if blobs may lose their last copy: for nodes whose disk is lost
        #[arg(long)]
        force: bool,
        /// Move its copies to other nodes first, wait for that, and show the progress
        #[arg(long, conflicts_with = "force")]
        drain: bool,
        /// Maximum time to wait
        #[arg(long, requires = "drain", default_value = "12h", value_parser = humantime::parse_duration,
            value_name = "TIME")]
        timeout: Duration,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, clap::Args)]
pub struct NodeArgs {
    /// Name or id of the node, as `shoal status` shows them, or the beginning of the id
    #[arg(value_name = "NODE", add = crate::complete::node())]
    id: String,
    #[command(flatten)]
    options: CommonArgs,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(watched) => watched.run(|options| options.get("nodes", list)),
        Command::Replace(replace) => replace::run(&replace),
        Command::Pin { node, never } => {
            let vote = if never { VotePin::Never } else { VotePin::Always };
            node.post("pin", &VotePinRequest { vote })
        }
        Command::Label { node, add, remove } => node.post("labels", &NodeLabelChange { add, remove }),
        Command::Unpin(NodeArgs { id, options }) => options.delete(&format!("{}/pin", node_path(&id)), show),
        Command::Show(NodeArgs { id, options }) => options.get(&node_path(&id), show),
        Command::Drain { node, wait: false, .. } => node.post("drain", &()),
        Command::Drain { node: NodeArgs { id, options }, timeout, .. } => {
            let client = options.client()?.without_progress();
            Ok(render(options.output, &drain_and_wait(&client, &id, timeout)?, show))
        }
        Command::Undrain(node) => node.post("undrain", &()),
        Command::TransferLeadership { node, options } => {
            options.post(&with_query("leader", &LeadershipTransferQuery { node }), &(), show)
        }
        Command::Remove { node: NodeArgs { id, options }, force, drain, timeout, confirmation } => {
            confirmation.ask_if_terminal(&format!("Remove node {id} from the cluster for good?"))?;
            if drain {
                let client = options.client()?.without_progress();
                return Ok(render(options.output, &drain_and_remove(&client, &id, timeout)?, removed_text));
            }
            let suffix = if force { "?force=true" } else { "" };
            options.delete(&format!("{}{suffix}", node_path(&id)), removed_text)
        }
    }
}

/// The answer has the node's last record, whose state would suggest that it is still a member.
fn removed_text(node: &Node) -> String {
    format!("{} is removed\n", node.id)
}

impl NodeArgs {
    /// Sends a request about the node, and shows the node as it is afterwards.
    fn post(&self, action: &str, request: &impl Serialize) -> Result<String, ClientError> {
        self.options.post(&format!("{}/{action}", node_path(&self.id)), request, show)
    }
}

fn list(nodes: &Nodes) -> String {
    let row = |node: &Node| {
        vec![
            node.id.clone(),
            shown_role(node),
            shown_state(node.kind, node.state),
            node.region.clone(),
            node.zone.clone(),
            node.copies.to_string(),
            or_dash(node.lag_entries),
            node.release.clone(),
            node.newest_level.to_string(),
            node.addresses.join(","),
            or_dash(node.name.as_ref()),
        ]
    };
    let titles =
        ["ID", "ROLE", "STATE", "REGION", "ZONE", "COPIES", "LAG", "RELEASE", "LEVEL", "ADDRESSES", "NAME"];
    columns(&titles, nodes.nodes.iter().map(row))
}
