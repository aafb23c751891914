//! A *segment* rebuilds one range of the target, independently of other segments.
//!
//! It begins with numbers of eight bytes, little endian: start and end of the range, the sizes of its layout and its
//! tokens, the number of spans of the base, and three numbers for each span. A zstd frame with layout and tokens
//! follows, whose prefix is the tokens and then the layout of these spans. A segment without spans has the bytes of the
//! range instead.

use std::io::{Read, Seek};
use std::ops::Range;

use zstd::zstd_safe::{CCtx, CParameter, DCtx, compress_bound};

use crate::error::DeltaError;
use crate::layout::{self, Tokenized};
use crate::span::{Span, read_bytes};

/// A segment ends with the first region after this many bytes of tokens and layout.
pub(crate) const TOKENS_PER_SEGMENT: usize = 4 << 20;
/// Limit in bytes for a segment, for its range, and for its tokens with their layout. A byte of tokens has up to 15
/// bits.
pub const MAX_SEGMENT_SIZE: usize = 9 << 20;
/// Limit in bytes for the spans of the base that one segment needs, and for their tokens with their layout.
pub(crate) const MAX_BASE_SIZE: usize = 24 << 20;
pub(crate) const MAX_BASE_SPANS: usize = 128;
/// No segment but the last rebuilds fewer bytes: a byte gives at most 16 bytes of tokens, or 24 of layout.
const MIN_RANGE_SIZE: u64 = 128 << 10;

/// Returns how many segments a delta for a target of `size` bytes can have. More would only cost the receiver's time.
pub fn max_segments(size: u64) -> u64 {
    size / MIN_RANGE_SIZE + 1
}

pub struct Segment {
    range: Range<u64>,
    layout_size: usize,
    tokens_size: usize,
    base_spans: Vec<Span>,
    /// The whole segment, and the offset of what follows the numbers.
    bytes: Vec<u8>,
    content_at: usize,
}

impl Segment {
    /// Parses a segment and checks its limits.
    ///
    /// # Errors
    /// [`DeltaError::Invalid`].
    pub fn parse(bytes: Vec<u8>) -> Result<Self, DeltaError> {
        let parse = move || {
            let mut numbers = bytes.as_chunks().0.iter().map(|number| u64::from_le_bytes(*number));
            let range = numbers.next()?..numbers.next()?;
            let mut size = |max: usize| usize::try_from(numbers.next()?).ok().filter(|size| *size <= max);
            let layout_size = size(MAX_SEGMENT_SIZE)?;
            let (tokens_size, span_count) = (size(MAX_SEGMENT_SIZE - layout_size)?, size(MAX_BASE_SPANS)?);
            let span = |_| Span::from_numbers([numbers.next()?, numbers.next()?, numbers.next()?]);
            let base_spans: Vec<Span> = (0..span_count).map(span).collect::<Option<_>>()?;
            let base_bits = base_spans.iter().map(|span| span.end - span.start).fold(0, u64::saturating_add);
            let fits = range.end.checked_sub(range.start)? <= MAX_SEGMENT_SIZE as u64
                && base_bits / 8 <= MAX_BASE_SIZE as u64
                && bytes.len() <= MAX_SEGMENT_SIZE;
            let content_at = (5 + 3 * span_count) * 8;
            fits.then_some(Self { range, layout_size, tokens_size, base_spans, bytes, content_at })
        };
        parse().ok_or(DeltaError::Invalid("a segment is cut off or exceeds a limit"))
    }

