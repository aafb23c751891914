//! Proposes the commands of clients, and many commands at once.

use cluster::{Metadata, ProposeError};
use cluster_core::command::{Author, Command, RepositoryRefusal, Response};
use cluster_core::key::RepositoryId;
use futures::future::join_all;
use proto::settings::Scenario;

use super::Registry;
use super::error::Result;

/// Number of commands that are proposed in parallel. They share log entries and leave room for other commands.
pub const BATCH_SIZE: usize = 64;

impl Registry {
    /// Proposes the command of a client. If the leader is lost, the request waits for a new leader. An edge does not
    /// wait: it can keep pushes in its outbox.
    pub(super) async fn propose(&self, command: Command) -> Result<Response, ProposeError> {
        match self.edge {
            None => self.metadata.propose_for_client(command).await,
            Some(_) => self.metadata.propose(command).await,
        }
    }

    /// Proposes the command of a push to `repository`. If the repository is missing, it is created first. This happens
    /// only after all other checks, so a refused push leaves no repository behind.
    pub(super) async fn propose_push(
        &self,
        repository: &RepositoryId,
        command: Command,
        by: &Author,
    ) -> Result<Response> {
        let command = command.with_author(by);
        // Saves a log entry if the repository is missing and the push may not create it.
        self.check_may_create_repository(repository).await?;
        let response = self.propose(command.clone()).await?;
        if response != Response::RepositoryRefused(RepositoryRefusal::NotFound) {
            return Ok(response);
        }
        self.ensure_repository(repository, Scenario::CreateOnPush, by).await?;
        Ok(self.propose(command).await?)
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
