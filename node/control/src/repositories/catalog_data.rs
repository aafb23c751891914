//! Descriptions of public registries and repositories, in ECR's format.

use auth::actor::Actor;
use bytes::Bytes;
use cluster_core::command::RepositoryCommand;
use cluster_core::command::repository::MAX_DOCUMENT_BYTES;
use cluster_core::json_document;
use cluster_core::key::RepositoryId;
use cluster_core::record::{RepositoryDocument, RepositorySettings};
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};
use store::delete::delete_blob;
use store::system_files::store_blob;

use super::{IfNotEmpty, create_with_settings, deletion};
use crate::documents::{Members, Setting};
use crate::error::UNEXPECTED_RESPONSE;
use crate::names::read_repository;
use crate::{Control, Error, Result};

#[derive(Serialize, Deserialize)]
struct RegistryCatalogData(Members);

json_document!(RegistryCatalogData, CatalogData);

impl Setting for RegistryCatalogData {
    const NOUN: &'static str = "catalog data";
}

#[boxed]
pub async fn of_registry(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<Members> {
    actor.require(Ecr::GetRegistryCatalogData, registry)?;
    let stored =
        control.documents(actor, registry).find::<RegistryCatalogData>(&DocumentId::singleton()).await?;
    Ok(stored.map(|stored| stored.value.0).unwrap_or_default())
}

#[boxed]
pub async fn set_of_registry(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    members: Members,
) -> Result<()> {
    actor.require(Ecr::PutRegistryCatalogData, registry)?;
    control
        .documents(actor, registry)
        .put(&DocumentId::singleton(), RegistryCatalogData(members))
        .await
        .map(drop)
}

/// The description of a repository.
#[derive(Serialize, Deserialize)]
pub struct CatalogData {
    /// A blob of the repository, because those of public repositories are readable by everyone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logo: Option<String>,
    #[serde(flatten)]
    pub members: Members,
}

pub struct NewCatalogData {
    pub members: Members,
    /// Empty: no logo.
    pub logo: Bytes,
}

#[boxed]
pub async fn get(control: &Control, actor: &Actor, repository: &RepositoryId) -> Result<Option<CatalogData>> {
    actor.require(Ecr::GetRepositoryCatalogData, repository)?;
    read(control, repository).await
}

#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    new: NewCatalogData,
) -> Result<CatalogData> {
    actor.require(Ecr::PutRepositoryCatalogData, repository)?;
    store(control, actor, repository, new).await
}

/// Creates a repository, and then stores its description. If that fails, the repository is deleted again. After a crash
/// in between, it exists without a description. Also returns the time of its creation.
#[boxed]
pub async fn create_repository(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    settings: RepositorySettings,
    new: NewCatalogData,
) -> Result<(u64, CatalogData)> {
    let created_ms = create_with_settings(control, actor, repository, settings).await?;
    let stored = store(control, actor, repository, new).await;
    if stored.is_err() {
        let deleted =
            deletion::delete_repository(&control.store, repository, IfNotEmpty::Refuse, &actor.author())
                .await?;
        deleted.map_err(|refusal| control.repository_error(repository, refusal))?;
        store::repository_steps::drop_deleted(&control.store, repository, created_ms).await?;
    }
    Ok((created_ms, stored?))
}

/// Replaces the description, and deletes the previous logo. After a crash in between, a blob remains that nothing uses.
async fn store(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    NewCatalogData { members, logo }: NewCatalogData,
) -> Result<CatalogData> {
    let before = read(control, repository).await?.and_then(|data| data.logo);
    let mut data = CatalogData { logo: None, members };
    if !logo.is_empty() {
        data.logo = Some(store_blob(&control.store, repository, logo, &actor.author()).await?.to_string());
    }
    let text = serde_json::to_string(&data).map_err(Error::invalid)?;
    if text.len() > MAX_DOCUMENT_BYTES {
        return Err(Error::invalid_member("catalogData", "the texts are too long"));
    }
    let kind = RepositoryDocument::CatalogData;
    let command = RepositoryCommand::SetDocument { repository: repository.clone(), kind, text };
    control.change_repository(actor, repository, command).await?;
    let unused = before.filter(|before| Some(before) != data.logo.as_ref());
    if let Some(before) = unused.and_then(|before| before.parse::<Digest>().ok()) {
        // The blob stays if an image uses it too.
        delete_blob(&control.store, repository, before).await?;
    }
    Ok(data)
}

async fn read(control: &Control, repository: &RepositoryId) -> Result<Option<CatalogData>> {
    let (reader, _) = read_repository(control, repository).await?;
    let record = state::repository::document(&reader, repository, RepositoryDocument::CatalogData)?;
    record.map(|record| serde_json::from_str(&record.text).map_err(|_| UNEXPECTED_RESPONSE)).transpose()
}
