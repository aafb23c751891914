//! Scans images of other registries on request. Only for callers that may start scans in the default registry.
//!
//! Scans are kept only in the memory of the node that received the request. After a restart, or at another node, the
//! client has to start them again.

use std::collections::VecDeque;
use std::sync::Arc;

use auth::actor::Actor;
use cluster_core::record;
use gates::scan::advisory_store::advisories;
use gates::scan::remote_scan::remote_findings;
use gates::scan::summarize;
use macros::boxed;
use outgoing::{RegistryClient, Url};
use parking_lot::Mutex;
use proto::admin::scan::{ScannerProgram, Vulnerability, VulnerabilityReport};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::finding::{Finding, Gap, Report, Severity};
use proto::name::RepositoryName;
use runtime::telemetry::log::error_chain;

use super::vulndb::needs;
use crate::random::random;
use crate::{Control, Error, Result};

/// Maximum number of scans that wait or run.
const MAX_PENDING: usize = 100;
/// Maximum number of finished scans that are kept. As high as `MAX_PENDING`, because all pending scans may end before
/// their clients poll again.
const MAX_RESULTS: usize = MAX_PENDING;
/// Maximum number of vulnerabilities in the kept results, about 1 KiB each. The newest result is kept in any case.
const MAX_VULNERABILITIES: usize = 50_000;
/// Maximum number of entries about gaps in a report.
const MAX_GAPS: usize = 100;

#[derive(Clone)]
pub enum ScanState {
    Running,
    Done(Arc<VulnerabilityReport>),
    Failed(String),
}

/// Scans for other registries with their ids, the newest last. Clones share the list.
#[derive(Clone, Default)]
pub struct ExternalScans(Arc<Mutex<VecDeque<(String, ScanState)>>>);

impl ExternalScans {
    /// Adds a scan. Returns false if too many are waiting or running.
    pub(crate) fn begin(&self, id: &str) -> bool {
        let mut scans = self.0.lock();
        let has_room =
            scans.iter().filter(|(_, state)| matches!(state, ScanState::Running)).count() < MAX_PENDING;
        if has_room {
            scans.push_back((id.to_owned(), ScanState::Running));
        }
        has_room
    }

    pub(crate) fn end(&self, id: &str, outcome: ScanState) {
        let mut scans = self.0.lock();
        // Moves the scan to the end, so that the results are sorted by completion and the oldest one is removed first.
        scans.retain(|(other, _)| other != id);
        scans.push_back((id.to_owned(), outcome));
        let (mut results, mut vulnerabilities) = (0, 0);
        for index in (0..scans.len()).rev() {
            vulnerabilities += match &scans[index].1 {
                ScanState::Running => continue,
                ScanState::Done(report) => report.vulnerabilities.as_ref().map_or(0, Vec::len),
                ScanState::Failed(_) => 0,
            };
            results += 1;
            if results > MAX_RESULTS || (results > 1 && vulnerabilities > MAX_VULNERABILITIES) {
                scans.remove(index);
            }
        }
    }

    pub(crate) fn find(&self, id: &str) -> Option<ScanState> {
        let scans = self.0.lock();
        scans.iter().find(|(other, _)| other == id).map(|(_, state)| state.clone())
    }
}

/// An image in another registry.
pub struct ExternalImage {
    pub url: String,
    /// Value of the header `Authorization` for that registry.
    pub authorization: String,
    pub repository: String,
    pub digest: String,
}

/// Returns when the advisories were last changed, as RFC 3339 text. `None`: there are none.
#[boxed]
pub async fn advisories_changed(control: &Control, actor: &Actor) -> Result<Option<String>> {
    control.authorize_registry(actor, None, Ecr::StartImageScan)?;
    Ok(advisories(&control.gates).await.ok().flatten().map(|data| data.changed().to_owned()))
}

