use std::cell::Cell;
use std::collections::BTreeMap;
use std::convert::Infallible;

use cluster_core::command::image::{ImageCommand, PushRules, PutImage};
use cluster_core::command::node::{AddNode, Admission, NodeCommand, NodeInfo};
use cluster_core::command::removal::{Removal, RemoveImage};
use cluster_core::command::repository::{CreateRepository, RepositoryCommand};
use cluster_core::command::{Batch, Command, CommitBlob, PutManifest, Receipt, Response};
use cluster_core::format_level::SupportedLevels;
use cluster_core::record::{RepositorySettings, Source};
use cluster_core::view::{MemoryView, Visit};
use proptest::prelude::*;
use proto::digest::Algorithm;
use proto::identity::{NodeId, PeerKey, RegistryId};
use proto::upload::UploadId;

use super::*;

/// State with one node, which counts the rows that are read.
#[derive(Default)]
struct TestState {
    view: MemoryView,
    now_ms: u64,
    rows: Cell<usize>,
}

impl View for TestState {
    type Error = Infallible;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Infallible> {
        self.rows.update(|rows| rows + 1);
        self.view.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), Infallible> {
        self.view.scan(from, to, &mut |key, value| {
            self.rows.update(|rows| rows + 1);
            visit(key, value)
        })
    }
}

impl ReverseView for TestState {
    fn scan_reverse(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), Infallible> {
        self.view.scan_reverse(from, to, &mut |key, value| {
            self.rows.update(|rows| rows + 1);
            visit(key, value)
        })
    }
}

fn id(name: &str) -> RepositoryId {
    let registry = RegistryId { account: "000000000001".parse().unwrap(), region: "home".parse().unwrap() };
    RepositoryId { registry, name: name.parse().unwrap() }
}

fn digest(content: &str) -> Digest {
    Digest::of(Algorithm::Sha256, content.as_bytes())
}

fn node() -> NodeId {
    NodeId::new(1).unwrap()
}

fn manifest(repository: &str, content: &str, layers: &[&str]) -> PutManifest {
    PutManifest {
        repository: id(repository),
        digest: digest(content),
        media_type: "m".to_owned(),
        content: content.as_bytes().to_vec(),
        blobs: layers.iter().map(|layer| (digest(layer), 1)).collect(),
        children: Vec::new(),
        subject: None,
        artifact_type: None,
        annotations: BTreeMap::new(),
        tags: Vec::new(),
        condition: None,
        foreign_layers: Vec::new(),
        origin: None,
    }
}

impl TestState {
    /// Creates the repositories `a` and `b`.
    fn new() -> Self {
        let mut state = Self { now_ms: 1, ..Self::default() };
        let info = NodeInfo {
            addresses: Vec::new(),
            zone: "a".parse().unwrap(),
            capacity_bytes: 1,
            release: String::new(),
            levels: SupportedLevels::THIS_RELEASE,
        };
        let (public_key, region) = (PeerKey::new([1; 32]), "home".parse().unwrap());
        let add = AddNode {
            node: node(),
            public_key,
            region,
            info,
            incarnation: 1,
            admission: Admission::FirstNode,
        };
        state.apply(Command::Node(Box::new(NodeCommand::Add(add))));
        for name in ["a", "b"] {
            let (settings, documents) = (RepositorySettings::default(), BTreeMap::new());
            let create = CreateRepository { repository: id(name), settings, documents };
            state.apply(Command::Repository(Box::new(RepositoryCommand::Create(create))));
        }
        state
    }

    fn apply(&mut self, command: impl Into<Command>) -> Response {
        let batch = Batch { time_ms: self.now_ms, commands: vec![command.into()] };
        state::apply(&mut self.view, 1, batch).unwrap().remove(0)
    }

    fn upload(&mut self, repository: &RepositoryId, digest: Digest) {
        let response = self.apply(ImageCommand::CommitBlob(CommitBlob {
            repository: repository.clone(),
            digest,
            size: 1,
            generation: UploadId::new(node(), 1),
            pieces_root: [0; 32],
            staging_deadline_ms: u64::MAX,
            known_rewind: 0,
            copies: vec![Receipt { node: node(), incarnation: 1 }],
            required_copies: 1,
            required_zones: 1,
        }));
        assert!(matches!(response, Response::BlobLinked { .. }), "{response:?}");
    }

    fn push(&mut self, manifest: PutManifest) {
        manifest.blobs.iter().for_each(|(blob, _)| self.upload(&manifest.repository, *blob));
        let response = self.apply(ImageCommand::Put(PutImage {
            manifest,
            rules: PushRules::Oci,
            provenance: Some(Source::Push.into()),
        }));
        assert!(matches!(response, Response::ManifestStored { .. }), "{response:?}");
    }

