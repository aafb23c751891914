//! `/api/v1/advisories`: the data set of known vulnerabilities with which images are compared.

use advisories::{DataSet, ShrinkPolicy};
use axum::Json;
use axum::body::Body;
use cluster_core::access::Action;
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::record::Job;
use proto::admin::scan::{Advisories, DataSetInfo};
use serde::Deserialize;

use super::admin_state::AdminState;
use super::problem::AdminError;
use super::request::{AdminRequest, JsonResponse};
use node_core::api::body;
use node_core::registry::RegistryError;
use node_core::registry::scan::AdvisoryImportError;
use node_core::telemetry::log::error_chain;

/// Maximum size of a data set in bytes.
const MAX_SIZE: usize = 256 << 20;

/// `GET /api/v1/advisories`.
pub(super) async fn show(admin: AdminRequest) -> JsonResponse<Advisories> {
    admin.authorize_cluster(Action::ReadMetrics).await?;
    current_data_sets(&admin).await
}

async fn current_data_sets(admin: &AdminState) -> JsonResponse<Advisories> {
    let current = admin.registry.advisories().await?.map(|data| data_set_info(&data));
    let previous = admin.registry.previous_advisories().await?.map(|data| data_set_info(&data));
    Ok(Json(Advisories { current, previous }))
}

fn data_set_info(data: &DataSet) -> DataSetInfo {
    let records = data.ecosystems().iter().map(|(name, stats)| (name.clone(), stats.advisories));
    DataSetInfo {
        digest: data.digest().to_string(),
        changed: data.changed().to_owned(),
        records: records.collect(),
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ImportQuery {
    #[serde(default)]
    force: bool,
}

/// `PUT /api/v1/advisories`: imports a data set that `shoal vulndb import` sends. With `force`, it may have far fewer
/// advisories than the current one.
pub(super) async fn import(admin: AdminRequest, body: Body) -> JsonResponse<Advisories> {
    let query: ImportQuery = admin.query()?;
    admin.authorize_cluster(Action::ManageCluster).await?;
    let bytes = body::read_all(body, MAX_SIZE).await.map_err(AdminError::invalid)?;
    let shrink_policy = if query.force { ShrinkPolicy::Allow } else { ShrinkPolicy::Refuse };
    finish_import(&admin, admin.registry.import_advisories(bytes.to_vec(), shrink_policy).await).await
}

/// `POST /api/v1/advisories`: restores the previous data set.
pub(super) async fn roll_back(admin: AdminRequest) -> JsonResponse<Advisories> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    finish_import(&admin, admin.registry.roll_back_advisories().await).await
}

async fn finish_import(
    admin: &AdminState,
    imported: Result<Result<(), AdvisoryImportError>, RegistryError>,
) -> JsonResponse<Advisories> {
    if let Err(refusal) = imported? {
        return Err(AdminError::Conflict(error_chain(&refusal)));
    }
    let matching = JobCommand { job: Job::Matching, change: JobChange::Request };
    admin.propose(Command::Job(Box::new(matching))).await?;
    current_data_sets(admin).await
}
