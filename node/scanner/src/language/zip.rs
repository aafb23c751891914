//! Reads zip archives by their directory, one entry at a time, so that no claimed count or size costs memory.
//!
//! Entries of 4 GiB and more are not supported, because no archive may be that large.

#[cfg(test)]
pub(super) mod testing;

use std::io::{self, BufReader, Read, SeekFrom};

use flate2::read::DeflateDecoder;

use super::fields::Fields;
use super::{Content, error_text, read_all};
use crate::limits::Limits;
use crate::spool::SpoolFile;

/// Archives inside archives are unpacked in memory up to this size, and to an unnamed temporary file above it.
const MEMORY_LIMIT: usize = 8 << 20;

/// Start of the record that ends the directory. A comment may follow.
const END_MAGIC: &[u8] = b"PK\x05\x06";
const END_BYTES: u64 = 22;
const MAX_COMMENT_BYTES: u64 = 65_535;
/// Start of the ZIP64 locator. With more than 65,535 entries, the ZIP64 end record and this locator precede the end
/// record.
const ZIP64_LOCATOR_MAGIC: &[u8] = b"PK\x06\x07";
const ZIP64_LOCATOR_SIZE: u64 = 20;
const ZIP64_END_SIZE: u64 = 56;
const DIRECTORY_ENTRY: &[u8] = b"PK\x01\x02";
const DIRECTORY_ENTRY_BYTES: usize = 46;
const LOCAL_ENTRY: &[u8] = b"PK\x03\x04";
const LOCAL_ENTRY_BYTES: usize = 30;

/// Position of the directory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Directory {
    offset: u64,
    size: u64,
    /// Number of bytes before the archive, such as a script that starts it.
    prefix: u64,
}

/// Position of an entry, as the directory claims.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    offset: u64,
    pub(super) packed_size: u64,
    method: u64,
}

/// Remaining limits for all archives of one file together.
pub(super) struct Budget {
    pub(super) entries: u64,
    pub(super) bytes: u64,
}

impl Budget {
    pub(super) fn new(limits: &Limits) -> Self {
        Self { entries: limits.archive_entries, bytes: limits.archive_unpacked_bytes }
    }

    /// Deducts an entry's unpacked or packed size, whichever is larger, because many entries can share the same packed
    /// bytes and unpack to nothing.
    pub(super) fn spend(&mut self, entry: Entry, unpacked: u64) -> Result<(), String> {
        let remaining = self.bytes.checked_sub(unpacked.max(entry.packed_size));
        self.bytes = remaining.ok_or("it unpacks to too many bytes")?;
        Ok(())
    }
}

impl Directory {
    /// Finds the directory; `None` if the file is no archive.
    pub(super) fn find(content: &mut dyn Content) -> io::Result<Option<Self>> {
        let length = content.seek(SeekFrom::End(0))?;
        let start = length.saturating_sub(MAX_COMMENT_BYTES + END_BYTES + ZIP64_LOCATOR_SIZE);
        content.seek(SeekFrom::Start(start))?;
        let mut tail = Vec::new();
        content.take(length - start).read_to_end(&mut tail)?;
        let search_end = tail.len().saturating_sub(END_BYTES as usize - END_MAGIC.len());
        let Some(end_offset) =
            tail[..search_end].windows(END_MAGIC.len()).rposition(|bytes| bytes == END_MAGIC)
        else {
            return Ok(None);
        };
        let (before_end, end) = tail.split_at(end_offset);
        let is_zip64 = before_end.len() >= ZIP64_LOCATOR_SIZE as usize
            && before_end[before_end.len() - ZIP64_LOCATOR_SIZE as usize..].starts_with(ZIP64_LOCATOR_MAGIC);
        let zip64_size = if is_zip64 { ZIP64_LOCATOR_SIZE + ZIP64_END_SIZE } else { 0 };
        let end = Fields::little_endian(end);
        let (size, claimed_offset) = (end.number(12, 4), end.number(16, 4));
        // Bytes before the archive shift all its offsets.
        let offset = (start + end_offset as u64).checked_sub(zip64_size + size);
        let directory = offset
            .and_then(|offset| Some(Self { offset, size, prefix: offset.checked_sub(claimed_offset)? }));
        directory.map(Some).ok_or_else(|| invalid_data("its directory has an invalid position"))
    }

