//! Tests images with programs that contain a list of their Go modules or Rust crates.

use std::fs;
use std::process::Command;
use std::time::Duration;

use tests::process::run_command;
use tests::sandbox::program_path;

use crate::scanning::image::{Layer, fetched, part, part_of_npm};
use crate::scanning::known::{check, inventory, listed};

fn with(package: &str, name: &str) -> Vec<String> {
    [vec![package.to_owned()], listed(name)].concat()
}

#[test]
fn a_program_of_go_has_what_is_known_of_its_modules_and_of_go() {
    let layer = Layer::new().npm("turbo-linux-64", "1.2.16", "usr/lib/node_modules/turbo-linux-64");
    let report = check(&[layer.gzip()], &with("npm turbo-linux-64 1.2.16", "turbo"));
    assert!(report.findings.iter().any(|finding| finding.package == "stdlib"));
}

/// Before Go 1.18, programs stored the list in another format.
#[test]
fn programs_of_all_ages_of_go_are_read() {
    let old = Layer::new().npm("esbuild-linux-64", "0.14.10", "app/node_modules/esbuild-linux-64");
    check(&[old.gzip()], &with("npm esbuild-linux-64 0.14.10", "esbuild-go1.17"));
    let new = Layer::new().npm("@esbuild/linux-x64", "0.17.19", "app/node_modules/@esbuild/linux-x64");
    check(&[new.gzip()], &with("npm @esbuild/linux-x64 0.17.19", "esbuild-go1.20"));
}

#[test]
fn a_program_alone_is_an_image() {
    let program = part_of_npm("@esbuild/linux-x64", "0.17.19", "bin/esbuild");
    check(&[Layer::new().program("esbuild", &program).gzip()], &listed("esbuild-go1.20"));
    // The file may lack the permission to be executed.
    check(&[Layer::new().file("esbuild", &program).gzip()], &listed("esbuild-go1.20"));
}

/// Compares with the output of `go version -m` for clients of `tests/install`.
#[test]
fn all_modules_that_go_tells_of_are_found() {
    // Not crane: `go version` refuses the section headers of conda-forge's build.
    for name in ["docker-credential-ecr-login", "oras", "regctl", "helm"] {
        let path = program_path(name);
        let told =
            run_command(Command::new("go").args(["version", "-m"]).arg(&path), b"", Duration::from_secs(60));
        let told = told.expect("go").assert_success().text();
        let mut expected: Vec<String> = Vec::new();
        for line in told.lines().map(|line| line.split('\t').collect::<Vec<_>>()) {
            match line[..] {
                [_, "dep" | "mod", module, version, ..] => {
                    let version = if version == "(devel)" { "" } else { version };
                    expected.push(format!("{module} {version}"));
                }
                [_, "=>", module, version, ..] => {
                    expected.pop();
                    expected.push(format!("{module} {version}"));
                }
                _ => {}
            }
        }
        expected.sort();
        assert!(expected.len() > 5, "{told}");
        let layer = Layer::new().program("bin/client", fs::read(path).expect("a program")).plain();
        let found = inventory(&[layer]).packages.into_iter().map(|found| found.package);
        let found = found.filter(|package| package.name != "stdlib");
        let mut found: Vec<String> =
            found.map(|package| format!("{} {}", package.name, package.version)).collect();
        found.sort();
        assert_eq!(found, expected, "{name}");
    }
}

/// The wheel of `uv` contains two programs, both with a list of their crates.
#[test]
fn a_program_of_rust_has_what_is_known_of_its_crates() {
    let packages = [with("PyPI uv 0.13.15", "uv"), listed("uv")].concat();
    let report = check(&[Layer::new().python("uv", "0.13.15").gzip()], &packages);
    assert_eq!(report.findings.len(), 8);
}

#[test]
fn the_lock_file_of_a_program_of_rust_names_its_crates() {
    let lock = part(&fetched("crates", "ripgrep", "11.0.2"), "ripgrep-11.0.2/Cargo.lock");
    check(&[Layer::new().file("src/ripgrep/Cargo.lock", lock).gzip()], &listed("ripgrep"));
}
