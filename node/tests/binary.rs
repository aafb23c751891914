//! Makes `cargo test` build `shoal`, which the suites in `tests` start: cargo builds the programs of a package only for
//! integration tests of that package.

use std::process::Command;

#[test]
fn the_program_prints_its_version() {
    let output = Command::new(env!("CARGO_BIN_EXE_shoal")).arg("--version").output().expect("shoal runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.starts_with(concat!("shoal ", env!("CARGO_PKG_VERSION"))), "{printed}");
}
