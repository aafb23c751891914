//! Reports to the cluster when personal tokens were used at this node.

use std::time::Duration;

use cluster_core::command::{Command, PrincipalCommand};
use futures::future::BoxFuture;
use macros::boxed;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};

use crate::Control;

const INTERVAL: Duration = Duration::from_secs(1);

pub struct TokenUseReporter(pub Control);

impl PeriodicTask for TokenUseReporter {
    const NAME: &'static str = "token_uses";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;

    fn interval(&self) -> Duration {
        INTERVAL
    }

    fn wait_for_work(&mut self) -> BoxFuture<'_, ()> {
        let uses = &self.0.node.authenticator.token_uses;
        Box::pin(async move {
            if uses.unreported().is_empty() {
                uses.added().await;
            }
        })
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let uses = &self.0.node.authenticator.token_uses;
        // The uses wait, however long an edge has no link.
        if self.0.is_cut_off().await {
            return Ok(());
        }
        for (id, at_ms) in uses.unreported() {
            let command = PrincipalCommand::RecordTokenUse { id, at_ms };
            self.0.metadata.propose(Command::Principal(Box::new(command))).await?;
            uses.forget(&id);
        }
        Ok(())
    }
}
