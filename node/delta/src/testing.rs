//! Blobs for the tests of this crate.

use std::io::{self, Cursor, Read as _, Write as _};

use flate2::write::GzEncoder;
use flate2::{Compression, GzBuilder};

pub(crate) const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];

pub(crate) fn random(seed: u64, size: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let next = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    };
    (0..size).map(next).collect()
}

/// Returns about `size` bytes with all byte values, and matches of many lengths and distances.
pub(crate) fn text(seed: u64, size: usize) -> Vec<u8> {
    let (words, mut text) = (random(seed, 40_000), Vec::new());
    for [high, low, length] in random(seed + 1, size).as_chunks().0 {
        let start = usize::from(u16::from_be_bytes([*high, *low]) / 2);
        text.extend(&words[start..][..if *length == 0 { 600 } else { usize::from(length % 8) }]);
        if text.len() >= size {
            break;
        }
    }
    text
}

pub(crate) fn gzip(content: &[u8], level: u32) -> Vec<u8> {
    finish(GzEncoder::new(Vec::new(), Compression::new(level)), content)
}

pub(crate) fn gzip_with_all_fields(content: &[u8]) -> Vec<u8> {
    let builder = GzBuilder::new().extra(vec![0; 300]).filename("layer.tar").comment("comment").mtime(7);
    finish(builder.write(Vec::new(), Compression::default()), content)
}

fn finish(mut encoder: GzEncoder<Vec<u8>>, content: &[u8]) -> Vec<u8> {
    encoder.write_all(content).expect("written to memory");
    encoder.finish().expect("written to memory")
}

/// Returns a gzip member whose deflate stream has these bits, in the order of the stream. Spaces are ignored. The
/// padding bits are ones.
pub(crate) fn member_of_bits(bits: &str) -> Vec<u8> {
    let bits: Vec<u8> = bits.bytes().filter(|bit| *bit != b' ').map(|bit| bit - b'0').collect();
    let byte = |bits: &[u8]| (0..8).map(|index| bits.get(index).unwrap_or(&1) << index).sum();
    GZIP_HEADER.into_iter().chain(bits.chunks(8).map(byte)).chain([0; 8]).collect()
}

/// `None`: the base does not resemble the target.
pub(crate) fn diff(base: &[u8], target: &[u8]) -> Option<Vec<u8>> {
    let mut delta = Vec::new();
    crate::diff(&mut [Cursor::new(base)], Cursor::new(target), &mut delta).expect("in memory").map(|_| delta)
}

pub(crate) fn apply(base: &[u8], delta: &[u8], size: usize) -> io::Result<Vec<u8>> {
    let mut target = Vec::new();
    crate::apply(Cursor::new(base), delta, size as u64).read_to_end(&mut target).map(|_| target)
}
