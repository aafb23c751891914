//! Reads SQLite's write-ahead log, `rpmdb.sqlite-wal`. It has newer versions of pages that are not written to the
//! database yet.

use std::collections::BTreeMap;

use crate::language::{Content, read_at};

/// Length of the log's header and of each page's header, in bytes.
const LOG_HEADER_SIZE: usize = 32;
const PAGE_HEADER_SIZE: usize = 24;

pub(super) struct WriteAheadLog<'a> {
    content: &'a mut dyn Content,
    page_size: usize,
    /// Offset of the newest version of each page.
    pages: BTreeMap<u32, u64>,
}

impl<'a> WriteAheadLog<'a> {
    /// Finds the committed pages. After them, the log may contain pages of an interrupted change, or of an older log.
    pub(super) fn new(content: &'a mut dyn Content, page_size: u32) -> Result<Self, String> {
        let page_size = usize::try_from(page_size).unwrap_or_default();
        let mut log = Self { content, page_size, pages: BTreeMap::new() };
        let Some(header) = log.read(0, LOG_HEADER_SIZE)? else {
            return Ok(log);
        };
        let order: fn([u8; 4]) -> u32 = match read_u32(&header, 0) {
            0x377f_0682 => u32::from_le_bytes,
            0x377f_0683 => u32::from_be_bytes,
            _ => return Err("its log is damaged".to_owned()),
        };
        let mut sum = add_to_checksum((0, 0), &header[..24], order);
        if sum != (read_u32(&header, 24), read_u32(&header, 28))
            || usize::try_from(read_u32(&header, 8)) != Ok(page_size)
        {
            return Err("its log is damaged".to_owned());
        }
        let mut offset = LOG_HEADER_SIZE as u64;
        let mut uncommitted = Vec::new();
        while let Some(frame) = log.read(offset, PAGE_HEADER_SIZE + page_size)? {
            sum =
                add_to_checksum(add_to_checksum(sum, &frame[..8], order), &frame[PAGE_HEADER_SIZE..], order);
            // Pages of an older log have another salt.
            if frame[8..16] != header[16..24] || sum != (read_u32(&frame, 16), read_u32(&frame, 20)) {
                break;
            }
            uncommitted.push((read_u32(&frame, 0), offset + PAGE_HEADER_SIZE as u64));
            // Only the page that commits a transaction has the size of the database here. The others have 0.
            if read_u32(&frame, 4) != 0 {
                log.pages.extend(uncommitted.drain(..));
            }
            offset += frame.len() as u64;
        }
        Ok(log)
    }

    /// Returns the number of pages in the log.
    pub(super) fn count(&self) -> u64 {
        self.pages.len() as u64
    }

    /// Returns the newest version of a page, once. `None` if the log does not have it, or it was returned before.
    pub(super) fn page(&mut self, number: u32) -> Option<Result<Vec<u8>, String>> {
        let offset = self.pages.remove(&number)?;
        let page = self.read(offset, self.page_size);
        Some(page.and_then(|page| page.ok_or_else(|| "its log is incomplete: it ends too early".to_owned())))
    }

    /// Reads exactly `length` bytes; `None` if there are fewer.
    fn read(&mut self, offset: u64, length: usize) -> Result<Option<Vec<u8>>, String> {
        let bytes = read_at(self.content, offset, length as u64)?;
        Ok((bytes.len() == length).then_some(bytes))
    }
}

/// Continues a checksum.
fn add_to_checksum(sum: (u32, u32), bytes: &[u8], order: fn([u8; 4]) -> u32) -> (u32, u32) {
    bytes.as_chunks::<8>().0.iter().fold(sum, |(a, b), pair| {
        let [first, second] = [0, 4].map(|offset| read_u32_in(order, pair, offset));
        let a = a.wrapping_add(first).wrapping_add(b);
        (a, b.wrapping_add(second).wrapping_add(a))
    })
}

/// Reads a big-endian number. Only the checksum uses another byte order.
fn read_u32(bytes: &[u8], offset: usize) -> u32 {
    read_u32_in(u32::from_be_bytes, bytes, offset)
}

fn read_u32_in(order: fn([u8; 4]) -> u32, bytes: &[u8], offset: usize) -> u32 {
    bytes.get(offset..).and_then(|rest| rest.first_chunk()).map_or(0, |word| order(*word))
}
