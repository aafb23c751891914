//! Makes `cargo test` build `shoal`, which the suites in `tests` start: cargo builds the programs of a package only for
//! integration tests of that package.

use std::process::Command;

#[test]
fn the_program_prints_its_version_its_commit_and_its_format_level() {
    let output = Command::new(env!("CARGO_BIN_EXE_shoal")).arg("--version").output().expect("shoal runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.starts_with(concat!("shoal ", env!("CARGO_PKG_VERSION"))), "{printed}");
    let build = printed.split_once(" (commit ").and_then(|(_, build)| build.split_once(", format level "));
    let (commit, level) = build.unwrap_or_else(|| panic!("{printed}"));
    assert_eq!(level, format!("{})\n", cluster_core::format_level::NEXT));
    assert!(!commit.is_empty(), "{printed}");
}
