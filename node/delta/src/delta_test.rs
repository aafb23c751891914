//! Tests whole deltas: their size, their segments, and that bad ones give an error or wrong bytes within the limits.

use std::io::{Cursor, ErrorKind};

use proptest::prelude::*;

use crate::testing::{apply, diff, gzip, member_of_bits, random, text};
use crate::{MAX_SEGMENT_SIZE, Plan, Segment, max_segments, round_trip};

/// Two layers that BuildKit 0.35.1 wrote, with pages of this project's manual, and the delta between them.
const STORED: [&[u8]; 3] = [
    include_bytes!("../tests/data/buildkit-old.tar.gz"),
    include_bytes!("../tests/data/buildkit-new.tar.gz"),
    include_bytes!("../tests/data/buildkit.delta"),
];

/// Returns content of several segments, and a version with an insertion and a part that has moved.
fn versions() -> (Vec<u8>, Vec<u8>) {
    let parts: Vec<Vec<u8>> = (0..4).map(|seed| text(10 * seed, 3 << 20)).collect();
    let changed = [&b"new"[..], &parts[3], &parts[0], &text(99, 1000), &parts[1], &parts[2]].concat();
    (parts.concat(), changed)
}

fn assert_small_and_right(base: &[u8], target: &[u8]) {
    let delta = diff(base, target).expect("they resemble each other");
    assert!(delta.len() < target.len() / 20, "{} bytes for {}", delta.len(), target.len());
    assert!(apply(base, &delta, target.len()).expect("valid") == target);
}

#[test]
fn a_small_change_gives_a_small_delta_with_and_without_gzip() {
    let (old, new) = versions();
    assert_small_and_right(&old, &new);
    assert_small_and_right(&gzip(&old, 6), &gzip(&new, 6));
    assert_small_and_right(&gzip(&old, 0), &gzip(&new, 0));
}

#[test]
fn a_delta_in_a_bundle_of_an_earlier_release_still_applies() {
    let [old, new, delta] = STORED;
    assert!(apply(old, delta, new.len()).expect("valid") == new);
    assert!(round_trip(new).expect("tokens").1, "BuildKit's gzip is parsed to its end");
    assert!(apply(old, &diff(old, new).expect("a delta"), new.len()).expect("valid") == new);
}

#[test]
fn each_segment_applies_by_itself_also_inside_one_long_block() {
    // One block with the fixed codes of nine bits, so that segments begin at all positions in a byte.
    let block = |literals: &[u8]| {
        let codes: String =
            literals.iter().map(|byte| format!("{:09b}", 400 + u16::from(byte % 112))).collect();
        member_of_bits(&format!("1 10 {codes} 0000000"))
    };
    let literals = random(1, 5 << 20);
    let (mut base, mut target) = (Cursor::new(block(&literals)), Cursor::new(block(&literals[1..])));
    let plan = Plan::new(std::slice::from_mut(&mut base), &mut target).expect("in memory").expect("a plan");
    assert_eq!(plan.segment_count(), 2);
    for index in [1, 0] {
        let segment = plan.segment(index, &mut base, &mut target).expect("in memory");
        let (range, segment) = (segment.range(), Segment::parse(segment.as_bytes().to_vec()).expect("valid"));
        assert!(segment.as_bytes().len() < 10_000);
        assert!(
            segment.apply(&mut base).expect("valid")
                == target.get_ref()[range.start as usize..range.end as usize]
        );
    }
}

#[test]
fn the_base_that_resembles_the_target_is_chosen() {
    let content = text(1, 500_000);
    let partly = [&content[..100_000], &text(5, 400_000)].concat();
    let [target, partly, unrelated] = [&content, &partly, &text(7, 500_000)].map(|content| gzip(content, 6));
    let chosen = |bases: &[&[u8]]| {
        let mut bases: Vec<_> = bases.iter().map(Cursor::new).collect();
        Plan::new(&mut bases, Cursor::new(&target)).expect("in memory").map(|plan| plan.base())
    };
    assert_eq!(chosen(&[&unrelated, &partly, &gzip(&content[9..], 6)]), Some(2));
    assert_eq!(chosen(&[&partly, &unrelated]), Some(0));
    assert_eq!(chosen(&[&unrelated, &[]]), None);
}

