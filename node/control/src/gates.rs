//! Rules that allow or deny pulls of images by their findings and signatures. Changing gates needs the
//! permission to configure scanning. Checking an image needs the permission to see its findings.

use cluster_core::command::repository::PutRegistryDocument;
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state;
use proto::admin::gate::{
    ExceptionTerms, GateCheck, GateExceptionRequest, GateInfo, Gates, NewGate, SigningKeys,
};
use proto::admin::scan::ScanRequest;
use proto::gate::{Exception, Gate, GatePattern, MAX_GATES};
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use serde::Deserialize;

use crate::documents::if_unchanged;
use crate::names::{AuthorizedImage, NO_IMAGE, find_image};
use crate::{Control, Error, Result};
use node_core::auth::actor::Actor;
use node_core::registry::gate::PublicKey;
use proto::ecr::OperationName as Ecr;

const WRITE_ACTION: Ecr = Ecr::PutRegistryScanningConfiguration;
const READ_ACTION: Ecr = Ecr::GetRegistryScanningConfiguration;
const KIND: RegistryDocument = RegistryDocument::Gate;
const NOT_FOUND: Error = Error::NotFound("there is no gate of this pattern");

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GateQuery {
    pub registry: Option<String>,
    pub pattern: Option<String>,
}

pub async fn list(control: &Control, actor: &Actor, query: GateQuery) -> Result<Gates> {
    let registry = control.authorize_registry(actor, query.registry.as_deref(), READ_ACTION)?;
    list_gates(control, &registry).await
}

/// Creates or replaces a gate. Its exceptions stay.
pub async fn set(control: &Control, actor: &Actor, request: NewGate) -> Result<Gates> {
    let registry = control.authorize_registry(actor, request.registry.as_deref(), WRITE_ACTION)?;
    let id = gate_id(&request.pattern)?;
    let gates = control.documents(&registry, KIND).await?;
    let previous = gates.iter().find(|(other, _)| *other == id).map(|(_, document)| document);
    if previous.is_none() && gates.len() >= MAX_GATES {
        return Err(Error::Conflict(format!("a registry has at most {MAX_GATES} gates")));
    }
    let exceptions = previous.map(parse_gate).transpose()?.map_or_else(Vec::new, |gate| gate.exceptions);
    store_gate(control, &registry, id, Gate { exceptions, ..request.gate }, previous).await
}

pub async fn remove(control: &Control, actor: &Actor, query: GateQuery) -> Result<Gates> {
    let registry = control.authorize_registry(actor, query.registry.as_deref(), WRITE_ACTION)?;
    let id = gate_id(query.pattern.as_deref().unwrap_or_default())?;
    if !control.delete_document(&registry, KIND, id).await? {
        return Err(NOT_FOUND);
    }
    list_gates(control, &registry).await
}

/// Adds, replaces or removes an exception.
pub async fn set_exception(control: &Control, actor: &Actor, request: GateExceptionRequest) -> Result<Gates> {
    let registry = control.authorize_registry(actor, request.registry.as_deref(), WRITE_ACTION)?;
    let id = gate_id(&request.pattern)?;
    let document = control.document(&registry, KIND, &id).await?.ok_or(NOT_FOUND)?;
    let mut gate = parse_gate(&document)?;
    let before = gate.exceptions.len();
    gate.exceptions.retain(|exception| exception.target != request.target);
    match request.terms {
        Some(ExceptionTerms { reason, owner, until }) => {
            gate.exceptions.push(Exception { target: request.target, reason, owner, until });
        }
        None if gate.exceptions.len() == before => {
            return Err(Error::NotFound("the gate has no such exception"));
        }
        None => {}
    }
    store_gate(control, &registry, id, gate, Some(&document)).await
}

/// Public keys of managed signing, for gates and for cosign.
pub async fn keys(control: &Control, actor: &Actor, query: GateQuery) -> Result<SigningKeys> {
    let registry =
        control.authorize_registry(actor, query.registry.as_deref(), Ecr::GetSigningConfiguration)?;
    control.metadata.wait_until_current().await?;
    Ok(SigningKeys { keys: control.registry.signing_keys(&registry)? })
}

/// Returns whether a pull would be allowed. Starts no scan.
pub async fn check(control: &Control, actor: &Actor, query: ScanRequest) -> Result<GateCheck> {
    let AuthorizedImage { repository, digest } =
        find_image(control, actor, Ecr::DescribeImageScanFindings, query.registry.as_deref(), &query.image)
            .await?;
    state::manifest::manifest(&control.read().await?, &repository, &digest)?.ok_or(NO_IMAGE)?;
    let decision = control.registry.check_image(&repository, &digest).await?;
    let decision = decision.as_deref();
    Ok(GateCheck {
        digest: digest.to_string(),
        gate: decision.map(|decision| decision.pattern.to_string()),
        mode: decision.map(|decision| decision.mode),
        is_allowed: decision.is_none_or(|decision| decision.is_allowed()),
        reasons: decision.iter().flat_map(|decision| &decision.reasons).map(ToString::to_string).collect(),
        signers: decision.map(|decision| decision.signers.clone()).unwrap_or_default(),
    })
}

fn gate_id(pattern: &str) -> Result<DocumentId> {
    let pattern: GatePattern = pattern.parse().map_err(Error::invalid)?;
    pattern.as_str().parse().map_err(Error::invalid)
}

fn parse_gate(document: &DocumentRecord) -> Result<Gate> {
    Gate::read(&document.text)
        .map_err(|_| Error::conflict("a newer release has written this gate: remove it first"))
}

/// Checks and stores a gate. Fails if another request has changed it meanwhile.
async fn store_gate(
    control: &Control,
    registry: &RegistryId,
    id: DocumentId,
    gate: Gate,
    previous: Option<&DocumentRecord>,
) -> Result<Gates> {
    gate.check().map_err(Error::invalid)?;
    let keys = gate.signatures.iter().flat_map(|condition| &condition.keys);
    let keys: Vec<PublicKey> =
        keys.map(|key| PublicKey::read(&key.pem)).collect::<Result<_, _>>().map_err(Error::invalid)?;
    if (0..keys.len()).any(|index| keys[..index].contains(&keys[index])) {
        return Err(Error::invalid("a key is listed twice: its signature would count twice"));
    }
    let text = serde_json::to_string(&gate).map_err(Error::invalid)?;
    let (registry_id, condition) = (registry.clone(), if_unchanged(previous));
    let document =
        PutRegistryDocument { registry: registry_id, kind: KIND, id, text, condition, jobs: Vec::new() };
    control.put_document(document, "gate").await?;
    list_gates(control, registry).await
}

async fn list_gates(control: &Control, registry: &RegistryId) -> Result<Gates> {
    let documents = control.documents(registry, KIND).await?;
    let info = |(id, document): (DocumentId, DocumentRecord)| {
        let gate = Gate::read(&document.text).ok()?;
        Some(GateInfo { pattern: id.to_string(), gate, changed_ms: document.changed_ms })
    };
    Ok(Gates { gates: documents.into_iter().filter_map(info).collect() })
}
