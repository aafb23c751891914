//! Converts the symbols of a deflate block to tokens and back. A rebuild spends most of its time here.
//!
//! A literal is its byte. A match has four bytes: [`ESCAPE`], its length minus 3, and its distance minus 1 in 15 bits,
//! little endian. The 16th bit marks the two exceptions: with the length byte 255, the longer of the two codes for the
//! length 258, and otherwise the literal [`ESCAPE`].

use std::hint::select_unpredictable;

use crate::bits::{BitWriter, lowest, peek};
use crate::huffman::{BlockHeader, Code, Codeword};

/// Rare in text and in programs.
const ESCAPE: u8 = 0xa7;
const EXCEPTION: u32 = 1 << 31;
const END_OF_BLOCK: usize = 256;
/// The symbol for the lengths 227 to 257. With all its extra bits set, it also means 258.
const LONGEST_LENGTHS: usize = 284;

/// Size of the tokens that one call of [`Decoder::decode`] returns, in bytes; the last token may exceed it.
pub(crate) const RUN_SIZE: usize = 64 << 10;
const LITERAL_TABLE_SIZE: usize = 1 << 12;
const DISTANCE_TABLE_SIZE: usize = 1 << 10;

/// Returns the first length minus 3 that a symbol stands for, and the number of its extra bits (RFC 1951 §3.2.5).
fn length_range(symbol: usize) -> Option<(u32, u32)> {
    match symbol.checked_sub(257)? as u32 {
        index @ 0..8 => Some((index, 0)),
        index @ 8..28 => Some(((4 + index % 4) << (index / 4 - 1), index / 4 - 1)),
        28 => Some((255, 0)),
        _ => None,
    }
}

/// Returns the first distance minus 1 that a symbol stands for, and the number of its extra bits.
fn distance_range(symbol: usize) -> Option<(u32, u32)> {
    match symbol as u32 {
        index @ 0..4 => Some((index, 0)),
        index @ 4..30 => Some(((2 + index % 2) << (index / 2 - 1), index / 2 - 1)),
        _ => None,
    }
}

/// Marks an entry of the decoder's table that is a literal other than [`ESCAPE`].
const LITERAL: u32 = 1 << 15;

/// Returns an entry of the decoder's tables. From the lowest byte: the number of bits with the extra ones, the length
/// of the code, and the first value.
fn table_entry(word: Codeword, (first, extra): (u32, u32)) -> u32 {
    first << 16 | word.length << 8 | (word.length + extra)
}

/// Returns the value of a table entry whose code and extra bits begin `bits`.
#[inline]
fn value_of(entry: u32, bits: u64) -> u32 {
    (entry >> 16) + (lowest(bits, entry & 63) >> (entry >> 8 & 63)) as u32
}

/// Why a run of tokens ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunEnd {
    /// The block goes on.
    Paused,
    EndOfBlock,
    /// The next bits are no symbol.
    Invalid,
}

/// Decodes the symbols of one block after the other.
pub(crate) struct Decoder {
    /// Frequent symbols. The entry of any other is 0.
    literals: [u32; LITERAL_TABLE_SIZE],
    distances: [u32; DISTANCE_TABLE_SIZE],
    run: [u8; RUN_SIZE + 4],
}

impl Decoder {
    pub(crate) fn new() -> Box<Self> {
        Box::new(Self { literals: [0; _], distances: [0; _], run: [0; _] })
    }

    pub(crate) fn begin_block(&mut self, header: &BlockHeader) {
        header.literals.fill_table(&mut self.literals, |word| match u8::try_from(word.symbol) {
            Ok(ESCAPE) => 0,
            Ok(literal) => LITERAL | table_entry(word, (literal.into(), 0)),
            Err(_) if word.symbol == LONGEST_LENGTHS => 0,
            Err(_) => length_range(word.symbol).map_or(0, |range| table_entry(word, range)),
        });
        let entry = |word: Codeword| distance_range(word.symbol).map_or(0, |range| table_entry(word, range));
        header.distances.fill_table(&mut self.distances, entry);
    }

