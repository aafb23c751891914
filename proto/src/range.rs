//! Parses byte ranges: of a blob to download (RFC 9110 §14), and of uploads in chunks (OCI distribution-spec, "Pushing
//! a blob in chunks").

use std::str::FromStr;

use crate::text::consists_of;

/// Maximum number of byte ranges in a request. A request with more gets 400.
///
/// podman requests a range for each changed part of a `zstd:chunked` layer, and sends fewer after a 400.
pub const MAX_RANGES: usize = 1024;

/// Range `start..end` of bytes; never empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ByteRange {
    pub start: u64,
    /// Offset after the last byte.
    pub end: u64,
}

impl ByteRange {
    /// Returns the number of bytes, which is at least 1 for a parsed range.
    pub fn len(&self) -> u64 {
        self.end - self.start
    }

    /// Returns whether the range is empty, which a parsed range never is.
    pub fn is_empty(&self) -> bool {
        self.end == self.start
    }
}

/// Part of a blob that a `Range` header selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangeSelection {
    /// The whole content, as without a header.
    Whole,
    /// At least one range, in the requested order. The ranges do not overlap.
    Parts(Vec<ByteRange>),
    /// No range selects an existing byte. The response is 416.
    Unsatisfiable,
    /// More than [`MAX_RANGES`] ranges. The response is 400, because the whole content could be a thousand times larger
    /// than the requested part.
    TooMany,
}

impl RangeSelection {
    /// Parses a `Range` header for content of `size` bytes.
    ///
    /// Malformed headers and unknown units select everything (RFC 9110 §14.2). So do ranges that overlap, so that no
    /// byte is sent twice. A last byte before the first one is [`RangeSelection::Unsatisfiable`].
    pub fn parse(header: &str, size: u64) -> Self {
        let Some((unit, list)) = header.split_once('=') else {
            return Self::Whole;
        };
        if !unit.trim().eq_ignore_ascii_case("bytes") || size == 0 {
            return Self::Whole;
        }
        // Empty elements of a list are ignored (RFC 9110 §5.6.1.2).
        let mut texts = list.split(',').map(str::trim).filter(|text| !text.is_empty()).peekable();
        if texts.peek().is_none() {
            return Self::Whole;
        }
        let mut parts: Vec<ByteRange> = Vec::new();
        for (count, text) in texts.enumerate() {
            if count == MAX_RANGES {
                return Self::TooMany;
            }
            match parse_one(text, size) {
                None => return Self::Whole,
                Some(None) => {}
                Some(Some(part)) => parts.push(part),
            }
        }
        if parts.is_empty() {
            return Self::Unsatisfiable;
        }
        let mut sorted = parts.clone();
        sorted.sort_by_key(|part| part.start);
        let overlap = sorted.windows(2).any(|pair| pair[1].start < pair[0].end);
        if overlap { Self::Whole } else { Self::Parts(parts) }
    }
}

/// Parses one range. `None`: malformed. `Some(None)`: well-formed, but selects no byte.
fn parse_one(text: &str, size: u64) -> Option<Option<ByteRange>> {
    let (first, last) = text.split_once('-')?;
    if first.is_empty() {
        let length = number(last)?;
        let start = size.saturating_sub(length);
        return Some((length > 0).then_some(ByteRange { start, end: size }));
    }
    let start = number(first)?;
    let last = if last.is_empty() { u64::MAX } else { number(last)? };
    if last < start || start >= size {
        return Some(None);
    }
    Some(Some(ByteRange { start, end: last.saturating_add(1).min(size) }))
}

/// Parses a number that consists of digits only. Numbers above 64 bits become `u64::MAX`.
fn number(text: &str) -> Option<u64> {
    is_number(text).then(|| text.parse().unwrap_or(u64::MAX))
}

fn is_number(text: &str) -> bool {
    consists_of(text, usize::MAX, |byte| byte.is_ascii_digit())
}

/// Value of the `Content-Range` header of an uploaded chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkRange {
    /// Offset of the chunk's first byte.
    pub start: u64,
    /// Offset of its last byte; never less than `start`.
    pub last: u64,
}

