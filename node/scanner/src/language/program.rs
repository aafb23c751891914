//! Reads programs and their sections.

mod headers;
#[cfg(test)]
pub(super) mod testing;

use std::io::{BufReader, Read, SeekFrom};

use super::{Content, error_text, read_at};
pub(super) use headers::{Format, Section, WRITABLE_SEGMENT};

/// Maximum length of a section that is read, in bytes.
const SECTION_BYTES: u64 = 64 << 20;

/// A program. Its headers are read first, and sections only when they are needed.
pub(super) struct Program<'a> {
    pub(super) format: Format,
    content: &'a mut dyn Content,
    sections: Vec<Section>,
}

impl<'a> Program<'a> {
    pub(super) fn open(content: &'a mut dyn Content) -> Result<Option<Self>, String> {
        let mut first = [0; 4];
        if content.read_exact(&mut first).is_err() {
            return Ok(None);
        }
        let Some(format) = Format::of(first) else { return Ok(None) };
        let sections = format.sections(content)?;
        Ok(Some(Self { format, content, sections }))
    }

    pub(super) fn section(&self, name: &str) -> Option<Section> {
        self.sections.iter().find(|section| section.name == name).cloned()
    }

    /// Returns the first four sections with this name. Their number is limited, because all may cover the same bytes.
    pub(super) fn sections(&self, name: &str) -> Vec<Section> {
        self.sections.iter().filter(|section| section.name == name).take(4).cloned().collect()
    }

    /// Reads a whole section.
    pub(super) fn read(&mut self, section: &Section) -> Result<Vec<u8>, String> {
        bytes_at(self.content, section.offset, section.size)
    }

    /// Reads from an offset in the file, at most [`SECTION_BYTES`].
    pub(super) fn stream(&mut self, offset: u64) -> Result<impl Read, String> {
        self.content.seek(SeekFrom::Start(offset)).map_err(error_text)?;
        Ok(BufReader::new(&mut *self.content).take(SECTION_BYTES))
    }

    /// Reads the bytes that are at this address while the program runs.
    pub(super) fn read_memory(&mut self, address: u64, size: u64) -> Result<Vec<u8>, String> {
        let inside = |section: &&Section| {
            let offset = address.checked_sub(section.address);
            offset.is_some_and(|offset| offset < section.size && size <= section.size - offset)
        };
        let section =
            self.sections.iter().find(inside).ok_or("it contains a pointer outside of its sections")?;
        bytes_at(self.content, section.offset.saturating_add(address - section.address), size)
    }
}

/// Reads exactly `size` bytes.
fn bytes_at(content: &mut dyn Content, offset: u64, size: u64) -> Result<Vec<u8>, String> {
    if size > SECTION_BYTES {
        return Err(format!("a section has more than {SECTION_BYTES} bytes"));
    }
    let bytes = read_at(content, offset, size)?;
    if (bytes.len() as u64) < size { Err("it ends too early".to_owned()) } else { Ok(bytes) }
}

#[cfg(test)]
#[path = "program/program_test.rs"]
mod tests;
