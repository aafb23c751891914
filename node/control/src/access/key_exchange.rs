//! Brings the encryption keys to full nodes that joined later, or were away when a key was made.

use std::time::Duration;

use macros::boxed;
use member::secrets::SecretStore;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};

/// A run sends nothing while all full nodes have the same keys.
const INTERVAL: Duration = Duration::from_secs(5);

pub struct KeyExchange(pub SecretStore);

impl PeriodicTask for KeyExchange {
    const NAME: &'static str = "key_exchange";
    const RUNS_ON: RunsOn = RunsOn::FullNodes;
    const STARTS_AT_ONCE: bool = true;

    fn interval(&self) -> Duration {
        INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        Ok(self.0.synchronize().await?)
    }
}
