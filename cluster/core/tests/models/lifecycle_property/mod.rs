//! Properties of lifecycle plans, for random repositories and policies.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on must fail")]

mod reference;

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::command::image::{ImageCommand, Provenance, PushRules, PutImage};
use cluster_core::command::removal::{KeepSettings, Removal, RemoveImage};
use cluster_core::command::repository::CreateRepository;
use cluster_core::command::{Batch, Command, PutManifest, RepositoryCommand};
use cluster_core::key::RepositoryId;
use cluster_core::plan::lifecycle::{self, Candidate, Contents, Kind, Outcome, Plan};
use cluster_core::record::{RepositorySettings, Source, StorageClass};
use cluster_core::state;
use cluster_core::state::image::KeepReason;
use cluster_core::view::MemoryView;
use proptest::prelude::*;
use proptest::sample::select;
use proto::copied::Copied;
use proto::digest::{Algorithm, Digest};
use proto::lifecycle::{Action, LifecyclePolicy};
use proto::manifest::Manifest;
use proto::policy::Extensions;
use proto::role::Role;
use serde_json::{Value, json};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
const NOW_MS: u64 = 30 * DAY_MS;
/// Manifests name each other by numbers below this. Some of them are never pushed.
const NUMBERS: usize = 12;

/// One push. They follow each other by a day.
#[derive(Clone, Debug)]
struct Push {
    has_own_tag: bool,
    /// Manifests whose fallback tags it gets, perhaps its own.
    tagged_for: Vec<usize>,
    subject: Option<usize>,
    entries: Vec<usize>,
    is_sbom: bool,
    is_archived: bool,
}

fn any_push() -> impl Strategy<Value = Push> {
    let few = |most| prop_oneof![3 => Just(Vec::new()), 2 => prop::collection::vec(0..NUMBERS, 1..=most)];
    let flags = (prop::bool::weighted(0.4), prop::bool::weighted(0.3), prop::bool::weighted(0.1));
    (flags, few(2), prop::option::weighted(0.4, 0..NUMBERS / 3), few(2)).prop_map(
        |((has_own_tag, is_sbom, is_archived), tagged_for, subject, entries)| Push {
            has_own_tag,
            tagged_for,
            subject,
            entries,
            is_sbom,
            is_archived,
        },
    )
}

fn any_policy() -> impl Strategy<Value = LifecyclePolicy> {
    let selections = vec![
        json!({"tagStatus": "any"}),
        json!({"tagStatus": "untagged"}),
        json!({"tagStatus": "tagged", "tagPatternList": ["*"]}),
        json!({"tagStatus": "tagged", "tagPrefixList": ["v"]}),
        json!({"tagStatus": "tagged", "tagPatternList": ["v1*", "*2"]}),
        json!({"tagStatus": "tagged", "anyTagPatternList": ["v1", "v3", "sha*"], "excludeTagPatternList": ["*.2"]}),
        json!({"tagStatus": "tagged", "tagPrefixList": ["sha256-"]}),
        json!({"tagStatus": "tagged", "tagPatternList": ["v*"], "artifactTypeList": ["text/spdx"]}),
        json!({"tagStatus": "tagged", "tagPatternList": ["sha256-*"], "artifactTypeList": ["text/spdx"]}),
        json!({"tagStatus": "any", "artifactTypeList": ["text/spdx"]}),
    ];
    let archive = json!({"type": "transition", "targetStorageClass": "archive"});
    let (expire, untag) = (json!({"type": "expire"}), json!({"type": "expire", "otherTags": "keep"}));
    let actions = vec![expire.clone(), expire, untag, archive, json!({"type": "retain"})];
    let rule = (select(selections), any::<bool>(), 1..5_u32, select(actions));
    prop::collection::vec(rule, 1..4).prop_filter_map("the rules conflict", |rules| {
        let rules =
            rules.into_iter().zip(1..).map(|((mut selection, is_count, number, action), priority)| {
                selection["countType"] = json!(if is_count {
                    "imageCountMoreThan"
                } else if number == 1 {
                    "sinceImagePulled"
                } else {
                    "sinceImagePushed"
                });
                selection["countNumber"] = json!(if is_count { number } else { 18 + 2 * number });
                if !is_count {
                    selection["countUnit"] = json!("days");
                }
                json!({"rulePriority": priority, "selection": selection, "action": action})
            });
        LifecyclePolicy::parse(
            &json!({"rules": rules.collect::<Vec<Value>>()}).to_string(),
            Extensions::Allowed,
        )
        .ok()
    })
}

