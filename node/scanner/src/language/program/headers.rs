//! Reads the headers of ELF, PE and Mach-O programs to find their sections.

use super::super::fields::Fields;
use super::{Content, bytes_at, read_at};

/// Follows the headers of programs that UPX has packed.
const UPX_MAGIC: &[u8] = b"UPX!";
/// Number of bytes at the start of a program in which [`UPX_MAGIC`] is searched.
const UPX_SEARCH_BYTES: u64 = 4 << 10;

/// Name for the writable segments of an ELF program without sections.
pub(in crate::language) const WRITABLE_SEGMENT: &str = "writable segment";

/// Format of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::language) enum Format {
    /// Linux and most other systems.
    Elf,
    /// Windows.
    Pe,
    /// macOS; little-endian and for one processor architecture.
    MachO,
}

/// A section, as the headers describe it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::language) struct Section {
    /// The first 16 bytes of the name.
    pub(in crate::language) name: String,
    /// Address in memory.
    pub(in crate::language) address: u64,
    /// Offset in the file.
    pub(in crate::language) offset: u64,
    /// Length in the file.
    pub(in crate::language) size: u64,
}

impl Format {
    /// Detects the format by the first bytes of a file.
    pub(in crate::language) fn of(first: [u8; 4]) -> Option<Self> {
        match first {
            [0x7f, b'E', b'L', b'F'] => Some(Self::Elf),
            [b'M', b'Z', ..] => Some(Self::Pe),
            [0xce | 0xcf, 0xfa, 0xed, 0xfe] => Some(Self::MachO),
            _ => None,
        }
    }

    pub(super) fn sections(self, content: &mut dyn Content) -> Result<Vec<Section>, String> {
        match self {
            Self::Elf => elf(content),
            Self::Pe => check_unpacked(content).and_then(|()| pe(content)),
            Self::MachO => check_unpacked(content).and_then(|()| mach_o(content)),
        }
    }
}

fn check_unpacked(content: &mut dyn Content) -> Result<(), String> {
    let start = read_at(content, 0, UPX_SEARCH_BYTES)?;
    let is_packed = start.windows(UPX_MAGIC.len()).any(|bytes| bytes == UPX_MAGIC);
    if is_packed { Err("it is packed with UPX, so its packages are unknown".to_owned()) } else { Ok(()) }
}

fn elf(content: &mut dyn Content) -> Result<Vec<Section>, String> {
    let header = bytes_at(content, 0, 64)?;
    let is_big_endian = header.get(5) == Some(&2);
    let is_wide = header.get(4) == Some(&2);
    // Size of an address, and the positions of the fields in the file's header and in a section's header.
    let (word, [table, entry, count, names], [address, offset, size]) =
        if is_wide { (8, [40, 58, 60, 62], [16, 24, 32]) } else { (4, [32, 46, 48, 50], [12, 16, 20]) };
    let header = Fields { bytes: &header, is_big_endian };
    let (table, entry_bytes) = (header.number(table, word), header.length(entry, 2));
    if table == 0 || entry_bytes == 0 || header.number(count, 2) == 0 || header.number(names, 2) == 0 {
        check_unpacked(content)?;
        return elf_segments(content, &header, is_wide);
    }
    let entries = bytes_at(content, table, header.number(entry, 2) * header.number(count, 2))?;
    let parse = |bytes| {
        let fields = Fields { bytes, is_big_endian };
        let is_in_file = fields.number(4, 4) != 8; // SHT_NOBITS
        let section = Section {
            name: String::new(),
            address: fields.number(address, word),
            offset: fields.number(offset, word),
            size: if is_in_file { fields.number(size, word) } else { 0 },
        };
        (fields.length(0, 4), section)
    };
    let mut sections: Vec<_> = entries.chunks(entry_bytes).map(parse).collect();
    let Some((_, names)) = sections.get(header.length(names, 2)).cloned() else { return Ok(Vec::new()) };
    let names = bytes_at(content, names.offset, names.size)?;
    let names = Fields { bytes: &names, is_big_endian };
    for (name, section) in &mut sections {
        section.name = names.name(*name);
    }
    Ok(sections.into_iter().map(|(_, section)| section).collect())
}