    /// Returns the entries for which `select` returns a value for their name. Other entries cost no memory.
    ///
    /// # Errors
    /// The archive has more than `limit` entries. Each entry reduces `limit`.
    pub(super) fn entries<T>(
        self,
        content: &mut dyn Content,
        limit: &mut u64,
        mut select: impl FnMut(&str) -> Option<T>,
    ) -> io::Result<Vec<(T, Entry)>> {
        content.seek(SeekFrom::Start(self.offset))?;
        let mut directory = BufReader::new(content).take(self.size);
        let mut entries = Vec::new();
        while directory.limit() > 0 {
            *limit = limit.checked_sub(1).ok_or_else(|| invalid_data("it has too many entries"))?;
            let mut header = [0; DIRECTORY_ENTRY_BYTES];
            directory.read_exact(&mut header)?;
            if !header.starts_with(DIRECTORY_ENTRY) {
                return Err(invalid_data("its directory is damaged"));
            }
            let header = Fields::little_endian(&header);
            let mut name = Vec::new();
            directory.by_ref().take(header.number(28, 2)).read_to_end(&mut name)?;
            let other_fields = header.number(30, 2) + header.number(32, 2);
            io::copy(&mut directory.by_ref().take(other_fields), &mut io::sink())?;
            if let Some(value) = select(&String::from_utf8_lossy(&name)) {
                let offset = self.prefix + header.number(42, 4);
                let entry = Entry { offset, packed_size: header.number(20, 4), method: header.number(10, 2) };
                entries.push((value, entry));
            }
        }
        Ok(entries)
    }
}

impl Entry {
    /// Returns the unpacked bytes of an entry. Their number is not limited.
    pub(super) fn open(self, content: &mut dyn Content) -> io::Result<Box<dyn Read + '_>> {
        content.seek(SeekFrom::Start(self.offset))?;
        let mut header = [0; LOCAL_ENTRY_BYTES];
        content.read_exact(&mut header)?;
        if !header.starts_with(LOCAL_ENTRY) {
            return Err(invalid_data("an entry in it is missing"));
        }
        let header = Fields::little_endian(&header);
        let skipped = header.number(26, 2) + header.number(28, 2);
        content.seek(SeekFrom::Start(self.offset + LOCAL_ENTRY_BYTES as u64 + skipped))?;
        let packed = BufReader::new(content).take(self.packed_size);
        match self.method {
            0 => Ok(Box::new(packed)),
            8 => Ok(Box::new(DeflateDecoder::new(packed))),
            _ => Err(invalid_data("an entry in it has an unknown compression")),
        }
    }

    /// Unpacks an archive inside an archive; `None` if the entry is only named like an archive.
    pub(super) fn read_archive(
        self,
        content: &mut dyn Content,
        budget: &mut Budget,
    ) -> Result<Option<(SpoolFile, Directory)>, String> {
        let mut inner = SpoolFile::new(MEMORY_LIMIT);
        let unpacked = self.open(content).map_err(error_text)?;
        let count = io::copy(&mut unpacked.take(budget.bytes.saturating_add(1)), &mut inner);
        budget.spend(self, count.map_err(error_text)?)?;
        let directory = Directory::find(&mut inner).map_err(error_text)?;
        Ok(directory.map(|directory| (inner, directory)))
    }

    /// Returns the unpacked bytes of an entry with metadata as text.
    pub(super) fn read_text(
        self,
        content: &mut dyn Content,
        budget: &mut Budget,
        limits: &Limits,
    ) -> Result<String, String> {
        let mut unpacked = self.open(content).map_err(error_text)?;
        let bytes = read_all(&mut unpacked, limits.metadata_bytes)?;
        budget.spend(self, bytes.len() as u64)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

fn invalid_data(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
