//! Tests what each command about repositories and registries does and refuses, and which pushes an immutable tag stops.

use std::collections::BTreeMap;

use proto::digest::{Algorithm, Digest};
use proto::identity::{NodeId, PeerKey};
use proto::settings::{DocumentId, Encryption, Mutability, ResourceTagKey, ResourceTagValue, TagMutability};
use proto::upload::UploadId;

use super::*;
use crate::command::node::{AddNode, Admission, NodeCommand, NodeInfo};
use crate::command::removal::{Removal, RemoveImage};
use crate::command::repository::{
    CreateRepository, DocumentCondition, MAX_DOCUMENT_BYTES, PutRegistryDocument,
};
use crate::command::{
    Batch, Command, CommitBlob, Condition, ImageCommand, MountBlob, PutManifest, Receipt,
    RepositoryCommand as C, RepositoryRefusal as R,
};
use crate::format_level::SupportedLevels;
use crate::record::{Job, RegistryDocument, RepositorySettings};
use crate::state::state_test::check_counts;
use crate::state::{self, document, tag};
use crate::view::MemoryView;

fn registry() -> RegistryId {
    RegistryId { account: "000000000001".parse().unwrap(), region: "home".parse().unwrap() }
}

fn id(name: &str) -> RepositoryId {
    RepositoryId { registry: registry(), name: name.parse().unwrap() }
}

fn digest(content: &str) -> Digest {
    Digest::of(Algorithm::Sha256, content.as_bytes())
}

fn node() -> NodeId {
    NodeId::new(1).unwrap()
}

fn node_info(levels: SupportedLevels) -> NodeInfo {
    let zone = "a".parse().unwrap();
    NodeInfo { addresses: Vec::new(), zone, capacity_bytes: 1 << 40, release: "v".to_owned(), levels }
}

fn mutability(mode: TagMutability, exclusions: &[&str]) -> Mutability {
    Mutability::new(mode, exclusions.iter().map(|filter| filter.parse().unwrap()).collect()).unwrap()
}

fn tags(count: usize) -> BTreeMap<ResourceTagKey, ResourceTagValue> {
    (0..count).map(|tag| (format!("k{tag}").parse().unwrap(), "v".parse().unwrap())).collect()
}

fn create_command(name: &str) -> CreateRepository {
    CreateRepository {
        repository: id(name),
        settings: RepositorySettings::default(),
        documents: BTreeMap::new(),
    }
}

fn commit_of(repository: RepositoryId, content: &str) -> CommitBlob {
    CommitBlob {
        repository,
        digest: digest(content),
        size: content.len() as u64,
        generation: UploadId::new(node(), 1),
        pieces_root: [0; 32],
        staging_deadline_ms: 1_000_000,
        known_rewind: 0,
        copies: vec![Receipt { node: node(), incarnation: 1 }],
        required_copies: 1,
        required_zones: 1,
    }
}

fn set_policy(name: &str, text: &str) -> C {
    C::SetDocument { repository: id(name), kind: RepositoryDocument::Policy, text: text.to_owned() }
}

fn unset_policy(name: &str) -> C {
    C::DeleteDocument { repository: id(name), kind: RepositoryDocument::Policy }
}

/// Cluster of one node that numbers its log entries.
struct TestCluster {
    view: MemoryView,
    index: u64,
    now_ms: u64,
}

impl TestCluster {
    fn new() -> Self {
        let mut cluster = Self { view: MemoryView::default(), index: 0, now_ms: 1000 };
        let add = AddNode {
            node: node(),
            public_key: PeerKey::new([1; 32]),
            region: "home".parse().unwrap(),
            info: node_info(SupportedLevels::THIS_RELEASE),
            incarnation: 1,
            admission: Admission::FirstNode,
        };
        cluster.apply(Command::Node(Box::new(NodeCommand::Add(add))));
        cluster
    }

