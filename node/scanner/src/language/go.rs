//! Go: reads the modules from which a program was built, and the version of Go. Programs contain them since Go
//! 1.13, unless they were removed.

use std::io::Read;

use proto::package::PackageKind;

use super::error_text;
use super::fields::Fields;
use super::package_collector::PackageCollector;
use super::program::{Format, Program, Section, WRITABLE_SEGMENT};

/// Start of the build information, at a multiple of [`ALIGNMENT`].
const MAGIC: &[u8] = b"\xff Go buildinf:";
const ALIGNMENT: u64 = 16;
/// Length of the magic bytes, the pointer size, the flags and two pointers.
const HEADER_BYTES: u64 = 32;
const IS_BIG_ENDIAN: u8 = 1;
/// Flag since Go 1.18: the Go version and the list of modules follow the header. Older headers contain pointers to
/// them.
const HAS_TEXTS: u8 = 2;
/// Some build systems, such as Bazel, add no list of modules.
const WITHOUT_MODULES: &str = "it is a Go program without a list of its modules";
/// Length of the marker before and after the list of modules.
const MARKER_SIZE: usize = 16;

/// Sections that only Go programs have, with names cut to 16 bytes. Position-independent programs have the second one.
const GO_SECTIONS: [&str; 3] = [".gopclntab", ".data.rel.ro.gop", "__gopclntab"];

/// Reads the modules of a program. Adds nothing if it is no Go program. Fails if the modules are unknown.
pub(super) fn read(program: &mut Program<'_>, collector: &mut PackageCollector<'_>) -> Result<(), String> {
    let Some((offset, header)) = find_header(program)? else {
        let is_go = GO_SECTIONS.iter().any(|name| program.section(name).is_some());
        let error = "it is a Go program without build information, so its modules are unknown";
        return if is_go { Err(error.to_owned()) } else { Ok(()) };
    };
    let [.., pointer_bytes, flags] = header.first_chunk::<16>().copied().unwrap_or_default();
    let (version, modules) = if flags & HAS_TEXTS != 0 {
        let mut stream = program.stream(offset + HEADER_BYTES)?;
        (read_text(&mut stream)?, read_text(&mut stream)?)
    } else {
        let size = usize::from(pointer_bytes.min(8));
        let is_big_endian = flags & IS_BIG_ENDIAN != 0;
        let fields = Fields { bytes: &header, is_big_endian };
        let pointers = (fields.number(16, size), fields.number(16 + size, size));
        let mut read_text_at = |pointer| read_text_at(program, pointer, size, is_big_endian);
        (read_text_at(pointers.0)?, read_text_at(pointers.1)?)
    };
    let version = library_version(&String::from_utf8_lossy(&version));
    collector.add(PackageKind::Golang, "stdlib", version, None)?;
    if modules.is_empty() {
        return Err(WITHOUT_MODULES.to_owned());
    }
    let modules = modules.get(MARKER_SIZE..modules.len().saturating_sub(MARKER_SIZE)).unwrap_or_default();
    read_modules(&String::from_utf8_lossy(modules), collector)
}

/// Returns the offset and the bytes of the header.
fn find_header(program: &mut Program<'_>) -> Result<Option<(u64, Vec<u8>)>, String> {
    let name = match program.format {
        Format::Elf => ".go.buildinfo",
        Format::Pe => ".data",
        Format::MachO => "__go_buildinfo",
    };
    for section in program.section(name).into_iter().chain(program.sections(WRITABLE_SEGMENT)) {
        if let Some(header) = find_header_in(program, &section)? {
            return Ok(Some(header));
        }
    }
    Ok(None)
}