    /// Decodes symbols from bit `at` on, but none that exceeds bit `end`. Moves `at` past them.
    pub(crate) fn decode(
        &mut self,
        header: &BlockHeader,
        bytes: &[u8],
        at: &mut usize,
        end: usize,
    ) -> (&[u8], RunEnd) {
        let mut filled = 0;
        let run_end = loop {
            (*at, filled) = self.decode_frequent(bytes, *at, end, filled);
            if filled >= RUN_SIZE || *at == end {
                break RunEnd::Paused;
            }
            let symbol = decode_any(header, peek(bytes, *at));
            let Some((token, length)) = symbol.filter(|(_, length)| *at + *length as usize <= end) else {
                break RunEnd::Invalid;
            };
            *at += length as usize;
            let Some(token) = token else { break RunEnd::EndOfBlock };
            self.run[filled..filled + 4].copy_from_slice(&token.to_le_bytes());
            filled += if token as u8 == ESCAPE { 4 } else { 1 };
        };
        (&self.run[..filled], run_end)
    }

    /// Decodes until the next symbol is not in the tables or near `end`. Returns the new `at` and `filled`.
    fn decode_frequent(
        &mut self,
        bytes: &[u8],
        mut at: usize,
        end: usize,
        mut filled: usize,
    ) -> (usize, usize) {
        let mut bits = peek(bytes, at);
        let mut entry = self.literals[bits as usize % LITERAL_TABLE_SIZE];
        while filled < RUN_SIZE && at + 64 < end {
            if entry & LITERAL != 0 {
                self.run[filled] = (entry >> 16) as u8;
                (at, filled, bits) = (at + (entry & 63) as usize, filled + 1, bits >> (entry & 63));
            } else {
                let rest = bits >> (entry & 63);
                let distance = self.distances[rest as usize % DISTANCE_TABLE_SIZE];
                if entry == 0 || distance == 0 {
                    break;
                }
                let token = u32::from(ESCAPE) | value_of(entry, bits) << 8 | value_of(distance, rest) << 16;
                self.run[filled..filled + 4].copy_from_slice(&token.to_le_bytes());
                at += ((entry & 63) + (distance & 63)) as usize;
                (filled, bits) = (filled + 4, rest >> (distance & 63));
            }
            // At most 40 of the 57 bits were used, so the look-up need not wait for new ones.
            entry = self.literals[bits as usize % LITERAL_TABLE_SIZE];
            bits = peek(bytes, at);
        }
        (at, filled)
    }
}

/// Returns the token with which `bits` begin, or none for the end of the block, and the number of its bits.
fn decode_any(header: &BlockHeader, bits: u64) -> Option<(Option<u32>, u32)> {
    let word = header.literals.decode(bits)?;
    match u8::try_from(word.symbol) {
        Ok(ESCAPE) => return Some((Some(EXCEPTION | u32::from(ESCAPE)), word.length)),
        Ok(literal) => return Some((Some(literal.into()), word.length)),
        Err(_) if word.symbol == END_OF_BLOCK => return Some((None, word.length)),
        Err(_) => {}
    }
    let length = table_entry(word, length_range(word.symbol)?);
    let rest = bits >> (length & 63);
    let distance = header.distances.decode(rest)?;
    let distance = table_entry(distance, distance_range(distance.symbol)?);
    let is_exception = word.symbol == LONGEST_LENGTHS && value_of(length, bits) == 255;
    let token = u32::from(ESCAPE) | value_of(length, bits) << 8 | value_of(distance, rest) << 16;
    Some((Some(if is_exception { token | EXCEPTION } else { token }), (length & 63) + (distance & 63)))
}

/// Encodes tokens with the codes of one block. A token without a code gives wrong bits, which the caller's hash shows.
pub(crate) struct Encoder {
    /// Bits and their number: for literals, then for lengths with their extra bits.
    literals: [(u32, u32); 512],
    /// By [`distance_index`]. The entry 256 is for no distance, and has no bits.
    distances: [DistanceCode; 512],
    end_of_block: (u32, u32),
    longer_258: (u32, u32),
}