fn repository() -> RepositoryId {
    "000000000000/local/app".parse().unwrap()
}

fn digest(number: usize) -> Digest {
    Digest::of(Algorithm::Sha256, content(number).as_bytes())
}

fn content(number: usize) -> String {
    json!({"schemaVersion": 2, "mediaType": proto::manifest::OCI_INDEX, "manifests": [], "annotations": {"n": number.to_string()}}).to_string()
}

fn apply(view: &mut MemoryView, time_ms: u64, command: Command) {
    state::apply(view, 1, Batch { time_ms, commands: vec![command] }).unwrap();
}

fn manifest(number: usize, tags: impl IntoIterator<Item = String>) -> PutManifest {
    let parsed = Manifest::parse(None, content(number).as_bytes()).unwrap();
    PutManifest {
        tags: tags.into_iter().map(|tag| tag.parse().unwrap()).collect(),
        ..PutManifest::new(repository(), digest(number), content(number).into_bytes(), parsed)
    }
}

fn state_after(pushes: &[Push]) -> MemoryView {
    let mut view = MemoryView::default();
    let create = CreateRepository {
        repository: repository(),
        settings: RepositorySettings::default(),
        documents: BTreeMap::new(),
    };
    apply(&mut view, 0, crate::add_node());
    apply(&mut view, 0, Command::Repository(Box::new(RepositoryCommand::Create(create))));
    for (number, push) in pushes.iter().enumerate() {
        // A manifest can only name digests that existed before it, or that nobody has pushed.
        let may_name = |other: &usize| *other < number || (pushes.len()..NUMBERS).contains(other);
        let fallback =
            push.tagged_for.iter().map(|subject| format!("sha256-{}.{number}", digest(*subject).hex()));
        let tags: BTreeSet<String> = fallback.chain(push.has_own_tag.then(|| format!("v{number}"))).collect();
        let manifest = PutManifest {
            subject: push.subject.filter(may_name).map(digest),
            children: push.entries.iter().copied().filter(may_name).map(digest).collect(),
            artifact_type: push.is_sbom.then(|| "text/spdx".to_owned()),
            ..manifest(number, tags)
        };
        let time_ms = (number as u64 + 1) * DAY_MS;
        apply(&mut view, time_ms, Command::push(manifest));
        if push.is_archived {
            apply(
                &mut view,
                time_ms,
                RemoveImage::of_user(repository(), Some(digest(number)), Removal::Archive).into(),
            );
        }
    }
    view
}

fn contents(view: &MemoryView) -> Contents {
    lifecycle::read(view, &repository(), NOW_MS, |_| Ok(false)).unwrap()
}

fn plan(view: &MemoryView, policy: &LifecyclePolicy) -> Plan {
    Plan::new(view, (&repository(), &KeepSettings::default()), contents(view), policy, NOW_MS).unwrap()
}

fn changes(plan: &Plan) -> BTreeMap<Digest, Action> {
    plan.changes().map(|(listed, _, action)| (listed.digest, action)).collect()
}

/// Executes the steps, the last first: their order must not matter.
fn executed(view: &MemoryView, plan: &Plan) -> MemoryView {
    let mut view = view.clone();
    plan.steps.iter().rev().for_each(|step| apply(&mut view, NOW_MS, step.command.clone().into()));
    view
}

fn any_candidate() -> impl Strategy<Value = Candidate> {
    let tags = prop::sample::subsequence(vec!["v1", "v12", "v2", "v3", "sha256-a.2"], 0..3);
    let kinds = select(vec![
        Kind::ContainerImage,
        Kind::ContainerImage,
        Kind::Leftover,
        Kind::Artifact("text/spdx".to_owned()),
    ]);
    // Few different days, so that dates are often equal.
    let days = (prop::option::weighted(0.9, (1..6_u64, 0..5_u64)), 0..12_u64, 0..14_u64);
    (tags, kinds, days, prop::bool::weighted(0.1)).prop_map(
        |(tags, kind, (pushes, changed, pulled), is_archived)| Candidate {
            digest: digest(0),
            tags: tags.iter().map(|tag| tag.parse().unwrap()).collect(),
            artifact_type: if let Kind::Artifact(name) = &kind { Some(name.clone()) } else { None },
            kind,
            class: if is_archived { StorageClass::Archived } else { StorageClass::Active },
            pushes: pushes.map(|(first, later)| Copied {
                first_push_ms: first * DAY_MS,
                last_push_ms: (first + later) * DAY_MS,
            }),
            changed_ms: changed * DAY_MS,
            pulled_ms: pulled * DAY_MS,
        },
    )
}