fn find_header_in(program: &mut Program<'_>, section: &Section) -> Result<Option<(u64, Vec<u8>)>, String> {
    let padding = section.address.wrapping_neg() % ALIGNMENT;
    let mut offset = section.offset.saturating_add(padding);
    let mut stream = program.stream(offset)?.take(section.size.saturating_sub(padding));
    let mut header = vec![0; ALIGNMENT as usize];
    while stream.read_exact(&mut header).is_ok() {
        if header.starts_with(MAGIC) {
            stream.take(HEADER_BYTES - ALIGNMENT).read_to_end(&mut header).map_err(error_text)?;
            return Ok(Some((offset, header)));
        }
        offset += ALIGNMENT;
    }
    Ok(None)
}

/// Reads a text that starts with its length, seven bits in each byte.
fn read_text(stream: &mut impl Read) -> Result<Vec<u8>, String> {
    let mut length = 0_u64;
    for shift in (0..63).step_by(7) {
        let mut byte = [0];
        stream.read_exact(&mut byte).map_err(error_text)?;
        length |= u64::from(byte[0] & 0x7f) << shift;
        if byte[0] & 0x80 == 0 {
            break;
        }
    }
    let mut text = Vec::new();
    stream.take(length).read_to_end(&mut text).map_err(error_text)?;
    if (text.len() as u64) < length { Err("its list of modules has no end".to_owned()) } else { Ok(text) }
}

/// Reads a Go string. `pointer` is the address of its header: a pointer to the bytes, and their length. `size` is the
/// size of a pointer in bytes.
fn read_text_at(
    program: &mut Program<'_>,
    pointer: u64,
    size: usize,
    is_big_endian: bool,
) -> Result<Vec<u8>, String> {
    if pointer == 0 {
        return Ok(Vec::new());
    }
    let text = program.read_memory(pointer, 2 * size as u64)?;
    let text = Fields { bytes: &text, is_big_endian };
    program.read_memory(text.number(0, size), text.number(size, size))
}

/// Returns the first three fields of a line. Missing ones are empty.
fn fields(line: &str) -> [&str; 3] {
    let mut fields = line.split('\t');
    [(); 3].map(|()| fields.next().unwrap_or_default())
}

/// Parses the list of modules. Each `mod` or `dep` line has a name, a version and a hash. A line with `=>` names the
/// replacement of the module before it.
fn read_modules(text: &str, collector: &mut PackageCollector<'_>) -> Result<(), String> {
    let mut lines = text.lines().map(fields).peekable();
    while let Some([kind, mut name, mut version]) = lines.next() {
        if !matches!(kind, "mod" | "dep") || name.is_empty() {
            continue;
        }
        if let Some([_, replacement, replacement_version]) = lines.next_if(|[kind, ..]| *kind == "=>") {
            version = replacement_version;
            // Otherwise the replacement is a local folder, which has no name or version.
            if version.starts_with('v') {
                name = replacement;
            }
        }
        let version = if version.starts_with('v') { version } else { "" };
        collector.add(PackageKind::Golang, name, version, None)?;
    }
    Ok(())
}

/// Returns the version of the standard library with three numbers, such as `1.21.0-rc.3` for `go1.21rc3`.
///
/// Other suffixes only describe how Go itself was built. Development versions are returned as unknown.
fn library_version(version: &str) -> String {
    let Some(version) = version.strip_prefix("go") else { return String::new() };
    let end = version.find(|letter: char| !letter.is_ascii_digit() && letter != '.').unwrap_or(version.len());
    let (numbers, rest) = version.split_at(end);
    if numbers.is_empty() {
        return String::new();
    }
    let missing = 2_usize.saturating_sub(numbers.matches('.').count());
    let numbers = format!("{numbers}{}", ".0".repeat(missing));
    for stage in ["beta", "rc"] {
        let count = rest.strip_prefix(stage).unwrap_or_default();
        let count: String = count.chars().take_while(char::is_ascii_digit).collect();
        if !count.is_empty() {
            return format!("{numbers}-{stage}.{count}");
        }
    }
    numbers
}

#[cfg(test)]
#[path = "go_test.rs"]
mod tests;
