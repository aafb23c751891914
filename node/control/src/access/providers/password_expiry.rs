//! Starts the time after which the passwords of linked users end, in data from before level 16.

use std::time::Duration;

use cluster_core::command::PrincipalCommand;
use cluster_core::state::principal::password_expiry::{has_begun, has_linked_users};
use macros::boxed;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};

use crate::Control;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub struct PasswordExpiryStart {
    control: Control,
    is_done: bool,
}

impl PasswordExpiryStart {
    pub fn new(control: Control) -> Self {
        Self { control, is_done: false }
    }
}

impl PeriodicTask for PasswordExpiryStart {
    const NAME: &'static str = "password_expiry";
    const RUNS_ON: RunsOn = RunsOn::Leader;
    const STARTS_AT_ONCE: bool = true;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let reader = self.control.metadata.read().await?;
        // Without linked users, the first link starts it.
        if !has_begun(&reader)? && has_linked_users(&reader)? {
            drop(reader);
            self.control.change_principal(PrincipalCommand::BeginPasswordExpiry).await?;
            tracing::info!(
                "passwords of linked users now end 90 days after their last sign-in, counted from today"
            );
        }
        self.is_done = true;
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.is_done
    }
}
