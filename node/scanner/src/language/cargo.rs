//! Rust: reads the crates that `cargo auditable` lists in programs, and those in `Cargo.lock`. Without that list,
//! crates are guessed from the paths of source files, which programs contain for panic messages.
//!
//! Only crates from crates.io are returned, because names from other sources are not unique.

use std::collections::BTreeSet;

use flate2::read::ZlibDecoder;
use proto::package::{Evidence, PackageKind};
use serde::Deserialize;

use super::package_collector::PackageCollector;
use super::program::Program;
use super::{json, read_all};

/// Section of a program in which `cargo auditable` lists the crates.
const SECTION: &str = ".dep-v0";
/// Text by which the compiler marks programs.
const RUST_COMPILER: &[u8] = b"rustc version ";
/// Starts of the folders in which Cargo unpacks crates from crates.io. The second one is from before Rust 1.70.
const CRATES_IO_FOLDERS: [&[u8]; 2] = [b"index.crates.io-", b"github.com-1ecc6299db9ec823"];
/// Source of crates from crates.io in `Cargo.lock`, also if Cargo fetched them with its sparse protocol.
const CRATES_IO: &str = "registry+https://github.com/rust-lang/crates.io-index";

#[derive(Deserialize)]
struct Auditable {
    packages: Vec<Crate>,
}

#[derive(Deserialize)]
struct Crate {
    name: String,
    version: String,
    source: String,
    /// `build` for crates that only ran during the build and are not part of the program.
    kind: Option<String>,
}

/// Reads the crates of a program. Adds nothing if it is no Rust program.
pub(super) fn read(program: &mut Program<'_>, collector: &mut PackageCollector<'_>) -> Result<(), String> {
    let Some(section) = program.section(SECTION) else { return read_source_paths(program, collector) };
    let bytes = program.read(&section)?;
    let text = read_all(&mut ZlibDecoder::new(bytes.as_slice()), collector.limits.metadata_bytes)?;
    let auditable: Auditable = json::read(&text)?;
    for package in auditable.packages {
        if package.source == "crates.io" && package.kind.as_deref() != Some("build") {
            collector.add(PackageKind::Cargo, package.name, package.version, None)?;
        }
    }
    Ok(())
}

/// Reads the paths of source files in a program, such as `/root/.cargo/registry/src/index.crates.io-1/libc-0.2.1/src`.
fn read_source_paths(program: &mut Program<'_>, collector: &mut PackageCollector<'_>) -> Result<(), String> {
    let mut section = |name: &str| program.section(name).and_then(|section| program.read(&section).ok());
    // Compilers write their names into this small section. Searching the constants of every program would take long.
    let compilers = section(".comment").unwrap_or_default();
    if !compilers.windows(RUST_COMPILER.len()).any(|name| name == RUST_COMPILER) {
        return Ok(());
    }
    let constants = section(".rodata").unwrap_or_default();
    let mut crates = BTreeSet::new();
    // Number of parts of `registry/src/FOLDER` that were just read. After all three, the next part names a crate.
    let mut depth = 0;
    for part in constants.split(|byte| *byte == b'/') {
        depth = match depth {
            1 if part == b"src" => 2,
            2 if CRATES_IO_FOLDERS.iter().any(|folder| part.starts_with(folder)) => 3,
            3 => {
                crates.extend(str::from_utf8(part).ok().and_then(split_version));
                0
            }
            _ => usize::from(part == b"registry"),
        };
    }
    for (name, version) in crates {
        collector.add(PackageKind::Cargo, name, version, None)?.evidence = Evidence::Guessed;
    }
    Ok(())
}

/// Splits `sha-1-0.10.1` into name and version. A version has three numbers.
fn split_version(folder: &str) -> Option<(&str, &str)> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_version = |text: &str| match text.splitn(3, '.').collect::<Vec<_>>()[..] {
        [major, minor, patch] => {
            is_number(major) && is_number(minor) && patch.starts_with(|first: char| first.is_ascii_digit())
        }
        _ => false,
    };
    let (at, _) = folder.match_indices('-').find(|(at, _)| is_version(&folder[at + 1..]))?;
    Some((&folder[..at], &folder[at + 1..]))
}

/// Reads `Cargo.lock` line by line. Cargo writes a table for each crate, with `source` after `name` and `version`.
pub(super) fn read_lock(bytes: &[u8], collector: &mut PackageCollector<'_>) -> Result<(), String> {
    let text = str::from_utf8(bytes).map_err(|error| error.to_string())?;
    let (mut name, mut version) = ("", "");
    for line in text.lines() {
        if line.starts_with('[') {
            (name, version) = ("", "");
        }
        let Some((key, value)) = line.split_once(" = ") else { continue };
        let value = value.trim_matches('"');
        match key {
            "name" => name = value,
            "version" => version = value,
            "source" if value == CRATES_IO && !name.is_empty() => {
                collector.add(PackageKind::Cargo, name, version, None)?.evidence = Evidence::Locked;
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "cargo_test.rs"]
mod tests;
