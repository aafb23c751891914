//! Rules that allow or deny pulls of images by their findings and signatures. Changing gates needs the
//! permission to configure scanning. Checking an image needs the permission to see its findings.

mod document;
mod overlap;

use std::sync::Arc;

use crate::documents::{Edit, Mode, SettingQuery, retry};
use crate::integrations::signer;
use auth::actor::Actor;
use cluster_core::key::RepositoryId;
use cluster_core::plan::problems::ungated_replicas;
use cluster_core::record::RegistryDocument;
use cluster_core::state::{self, patterns::PatternRule};
use gates::gate::{GateDecision, check_image, scan_for_gate};
use gates::scan::advisory_store::advisories;
use macros::boxed;
use proto::admin::gate::{
    ExceptionTerms, GateCheck, GateExceptionRequest, GateInfo, Gates, NewGate, SigningKeys, UnratedRequest,
};
use proto::admin::rules::Regions;
use proto::admin::scan::ScanRequest;
use proto::admin::setting::{Changed, SettingUpdate, ShownSetting};
use proto::digest::Digest;
use proto::gate::{Exception, ExceptionTarget, Gate, GateMode, GatePattern, ScanCondition};
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use schemars::JsonSchema;
use serde::Deserialize;
use store::recall::recall_of_image;

use crate::access::all_regions;
use crate::names::{AuthorizedImage, find_image};
use crate::{Control, Error, Result, unmatched};
use proto::ecr::OperationName as Ecr;

const WRITE_ACTION: Ecr = Ecr::PutRegistryScanningConfiguration;
pub(crate) const READ_ACTION: Ecr = Ecr::GetRegistryScanningConfiguration;
const NOT_FOUND: Error = Error::NotFound(
    "there is no gate of this pattern: `shoal gate list` shows all, and those for all regions belong to the default region",
);

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GateQuery {
    pub registry: Option<String>,
    pub pattern: Option<String>,
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: GateQuery) -> Result<Gates> {
    let registry = control.authorize_registry(actor, query.registry.as_deref(), READ_ACTION)?;
    list_gates(control, &registry).await
}

#[boxed]
pub async fn show(control: &Control, actor: &Actor, query: SettingQuery) -> Result<ShownSetting> {
    let registry = control.authorize_registry(actor, query.registry.as_deref(), READ_ACTION)?;
    Ok(control
        .documents(actor, &registry)
        .edit::<Gate>(&gate_id(&query.name)?)
        .await?
        .existing(NOT_FOUND)?
        .show())
}

/// Creates or replaces a gate. Its exceptions stay.
#[boxed]
pub async fn set(control: &Control, actor: &Actor, mode: Mode, request: NewGate) -> Result<Changed<Gates>> {
    change(control, actor, mode, (request.registry.as_deref(), &request.pattern), &|edit| {
        let exceptions = edit.present.as_ref().map(|gate| gate.exceptions.clone()).unwrap_or_default();
        Ok(Gate { exceptions, ..request.gate.clone() })
    })
    .await
}

#[boxed]
pub async fn update(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    update: SettingUpdate,
) -> Result<Changed<Gates>> {
    change(control, actor, mode, (update.registry.as_deref(), &update.name), &|edit| {
        document::updated(edit.present.as_ref().ok_or(NOT_FOUND)?, edit.patched(&update)?)
    })
    .await
}