fn any_pushes() -> impl Strategy<Value = Vec<Push>> {
    prop::collection::vec(any_push(), 1..10)
}

fn keep_last(count: usize) -> LifecyclePolicy {
    let selection = json!({"tagStatus": "any", "countType": "imageCountMoreThan", "countNumber": count});
    let text = json!({"rules": [{"rulePriority": 1, "selection": selection, "action": {"type": "expire"}}]});
    LifecyclePolicy::parse(&text.to_string(), Extensions::Refused).unwrap()
}

const RELEASE: Push = Push {
    has_own_tag: true,
    tagged_for: Vec::new(),
    subject: None,
    entries: Vec::new(),
    is_sbom: false,
    is_archived: false,
};

proptest! {
    #[test]
    fn the_planner_agrees_with_the_six_rules(candidates in prop::collection::vec(any_candidate(), 0..14), policy in any_policy()) {
        prop_assert_eq!(lifecycle::evaluate(&policy, &candidates, NOW_MS), reference::decide(&policy, &candidates, NOW_MS));
    }

    #[test]
    fn the_newest_survive_whatever_happens_to_older_ones(count in 1..4_usize, later in prop::collection::vec((0..8_usize, 0..4_u8), 0..12)) {
        let mut view = state_after(&vec![RELEASE; 8]);
        for (step, (number, what)) in later.into_iter().enumerate() {
            let time_ms = (10 + step as u64) * DAY_MS;
            let put = |rules, manifest, copied| {
                let provenance = Some(Provenance { copied, ..Source::Push.into() });
                Command::from(ImageCommand::Put(PutImage { manifest, rules, provenance }))
            };
            let command = match what {
                0 => Command::push(manifest(number, [])),
                1 => Command::push(manifest(number, [format!("new{step}")])),
                2 => {
                    apply(&mut view, time_ms, RemoveImage::of_user(repository(), Some(digest(number)), Removal::Trash).into());
                    put(PushRules::Trash, manifest(number, [format!("v{number}")]), None)
                }
                // A late copy of a release from before all others.
                _ => put(PushRules::Oci, manifest(20 + number, [format!("old{number}")]), Some(Copied::pushed_again(1 + number as u64))),
            };
            apply(&mut view, time_ms, command);
        }
        let deleted = changes(&plan(&view, &keep_last(count)));
        prop_assert!((8 - count..8).all(|number| !deleted.contains_key(&digest(number))), "{deleted:?}");
        prop_assert!(contents(&view).candidates.len() - deleted.len() <= 2 * count);
    }

    #[test]
    fn pieces_and_other_kinds_change_no_decision_about_an_image(
        pushes in any_pushes(), pieces in prop::collection::vec((0..NUMBERS, 0..3_u8), 1..6), policy in any_policy()
    ) {
        let mut view = state_after(&pushes);
        let (before, candidates) = (changes(&plan(&view, &policy)), contents(&view).candidates);
        for (place, (subject, what)) in pieces.into_iter().enumerate() {
            let number = 20 + place;
            let piece = match what {
                0 => PutManifest { subject: Some(digest(subject)), ..manifest(number, []) },
                1 => manifest(number, [format!("sha256-{}.sig{number}", digest(subject).hex())]),
                _ => PutManifest { artifact_type: Some("a/chart".to_owned()), ..manifest(number, [format!("v{number}")]) },
            };
            apply(&mut view, 15 * DAY_MS, Command::push(piece));
        }
        // The platforms that the indexes name, but that were missing.
        let is_named = |number: &usize| pushes.iter().any(|push| push.has_own_tag && push.entries.contains(number));
        for number in (pushes.len()..NUMBERS).filter(is_named) {
            apply(&mut view, 15 * DAY_MS, Command::push(manifest(number, [])));
        }
        let (after, now) = (changes(&plan(&view, &policy)), contents(&view).candidates);
        let releases = |all: &[Candidate]| Vec::from_iter(all.iter().filter(|one| one.kind == Kind::ContainerImage).map(|one| one.digest));
        // An index without a tag is no image until one of its entries is here.
        prop_assume!(releases(&candidates) == releases(&now));
        for digest in releases(&candidates) {
            prop_assert_eq!(before.get(&digest), after.get(&digest));
        }
    }

    #[test]
    fn a_run_does_what_its_plan_says_and_leaves_each_image_whole_or_gone(pushes in any_pushes(), policy in any_policy()) {
        let view = state_after(&pushes);
        let plan = plan(&view, &policy);
        let (after, changed) = (executed(&view, &plan), changes(&plan));
        let class = |digest| state::image::image(&after, &repository(), digest).unwrap().map(|image| image.state.class);
        let untags = plan.manifests.iter().any(|(_, outcome)| matches!(outcome, Outcome::LosesTags { .. }));
        let has_both = BTreeSet::from_iter(changed.values().map(|action| *action == Action::Expire)).len() == 2;
        // After the last image has gone, the leftovers may belong to images in another repository, and stay.
        let is_elsewhere = |outcome: &Outcome| matches!(outcome, Outcome::Spared { reason: KeepReason::AttachedElsewhere, .. });
        let next = self::plan(&after, &policy).manifests;
        prop_assume!(!next.iter().any(|(listed, outcome)| changed.contains_key(&listed.digest) && is_elsewhere(outcome)));
        for (listed, outcome) in &plan.manifests {
            match changed.get(&listed.digest) {
                Some(Action::Expire) => prop_assert_eq!(class(&listed.digest), None, "{:?}", listed),
                Some(Action::Archive) => prop_assert_eq!(class(&listed.digest), Some(StorageClass::Archived)),
                None => prop_assert_eq!(class(&listed.digest), Some(listed.class), "{:?}", listed),
            }
            let (has_gone, is_piece) = (class(&listed.digest).is_none(), matches!(listed.role, Role::Part | Role::Attachment));
            let has_owner = listed.owners.iter().any(|owner| class(owner).is_some());
            prop_assert!(!has_gone || !has_owner, "{listed:?} was taken from an image that stays");
            let has_reason = has_owner || !listed.tags.is_empty() || matches!(outcome, Outcome::Spared { .. });
            prop_assert!(has_gone || !is_piece || has_reason || untags || has_both, "{listed:?} is left over");
        }
    }

    #[test]
    fn a_second_run_deletes_only_what_the_first_has_freed(pushes in any_pushes(), policy in any_policy()) {
        let view = state_after(&pushes);
        let after = executed(&view, &plan(&view, &policy));
        // An image that has lost tags, an index or a subject is selected by other rules, or counted with others.
        let facts = |one: &Candidate| (one.digest, one.tags.clone(), one.kind.clone());
        let before = BTreeSet::from_iter(contents(&view).candidates.iter().map(facts));
        prop_assume!(contents(&after).candidates.iter().all(|one| before.contains(&facts(one))));
        prop_assert_eq!(changes(&plan(&after, &policy)), BTreeMap::new());
    }
}