    /// Applies a command. Checks all counts, and that a refused command has changed nothing.
    fn apply(&mut self, command: Command) -> Response {
        let before = self.view.clone();
        self.index += 1;
        let batch = |commands| Batch { time_ms: self.now_ms, commands };
        let response =
            state::apply(&mut self.view, self.index, batch(vec![command.clone()])).unwrap().remove(0);
        check_counts(&self.view);
        check_documents(&self.view);
        if matches!(
            response,
            Response::RepositoryRefused(_)
                | Response::TagImmutable { .. }
                | Response::MissingBlobs(_)
                | Response::ConditionFailed { .. }
                | Response::NotSupportedYet { .. }
        ) {
            let mut expected = before;
            state::apply(&mut expected, self.index, batch(Vec::new())).unwrap();
            assert_eq!(self.view, expected, "{command:?} was refused but changed the state");
        }
        response
    }

    fn run(&mut self, command: C) -> Response {
        self.apply(Command::Repository(Box::new(command)))
    }

    fn refused(&mut self, command: C, refusal: RepositoryRefusal) {
        assert_eq!(self.run(command.clone()), refused(refusal), "{command:?}");
    }

    /// Runs a command twice on a repository that was created at time 1000. The second run must give the same response
    /// and change nothing.
    fn run_twice(&mut self, command: C) {
        let done = Response::RepositoryChanged { created_ms: 1000 };
        assert_eq!(self.run(command.clone()), done, "{command:?}");
        let after = self.view.clone();
        assert_eq!(self.run(command.clone()), done, "repeated: {command:?}");
        assert_eq!(self.view, after, "repeated: {command:?}");
    }

    fn record(&self, name: &str) -> RepositoryRecord {
        repository(&self.view, &id(name)).unwrap().unwrap()
    }

    fn commit(&mut self, name: &str, content: &str) {
        let commit = Command::from(ImageCommand::CommitBlob(commit_of(id(name), content)));
        assert!(matches!(self.apply(commit), Response::BlobLinked { .. }));
    }

    fn put(&mut self, put: PutManifest) -> Response {
        self.apply(Command::push(put))
    }

    fn push(&mut self, content: &str, tags: &[&str]) -> Response {
        self.put(manifest(content, tags))
    }

    fn target(&self, name: &str) -> Option<Digest> {
        tag::tag(&self.view, &id("a"), &name.parse().unwrap()).unwrap().map(|record| record.digest)
    }
}

fn manifest(content: &str, tags: &[&str]) -> PutManifest {
    PutManifest {
        repository: id("a"),
        digest: digest(content),
        media_type: "m".to_owned(),
        content: content.as_bytes().to_vec(),
        blobs: Vec::new(),
        children: Vec::new(),
        subject: None,
        artifact_type: None,
        annotations: BTreeMap::new(),
        tags: tags.iter().map(|tag| tag.parse().unwrap()).collect(),
        condition: None,
        foreign_layers: Vec::new(),
        origin: None,
    }
}

/// Checks that each repository has exactly the documents that its record names, in the same versions.
fn check_documents(view: &MemoryView) {
    let mut rows = view.iter().filter(|(key, _)| key[0] == b'd').count();
    for name in repositories(view, &registry(), None, usize::MAX).unwrap().items {
        let id = RepositoryId { registry: registry(), name };
        let mut record = repository(view, &id).unwrap().unwrap();
        for kind in RepositoryDocument::ALL {
            let index = document(view, &id, kind).unwrap().map(|stored| stored.changed_index);
            assert_eq!(*record.document_index_mut(kind), index, "{id} {kind:?}");
            rows -= usize::from(index.is_some());
        }
    }
    assert_eq!(rows, 0, "a document belongs to no repository");
}

fn stored(created: bool, index: u64) -> Response {
    Response::ManifestStored { created, index }
}