/// The bits for a distance are `offset + (distance << code_length)`.
#[derive(Clone, Copy, Default)]
struct DistanceCode {
    offset: u32,
    code_length: u8,
    length: u8,
}

/// Distances above 256 have one symbol for at least 128 values.
#[inline]
fn distance_index(distance: u32) -> usize {
    select_unpredictable(distance < 256, distance, 256 + distance / 128) as usize % 512
}

impl Encoder {
    pub(crate) fn new(header: &BlockHeader) -> Self {
        let mut encoder = Self {
            literals: [(0, 0); _],
            distances: distance_codes(&header.distances),
            end_of_block: (0, 0),
            longer_258: (0, 0),
        };
        for &Codeword { symbol, bits, length } in &header.literals.words {
            match (symbol, length_range(symbol)) {
                (..END_OF_BLOCK, _) => encoder.literals[symbol] = (bits, length),
                (END_OF_BLOCK, _) => encoder.end_of_block = (bits, length),
                (_, None) => {}
                (_, Some((first, extra))) => {
                    for more in 0..1 << extra {
                        let code = match (symbol, first + more) {
                            (LONGEST_LENGTHS, 255) => &mut encoder.longer_258,
                            (_, value) => &mut encoder.literals[256 + value as usize],
                        };
                        *code = (bits | more << length, length + extra);
                    }
                }
            }
        }
        encoder
    }

    pub(crate) fn encode(&self, tokens: &[u8], writer: &mut BitWriter<'_>) {
        writer.locally(|writer| {
            let mut at = 0;
            while at < tokens.len() {
                let token = match tokens.get(at..at + 4).and_then(<[u8]>::first_chunk) {
                    Some(token) => u32::from_le_bytes(*token),
                    None => peek(tokens, at * 8) as u32,
                };
                if token & (EXCEPTION | 0xff) == EXCEPTION | u32::from(ESCAPE) {
                    let (bits, count) = self.exception(token);
                    writer.write(bits, count);
                    at += 4;
                    continue;
                }
                // Without branches: the processor cannot predict whether a literal or a match is next.
                let is_match = token as u8 == ESCAPE;
                let first = select_unpredictable(is_match, 256 | token >> 8 & 0xff, token & 0xff);
                let distance = select_unpredictable(is_match, token >> 16, 0);
                let code = self.distances[select_unpredictable(is_match, distance_index(distance), 256)];
                let (bits, count) = join(self.literals[first as usize], code, distance);
                writer.write(bits, count);
                at += select_unpredictable(is_match, 4, 1);
            }
        });
    }

    #[cold]
    fn exception(&self, token: u32) -> (u64, u32) {
        let distance = (token & !EXCEPTION) >> 16;
        match token >> 8 & 0xff {
            255 => join(self.longer_258, self.distances[distance_index(distance)], distance),
            _ => join(self.literals[usize::from(ESCAPE)], DistanceCode::default(), 0),
        }
    }

    pub(crate) fn end_block(&self, writer: &mut BitWriter<'_>) {
        writer.write(self.end_of_block.0.into(), self.end_of_block.1);
    }
}

/// Returns the bits of a literal or length followed by those of a distance, and their number.
#[inline]
fn join((bits, count): (u32, u32), code: DistanceCode, distance: u32) -> (u64, u32) {
    let distance_bits = code.offset.wrapping_add(distance << code.code_length);
    (u64::from(bits) | u64::from(distance_bits) << count, count + u32::from(code.length))
}

fn distance_codes(code: &Code) -> [DistanceCode; 512] {
    let mut codes = [DistanceCode::default(); 512];
    for word in &code.words {
        let Some((first, extra)) = distance_range(word.symbol) else { continue };
        codes[distance_index(first)..=distance_index(first + (1 << extra) - 1)].fill(DistanceCode {
            offset: word.bits.wrapping_sub(first << word.length),
            code_length: word.length as u8,
            length: (word.length + extra) as u8,
        });
    }
    codes
}
