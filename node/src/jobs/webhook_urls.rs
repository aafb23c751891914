//! The leader encrypts the URLs of webhooks that were stored before [`ENCRYPTED_WEBHOOK_URLS`].

use std::time::Duration;

use cluster::Role;
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::command::{Command, RepositoryCommand, Response};
use cluster_core::format_level::ENCRYPTED_WEBHOOK_URLS;
use cluster_core::record::{Job, JobDocument};
use cluster_core::state;
use tokio_util::sync::CancellationToken;

use node_core::registry::Registry;
use node_core::registry::webhook::StoredWebhook;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Runs until `stop`. Cancel-safe.
pub(crate) async fn run(registry: Registry, stop: CancellationToken) {
    let mut delay = POLL_INTERVAL;
    while stop.run_until_cancelled(tokio::time::sleep(delay)).await.is_some() {
        delay = POLL_INTERVAL;
        if registry.metadata.status().role == Role::Leader
            && let Some(Err(error)) = stop.run_until_cancelled(encrypt_all(&registry)).await
        {
            tracing::warn!(reason = format!("{error:#}"), "cannot encrypt the URL of a webhook");
            delay = RETRY_DELAY;
        }
    }
}

/// Continues after a webhook that fails, and returns the first error.
async fn encrypt_all(registry: &Registry) -> anyhow::Result<()> {
    if state::node::level(&registry.metadata.read_local()?)? < ENCRYPTED_WEBHOOK_URLS {
        return Ok(());
    }
    let jobs = state::job::jobs_with_prefix(&registry.metadata.read_local()?, "webhook/", None, usize::MAX)?;
    let mut result = Ok(());
    for job in jobs.items {
        result = result.and(encrypt(registry, &job).await.map_err(|error| error.context(job)));
    }
    result
}

async fn encrypt(registry: &Registry, job: &Job) -> anyhow::Result<()> {
    let Some(JobDocument { registry: registry_id, kind, id }) = job.document() else { return Ok(()) };
    let document = state::document::document(&registry.metadata.read_local()?, registry_id, kind, &id)?;
    let Some(document) = document else { return Ok(()) };
    let mut stored: StoredWebhook = serde_json::from_str(&document.text)?;
    if stored.encrypted_url.is_some() {
        return Ok(());
    }
    stored.encrypt_url(&registry.outbound.secrets, registry_id, &id).await?;
    let put = RepositoryCommand::PutRegistryDocument(PutRegistryDocument {
        registry: registry_id.clone(),
        kind,
        id,
        text: serde_json::to_string(&stored)?,
        condition: DocumentCondition::Replace(document.changed_index),
        jobs: vec![job.clone()],
    });
    let response = registry.metadata.propose(Command::Repository(Box::new(put))).await?;
    anyhow::ensure!(matches!(response, Response::DocumentStored { .. }), "refused: {response:?}");
    tracing::info!(%job, "encrypted the URL of a webhook");
    Ok(())
}
