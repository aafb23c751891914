//! `shoal edge`: lets containerd pull through a node nearby, and manages the outbox of an edge.

mod containerd;
mod containerd_config;
mod hosts_file;

use clap::Subcommand;

use super::outbox;
use crate::client::ClientError;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make containerd on this machine, and with it Kubernetes, pull through a node.
    #[command(subcommand)]
    Containerd(containerd::Command),
    /// Manage pushes that this edge accepted while it was offline.
    #[command(subcommand)]
    Outbox(outbox::Command),
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Containerd(command) => containerd::run(command),
        Command::Outbox(command) => outbox::run(command),
    }
}
