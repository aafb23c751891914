//! Formats gates, and their decisions about images, as text.

use proto::admin::gate::{GateCheck, GateInfo, Gates};
use proto::gate::{Exception, FailMode, Gate, SignatureCondition};

use crate::output::{api_name, columns};

pub(super) fn show(check: &GateCheck) -> String {
    let Some(gate) = &check.gate else { return "it can be pulled: there is no gate for it\n".to_owned() };
    let decision = match (check.is_allowed, check.reasons.is_empty()) {
        (true, true) => format!("it can be pulled: it passes the gate {gate}"),
        (true, false) => format!("it can be pulled: the gate {gate} only warns"),
        (false, _) => format!("it cannot be pulled: the gate {gate} refuses it"),
    };
    let signers = (!check.signers.is_empty()).then(|| format!("signed by {}", check.signers.join(", ")));
    let lines = std::iter::once(&decision).chain(&check.reasons).chain(&signers);
    lines.map(|line| format!("{line}\n")).collect()
}

pub(super) fn list(gates: &Gates) -> String {
    let row = |GateInfo { pattern, gate, .. }: &GateInfo| {
        vec![pattern.clone(), api_name(gate.mode), conditions(gate).join(", ")]
    };
    let table = columns(&["PATTERN", "MODE", "REQUIRES"], gates.gates.iter().map(row));
    let exceptions = gates.gates.iter().flat_map(|GateInfo { pattern, gate, .. }| {
        gate.exceptions.iter().map(move |Exception { target, until, owner, reason }| {
            vec![pattern.clone(), target.to_string(), until.to_string(), owner.clone(), reason.clone()]
        })
    });
    let exceptions: Vec<_> = exceptions.collect();
    if exceptions.is_empty() {
        return table;
    }
    let titles = ["PATTERN", "EXCEPTION", "UNTIL", "OWNER", "REASON"];
    format!("{table}\n{}", columns(&titles, exceptions))
}

/// Describes each condition of a gate in a few words.
fn conditions(gate: &Gate) -> Vec<String> {
    let mut texts = Vec::new();
    if let Some(scan) = &gate.scan {
        let only = |is_so, text| if is_so { text } else { "" };
        let fixed = only(scan.only_fixed, " with a fix");
        let exploited = only(scan.only_exploited, " that is exploited");
        texts
            .extend(scan.severity.map(|severity| format!("no finding from {severity} on{fixed}{exploited}")));
        texts.extend(scan.max_age_days.map(|days| format!("advisories of the last {days} days")));
        texts.extend((gate.fail == FailMode::Open).then(|| "or no scan".to_owned()));
    }
    if let Some(SignatureCondition { needed, keys }) = &gate.signatures {
        let names: Vec<&str> = keys.iter().map(|key| key.name.as_str()).collect();
        texts.push(format!("{needed} signatures of {}", names.join("|")));
    }
    texts
}
