//! Attachments never change which images a policy acts on.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on must fail")]

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::command::removal::{Removal, RemoveImage};
use cluster_core::command::repository::CreateRepository;
use cluster_core::command::{Batch, Command, PutManifest, RepositoryCommand};
use cluster_core::key::RepositoryId;
use cluster_core::plan::lifecycle::{self, LifecycleImage};
use cluster_core::record::RepositorySettings;
use cluster_core::state;
use cluster_core::view::MemoryView;
use proptest::prelude::*;
use proptest::sample::select;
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
                selection["countType"] =
                    json!(if is_count { "imageCountMoreThan" } else { "sinceImagePushed" });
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

fn state_after(pushes: &[Push]) -> MemoryView {
    let (mut view, mut index) = (MemoryView::default(), 0);
    let mut apply = |day: usize, command: Command| {
        index += 1;
        state::apply(&mut view, index, Batch { time_ms: day as u64 * DAY_MS, commands: vec![command] })
            .unwrap();
    };
    let create = CreateRepository {
        repository: repository(),
        settings: RepositorySettings::default(),
        documents: BTreeMap::new(),
    };
    apply(0, crate::add_node());
    apply(0, Command::Repository(Box::new(RepositoryCommand::Create(create))));
    for (number, push) in pushes.iter().enumerate() {
        // A manifest can only name digests that existed before it, or that nobody has pushed.
        let may_name = |other: &usize| *other < number || *other >= pushes.len();
        let fallback =
            push.tagged_for.iter().map(|subject| format!("sha256-{}.{number}", digest(*subject).hex()));
        let tags: BTreeSet<String> = fallback.chain(push.has_own_tag.then(|| format!("v{number}"))).collect();
        let (bytes, parsed) =
            (content(number).into_bytes(), Manifest::parse(None, content(number).as_bytes()).unwrap());
        let manifest = PutManifest {
            tags: tags.iter().map(|tag| tag.parse().unwrap()).collect(),
            subject: push.subject.filter(may_name).map(digest),
            children: push.entries.iter().copied().filter(may_name).map(digest).collect(),
            artifact_type: push.is_sbom.then(|| "text/spdx".to_owned()),
            ..PutManifest::new(repository(), digest(number), bytes, parsed)
        };
        apply(number + 1, Command::push(manifest));
        if push.is_archived {
            apply(
                number + 1,
                RemoveImage::of_user(repository(), Some(digest(number)), Removal::Archive).into(),
            );
        }
    }
    view
}

fn due(policy: &LifecyclePolicy, images: &[LifecycleImage]) -> BTreeMap<Digest, Action> {
    let decisions = lifecycle::evaluate(policy, images, NOW_MS, NOW_MS);
    lifecycle::due(images, &decisions).into_iter().map(|due| (due.image.digest, due.action)).collect()
}

proptest! {
    #[test]
    fn attachments_and_leftovers_never_change_which_images_are_due(pushes in prop::collection::vec(any_push(), 1..10), policy in any_policy()) {
        let images = lifecycle::read_images(&state_after(&pushes), &repository()).unwrap();
        let mut plain = images.clone();
        plain.retain(|image| image.role == Role::Image && image.named_subjects == 0);
        let (with_all, alone) = (due(&policy, &images), due(&policy, &plain));
        for image in &plain {
            prop_assert_eq!(with_all.get(&image.digest), alone.get(&image.digest), "{:?}", image);
        }
    }
}