    /// Returns the bytes of the target that the segment rebuilds.
    pub fn range(&self) -> Range<u64> {
        self.range.clone()
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the bytes of [`Segment::range`]. They are wrong if the segment or the base is: check them.
    ///
    /// # Errors
    /// [`DeltaError::Invalid`], or the reader failed.
    pub fn apply(&self, base: &mut (impl Read + Seek)) -> Result<Vec<u8>, DeltaError> {
        self.apply_to_prefix(&read_prefix(base, &self.base_spans)?)
    }

    fn apply_to_prefix(&self, prefix: &[u8]) -> Result<Vec<u8>, DeltaError> {
        let (content, length) =
            (&self.bytes[self.content_at..], (self.range.end - self.range.start) as usize);
        let damaged = DeltaError::Invalid("a segment is damaged, or for another base");
        if self.base_spans.is_empty() {
            return if content.len() == length { Ok(content.to_vec()) } else { Err(damaged) };
        }
        let (mut context, size) = (DCtx::create(), self.layout_size + self.tokens_size);
        let mut tokenized = Vec::with_capacity(size);
        if context.ref_prefix(prefix).and_then(|_| context.decompress(&mut tokenized, content)) != Ok(size) {
            return Err(damaged);
        }
        let (layout, tokens) = tokenized.split_at(self.layout_size);
        layout::write(layout, tokens, length)
    }

    /// Returns the smaller of a compressed and a plain segment. A compressed one has been applied and compared.
    pub(crate) fn compute(
        (base, base_spans): (&mut (impl Read + Seek), &[Span]),
        (target, span): (&mut (impl Read + Seek), Span),
    ) -> Result<Self, DeltaError> {
        let range = span.bytes();
        if base_spans.is_empty() {
            return Self::new(&range, &Tokenized::default(), &[], &read_bytes(target, range.clone())?);
        }
        let mut tokenized = Tokenized::default();
        let mut bytes = span.read(target, &mut tokenized, MAX_SEGMENT_SIZE)?;
        bytes.truncate((range.end - range.start) as usize);
        let prefix = read_prefix(base, base_spans)?;
        let frame = compress(&prefix, &[tokenized.layout.as_slice(), &tokenized.tokens].concat());
        let is_right = |segment: &Self| {
            segment.bytes.len() < bytes.len()
                && segment.apply_to_prefix(&prefix).is_ok_and(|built| built == bytes)
        };
        match frame.and_then(|frame| Self::new(&range, &tokenized, base_spans, &frame).ok()).filter(is_right)
        {
            Some(segment) => Ok(segment),
            None => Self::new(&range, &Tokenized::default(), &[], &bytes),
        }
    }

    fn new(
        range: &Range<u64>,
        tokenized: &Tokenized,
        spans: &[Span],
        content: &[u8],
    ) -> Result<Self, DeltaError> {
        let sizes = [tokenized.layout.len(), tokenized.tokens.len(), spans.len()].map(|size| size as u64);
        let spans = spans.iter().flat_map(|span| span.to_numbers());
        let numbers = [range.start, range.end].into_iter().chain(sizes).chain(spans);
        let mut bytes: Vec<u8> = numbers.flat_map(u64::to_le_bytes).collect();
        bytes.extend_from_slice(content);
        Self::parse(bytes)
    }
}

fn read_prefix(base: &mut (impl Read + Seek), spans: &[Span]) -> Result<Vec<u8>, DeltaError> {
    // Only the pages that are written take memory, and the tokens never have to be moved.
    let mut prefix = Tokenized { layout: Vec::new(), tokens: Vec::with_capacity(2 * TOKENS_PER_SEGMENT) };
    for span in spans {
        span.read(base, &mut prefix, MAX_BASE_SIZE)?;
    }
    prefix.tokens.append(&mut prefix.layout);
    Ok(prefix.tokens)
}

fn compress(prefix: &[u8], content: &[u8]) -> Option<Vec<u8>> {
    let mut context = CCtx::create();
    let window_log = (prefix.len() + content.len()).next_power_of_two().ilog2().max(10);
    // With its usual tables, level 3 forgets most of the prefix. With these, it is within a tenth of level 12, at a
    // third of the time.
    for parameter in [
        CParameter::CompressionLevel(3),
        CParameter::WindowLog(window_log),
        CParameter::EnableLongDistanceMatching(true),
        CParameter::HashLog(21),
        CParameter::ChainLog(21),
    ] {
        context.set_parameter(parameter).ok()?;
    }
    let mut frame = Vec::with_capacity(compress_bound(content.len()));
    context.ref_prefix(prefix).and_then(|_| context.compress2(&mut frame, content)).ok()?;
    Some(frame)
}
