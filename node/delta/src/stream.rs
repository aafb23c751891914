//! A whole delta as one stream of bytes: all segments in order, each after its length in four bytes, little endian.

use std::io::{self, Cursor, Read, Seek, Write};

use crate::error::DeltaError;
use crate::plan::Plan;
use crate::segment::{MAX_SEGMENT_SIZE, Segment, max_segments};

/// Writes the delta to `target` from the base that resembles it most, and returns the index of that base. `None`: no
/// base resembles it, and nothing was written.
///
/// # Errors
/// A reader or the writer failed.
pub fn diff<B: Read + Seek>(
    bases: &mut [B],
    mut target: impl Read + Seek,
    mut delta: impl Write,
) -> Result<Option<usize>, DeltaError> {
    let Some(plan) = Plan::new(bases, &mut target)? else { return Ok(None) };
    for index in 0..plan.segment_count() {
        let segment = plan.segment(index, &mut bases[plan.base()], &mut target)?;
        delta.write_all(&(segment.as_bytes().len() as u32).to_le_bytes())?;
        delta.write_all(segment.as_bytes())?;
    }
    Ok(Some(plan.base()))
}

/// Returns a reader of the `size` bytes of the target. They are wrong if the delta or the base is: check them. An
/// invalid delta gives the error `InvalidData`.
pub fn apply<B: Read + Seek, D: Read>(base: B, delta: D, size: u64) -> Rebuilt<B, D> {
    Rebuilt { base, delta, size, offset: 0, segments_left: max_segments(size), unread: Cursor::default() }
}

/// See [`apply`].
pub struct Rebuilt<B, D> {
    base: B,
    delta: D,
    size: u64,
    /// Start of the next segment in the target.
    offset: u64,
    segments_left: u64,
    unread: Cursor<Vec<u8>>,
}

impl<B: Read + Seek, D: Read> Rebuilt<B, D> {
    fn apply_next(&mut self) -> Result<Vec<u8>, DeltaError> {
        let mut read = |size: usize| {
            let mut bytes = Vec::new();
            self.delta.by_ref().take(size.min(MAX_SEGMENT_SIZE) as u64).read_to_end(&mut bytes)?;
            if bytes.len() == size { Ok(bytes) } else { Err(DeltaError::Invalid("it is cut off")) }
        };
        let length = read(4)?.first_chunk().map_or(0, |length| u32::from_le_bytes(*length));
        let segment = Segment::parse(read(length as usize)?)?;
        let range = segment.range();
        if range.start != self.offset || range.end > self.size || self.segments_left == 0 {
            return Err(DeltaError::Invalid("its segments do not add up to the blob"));
        }
        (self.offset, self.segments_left) = (range.end, self.segments_left - 1);
        segment.apply(&mut self.base)
    }
}

impl<B: Read + Seek, D: Read> Read for Rebuilt<B, D> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.position() == self.unread.get_ref().len() as u64 && self.offset < self.size {
            self.unread = Cursor::new(self.apply_next()?);
        }
        self.unread.read(buffer)
    }
}
