//! The data set of known vulnerabilities with which images are compared.

use advisories::{DataSet, ShrinkPolicy, SourceStats};
use auth::actor::Actor;
use bytes::Bytes;
use cluster_core::access::Action;
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::record::Job;
use futures::{Stream, TryStreamExt as _};
use gates::scan::AdvisoryImportError;
use gates::scan::advisory_store::{advisories, import_advisories, previous_advisories, roll_back_advisories};
use macros::boxed;
use proto::admin::scan::{Advisories, DataSetInfo};
use proto::admin::vulndb::SourceInfo;
use runtime::telemetry::log::error_chain;
use schemars::JsonSchema;
use serde::Deserialize;
use store::RegistryError;
use tokio::io::AsyncWriteExt as _;

use super::vulndb;
use crate::{Control, Error, Result};

/// Maximum size of a data set in bytes.
pub const MAX_SIZE: u64 = 4 << 30;

#[boxed]
pub async fn show(control: &Control, actor: &Actor) -> Result<Advisories> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    current_data_sets(control).await
}

async fn current_data_sets(control: &Control) -> Result<Advisories> {
    let current = advisories(&control.gates).await?.map(|data| data_set_info(&data));
    let previous = previous_advisories(&control.store).await?.map(|data| data_set_info(&data));
    Ok(Advisories { current, previous, updates: vulndb::status(&control.metadata.read_local()?)? })
}

fn data_set_info(data: &DataSet) -> DataSetInfo {
    let records = data.ecosystems().iter().map(|(name, stats)| (name.clone(), stats.advisories));
    let source = |(name, stats): (&String, &SourceStats)| SourceInfo {
        name: name.clone(),
        records: stats.records,
        changed: stats.changed.clone(),
        size_bytes: stats.size_bytes,
    };
    DataSetInfo {
        sources: data.sources().iter().map(source).collect(),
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
/// advisories than the current one. `body` is read only if the caller may do this.
pub async fn import(
    control: &Control,
    actor: &Actor,
    query: ImportQuery,
    mut body: impl Stream<Item = Result<Bytes>> + Unpin,
) -> Result<Advisories> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let blobs = control.store.blobs();
    let unwritable = |_| Error::Unavailable("this node cannot store the advisories: check its disk");
    let mut file =
        tokio::fs::File::from_std(tempfile::tempfile_in(blobs.scratch_directory()).map_err(unwritable)?);
    while let Some(bytes) = body.try_next().await? {
        blobs.check_space(bytes.len() as u64).await.map_err(RegistryError::from)?;
        file.write_all(&bytes).await.map_err(unwritable)?;
    }
    file.flush().await.map_err(unwritable)?;
    let file = file.into_std().await;
    let shrink_policy = if query.force { ShrinkPolicy::Allow } else { ShrinkPolicy::Refuse };
    finish_import(control, import_advisories(&control.gates, file, shrink_policy).await).await
}

/// Restores the previous data set.
#[boxed]
pub async fn roll_back(control: &Control, actor: &Actor) -> Result<Advisories> {
    actor.require_on_cluster(Action::ManageCluster)?;
    finish_import(control, roll_back_advisories(&control.store).await).await
}

async fn finish_import(
    control: &Control,
    imported: Result<Result<bool, AdvisoryImportError>, RegistryError>,
) -> Result<Advisories> {
    if let Err(refusal) = imported? {
        let is_forcible = matches!(refusal, AdvisoryImportError::Refused(_));
        let remedy =
            if is_forcible { ": an import replaces all data; if that is right, add --force" } else { "" };
        return Err(Error::Conflict(error_chain(&refusal) + remedy));
    }
    let matching = JobCommand { job: Job::Matching, change: JobChange::Request };
    control.propose(Command::Job(Box::new(matching))).await?;
    current_data_sets(control).await
}
