//! Tests how nodes join, change and leave, and what that does to their copies.

use super::*;
use crate::command::TokenRefusal;
use crate::command::node::{ChangeLayout, PlacementChange, Removal};
use crate::record::VoterPin;
use crate::state::{apply_entry, join_token};

#[test]
fn a_token_lets_one_node_in_once() {
    let mut view = five_nodes();
    let refused = Response::TokenRefused;
    assert_eq!(run_node(&mut view, add(6, "a", by_token(6))), refused(TokenRefusal::Unknown));
    run_node(&mut view, new_token(6, NodeKind::Edge));
    let wrong = Admission::Token { token: [6; 16], secret_hash: [8; 32] };
    assert_eq!(run_node(&mut view, add(6, "a", wrong)), refused(TokenRefusal::Unknown));
    let added = Response::NodeAdded { node: id(6) };
    assert_eq!(run_node(&mut view, add(6, "a", by_token(6))), added);
    assert_eq!(node::node(&view, id(6)).unwrap().unwrap().kind, NodeKind::Edge);
    let before = view.clone();
    assert_eq!(run_at(&mut view, 1000, of_node(add(6, "z", by_token(6)))), added, "a repeated request");
    assert_eq!(view, before);
    assert_eq!(run_node(&mut view, add(7, "a", by_token(6))), refused(TokenRefusal::Used));
    run_node(&mut view, NodeCommand::Remove { node: id(6), removal: Removal::Forced });
    assert_eq!(run_node(&mut view, add(6, "a", by_token(6))), refused(TokenRefusal::Used), "replayed");
    run_node(&mut view, new_token(8, NodeKind::Full));
    assert_eq!(run_node(&mut view, add(5, "a", by_token(8))), Response::NodeExists { node: id(5) });
    let NodeCommand::Add(other) = add(7, "a", by_token(8)) else { panic!() };
    let same_key = AddNode { public_key: PeerKey::new([5; 32]), ..other.clone() };
    assert_eq!(run_node(&mut view, NodeCommand::Add(same_key)), Response::NodeExists { node: id(5) });
    let same_id = AddNode { node: id(5), ..other };
    assert_eq!(run_node(&mut view, NodeCommand::Add(same_id)), Response::NodeExists { node: id(5) });
    assert_eq!(run_at(&mut view, 2001, of_node(add(7, "a", by_token(8)))), refused(TokenRefusal::Expired));
    assert_eq!(run_node(&mut view, add(7, "a", Admission::FirstNode)), Response::NodeExists { node: id(1) });
    assert_eq!(run_node(&mut view, NodeCommand::RevokeToken { token: [8; 16] }), Response::Revoked);
    assert_eq!(run_node(&mut view, NodeCommand::RevokeToken { token: [8; 16] }), Response::NotFound);
    assert_eq!(run_node(&mut view, add(7, "a", by_token(8))), refused(TokenRefusal::Unknown));
    run_at(&mut view, 2002, of_node(new_token(9, NodeKind::Full)));
    assert_eq!(join_token::tokens(&view, None, 100).unwrap().items.len(), 1, "expired tokens are deleted");
}

#[test]
fn an_older_start_of_a_node_is_refused() {
    let mut view = five_nodes();
    assert_eq!(run_node(&mut view, update(1, 12, DiskState::Kept)), Response::NodeUpdated);
    let before = view.clone();
    let stale = Response::StaleIncarnation { recorded: 12 };
    assert_eq!(run_node(&mut view, update(1, 11, DiskState::Kept)), stale);
    assert_eq!(run_node(&mut view, update(1, 11, DiskState::Empty)), stale);
    assert_eq!(view, before);
    assert_eq!(run_node(&mut view, update(9, 12, DiskState::Kept)), Response::NotFound);
}

#[test]
fn a_node_is_drained_before_it_is_removed() {
    let mut view = five_nodes();
    run(&mut view, Command::from(ImageCommand::CommitBlob(commit("x", 1, &[1, 2, 3]))));
    let remove = |removal| NodeCommand::Remove { node: id(3), removal };
    run_node(&mut view, NodeCommand::SetState { node: id(3), state: NodeState::Draining });
    let needed = Response::StillNeeded { example: Some(digest_of("x")) };
    assert_eq!(run_node(&mut view, remove(Removal::Drained)), needed);
    finish_recount(&mut view);
    assert_eq!(blobs_with_too_few_copies(&view), [digest_of("x")], "a draining copy does not count");
    assert_eq!(run(&mut view, confirmed("x", &[], &[], &[3])), copies_are(&[1, 2, 3]));
    assert_eq!(run(&mut view, confirmed("x", &[4], &[], &[3])), copies_are(&[1, 2, 4]));
    assert_eq!(run_node(&mut view, remove(Removal::Drained)), Response::NodeRemoved);
    assert_eq!(run_node(&mut view, remove(Removal::Drained)), Response::NotFound);
    assert_eq!(cluster_key(&view, 3), None, "its tokens are invalid");
}

