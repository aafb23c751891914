//! A *span* is a part of a blob that can be read as tokens without reading what comes before it.

use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;

use crate::error::DeltaError;
use crate::huffman::{BlockHeader, MAX_HEADER_SIZE};
use crate::layout::{Step, Tokenized};
use crate::tokens::{Next, Tokenizer, Window};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    /// Bits of the blob.
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// The part of the blob at `start`.
    pub(crate) first: Next,
}

impl Span {
    /// Returns the bytes that the span rebuilds: its first byte, but not an incomplete last one.
    pub(crate) fn bytes(&self) -> Range<u64> {
        self.start / 8..self.end / 8
    }

    /// Returns the three numbers by which a segment names the span.
    pub(crate) fn to_numbers(self) -> [u64; 3] {
        let first = match self.first {
            Next::Member => 0,
            Next::Block => 1,
            Next::Plain => 2,
            Next::Symbols(header) => 3 + header,
        };
        [self.start, self.end, first]
    }

    pub(crate) fn from_numbers([start, end, first]: [u64; 3]) -> Option<Self> {
        let first = match first {
            0 => Next::Member,
            1 => Next::Block,
            2 => Next::Plain,
            _ => Next::Symbols(Some(first - 3).filter(|header| *header < start)?),
        };
        (start < end).then_some(Self { start, end, first })
    }

    /// Appends the span's tokens to `out`, and returns the bytes that it has read. The caller limits their number.
    ///
    /// # Errors
    /// [`DeltaError::Invalid`] if the span is not in the blob, or `out` exceeds `max_size`.
    pub(crate) fn read(
        &self,
        blob: &mut (impl Read + Seek),
        out: &mut Tokenized,
        max_size: usize,
    ) -> Result<Vec<u8>, DeltaError> {
        let mut tokenizer = Tokenizer::new(self.start, self.first);
        if let Next::Symbols(header) = self.first {
            let end = (header / 8 + MAX_HEADER_SIZE as u64).min(self.start.div_ceil(8));
            let (bytes, at) = (read_bytes(blob, header / 8..end)?, (header % 8) as usize);
            let header =
                BlockHeader::read(&bytes, at).ok_or(DeltaError::Invalid("it is for another base"))?;
            out.add_bits(Step::Codes, &bytes, at..at + header.length);
            tokenizer.use_codes(header);
        }
        let bytes = read_bytes(blob, self.start / 8..self.end.div_ceil(8))?;
        out.add_bits(Step::Bits, &bytes, 0..(self.start % 8) as usize);
        let window = Window { bytes: &bytes, start: self.start / 8 * 8, end: self.end };
        while tokenizer.position < self.end {
            tokenizer.step(window, out);
            if out.size() > max_size {
                return Err(DeltaError::Invalid("it needs too much of its base at once"));
            }
        }
        Ok(bytes)
    }
}

pub(crate) fn read_bytes(blob: &mut (impl Read + Seek), range: Range<u64>) -> Result<Vec<u8>, DeltaError> {
    if range.end > blob.seek(SeekFrom::End(0))? {
        return Err(DeltaError::Invalid("it is for a longer base"));
    }
    let mut bytes = vec![0; usize::try_from(range.end - range.start).map_err(io::Error::other)?];
    blob.seek(SeekFrom::Start(range.start))?;
    blob.read_exact(&mut bytes)?;
    Ok(bytes)
}
