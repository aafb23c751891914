//! Tests lifecycle policies with the examples of the specification.

use std::collections::BTreeSet;

use proto::digest::Algorithm;
use proto::image_manifests::is_own_tag;
use proto::policy::Extensions;
use proto::referrer::is_fallback_tag_of;

use super::*;

const NOW_DAYS: u64 = 10_000;
pub(super) const EXPIRE: &str = r#"{"type":"expire"}"#;
pub(super) const ARCHIVE: &str = r#"{"type":"transition","targetStorageClass":"archive"}"#;
pub(super) const RETAIN: &str = r#"{"type":"retain"}"#;

pub(super) fn digest(name: &str) -> Digest {
    Digest::of(Algorithm::Sha256, name.as_bytes())
}

/// Returns the time that was `days` ago.
pub(super) fn ago(days: u64) -> u64 {
    (NOW_DAYS - days) * DAY_MS
}

pub(super) fn image(name: &str, tags: &[&str], pushed_days: u64) -> LifecycleImage {
    LifecycleImage {
        digest: digest(name),
        tags: tags.iter().map(|tag| tag.parse().unwrap()).collect(),
        pushed_ms: ago(pushed_days),
        last_use_ms: 0,
        state: ImageState::default(),
        role: Role::Image,
        parent_indexes: ParentIndexes::default(),
        lists: ParentIndexes::default(),
        subjects: Vec::new(),
        named_subjects: 0,
        artifact_type: None,
        counting: Default::default(),
    }
}

/// Completes what the state derives: the subjects that tags name, and the roles.
pub(super) fn with_roles(images: &[LifecycleImage]) -> Vec<LifecycleImage> {
    let complete = |image: &LifecycleImage| {
        let (own, fallback): (Vec<&Tag>, Vec<&Tag>) =
            image.tags.iter().partition(|tag| is_own_tag(tag, &image.digest));
        let is_named = |other: &Digest| {
            image.subjects.contains(other) || fallback.iter().any(|tag| is_fallback_tag_of(tag, other))
        };
        let subjects: Vec<Digest> = images.iter().map(|other| other.digest).filter(is_named).collect();
        let named_subjects = image.subjects.len()
            + BTreeSet::from_iter(fallback.iter().map(|tag| tag.as_str().split('.').next())).len();
        let role = match () {
            () if !own.is_empty() => Role::Image,
            () if image.parent_indexes.any.is_some() => Role::Part,
            () if !subjects.is_empty() => Role::Attachment,
            () if named_subjects > 0 => Role::Leftover,
            () => Role::Image,
        };
        LifecycleImage { role, subjects, named_subjects, ..image.clone() }
    };
    images.iter().map(complete).collect()
}

