//! Fuzzes the application of a delta. An input is one segment, whose content is compressed here: random changes to a
//! zstd frame would rarely get past zstd. The same bytes are also tried as a whole delta.
#![no_main]

use std::io::{self, Cursor};

use libfuzzer_sys::fuzz_target;

const BASE: &[u8] = include_bytes!("../../node/delta/tests/data/buildkit-old.tar.gz");

fuzz_target!(|bytes: &[u8]| {
    _ = io::copy(&mut delta::apply(Cursor::new(BASE), bytes, 1 << 20), &mut io::sink());

    // Length of the range, size of the layout, and the three numbers of one span.
    let Some((numbers, content)) = bytes.split_first_chunk::<10>() else { return };
    let number = |index: usize| u64::from(u16::from_le_bytes([numbers[2 * index], numbers[2 * index + 1]]));
    let (length, layout_size) = (number(0), number(1).min(content.len() as u64));
    let header =
        [0, length, layout_size, content.len() as u64 - layout_size, 1, number(2), number(3), number(4)];
    let frame = zstd::bulk::compress(content, 1).expect("compressed in memory");
    if let Ok(segment) = delta::Segment::parse([header.map(u64::to_le_bytes).concat(), frame].concat())
        && let Ok(rebuilt) = segment.apply(&mut Cursor::new(BASE))
    {
        assert_eq!(rebuilt.len() as u64, length);
    }
});
