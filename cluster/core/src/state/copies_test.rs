//! Tests how copies are confirmed, lost and released. After each command, the two indexes must match the records,
//! except where the layout marks them as outdated.

use proto::digest::Algorithm;
use proto::identity::{PeerKey, RegistryId};
use proto::upload::UploadId;

use super::*;
use crate::command::node::{
    AddNode, Admission, CreateJoinToken, DiskState, NodeCommand, NodeInfo, UpdateNode,
};
use crate::command::{Batch, Command, ImageCommand, InitCluster, RepositoryCommand};
use crate::format_level::SupportedLevels;
use crate::key::RepositoryId;
use crate::record::{NodeKind, NodeState};
use crate::state::state_test::create_repository;
use crate::state::{apply, node};
use crate::view::MemoryView;

#[path = "copies_node_test.rs"]
mod nodes;
#[path = "copies_property_test.rs"]
mod properties;
#[path = "copies_bucket_test.rs"]
mod with_bucket;

fn id(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn digest_of(content: &str) -> Digest {
    Digest::of(Algorithm::Sha256, content.as_bytes())
}

fn generation(number: u128) -> UploadId {
    UploadId::new(id(1), number)
}

fn node_info(zone: &str) -> NodeInfo {
    NodeInfo {
        addresses: vec!["node.example:5001".parse().unwrap()],
        zone: zone.parse().unwrap(),
        capacity_bytes: 0,
        release: "0.2".to_owned(),
        levels: SupportedLevels::THIS_RELEASE,
    }
}

const SECRET_HASH: [u8; 32] = [7; 32];

fn add(number: u64, zone: &str, admission: Admission) -> NodeCommand {
    NodeCommand::Add(AddNode {
        node: id(number),
        public_key: PeerKey::new([u8::try_from(number).unwrap(); 32]),
        region: "home".parse().unwrap(),
        info: node_info(zone),
        incarnation: 10,
        admission,
    })
}

fn by_token(token: u8) -> Admission {
    Admission::Token { token: [token; 16], secret_hash: SECRET_HASH }
}

fn new_token(token: u8, kind: NodeKind) -> NodeCommand {
    let (token, secret_hash) = ([token; 16], SECRET_HASH);
    NodeCommand::CreateToken(CreateJoinToken {
        token,
        secret_hash,
        expires_ms: 2000,
        kind,
        repositories: Vec::new(),
        withholds_admin_passwords: false,
        tls_names: Default::default(),
    })
}

fn update(number: u64, incarnation: u64, disk: DiskState) -> NodeCommand {
    NodeCommand::Update(UpdateNode { node: id(number), info: node_info("a"), incarnation, disk })
}

fn of_node(command: NodeCommand) -> Command {
    Command::Node(Box::new(command))
}

fn receipt(number: u64) -> Receipt {
    Receipt { node: id(number), incarnation: 10 }
}

fn commit(content: &str, number: u128, nodes: &[u64]) -> CommitBlob {
    let registry = RegistryId { account: "000000000001".parse().unwrap(), region: "home".parse().unwrap() };
    CommitBlob {
        repository: RepositoryId { registry, name: "a".parse().unwrap() },
        digest: digest_of(content),
        size: content.len() as u64,
        generation: generation(number),
        pieces_root: [0; 32],
        staging_deadline_ms: u64::MAX,
        known_rewind: 0,
        copies: nodes.iter().map(|node| receipt(*node)).collect(),
        required_copies: 2,
        required_zones: 2,
    }
}

fn confirmed(content: &str, added: &[u64], lost: &[u64], released: &[u64]) -> Command {
    let ids = |nodes: &[u64]| nodes.iter().map(|node| id(*node)).collect();
    Command::ConfirmCopies(ConfirmCopies {
        digest: digest_of(content),
        generation: generation(1),
        added: added.iter().map(|node| receipt(*node)).collect(),
        lost: ids(lost),
        released: ids(released),
    })
}

fn run_at(view: &mut MemoryView, time_ms: u64, command: Command) -> Response {
    let response = apply(view, 1, Batch { time_ms, commands: vec![command] }).unwrap().remove(0);
    check(view);
    response
}

fn run(view: &mut MemoryView, command: Command) -> Response {
    run_at(view, 1000, command)
}

fn run_node(view: &mut MemoryView, command: NodeCommand) -> Response {
    run(view, of_node(command))
}

fn copies_are(nodes: &[u64]) -> Response {
    Response::CopiesConfirmed { copies: Copies::on(nodes.iter().map(|node| id(*node))) }
}

/// Creates nodes 1 to 5 in zones a, b, c, a and b, with nothing left to recount.
fn five_nodes() -> MemoryView {
    let mut view = MemoryView::default();
    let init = InitCluster {
        cluster_id: [1; 16],
        registry: commit("", 0, &[]).repository.registry,
        root_password_hash: String::new(),
        is_incomplete: false,
    };
    run(&mut view, Command::InitCluster(init));
    create_repository(&mut view, commit("", 0, &[]).repository);
    assert_eq!(run_node(&mut view, add(1, "a", Admission::FirstNode)), Response::NodeAdded { node: id(1) });
    for (number, zone) in [(2, "b"), (3, "c"), (4, "a"), (5, "b")] {
        let token = u8::try_from(number).unwrap();
        assert_eq!(run_node(&mut view, new_token(token, NodeKind::Full)), Response::JoinTokenCreated);
        let added = run_node(&mut view, add(number, zone, by_token(token)));
        assert_eq!(added, Response::NodeAdded { node: id(number) });
    }
    finish_recount(&mut view);
    view
}

fn finish_recount(view: &mut MemoryView) {
    for _ in 0..1000 {
        if run(view, Command::RecountCopies { limit: 1 }) == (Response::Recounted { is_done: true }) {
            return;
        }
    }
    panic!("the recount does not end");
}

fn blobs_with_too_few_copies(view: &MemoryView) -> Vec<Digest> {
    too_few_copies(view, None, 100).unwrap().items
}

/// Compares the indexes with the records.
fn check(view: &MemoryView) {
    let blobs = blob::blobs(view, None, usize::MAX).unwrap().items;
    let mut rows: BTreeSet<Vec<u8>> = BTreeSet::new();
    let layout = node::layout(view).unwrap();
    let marked = too_few_copies(view, None, usize::MAX).unwrap().items;
    let exposed = in_one_region(view, None, usize::MAX).unwrap().items;
    for (digest, record) in &blobs {
        assert!(record.copies.nodes().is_sorted());
        rows.extend(record.copies.nodes().map(|node| key::copy(node, digest)));
        let Some(layout) = &layout else { continue };
        let bytes = digest.to_bytes();
        let is_counted = layout.recount_from.as_ref().is_none_or(|from| bytes <= *from);
        let has_invalid = record.copies.nodes().any(|node| has_invalid_copies(view, node).unwrap());
        if is_counted && !has_invalid {
            let active = layout::bucket(view).unwrap().filter(BucketRecord::is_active);
            let wanted =
                active.filter(|_| record.copies.is_in_bucket()).map_or(u32::MAX, |bucket| bucket.disk_copies);
            let is_under =
                count_copies(view, &record.copies).unwrap().copies < layout.wanted_copies().min(wanted);
            let queues = UploadQueue::ALL
                .into_iter()
                .filter(|queue| view.get(&key::waiting_blob(*queue, digest)).unwrap().is_some());
            assert_eq!(queues.count(), usize::from(active.is_some() && !record.copies.is_in_bucket()));
            assert_eq!(marked.contains(digest), is_under, "{digest} {record:?} {layout:?}");
            let regions = count_copies(view, &record.copies).unwrap().regions;
            let is_exposed = record.region_loss_links > 0 && regions < 2;
            assert_eq!(exposed.contains(digest), is_exposed, "{digest} {record:?}");
        }
    }
    assert!(marked.iter().chain(&exposed).all(|digest| blobs.iter().any(|(blob, _)| blob == digest)));
    let copy_keys = view.iter().filter(|(key, _)| key[0] == b'h').map(|(key, _)| key.to_vec());
    assert_eq!(copy_keys.collect::<BTreeSet<_>>(), rows);
    if let Some(layout) = layout {
        let homes = node::home_candidates(view).unwrap();
        assert_eq!(usize::try_from(layout.homes).unwrap(), homes.len());
    }
}

#[test]
fn a_commit_needs_receipts_from_enough_nodes_and_zones() {
    let mut view = five_nodes();
    let mut try_commit =
        |nodes: &[u64]| run(&mut view, Command::from(ImageCommand::CommitBlob(commit("x", 1, nodes))));
    assert_eq!(try_commit(&[]), Response::InvalidReceipts(vec![]));
    assert_eq!(try_commit(&[9]), Response::InvalidReceipts(vec![id(9)]));
    assert_eq!(try_commit(&[1]), Response::TooFewCopies { copies: 1, zones: 1 });
    assert_eq!(try_commit(&[1, 1, 9]), Response::TooFewCopies { copies: 1, zones: 1 });
    assert_eq!(try_commit(&[1, 4]), Response::TooFewCopies { copies: 2, zones: 1 });
    assert_eq!(try_commit(&[1, 2]), Response::BlobLinked { generation: generation(1) });
    let record = blob::blob(&view, &digest_of("x")).unwrap().unwrap();
    assert_eq!(record.copies, Copies::on([id(1), id(2)]));
    assert_eq!(blobs_with_too_few_copies(&view), [digest_of("x")], "the blob should have three copies");
    // Receipts for another generation say nothing about the recorded one.
    let other = run(&mut view, Command::from(ImageCommand::CommitBlob(commit("x", 2, &[3, 4]))));
    assert_eq!(other, Response::BlobLinked { generation: generation(1) });
    assert_eq!(run(&mut view, confirmed("x", &[3], &[], &[])), copies_are(&[1, 2, 3]));
    assert_eq!(blobs_with_too_few_copies(&view), []);
}

#[test]
fn receipts_of_edges_lost_nodes_and_other_incarnations_are_void() {
    let mut view = five_nodes();
    run_node(&mut view, new_token(6, NodeKind::Edge));
    run_node(&mut view, add(6, "d", by_token(6)));
    run_node(&mut view, NodeCommand::SetState { node: id(2), state: NodeState::Lost });
    let mut future = commit("x", 1, &[6, 2]);
    future.copies.push(Receipt { node: id(3), incarnation: 11 });
    future.copies.push(Receipt { node: id(3), incarnation: 9 });
    let refused = run(&mut view, Command::from(ImageCommand::CommitBlob(future)));
    assert_eq!(refused, Response::InvalidReceipts(vec![id(6), id(2), id(3), id(3)]));
    run_node(&mut view, update(3, 12, DiskState::Kept));
    assert!(matches!(
        run(&mut view, Command::from(ImageCommand::CommitBlob(commit("x", 1, &[3, 5])))),
        Response::BlobLinked { .. }
    ));
}

#[test]
fn a_commit_asks_for_no_more_than_there_is() {
    let mut view = five_nodes();
    for number in 2..=5 {
        run_node(&mut view, NodeCommand::SetState { node: id(number), state: NodeState::Lost });
    }
    assert!(matches!(
        run(&mut view, Command::from(ImageCommand::CommitBlob(commit("x", 1, &[1])))),
        Response::BlobLinked { .. }
    ));
    finish_recount(&mut view);
    assert_eq!(blobs_with_too_few_copies(&view), []);
    run_node(&mut view, NodeCommand::SetState { node: id(2), state: NodeState::Active });
    finish_recount(&mut view);
    assert_eq!(blobs_with_too_few_copies(&view), [digest_of("x")]);
}

#[test]
fn a_copy_is_let_go_only_while_enough_are_left() {
    let mut view = five_nodes();
    run(&mut view, Command::from(ImageCommand::CommitBlob(commit("x", 1, &[1, 2, 3, 4]))));
    // Both releases were planned from the same outdated facts, so only one is accepted.
    assert_eq!(run(&mut view, confirmed("x", &[], &[], &[4])), copies_are(&[1, 2, 3]));
    assert_eq!(run(&mut view, confirmed("x", &[], &[], &[3])), copies_are(&[1, 2, 3]));
    assert_eq!(run(&mut view, confirmed("x", &[], &[3], &[])), copies_are(&[1, 2]), "the copy is lost");
    assert_eq!(blobs_with_too_few_copies(&view), [digest_of("x")]);
    let Command::ConfirmCopies(other) = confirmed("x", &[5], &[], &[]) else { panic!() };
    let other = ConfirmCopies { generation: generation(2), ..other };
    assert_eq!(run(&mut view, Command::ConfirmCopies(other)), Response::Unchanged);
    assert_eq!(run(&mut view, confirmed("y", &[5], &[], &[])), Response::Unchanged);
}

#[test]
fn the_copies_that_are_left_are_in_two_zones() {
    let mut view = five_nodes();
    run_node(&mut view, NodeCommand::SetState { node: id(3), state: NodeState::Draining });
    run_node(&mut view, new_token(6, NodeKind::Full));
    run_node(&mut view, add(6, "a", by_token(6)));
    finish_recount(&mut view);
    run(&mut view, Command::from(ImageCommand::CommitBlob(commit("x", 1, &[1, 2, 4, 6]))));
    assert_eq!(run(&mut view, confirmed("x", &[], &[], &[2])), copies_are(&[1, 2, 4, 6]));
    assert_eq!(run(&mut view, confirmed("x", &[], &[], &[4])), copies_are(&[1, 2, 6]));
}

#[test]
fn blobs_that_would_be_lost_with_a_region_are_listed_if_their_repository_forbids_that() {
    let mut view = five_nodes();
    run_node(&mut view, new_token(6, NodeKind::Full));
    let NodeCommand::Add(far) = add(6, "x", by_token(6)) else { panic!() };
    run_node(&mut view, NodeCommand::Add(AddNode { region: "far".parse().unwrap(), ..far }));
    finish_recount(&mut view);
    let listed = |view: &MemoryView| in_one_region(view, None, 100).unwrap().items;
    let push = |content| Command::from(ImageCommand::CommitBlob(commit(content, 1, &[1, 2, 3])));
    let repository = commit("", 0, &[]).repository;
    let set = |survives| {
        let repository = repository.clone();
        Command::Repository(Box::new(RepositoryCommand::SetSurvivesRegionLoss { repository, survives }))
    };
    let link_again = || {
        let (repository, digest) = (repository.clone(), digest_of("old"));
        Command::from(ImageCommand::LinkBlob { repository, digest })
    };
    run(&mut view, push("old"));
    run(&mut view, set(true));
    assert!(listed(&view).is_empty(), "known blobs follow when they are linked again");
    run(&mut view, link_again());
    assert_eq!(listed(&view), [digest_of("old")]);
    run(&mut view, push("new"));
    assert_eq!(listed(&view).len(), 2);

    run(&mut view, confirmed("new", &[6], &[], &[]));
    assert_eq!(listed(&view), [digest_of("old")]);
    assert_eq!(run(&mut view, confirmed("new", &[], &[], &[6])), copies_are(&[1, 2, 3, 6]), "not released");
    run_node(&mut view, NodeCommand::SetState { node: id(6), state: NodeState::Lost });
    finish_recount(&mut view);
    assert_eq!(listed(&view).len(), 2);

    run(&mut view, set(false));
    run(&mut view, link_again());
    assert_eq!(listed(&view), [digest_of("new")]);
}
