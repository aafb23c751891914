//! Reads .NET programs that contain all their files, as `PublishSingleFile` creates them.

use std::io::Read;

use super::super::error_text;
use super::super::fields::Fields;
use super::super::program::{Format, Program, Section};

/// SHA-256 hash of `.net core bundle` with a line feed. The offset of the bundle's header precedes it.
const MARKER: [u8; 32] = [
    0x8b, 0x12, 0x02, 0xb9, 0x6a, 0x61, 0x20, 0x38, 0x72, 0x7b, 0x93, 0x02, 0x14, 0xd7, 0xa0, 0x32, 0x13,
    0xf5, 0xb9, 0xe6, 0xef, 0xae, 0x33, 0x18, 0xee, 0x3b, 0x2d, 0xce, 0x24, 0xb3, 0x6a, 0xae,
];
const OFFSET_BYTES: usize = 8;
/// Maximum size of a data section in which the marker is searched, in bytes. In .NET programs it is below 1 MiB.
const MAX_SECTION_BYTES: u64 = 4 << 20;
/// Bytes of the header's first fields: format version, number of files, and length of the bundle's name.
const HEADER_BYTES: usize = 13;
/// Format version of .NET 5. Older headers do not contain the position of `.deps.json`.
const MIN_VERSION: u64 = 2;

/// Returns the `.deps.json` file in a program; `None` if there is none.
pub(super) fn dependencies(program: &mut Program<'_>, max_bytes: u64) -> Result<Option<Vec<u8>>, String> {
    let Some(offset) = find_header(program) else { return Ok(None) };
    let mut stream = program.stream(offset)?;
    let mut header = [0; HEADER_BYTES];
    stream.read_exact(&mut header).map_err(error_text)?;
    let header = Fields::little_endian(&header);
    if header.number(0, 4) < MIN_VERSION {
        return Err("it contains the files of a .NET Core 3 program, which were not read".to_owned());
    }
    let name_length = header.length(12, 1);
    let mut fields = Vec::new();
    stream.take(name_length as u64 + 16).read_to_end(&mut fields).map_err(error_text)?;
    let fields = Fields::little_endian(&fields);
    let (offset, size) = (fields.number(name_length, 8), fields.number(name_length + 8, 8));
    if size > max_bytes {
        return Err(format!("its list of packages has more than {max_bytes} bytes"));
    }
    if size == 0 { Ok(None) } else { program.read(&Section { offset, size, ..Section::default() }).map(Some) }
}

/// Returns the offset of the bundle's header. Programs without a bundle have the marker, too, but no offset.
fn find_header(program: &mut Program<'_>) -> Option<u64> {
    let name = if program.format == Format::MachO { "__data" } else { ".data" };
    let section = program.section(name).filter(|section| section.size <= MAX_SECTION_BYTES)?;
    let data = program.read(&section).ok()?;
    let marker = data.windows(MARKER.len()).position(|bytes| bytes == MARKER)?;
    let offset = Fields::little_endian(&data).number(marker.checked_sub(OFFSET_BYTES)?, OFFSET_BYTES);
    (offset > 0).then_some(offset)
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::super::super::program::testing::elf;
    use super::*;

    const LIST: &[u8] = b"{\"libraries\": {}}";

    /// Creates a program with a bundle of this format version.
    fn program(version: u8) -> Vec<u8> {
        let data = |offset: u64| [[0; 16].as_slice(), &offset.to_le_bytes(), &MARKER].concat();
        let bundle = |offset: u64| {
            let positions = [offset, LIST.len() as u64].map(u64::to_le_bytes).concat();
            let header = [version, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 3];
            [header.as_slice(), b"abc", &positions, LIST].concat()
        };
        let empty = elf(&[(".data", &data(0)), (".bundle", &bundle(0))]);
        let mut content = Cursor::new(empty);
        let program = Program::open(&mut content).expect("readable").expect("a program");
        let start = program.section(".bundle").expect("a section").offset;
        elf(&[(".data", &data(start)), (".bundle", &bundle(start + 32))])
    }

    fn found(program: Vec<u8>, max_bytes: u64) -> Result<Option<Vec<u8>>, String> {
        let mut content = Cursor::new(program);
        let mut program = Program::open(&mut content).expect("readable").expect("a program");
        dependencies(&mut program, max_bytes)
    }

    #[test]
    fn the_list_of_a_bundle_is_found() {
        assert_eq!(found(program(6), 100), Ok(Some(LIST.to_vec())));
        assert!(found(program(6), 10).is_err());
        assert!(found(program(1), 100).is_err());
        assert_eq!(found(elf(&[(".data", &MARKER)]), 100), Ok(None));
        assert_eq!(found(elf(&[(".data", &[[0; 8].as_slice(), &MARKER].concat())]), 100), Ok(None));
    }
}
