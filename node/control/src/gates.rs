//! Rules that allow or deny pulls of images by their findings and signatures. Changing gates needs the
//! permission to configure scanning. Checking an image needs the permission to see its findings.

use crate::documents::{Document, Stored};
use crate::integrations::signer;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use proto::admin::gate::{
    ExceptionTerms, GateCheck, GateExceptionRequest, GateInfo, Gates, NewGate, SigningKeys,
};
use proto::admin::scan::ScanRequest;
use proto::gate::{Exception, Gate, GatePattern, MAX_GATES};
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::names::{AuthorizedImage, find_image};
use crate::{Control, Error, Result};
use node_core::auth::actor::Actor;
use node_core::registry::gate::PublicKey;
use proto::ecr::OperationName as Ecr;

const WRITE_ACTION: Ecr = Ecr::PutRegistryScanningConfiguration;
const READ_ACTION: Ecr = Ecr::GetRegistryScanningConfiguration;
const NOT_FOUND: Error = Error::NotFound("there is no gate of this pattern");

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GateQuery {
    pub registry: Option<String>,
    pub pattern: Option<String>,
}

pub async fn list(control: &Control, actor: &Actor, query: GateQuery) -> Result<Gates> {
    let registry = control.authorize_registry(actor, query.registry.as_deref(), READ_ACTION)?;
    list_gates(control, actor, &registry).await
}

/// Creates or replaces a gate. Its exceptions stay.
pub async fn set(control: &Control, actor: &Actor, request: NewGate) -> Result<Gates> {
    let registry = control.authorize_registry(actor, request.registry.as_deref(), WRITE_ACTION)?;
    let id = gate_id(&request.pattern)?;
    let replace = |previous: Option<Gate>| {
        let exceptions = previous.map(|gate| gate.exceptions).unwrap_or_default();
        Ok(Gate { exceptions, ..request.gate.clone() })
    };
    control.documents(actor, &registry).update(&id, replace).await?;
    list_gates(control, actor, &registry).await
}

pub async fn remove(control: &Control, actor: &Actor, query: GateQuery) -> Result<Gates> {
    let registry = control.authorize_registry(actor, query.registry.as_deref(), WRITE_ACTION)?;
    let id = gate_id(query.pattern.as_deref().unwrap_or_default())?;
    if !control.documents(actor, &registry).delete::<Gate>(&id).await? {
        return Err(NOT_FOUND);
    }
    list_gates(control, actor, &registry).await
}

/// Adds, replaces or removes an exception.
pub async fn set_exception(control: &Control, actor: &Actor, request: GateExceptionRequest) -> Result<Gates> {
    let registry = control.authorize_registry(actor, request.registry.as_deref(), WRITE_ACTION)?;
    let id = gate_id(&request.pattern)?;
    let change = |gate: Option<Gate>| {
        let mut gate = gate.ok_or(NOT_FOUND)?;
        let before = gate.exceptions.len();
        gate.exceptions.retain(|exception| exception.target != request.target);
        match request.terms.clone() {
            Some(ExceptionTerms { reason, owner, until }) => {
                gate.exceptions.push(Exception { target: request.target.clone(), reason, owner, until });
            }
            None if gate.exceptions.len() == before => {
                return Err(Error::NotFound("the gate has no such exception"));
            }
            None => {}
        }
        Ok(gate)
    };
    control.documents(actor, &registry).update(&id, change).await?;
    list_gates(control, actor, &registry).await
}

/// Public keys of managed signing, for gates and for cosign.
pub async fn keys(control: &Control, actor: &Actor, query: GateQuery) -> Result<SigningKeys> {
    let registry =
        control.authorize_registry(actor, query.registry.as_deref(), Ecr::GetSigningConfiguration)?;
    control.metadata.wait_until_current().await?;
    Ok(SigningKeys { keys: signer::signing_keys(&control.registry, &registry)? })
}

/// Returns whether a pull would be allowed. Requests a scan that the gate needs, as a pull would.
pub async fn check(control: &Control, actor: &Actor, query: ScanRequest) -> Result<GateCheck> {
    let AuthorizedImage { repository, digest } =
        find_image(control, actor, Ecr::DescribeImageScanFindings, query.registry.as_deref(), &query.image)
            .await?;
    state::manifest::manifest(&control.read().await?, &repository, &digest)?.ok_or(Error::NoImage)?;
    let decision = control.registry.check_image(&repository, &digest).await?;
    let decision = decision.as_deref();
    if let Some(decision) = decision {
        control.registry.scan_for_gate(&repository, decision).await;
    }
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

async fn list_gates(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<Gates> {
    let info =
        |Stored { id, value, changed_ms, .. }| GateInfo { pattern: id.to_string(), gate: value, changed_ms };
    Ok(Gates { gates: control.documents(actor, registry).list().await?.into_iter().map(info).collect() })
}

/// Pulls are refused while a gate that applies to them cannot be read.
impl Document for Gate {
    const KIND: RegistryDocument = RegistryDocument::Gate;
    const NOUN: &'static str = "gate";
    const MAX_COUNT: usize = MAX_GATES;

    fn read(text: &str) -> Option<Self> {
        Gate::read(text).ok()
    }

    fn to_text(&self) -> Result<String> {
        serde_json::to_string(self).map_err(Error::invalid)
    }

    fn check(&self) -> Result<()> {
        Gate::check(self).map_err(Error::invalid)?;
        let keys = self.signatures.iter().flat_map(|condition| &condition.keys);
        let keys: Vec<PublicKey> =
            keys.map(|key| PublicKey::read(&key.pem)).collect::<Result<_, _>>().map_err(Error::invalid)?;
        if (0..keys.len()).any(|index| keys[..index].contains(&keys[index])) {
            return Err(Error::invalid("a key is listed twice: its signature would count twice"));
        }
        Ok(())
    }
}
