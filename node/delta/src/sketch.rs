//! Divides a blob into regions, and samples the tokens of each, to find similar regions in another blob.
//!
//! A sample is the rolling hash of 32 bytes (a gear hash, as in FastCDC). The hash itself decides whether it is taken,
//! so equal content gives equal samples wherever it is. Hashes of whole chunks would not do: after a rebuild, each file
//! of a layer has another time.

use std::io::{self, Read, Seek, SeekFrom};

use crate::layout::Tokenized;
use crate::span::Span;
use crate::tokens::{MAX_STEP_SIZE, Next, Tokenizer, Window};

/// A region ends with the first step after this many bytes of tokens and layout.
const REGION_SIZE: usize = 128 << 10;
/// Bytes that are read at once.
const READ_SIZE: u64 = 1 << 20;

/// A random number for each byte (SplitMix64).
const GEAR: [u64; 256] = {
    let (mut table, mut index) = ([0; 256], 0);
    while index < table.len() {
        let mut value = (index as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        table[index] = value ^ value >> 31;
        index += 1;
    }
    table
};

pub(crate) struct Region {
    pub(crate) span: Span,
    /// Bytes of tokens and layout.
    pub(crate) size: usize,
    /// Sorted, each once.
    pub(crate) samples: Vec<u32>,
}

/// Reads the regions of a blob in order.
pub(crate) struct Regions<R> {
    blob: R,
    size: u64,
    /// Average distance of samples, in bytes.
    spacing: u64,
    /// Bytes of the blob from `buffer_start` on.
    buffer: Vec<u8>,
    buffer_start: u64,
    tokenizer: Tokenizer,
    tokenized: Tokenized,
}

impl<R: Read + Seek> Regions<R> {
    pub(crate) fn new(mut blob: R, spacing: u64) -> io::Result<Self> {
        let size = blob.seek(SeekFrom::End(0))?;
        blob.rewind()?;
        let (tokenizer, tokenized) = (Tokenizer::new(0, Next::Member), Tokenized::default());
        Ok(Self { blob, size, spacing, buffer: Vec::new(), buffer_start: 0, tokenizer, tokenized })
    }

    pub(crate) fn next(&mut self) -> io::Result<Option<Region>> {
        let (start, first) = (self.tokenizer.position, self.tokenizer.next);
        self.tokenized.clear();
        while self.tokenizer.position < self.size * 8 && self.tokenized.size() < REGION_SIZE {
            self.read_ahead()?;
            let start = self.buffer_start * 8;
            let window = Window { bytes: &self.buffer, start, end: start + self.buffer.len() as u64 * 8 };
            self.tokenizer.step(window, &mut self.tokenized);
        }
        let span = Span { start, end: self.tokenizer.position, first };
        let samples = samples(&self.tokenized.tokens, self.spacing);
        Ok((span.end > start).then_some(Region { span, size: self.tokenized.size(), samples }))
    }

    /// Ensures that the buffer has all bytes of the next step.
    fn read_ahead(&mut self) -> io::Result<()> {
        let used = (self.tokenizer.position / 8 - self.buffer_start) as usize;
        let unread = self.size - self.buffer_start - self.buffer.len() as u64;
        if unread == 0 || self.buffer.len() - used >= MAX_STEP_SIZE {
            return Ok(());
        }
        self.buffer.drain(..used);
        self.buffer_start += used as u64;
        let kept = self.buffer.len();
        self.buffer.resize(kept + unread.min(READ_SIZE) as usize, 0);
        self.blob.read_exact(&mut self.buffer[kept..])
    }
}

fn samples(tokens: &[u8], spacing: u64) -> Vec<u32> {
    let (mut hash, below, mut samples) = (0_u64, u64::MAX / spacing, Vec::new());
    for byte in tokens {
        hash = (hash << 2).wrapping_add(GEAR[usize::from(*byte)]);
        if hash < below {
            samples.push((hash >> 32) as u32 ^ hash as u32);
        }
    }
    samples.sort_unstable();
    samples.dedup();
    // A blob could be made to have a sample at each byte.
    samples.truncate(2 * tokens.len() / spacing as usize + 8);
    samples.shrink_to_fit();
    samples
}
