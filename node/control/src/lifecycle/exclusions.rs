//! Principals whose pulls do not count as a use of an image, such as scanners.

use auth::actor::Actor;
use cluster_core::json_document;
use macros::boxed;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};

use crate::documents::{DocumentPage, Selection, Setting, Stored};
use crate::{Control, Result};

/// Its name is the ARN of the principal.
#[derive(Serialize, Deserialize)]
pub struct Exclusion {}

json_document!(Exclusion, PullTimeExclusion);

impl Setting for Exclusion {
    const NOUN: &'static str = "exclusion";
}

#[boxed]
pub async fn add(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    principal: &DocumentId,
) -> Result<Stored<Exclusion>> {
    actor.require(Ecr::RegisterPullTimeUpdateExclusion, registry)?;
    control.documents(actor, registry).create(principal, Exclusion {}).await
}

#[boxed]
pub async fn remove(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    principal: &DocumentId,
) -> Result<()> {
    actor.require(Ecr::DeregisterPullTimeUpdateExclusion, registry)?;
    control.documents(actor, registry).take::<Exclusion>(principal).await.map(drop)
}

#[boxed]
pub async fn list(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    selection: Selection,
) -> Result<DocumentPage<Exclusion>> {
    actor.require(Ecr::ListPullTimeUpdateExclusions, registry)?;
    control.documents(actor, registry).select(selection).await
}
