//! Generates pages of `docs/reference` from the code. Each test fails if its page is out of date.

#[path = "commands_test.rs"]
mod commands;
#[path = "comments_test.rs"]
mod comments;
#[path = "events_test.rs"]
mod events;
#[path = "help_text_test.rs"]
mod help_text;
#[path = "keeping_test.rs"]
mod keeping;
#[path = "limits_test.rs"]
mod limits;
#[path = "metrics_test.rs"]
mod metrics;
#[path = "permissions_test.rs"]
mod permissions;
#[path = "problems_test.rs"]
mod problems;
#[path = "settings_test.rs"]
mod settings;
#[path = "values_test.rs"]
mod values;

use std::path::Path;
use std::{env, fs};

/// Writes the pages anew, where the tests would fail.
const UPDATE: &str = "SHOAL_UPDATE_MANUAL=1 cargo test --lib reference";

/// Compares the page `name` of `docs/reference` with `text`.
fn assert_is_current(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(name);
    let page = format!("<!-- Generated from the code. To update it: {UPDATE} -->\n\n{}\n", text.trim_end());
    if env::var_os("SHOAL_UPDATE_MANUAL").is_some() {
        fs::write(&path, &page).unwrap();
    }
    let stored = fs::read_to_string(&path).unwrap_or_default();
    let difference = stored.lines().zip(page.lines()).find(|(stored, wanted)| stored != wanted);
    assert!(stored == page, "docs/reference/{name} is out of date: run `{UPDATE}`\n{difference:#?}");
}

/// Returns a table in Markdown. A cell may have several lines, which are joined.
fn table<const COLUMNS: usize>(
    headings: [&str; COLUMNS],
    rows: impl IntoIterator<Item = [String; COLUMNS]>,
) -> String {
    let line = |cells: [String; COLUMNS]| {
        let cells =
            cells.map(|cell| cell.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|"));
        format!("| {} |\n", cells.join(" | "))
    };
    let head = line(headings.map(str::to_owned)) + &"|---".repeat(COLUMNS) + "|\n";
    head + &rows.into_iter().map(line).collect::<String>()
}
