//! Reads the members of a gzip file (RFC 1952) and their deflate blocks as tokens and a layout.
//!
//! Nothing is lost: from the first bit that cannot be parsed, the rest is taken as plain bytes. Tokens need no earlier
//! content, so reading can begin wherever a step has ended.

use crate::bits::{lowest, peek};
use crate::error::DeltaError;
use crate::huffman::BlockHeader;
use crate::layout::{self, Step, Tokenized};
use crate::symbols::{Decoder, RUN_SIZE, RunEnd};

/// One step reads fewer bytes than this: a token of one byte has at most 15 bits.
pub(crate) const MAX_STEP_SIZE: usize = 2 * RUN_SIZE + 1024;
/// Longest name or comment in a gzip header, in bytes.
const MAX_TEXT_SIZE: usize = 4096;
/// Checksum and length at the end of a member, in bytes.
const TRAILER_SIZE: usize = 8;

/// The next part of a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Member,
    Block,
    /// Symbols of the block whose header begins at this bit of the blob.
    Symbols(u64),
    Plain,
}

/// Bytes of a blob in memory.
#[derive(Clone, Copy)]
pub(crate) struct Window<'a> {
    pub(crate) bytes: &'a [u8],
    /// Bits of the blob at which `bytes` begin, and at which reading ends.
    pub(crate) start: u64,
    pub(crate) end: u64,
}

pub(crate) struct Tokenizer {
    /// The next bit of the blob.
    pub(crate) position: u64,
    pub(crate) next: Next,
    header: Option<BlockHeader>,
    decoder: Box<Decoder>,
}

impl Tokenizer {
    /// Before the first step at [`Next::Symbols`], call [`Tokenizer::use_codes`].
    pub(crate) fn new(position: u64, next: Next) -> Self {
        Self { position, next, header: None, decoder: Decoder::new() }
    }

    pub(crate) fn use_codes(&mut self, header: BlockHeader) {
        self.decoder.begin_block(&header);
        self.header = Some(header);
    }

    /// Reads the next bits, which `window` must contain. Each step advances, or leads to plain bytes.
    pub(crate) fn step(&mut self, window: Window<'_>, out: &mut Tokenized) {
        let Window { bytes, start, end } = window;
        let (mut at, end) = ((self.position - start) as usize, (end - start) as usize);
        let whole_bytes = &bytes[..end / 8];
        self.next = match self.next {
            Next::Member => match whole_bytes.get(at / 8..).and_then(member_header_size) {
                Some(size) if at.is_multiple_of(8) => {
                    out.add_tokens(Step::Plain, &bytes[at / 8..][..size]);
                    at += size * 8;
                    Next::Block
                }
                _ => Next::Plain,
            },
            Next::Block if peek(bytes, at) & 0b110 == 0 => stored_block(whole_bytes, &mut at, out),
            Next::Block => match BlockHeader::read(bytes, at).filter(|header| at + header.length <= end) {
                Some(header) => {
                    out.add_bits(Step::Header, bytes, at..at + header.length);
                    at += header.length;
                    self.use_codes(header);
                    Next::Symbols(self.position)
                }
                None => Next::Plain,
            },
            Next::Symbols(_) => self.symbols(bytes, &mut at, end, out),
            Next::Plain if !at.is_multiple_of(8) || end - at < 8 => {
                let next_byte = (at + 1).next_multiple_of(8).min(end);
                out.add_bits(Step::Bits, bytes, std::mem::replace(&mut at, next_byte)..next_byte);
                Next::Plain
            }
            Next::Plain => {
                let plain = &bytes[at / 8..whole_bytes.len().min(at / 8 + RUN_SIZE)];
                out.add_tokens(Step::Plain, plain);
                at += plain.len() * 8;
                Next::Plain
            }
        };
        self.position = start + at as u64;
    }

    fn symbols(&mut self, bytes: &[u8], at: &mut usize, end: usize, out: &mut Tokenized) -> Next {
        let Some(header) = &self.header else { return Next::Plain };
        let (tokens, run_end) = self.decoder.decode(header, bytes, at, end);
        out.add_tokens(if run_end == RunEnd::EndOfBlock { Step::LastSymbols } else { Step::Symbols }, tokens);
        match run_end {
            RunEnd::Paused => self.next,
            RunEnd::Invalid => Next::Plain,
            RunEnd::EndOfBlock => after_block(header.is_final, &bytes[..end / 8], at, out),
        }
    }
}

/// Returns the size of the gzip header with which `bytes` begin.
fn member_header_size(bytes: &[u8]) -> Option<usize> {
    let [0x1f, 0x8b, 8, flags, ..] = *bytes else { return None };
    let [has_checksum, has_extra, has_name, has_comment] = [2, 4, 8, 16].map(|flag| flags & flag != 0);
    let mut size = 10;
    if has_extra {
        size += 2 + usize::from(u16::from_le_bytes(*bytes.get(size..)?.first_chunk()?));
    }
    for _ in 0..usize::from(has_name) + usize::from(has_comment) {
        size += 1 + bytes.get(size..)?.iter().take(MAX_TEXT_SIZE).position(|byte| *byte == 0)?;
    }
    size += 2 * usize::from(has_checksum);
    (size <= bytes.len()).then_some(size)
}

fn stored_block(bytes: &[u8], at: &mut usize, out: &mut Tokenized) -> Next {
    let lengths_at = (*at + 3).next_multiple_of(8);
    let (lengths, start) = (peek(bytes, lengths_at), lengths_at / 8 + 4);
    let is_valid = lengths as u16 == !(lengths >> 16) as u16;
    let content = bytes.get(start..start + lowest(lengths, 16) as usize);
    let Some(content) = content.filter(|_| is_valid) else { return Next::Plain };
    let is_final = peek(bytes, *at) & 1 == 1;
    out.add_bits(Step::Bits, bytes, *at..start * 8);
    out.add_tokens(Step::Plain, content);
    *at = (start + content.len()) * 8;
    after_block(is_final, bytes, at, out)
}

/// Reads the padding and the trailer after the final block of a member.
fn after_block(is_final: bool, bytes: &[u8], at: &mut usize, out: &mut Tokenized) -> Next {
    if !is_final {
        return Next::Block;
    }
    let start = at.div_ceil(8);
    let Some(trailer) = bytes.get(start..start + TRAILER_SIZE) else { return Next::Plain };
    out.add_bits(Step::Bits, bytes, *at..start * 8);
    out.add_tokens(Step::Plain, trailer);
    *at = (start + TRAILER_SIZE) * 8;
    Next::Member
}

/// Converts a blob in memory to tokens and back, for tests. Returns the result, and whether the blob is gzip to its
/// end.
///
/// # Errors
/// Only after a fault in this crate.
pub fn round_trip(blob: &[u8]) -> Result<(Vec<u8>, bool), DeltaError> {
    let window = Window { bytes: blob, start: 0, end: blob.len() as u64 * 8 };
    let (mut tokenizer, mut out) = (Tokenizer::new(0, Next::Member), Tokenized::default());
    while tokenizer.position < window.end {
        tokenizer.step(window, &mut out);
    }
    Ok((layout::write(&out.layout, &out.tokens, blob.len())?, tokenizer.next == Next::Member))
}