async fn change(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    (registry, pattern): (Option<&str>, &str),
    new_gate: &(dyn Fn(&Edit<'_, Gate>) -> Result<Gate> + Sync),
) -> Result<Changed<Gates>> {
    let (registry, id) = &authorize_change(control, actor, registry, pattern).await?;
    let documents = control.documents(actor, registry).in_mode(mode);
    control.refuse_on_edge()?;
    let (mut difference, warning, gate) = retry(|| async {
        let edit = documents.edit(id).await?;
        let gate = with_defaults(new_gate(&edit)?)?;
        if gate.all_regions {
            all_regions::authorize(control, actor, (WRITE_ACTION, false), registry).await?;
        }
        let warning = check_data(control, &gate).await?;
        Ok::<_, Error>((edit.store(gate.clone()).await?.difference, warning, gate))
    })
    .await?;
    difference.notes = unmatched::notes(control, actor, registry, &[pattern]);
    if difference.is_new {
        overlap::note(&mut difference, id, &gate, &list_gates(control, registry).await?.gates);
    }
    if mode == Mode::Store {
        let replicas = ungated_replicas(&control.read().await?, registry)?;
        for replica in replicas.iter().filter(|replica| replica.pattern == pattern).take(unmatched::MAX_NOTES)
        {
            let remedy = if replica.is_in_reach { "add --all-regions" } else { "set it there too" };
            difference.notes.push(format!("{}: {remedy}", replica.summary()));
        }
    }
    Ok(Changed { result: Gates { warning, ..list_gates(control, registry).await? }, difference })
}

/// Returns the registry and the id of a gate that the caller may change as it is now.
async fn authorize_change(
    control: &Control,
    actor: &Actor,
    registry: Option<&str>,
    pattern: &str,
) -> Result<(RegistryId, DocumentId)> {
    let (registry, id) = (control.authorize_registry(actor, registry, WRITE_ACTION)?, gate_id(pattern)?);
    control.refuse_on_edge()?;
    let same = |other: &str| other == pattern;
    let present =
        state::patterns::in_registry(&control.read().await?, &registry, RegistryDocument::Gate, same)?;
    if present.iter().any(|gate| gate.registry == registry && gate.is_for_all_regions()) {
        all_regions::authorize(control, actor, (WRITE_ACTION, false), &registry).await?;
    }
    Ok((registry, id))
}

/// A node of level 26 passes more images if `unrated` or `uses_roles` is missing, so both are stored.
fn with_defaults(gate: Gate) -> Result<Gate> {
    gate.check().map_err(Error::invalid)?;
    Ok(Gate {
        scan: gate.scan.map(ScanCondition::with_defaults),
        uses_roles: gate.signatures.is_some(),
        ..gate
    })
}

/// Refuses a gate that would pass images only because the cluster lacks data. Returns a warning if there are no
/// advisories at all: then no image has a scan result, and the gate's [`proto::gate::FailMode`] decides.
async fn check_data(control: &Control, gate: &Gate) -> Result<Option<String>> {
    const REMEDY: &str = "run `shoal scan enable`, or import a folder of `shoal vulndb download`";
    let Some(scan) = gate.scan.filter(|_| gate.mode != GateMode::Off) else { return Ok(None) };
    control.refuse_on_edge()?;
    let data = advisories(&control.gates).await?;
    match scan.missing_data(|feed| data.as_ref().is_some_and(|data| data.has_feed(feed))) {
        Some(missing) => Err(Error::Conflict(format!(
            "the gate needs {missing}, which the cluster does not have: {REMEDY}"
        ))),
        None => Ok(data
            .is_none()
            .then(|| format!("there are no advisories, so no image has a scan result: {REMEDY}"))),
    }
}

/// Changes how a gate counts findings without a severity, and nothing else.
#[boxed]
pub async fn set_unrated(control: &Control, actor: &Actor, request: UnratedRequest) -> Result<Gates> {
    let (registry, id) =
        authorize_change(control, actor, request.registry.as_deref(), &request.pattern).await?;
    let change = |gate: Option<Gate>| {
        let mut gate = gate.ok_or(NOT_FOUND)?;
        let scan = gate.scan.as_mut().filter(|scan| scan.severity.is_some());
        scan.ok_or_else(|| Error::conflict("the gate has no condition on findings"))?.unrated =
            Some(request.unrated);
        Ok(gate)
    };
    control.documents(actor, &registry).update(&id, change).await?;
    list_gates(control, &registry).await
}

#[boxed]
pub async fn remove(control: &Control, actor: &Actor, query: GateQuery) -> Result<Gates> {
    let pattern = query.pattern.as_deref().unwrap_or_default();
    let (registry, id) = authorize_change(control, actor, query.registry.as_deref(), pattern).await?;
    if !control.documents(actor, &registry).delete::<Gate>(&id).await? {
        return Err(NOT_FOUND);
    }
    list_gates(control, &registry).await
}

/// Adds, replaces or removes an exception.
#[boxed]
pub async fn set_exception(control: &Control, actor: &Actor, request: GateExceptionRequest) -> Result<Gates> {
    let (registry, id) =
        authorize_change(control, actor, request.registry.as_deref(), &request.pattern).await?;
    let change = |gate: Option<Gate>| {
        let mut gate = gate.ok_or(NOT_FOUND)?;
        let before = gate.exceptions.len();
        gate.exceptions.retain(|exception| !is_same_target(&exception.target, &request.target));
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
    list_gates(control, &registry).await
}

/// Gates ignore the case of ids, so an exception in another spelling must not stay behind.
fn is_same_target(a: &ExceptionTarget, b: &ExceptionTarget) -> bool {
    match (a, b) {
        (ExceptionTarget::Vulnerability(a), ExceptionTarget::Vulnerability(b)) => {
            a.trim().eq_ignore_ascii_case(b.trim())
        }
        _ => a == b,
    }
}

/// Public keys of managed signing, for gates and for cosign.
#[boxed]
pub async fn keys(control: &Control, actor: &Actor, query: GateQuery) -> Result<SigningKeys> {
    let registry =
        control.authorize_registry(actor, query.registry.as_deref(), Ecr::GetSigningConfiguration)?;
    control.metadata.wait_until_current().await?;
    Ok(SigningKeys { keys: signer::signing_keys(&control.store, &registry)? })
}

/// Returns whether a pull would be allowed. Requests a scan that the gate needs, as a pull would.
#[boxed]
pub async fn check(control: &Control, actor: &Actor, query: ScanRequest) -> Result<GateCheck> {
    let AuthorizedImage { repository, digest } =
        find_image(control, actor, Ecr::DescribeImageScanFindings, query.registry.as_deref(), &query.image)
            .await?;
    state::manifest::manifest(&control.read().await?, &repository, &digest)?.ok_or(Error::NoImage)?;
    let (check, decision) = decide(control, &repository, &digest).await?;
    if let Some(decision) = decision {
        scan_for_gate(&control.store, &repository, &decision).await;
    }
    Ok(check)
}

/// Like [`check`], without its permission and without requesting a scan. Also returns the decision, if a gate made one.
pub(crate) async fn decide(
    control: &Control,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<(GateCheck, Option<Arc<GateDecision>>)> {
    let recalled = recall_of_image(&control.store, repository, digest)?;
    let decision = match recalled {
        Some(_) => None,
        None => check_image(&control.gates, repository, digest).await?,
    };
    let reasons = decision.iter().flat_map(|decision| &decision.reasons).map(ToString::to_string);
    let check = GateCheck {
        digest: digest.to_string(),
        gate: decision.as_ref().map(|decision| decision.pattern.to_string()),
        mode: decision.as_ref().map(|decision| decision.mode),
        is_allowed: recalled.is_none() && decision.as_ref().is_none_or(|decision| decision.is_allowed()),
        has_passing_platform: decision.as_ref().is_some_and(|decision| decision.has_passing_platform),
        reasons: recalled.iter().map(ToString::to_string).chain(reasons).collect(),
        signers: decision.as_ref().map(|decision| decision.signers.clone()).unwrap_or_default(),
    };
    Ok((check, decision))
}

fn gate_id(pattern: &str) -> Result<DocumentId> {
    let pattern: GatePattern = pattern.parse().map_err(Error::invalid)?;
    pattern.as_str().parse().map_err(Error::invalid)
}

/// `None`: only a newer release can read the gate.
pub(crate) fn gate_info(rule: &PatternRule) -> Option<GateInfo> {
    let mut gate = Gate::read(&rule.record.text).ok()?;
    let unrated =
        gate.scan.filter(|scan| scan.severity.is_some()).and_then(|scan| scan.with_defaults().unrated);
    if let Some(scan) = &mut gate.scan {
        scan.unrated.take_if(|unrated| *unrated == ScanCondition::DEFAULT_UNRATED);
    }
    gate.uses_roles = false;
    let regions = Regions::new(&rule.registry, std::mem::take(&mut gate.all_regions));
    let (pattern, changed_ms) = (rule.pattern.to_string(), rule.record.changed_ms);
    Some(GateInfo { pattern, gate, unrated, regions, changed_ms })
}

/// Includes the gates of the default region that cover all.
async fn list_gates(control: &Control, registry: &RegistryId) -> Result<Gates> {
    let reader = control.metadata.read().await?;
    let mut rules = state::patterns::in_registry(&reader, registry, RegistryDocument::Gate, |_| true)?;
    rules.sort_by(|a, b| a.pattern.cmp(&b.pattern));
    Ok(Gates { gates: rules.iter().filter_map(gate_info).collect(), warning: None })
}
