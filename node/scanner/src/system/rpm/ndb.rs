//! Reads rpm's own database format, `Packages.db` of SUSE: pages of slots, each with the position of a package header.
//!
//! `lib/backend/ndb/rpmpkg.c` of rpm defines the format. All numbers are little-endian.

use std::io::SeekFrom;

use super::{Headers, MAX_HEADER};
use crate::language::{Content, read_at};

const PAGE_SIZE: u64 = 4096;

/// Length of a slot, and the unit of positions, in bytes.
const SLOT_SIZE: u64 = 16;

/// Maximum number of slot pages. Enough for half a million packages.
const MAX_PAGES: u64 = 2048;

pub(super) fn read(content: &mut dyn Content, headers: &mut Headers<'_>) -> Result<(), String> {
    let mut length = content.seek(SeekFrom::End(0)).map_err(|error| error.to_string())?;
    let file_header = read_words(content, 0)?;
    let pages = u64::from(file_header[3]);
    if file_header[1] != 0 || pages > MAX_PAGES {
        return Err("it has an unknown version".to_owned());
    }
    // The first two slots are the header of the file.
    for slot in 2..pages * PAGE_SIZE / SLOT_SIZE {
        let [magic, number, block, _] = read_words(content, slot * SLOT_SIZE)?;
        if magic != u32::from_le_bytes(*b"Slot") {
            return Err("its list of packages is damaged".to_owned());
        }
        if number != 0 {
            let header = header(content, number, u64::from(block) * SLOT_SIZE, &mut length);
            headers.add(header.as_deref().map_err(Clone::clone));
        }
    }
    Ok(())
}

/// Reads the package header at this position. Deducts its length from `max_bytes`, so that all headers together cannot
/// exceed the size of the file.
fn header(
    content: &mut dyn Content,
    number: u32,
    offset: u64,
    max_bytes: &mut u64,
) -> Result<Vec<u8>, String> {
    let [magic, package_number, _, length] = read_words(content, offset)?;
    let length = u64::from(length);
    if magic != u32::from_le_bytes(*b"BlbS") || package_number != number || length > MAX_HEADER {
        return Err("a package header is damaged".to_owned());
    }
    *max_bytes = max_bytes.checked_sub(length).ok_or("its package headers are longer than the file")?;
    read_at(content, offset + SLOT_SIZE, length)
}

fn read_words(content: &mut dyn Content, offset: u64) -> Result<[u32; 4], String> {
    let bytes = read_at(content, offset, SLOT_SIZE)?;
    let (words, _) = bytes.as_chunks::<4>();
    let words: &[[u8; 4]; 4] = words.try_into().map_err(|_| "it ends too early".to_owned())?;
    Ok(words.map(u32::from_le_bytes))
}
