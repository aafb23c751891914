//! Reads the Huffman codes of a deflate block from its header (RFC 1951 §3.2.6 and §3.2.7).

use crate::bits::{lowest, peek};

/// Longest code, in bits.
const MAX_LENGTH: usize = 15;
/// No header is longer, in bytes: 17 bits of counts, 19 lengths of 3 bits, and 320 lengths of at most 7 bits.
pub(crate) const MAX_HEADER_SIZE: usize = 320;
/// Order in which a header lists the lengths of the code for code lengths.
const LENGTH_ORDER: [usize; 19] = [16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15];

/// The code of one symbol.
#[derive(Clone, Copy)]
pub(crate) struct Codeword {
    pub(crate) symbol: usize,
    /// In the order of the stream.
    pub(crate) bits: u32,
    pub(crate) length: u32,
}

/// A canonical Huffman code. It may be incomplete: some bits then mean nothing.
pub(crate) struct Code {
    /// The shortest first.
    pub(crate) words: Vec<Codeword>,
    /// Number of words of each length.
    counts: [u32; MAX_LENGTH + 1],
}

impl Code {
    /// `lengths` has the length of each symbol's code, or 0. `None`: there are too many short codes.
    fn new(lengths: &[u8]) -> Option<Self> {
        let mut counts = [0; MAX_LENGTH + 1];
        lengths.iter().filter(|length| **length > 0).for_each(|length| counts[usize::from(*length)] += 1);
        // The next code of each length, and the index of its word.
        let mut next = [(0_u32, 0_usize); MAX_LENGTH + 1];
        for length in 1..=MAX_LENGTH {
            let (code, index) = next[length - 1];
            next[length] = ((code + counts[length - 1]) << 1, index + counts[length - 1] as usize);
            if next[length].0 + counts[length] > 1 << length {
                return None;
            }
        }
        let mut words = vec![Codeword { symbol: 0, bits: 0, length: 0 }; counts.iter().sum::<u32>() as usize];
        for (symbol, length) in lengths.iter().enumerate().filter(|(_, length)| **length > 0) {
            let ((code, index), length) = (&mut next[usize::from(*length)], u32::from(*length));
            words[*index] = Codeword { symbol, bits: code.reverse_bits() >> (32 - length), length };
            (*code, *index) = (*code + 1, *index + 1);
        }
        Some(Self { words, counts })
    }

    /// Returns the word with which `bits` begin. Slow: it reads bit by bit.
    pub(crate) fn decode(&self, mut bits: u64) -> Option<Codeword> {
        let (mut code, mut first, mut index) = (0, 0, 0);
        for count in &self.counts[1..] {
            code |= (bits & 1) as u32;
            if code - first < *count {
                return Some(self.words[(index + code - first) as usize]);
            }
            (code, first, index, bits) = (code << 1, (first + count) << 1, index + count, bits >> 1);
        }
        None
    }

    /// Fills a table that is indexed by the next bits of the stream. Longer words, and bits that mean nothing, get 0.
    pub(crate) fn fill_table<const SIZE: usize>(
        &self,
        table: &mut [u32; SIZE],
        entry: impl Fn(Codeword) -> u32,
    ) {
        let mut words = self.words.iter().peekable();
        table[0] = 0;
        for length in 1..=SIZE.ilog2() {
            let half = 1 << (length - 1);
            table.copy_within(..half, half);
            while let Some(word) = words.next_if(|word| word.length == length) {
                table[word.bits as usize] = entry(*word);
            }
        }
    }
}

/// The header of a block with fixed or dynamic codes.
pub(crate) struct BlockHeader {
    /// Whether the block ends its deflate stream.
    pub(crate) is_final: bool,
    /// Length of the header in bits.
    pub(crate) length: usize,
    /// For literals, lengths and the end of the block.
    pub(crate) literals: Code,
    pub(crate) distances: Code,
}

impl BlockHeader {
    /// Reads the header at bit `start`. `None`: it is invalid, incomplete, or that of a stored block.
    pub(crate) fn read(bytes: &[u8], start: usize) -> Option<Self> {
        let first = peek(bytes, start);
        let mut lengths = [0; 320];
        let (literal_count, end) = match first >> 1 & 3 {
            1 => {
                for (symbols, length) in
                    [(0..144, 8), (144..256, 9), (256..280, 7), (280..288, 8), (288..320, 5)]
                {
                    lengths[symbols].fill(length);
                }
                (288, start + 3)
            }
            2 => read_lengths(bytes, start + 3, &mut lengths)?,
            _ => return None,
        };
        let (literals, distances) = lengths.split_at(literal_count);
        let (literals, distances) = (Code::new(literals)?, Code::new(distances)?);
        let header = Self { is_final: first & 1 == 1, length: end - start, literals, distances };
        (end <= bytes.len() * 8).then_some(header)
    }
}

/// Reads the code lengths of a dynamic block. Returns how many are of the first code, and the bit after them.
fn read_lengths(bytes: &[u8], mut at: usize, lengths: &mut [u8; 320]) -> Option<(usize, usize)> {
    let take = |at: &mut usize, count: u32| {
        *at += count as usize;
        lowest(peek(bytes, *at - count as usize), count) as usize
    };
    let literal_count = take(&mut at, 5) + 257;
    let total = literal_count + take(&mut at, 5) + 1;
    let mut length_lengths = [0; LENGTH_ORDER.len()];
    for symbol in &LENGTH_ORDER[..take(&mut at, 4) + 4] {
        length_lengths[*symbol] = take(&mut at, 3) as u8;
    }
    let code = Code::new(&length_lengths)?;
    let mut filled = 0_usize;
    while filled < total {
        let word = code.decode(peek(bytes, at))?;
        at += word.length as usize;
        let (length, count) = match word.symbol {
            16 => (lengths[filled.checked_sub(1)?], 3 + take(&mut at, 2)),
            17 => (0, 3 + take(&mut at, 3)),
            18 => (0, 11 + take(&mut at, 7)),
            length => (length as u8, 1),
        };
        lengths[..total].get_mut(filled..filled + count)?.fill(length);
        filled += count;
    }
    Some((literal_count, at))
}
