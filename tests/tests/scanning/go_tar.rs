//! Compares how the scanner and Go's `archive/tar` read generated archives, many of them in rare, ambiguous or damaged
//! forms. Container runtimes unpack layers with Go's library, so the scanner must see the same entries.

use std::io::Read;
use std::process::Command;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use scanner::tar::{Kind, Tar};
use tests::content::sha256;
use tests::process::run_command;
use tests::sandbox::program_path;

use crate::scanning::tar_generator::generate;

const ARCHIVES: u64 = 10_000;

/// Larger content is not read: holes of sparse files can have any size. `list-tar` has the same limit.
const MAX_CONTENT: u64 = 1 << 20;

#[test]
fn archives_are_read_as_go_reads_them() {
    let archives: Vec<Vec<u8>> = (0..ARCHIVES).map(generate).collect();
    let mut input = Vec::new();
    for archive in &archives {
        input.extend(u32::try_from(archive.len()).expect("a short archive").to_be_bytes());
        input.extend_from_slice(archive);
    }
    let output = run_command(&mut Command::new(program_path("list-tar")), &input, Duration::from_secs(60));
    let output = output.expect("list-tar").assert_success().text();
    let mut lines = output.lines();
    let (mut entries, mut readable) = (0, 0);
    for (seed, archive) in archives.iter().enumerate() {
        let found = list(archive);
        let expected: Vec<&str> = lines.by_ref().take(found.len()).collect();
        assert_eq!(found, expected, "seed {seed}");
        entries += found.len() - 1;
        readable += usize::from(expected.last() == Some(&"end"));
    }
    assert_eq!(lines.next(), None);
    assert!(entries > 15_000, "the archives have only {entries} readable entries");
    assert!((2000..9500).contains(&readable), "{readable} archives are readable to their end");
}

/// Returns the lines that `list-tar` prints for the archive.
fn list(archive: &[u8]) -> Vec<String> {
    let mut tar = Tar::new(archive);
    let mut lines = Vec::new();
    loop {
        let entry = match tar.next_entry() {
            Ok(Some(entry)) => entry,
            end => {
                lines.push(if end.is_ok() { "end" } else { "error" }.to_owned());
                return lines;
            }
        };
        let mut digest = "-".to_owned();
        if entry.kind == Kind::File && entry.size <= MAX_CONTENT {
            let mut content = Vec::new();
            if tar.read_to_end(&mut content).is_err() {
                lines.push("error".to_owned());
                return lines;
            }
            digest = sha256(&content);
        }
        let (name, target) = (STANDARD.encode(&entry.name), STANDARD.encode(&entry.target));
        lines.push(format!(
            "{:?} {} {} name:{name} target:{target} {digest}",
            entry.kind, entry.size, entry.is_executable
        ));
    }
}
