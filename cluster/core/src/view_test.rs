//! Tests of the views in memory.

use super::*;
use proptest::prelude::*;

fn pairs(view: &impl View, from: &[u8], to: &[u8], limit: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = Vec::new();
    view.scan(from, to, &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        if found.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })
    .unwrap();
    found
}

#[test]
fn a_view_is_read_backwards_from_any_key_to_any_other() {
    let mut view = MemoryView::default();
    (0..9).for_each(|key| view.put(vec![key], vec![key]));
    let reverse = |from: u8, to: u8, most: usize| {
        let mut found = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            found.push(key[0]);
            if found.len() == most { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        view.scan_reverse(&[from], &[to], &mut visit).unwrap();
        found
    };
    assert_eq!(reverse(2, 6, 99), [5, 4, 3, 2]);
    assert_eq!(reverse(2, 6, 2), [5, 4]);
    assert_eq!(reverse(6, 2, 99), Vec::<u8>::new());
}

type Change = (u8, Option<u8>);

fn change(view: &mut impl ViewMut, changes: &[Change]) {
    for (key, value) in changes {
        match value {
            Some(value) => view.put(vec![*key], vec![*value]),
            None => view.delete(vec![*key]),
        }
    }
}

proptest! {
    #[test]
    fn staged_changes_read_as_if_they_had_been_made(
        before: Vec<Change>, after: Vec<Change>, from: u8, to: u8, most in 1usize..20
    ) {
        let mut plain = MemoryView::default();
        change(&mut plain, &before);
        let below = plain.clone();
        let mut staged = StagedView::new(&below);
        change(&mut plain, &after);
        change(&mut staged, &after);
        prop_assert_eq!(pairs(&staged, &[from], &[to], most), pairs(&plain, &[from], &[to], most));
        for key in 0..=255 {
            prop_assert_eq!(staged.get(&[key]), plain.get(&[key]));
        }
        let mut written = below.clone();
        for (key, value) in staged.into_changes() {
            match value {
                Some(value) => written.put(key, value),
                None => written.delete(key),
            }
        }
        prop_assert_eq!(written, plain);
    }
}