#[test]
fn a_repository_is_made_once_with_all_that_is_set_of_it() {
    let mut cluster = TestCluster::new();
    let settings = RepositorySettings {
        mutability: mutability(TagMutability::Immutable, &["dev-*"]),
        scans_on_push: true,
        encryption: Encryption::Kms(Some("k".parse().unwrap())),
        tags: tags(50),
    };
    let documents = BTreeMap::from([(RepositoryDocument::LifecyclePolicy, "{}".to_owned())]);
    let create = CreateRepository { settings: settings.clone(), documents, ..create_command("a") };
    assert_eq!(cluster.run(C::Create(create.clone())), Response::RepositoryChanged { created_ms: 1000 });
    let index = Some(cluster.index);
    let expected = RepositoryRecord { settings, lifecycle_index: index, ..RepositoryRecord::new(1000) };
    assert_eq!(cluster.record("a"), expected);
    let text = document(&cluster.view, &id("a"), RepositoryDocument::LifecyclePolicy).unwrap().unwrap();
    assert_eq!((text.text.as_str(), text.created_ms, text.changed_ms), ("{}", 1000, 1000));
    cluster.refused(C::Create(create.clone()), R::Exists);
    let too_many = RepositorySettings { tags: tags(51), ..RepositorySettings::default() };
    cluster
        .refused(C::Create(CreateRepository { settings: too_many, ..create_command("b") }), R::TooManyTags);
    let documents = BTreeMap::from([(RepositoryDocument::Policy, " ".repeat(MAX_DOCUMENT_BYTES + 1))]);
    cluster.refused(C::Create(CreateRepository { documents, ..create_command("b") }), R::DocumentTooLong);
}

#[test]
fn a_registry_has_no_more_repositories_than_its_quota() {
    let mut cluster = TestCluster::new();
    let quota = |limit| put_document(RegistryDocument::Quota, "repositories", limit, DocumentCondition::Any);
    cluster.run(quota("0"));
    cluster.refused(C::Create(create_command("a")), R::LimitReached);
    cluster.run(quota("2"));
    for name in ["a", "b"] {
        assert_eq!(
            cluster.run(C::Create(create_command(name))),
            Response::RepositoryChanged { created_ms: 1000 }
        );
    }
    cluster.refused(C::Create(create_command("c")), R::LimitReached);
    let mut elsewhere = create_command("c");
    elsewhere.repository.registry.region = "other".parse().unwrap();
    assert_eq!(cluster.run(C::Create(elsewhere)), Response::RepositoryChanged { created_ms: 1000 });
}

#[test]
fn repositories_that_went_do_not_count_for_the_quota() {
    let mut cluster = TestCluster::new();
    cluster.run(put_document(RegistryDocument::Quota, "repositories", "1", DocumentCondition::Any));
    for _ in 0..3 {
        assert!(matches!(cluster.run(C::Create(create_command("a"))), Response::RepositoryChanged { .. }));
        cluster.refused(C::Create(create_command("b")), R::LimitReached);
        cluster.run(C::Delete { repository: id("a"), limit: 9 });
    }
}

#[test]
fn a_push_does_not_create_a_repository() {
    let mut cluster = TestCluster::new();
    cluster.run(C::Create(create_command("old")));
    cluster.commit("old", "x");
    let commit = Command::from(ImageCommand::CommitBlob(commit_of(id("a"), "x")));
    let refused = Response::RepositoryRefused(R::NotFound);
    assert_eq!(cluster.apply(commit.clone()), refused);
    let mount = |from| {
        let from = vec![id(from).name];
        Command::from(ImageCommand::MountBlob(MountBlob { repository: id("a"), digest: digest("x"), from }))
    };
    assert_eq!(cluster.apply(mount("none")), Response::NotMounted);
    assert_eq!(cluster.apply(mount("old")), refused);
    assert_eq!(cluster.push("1", &[]), refused);
    cluster.run(C::Create(create_command("a")));
    assert!(matches!(cluster.apply(commit), Response::BlobLinked { .. }));
}

