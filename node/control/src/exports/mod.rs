//! Exports: copies of a registry's images in a registry outside the cluster. [`crate::integrations`] lists, sets and
//! removes them.

pub(crate) mod exporter;
pub(crate) mod job;
mod settings;

use auth::actor::Actor;
use macros::boxed;
use proto::admin::imports::{PageRequest, Verification};
use proto::admin::integration::IntegrationRef;
use proto::integration::Export;
use runtime::telemetry::log::error_chain;

use crate::integrations::{NOT_FOUND, authorize};
use crate::{Control, Error, Result};
use exporter::Exporter;

/// Compares the images that an export selects with those in its target. Changes nothing.
#[boxed]
pub async fn verify(control: &Control, actor: &Actor, request: PageRequest) -> Result<Verification> {
    let (registry, id) = authorize::<Export>(
        control,
        actor,
        IntegrationRef { registry: request.registry, name: request.name, team: None },
    )
    .await?;
    control.refuse_on_edge()?;
    control.metadata.wait_until_current().await?;
    let exporter = Exporter::find(&control.upstreams, &registry, &id).await;
    let exporter = exporter.map_err(|error| Error::Conflict(error_chain(&error)))?.ok_or(NOT_FOUND)?;
    exporter.ping().await.map_err(|error| Error::Conflict(error_chain(&error)))?;
    exporter.verify(&registry, request.after).await
}
