//! Asks git for the commit of the checkout.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro2::TokenStream;
use quote::quote;

pub(crate) fn expand() -> TokenStream {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    // An unpacked archive may lie in the repository of something else.
    let commit = git(&package, &["ls-files", "--error-unmatch", "Cargo.toml"])
        .and_then(|_| git(&package, &["rev-parse", "--short=8", "HEAD"]));
    let watched = if commit.is_some() { files_of_head(&package) } else { Vec::new() };
    let commit = commit.as_deref().unwrap_or("unknown");
    // cargo compiles a target again when a file that it includes or a variable that it reads has changed.
    quote!({
        #(const _: &[u8] = include_bytes!(#watched);)*
        match option_env!("SHOAL_COMMIT") {
            Some(commit) if !commit.is_empty() => commit,
            _ => #commit,
        }
    })
}

/// Returns the files of which at least one changes when `HEAD` moves. A packed branch has no file of its own.
fn files_of_head(package: &Path) -> Vec<String> {
    let branch = git(package, &["symbolic-ref", "HEAD"]);
    let names = ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref());
    let paths = names.filter_map(|name| git(package, &["rev-parse", "--git-path", name]));
    let files = paths.map(|path| package.join(path)).filter(|file| file.is_file());
    files.filter_map(|file| file.into_os_string().into_string().ok()).collect()
}

/// Returns the output of git. `None`: it is not installed, or has failed.
fn git(folder: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("-C").arg(folder).args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok().filter(|_| output.status.success())?;
    Some(text.trim().to_owned())
}