/// Starts a scan, and returns its id.
pub fn start(
    control: &Control,
    actor: &Actor,
    scans: &ExternalScans,
    image: ExternalImage,
) -> Result<String> {
    control.authorize_registry(actor, None, Ecr::StartImageScan)?;
    let name: RepositoryName = image.repository.parse().map_err(Error::invalid)?;
    let digest: Digest = image.digest.parse().map_err(Error::invalid)?;
    let url: Url = image.url.parse().map_err(Error::invalid)?;
    let client = control.store.outbound().client().map_err(Error::invalid)?.clone();
    let remote = RegistryClient::for_repository(client, url, &name, &image.authorization);
    let id = format!("{:032x}", u128::from_be_bytes(random()?));
    let key = scan_key(actor, &id);
    if !scans.begin(&key) {
        return Err(Error::Unavailable("too many images of other registries are being scanned"));
    }
    let (gates, scans) = (control.gates.clone(), scans.clone());
    control.node.tasks.spawn(async move {
        let state = match remote_findings(&gates, &remote, &name, digest).await {
            Ok(Ok(Some(report))) => {
                // The caller's next scan has them. If the request fails, that scan repeats it.
                let _ = needs::request(&gates, needs::uncovered(&report.coverage)).await;
                outcome(&report)
            }
            Ok(Ok(None)) => ScanState::Failed(
                "there are no advisories: get them with `shoal scan enable` or `shoal vulndb import`"
                    .to_owned(),
            ),
            Ok(Err(refusal)) => ScanState::Failed(refusal.to_string()),
            Err(error) => ScanState::Failed(error_chain(&error)),
        };
        scans.end(&key, state);
    });
    Ok(id)
}

/// Returns a scan that this caller has started.
pub fn find(control: &Control, actor: &Actor, scans: &ExternalScans, id: &str) -> Result<ScanState> {
    control.authorize_registry(actor, None, Ecr::StartImageScan)?;
    scans.find(&scan_key(actor, id)).ok_or(Error::NotFound("there is no such scan"))
}

/// The key contains the caller, because a report shows an image that others may have no login for.
fn scan_key(actor: &Actor, id: &str) -> String {
    format!("{} {id}", actor.caller())
}

pub fn program() -> ScannerProgram {
    let name = "Shoal".to_owned();
    ScannerProgram { vendor: name.clone(), name, version: env!("CARGO_PKG_VERSION").to_owned() }
}

/// Harbor takes a report without entries for a clean image. So a scan fails if it has compared too little and found
/// nothing.
fn outcome(report: &Report) -> ScanState {
    let summary = summarize(report);
    if summary.state != record::ScanState::Complete && summary.counts == [0; 6] {
        return ScanState::Failed(summary.reason);
    }
    ScanState::Done(Arc::new(harbor_report(report)))
}

/// Describes a part of the image that was not compared with advisories, as a vulnerability of unknown severity.
fn gap_entry(gap: Gap<'_>) -> Vulnerability {
    let package = match gap {
        Gap::Unread(file) if !file.path.is_empty() => &file.path,
        Gap::WithoutData { ecosystem, .. } => ecosystem,
        _ => gap.package().unwrap_or("layer"),
    };
    Vulnerability {
        id: "NOT-SCANNED".to_owned(),
        package: package.to_owned(),
        version: "unknown".to_owned(),
        severity: "Unknown".to_owned(),
        description: Some(gap.to_string()),
        ..Vulnerability::default()
    }
}

fn harbor_report(report: &Report) -> VulnerabilityReport {
    let vulnerability = |finding: &Finding| Vulnerability {
        id: finding.name.clone(),
        package: finding.package.clone(),
        version: finding.version.clone(),
        fix_version: finding.fixed_version.clone(),
        severity: match finding.severity {
            Severity::Undefined => "Unknown",
            Severity::Informational => "Negligible",
            Severity::Low => "Low",
            Severity::Medium => "Medium",
            Severity::High => "High",
            Severity::Critical => "Critical",
        }
        .to_owned(),
        description: Some(finding.description.clone()),
        links: Some(finding.references.clone()),
    };
    let counted = report.findings.iter().filter(|finding| finding.is_counted());
    let gaps = report.coverage.gaps().take(MAX_GAPS).map(gap_entry);
    VulnerabilityReport {
        generated_at: Some(humantime::format_rfc3339_seconds(std::time::SystemTime::now()).to_string()),
        scanner: Some(program()),
        vulnerabilities: Some(counted.map(vulnerability).chain(gaps).collect()),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn report(count: usize) -> ScanState {
        let vulnerabilities = Some(vec![Vulnerability::default(); count]);
        ScanState::Done(Arc::new(VulnerabilityReport { vulnerabilities, ..VulnerabilityReport::default() }))
    }

    #[test]
    fn the_results_of_all_pending_scans_are_kept_unless_they_are_large() {
        let scans = ExternalScans::default();
        assert!(scans.begin("running"));
        (0..=MAX_PENDING).for_each(|number| scans.end(&number.to_string(), report(10)));
        assert!(scans.find("0").is_none() && scans.find("1").is_some());
        scans.end("large", report(MAX_VULNERABILITIES + 1));
        assert_eq!(["100", "large", "running"].map(|id| scans.find(id).is_some()), [false, true, true]);
    }
}
