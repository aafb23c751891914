//! Settings of one repository: which tags may move, and its resource tags.

use std::collections::{BTreeMap, BTreeSet};

use auth::actor::Actor;
use cluster_core::command::RepositoryCommand;
use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::ecr::OperationName as Ecr;
use proto::settings::{Mutability, ResourceTagKey, ResourceTagValue};

use crate::names::read_repository;
use crate::{Control, Result};

pub type ResourceTags = BTreeMap<ResourceTagKey, ResourceTagValue>;

#[boxed]
pub async fn set_mutability(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    mutability: Mutability,
) -> Result<()> {
    actor.require(Ecr::PutImageTagMutability, repository)?;
    let command = RepositoryCommand::SetMutability { repository: repository.clone(), mutability };
    control.change_repository(actor, repository, command).await.map(drop)
}

#[boxed]
pub async fn resource_tags(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
) -> Result<ResourceTags> {
    actor.require(Ecr::ListTagsForResource, repository)?;
    Ok(read_repository(control, repository).await?.1.settings.tags)
}

/// Adds resource tags, and replaces the values of existing keys.
#[boxed]
pub async fn add_resource_tags(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    tags: ResourceTags,
) -> Result<()> {
    actor.require(Ecr::TagResource, repository)?;
    let command = RepositoryCommand::Tag { repository: repository.clone(), tags };
    control.change_repository(actor, repository, command).await.map(drop)
}

/// Removes resource tags. Missing ones are no error.
#[boxed]
pub async fn remove_resource_tags(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    keys: BTreeSet<ResourceTagKey>,
) -> Result<()> {
    actor.require(Ecr::UntagResource, repository)?;
    let command = RepositoryCommand::Untag { repository: repository.clone(), keys };
    control.change_repository(actor, repository, command).await.map(drop)
}
