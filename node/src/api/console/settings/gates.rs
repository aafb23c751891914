//! `/settings/gates`.

use ::console::pages::settings::{FilledForm, Listing, Outcome, Preview, gates as page};
use control::documents::Mode;
use control::gates::{self, GateQuery};
use control::{Error, Result};
use proto::admin::gate::{ExceptionTerms, GateExceptionRequest, NewGate};
use proto::finding::Severity;
use proto::gate::{ExceptionTarget, FailMode, Gate, ScanCondition, SignatureCondition, TrustedKey};
use serde::de::DeserializeOwned;

use super::{Change, PageRequest, parse, previewing};

pub(super) async fn list(request: &PageRequest) -> Result<Listing> {
    let query = GateQuery { registry: request.registry_name(), pattern: None };
    Ok(page::listing(&gates::list(request.control(), &request.actor, query).await?.gates, request.now_ms()))
}

pub(super) async fn change(request: &PageRequest, form: &FilledForm, is_previewed: bool) -> Result<Change> {
    let (control, actor) = (request.control(), &request.actor);
    let (registry, pattern) = (request.registry_name(), form.get("pattern").to_owned());
    match form.form.name {
        "set" => return set(request, NewGate { registry, pattern, gate: gate(form)? }, is_previewed).await,
        "delete" => gates::remove(control, actor, GateQuery { registry, pattern: Some(pattern) }).await,
        change => {
            let (target, terms) = (target(form)?, (change == "except").then(|| terms(form)).transpose()?);
            gates::set_exception(control, actor, GateExceptionRequest { registry, pattern, target, terms })
                .await
        }
    }?;
    Ok(Change::Done)
}

async fn set(request: &PageRequest, new: NewGate, is_previewed: bool) -> Result<Change> {
    if !is_previewed {
        let planned = gates::set(request.control(), &previewing(request), Mode::DryRun, new.clone()).await?;
        if planned.difference.needs_confirmation {
            return Ok(Change::Preview(Preview::of_loss(&planned.difference, "shoal gate update")));
        }
    }
    let changed = gates::set(request.control(), &request.actor, Mode::Store, new).await?;
    let (title, notes) =
        ("The gate is saved, but does not work yet".to_owned(), changed.difference.remarks());
    Ok(match changed.result.warning {
        Some(text) => Change::Show(Outcome { title, text, is_good: false, notes, values: Vec::new() }),
        None => Change::Saved(notes),
    })
}

/// Parses the option of a list, which has its name in the API.
fn chosen<T: DeserializeOwned>(name: String) -> Result<T> {
    serde_json::from_value(name.into()).map_err(Error::invalid)
}

fn gate(form: &FilledForm) -> Result<Gate> {
    let (only_fixed, only_exploited) = (form.is_checked("fixed"), form.is_checked("exploited"));
    let severity = form.optional("severity").map(|name| chosen(name.to_uppercase())).transpose()?;
    // No severity is below this one.
    let severity = severity.or(only_exploited.then_some(Severity::Undefined));
    let scan = ScanCondition {
        max_age_days: None,
        severity,
        only_fixed,
        only_exploited,
        min_epss: None,
        unrated: None,
    };
    let signatures = form.optional("key").map(|pem| SignatureCondition {
        needed: 1,
        keys: vec![TrustedKey { name: "cosign".to_owned(), pem, from: None, until: None }],
        identities: Vec::new(),
        trusted_root: None,
    });
    Ok(Gate {
        mode: chosen(form.get("mode").to_owned())?,
        fail: if form.is_checked("open") { FailMode::Open } else { FailMode::Closed },
        scan: severity.map(|_| scan),
        signatures,
        exceptions: Vec::new(),
        all_regions: form.is_checked("regions"),
        uses_roles: false,
    })
}

fn target(form: &FilledForm) -> Result<ExceptionTarget> {
    Ok(match form.get("kind") {
        "digest" => ExceptionTarget::Digest(parse(form, "target")?),
        "package" => ExceptionTarget::Package(form.get("target").to_owned()),
        _ => ExceptionTarget::Vulnerability(form.get("target").to_owned()),
    })
}

fn terms(form: &FilledForm) -> Result<ExceptionTerms> {
    Ok(ExceptionTerms {
        reason: form.get("reason").to_owned(),
        owner: form.get("owner").to_owned(),
        until: parse(form, "until")?,
    })
}
