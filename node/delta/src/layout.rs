//! The *layout* says how tokens become the bytes of a blob. It has all that gzip and deflate leave open, bit for bit.
//!
//! It is kept apart from the tokens: after a change, blocks end at other places, while the tokens are the same.
//! Each step is one byte for its kind, a number in four bytes, little endian, and for some kinds that many bits.

use std::ops::Range;

use crate::bits::{BitWriter, lowest, peek};
use crate::error::DeltaError;
use crate::huffman::BlockHeader;
use crate::symbols::Encoder;

#[derive(Clone, Copy)]
pub(crate) enum Step {
    /// Writes the bits that follow.
    Bits = 0,
    /// Writes the header of a block that follows, and uses its codes from now on.
    Header = 1,
    /// Like `Header`, but writes nothing: the block began in an earlier segment.
    Codes = 2,
    /// Encodes that many bytes of tokens.
    Symbols = 3,
    /// Like `Symbols`, and ends the block.
    LastSymbols = 4,
    /// Writes that many bytes of tokens as they are.
    Plain = 5,
}

const STEPS: [Step; 6] =
    [Step::Bits, Step::Header, Step::Codes, Step::Symbols, Step::LastSymbols, Step::Plain];

/// A part of a blob in the form in which it is compared.
#[derive(Default)]
pub(crate) struct Tokenized {
    pub(crate) layout: Vec<u8>,
    pub(crate) tokens: Vec<u8>,
}

impl Tokenized {
    /// In bytes.
    pub(crate) fn size(&self) -> usize {
        self.layout.len() + self.tokens.len()
    }

    pub(crate) fn clear(&mut self) {
        self.layout.clear();
        self.tokens.clear();
    }

    /// Adds a step with the bits `range` of `bytes`.
    pub(crate) fn add_bits(&mut self, step: Step, bytes: &[u8], range: Range<usize>) {
        if !range.is_empty() {
            self.add_step(step, range.len());
            let byte = |at: usize| lowest(peek(bytes, at), (range.end - at).min(8) as u32) as u8;
            self.layout.extend(range.clone().step_by(8).map(byte));
        }
    }

    pub(crate) fn add_tokens(&mut self, step: Step, tokens: &[u8]) {
        self.add_step(step, tokens.len());
        self.tokens.extend_from_slice(tokens);
    }

    fn add_step(&mut self, step: Step, number: usize) {
        self.layout.push(step as u8);
        self.layout.extend((number as u32).to_le_bytes());
    }
}

/// Returns the `length` bytes that a layout and its tokens describe. Bits of a last, incomplete byte are left out.
pub(crate) fn write(layout: &[u8], tokens: &[u8], length: usize) -> Result<Vec<u8>, DeltaError> {
    let mut bytes = vec![0; length + BitWriter::SLACK];
    let mut writer = BitWriter::new(&mut bytes);
    let is_valid = write_steps(layout, tokens, &mut writer).is_some() && writer.length() == length;
    bytes.truncate(length);
    if is_valid { Ok(bytes) } else { Err(DeltaError::Invalid("its tokens do not fit their layout")) }
}

fn write_steps(mut layout: &[u8], mut tokens: &[u8], writer: &mut BitWriter<'_>) -> Option<()> {
    let mut encoder = None;
    let mut is_first_block = true;
    while let Some(kind) = layout.split_off_first() {
        let number = u32::from_le_bytes(*layout.split_off(..4)?.first_chunk()?) as usize;
        match STEPS.get(usize::from(*kind))? {
            Step::Bits => writer.copy_bits(layout.split_off(..number.div_ceil(8))?, number),
            // More of these would cost time without giving a byte.
            Step::Codes if !is_first_block => return None,
            step @ (Step::Header | Step::Codes) => {
                let bits = layout.split_off(..number.div_ceil(8))?;
                let header = BlockHeader::read(bits, 0).filter(|header| header.length == number)?;
                (encoder, is_first_block) = (Some(Encoder::new(&header)), false);
                if matches!(step, Step::Header) {
                    writer.copy_bits(bits, number);
                }
            }
            step @ (Step::Symbols | Step::LastSymbols) => {
                let encoder = encoder.as_ref()?;
                encoder.encode(tokens.split_off(..number)?, writer);
                if matches!(step, Step::LastSymbols) {
                    encoder.end_block(writer);
                }
            }
            Step::Plain => writer.copy_bytes(tokens.split_off(..number)?).then_some(())?,
        }
    }
    tokens.is_empty().then_some(())
}