#[test]
fn what_is_set_is_set_and_what_does_not_exist_is_refused() {
    let mut cluster = TestCluster::new();
    let each = || {
        let repository = id("a");
        let immutable = mutability(TagMutability::Immutable, &[]);
        [
            C::SetMutability { repository: repository.clone(), mutability: immutable },
            C::SetScanOnPush { repository: repository.clone(), scans_on_push: true },
            C::Tag { repository: repository.clone(), tags: tags(2) },
            C::Untag { repository, keys: ["k1".parse().unwrap(), "absent".parse().unwrap()].into() },
            set_policy("a", "{}"),
        ]
    };
    let others = [
        unset_policy("a"),
        C::Delete { repository: id("a"), limit: 9 },
        C::Clear { repository: id("a"), limit: 9 },
    ];
    for command in each().into_iter().chain(others) {
        cluster.refused(command, R::NotFound);
    }
    cluster.run(C::Create(create_command("a")));
    for command in each() {
        cluster.run_twice(command);
    }
    let record = cluster.record("a");
    assert_eq!(record.settings.mutability, mutability(TagMutability::Immutable, &[]));
    assert!(record.settings.scans_on_push && record.policy_index.is_some());
    assert_eq!(record.settings.tags, tags(1));
    assert_eq!(record.settings.tags.get("k0").map(ResourceTagValue::as_str), Some("v"));
}

#[test]
fn resource_tags_are_added_all_or_none() {
    let mut cluster = TestCluster::new();
    cluster.run(C::Create(create_command("a")));
    let tag = |tags| C::Tag { repository: id("a"), tags };
    cluster.run_twice(tag(tags(50)));
    let one_more = |key: &str| BTreeMap::from([(key.parse().unwrap(), "new".parse().unwrap())]);
    cluster.refused(tag(one_more("other").into_iter().chain(one_more("k0")).collect()), R::TooManyTags);
    cluster.run_twice(tag(one_more("k0")));
    assert_eq!(cluster.record("a").settings.tags.get("k0").map(ResourceTagValue::as_str), Some("new"));
}

#[test]
fn every_change_of_a_document_is_another_version() {
    let mut cluster = TestCluster::new();
    cluster.run(C::Create(create_command("a")));
    cluster.refused(unset_policy("a"), R::DocumentNotFound);
    cluster.refused(set_policy("a", &" ".repeat(MAX_DOCUMENT_BYTES + 1)), R::DocumentTooLong);
    let mut versions = vec![cluster.record("a").policy_index];
    for text in ["1", "2", "1"] {
        cluster.now_ms += 10;
        assert!(matches!(cluster.run(set_policy("a", text)), Response::RepositoryChanged { .. }));
        versions.push(cluster.record("a").policy_index);
    }
    let stored = document(&cluster.view, &id("a"), RepositoryDocument::Policy).unwrap().unwrap();
    assert_eq!((stored.text.as_str(), stored.created_ms, stored.changed_ms), ("1", 1010, 1030));
    assert_eq!(document(&cluster.view, &id("a"), RepositoryDocument::LifecyclePolicy).unwrap(), None);
    assert!(versions.windows(2).all(|pair| pair[0] < pair[1]), "{versions:?}");
    assert!(matches!(cluster.run(unset_policy("a")), Response::RepositoryChanged { .. }));
    assert_eq!(cluster.record("a"), RepositoryRecord::new(1000));
    cluster.refused(unset_policy("a"), R::DocumentNotFound);
}

/// The first release writes the same bytes.
#[test]
fn a_repository_is_of_version_1_until_something_is_set() {
    let mut cluster = TestCluster::new();
    cluster.run(C::Create(create_command("a")));
    let stored = cluster.view.get(&key::repository(&id("a"))).unwrap().unwrap();
    assert_eq!(stored, [1, 8, 0xe8, 7]);
    cluster.run_twice(C::SetScanOnPush { repository: id("a"), scans_on_push: true });
    assert_eq!(cluster.view.get(&key::repository(&id("a"))).unwrap().unwrap()[0], 2);
}

