//! Proposes the commands of clients, and many commands at once.

use cluster::{Metadata, ProposeError};
use cluster_core::command::{Command, Response};
use futures::future::join_all;
use macros::boxed;

use crate::Store;
use crate::error::Result;

/// Number of commands that are proposed in parallel. They share log entries and leave room for other commands.
pub const BATCH_SIZE: usize = 64;

/// Proposes the command of a client. If the leader is lost, the request waits for a new leader. An edge does not
/// wait: it can keep pushes in its outbox.
#[boxed]
pub async fn propose(store: &Store, command: Command) -> Result<Response, ProposeError> {
    match store.edge {
        None => store.metadata.propose_for_client(command).await,
        Some(_) => store.metadata.propose(command).await,
    }
}

/// Proposes at most [`BATCH_SIZE`] commands and returns their responses in the same order.
pub async fn propose_all(
    metadata: &Metadata,
    commands: impl Iterator<Item = Command>,
) -> Result<Vec<Response>, ProposeError> {
    let responses = join_all(commands.map(|command| metadata.propose(command))).await;
    responses.into_iter().collect()
}
