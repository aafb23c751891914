//! `shoal edge`: lists and removes edges, lets containerd pull through a node nearby, and manages the outbox of an edge.

mod containerd;
mod containerd_config;
mod fleet;
mod hosts_file;
mod hosts_folder;

use clap::Subcommand;

use super::outbox;
use crate::client::ClientError;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the edges with their problems, the worst first.
    List(fleet::ListArgs),
    /// Remove all edges that have been away for some time.
    Remove(fleet::RemoveArgs),
    /// Make containerd on this machine, and with it Kubernetes, pull through a node.
    #[command(subcommand)]
    Containerd(containerd::Command),
    /// Manage pushes that this edge accepted while it was offline.
    #[command(subcommand)]
    Outbox(outbox::Command),
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(args) => fleet::list(args),
        Command::Remove(args) => fleet::remove(&args),
        Command::Containerd(command) => containerd::run(command),
        Command::Outbox(command) => outbox::run(command),
    }
}
