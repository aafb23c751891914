//! Managed signing: the rules of a registry, and the signatures of an image.

use std::collections::BTreeSet;

use auth::actor::Actor;
use cluster_core::command::image::ImageIdentifier;
use cluster_core::document::Document as _;
use cluster_core::json_document;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord, Job};
use cluster_core::state;
use gates::gate::gate_input::signed_by;
use macros::boxed;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use proto::signing::SigningRules;
use runtime::telemetry::log::error_chain;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::signer;
use crate::dead_letter::DeadLetters;
use crate::documents::{Fields, JSON_FIELDS, Setting};
use crate::names::read_image;
use crate::{Control, Error, Result};

/// Maximum number of pending events that are searched for an image. If there are more, the image counts as pending.
const MAX_PENDING_EVENTS: usize = 1000;

/// ECR's `SigningConfiguration`, as it was sent.
#[derive(Serialize, Deserialize)]
struct SigningConfiguration {
    #[serde(rename = "signingConfiguration")]
    configuration: Value,
}

json_document!(SigningConfiguration, Signing, jobs: |_, registry, _| vec![Job::Signing(registry.clone())]);

impl Setting for SigningConfiguration {
    const NOUN: &'static str = "signing configuration";
    const FIELDS: Fields = JSON_FIELDS;

    fn check(&self) -> Result<()> {
        let rules = SigningRules::read(&self.to_text());
        rules.map(drop).map_err(|error| Error::invalid_member("signingConfiguration", error))
    }
}

#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    configuration: Value,
) -> Result<()> {
    actor.require(Ecr::PutSigningConfiguration, registry)?;
    let region = format!(":{}:", registry.region);
    let is_here = |rule: &Value| rule["signingProfileArn"].as_str().is_some_and(|arn| arn.contains(&region));
    if !configuration["rules"].as_array().into_iter().flatten().all(is_here) {
        return Err(Error::invalid("A signing profile must be of the registry's region"));
    }
    let documents = control.documents(actor, registry);
    documents.put(&DocumentId::singleton(), SigningConfiguration { configuration }).await.map(drop)
}

#[boxed]
pub async fn get(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<Value> {
    actor.require(Ecr::GetSigningConfiguration, registry)?;
    let documents = control.documents(actor, registry);
    Ok(documents.get::<SigningConfiguration>(&DocumentId::singleton()).await?.value.configuration)
}

/// Deletes the rules and returns them. Existing signatures stay.
#[boxed]
pub async fn delete(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<Value> {
    actor.require(Ecr::DeleteSigningConfiguration, registry)?;
    let documents = control.documents(actor, registry);
    Ok(documents.take::<SigningConfiguration>(&DocumentId::singleton()).await?.value.configuration)
}

/// The signing profiles of an image, by their ARNs.
pub struct Signatures {
    pub digest: Digest,
    pub signed: BTreeSet<String>,
    pub pending: Vec<String>,
    /// Why the last attempt to make the pending signatures failed.
    pub failure: Option<String>,
}

#[boxed]
pub async fn signatures(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    image: &ImageIdentifier,
) -> Result<Signatures> {
    let (reader, digest) =
        read_image(control, actor, Ecr::DescribeImageSigningStatus, repository, image).await?;
    let job = Job::Signing(repository.registry.clone());
    let is_push =
        |event: &EventRecord| event.repository == *repository && event.change == Change::ImagePushed(digest);
    let is_pending = state::event::has_pending_event(&reader, &job, MAX_PENDING_EVENTS, is_push)?;
    let failed = state::job::job(&reader, &job)?.filter(|record| record.failures > 0);
    let letters = DeadLetters { store: &control.store, job: &job };
    let refusal = letters.find(&letters.image_event(repository, digest))?.map(|letter| letter.reason);
    let is_pending = is_pending || refusal.is_some();
    let failure = refusal.or_else(|| failed?.ended.pop().map(|ended| ended.summary));
    drop(reader);
    let gates = &control.gates;
    let signed =
        signed_by(gates, repository, &digest, &signer::signing_keys(gates.store(), &repository.registry)?)
            .await;
    let signed = signed.map_err(unreadable)?;
    let mut pending =
        signer::signing_profiles(gates.store(), repository, &digest, None).map_err(unreadable)?;
    pending.retain(|profile| is_pending && !signed.contains(profile));
    Ok(Signatures { digest, signed, pending, failure })
}

fn unreadable(error: impl std::error::Error) -> Error {
    tracing::warn!(reason = %error_chain(&error), "cannot read the signatures of an image");
    Error::Unavailable("the signatures cannot be read now")
}