    /// Pushes images with a layer of their own, a millisecond apart.
    fn push_many(&mut self, repository: &str, numbers: std::ops::Range<u32>) {
        for number in numbers {
            self.now_ms += 1;
            self.push(manifest(repository, &format!("image {number}"), &[&format!("layer {number}")]));
        }
    }

    fn find(&self, indexes: &mut BlobIndexes, repository: &str, blob: &str) -> Page<Digest> {
        let (repository, blob) = (id(repository), digest(blob));
        let mut found = indexes.candidates(self, &repository, &blob).unwrap();
        found.items.retain(|image| contains_blob(self, &repository, image, &blob).unwrap());
        found
    }
}

#[test]
fn the_reads_for_a_blob_do_not_grow_with_the_number_of_images() {
    let reads = [50, 500].map(|count| {
        let (mut state, mut indexes) = (TestState::new(), BlobIndexes::default());
        state.push_many("a", 0..count);
        state.find(&mut indexes, "a", "layer 1");
        state.push_many("a", count..count + 1);
        state.rows.take();
        // Neither blob was searched before.
        for number in [0, count] {
            let found = state.find(&mut indexes, "a", &format!("layer {number}"));
            assert_eq!((found.items, found.more), (vec![digest(&format!("image {number}"))], false));
        }
        state.rows.take()
    });
    assert!(reads[0] == reads[1] && reads[0] < 50, "{reads:?}");
}

#[test]
fn an_index_without_room_for_all_images_says_so() {
    let (mut state, mut indexes) =
        (TestState::new(), BlobIndexes { max_pairs: 20, ..BlobIndexes::default() });
    state.push_many("a", 0..30);
    let [newest, oldest] = ["layer 29", "layer 0"].map(|blob| state.find(&mut indexes, "a", blob));
    assert_eq!((newest.items, newest.more), (vec![digest("image 29")], true));
    assert_eq!((oldest.items, oldest.more), (Vec::new(), true));
    assert_eq!(search_all(&state, &id("a"), &digest("layer 0")).unwrap(), [digest("image 0")]);
}

#[test]
fn the_index_that_was_used_longest_ago_makes_room() {
    let (mut state, mut indexes) =
        (TestState::new(), BlobIndexes { max_pairs: 20, ..BlobIndexes::default() });
    state.push_many("a", 0..9);
    state.find(&mut indexes, "a", "layer 0");
    for numbers in [0..9, 9..18] {
        state.push_many("b", numbers);
        assert!(!state.find(&mut indexes, "b", "layer 0").more);
    }
    assert_eq!(indexes.repositories.iter().map(|(id, _)| id).collect::<Vec<_>>(), [&id("b")]);
    assert_eq!(state.find(&mut indexes, "a", "layer 0").items, [digest("image 0")]);
}

const LAYERS: [&str; 4] = ["w", "x", "y", "z"];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn the_index_finds_what_a_search_of_all_images_finds(
        steps in prop::collection::vec((0..8_u8, 0..3_u8, 0..LAYERS.len()), 0..40)
    ) {
        let (mut state, mut indexes) = (TestState::new(), BlobIndexes::default());
        for (step, number, layer) in steps {
            let layer = LAYERS[layer];
            let named = |kind: &str, layers: &[&str]| manifest("a", &format!("{kind} {number} {layer}"), layers);
            match step {
                0 => state.push(named("image", &[layer])),
                1 => state.push(PutManifest { foreign_layers: vec![digest(layer)], ..named("cached", &[]) }),
                2 => state.push(PutManifest { children: vec![digest(layer)], ..named("build cache", &[]) }),
                3 => state.upload(&id("a"), digest(layer)),
                4 => {
                    let digest = named("image", &[]).digest;
                    state.apply(ImageCommand::Remove(RemoveImage::of_user(id("a"), Some(digest), Removal::Delete)));
                }
                5 => state.now_ms += 1,
                // A new leader whose clock is behind.
                6 => state.now_ms = 1,
                _ => state.push(manifest("b", layer, &[layer])),
            }
            for layer in LAYERS {
                let found = state.find(&mut indexes, "a", layer);
                let all = search_all(&state, &id("a"), &digest(layer)).unwrap();
                prop_assert_eq!(BTreeSet::from_iter(found.items), BTreeSet::from_iter(all));
                prop_assert!(!found.more);
            }
        }
    }
}
