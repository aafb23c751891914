//! Tests the decisions about candidates, with the examples of ECR's specification. `tests/models/lifecycle_property` has
//! whole repositories.

use std::collections::BTreeSet;

use proto::digest::Algorithm;
use proto::policy::Extensions;

use super::*;

const NOW_DAYS: u64 = 10_000;
const EXPIRE: &str = r#"{"type":"expire"}"#;
const ARCHIVE: &str = r#"{"type":"transition","targetStorageClass":"archive"}"#;
const RETAIN: &str = r#"{"type":"retain"}"#;

/// Returns the time that was `days` ago.
fn ago(days: u64) -> u64 {
    (NOW_DAYS - days) * DAY_MS
}

fn image(name: &str, tags: &[&str], pushed_days: u64) -> Candidate {
    Candidate {
        digest: Digest::of(Algorithm::Sha256, name.as_bytes()),
        tags: tags.iter().map(|tag| tag.parse().unwrap()).collect(),
        kind: Kind::ContainerImage,
        artifact_type: None,
        class: StorageClass::Active,
        pushes: Some(Copied { first_push_ms: ago(pushed_days), last_push_ms: ago(pushed_days) }),
        changed_ms: ago(pushed_days),
        pulled_ms: 0,
    }
}

/// Returns the image after another push or a restore.
fn again(image: Candidate, days: u64) -> Candidate {
    let pushes = image.pushes.map(|pushes| Copied { last_push_ms: ago(days), ..pushes });
    Candidate { pushes, changed_ms: ago(days), ..image }
}