#[test]
fn an_immutable_tag_does_not_move_and_stops_the_whole_put() {
    let mut cluster = TestCluster::new();
    let immutable = mutability(TagMutability::Immutable, &["latest", "dev-*"]);
    let settings = RepositorySettings { mutability: immutable, ..RepositorySettings::default() };
    cluster.run(C::Create(CreateRepository { settings, ..create_command("a") }));
    assert_eq!(cluster.push("1", &["v1", "latest", "dev-7"]), stored(true, cluster.index));
    let refusal = Response::TagImmutable { tag: "v1".parse().unwrap() };
    assert_eq!(cluster.push("2", &["latest", "v2", "v1"]), refusal);
    assert_eq!((cluster.target("v2"), cluster.target("latest")), (None, Some(digest("1"))));
    assert_eq!(
        cluster.push("1", &["v1", "v3"]),
        stored(false, cluster.index),
        "an unchanged tag and a new one"
    );
    assert_eq!(cluster.push("2", &["latest", "dev-7", "v2"]), stored(true, cluster.index));
    assert_eq!(cluster.target("latest"), Some(digest("2")));
    assert_eq!(cluster.push("2", &["v1"]), refusal, "also if the manifest exists already");
    // Other errors of the push have precedence.
    let missing = PutManifest { blobs: vec![(digest("x"), 1)], ..manifest("3", &["v1"]) };
    assert!(matches!(cluster.put(missing), Response::MissingBlobs(_)));
    let condition = Some(Condition::IfNoneMatchAny);
    let unmet = PutManifest { condition, ..manifest("3", &["v1"]) };
    assert!(matches!(cluster.put(unmet), Response::ConditionFailed { .. }));
    // The tag can be deleted, and created again for another manifest.
    cluster.apply(Command::from(RemoveImage::of_user(
        id("a"),
        None,
        Removal::Tags(vec!["v1".parse().unwrap()]),
    )));
    assert_eq!(cluster.push("2", &["v1"]), stored(false, cluster.index));
    assert_eq!(cluster.target("v1"), Some(digest("2")));
    let mutable = mutability(TagMutability::Mutable, &[]);
    cluster.run_twice(C::SetMutability { repository: id("a"), mutability: mutable });
    assert_eq!(cluster.push("1", &["v1"]), stored(false, cluster.index));
}

#[test]
fn a_repository_is_cleared_in_parts_and_only_then_deleted() {
    let mut cluster = TestCluster::new();
    for name in ["a", "b"] {
        cluster.run(C::Create(create_command(name)));
    }
    cluster.commit("a", "x");
    cluster.commit("a", "y");
    cluster.commit("b", "x");
    cluster.run_twice(set_policy("a", "{}"));
    for content in ["1", "2", "3"] {
        let subject = Some(digest("1"));
        cluster.put(PutManifest { blobs: vec![(digest("x"), 1)], subject, ..manifest(content, &[content]) });
    }
    let clear = |limit| C::Clear { repository: id("a"), limit };
    let delete = |limit| C::Delete { repository: id("a"), limit };
    let cleared = |is_done| Response::RepositoryCleared { is_done };
    cluster.refused(delete(9), R::NotEmpty);
    assert!(!is_empty(&cluster.view, &id("a")).unwrap());
    assert_eq!(cluster.run(clear(2)), cleared(false));
    let remaining = cluster.view.iter().filter(|(key, _)| matches!(key[0], b'm' | b't' | b'f')).count();
    assert_eq!(remaining, 3, "a manifest, its tag and its referrer row");
    cluster.push("4", &["4"]);
    assert_eq!(cluster.run(clear(0)), cleared(false), "at least one manifest is deleted");
    assert_eq!(cluster.run(clear(1)), cleared(true));
    assert!(is_empty(&cluster.view, &id("a")).unwrap());
    assert_eq!(cluster.run(clear(1)), cleared(true), "nothing is left to clear");
    assert_eq!(cluster.run(delete(1)), cleared(false));
    assert!(
        cluster.record("a").policy_index.is_some(),
        "the repository keeps its settings until it is deleted"
    );
    // Manifests that are pushed in between are kept.
    cluster.push("5", &["5"]);
    cluster.refused(delete(9), R::NotEmpty);
    assert_eq!(cluster.run(clear(9)), cleared(true));
    assert_eq!(cluster.run(delete(1)), cleared(true));
    assert_eq!(cluster.run(C::DropDeleted { repository: id("a"), created_ms: 1000 }), cleared(true));
    let name = b"home\0a";
    let remaining = cluster.view.iter().filter(|(key, _)| key.windows(name.len()).any(|part| part == name));
    assert_eq!(remaining.count(), 0);
    let links = |content| state::blob::blob(&cluster.view, &digest(content)).unwrap().unwrap().links;
    assert_eq!((links("x"), links("y")), (1, 0), "another repository links x, and y has a lease");
    cluster.refused(delete(9), R::NotFound);
    cluster.run(C::Create(create_command("a")));
    assert_eq!(cluster.record("a"), RepositoryRecord::new(1000));
}

