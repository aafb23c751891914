//! The leader encrypts the URLs of webhooks that were stored before format level 10.

use std::time::Duration;

use cluster::documents::Replacing;
use cluster_core::record::{Job, JobDocument};
use cluster_core::state;
use macros::boxed;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use store::Store;

use super::receiver::StoredWebhook;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(60);

pub struct WebhookUrlEncryption {
    pub store: Store,
}

impl PeriodicTask for WebhookUrlEncryption {
    const NAME: &'static str = "webhook_url_encryption";
    const RUNS_ON: RunsOn = RunsOn::Leader;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    fn retry_delay(&self) -> Duration {
        RETRY_DELAY
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        Ok(encrypt_all(&self.store).await?)
    }
}

/// Continues after a webhook that fails, and returns the first error.
async fn encrypt_all(store: &Store) -> anyhow::Result<()> {
    let jobs = state::job::jobs_with_prefix(&store.metadata().read_local()?, "webhook/", None, usize::MAX)?;
    let mut result = Ok(());
    for job in jobs.items {
        result = result.and(encrypt(store, &job).await.map_err(|error| error.context(job)));
    }
    result
}

async fn encrypt(store: &Store, job: &Job) -> anyhow::Result<()> {
    let Some(JobDocument { registry: registry_id, kind, id }) = job.document() else { return Ok(()) };
    let document = state::document::document(&store.metadata().read_local()?, registry_id, kind, &id)?;
    let Some(document) = document else { return Ok(()) };
    let mut stored: StoredWebhook = serde_json::from_str(&document.text)?;
    if stored.encrypted_url.is_some() {
        return Ok(());
    }
    stored.encrypt_url(&store.outbound().secrets, registry_id, &id).await?;
    store.metadata().documents(registry_id).store(&id, &stored, Replacing::AsRead(Some(&document))).await?;
    tracing::info!(%job, "encrypted the URL of a webhook");
    Ok(())
}