fn days(count_type: &str, days: u32) -> String {
    format!(r#""countType":"{count_type}","countUnit":"days","countNumber":{days}"#)
}

fn rule(priority: u32, selection: &str, count: &str, action: &str) -> String {
    format!(r#"{{"rulePriority":{priority},"selection":{{{selection},{count}}},"action":{action}}}"#)
}

fn pushed(days: u32) -> String {
    format!(r#""countType":"sinceImagePushed","countUnit":"days","countNumber":{days}"#)
}

fn more_than(images: u32) -> String {
    format!(r#""countType":"imageCountMoreThan","countNumber":{images}"#)
}

const ANY: &str = r#""tagStatus":"any""#;
const UNTAGGED: &str = r#""tagStatus":"untagged""#;

fn patterns(list: &str) -> String {
    format!(r#""tagStatus":"tagged","tagPatternList":{list}"#)
}

fn prefixes(list: &str) -> String {
    format!(r#""tagStatus":"tagged","tagPrefixList":{list}"#)
}

fn policy(rules: &[String]) -> LifecyclePolicy {
    let text = format!(r#"{{"rules":[{}]}}"#, rules.join(","));
    LifecyclePolicy::parse(&text, Extensions::Allowed).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Returns the names of the images on which rules act, each with the rule's priority.
fn acted_on(rules: &[String], named: &[(&str, Candidate)]) -> BTreeSet<String> {
    let images = Vec::from_iter(named.iter().map(|(_, image)| image.clone()));
    let due =
        named.iter().zip(evaluate(&policy(rules), &images, ago(0))).filter_map(|((name, _), decision)| {
            match decision {
                Decision::Due { priority, .. } => Some(format!("{name} by {priority}")),
                _ => None,
            }
        });
    due.collect()
}

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// Repository R of the specification.
fn repository() -> Vec<(&'static str, Candidate)> {
    let all: [(&str, &[&str], u64); 8] = [
        ("r1", &["rel-1.0"], 90),
        ("r2", &["rel-1.1"], 60),
        ("r3", &["rel-1.2", "edge"], 5),
        ("n1", &["edge-old"], 40),
        ("n2", &["nightly-7"], 8),
        ("n3", &["nightly-8"], 1),
        ("u1", &[], 30),
        ("u2", &[], 2),
    ];
    all.into_iter().map(|(name, tags, days)| (name, image(name, tags, days))).collect()
}

#[test]
fn rules_select_count_and_shield_as_the_examples_say() {
    let releases = patterns(r#"["rel-*"]"#);
    let cases: [(&str, Vec<String>, &[&str]); 6] = [
        ("L1", vec![rule(10, UNTAGGED, &pushed(7), EXPIRE)], &["u1 by 10"]),
        (
            "L2",
            vec![rule(10, &releases, &more_than(999), EXPIRE), rule(20, ANY, &pushed(7), EXPIRE)],
            &["n1 by 20", "n2 by 20", "u1 by 20"],
        ),
        (
            "L3",
            vec![rule(10, &releases, &more_than(2), EXPIRE), rule(20, ANY, &more_than(3), EXPIRE)],
            &["r1 by 10", "n2 by 20", "u1 by 20", "n1 by 20"],
        ),
        (
            "L4",
            vec![
                rule(10, &prefixes(r#"["rel-","edge"]"#), &more_than(1), EXPIRE),
                rule(20, &prefixes(r#"["rel-"]"#), &more_than(1), EXPIRE),
            ],
            &["r2 by 20", "r1 by 20"],
        ),
        ("L5", vec![rule(5, &patterns(r#"["*-*7"]"#), &pushed(7), EXPIRE)], &["n2 by 5"]),
        (
            "L10",
            vec![
                rule(10, &patterns(r#"["nightly-*"]"#), &pushed(5), EXPIRE),
                rule(20, UNTAGGED, &more_than(1), EXPIRE),
                rule(30, ANY, &pushed(50), EXPIRE),
            ],
            &["n2 by 10", "u1 by 20", "r1 by 30", "r2 by 30"],
        ),
    ];
    for (case, rules, expected) in cases {
        assert_eq!(acted_on(&rules, &repository()), set(expected), "{case}");
    }
}

#[test]
fn images_that_nobody_pulls_are_archived_and_go_in_the_end() {
    let pulled = |name, days| (name, Candidate { pulled_ms: ago(days), ..image(name, &[], 400) });
    let archived = |name, days| {
        (name, Candidate { class: StorageClass::Archived, changed_ms: ago(days), ..image(name, &[], 400) })
    };
    let restored = ("d", again(pulled("d", 300).1, 20));
    let images = [
        pulled("a", 10),
        pulled("b", 120),
        ("c", image("c", &[], 100)),
        restored,
        archived("e", 100),
        archived("f", 30),
    ];
    let rules = [
        rule(1, ANY, &days("sinceImagePulled", 90), ARCHIVE),
        rule(2, &format!(r#"{ANY},"storageClass":"archive""#), &days("sinceImageTransitioned", 90), EXPIRE),
    ];
    assert_eq!(acted_on(&rules, &images), set(&["b by 1", "c by 1", "e by 2"]), "L8");
}

#[test]
fn a_count_keeps_the_newest_by_the_first_push_and_by_the_last() {
    let mut images = vec![
        ("a", again(image("a", &["x1"], 300), 3)),
        ("b", image("b", &["x2"], 10)),
        ("c", image("c", &["x3"], 20)),
    ];
    let keep_two = [rule(1, &patterns(r#"["x*"]"#), &more_than(2), EXPIRE)];
    assert_eq!(acted_on(&keep_two, &images), set(&[]), "L9");
    images.push(("d", image("d", &["x4"], 30)));
    assert_eq!(acted_on(&keep_two, &images), set(&["d by 1"]));
}

#[test]
fn images_with_equal_dates_stay_or_go_together() {
    let images = [("a", 5), ("b", 9), ("c", 9), ("d", 12), ("e", 12)]
        .map(|(name, days)| (name, image(name, &[], days)));
    assert_eq!(acted_on(&[rule(1, ANY, &more_than(2), EXPIRE)], &images), set(&["d by 1", "e by 1"]));
}

#[test]
fn an_image_without_a_date_neither_goes_nor_displaces_another() {
    let images = [
        ("old", image("old", &[], 90)),
        ("unknown", Candidate { pushes: None, ..image("unknown", &[], 50) }),
    ];
    assert_eq!(acted_on(&[rule(1, ANY, &more_than(1), EXPIRE)], &images), set(&[]));
    assert_eq!(acted_on(&[rule(1, ANY, &pushed(1), EXPIRE)], &images), set(&["old by 1"]));
}

#[test]
fn a_rule_that_retains_takes_any_of_its_tags_and_one_that_expires_wants_all() {
    let images =
        [("latest", 9), ("main", 8), ("build", 7)].map(|(name, days)| (name, image(name, &[name], days)));
    for list in [patterns(r#"["latest","main"]"#), prefixes(r#"["lat","ma"]"#)] {
        let rules = [rule(1, &list, &more_than(99), RETAIN), rule(2, ANY, &pushed(1), EXPIRE)];
        assert_eq!(acted_on(&rules, &images), set(&["build by 2"]), "{list}");
        assert_eq!(acted_on(&[rule(1, &list, &pushed(1), EXPIRE)], &images), set(&[]), "{list}");
    }
}

#[test]
fn an_image_is_in_use_for_the_days_of_the_quota_or_the_fewer_of_its_rule() {
    let since = |count: &str, quota| {
        let found = expiry(&policy(&[rule(1, ANY, count, EXPIRE)]), &image("a", &[], 99), 1, (quota, ago(0)));
        (found.in_use_since_ms, found.unpulled_since_ms)
    };
    assert_eq!(since(&more_than(1), 7), (Some(ago(7)), None));
    assert_eq!(since(&pushed(30), 7), (Some(ago(7)), None));
    assert_eq!(since(&pushed(2), 7), (Some(ago(2)), None));
    assert_eq!(since(&pushed(2), 0), (None, None));
    assert_eq!(since(&days("sinceImagePulled", 30), 7), (Some(ago(7)), Some(ago(30))));
}