#[test]
fn images_with_many_tags_are_deleted_in_smaller_steps() {
    let mut cluster = TestCluster::new();
    cluster.run(C::Create(create_command("a")));
    let limit = |cluster: &TestCluster, max_images, max_tags| {
        state::removal::clear_limit(&cluster.view, &id("a"), max_images, max_tags).unwrap()
    };
    assert_eq!(limit(&cluster, 9, 9), 1, "there are no images");
    for tags in [["a", "b"], ["c", "d"], ["e", "f"]] {
        cluster.push(tags[0], &tags);
    }
    assert_eq!([1, 2, 3, 4, 5, 6].map(|max_tags| limit(&cluster, 9, max_tags)), [1, 1, 1, 2, 2, 3]);
    assert_eq!(limit(&cluster, 2, 9), 2);
}

fn put_document(kind: RegistryDocument, id: &str, text: &str, condition: DocumentCondition) -> C {
    let (registry, id, text) = (registry(), id.parse().unwrap(), text.to_owned());
    C::PutRegistryDocument(PutRegistryDocument { registry, kind, id, text, condition, jobs: Vec::new() })
}

#[test]
fn documents_of_a_registry_are_made_replaced_and_deleted() {
    use DocumentCondition::{Any, Create, Replace};
    let mut cluster = TestCluster::new();
    let stored = |created_ms, changed_ms| Response::DocumentStored { created_ms, changed_ms };
    let too_long = " ".repeat(MAX_DOCUMENT_BYTES + 1);
    for kind in RegistryDocument::ALL {
        let put = |text, condition| put_document(kind, "a/", text, condition);
        let remove = || C::DeleteRegistryDocument { registry: registry(), kind, id: "a/".parse().unwrap() };
        cluster.now_ms += 1000;
        let now = cluster.now_ms;
        cluster.refused(remove(), R::DocumentNotFound);
        cluster.refused(put("1", Replace(0)), R::DocumentNotFound);
        cluster.refused(put(&too_long, Any), R::DocumentTooLong);
        assert_eq!(cluster.run(put("1", Create)), stored(now, now));
        let read = cluster.index;
        cluster.refused(put("2", Create), R::DocumentExists);
        cluster.refused(put("2", Replace(read - 1)), R::DocumentChanged);
        cluster.now_ms += 1;
        assert_eq!(cluster.run(put("1", Any)), stored(now, now), "nothing has changed");
        assert_eq!(cluster.run(put("2", Replace(read))), stored(now, now + 1));
        let id = "a/".parse().unwrap();
        let record = document::document(&cluster.view, &registry(), kind, &id).unwrap().unwrap();
        assert_eq!((record.text.as_str(), record.changed_index), ("2", cluster.index));
        assert_eq!(cluster.run(remove()), Response::Deleted);
        assert_eq!(document::document(&cluster.view, &registry(), kind, &id).unwrap(), None);
        assert_eq!(cluster.run(put("3", Any)), stored(now + 1, now + 1));
    }
    let numbers = RegistryDocument::ALL.map(RegistryDocument::number);
    assert!(numbers.windows(2).all(|pair| pair[0] < pair[1]), "no two kinds share a range");
}

