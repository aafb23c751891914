//! Tests that tokens keep every bit of a blob, and that all valid gzip is parsed to its end.

use proptest::prelude::*;

use crate::round_trip;
use crate::testing::{GZIP_HEADER, gzip, gzip_with_all_fields, member_of_bits, random, text};

/// Checks the round trip, and returns whether the blob was parsed to its end.
fn is_parsed(blob: &[u8]) -> bool {
    let (rebuilt, is_parsed) = round_trip(blob).expect("tokens fit their layout");
    assert!(rebuilt == blob, "other bytes for a blob of {}", blob.len());
    is_parsed
}

#[test]
fn all_levels_and_kinds_of_content_are_parsed() {
    for content in [Vec::new(), text(1, 400_000), random(2, 200_000), vec![0xa7; 300_000]] {
        for level in 0..=9 {
            assert!(is_parsed(&gzip(&content, level)), "level {level}, {} bytes", content.len());
        }
    }
}

#[test]
fn header_fields_and_several_members_are_parsed_and_trailing_bytes_are_kept() {
    let mut with_checksum = gzip(b"text", 6);
    with_checksum[3] |= 2;
    with_checksum.splice(10..10, [1, 2]);
    let members =
        [gzip_with_all_fields(&text(1, 5000)), gzip(b"", 6), with_checksum, gzip(&text(2, 5000), 1)].concat();
    assert!(is_parsed(&members));
    assert!(!is_parsed(&[&members, &[0; 512][..]].concat()));
    assert!(!is_parsed(&GZIP_HEADER) && !is_parsed(&text(3, 200_000)));
}

#[test]
fn what_deflate_leaves_open_is_parsed() {
    // Codes begin with their highest bit, numbers with their lowest.
    let (literal, distance, end) = ("00110001", "00000", "0000000");
    // One code of one bit for the end of the block, and no distances: 138 and 118 zeros, a one, and a zero.
    let lengths_code = format!("000 000 100 010 {} 010", "000 ".repeat(13));
    let incomplete = format!("1 01 00000 00000 0111 {lengths_code} 0 1111111 0 1101011 11 10 0");
    for (what, bits) in [
        ("padding", format!("1 10 {literal} {end}")),
        ("both codes for 258", format!("1 10 {literal} 11000101 {distance} 11000100 11111 {distance} {end}")),
        ("empty blocks", format!("0 10 {end} 0 00 101 {} {} 1 10 {end}", "0".repeat(16), "1".repeat(16))),
        ("a distance before the start", format!("1 10 0000001 11101 1111111111111 {end}")),
        ("an incomplete code", incomplete),
    ] {
        assert!(is_parsed(&member_of_bits(&bits)), "{what}");
    }
}

#[test]
fn what_deflate_forbids_is_kept_as_plain_bytes() {
    for (what, bits) in [
        ("the reserved kind of block", "1 11".to_owned()),
        ("the length symbol 286", "1 10 00110001 11000110".to_owned()),
        ("the distance symbol 30", "1 10 0000001 11110".to_owned()),
        ("a stored block with two lengths", format!("1 00 00000 {}", "0".repeat(32))),
        ("too many short codes", format!("1 01 00000 00000 0000 {}", "100 ".repeat(4))),
    ] {
        assert!(!is_parsed(&member_of_bits(&bits)), "{what}");
    }
}

proptest! {
    #[test]
    fn damaged_and_cut_gzip_comes_back_as_it_was(
        level in 0..10_u32, flips: Vec<(prop::sample::Index, u8)>, cut: Option<prop::sample::Index>
    ) {
        let mut blob = [gzip(&text(1, 3000), level), gzip(b"second", level)].concat();
        for (at, bits) in flips.iter().take(3) {
            *at.get_mut(&mut blob) ^= bits;
        }
        blob.truncate(cut.map_or(blob.len(), |cut| cut.index(blob.len())));
        is_parsed(&blob);
    }

    #[test]
    fn any_bytes_after_a_header_come_back_as_they_were(bytes: Vec<u8>) {
        is_parsed(&[&GZIP_HEADER[..], &bytes].concat());
    }
}
