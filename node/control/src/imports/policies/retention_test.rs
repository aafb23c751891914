//! Applies translated policies to images, and compares what they delete with the documented behaviour of the originals.

use cluster_core::plan::lifecycle::{Candidate, Decision, Kind, evaluate};
use proto::copied::Copied;
use proto::digest::{Algorithm, Digest};
use proto::lifecycle::LifecyclePolicy;
use proto::policy::Extensions;

use super::*;

const NOW_DAYS: u64 = 1000;

/// Returns the names of the images that a policy deletes. Each image is its tags, joined by `+`, and its age in days.
fn deleted(policy: Translated, images: &[(&str, u64)]) -> Vec<String> {
    let policy = LifecyclePolicy::parse(&policy.unwrap().unwrap(), Extensions::Allowed).unwrap();
    let ms = |days: u64| days * DAY_SECONDS * 1000;
    let image = |(tags, age): &(&str, u64)| Candidate {
        digest: Digest::of(Algorithm::Sha256, format!("{tags}{age}").as_bytes()),
        tags: tags.split('+').filter_map(|tag| tag.parse().ok()).collect(),
        kind: Kind::ContainerImage,
        artifact_type: None,
        class: Default::default(),
        pushes: Some(Copied { first_push_ms: ms(NOW_DAYS - age), last_push_ms: ms(NOW_DAYS - age) }),
        changed_ms: ms(NOW_DAYS - age),
        pulled_ms: 0,
    };
    let decisions = evaluate(&policy, &Vec::from_iter(images.iter().map(image)), ms(NOW_DAYS));
    let mut due =
        Vec::from_iter(images.iter().zip(decisions).filter(|(_, one)| matches!(one, Decision::Due { .. })));
    due.sort_by_key(|((_, age), _)| std::cmp::Reverse(*age));
    due.into_iter().map(|((tags, _), _)| (*tags).to_owned()).collect()
}

fn harbor_rule(template: &str, number: u64, tags: &str, repositories: &str) -> Value {
    json!({
        "template": template,
        "params": {template: number},
        "tag_selectors": [{"kind": "doublestar", "decoration": "matches", "pattern": tags, "extras": "{\"untagged\":false}"}],
        "scope_selectors": {"repository": [{"kind": "doublestar", "decoration": "repoMatches", "pattern": repositories}]},
    })
}

fn harbor(rules: &[Value]) -> Retention {
    let retention =
        json!({"algorithm": "or", "rules": rules, "trigger": {"settings": {"cron": "0 0 0 * * *"}}});
    Retention::deserialize(retention).unwrap()
}

#[test]
fn harbor_keeps_what_any_rule_keeps_and_its_immutable_tags() {
    let retention = harbor(&[
        harbor_rule("latestPushedK", 2, "v*", "**"),
        harbor_rule("nDaysSinceLastPush", 7, "**", "app"),
    ]);
    let immutable = [Rule::deserialize(harbor_rule("immutable_template", 0, "release-*", "**")).unwrap()];
    let images = [("release-1", 90), ("v8", 40), ("v9", 30), ("v10", 20), ("", 10), ("old", 9), ("main", 3)];
    assert_eq!(deleted(of_harbor(&retention, &immutable, "app"), &images), ["v8", "", "old"]);
    assert_eq!(deleted(of_harbor(&retention, &[], "web"), &images), ["release-1", "v8", "", "old", "main"]);
}

#[test]
fn harbor_leaves_repositories_without_a_rule_alone() {
    assert_eq!(of_harbor(&harbor(&[harbor_rule("always", 0, "v*", "web")]), &[], "app"), Ok(None));
}

#[test]
fn a_selector_of_harbor_without_a_pattern_matches_every_name() {
    let mut rule = harbor_rule("latestPushedK", 1, "", "");
    rule["tag_selectors"] = json!([{"kind": "doublestar", "decoration": "matches"}, {"kind": "label", "decoration": "withLabels"}]);
    rule["scope_selectors"]["repository"][0]["pattern"] = Value::Null;
    assert_eq!(deleted(of_harbor(&harbor(&[rule.clone()]), &[], "a/b"), &[("v1", 9), ("v2", 8)]), ["v1"]);
    rule["scope_selectors"]["repository"][0]["decoration"] = "repoExcludes".into();
    assert_eq!(of_harbor(&harbor(&[rule]), &[], "a/b"), Ok(None));
}

#[test]
fn one_untranslatable_rule_of_harbor_prevents_the_policy() {
    let mut excluding = harbor_rule("always", 0, "dev-*", "**");
    excluding["tag_selectors"][0]["decoration"] = "excludes".into();
    for rule in
        [harbor_rule("latestPulledN", 3, "**", "**"), harbor_rule("always", 0, "v[0-9]", "**"), excluding]
    {
        let retention = harbor(&[harbor_rule("latestPushedK", 2, "**", "**"), rule.clone()]);
        assert!(of_harbor(&retention, &[], "app").is_err(), "{rule}");
    }
    let by_hand = Retention {
        trigger: json!({"settings": {"cron": ""}}),
        ..harbor(&[harbor_rule("always", 0, "v*", "**")])
    };
    assert!(of_harbor(&by_hand, &[], "app").is_err());
}

#[test]
fn gitlab_deletes_only_old_matching_tags_beyond_its_count() {
    let policy = CleanupPolicy {
        enabled: true,
        keep_n: Some(1),
        older_than: Some("30d".into()),
        name_regex: Some(".*".into()),
        name_regex_keep: Some("main|release-.*".into()),
    };
    let images =
        [("latest", 99), ("main-2", 98), ("a+release-1", 97), ("", 96), ("b", 50), ("c", 20), ("d", 10)];
    assert_eq!(deleted(of_gitlab(&policy), &images), ["b"]);
    assert_eq!(of_gitlab(&CleanupPolicy { enabled: false, ..policy.clone() }), Ok(None));
    assert!(of_gitlab(&CleanupPolicy { name_regex_keep: Some(r"v\d+".into()), ..policy }).is_err());
}

fn zot(policy: Value, repository: &str) -> Translated {
    of_zot(&ZotStorage::deserialize(json!({"retention": {"policies": [policy]}})).unwrap(), repository)
}

#[test]
fn zot_counts_only_the_tags_that_no_earlier_entry_matches() {
    let policy = json!({"repositories": ["team/**"], "keeptags": [{"patterns": ["^v.*"]}, {"mostrecentlypushedcount": 1}]});
    let images = [("a", 40), ("", 35), ("b", 30), ("v1", 20), ("v2", 10)];
    assert_eq!(deleted(zot(policy.clone(), "team/app"), &images), ["a", ""]);
    assert_eq!(zot(policy, "other"), Ok(None));
    assert_eq!(deleted(zot(json!({"repositories": ["**"]}), "app"), &images), [""]);
}

#[test]
fn rules_of_zot_that_could_keep_more_prevent_the_policy() {
    for policy in [
        json!({"keeptags": [{"mostrecentlypulledcount": 5}]}),
        json!({"keeptags": [{"patterns": ["v.*"], "pushedwithin": "24h"}, {"mostrecentlypushedcount": 1}]}),
        json!({"keeptags": [{"patterns": ["v.*"]}], "deleteuntagged": false}),
        json!({"keeptags": [{"newkindofrule": 1}]}),
    ] {
        let mut policy = policy;
        policy["repositories"] = json!(["**"]);
        assert!(zot(policy.clone(), "app").is_err(), "{policy}");
    }
}