#[test]
fn an_empty_text_deletes_the_policy_of_a_registry_only_if_it_is_unchanged() {
    use DocumentCondition::{Create, Replace};
    let mut cluster = TestCluster::new();
    let kind = RegistryDocument::Policy;
    let put = |text, condition| put_document(kind, "a/", text, condition);
    cluster.run(put("1", Create));
    let first = cluster.index;
    cluster.run(put("2", Replace(first)));
    let second = cluster.index;
    cluster.refused(put("", Replace(first)), R::DocumentChanged);
    assert_eq!(cluster.run(put("", Replace(second))), Response::Deleted);
    assert_eq!(document::document(&cluster.view, &registry(), kind, &"a/".parse().unwrap()).unwrap(), None);
    let deletion = Command::Repository(Box::new(put("", Replace(second))));
    assert_eq!(deletion.required_level(), crate::format_level::CONDITIONAL_POLICY_DELETION);
}

#[test]
fn access_policies_and_the_end_of_two_regions_need_no_free_space() {
    let two_regions = |survives| C::SetSurvivesRegionLoss { repository: id("app"), survives };
    assert!(two_regions(true).can_grow_state());
    assert!(!two_regions(false).can_grow_state());
    assert!(!set_policy("app", "{}").can_grow_state());
    let put = |kind| put_document(kind, "a/", "{}", DocumentCondition::Any);
    assert!(!put(RegistryDocument::Policy).can_grow_state());
    assert!(put(RegistryDocument::Quota).can_grow_state());
}

#[test]
fn the_backup_job_exists_as_long_as_the_schedule() {
    let mut cluster = TestCluster::new();
    let (kind, id) = (RegistryDocument::Backup, DocumentId::singleton);
    let put = |text: &str| {
        let (text, condition, jobs) = (text.to_owned(), DocumentCondition::Any, vec![Job::Backup]);
        C::PutRegistryDocument(PutRegistryDocument {
            registry: registry(),
            kind,
            id: id(),
            text,
            condition,
            jobs,
        })
    };
    let job = |cluster: &TestCluster| state::job::job(&cluster.view, &Job::Backup).unwrap();
    assert_eq!(job(&cluster), None);
    cluster.run(put("1"));
    assert_eq!(job(&cluster).unwrap().due_ms, Some(cluster.now_ms));
    cluster.run(put("2"));
    assert!(job(&cluster).is_some());
    let delete = C::DeleteRegistryDocument { registry: registry(), kind, id: id() };
    assert_eq!(cluster.run(delete), Response::Deleted);
    assert_eq!(job(&cluster), None);
}

#[test]
fn documents_of_a_kind_are_counted_and_listed_apart_from_the_others() {
    use DocumentCondition::Any;
    let mut cluster = TestCluster::new();
    let kind = RegistryDocument::CreationTemplate;
    cluster.run(put_document(RegistryDocument::Quota, "creation-templates", "2", Any));
    for id in ["b", "ROOT"] {
        assert!(matches!(cluster.run(put_document(kind, id, id, Any)), Response::DocumentStored { .. }));
    }
    cluster.refused(put_document(kind, "c", "c", Any), R::LimitReached);
    let replaced = cluster.run(put_document(kind, "b", "b2", Any));
    assert!(matches!(replaced, Response::DocumentStored { .. }), "an existing document can be replaced");
    let other = RegistryDocument::PullThroughCacheRule;
    assert!(matches!(cluster.run(put_document(other, "", "x", Any)), Response::DocumentStored { .. }));
    let list = |kind, after: Option<&str>, limit| {
        let after: Option<DocumentId> = after.map(|id| id.parse().unwrap());
        let page = document::documents(&cluster.view, &registry(), kind, after.as_ref(), limit).unwrap();
        let texts: Vec<String> =
            page.items.into_iter().map(|(id, record)| format!("{id}={}", record.text)).collect();
        (texts.join(" "), page.more)
    };
    assert_eq!(list(kind, None, 1), ("ROOT=ROOT".to_owned(), true));
    assert_eq!(list(kind, Some("ROOT"), 9), ("b=b2".to_owned(), false));
    assert_eq!(list(kind, Some("b"), 9), (String::new(), false));
    assert_eq!(list(other, None, 9), ("=x".to_owned(), false));
}