pub(super) fn rule(priority: u32, selection: &str, count: &str, action: &str) -> String {
    format!(r#"{{"rulePriority":{priority},"selection":{{{selection},{count}}},"action":{action}}}"#)
}

fn pushed(days: u32) -> String {
    format!(r#""countType":"sinceImagePushed","countUnit":"days","countNumber":{days}"#)
}

pub(super) fn more_than(images: u32) -> String {
    format!(r#""countType":"imageCountMoreThan","countNumber":{images}"#)
}

pub(super) const ANY: &str = r#""tagStatus":"any""#;
pub(super) const UNTAGGED: &str = r#""tagStatus":"untagged""#;

pub(super) fn patterns(list: &str) -> String {
    format!(r#""tagStatus":"tagged","tagPatternList":{list}"#)
}

pub(super) fn prefixes(list: &str) -> String {
    format!(r#""tagStatus":"tagged","tagPrefixList":{list}"#)
}

fn policy(rules: &[String]) -> LifecyclePolicy {
    let text = format!(r#"{{"rules":[{}]}}"#, rules.join(","));
    LifecyclePolicy::parse(&text, Extensions::Allowed).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Returns the names of the images on which rules act, each with the rule's priority.
fn acted_on(rules: &[String], named: &[(&str, LifecycleImage)]) -> BTreeSet<String> {
    let images = with_roles(&Vec::from_iter(named.iter().map(|(_, image)| image.clone())));
    let fates = evaluate(&policy(rules), &images, ago(0), ago(0));
    let due = named.iter().zip(fates).filter_map(|((name, _), fate)| match fate {
        LifecycleDecision::Due { priority, .. } => Some(format!("{name} by {priority}")),
        _ => None,
    });
    due.collect()
}

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// Repository R of the specification.
fn repository() -> Vec<(&'static str, LifecycleImage)> {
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
fn children_go_after_their_index_and_referrers_with_their_subject() {
    let by_index = ParentIndexes { any: Some(digest("ix")), active: Some(digest("ix")) };
    let signature = LifecycleImage { subjects: vec![digest("ix")], ..image("sig", &[], 20) };
    let mut images = vec![("ix", image("ix", &["app-2"], 20)), ("sig", signature)];
    images.extend(
        ["c1", "c2"].map(|name| (name, LifecycleImage { parent_indexes: by_index, ..image(name, &[], 20) })),
    );
    images.push(("solo", image("solo", &[], 20)));
    let untagged = |priority| rule(priority, UNTAGGED, &pushed(7), EXPIRE);
    assert_eq!(acted_on(&[untagged(10)], &images), set(&["solo by 10"]), "L6");
    let both = [rule(1, &patterns(r#"["app-*"]"#), &pushed(7), EXPIRE), untagged(2)];
    assert_eq!(acted_on(&both, &images), set(&["ix by 1", "solo by 2"]), "L7");
    let all = with_roles(&Vec::from_iter(images.iter().map(|(_, image)| image.clone())));
    let fates = evaluate(&policy(&both), &all, ago(0), ago(0));
    let deleted: BTreeSet<(Digest, u32)> =
        due(&all, &fates).iter().map(|due| (due.image.digest, due.priority)).collect();
    assert_eq!(deleted, BTreeSet::from([(digest("ix"), 1), (digest("sig"), 1), (digest("solo"), 2)]));
    let after = ["c1", "c2"].map(|name| (name, image(name, &[], 20)));
    assert_eq!(acted_on(&both, &after), set(&["c1 by 2", "c2 by 2"]), "L7, the next run");
}

#[test]
fn keep_the_last_three_keeps_three_images_with_their_platforms_and_signatures() {
    let mut images = Vec::new();
    for number in 1..=5 {
        let index = format!("ix{number}");
        let parent_indexes = ParentIndexes { any: Some(digest(&index)), active: Some(digest(&index)) };
        let signature = |ending: &str| format!("sha256-{}.{ending}", digest(&index).hex());
        for platform in ["amd64", "arm64"] {
            let name = format!("{index}-{platform}");
            images.push((name.clone(), LifecycleImage { parent_indexes, ..image(&name, &[], number) }));
        }
        for ending in ["sig", "att", "sbom"] {
            let name = format!("{index}.{ending}");
            images.push((name.clone(), image(&name, &[&signature(ending)], 0)));
        }
        let sbom = format!("{index}-referrer");
        images
            .push((sbom.clone(), LifecycleImage { subjects: vec![digest(&index)], ..image(&sbom, &[], 0) }));
        images.push((index.clone(), image(&index, &[&format!("v{number}")], number)));
    }
    let all = with_roles(&Vec::from_iter(images.iter().map(|(_, image)| image.clone())));
    let decisions = evaluate(&policy(&[rule(1, ANY, &more_than(3), EXPIRE)]), &all, ago(0), ago(0));
    let due: BTreeSet<Digest> = due(&all, &decisions).iter().map(|due| due.image.digest).collect();
    let expected = ["ix4", "ix5"].map(|index| {
        ["", ".sig", ".att", ".sbom", "-referrer"].map(|ending| digest(&format!("{index}{ending}")))
    });
    assert_eq!(due, BTreeSet::from_iter(expected.into_iter().flatten()));
}

#[test]
fn the_days_without_a_pull_begin_anew_at_a_restore() {
    let restored = |name, days| {
        let counting = Counting { pulls_known_since_ms: ago(days), ..Counting::default() };
        (name, LifecycleImage { counting, ..image(name, &[name], 30) })
    };
    let count = r#""countType": "sinceImagePulled", "countUnit": "days", "countNumber": 7"#;
    assert_eq!(
        acted_on(&[rule(1, ANY, count, EXPIRE)], &[restored("v1", 6), restored("v2", 8)]),
        set(&["v2 by 1"])
    );
}

#[test]
fn only_releases_displace_releases() {
    let with = |counting, image| LifecycleImage { counting, ..image };
    let recalled = Counting { is_recalled: true, ..Counting::default() };
    let cache = Counting { is_build_cache: true, ..Counting::default() };
    let merged = Counting { is_merged: true, ..Counting::default() };
    let chart = |name| LifecycleImage {
        artifact_type: Some("application/vnd.cncf.helm.config.v1+json".to_owned()),
        ..with(Counting { is_artifact: true, ..Counting::default() }, image(name, &[name], 0))
    };
    let named = [
        ("chart1", chart("chart1")),
        ("chart2", chart("chart2")),
        ("recalled", with(recalled, image("recalled", &["v4"], 1))),
        ("v3", image("v3", &["v3"], 2)),
        ("v3-amd64", with(merged, image("v3-amd64", &["v3-amd64"], 3))),
        ("v2", image("v2", &["v2"], 4)),
        ("v2-amd64", with(merged, image("v2-amd64", &[], 5))),
        ("cache", with(cache, image("cache", &["cache"], 6))),
        ("replaced cache", with(cache, image("replaced cache", &[], 7))),
        ("oldest cache", with(cache, image("oldest cache", &[], 8))),
        ("v1", image("v1", &["v1"], 9)),
    ];
    assert_eq!(
        acted_on(&[rule(1, ANY, &more_than(2), EXPIRE)], &named),
        set(&["v2-amd64 by 1", "oldest cache by 1", "v1 by 1"])
    );
}

#[test]
fn a_release_from_the_archive_displaces_no_newer_one() {
    let mut restored = image("v1", &["v1"], 9);
    (restored.state.activated_ms, restored.counting.first_pushed_ms) = (Some(ago(0)), Some(ago(9)));
    let named = [("v1", restored), ("v3", image("v3", &["v3"], 2)), ("v2", image("v2", &["v2"], 3))];
    assert_eq!(acted_on(&[rule(1, ANY, &more_than(1), EXPIRE)], &named), set(&["v2 by 1"]));
}

#[test]
fn the_days_of_a_promoted_build_begin_anew_except_in_a_strict_registry() {
    for (counts_repeated_pushes, expected) in [(true, set(&[])), (false, set(&["build by 1"]))] {
        let mut build = image("build", &["ci-1", "release-1"], 41);
        (build.state.pushed_again_ms, build.counting.counts_repeated_pushes) =
            (Some(ago(1)), counts_repeated_pushes);
        assert_eq!(acted_on(&[rule(1, ANY, &pushed(30), EXPIRE)], &[("build", build)]), expected);
    }
}

#[test]
fn imported_images_of_one_time_do_not_displace_each_other() {
    let mut named =
        [("v1", 9), ("v2", 5), ("v3", 5), ("v4", 5)].map(|(tag, days)| (tag, image(tag, &[tag], days)));
    named.iter_mut().for_each(|(_, image)| image.counting.is_imported = true);
    assert_eq!(acted_on(&[rule(1, ANY, &more_than(1), EXPIRE)], &named), set(&["v1 by 1"]));
}

#[test]
fn platforms_that_wait_for_their_index_neither_go_nor_displace_releases() {
    let mut replaced = image("replaced", &[], 0);
    replaced.state.untagged_ms = Some(ago(0));
    let mut named = [
        ("amd64", image("amd64", &[], 0)),
        ("arm64", image("arm64", &[], 0)),
        ("replaced", replaced),
        ("v1", image("v1", &["v1"], 1)),
        ("abandoned", image("abandoned", &[], 2)),
    ];
    named.iter_mut().for_each(|(_, image)| image.counting.is_arriving = image.may_be_arriving(ago(0)));
    assert_eq!(acted_on(&[rule(1, ANY, &more_than(2), EXPIRE)], &named), set(&["abandoned by 1"]));
    assert_eq!(acted_on(&[rule(1, ANY, &more_than(1), EXPIRE)], &named), set(&["v1 by 1", "abandoned by 1"]));
}

#[test]
fn an_image_with_a_subject_waits_for_it_and_a_signature_without_one_does_not() {
    let signature = format!("sha256-{}.sig", digest("app").hex());
    let images = [
        ("app", image("app", &["v1"], 1)),
        ("both", image("both", &[&signature, "v2"], 9)),
        ("orphan", image("orphan", &[&format!("sha256-{}.sig", digest("gone").hex())], 9)),
    ];
    assert_eq!(acted_on(&[rule(1, ANY, &more_than(1), EXPIRE)], &images), set(&["orphan by 1"]));
}

#[test]
fn an_earlier_rule_shields_a_manifest_with_several_subjects_or_a_tag_of_its_own() {
    let [of_a, of_b, of_gone] = ["a", "b", "gone"].map(|name| format!("sha256-{}.sbom", digest(name).hex()));
    let sboms = format!(r#"{ANY},"artifactTypeList":["text/spdx"]"#);
    let rules = [rule(1, &patterns(r#"["*"]"#), &pushed(7), ARCHIVE), rule(2, &sboms, &pushed(7), EXPIRE)];
    let cases: [(&[&str], &[&str]); 4] = [
        (&[&of_a], &["sbom by 2"]),
        (&[&of_a, &of_b], &[]),
        (&[&of_a, &of_gone], &[]),
        (&[&of_a, "v3"], &[]),
    ];
    for (tags, expected) in cases {
        let sbom = LifecycleImage { artifact_type: Some("text/spdx".to_owned()), ..image("sbom", tags, 9) };
        let images = [("a", image("a", &["v1"], 1)), ("b", image("b", &["v2"], 1)), ("sbom", sbom)];
        assert_eq!(acted_on(&rules, &images), set(expected), "{tags:?}");
    }
}

#[test]
fn signatures_follow_images_with_sha512_digests() {
    let [old, new] = ["old", "new"].map(|name| Digest::of(Algorithm::Sha512, name.as_bytes()));
    let signature = format!("sha512-{}.sig", &old.hex()[..64]);
    let images = with_roles(&[
        LifecycleImage { digest: old, ..image("old", &["v1"], 9) },
        LifecycleImage { digest: new, ..image("new", &["v2"], 1) },
        image("signature", &[&signature], 0),
    ]);
    let decisions = evaluate(&policy(&[rule(1, ANY, &more_than(1), EXPIRE)]), &images, ago(0), ago(0));
    let due: BTreeSet<Digest> = due(&images, &decisions).iter().map(|due| due.image.digest).collect();
    assert_eq!(due, BTreeSet::from([old, digest("signature")]));
}

#[test]
fn images_age_although_a_clock_was_ahead_when_they_were_pushed() {
    // The clock was a year ahead, and went back. The log time is still ahead.
    let log_ms = ago(0) + 365 * DAY_MS;
    let pushed_at = |name: &str, pushed_ms| LifecycleImage { pushed_ms, ..image(name, &[], 0) };
    let images = [
        pushed_at("before", ago(3)),
        pushed_at("long before", ago(20)),
        pushed_at("meanwhile", log_ms - 15 * DAY_MS),
        pushed_at("now", log_ms),
    ];
    let decisions = evaluate(&policy(&[rule(1, ANY, &pushed(14), EXPIRE)]), &images, ago(0), log_ms);
    let due: BTreeSet<Digest> = due(&images, &decisions).iter().map(|due| due.image.digest).collect();
    assert_eq!(due, BTreeSet::from(["long before", "meanwhile"].map(digest)));
}

#[test]
fn an_image_whose_only_tag_is_its_digest_is_judged() {
    let tag = format!("sha256-{}", digest("a").hex());
    let images = [("a", image("a", &[&tag], 9))];
    assert_eq!(acted_on(&[rule(1, ANY, &pushed(1), EXPIRE)], &images), set(&["a by 1"]));
}

#[test]
fn images_whose_tags_name_each_other_stay() {
    let signature_of = |name: &str| format!("sha256-{}.sig", digest(name).hex());
    let images = with_roles(&[image("a", &[&signature_of("b")], 9), image("b", &[&signature_of("a")], 9)]);
    let decisions = evaluate(&policy(&[rule(1, ANY, &pushed(1), EXPIRE)]), &images, ago(0), ago(0));
    assert!(due(&images, &decisions).is_empty());
}

#[test]
fn images_that_nobody_pulls_are_archived_and_go_in_the_end() {
    let with = |name, pushed_days, state| (name, LifecycleImage { state, ..image(name, &[], pushed_days) });
    let pulled = |days| ImageState { last_pull_ms: Some(ago(days)), ..ImageState::default() };
    let archived = |days| ImageState {
        class: StorageClass::Archived,
        archived_ms: Some(ago(days)),
        ..ImageState::default()
    };
    let images = [
        with("a", 400, pulled(10)),
        with("b", 400, pulled(120)),
        with("c", 100, ImageState::default()),
        with("d", 400, ImageState { activated_ms: Some(ago(20)), ..pulled(300) }),
        with("e", 400, archived(100)),
        with("f", 400, archived(30)),
    ];
    let since = |what, days| format!(r#""countType":"since{what}","countUnit":"days","countNumber":{days}"#);
    let in_archive = format!(r#"{ANY},"storageClass":"archive""#);
    let rules = [
        rule(1, ANY, &since("ImagePulled", 90), ARCHIVE),
        rule(2, &in_archive, &since("ImageTransitioned", 90), EXPIRE),
    ];
    assert_eq!(acted_on(&rules, &images), set(&["b by 1", "c by 1", "e by 2"]), "L8");

    let activated = ImageState { activated_ms: Some(ago(3)), ..ImageState::default() };
    let images = [
        ("a", LifecycleImage { state: activated, ..image("a", &["x1"], 300) }),
        ("b", image("b", &["x2"], 10)),
        ("c", image("c", &["x3"], 20)),
    ];
    assert_eq!(
        acted_on(&[rule(1, &patterns(r#"["x*"]"#), &more_than(2), EXPIRE)], &images),
        set(&["c by 1"]),
        "L9"
    );
}

#[test]
fn images_from_an_upstream_registry_age_from_their_last_pull() {
    let cached = |name, pulled| {
        let state =
            ImageState { last_pull_ms: Some(ago(pulled)), is_from_upstream: true, ..ImageState::default() };
        (name, LifecycleImage { state, ..image(name, &[], 30) })
    };
    let pushed_here = LifecycleImage {
        state: ImageState { is_from_upstream: false, ..cached("c", 0).1.state },
        ..image("c", &[], 30)
    };
    let images = [cached("a", 0), cached("b", 2), ("c", pushed_here)];
    assert_eq!(acted_on(&[rule(1, UNTAGGED, &pushed(1), EXPIRE)], &images), set(&["b by 1", "c by 1"]));
}

#[test]
fn children_are_archived_once_their_index_is() {
    let archived = ImageState { class: StorageClass::Archived, ..ImageState::default() };
    let index = digest("ix");
    let child = |active| LifecycleImage {
        parent_indexes: ParentIndexes { any: Some(index), active },
        ..image("c", &[], 100)
    };
    let rules = [rule(1, ANY, &pushed(7), ARCHIVE)];
    let before = [("ix", image("ix", &[], 100)), ("c", child(Some(index)))];
    assert_eq!(acted_on(&rules, &before), set(&["ix by 1"]));
    let after = [("ix", LifecycleImage { state: archived, ..image("ix", &[], 100) }), ("c", child(None))];
    assert_eq!(acted_on(&rules, &after), set(&["c by 1"]));
    assert!(acted_on(&[rule(1, ANY, &pushed(7), EXPIRE)], &after).is_empty(), "the index still contains it");
}

#[test]
fn rules_that_extend_ecr_select_and_retain_images() {
    let pulled = |name, days| {
        let state = ImageState { last_pull_ms: Some(ago(days)), ..ImageState::default() };
        (name, LifecycleImage { state, ..image(name, &[], 400) })
    };
    let not_pulled = r#""countType":"sinceImagePulled","countUnit":"days","countNumber":30"#;
    let images = [pulled("used", 3), pulled("unused", 31), ("new", image("new", &[], 3))];
    assert_eq!(acted_on(&[rule(1, ANY, not_pulled, EXPIRE)], &images), set(&["unused by 1"]));
    let retained = [rule(1, ANY, not_pulled, RETAIN), rule(2, ANY, &more_than(1), EXPIRE)];
    assert_eq!(acted_on(&retained, &images), set(&["unused by 2"]), "what is not retained is left to rule 2");

    let all = [rule(1, &format!(r#"{ANY},"excludeTagPatternList":["rel-*","edge*"]"#), &pushed(1), EXPIRE)];
    assert_eq!(acted_on(&all, &repository()), set(&["n2 by 1", "u1 by 1", "u2 by 1"]));
    let either = r#""tagStatus":"tagged","anyTagPatternList":["edge","nightly-*"]"#;
    let selected_images = acted_on(&[rule(1, either, &pushed(1), EXPIRE)], &repository());
    assert_eq!(selected_images, set(&["r3 by 1", "n2 by 1"]));
    let keep = r#"{"rulePriority":1,"selection":{"tagStatus":"tagged","tagPatternList":["rel-*"]},"action":{"type":"retain"}}"#;
    let rest = [keep.to_owned(), rule(2, ANY, &pushed(7), EXPIRE)];
    assert_eq!(acted_on(&rest, &repository()), set(&["n1 by 2", "n2 by 2", "u1 by 2"]));

    let of_type = |name, days| LifecycleImage {
        subjects: vec![digest("app")],
        artifact_type: Some("application/spdx+json".to_owned()),
        ..image(name, &[], days)
    };
    let images =
        [("app", image("app", &["v1"], 90)), ("old", of_type("old", 90)), ("new", of_type("new", 1))];
    let types = format!(r#"{ANY},"artifactTypeList":["application/spdx+json"]"#);
    assert_eq!(acted_on(&[rule(1, &types, &pushed(30), EXPIRE)], &images), set(&["old by 1"]));
}

#[test]
fn only_the_usage_options_spare_an_image_that_ecr_would_delete() {
    let state = ImageState { untagged_ms: Some(ago(1)), ..ImageState::default() };
    let images = [
        ("former", LifecycleImage { state, ..image("former", &[], 40) }),
        ("never", image("never", &[], 40)),
        ("released", LifecycleImage { last_use_ms: ago(1), ..image("released", &["pr-1", "v1"], 40) }),
        ("closed", image("closed", &["pr-2"], 40)),
    ];
    let (requests, since) = (patterns(r#"["pr-*"]"#), |what| pushed(7).replace("Pushed", what));
    for (rule, expected) in [
        (rule(1, UNTAGGED, &pushed(7), EXPIRE), &["former by 1", "never by 1"][..]),
        (rule(1, UNTAGGED, &since("Untagged"), EXPIRE), &["never by 1"]),
        (rule(1, &requests, &pushed(7), EXPIRE), &["released by 1", "closed by 1"]),
        (rule(1, &requests, &pushed(7), r#"{"type":"expire","otherTags":"keep"}"#), &["closed by 1"]),
        (rule(1, &requests, &since("Pulled"), ARCHIVE), &["released by 1", "closed by 1"]),
        (rule(1, &requests, &since("Pulled"), EXPIRE), &["closed by 1"]),
    ] {
        assert_eq!(acted_on(std::slice::from_ref(&rule), &images), set(expected), "{rule}");
    }
}

#[test]
fn the_use_of_a_cached_image_displaces_another_one_only_if_the_rule_says_so() {
    let state = ImageState { is_from_upstream: true, ..ImageState::default() };
    let cached = |name, pushed, used| {
        (name, LifecycleImage { state, last_use_ms: ago(used), ..image(name, &[], pushed) })
    };
    let mut images = [cached("used", 9, 1), cached("old", 8, 8), cached("new", 7, 7)];
    let by_use = [rule(1, ANY, &format!(r#"{},"countBy":"lastUse""#, more_than(1)), EXPIRE)];
    assert_eq!(acted_on(&[rule(1, ANY, &more_than(1), EXPIRE)], &images), set(&["old by 1"]));
    assert_eq!(acted_on(&by_use, &images), set(&["old by 1", "new by 1"]));
    images[2].1.state.is_from_upstream = false;
    assert_eq!(acted_on(&by_use, &images), set(&["old by 1"]));
}
