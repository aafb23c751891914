//! The replication rules of a registry, and the status of an image in their destinations.

use auth::actor::Actor;
use cluster_core::command::image::ImageIdentifier;
use cluster_core::document::Document as _;
use cluster_core::json_document;
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::is_replicated;
use cluster_core::record::{Change, EventRecord, Job};
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::replication::ReplicationRules;
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use store::replication_rules::rules;

use crate::documents::{Fields, JSON_FIELDS, Setting};
use crate::names::read_image;
use crate::{Control, Error, Result};

/// Maximum number of destinations to which a registry replicates.
const MAX_DESTINATIONS: usize = 25;
/// Maximum number of pending events that are searched for an image. If there are more, the image counts as pending.
const MAX_PENDING_EVENTS: usize = 10_000;

const MEMBER: &str = "replicationConfiguration";

/// ECR's `ReplicationConfiguration`, as it was sent.
#[derive(Serialize, Deserialize)]
struct Configuration {
    #[serde(rename = "replicationConfiguration")]
    configuration: Value,
}

impl Configuration {
    fn rules(&self) -> Result<ReplicationRules> {
        ReplicationRules::read(&self.to_text()).map_err(|error| Error::invalid_member(MEMBER, error))
    }
}

json_document!(Configuration, Replication, jobs: |configuration, registry, _| {
    let destinations = configuration.rules().into_iter().flat_map(|rules| rules.destinations());
    destinations.map(|to| Job::Replication(registry.clone(), to)).collect()
});

/// Replication stops while its configuration cannot be read.
impl Setting for Configuration {
    const NOUN: &'static str = "replication configuration";
    const FIELDS: Fields = JSON_FIELDS;

    fn check(&self) -> Result<()> {
        if self.rules()?.destinations().len() > MAX_DESTINATIONS {
            return Err(Error::Invalid(format!("A registry has at most {MAX_DESTINATIONS} destinations")));
        }
        Ok(())
    }
}

#[boxed]
pub async fn get(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<Value> {
    actor.require(Ecr::DescribeRegistry, registry)?;
    let stored = control.documents(actor, registry).find::<Configuration>(&DocumentId::singleton()).await?;
    Ok(stored.map_or_else(|| json!({"rules": []}), |stored| stored.value.configuration))
}

#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    configuration: Value,
) -> Result<()> {
    actor.require(Ecr::PutReplicationConfiguration, registry)?;
    let new = Configuration { configuration };
    if new.rules()?.destinations().contains(registry) {
        let reason = "Replication destination cannot be the same as the source registry";
        return Err(Error::invalid_member(MEMBER, reason));
    }
    control.documents(actor, registry).put(&DocumentId::singleton(), new).await.map(drop)
}

pub enum ReplicaStatus {
    InProgress,
    Complete,
    /// Contains ECR's code of the failure.
    Failed(String),
}

/// Returns the digest of an image, and its status in each destination of the rules and in earlier ones.
#[boxed]
pub async fn image_status(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    image: &ImageIdentifier,
) -> Result<(Digest, Vec<(RegistryId, ReplicaStatus)>)> {
    let (reader, digest) =
        read_image(control, actor, Ecr::DescribeImageReplicationStatus, repository, image).await?;
    let (rules, mut statuses) = (rules(&reader, &repository.registry)?, Vec::new());
    for to in
        rules.destinations().into_iter().filter(|to| rules.replicated_changes(&repository.name, to).is_some())
    {
        let job = Job::Replication(repository.registry.clone(), to.clone());
        let matches = |event: &EventRecord| event.repository == *repository && copies_image(event, &digest);
        if tokio::task::block_in_place(|| {
            state::event::has_pending_event(&reader, &job, MAX_PENDING_EVENTS, matches)
        })? {
            statuses.push((to, ReplicaStatus::InProgress));
        }
    }
    for (to, replica) in state::image::replicas(&reader, repository, &digest)? {
        if statuses.iter().all(|(waiting, _)| *waiting != to) {
            statuses.push((to, replica.failure.map_or(ReplicaStatus::Complete, ReplicaStatus::Failed)));
        }
    }
    Ok((digest, statuses))
}

fn copies_image(event: &EventRecord, digest: &Digest) -> bool {
    let copied = match &event.change {
        Change::ImagePushed(pushed) | Change::ImageRestored(pushed) => Some(pushed),
        Change::TagMoved { to, .. } => to.as_ref(),
        _ => None,
    };
    is_replicated(event) && copied == Some(digest)
}
