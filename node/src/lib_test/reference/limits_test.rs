//! Generates `limits.md` from the quotas, and from the items that `limits.txt` names.
//!
//! Most of these items are private, so their values and doc comments are read from their source files.

use proto::settings::Quota;

use super::comments::read;
use super::values::{amount, value};
use super::{assert_is_current, table};

const INTRODUCTION: &str = "\
# Limits

This page lists the limits that you can run into. You can change the quotas. All other limits are fixed.
Numbers such as 413 and 429 in the notes are HTTP status codes.

## Quotas

`shoal quota set` changes a quota, as [Usage and quotas](../guides/quotas.md) shows. A prefix is a pattern such as `team/*`.
For a prefix, `bytes` limits all its repositories together, and the other quotas limit each of them.
";

const LIST: &str = "node/src/lib_test/reference/limits.txt";
const QUOTAS: &str = "proto/src/settings/quota.rs";
/// File with `cluster_core::command::Limit`.
const ACCOUNT_LIMITS: &str = "cluster/core/src/command/refusal.rs";

/// Ends of a sentence that the page leaves out, because the value has its own unit there.
const UNIT_PHRASES: [&str; 6] =
    [" in bytes", " in bytes a second", " in characters", " in days", " in seconds", " in milliseconds"];

#[test]
fn the_page_of_limits_is_current() {
    let quotas = table(["Quota", "Default", "Meaning", "Can be set for"], Quota::ALL.map(quota_row));
    let mut page = format!("{INTRODUCTION}\n{quotas}");
    for section in read(LIST).split("\n## ").skip(1) {
        let (heading, lines) = section.split_once('\n').unwrap();
        page +=
            &format!("\n## {heading}\n\n{}", table(["Limit", "Value", "Note"], lines.lines().map(limit_row)));
    }
    assert_is_current("limits.md", &page);
}

#[test]
fn all_limits_of_accounts_are_listed() {
    let (code, list) = (read(ACCOUNT_LIMITS), read(LIST));
    let body = code.split_once("pub enum Limit {\n").unwrap().1.split_once("\n}").unwrap().0;
    for variant in body.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        let entry = format!("{ACCOUNT_LIMITS} {} ", variant.trim_end_matches(','));
        assert!(list.contains(&entry), "{LIST} lacks {entry}");
    }
}

fn quota_row(quota: Quota) -> [String; 4] {
    let default = match quota.default_limit() {
        Quota::UNLIMITED => "no limit".to_owned(),
        limit => amount(limit, if quota.is_size() { "bytes" } else { "count" }),
    };
    let scopes =
        [("registry", true), ("prefix", quota.is_of_prefix()), ("repository", quota.is_of_repository())];
    let scopes: Vec<&str> = scopes.into_iter().filter_map(|(scope, fits)| fits.then_some(scope)).collect();
    [format!("`{quota}`"), default, description(QUOTAS, &format!("{quota:?}")), scopes.join(", ")]
}

/// The first sentence of an item's description names the limit, and the others are its note.
fn limit_row(line: &str) -> [String; 3] {
    let [file, name, unit] = line.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{LIST}: expected a file, an item and a unit: {line}")
    };
    let description = description(file, name);
    let (limit, note) = description.split_once(". ").unwrap_or((description.trim_end_matches('.'), ""));
    let limit = UNIT_PHRASES.iter().find_map(|phrase| limit.strip_suffix(phrase)).unwrap_or(limit);
    let bounds: Vec<String> = expression(file, name).split("..=").map(|bound| value(bound, unit)).collect();
    [limit.trim_end_matches(',').to_owned(), bounds.join(" to "), note.to_owned()]
}

/// Returns the first paragraph of the doc comment of a constant, a variant or a public field.
fn description(file: &str, name: &str) -> String {
    let code = read(file);
    let lines: Vec<&str> = code.lines().map(str::trim).collect();
    let declares = |line: &&str| {
        line.contains(&format!("const {name}:"))
            || line.starts_with(&format!("pub {name}:"))
            || *line == format!("{name},")
    };
    let end = lines.iter().position(declares).unwrap_or_else(|| panic!("{file} has no {name}"));
    let length = lines[..end].iter().rev().take_while(|line| line.starts_with("///")).count();
    let paragraph: Vec<&str> =
        lines[end - length..end].iter().map_while(|line| line.strip_prefix("/// ")).collect();
    let text = paragraph.join(" ");
    assert!(
        !text.is_empty() && !text.contains("[`"),
        "{file}: {name} needs a first paragraph for users, without links"
    );
    text
}

/// Returns the code after `const NAME: Type =`, `Self::Variant =>` or `field:`. Only one line of the file may have it.
fn expression(file: &str, name: &str) -> String {
    let code = read(file);
    let mut found =
        code.lines().map(str::trim).filter_map(|line| match line.split_once(&format!("const {name}:")) {
            Some((_, rest)) => rest.split_once(" = ").map(|(_, expression)| expression),
            None => {
                line.strip_prefix(&format!("Self::{name} => ")).or(line.strip_prefix(&format!("{name}: ")))
            }
        });
    let (Some(expression), None) = (found.next(), found.next()) else {
        panic!("{file}: expected one value of {name}")
    };
    expression.trim_end_matches([';', ',']).to_owned()
}
