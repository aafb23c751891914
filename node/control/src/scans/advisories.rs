//! The data set of known vulnerabilities with which images are compared.

use advisories::{DataSet, ShrinkPolicy};
use cluster_core::access::Action;
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::record::Job;
use proto::admin::scan::{Advisories, DataSetInfo};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{Control, Error, Result};
use node_core::auth::actor::Actor;
use node_core::registry::RegistryError;
use node_core::registry::scan::AdvisoryImportError;
use node_core::telemetry::log::error_chain;

/// Maximum size of a data set in bytes.
pub const MAX_SIZE: usize = 256 << 20;

pub async fn show(control: &Control, actor: &Actor) -> Result<Advisories> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    current_data_sets(control).await
}

async fn current_data_sets(control: &Control) -> Result<Advisories> {
    let current = control.registry.advisories().await?.map(|data| data_set_info(&data));
    let previous = control.registry.previous_advisories().await?.map(|data| data_set_info(&data));
    Ok(Advisories { current, previous })
}

fn data_set_info(data: &DataSet) -> DataSetInfo {
    let records = data.ecosystems().iter().map(|(name, stats)| (name.clone(), stats.advisories));
    DataSetInfo {
        digest: data.digest().to_string(),
        changed: data.changed().to_owned(),
        records: records.collect(),
    }
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportQuery {
    #[serde(default)]
    pub force: bool,
}

/// Imports a data set that `shoal vulndb import` sends. With `force`, it may have far fewer
/// advisories than the current one. `bytes` is awaited only if the caller may do this.
pub async fn import(
    control: &Control,
    actor: &Actor,
    query: ImportQuery,
    bytes: impl Future<Output = Result<Vec<u8>>>,
) -> Result<Advisories> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let bytes = bytes.await?;
    let shrink_policy = if query.force { ShrinkPolicy::Allow } else { ShrinkPolicy::Refuse };
    finish_import(control, control.registry.import_advisories(bytes, shrink_policy).await).await
}

/// Restores the previous data set.
pub async fn roll_back(control: &Control, actor: &Actor) -> Result<Advisories> {
    actor.require_on_cluster(Action::ManageCluster)?;
    finish_import(control, control.registry.roll_back_advisories().await).await
}

async fn finish_import(
    control: &Control,
    imported: Result<Result<(), AdvisoryImportError>, RegistryError>,
) -> Result<Advisories> {
    if let Err(refusal) = imported? {
        return Err(Error::Conflict(error_chain(&refusal)));
    }
    let matching = JobCommand { job: Job::Matching, change: JobChange::Request };
    control.propose(Command::Job(Box::new(matching))).await?;
    current_data_sets(control).await
}