#[test]
fn parts_without_a_counterpart_cost_no_more_than_their_bytes() {
    let (shared, new) = (random(1, 5 << 20), random(2, 9 << 20));
    let target = [shared.as_slice(), &new].concat();
    let delta = diff(&shared, &target).expect("a third is shared");
    assert!(delta.len() < new.len() + shared.len() / 100, "{}", delta.len());
    assert!(apply(&shared, &delta, target.len()).expect("valid") == target);
}

#[test]
fn a_gzip_bomb_is_never_unpacked_and_keeps_the_limits_of_segments() {
    // Each match has 258 bytes and 2 bits. Empty blocks have the most layout for their bits.
    let lengths_code = format!("000 000 100 000 {} 100", "000 ".repeat(13));
    let header = format!("1 01 10111 00000 0111 {lengths_code} 1 1111111 1 1101011 0 1 1000100 0 0");
    let matches = member_of_bits(&format!("{header} {} 0", "10".repeat(4 << 20)));
    let empty_blocks = member_of_bits(&format!("{} 1 10 0000000", "0 10 0000000".repeat(500_000)));
    for bomb in [matches, empty_blocks] {
        let target = [gzip(&text(1, 100_000), 6), bomb].concat();
        assert!(round_trip(&target).expect("tokens").1, "the bomb is valid deflate");
        let plan =
            Plan::new(&mut [Cursor::new(&target)], Cursor::new(&target)).expect("in memory").expect("a plan");
        assert!((2..=max_segments(target.len() as u64)).contains(&(plan.segment_count() as u64)));
        assert!(
            apply(&target, &diff(&target, &target).expect("a delta"), target.len()).expect("valid") == target
        );
    }
}

#[test]
fn a_segment_beyond_a_limit_is_refused_before_it_is_applied() {
    let parse =
        |numbers: &[u64]| Segment::parse(numbers.iter().flat_map(|number| number.to_le_bytes()).collect());
    let max = MAX_SEGMENT_SIZE as u64;
    assert!(parse(&[0, max, 1, max - 1, 1, 0, 8, 0]).is_ok());
    for numbers in [
        &[0, max + 1, 0, 0, 0][..],
        &[9, 8, 0, 0, 0],
        &[0, 1, 1, max, 0],
        &[0, 1, 0, 0, u64::MAX],
        &[0, 1, 0, 0, 1, 0, u64::MAX, 0],
        &[0, 1, 0, 0, 1, 8, 8, 0],
        &[0, 1, 0, 0, 1, 8, 9, 3 + 8],
        &[0, 1, 0, 0, 1, 0, 8],
    ] {
        assert!(parse(numbers).is_err(), "{numbers:?}");
    }
}

#[test]
fn a_cut_delta_another_base_and_another_size_are_errors() {
    let [old, new, delta] = STORED;
    let other = gzip(&text(1, 500_000), 6);
    for (base, delta, size) in [
        (old, &delta[..delta.len() - 1], new.len()),
        (&old[..old.len() / 2], delta, new.len()),
        (&other, delta, new.len()),
        (old, delta, new.len() - 1),
        (old, delta, new.len() + 1),
    ] {
        assert_eq!(apply(base, delta, size).expect_err("invalid").kind(), ErrorKind::InvalidData);
    }
}

proptest! {
    #[test]
    fn a_damaged_delta_or_base_gives_an_error_or_the_right_length(
        in_delta: Option<(prop::sample::Index, u8)>, in_base: Option<(prop::sample::Index, u8)>
    ) {
        let [mut old, new, mut delta] = STORED.map(<[u8]>::to_vec);
        in_delta.inspect(|(at, bits)| *at.get_mut(&mut delta) ^= bits);
        in_base.inspect(|(at, bits)| *at.get_mut(&mut old) ^= bits);
        prop_assert!(apply(&old, &delta, new.len()).ok().is_none_or(|rebuilt| rebuilt.len() == new.len()));
    }
}
