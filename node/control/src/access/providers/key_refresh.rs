//! The leader reads the keys of all providers every hour, so that withdrawn keys stop working.

use std::time::Duration;

use macros::boxed;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use tokio::time::Instant;

use super::{keys, of_all_accounts};
use crate::Control;

const READ_INTERVAL: Duration = Duration::from_secs(3600);
/// A new leader reads the keys within this time, so that frequent elections cannot put the reads off.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

pub struct ProviderKeyRefresh {
    control: Control,
    last_run: Option<Instant>,
}

impl ProviderKeyRefresh {
    pub fn new(control: Control) -> Self {
        Self { control, last_run: None }
    }
}

impl PeriodicTask for ProviderKeyRefresh {
    const NAME: &'static str = "provider_keys";
    const RUNS_ON: RunsOn = RunsOn::Leader;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    /// Continues after a provider that fails, and returns the first error.
    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        if self.last_run.is_some_and(|last| last.elapsed() < READ_INTERVAL) {
            return Ok(());
        }
        let control = &self.control;
        let providers = of_all_accounts(control, &control.metadata.read().await?)?;
        let mut result = Ok(());
        for provider in providers.iter().filter(|provider| provider.stored.endpoints.is_some()) {
            result = result.and(keys(control).refresh(provider).await);
        }
        self.last_run = Some(Instant::now());
        Ok(result?)
    }
}