/// Returns the segments that are loaded into memory, in place of sections. A program runs without a section table.
fn elf_segments(
    content: &mut dyn Content,
    header: &Fields<'_>,
    is_wide: bool,
) -> Result<Vec<Section>, String> {
    const LOAD: u64 = 1;
    const WRITABLE: u64 = 2;
    let (word, [table, entry, count], [flags, offset, address, size]) =
        if is_wide { (8, [32, 54, 56], [4, 8, 16, 32]) } else { (4, [28, 42, 44], [24, 4, 8, 16]) };
    let entries =
        bytes_at(content, header.number(table, word), header.number(entry, 2) * header.number(count, 2))?;
    let parse = |bytes| {
        let fields = Fields { bytes, is_big_endian: header.is_big_endian };
        let name = if fields.number(flags, 4) & WRITABLE == 0 { "" } else { WRITABLE_SEGMENT };
        (fields.number(0, 4) == LOAD).then(|| Section {
            name: name.to_owned(),
            address: fields.number(address, word),
            offset: fields.number(offset, word),
            size: fields.number(size, word),
        })
    };
    Ok(entries.chunks(header.length(entry, 2).max(1)).filter_map(parse).collect())
}

/// Reads a PE program. DOS programs start with the same bytes, but have no sections.
fn pe(content: &mut dyn Content) -> Result<Vec<Section>, String> {
    let start = bytes_at(content, 0, 64)?;
    let start = Fields::little_endian(&start).number(60, 4);
    let Ok(header) = bytes_at(content, start, 24) else { return Ok(Vec::new()) };
    if !header.starts_with(b"PE\0\0") {
        return Ok(Vec::new());
    }
    let header = Fields::little_endian(&header);
    let rest = bytes_at(content, start + 24, header.number(20, 2) + 40 * header.number(6, 2))?;
    let fields = Fields::little_endian(&rest);
    let base = if fields.number(0, 2) == 0x20b { fields.number(24, 8) } else { fields.number(28, 4) };
    let sections = rest.get(header.length(20, 2)..).unwrap_or_default();
    let parse = |bytes: &[u8]| {
        let name = Fields::little_endian(bytes.get(..8).unwrap_or_default()).name(0);
        let fields = Fields::little_endian(bytes);
        let address = base.saturating_add(fields.number(12, 4));
        Section { name, address, offset: fields.number(20, 4), size: fields.number(16, 4) }
    };
    Ok(sections.chunks(40).map(parse).collect())
}

fn mach_o(content: &mut dyn Content) -> Result<Vec<Section>, String> {
    let header = bytes_at(content, 0, 28)?;
    let is_wide = header.first() == Some(&0xcf);
    let size = Fields::little_endian(&header).number(20, 4);
    let commands = bytes_at(content, if is_wide { 32 } else { 28 }, size)?;
    // The command that lists sections, the offset of its first section, the length of each, and the size of an address.
    let (segment, first, entry, word) = if is_wide { (0x19, 72, 80, 8) } else { (1, 56, 68, 4) };
    let parse = |bytes: &[u8]| {
        let fields = Fields::little_endian(bytes);
        let (address, size) = (fields.number(32, word), fields.number(32 + word, word));
        Section { name: fields.name(0), address, offset: fields.number(32 + 2 * word, 4), size }
    };
    let mut sections = Vec::new();
    let mut rest = commands.as_slice();
    while !rest.is_empty() {
        let fields = Fields::little_endian(rest);
        let size = fields.length(4, 4);
        let (true, Some((command, after))) = (size >= 8, rest.split_at_checked(size)) else {
            return Err("its headers are damaged".to_owned());
        };
        if fields.number(0, 4) == segment {
            sections.extend(command.get(first..).unwrap_or_default().chunks(entry).map(parse));
        }
        rest = after;
    }
    Ok(sections)
}
