use proto::digest::Algorithm;
use proto::finding::{Coverage, Epss};
use proto::package::{PackageKind, SkippedFile};

use super::*;

const TODAY: &str = "2026-12-19";

fn day(text: &str) -> Day {
    text.parse().unwrap()
}

fn digest(name: &str) -> Digest {
    Digest::of(Algorithm::Sha256, name.as_bytes())
}

fn finding(name: &str, severity: Severity) -> Finding {
    Finding {
        name: name.to_owned(),
        ids: vec!["GHSA-1".to_owned()],
        title: None,
        description: String::new(),
        kind: PackageKind::Deb,
        package: "libssl3".to_owned(),
        version: "3.0.1".to_owned(),
        arch: None,
        source: Some("openssl".to_owned()),
        path: "var/lib/dpkg/status".to_owned(),
        layer: digest("layer"),
        state: FixState::Affected,
        fixed_version: None,
        severity,
        severity_source: None,
        cvss: Vec::new(),
        exploited_since: None,
        has_exploit: false,
        epss: None,
        class: Relevance::Ordinary,
        is_uncertain: false,
        references: Vec::new(),
        statement: None,
    }
}

fn report(findings: Vec<Finding>) -> Report {
    let with_data = [("Debian:12".to_owned(), "2026-12-12T10:00:00Z".to_owned())].into();
    let (coverage, data) = (Coverage { with_data, ..Coverage::default() }, digest("data"));
    Report { findings, coverage, data, data_changed: "2026-12-12T10:00:00Z".to_owned() }
}

fn facts(scan: ScanResult) -> GateInput {
    let names = [digest("image"), digest("index")].into();
    GateInput {
        digests: names,
        scans: vec![(digest("image"), scan)],
        signers: ["ann".to_owned(), "old".to_owned()].into(),
        ..GateInput::default()
    }
}

/// Returns the reasons of a gate against an image with one finding.
fn reasons(gate: &str, change: impl Fn(&mut Report)) -> Vec<String> {
    let mut report = report(vec![finding("CVE-1", Severity::High)]);
    change(&mut report);
    let gate = Gate::read(&gate.replace('\'', "\"")).unwrap();
    decide(&gate, &facts(ScanResult::Report(Arc::new(report))), day(TODAY))
        .iter()
        .map(ToString::to_string)
        .collect()
}

