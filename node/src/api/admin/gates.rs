//! `/api/v1/gates`: rules that allow or deny pulls of images by their findings and signatures. Changing gates needs the
//! permission to configure scanning. Checking an image needs the permission to see its findings.

use axum::Json;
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

use super::admin_state::AdminState;
use super::documents::if_unchanged;
use super::names::{AuthorizedImage, NO_IMAGE, find_image};
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonBody, JsonResponse};
use node_core::registry::gate::PublicKey;

const WRITE_ACTION: &str = "ecr:PutRegistryScanningConfiguration";
const READ_ACTION: &str = "ecr:GetRegistryScanningConfiguration";
const KIND: RegistryDocument = RegistryDocument::Gate;
const NOT_FOUND: AdminError = AdminError::NotFound("there is no gate of this pattern");

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct GateQuery {
    registry: Option<String>,
    pattern: Option<String>,
}

/// `GET /api/v1/gates`.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<Gates> {
    let query: GateQuery = admin.query()?;
    let registry = admin.authorize_registry(query.registry.as_deref(), READ_ACTION).await?;
    list_gates(&admin, &registry).await
}

/// `POST /api/v1/gates`: creates or replaces a gate. Its exceptions stay.
pub(super) async fn set(admin: AdminRequest, request: JsonBody<NewGate>) -> JsonResponse<Gates> {
    let Json(request) = request?;
    let registry = admin.authorize_registry(request.registry.as_deref(), WRITE_ACTION).await?;
    let id = gate_id(&request.pattern)?;
    let gates = admin.documents(&registry, KIND).await?;
    let previous = gates.iter().find(|(other, _)| *other == id).map(|(_, document)| document);
    if previous.is_none() && gates.len() >= MAX_GATES {
        return Err(AdminError::Conflict(format!("a registry has at most {MAX_GATES} gates")));
    }
    let exceptions = previous.map(parse_gate).transpose()?.map_or_else(Vec::new, |gate| gate.exceptions);
    store_gate(&admin, &registry, id, Gate { exceptions, ..request.gate }, previous).await
}

/// `DELETE /api/v1/gates`.
pub(super) async fn remove(admin: AdminRequest) -> JsonResponse<Gates> {
    let query: GateQuery = admin.query()?;
    let registry = admin.authorize_registry(query.registry.as_deref(), WRITE_ACTION).await?;
    let id = gate_id(query.pattern.as_deref().unwrap_or_default())?;
    if !admin.delete_document(&registry, KIND, id).await? {
        return Err(NOT_FOUND);
    }
    list_gates(&admin, &registry).await
}

/// `POST /api/v1/gates/exceptions`: adds, replaces or removes an exception.
pub(super) async fn set_exception(
    admin: AdminRequest,
    request: JsonBody<GateExceptionRequest>,
) -> JsonResponse<Gates> {
    let Json(request) = request?;
    let registry = admin.authorize_registry(request.registry.as_deref(), WRITE_ACTION).await?;
    let id = gate_id(&request.pattern)?;
    let document = admin.document(&registry, KIND, &id).await?.ok_or(NOT_FOUND)?;
    let mut gate = parse_gate(&document)?;
    let before = gate.exceptions.len();
    gate.exceptions.retain(|exception| exception.target != request.target);
    match request.terms {
        Some(ExceptionTerms { reason, owner, until }) => {
            gate.exceptions.push(Exception { target: request.target, reason, owner, until });
        }
        None if gate.exceptions.len() == before => {
            return Err(AdminError::NotFound("the gate has no such exception"));
        }
        None => {}
    }
    store_gate(&admin, &registry, id, gate, Some(&document)).await
}

/// `GET /api/v1/gates/keys`: public keys of managed signing, for gates and for cosign.
pub(super) async fn keys(admin: AdminRequest) -> JsonResponse<SigningKeys> {
    let query: GateQuery = admin.query()?;
    let registry = admin.authorize_registry(query.registry.as_deref(), "ecr:GetSigningConfiguration").await?;
    admin.metadata.wait_until_current().await?;
    Ok(Json(SigningKeys { keys: admin.registry.signing_keys(&registry)? }))
}

/// `GET /api/v1/gates/check`: returns whether a pull would be allowed. Starts no scan.
pub(crate) async fn check(admin: AdminRequest) -> JsonResponse<GateCheck> {
    let query: ScanRequest = admin.query()?;
    let AuthorizedImage { repository, digest, .. } =
        find_image(&admin, "ecr:DescribeImageScanFindings", query.registry.as_deref(), &query.image).await?;
    state::manifest::manifest(&admin.read().await?, &repository, &digest)?.ok_or(NO_IMAGE)?;
    let decision = admin.registry.check_image(&repository, &digest).await?;
    let decision = decision.as_deref();
    Ok(Json(GateCheck {
        digest: digest.to_string(),
        gate: decision.map(|decision| decision.pattern.to_string()),
        mode: decision.map(|decision| decision.mode),
        is_allowed: decision.is_none_or(|decision| decision.is_allowed()),
        reasons: decision.iter().flat_map(|decision| &decision.reasons).map(ToString::to_string).collect(),
        signers: decision.map(|decision| decision.signers.clone()).unwrap_or_default(),
    }))
}

fn gate_id(pattern: &str) -> AdminResult<DocumentId> {
    let pattern: GatePattern = pattern.parse().map_err(AdminError::invalid)?;
    pattern.as_str().parse().map_err(AdminError::invalid)
}

fn parse_gate(document: &DocumentRecord) -> AdminResult<Gate> {
    Gate::read(&document.text)
        .map_err(|_| AdminError::conflict("a newer release has written this gate: remove it first"))
}

/// Checks and stores a gate. Fails if another request has changed it meanwhile.
async fn store_gate(
    admin: &AdminState,
    registry: &RegistryId,
    id: DocumentId,
    gate: Gate,
    previous: Option<&DocumentRecord>,
) -> JsonResponse<Gates> {
    gate.check().map_err(AdminError::invalid)?;
    let keys = gate.signatures.iter().flat_map(|condition| &condition.keys);
    let keys: Vec<PublicKey> =
        keys.map(|key| PublicKey::read(&key.pem)).collect::<Result<_, _>>().map_err(AdminError::invalid)?;
    if (0..keys.len()).any(|index| keys[..index].contains(&keys[index])) {
        return Err(AdminError::invalid("a key is listed twice: its signature would count twice"));
    }
    let text = serde_json::to_string(&gate).map_err(AdminError::invalid)?;
    let (registry_id, condition) = (registry.clone(), if_unchanged(previous));
    let document =
        PutRegistryDocument { registry: registry_id, kind: KIND, id, text, condition, jobs: Vec::new() };
    admin.put_document(document, "gate").await?;
    list_gates(admin, registry).await
}

async fn list_gates(admin: &AdminState, registry: &RegistryId) -> JsonResponse<Gates> {
    let documents = admin.documents(registry, KIND).await?;
    let info = |(id, document): (DocumentId, DocumentRecord)| {
        let gate = Gate::read(&document.text).ok()?;
        Some(GateInfo { pattern: id.to_string(), gate, changed_ms: document.changed_ms })
    };
    Ok(Json(Gates { gates: documents.into_iter().filter_map(info).collect() }))
}
