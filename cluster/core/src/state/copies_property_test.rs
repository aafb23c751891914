//! Tests the indexes and the release of copies with random commands.

use proptest::prelude::*;

use super::*;
use crate::command::node::Removal;
use crate::state::totals::Subtotals;
use crate::view::StagedView;

fn any_command() -> impl Strategy<Value = Command> {
    let number = || 1u64..7;
    let numbers = || prop::collection::vec(1u64..7, 0..4);
    let content = || prop::sample::select(vec!["x", "y", "z"]);
    let state = prop::sample::select(vec![NodeState::Active, NodeState::Draining, NodeState::Lost]);
    prop_oneof![
        4 => (content(), 1u128..3, numbers())
            .prop_map(|(content, of, nodes)| Command::from(ImageCommand::CommitBlob(commit(content, of, &nodes)))),
        4 => (content(), numbers(), numbers(), numbers())
            .prop_map(|(content, added, lost, released)| confirmed(content, &added, &lost, &released)),
        2 => (1u32..3).prop_map(|limit| Command::RecountCopies { limit }),
        1 => (number(), state).prop_map(|(number, state)| {
            of_node(NodeCommand::SetState { node: id(number), state })
        }),
        1 => (number(), any::<bool>()).prop_map(|(number, forced)| {
            let removal = if forced { Removal::Forced } else { Removal::Drained };
            of_node(NodeCommand::Remove { node: id(number), removal })
        }),
        1 => number().prop_map(|number| {
            of_node(new_token(u8::try_from(number + 100).unwrap(), NodeKind::Full))
        }),
        1 => number().prop_map(|number| {
            of_node(add(number, "b", by_token(u8::try_from(number + 100).unwrap())))
        }),
        1 => (number(), any::<bool>()).prop_map(|(number, empty)| {
            of_node(update(number, 10, if empty { DiskState::Empty } else { DiskState::Kept }))
        }),
        1 => content().prop_map(|content| Command::UnlinkBlob {
            repository: commit("", 0, &[]).repository, digest: digest_of(content)
        }),
        1 => content().prop_map(|content| Command::DropBlob {
            digest: digest_of(content), generation: generation(1)
        }),
    ]
}

proptest! {
    #[test]
    fn the_indices_say_what_the_records_say_after_any_commands(
        commands in prop::collection::vec((any_command(), 0u64..(30 * 60 * 60 * 1000)), 1..40)
    ) {
        let mut view = five_nodes();
        let mut now = 1000;
        for (command, later) in commands {
            now += later / 16;
            run_at(&mut view, now, command);
        }
        finish_recount(&mut view);
        let layout = node::layout(&view).unwrap().unwrap();
        for (digest, record) in blob::blobs(&view, None, 100).unwrap().items {
            let is_under = count_copies(&view, &record.copies).unwrap().copies < layout.wanted_copies();
            prop_assert_eq!(blobs_with_too_few_copies(&view).contains(&digest), is_under);
        }
    }

    #[test]
    fn totals_follow_any_commands(
        commands in prop::collection::vec((any_command(), 0u64..(2 * 60 * 60 * 1000)), 1..40)
    ) {
        let (mut view, mut now) = (five_nodes(), 1000);
        let mut subtotals = Subtotals::of_state(&view).unwrap();
        for (command, later) in commands {
            now += later;
            let mut staged = StagedView::new(&view);
            apply(&mut staged, 1, Batch { time_ms: now, commands: vec![command.clone()] }).unwrap();
            subtotals.add(Subtotals::of_changes(&staged).unwrap());
            run_at(&mut view, now, command);
        }
        let totals = subtotals.totals();
        prop_assert_eq!(totals.blobs_with_too_few_copies, blobs_with_too_few_copies(&view).len() as u64);
        prop_assert_eq!(totals.lost_blobs, without_copies(&view, None, 100).unwrap().items.len() as u64);
        for node in (1..7).map(id) {
            let listed = copies_on_node(&view, node, None, 100).unwrap().items.len() as u64;
            prop_assert_eq!(totals.copies.get(&node).copied().unwrap_or_default(), listed);
        }
        prop_assert_eq!(subtotals, Subtotals::of_state(&view).unwrap());
    }

    /// Releasing copies never leaves fewer than wanted.
    #[test]
    fn releasing_copies_never_leaves_too_few(
        copies in prop::collection::btree_set(1u64..6, 2..6),
        released in prop::collection::vec(prop::collection::vec(1u64..6, 1..4), 1..6)
    ) {
        let mut view = five_nodes();
        let copies: Vec<u64> = copies.into_iter().collect();
        let required = CommitBlob { required_copies: 1, required_zones: 1, ..commit("x", 1, &copies) };
        run(&mut view, Command::from(ImageCommand::CommitBlob(required)));
        let before = count_copies(&view, &blob::blob(&view, &digest_of("x")).unwrap().unwrap().copies).unwrap();
        for released in released {
            run(&mut view, confirmed("x", &[], &[], &released));
        }
        let after = count_copies(&view, &blob::blob(&view, &digest_of("x")).unwrap().unwrap().copies).unwrap();
        prop_assert!(after.copies >= before.copies.min(3) && after.zones >= before.zones.min(2));
    }
}