/// A gate, a change to the finding, and the expected reasons.
type Case<'a> = (&'a str, &'a dyn Fn(&mut Report), &'a [&'a str]);

#[test]
fn findings_count_from_a_severity_on_and_as_the_gate_says() {
    let as_it_is = |_: &mut Report| {};
    let fixed = |report: &mut Report| report.findings[0].fixed_version = Some("3.0.2".to_owned());
    let exploited = |report: &mut Report| report.findings[0].exploited_since = Some("2026-01-01".to_owned());
    let malware = |report: &mut Report| report.findings[0].ids.push("MAL-2026-1".to_owned());
    let without_alias = |report: &mut Report| report.findings[0].name = "MAL-1".to_owned();
    let suppressed = |report: &mut Report| report.findings[0].state = FixState::NotAffected;
    let unimportant = |report: &mut Report| report.findings[0].class = Relevance::Unimportant;
    let (high, with_fix) = ("CVE-1 (HIGH) in libssl3 3.0.1", "CVE-1 (HIGH) in libssl3 3.0.1, fixed in 3.0.2");
    let in_use = "CVE-1 (HIGH) in libssl3 3.0.1, exploited since 2026-01-01";
    let cases: &[Case<'_>] = &[
        ("{'scan':{}}", &as_it_is, &[]),
        ("{'scan':{'severity':'HIGH'}}", &as_it_is, &[high]),
        (
            "{'scan':{'severity':'HIGH','only_fixed':true}}",
            &without_alias,
            &["MAL-1 (HIGH) in libssl3 3.0.1"],
        ),
        ("{'scan':{'severity':'MEDIUM'}}", &as_it_is, &[high]),
        ("{'scan':{'severity':'CRITICAL'}}", &as_it_is, &[]),
        ("{'scan':{'severity':'HIGH'}}", &suppressed, &[]),
        ("{'scan':{'severity':'HIGH'}}", &unimportant, &[]),
        ("{'scan':{'severity':'HIGH','only_fixed':true}}", &as_it_is, &[]),
        ("{'scan':{'severity':'HIGH','only_fixed':true}}", &fixed, &[with_fix]),
        ("{'scan':{'severity':'HIGH','only_fixed':true,'only_exploited':true}}", &malware, &[high]),
        ("{'scan':{'severity':'HIGH','only_exploited':true}}", &fixed, &[]),
        ("{'scan':{'severity':'HIGH','only_exploited':true}}", &exploited, &[in_use]),
    ];
    for (gate, change, expected) in cases {
        assert_eq!(reasons(gate, change), *expected, "{gate}");
    }
}

#[test]
fn exceptions_hold_for_what_they_name_until_their_last_day() {
    let gate = |of: &str, until: &str| {
        let exception = format!("{{'of':{of},'reason':'r','owner':'o','until':'{until}'}}");
        format!("{{'scan':{{'severity':'HIGH'}},'exceptions':[{exception}]}}")
    };
    for of in [
        "{'vulnerability':'CVE-1'}",
        "{'vulnerability':'GHSA-1'}",
        "{'package':'libssl3'}",
        "{'package':'openssl'}",
        &format!("{{'digest':'{}'}}", digest("image")),
        &format!("{{'digest':'{}'}}", digest("index")),
    ] {
        assert_eq!(reasons(&gate(of, TODAY), |_| {}), [""; 0], "{of}");
        assert_eq!(reasons(&gate(of, "2026-12-18"), |_| {}).len(), 1, "{of}");
    }
    for of in
        ["{'vulnerability':'CVE-2'}", "{'package':'ssl'}", &format!("{{'digest':'{}'}}", digest("other"))]
    {
        assert_eq!(reasons(&gate(of, TODAY), |_| {}).len(), 1, "{of}");
    }
}

#[test]
fn old_advisories_and_half_read_layers_are_no_answer() {
    assert_eq!(reasons("{'scan':{'max_age_days':7}}", |_| {}), [""; 0]);
    let old = ["the advisories are 7 days old, but at most 6 are allowed (Debian:12)"];
    assert_eq!(reasons("{'scan':{'max_age_days':6}}", |_| {}), old);
    assert_eq!(reasons("{'fail':'open','scan':{'max_age_days':6}}", |_| {}), old);
    let undated = |report: &mut Report| report.coverage.with_data.values_mut().for_each(String::clear);
    assert_eq!(reasons("{'scan':{'max_age_days':6}}", undated).len(), 1);
    let half = |report: &mut Report| {
        report.coverage.skipped.push(SkippedFile { path: String::new(), reason: "a bomb".to_owned() });
    };
    assert_eq!(reasons("{'scan':{}}", half), ["a layer could not be scanned to its end: a bomb"]);
    assert_eq!(reasons("{'fail':'open','scan':{}}", half), [""; 0]);
}

/// Number of kinds that [`add_gap`] knows.
const GAP_KINDS: u8 = 6;

/// Adds a part of the image that was not compared with advisories.
fn add_gap(coverage: &mut Coverage, kind: u8) {
    let skipped = |path: &str| SkippedFile { path: path.to_owned(), reason: "it is damaged".to_owned() };
    match kind {
        0 => coverage.skipped.push(skipped("")),
        1 => coverage.skipped.push(skipped("var/lib/rpm/rpmdb.sqlite")),
        2 => coverage.without_data.extend([("kali:2024.1".to_owned(), 90)]),
        3 => coverage.without_data.extend([("npm".to_owned(), 1)]),
        4 => coverage.third_party.push("nodejs".to_owned()),
        _ => coverage.unparsed.push("openssl trunk".to_owned()),
    }
}

proptest::proptest! {
    #[test]
    fn an_image_with_an_unseen_part_passes_only_if_the_gate_says_so(
        kinds in proptest::collection::btree_set(0..GAP_KINDS, 1..=usize::from(GAP_KINDS)),
        severity in proptest::sample::select(vec![None, Some(Severity::Low), Some(Severity::Critical)]),
        (only_fixed, only_exploited) in proptest::prelude::any::<(bool, bool)>(),
    ) {
        let scan = ScanCondition { severity, only_fixed, only_exploited, ..ScanCondition::default() };
        let reasons = |fail, kinds: &BTreeSet<u8>| {
            let mut report = report(vec![finding("CVE-1", Severity::High)]);
            kinds.iter().for_each(|kind| add_gap(&mut report.coverage, *kind));
            let gate = Gate { fail, scan: Some(scan), ..Gate::default() };
            decide(&gate, &facts(ScanResult::Report(Arc::new(report))), day(TODAY))
        };
        let found = reasons(FailMode::Closed, &BTreeSet::new());
        proptest::prop_assert_eq!(&reasons(FailMode::Open, &kinds), &found);
        proptest::prop_assert_eq!(reasons(FailMode::Closed, &kinds).len(), found.len() + kinds.len());
    }
}

#[test]
fn an_exception_for_a_package_covers_what_is_unknown_about_it() {
    let exception = "{'of':{'package':'nodejs'},'reason':'r','owner':'o','until':'2999-12-31'}";
    let unknown = |report: &mut Report| add_gap(&mut report.coverage, 4);
    assert_eq!(reasons(&format!("{{'scan':{{}},'exceptions':[{exception}]}}"), unknown), [""; 0]);
    assert_eq!(reasons("{'scan':{}}", unknown).len(), 1);
}

#[test]
fn a_silent_scanner_means_what_the_gate_says() {
    let silent = facts(ScanResult::Unavailable("the image was not scanned yet".to_owned()));
    let decide = |gate| decide(&Gate::read(gate).unwrap(), &silent, day(TODAY));
    assert_eq!(decide(r#"{"scan":{}}"#), [Reason::NoScanResult("the image was not scanned yet".to_owned())]);
    assert_eq!(decide(r#"{"fail":"open","scan":{}}"#), []);
    let signed = r#"{"signatures":{"needed":1,"keys":[{"name":"ann","pem":""}]}}"#;
    assert_eq!(decide(signed), [], "a gate for signatures needs no scan");
}

#[test]
fn signatures_count_by_key_while_the_key_does() {
    let key = |name: &str, more: &str| format!("{{'name':'{name}','pem':''{more}}}");
    let gate = |needed: u32, keys: &[String]| {
        format!("{{'fail':'open','signatures':{{'needed':{needed},'keys':[{}]}}}}", keys.join(","))
    };
    let (ann, ben) = (key("ann", ""), key("ben", ""));
    let (old, new) = (key("old", ",'until':'2026-12-18'"), key("old", ",'until':'2026-12-19'"));
    let lacks = |found, needed| vec![Reason::Signatures { found, needed, is_keyless: false }.to_string()];
    assert_eq!(reasons(&gate(1, &[ann.clone(), ben.clone()]), |_| {}), [""; 0]);
    assert_eq!(reasons(&gate(2, &[ann.clone(), ben.clone()]), |_| {}), lacks(1, 2));
    assert_eq!(reasons(&gate(1, &[ben]), |_| {}), lacks(0, 1));
    assert_eq!(reasons(&gate(2, &[ann.clone(), old]), |_| {}), lacks(1, 2));
    assert_eq!(reasons(&gate(2, &[ann, new]), |_| {}), [""; 0]);
}

#[test]
fn an_unrated_finding_counts_as_the_gate_says() {
    let unrated = |report: &mut Report| report.findings[0].severity = Severity::Undefined;
    let refused = ["CVE-1 (unrated) in libssl3 3.0.1"];
    assert_eq!(reasons("{'scan':{'severity':'HIGH','unrated':'HIGH'}}", unrated), refused);
    assert_eq!(reasons("{'scan':{'severity':'HIGH'}}", unrated), refused);
    for passing in [
        "'severity':'CRITICAL','unrated':'HIGH'",
        "'severity':'LOW','unrated':'UNDEFINED'",
        "'severity':'CRITICAL'",
    ] {
        assert_eq!(reasons(&format!("{{'scan':{{{passing}}}}}"), unrated), [""; 0], "{passing}");
    }
}

#[test]
fn epss_refuses_by_the_probability_and_an_unknown_one_is_not_low() {
    for (more, probability, is_exploited, is_refused) in [
        ("'unrated':'HIGH'", Some(0.1), false, true),
        ("'unrated':'HIGH'", Some(0.09), true, false),
        ("'unrated':'HIGH'", None, false, true),
        ("'unrated':'UNDEFINED'", None, false, false),
        ("'only_exploited':true", Some(0.09), true, true),
        ("'only_exploited':true", Some(0.5), false, true),
        ("'only_exploited':true", Some(0.09), false, false),
    ] {
        let change = |report: &mut Report| {
            report.findings[0].epss = probability.map(|probability| Epss { probability, percentile: 0.95 });
            report.findings[0].exploited_since = is_exploited.then(|| TODAY.to_owned());
        };
        let found = reasons(&format!("{{'scan':{{'severity':'UNDEFINED','min_epss':0.1,{more}}}}}"), change);
        assert_eq!(found.len(), usize::from(is_refused), "{more} {probability:?} {is_exploited}");
    }
}

#[test]
fn each_ecosystem_of_the_image_must_be_current() {
    let old = |report: &mut Report| {
        drop(report.coverage.with_data.insert("PyPI".into(), "2026-11-19T00:00:00Z".into()))
    };
    let expected = ["the advisories are 30 days old, but at most 7 are allowed (PyPI)"];
    assert_eq!(reasons("{'scan':{'max_age_days':7}}", old), expected);
}

#[test]
fn a_gate_whose_data_is_lost_refuses_unless_it_fails_open() {
    let input = GateInput {
        missing_data: Some("the list"),
        ..facts(ScanResult::Report(Arc::new(report(Vec::new()))))
    };
    let decide = |gate: &str| decide(&Gate::read(&gate.replace('\'', "\"")).unwrap(), &input, day(TODAY));
    let missing = Reason::NoScanResult("the cluster does not have the list".to_owned());
    assert_eq!(decide("{'scan':{'severity':'LOW','only_exploited':true}}"), [missing]);
    assert_eq!(
        decide("{'fail':'open','scan':{'severity':'LOW','only_exploited':true,'unrated':'HIGH'}}"),
        []
    );
}
