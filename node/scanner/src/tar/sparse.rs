//! Reads the maps of sparse files. Such a file is stored without its holes, which are read as zeros.

use std::io::Read;

use super::header::{BLOCK_SIZE, Block, Format, MAX_EXTENSION, number, read_block};
use super::records::{Records, decimal};
use crate::error::LayerError;

const MALFORMED: LayerError = LayerError::Tar("the map of a sparse file is malformed");
const TOO_LONG: LayerError = LayerError::Tar("the map of a sparse file is too long");
const TRUNCATED: LayerError = LayerError::Tar("the archive ends within the map of a sparse file");

/// Part of a file that is stored in the archive, in bytes.
#[derive(Debug)]
pub(super) struct Segment {
    offset: u64,
    length: u64,
}

/// Bytes of a file that are stored in the archive, or those of a hole.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) length: u64,
    pub(super) is_hole: bool,
}

#[derive(Debug)]
pub(super) struct SparseMap {
    pub(super) segments: Vec<Segment>,
    /// Size of the file with its holes, if it differs from the size of the entry.
    pub(super) size: Option<i64>,
    /// Name of the file, if it differs from the name of the entry.
    pub(super) name: Option<Vec<u8>>,
}

impl SparseMap {
    /// Reads the map in GNU's own format: in the header, and in blocks between the header and the content.
    pub(super) fn from_header(header: &Block, source: &mut impl Read) -> Result<Self, LayerError> {
        if Format::of(header) != Format::Gnu {
            return Err(MALFORMED);
        }
        let mut segments = Vec::new();
        let mut is_continued = read_table(&header[386..483], &mut segments)?;
        let mut blocks = 0;
        while is_continued {
            let mut block = [0; BLOCK_SIZE];
            if read_block(source, &mut block)? < BLOCK_SIZE {
                return Err(TRUNCATED);
            }
            blocks += 1;
            if blocks * BLOCK_SIZE >= MAX_EXTENSION {
                return Err(TOO_LONG);
            }
            is_continued = read_table(&block, &mut segments)?;
        }
        Ok(Self { segments, size: Some(number(&header[483..495])?), name: None })
    }

    /// Reads the map of a sparse file in the PAX format, from a record or from the first blocks of the content. `None`
    /// if the file is not sparse, or has a format that runtimes do not know.
    pub(super) fn from_records(
        records: &Records,
        content: &mut impl Read,
    ) -> Result<Option<Self>, LayerError> {
        let version = (records.get("GNU.sparse.major"), records.get("GNU.sparse.minor"));
        let is_in_content = match version {
            (Some(b"0"), Some(b"0" | b"1")) => false,
            (Some(b"1"), Some(b"0")) => true,
            (None, None) if records.get("GNU.sparse.map").is_some() => false,
            _ => return Ok(None),
        };
        let size = records.get("GNU.sparse.size").or_else(|| records.get("GNU.sparse.realsize"));
        let size = size.map(|size| decimal(size).ok_or(MALFORMED)).transpose()?;
        let segments = if is_in_content {
            read_content(content)?
        } else {
            let map = records.get("GNU.sparse.map").map(|map| map.split(|byte| *byte == b','));
            let count: usize = records.get("GNU.sparse.numblocks").and_then(decimal).ok_or(MALFORMED)?;
            let segments = parse_segments(map.into_iter().flatten());
            segments.filter(|segments| segments.len() == count).ok_or(MALFORMED)?
        };
        Ok(Some(Self { segments, size, name: records.text("GNU.sparse.name") }))
    }
}

/// Reads segments until an empty one. Returns whether another table follows.
fn read_table(table: &[u8], segments: &mut Vec<Segment>) -> Result<bool, LayerError> {
    let (entries, rest) = table.as_chunks::<24>();
    let is_continued = rest.first().is_some_and(|flag| *flag != 0);
    let length = |field: &[u8]| u64::try_from(number(field)?).map_err(|_| MALFORMED);
    for entry in entries.iter().take_while(|entry| entry[0] != 0) {
        segments.push(Segment { offset: length(&entry[..12])?, length: length(&entry[12..])? });
    }
    Ok(is_continued)
}

/// Reads a map from whole blocks: the number of segments, then offset and length of each, all on lines of their own.
fn read_content(content: &mut impl Read) -> Result<Vec<Segment>, LayerError> {
    let mut text = Vec::new();
    read_lines(content, &mut text, 1)?;
    let count = text.split(|byte| *byte == b'\n').next().and_then(decimal::<usize>);
    let numbers = count.and_then(|count| count.checked_mul(2)).ok_or(MALFORMED)?;
    read_lines(content, &mut text, numbers.saturating_add(1))?;
    let lines = text.split(|byte| *byte == b'\n').skip(1).take(numbers);
    parse_segments(lines).ok_or(MALFORMED)
}

/// Reads blocks until the text has this number of lines.
fn read_lines(content: &mut impl Read, text: &mut Vec<u8>, lines: usize) -> Result<(), LayerError> {
    let count = |text: &[u8]| text.iter().filter(|byte| **byte == b'\n').count();
    let mut found = count(text);
    while found < lines {
        if text.len() >= MAX_EXTENSION {
            return Err(TOO_LONG);
        }
        let mut block = [0; BLOCK_SIZE];
        if read_block(content, &mut block)? < BLOCK_SIZE {
            return Err(TRUNCATED);
        }
        found += count(&block);
        text.extend_from_slice(&block);
    }
    Ok(())
}

/// Parses offset and length of each segment.
fn parse_segments<'a>(mut numbers: impl Iterator<Item = &'a [u8]>) -> Option<Vec<Segment>> {
    let mut segments = Vec::new();
    while let Some(offset) = numbers.next() {
        segments.push(Segment { offset: decimal(offset)?, length: decimal(numbers.next()?)? });
    }
    Some(segments)
}

/// Returns the runs of a file with this size in reverse order, for use as a stack.
pub(super) fn runs(segments: &[Segment], size: u64) -> Result<Vec<Run>, LayerError> {
    let mut runs = Vec::with_capacity(2 * segments.len() + 1);
    let mut end = 0_u64;
    for segment in segments {
        let hole = segment.offset.checked_sub(end).ok_or(MALFORMED)?;
        runs.push(Run { length: hole, is_hole: true });
        runs.push(Run { length: segment.length, is_hole: false });
        end = segment.offset.checked_add(segment.length).ok_or(MALFORMED)?;
    }
    runs.push(Run { length: size.checked_sub(end).ok_or(MALFORMED)?, is_hole: true });
    runs.reverse();
    Ok(runs)
}
