//! Compares this registry with the source of an import or the target of an export, and prints the differences.

use std::collections::BTreeSet;

use proto::admin::imports::{PageRequest, Remark, Verification};

use super::registry_args::RegistryArgs;
use crate::client::{Client, ClientError};
use crate::output::{columns, count, print, render};
use crate::progress::StatusLine;

/// Reads all pages of a comparison from the route at `path`.
pub(super) fn compare(
    client: &Client,
    args: &RegistryArgs,
    path: &str,
    name: &str,
) -> Result<Verification, ClientError> {
    let (mut all, mut line) = (Verification::default(), StatusLine::new());
    loop {
        let request = PageRequest { registry: args.registry(), name: name.to_owned(), after: all.next };
        let mut page: Verification = client.post_slow(path, &request)?;
        all.differences.append(&mut page.differences);
        all.changed_here.append(&mut page.changed_here);
        all.not_in_source.append(&mut page.not_in_source);
        (all.repositories, all.images, all.next) =
            (all.repositories + page.repositories, all.images + page.images, page.next);
        if all.next.is_none() {
            // Each page names the lists that the other registry denies.
            let mut seen = BTreeSet::new();
            all.differences.retain(|difference| seen.insert(difference.clone()));
            return Ok(all);
        }
        line.show(&format!("{} compared", count(all.images, "image")));
    }
}

/// Formats a comparison. If anything differs, prints it and fails with `remedy`.
pub(super) fn report(
    args: &RegistryArgs,
    verification: &Verification,
    remedy: &str,
) -> Result<String, ClientError> {
    let text = render(args.options.output, verification, describe);
    if verification.differences.is_empty() {
        return Ok(text);
    }
    print(&text);
    Err(ClientError::refused(format!(
        "{}: {remedy}",
        count(verification.differences.len() as u64, "difference")
    )))
}

pub(super) fn describe(verification: &Verification) -> String {
    let Verification { repositories, images, differences, changed_here, .. } = verification;
    let lacking = remarks("NOT IN THE SOURCE", &verification.not_in_source);
    let result = match (differences.is_empty(), lacking.is_empty()) {
        (true, true) => "nothing is missing",
        (true, false) => "nothing is missing of what the source shows",
        (false, _) => "they differ",
    };
    let (kept, different) = (remarks("CHANGED HERE", changed_here), remarks("DIFFERS", differences));
    format!(
        "{kept}{lacking}{different}Compared {} in {}: {result}.\n",
        count(*images, "image"),
        repository_count(*repositories)
    )
}

/// Formats a table with an empty line after it, or nothing.
pub(super) fn remarks(title: &str, remarks: &[Remark]) -> String {
    let rows = remarks.iter().map(|remark| vec![remark.item.clone(), remark.reason.clone()]);
    if remarks.is_empty() { String::new() } else { columns(&[title, "WHY"], rows) + "\n" }
}

pub(super) fn repository_count(number: u64) -> String {
    format!("{number} {}", if number == 1 { "repository" } else { "repositories" })
}
