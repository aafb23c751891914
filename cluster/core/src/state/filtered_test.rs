//! Tests that a filtered state that is updated from changed keys equals one that is created anew.

use proptest::prelude::*;
use proto::digest::Algorithm;
use proto::identity::{NodeId, RegistryId};
use proto::settings::DocumentId;
use proto::upload::UploadId;

use super::*;
use crate::command::removal::{Removal, RemoveImage};
use crate::command::{Batch, Command, CommitBlob, ImageCommand, MountBlob, PutManifest};
use crate::key::RepositoryId;
use crate::record::RegistryDocument;
use crate::state::apply;
use crate::state::state_test::{new_cluster, receipt};
use crate::view::{MemoryView, StagedView, ViewMut};

const NAMES: [&str; 4] = ["team/app", "team/base", "other", "teams"];

fn id(name: &str) -> RepositoryId {
    let registry = RegistryId { account: "000000000001".parse().unwrap(), region: "home".parse().unwrap() };
    RepositoryId { registry, name: name.parse().unwrap() }
}

fn digest(number: u8) -> Digest {
    Digest::of(if number == 0 { Algorithm::Sha512 } else { Algorithm::Sha256 }, &[number])
}

fn generation() -> UploadId {
    UploadId::new(NodeId::new(1).unwrap(), 1)
}

fn command((what, name, blob): (u8, &str, u8)) -> Command {
    let (repository, digest) = (id(name), digest(blob));
    match what {
        0 | 1 => Command::from(ImageCommand::CommitBlob(CommitBlob {
            repository,
            digest,
            size: 1,
            generation: generation(),
            pieces_root: [0; 32],
            staging_deadline_ms: u64::MAX,
            known_rewind: 0,
            copies: vec![receipt()],
            required_copies: 0,
            required_zones: 0,
        })),
        2 => {
            let from = NAMES.iter().map(|name| name.parse().unwrap()).collect();
            Command::from(ImageCommand::MountBlob(MountBlob { repository, digest, from }))
        }
        3 => Command::UnlinkBlob { repository, digest },
        4 => Command::DropBlob { digest, generation: generation() },
        5 => Command::push(PutManifest {
            repository,
            digest,
            media_type: "m".to_owned(),
            content: vec![blob],
            blobs: vec![(digest, 1)],
            children: Vec::new(),
            subject: None,
            artifact_type: None,
            annotations: Default::default(),
            tags: vec!["v1".parse().unwrap()],
            condition: None,
            foreign_layers: Vec::new(),
            origin: None,
        }),
        6 => Command::from(RemoveImage::of_user(repository, Some(digest), Removal::Delete)),
        _ => Command::RenewLease { digest },
    }
}

fn created_anew(filtered: FilteredState<'_>, state: &MemoryView) -> MemoryView {
    let mut rebuilt = MemoryView::default();
    filtered
        .scan(state, &mut |key, value| {
            rebuilt.put(key.to_vec(), value.to_vec());
            ControlFlow::Continue(())
        })
        .unwrap();
    rebuilt
}

fn any_step() -> impl Strategy<Value = (u8, &'static str, u8)> {
    (0u8..8, prop::sample::select(NAMES.to_vec()), 0u8..3)
}

proptest! {
    #[test]
    fn an_updated_filtered_state_equals_a_new_one(
        steps in prop::collection::vec(prop::collection::vec(any_step(), 1..6), 1..12)
    ) {
        let repositories = ["team/*", "*/base"].map(|pattern| RepositoryPattern::of(id("a").registry, pattern).unwrap());
        let filtered = FilteredState { repositories: &repositories, withholds_admin_passwords: true };
        let mut state = new_cluster(&NAMES);
        let mut updated = created_anew(filtered, &state);
        for (index, step) in steps.into_iter().enumerate() {
            let time_ms = index as u64 * crate::state::blob::LEASE_MS;
            let mut staged = StagedView::new(state.clone());
            let commands = step.into_iter().map(command).collect();
            apply(&mut staged, index as u64 + 1, Batch { time_ms, commands }).unwrap();
            let changes = staged.into_changes();
            for (key, value) in &changes {
                match value.clone() {
                    Some(value) => state.put(key.clone(), value),
                    None => state.delete(key.clone()),
                }
            }
            filtered.changes(&state, changes.keys().map(Vec::as_slice), &mut |key, value| {
                match value {
                    Some(value) => updated.put(key.to_vec(), value.to_vec()),
                    None => updated.delete(key.to_vec()),
                }
                ControlFlow::Continue(())
            }).unwrap();
            prop_assert_eq!(&updated, &created_anew(filtered, &state));
        }
        for (key, _) in updated.iter() {
            let text = String::from_utf8_lossy(key);
            prop_assert!(!text.contains("other") && !text.contains("teams"), "{text}");
        }
        for number in 0..3 {
            let linked = updated.get(&key::blob(&digest(number))).unwrap().is_some();
            prop_assert_eq!(filtered.has_blob(&state, &digest(number)).unwrap(), linked);
        }
    }
}

#[test]
fn documents_that_only_jobs_read_stay_hidden() {
    let is_for_all = |kind| {
        let key = key::registry_document(&id("a").registry, kind, &DocumentId::singleton());
        key::scope(&key) == KeyScope::AllNodes
    };
    assert!(is_for_all(RegistryDocument::Policy));
    for hidden in [RegistryDocument::Backup, RegistryDocument::Credential, RegistryDocument::Webhook] {
        assert!(!is_for_all(hidden), "{hidden:?}");
    }
}

#[test]
fn every_kind_of_key_has_a_scope() {
    let all_kinds =
        [key::KINDS_FOR_ALL_NODES, key::KINDS_OF_REPOSITORY, b"bL", b"!#FJQVWYehjuv13456789"].concat();
    let kinds: BTreeSet<u8> = all_kinds.iter().copied().collect();
    assert_eq!(kinds.len(), all_kinds.len(), "a kind is in two lists");
    let table = include_str!("../key/mod.rs").lines().filter_map(|line| line.strip_prefix("//! "));
    let rows = table.filter(|line| line.as_bytes().get(1) == Some(&b' ') && line.len() > 12);
    let documented: BTreeSet<u8> = rows
        .map(|line| line.as_bytes()[0])
        .filter(|kind| kind.is_ascii_alphanumeric() || b"!#$%".contains(kind))
        .collect();
    assert_eq!(documented, kinds);
}