#[test]
fn a_dead_node_is_removed_once_no_blob_needs_its_copies() {
    for state in [NodeState::Draining, NodeState::Lost] {
        let mut view = five_nodes();
        run(&mut view, Command::from(ImageCommand::CommitBlob(commit("x", 1, &[1, 2, 3]))));
        let remove = || NodeCommand::Remove { node: id(3), removal: Removal::Drained };
        let needed = Response::StillNeeded { example: Some(digest_of("x")) };
        assert_eq!(run_node(&mut view, remove()), needed, "an active node must be drained first");
        run_node(&mut view, NodeCommand::SetState { node: id(3), state });
        assert_eq!(run_node(&mut view, remove()), needed, "the copies are being counted");
        finish_recount(&mut view);
        assert_eq!(run_node(&mut view, remove()), needed);
        assert_eq!(run(&mut view, confirmed("x", &[4], &[], &[])), copies_are(&[1, 2, 3, 4]));
        // Another client pushes. Its blob lacks a copy, too, but has none on the dead node.
        run(&mut view, Command::from(ImageCommand::CommitBlob(commit("y", 1, &[1, 2]))));
        assert_eq!(blobs_with_too_few_copies(&view), [digest_of("y")]);
        // An old entry keeps the node until its copies are released.
        let batch = Batch { time_ms: 1000, commands: vec![of_node(remove())] };
        assert_eq!(apply_entry(&mut view.clone(), 1, 8, batch).unwrap(), [needed]);
        assert_eq!(run_node(&mut view, remove()), Response::NodeRemoved);
        finish_recount(&mut view);
        assert_eq!(
            blob::blob(&view, &digest_of("x")).unwrap().unwrap().copies,
            Copies::on([id(1), id(2), id(4)])
        );
    }
}

#[test]
fn a_blob_that_will_be_dropped_needs_no_copy() {
    let mut view = five_nodes();
    run(&mut view, Command::from(ImageCommand::CommitBlob(commit("x", 1, &[1, 2, 3]))));
    run_node(&mut view, NodeCommand::SetState { node: id(3), state: NodeState::Draining });
    finish_recount(&mut view);
    let repository = commit("", 0, &[]).repository;
    run(&mut view, Command::UnlinkBlob { repository, digest: digest_of("x") });
    let remove = || of_node(NodeCommand::Remove { node: id(3), removal: Removal::Drained });
    assert_eq!(run(&mut view, remove()), Response::StillNeeded { example: Some(digest_of("x")) });
    assert_eq!(run_at(&mut view, 2000 + blob::LEASE_MS, remove()), Response::NodeRemoved);
}

fn cluster_key(view: &MemoryView, number: u64) -> Option<[u8; 32]> {
    crate::state::cluster::node_key(view, id(number)).unwrap().map(|record| record.public_key)
}

#[test]
fn the_last_home_is_not_removed_and_keeps_its_copies() {
    let mut view = MemoryView::default();
    run_node(&mut view, add(1, "a", Admission::FirstNode));
    create_repository(&mut view, commit("", 0, &[]).repository);
    finish_recount(&mut view);
    run(&mut view, Command::from(ImageCommand::CommitBlob(commit("x", 1, &[1]))));
    run_node(&mut view, NodeCommand::SetState { node: id(1), state: NodeState::Draining });
    assert_eq!(run(&mut view, confirmed("x", &[], &[], &[1])), copies_are(&[1]));
    let remove = NodeCommand::Remove { node: id(1), removal: Removal::Drained };
    assert_eq!(run_node(&mut view, remove), Response::StillNeeded { example: None });
}

#[test]
fn copies_of_a_node_that_is_gone_or_emptied_are_void_at_once_and_taken_out_step_by_step() {
    for command in
        [NodeCommand::Remove { node: id(3), removal: Removal::Forced }, update(3, 20, DiskState::Empty)]
    {
        let mut view = five_nodes();
        for content in ["x", "y", "z"] {
            run(&mut view, Command::from(ImageCommand::CommitBlob(commit(content, 1, &[1, 2, 3]))));
        }
        run_node(&mut view, command.clone());
        assert_eq!(
            run(&mut view, confirmed("x", &[], &[], &[1])),
            copies_are(&[1, 2, 3]),
            "the copy on node 3 is invalid"
        );
        assert!(is_recounting(&view).unwrap());
        // The node has already joined again. Its old copies must not count.
        if matches!(command, NodeCommand::Remove { .. }) {
            run_node(&mut view, new_token(9, NodeKind::Full));
            run_node(&mut view, add(3, "c", by_token(9)));
        }
        assert_eq!(count_copies(&view, &Copies::on([id(3)])).unwrap().copies, 0);
        assert_eq!(run(&mut view, confirmed("x", &[3], &[3], &[])), copies_are(&[1, 2]), "still invalid");
        finish_recount(&mut view);
        assert_eq!(super::copies_on_node(&view, id(3), None, 9).unwrap().items, []);
        assert_eq!(blobs_with_too_few_copies(&view).len(), 3);
        // If the update is repeated, the empty disk does not invalidate copies that were confirmed since.
        let now =
            Receipt { node: id(3), incarnation: node::node(&view, id(3)).unwrap().unwrap().incarnation };
        let confirm = ConfirmCopies {
            digest: digest_of("x"),
            generation: generation(1),
            added: vec![now],
            lost: vec![],
            released: vec![],
        };
        assert_eq!(run(&mut view, Command::ConfirmCopies(confirm)), copies_are(&[1, 2, 3]));
        run_node(&mut view, update(3, now.incarnation, DiskState::Empty));
        assert_eq!(count_copies(&view, &Copies::on([id(3)])).unwrap().copies, 1);
    }
}

