//! A gate as a stored setting: its checks, its fields, and what an update of some of them implies for the others.

use gates::gate::TrustRoot;
use proto::finding::Severity;
use proto::gate::{Exception, Gate, MAX_GATES, ScanCondition, TrustedIdentity, TrustedKey};
use proto::public_key::PublicKey;
use proto::settings::DocumentId;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::documents::{Fields, Format, Setting, field, fingerprint};
use crate::{Error, Result};

/// Pulls are refused while a gate that applies to them cannot be read.
impl Setting for Gate {
    const NOUN: &'static str = "gate";
    const MAX_COUNT: usize = MAX_GATES;
    const FIELDS: Fields = &[&[
        field("mode", "/mode"),
        field("all-regions", "/all_regions"),
        field("scan", "/scan").shown_as(Format::Condition),
        field("severity", "/scan/severity").shown_as(Format::With(|value| severity(value, "any"))),
        field("fixed", "/scan/only_fixed"),
        field("exploited", "/scan/only_exploited"),
        field("epss", "/scan/min_epss"),
        field("unrated", "/scan/unrated").shown_as(Format::With(|value| severity(value, "ignore"))),
        field("max-age", "/scan/max_age_days").shown_as(Format::With(|days| Some(format!("{days} days")))),
        field("fail-open", "/fail").shown_as(Format::With(|mode| (mode == "open").then(|| "yes".to_owned()))),
        field("key", "/signatures/keys").shown_as(Format::With(key)),
        field("subject", "/signatures/identities").shown_as(Format::With(identity)),
        field("trusted-root", "/signatures/trusted_root")
            .shown_as(Format::With(|root| root.as_str().map(fingerprint))),
        field("signatures", "/signatures/needed").shown_as(Format::Minimum),
        field("exception", "/exceptions").shown_as(Format::With(exception)),
    ]];

    fn pattern<'a>(&'a self, id: &'a DocumentId) -> Option<&'a str> {
        Some(id.as_str())
    }

    fn compared(&self, _: &DocumentId) -> Value {
        json!(Gate { scan: self.scan.map(ScanCondition::with_defaults), uses_roles: false, ..self.clone() })
    }

    fn check(&self) -> Result<()> {
        Gate::check(self).map_err(Error::invalid)?;
        let keys = self.signatures.iter().flat_map(|condition| &condition.keys);
        let keys: Vec<PublicKey> =
            keys.map(|key| PublicKey::read(&key.pem)).collect::<Result<_, _>>().map_err(Error::invalid)?;
        if (0..keys.len()).any(|index| keys[..index].contains(&keys[index])) {
            return Err(Error::invalid("a key is listed twice: its signature would count twice"));
        }
        if let Some(root) = self.signatures.as_ref().and_then(|condition| condition.trusted_root.as_deref()) {
            TrustRoot::read(Some(root)).map_err(Error::invalid)?;
        }
        Ok(())
    }
}

/// `undefined` is the word for the severity below all others.
fn severity(value: &Value, undefined: &str) -> Option<String> {
    let is_undefined = Severity::deserialize(value).ok()? == Severity::Undefined;
    Some(if is_undefined { undefined } else { value.as_str()? }.to_lowercase())
}

fn key(value: &Value) -> Option<String> {
    let TrustedKey { name, pem, from, until } = TrustedKey::deserialize(value).ok()?;
    let day = |word, day: Option<_>| day.map(|day| format!(" {word} {day}")).unwrap_or_default();
    Some(format!("signature of {name} ({}){}{}", fingerprint(&pem), day("from", from), day("until", until)))
}

fn identity(value: &Value) -> Option<String> {
    Some(format!("signature of {}", TrustedIdentity::deserialize(value).ok()?))
}

fn exception(value: &Value) -> Option<String> {
    let Exception { target, reason, owner, until } = Exception::deserialize(value).ok()?;
    Some(format!("{target} until {until} ({owner}: {reason})"))
}

/// Returns the gate that an update has made of `present`. Fields that depend on a removed one go with it.
pub(super) fn updated(present: &Gate, mut patched: Value) -> Result<Gate> {
    if let Some(Value::Object(signatures)) = patched.get_mut("signatures") {
        signatures.entry("needed").or_insert(1.into());
    }
    let mut gate: Gate = serde_json::from_value(patched).map_err(Error::invalid)?;
    if gate.exceptions != present.exceptions {
        return Err(Error::invalid("exceptions are changed with `shoal gate except`"));
    }
    if let Some(scan) = &mut gate.scan {
        *scan = updated_scan(present.scan.unwrap_or_default(), *scan)?;
    }
    // The need for a scan goes with its last condition.
    gate.scan.take_if(|scan| {
        *scan == ScanCondition::default() && present.scan.is_some_and(|before| before != *scan)
    });
    if let Some((signatures, before)) = gate.signatures.as_mut().zip(present.signatures.as_ref()) {
        if signatures.identities.is_empty() && !before.identities.is_empty() {
            signatures.trusted_root = None;
        }
        gate.signatures.take_if(|signatures| signatures.names().next().is_none());
    }
    Ok(gate)
}

fn updated_scan(before: ScanCondition, mut scan: ScanCondition) -> Result<ScanCondition> {
    let is_by_risk = |scan: &ScanCondition| scan.only_exploited || scan.min_epss.is_some();
    // A condition on the risk alone has the severity below all others.
    if is_by_risk(&scan) {
        scan.severity.get_or_insert(Severity::Undefined);
    } else if is_by_risk(&before) {
        scan.severity.take_if(|severity| *severity == Severity::Undefined);
    }
    if scan.severity.is_none() && before.severity.is_some() {
        (scan.only_fixed, scan.unrated) = (false, None);
    } else if scan.severity.is_none()
        && (scan.only_fixed, scan.unrated) != (before.only_fixed, before.unrated)
    {
        return Err(Error::invalid(
            "the gate has no condition on findings: add --severity, --exploited or --epss",
        ));
    }
    Ok(scan)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_condition_leaves_none_behind() {
        let gate = |scan: &Value| json!({"scan": scan});
        let by_risk = json!({"severity": "UNDEFINED", "only_exploited": true});
        for (before, patched, after) in [
            (json!({"severity": "HIGH", "only_fixed": true}), json!({"only_fixed": true}), Value::Null),
            (by_risk.clone(), json!({"severity": "UNDEFINED"}), Value::Null),
            (Value::Null, json!({"only_exploited": true}), by_risk),
            (json!({}), json!({}), json!({})),
        ] {
            let [before, after]: [Gate; 2] =
                [before, after].map(|scan| serde_json::from_value(gate(&scan)).unwrap());
            assert_eq!(updated(&before, gate(&patched)).unwrap(), after);
        }
        assert!(updated(&Gate::default(), gate(&json!({"only_fixed": true}))).is_err());
    }

    #[test]
    fn a_gate_without_markers_equals_a_new_one_and_is_stored_with_them() {
        let signatures = json!({"needed": 1, "keys": [{"name": "k", "pem": "p"}]});
        let old =
            Gate::read(&json!({"scan": {"severity": "HIGH"}, "signatures": signatures}).to_string()).unwrap();
        let compared = old.compared(&DocumentId::singleton());
        let new = crate::gates::with_defaults(updated(&old, compared.clone()).unwrap()).unwrap();
        assert_eq!(new.compared(&DocumentId::singleton()), compared);
        assert_eq!((new.uses_roles, new.scan.unwrap().unrated), (true, Some(Severity::High)));
    }
}