impl ChunkRange {
    /// Returns the number of bytes in the chunk, or `None` if it does not fit in 64 bits.
    pub fn byte_count(&self) -> Option<u64> {
        (self.last - self.start).checked_add(1)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a chunk's Content-Range is <first>-<last>, both inclusive")]
pub struct ChunkRangeError;

impl FromStr for ChunkRange {
    type Err = ChunkRangeError;

    /// Parses `<first>-<last>`. The prefix `bytes ` and the suffixes `/total` and `/*`, which old clients send, are
    /// ignored.
    fn from_str(text: &str) -> Result<Self, ChunkRangeError> {
        let text = text.strip_prefix("bytes ").unwrap_or(text);
        let text = match text.split_once('/') {
            Some((range, "*")) => range,
            Some((range, total)) if strict_number(total).is_some() => range,
            Some(_) => return Err(ChunkRangeError),
            None => text,
        };
        let (start, last) = text.split_once('-').ok_or(ChunkRangeError)?;
        let start = strict_number(start).ok_or(ChunkRangeError)?;
        let last = strict_number(last).ok_or(ChunkRangeError)?;
        if last < start { Err(ChunkRangeError) } else { Ok(Self { start, last }) }
    }
}

/// Returns the number of bytes that an upload has, by the `Range` header of its status. Registries send `0-0` both for
/// one byte and for none; it is read as 0 bytes.
pub fn received_bytes(range: &str) -> u64 {
    let last = range.rsplit('-').next().and_then(|last| last.parse::<u64>().ok());
    last.filter(|last| *last > 0).map_or(0, |last| last.saturating_add(1))
}

/// Parses a number of at most 64 bits that consists of digits only.
fn strict_number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| is_number(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parts(header: &str) -> Vec<(u64, u64)> {
        match RangeSelection::parse(header, 2048) {
            RangeSelection::Parts(parts) => parts.iter().map(|part| (part.start, part.end)).collect(),
            other => panic!("{header}: {other:?}"),
        }
    }

    #[test]
    fn the_table_of_the_checklist_holds() {
        assert_eq!(parts("bytes=500-1499"), [(500, 1500)]);
        assert_eq!(parts("bytes=500-"), [(500, 2048)]);
        assert_eq!(parts("bytes=-500"), [(1548, 2048)]);
        assert_eq!(parts("bytes=2000-5000"), [(2000, 2048)]);
        assert_eq!(parts("bytes=-5000"), [(0, 2048)]);
        assert_eq!(parts("bytes=0-9, 100-109"), [(0, 10), (100, 110)]);
        assert_eq!(parts("bytes=100-109,0-9"), [(100, 110), (0, 10)]);
        assert_eq!(parts("bytes=,0-9, ,100-109,"), [(0, 10), (100, 110)]);
        assert_eq!(parts("bytes=0-9,9000-"), [(0, 10)]);
        for none in ["bytes=500-0", "bytes=5000-10000", "bytes=-0", "bytes=99999999999999999999999999-"] {
            assert_eq!(RangeSelection::parse(none, 2048), RangeSelection::Unsatisfiable, "{none}");
        }
        for whole in [
            "items=0-1",
            "bytes",
            "bytes=",
            "bytes= , ",
            "bytes=a-b",
            "bytes=1-2-3",
            "bytes=-",
            "bytes=0-9,5-20",
            "bytes=+1-2",
        ] {
            assert_eq!(RangeSelection::parse(whole, 2048), RangeSelection::Whole, "{whole}");
        }
        assert_eq!(RangeSelection::parse("bytes=0-0", 0), RangeSelection::Whole);
    }

    #[test]
    fn the_number_of_ranges_is_bounded() {
        let list = |count: u64| {
            let ranges: Vec<_> = (0..count).map(|n| format!("{}-{}", n * 2, n * 2)).collect();
            format!("bytes={}", ranges.join(","))
        };
        assert!(
            matches!(RangeSelection::parse(&list(1024), 2048), RangeSelection::Parts(parts) if parts.len() == MAX_RANGES)
        );
        assert_eq!(RangeSelection::parse(&list(1025), 2048), RangeSelection::TooMany);
    }

    #[test]
    fn the_progress_of_an_upload_is_the_byte_after_the_last_one() {
        let largest = format!("0-{}", u64::MAX);
        for (range, received) in
            [("0-0", 0), ("0-9", 10), ("bytes=0-9", 10), ("", 0), ("0-", 0), ("0-x", 0), (&largest, u64::MAX)]
        {
            assert_eq!(received_bytes(range), received, "{range}");
        }
    }

    #[test]
    fn chunk_ranges_follow_the_specification() {
        for good in ["0-9", "bytes 0-9", "0-9/10", "bytes 0-9/*"] {
            assert_eq!(good.parse(), Ok(ChunkRange { start: 0, last: 9 }), "{good}");
        }
        for bad in [
            "",
            "5-4",
            "-1-5",
            "0-",
            "-",
            "a-b",
            "0-18446744073709551616",
            "0-9/",
            "0-9/x",
            "bytes=0-9",
            "0 - 9",
        ] {
            assert!(bad.parse::<ChunkRange>().is_err(), "{bad}");
        }
        assert_eq!("0-18446744073709551615".parse::<ChunkRange>().map(|c| c.byte_count()), Ok(None));
    }

    proptest! {
        #[test]
        fn selections_never_leave_the_content_nor_repeat_a_byte(header in "(bytes=)?[-0-9,a ]{0,40}", size in 0u64..5000) {
            if let RangeSelection::Parts(parts) = RangeSelection::parse(&header, size) {
                prop_assert!(!parts.is_empty());
                prop_assert!(parts.iter().all(|part| part.start < part.end && part.end <= size));
                prop_assert!(parts.iter().map(ByteRange::len).sum::<u64>() <= size);
            }
        }

        #[test]
        fn chunk_ranges_never_panic(text: String) {
            let _ = text.parse::<ChunkRange>();
        }
    }
}