#[test]
fn blobs_are_counted_again_only_when_it_can_make_a_difference() {
    let mut view = five_nodes();
    run_node(&mut view, new_token(6, NodeKind::Full));
    run_node(&mut view, add(6, "d", by_token(6)));
    run_node(&mut view, update(6, 11, DiskState::Kept));
    assert!(!is_recounting(&view).unwrap(), "blobs should still have three copies");
    assert_eq!(node::layout(&view).unwrap().unwrap().zones, 3, "node 6 moved from zone d to a");
    run_node(&mut view, NodeCommand::SetState { node: id(6), state: NodeState::Lost });
    assert!(is_recounting(&view).unwrap());
}

#[test]
fn nodes_of_other_regions_are_no_homes_while_the_registry_s_own_has_some() {
    let mut view = five_nodes();
    run_node(&mut view, new_token(6, NodeKind::Full));
    let NodeCommand::Add(far) = add(6, "x", by_token(6)) else { panic!() };
    run_node(&mut view, NodeCommand::Add(AddNode { region: "far".parse().unwrap(), ..far }));
    assert_eq!(node::home_candidates(&view).unwrap().len(), 5);
    for number in 1..=5 {
        run_node(&mut view, NodeCommand::SetState { node: id(number), state: NodeState::Draining });
    }
    assert_eq!(
        node::home_candidates(&view).unwrap().iter().map(|(node, _)| *node).collect::<Vec<_>>(),
        [id(6)]
    );
    run_node(&mut view, NodeCommand::PinVoter { node: id(6), pin: Some(VoterPin::Never) });
    assert_eq!(node::node(&view, id(6)).unwrap().unwrap().pin, Some(VoterPin::Never));
}

#[test]
fn a_planned_change_is_made_as_a_whole_and_only_for_the_layout_that_it_was_planned_for() {
    let mut view = five_nodes();
    let version = node::layout(&view).unwrap().unwrap().version;
    let drain =
        |number| PlacementChange { node: id(number), state: Some(NodeState::Draining), assigned_bytes: None };
    let weigh =
        |number, bytes| PlacementChange { node: id(number), state: None, assigned_bytes: Some(bytes) };
    let change = |version, changes| NodeCommand::ChangeLayout(ChangeLayout { version, changes });
    let old = change(version - 1, vec![drain(1)]);
    assert_eq!(run_node(&mut view, old), Response::StaleLayout { version });
    let unknown = change(version, vec![drain(1), drain(9)]);
    assert_eq!(run_node(&mut view, unknown), Response::NotFound);
    let nobody_left = change(version, (1..=5).map(drain).collect());
    assert_eq!(run_node(&mut view, nobody_left), Response::StillNeeded { example: None });
    assert_eq!(node::home_candidates(&view).unwrap().len(), 5, "a refused change has no effect");
    assert_eq!(node::layout(&view).unwrap().unwrap().version, version);
    let good = change(version, vec![drain(1), weigh(2, 2 << 40)]);
    let planned = node::homes_after(&view, &[drain(1), weigh(2, 2 << 40)]).unwrap().unwrap();
    assert_eq!(run_node(&mut view, good.clone()), Response::NodeUpdated);
    assert_eq!(node::home_candidates(&view).unwrap(), planned);
    assert_eq!(node::node(&view, id(2)).unwrap().unwrap().weight_bytes(), 2 << 40);
    let version = node::layout(&view).unwrap().unwrap().version;
    assert_eq!(run_node(&mut view, good), Response::NodeUpdated, "a repeated request");
    assert_eq!(node::layout(&view).unwrap().unwrap().version, version);
    // A node reports its capacity at each start. The weight that an operator has set stays.
    let info = NodeInfo { capacity_bytes: 1 << 40, ..node_info("b") };
    let update = UpdateNode { node: id(2), info, incarnation: 11, disk: DiskState::Kept };
    run_node(&mut view, NodeCommand::Update(update));
    assert_eq!(node::node(&view, id(2)).unwrap().unwrap().weight_bytes(), 2 << 40);
    let version = node::layout(&view).unwrap().unwrap().version;
    run_node(&mut view, change(version, vec![weigh(2, 0)]));
    assert_eq!(node::node(&view, id(2)).unwrap().unwrap().weight_bytes(), 1 << 40);
}