/// The example L7 of ECR's specification, and a platform that two indexes share.
#[test]
fn platforms_and_signatures_go_with_the_last_index_that_needs_them() {
    let piece = Push { has_own_tag: false, ..RELEASE };
    let index = |entries: &[usize]| Push { entries: entries.to_vec(), ..RELEASE };
    let signature = Push { subject: Some(3), ..piece.clone() };
    let view = state_after(&[
        piece.clone(),
        piece.clone(),
        piece,
        index(&[0, 1]),
        signature,
        index(&[1, 2]),
        RELEASE,
    ]);
    let deleted = |count| BTreeSet::from_iter(changes(&plan(&view, &keep_last(count))).into_keys());
    assert_eq!(deleted(2), BTreeSet::from([0, 3, 4].map(digest)));
    assert_eq!(deleted(1), BTreeSet::from([0, 1, 2, 3, 4, 5].map(digest)));
}

#[test]
fn a_pull_of_a_platform_keeps_its_image_for_a_week() {
    let pushes = [Push { has_own_tag: false, ..RELEASE }, Push { entries: vec![0], ..RELEASE }, RELEASE];
    for (days_ago, deleted) in [(6, 0), (8, 2)] {
        let (mut view, at_ms) = (state_after(&pushes), NOW_MS - days_ago * DAY_MS);
        let pull = cluster_core::command::image::Pull { repository: repository(), digest: digest(0), at_ms };
        apply(&mut view, at_ms, ImageCommand::RecordPulls(vec![pull]).into());
        assert_eq!(changes(&plan(&view, &keep_last(1))).len(), deleted);
    }
}
