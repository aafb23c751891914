//! Formats responses: as a table for people, or as the API's document in JSON or YAML for programs.

use std::io::{self, Write as _};
use std::time::{Duration, UNIX_EPOCH};

use comfy_table::{ContentArrangement, Table, presets};
pub use proto::size::format as bytes;
use serde::Serialize;
use serde_json::Value;

use crate::yaml::to_yaml;

/// Output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Aligned columns
    #[default]
    Table,
    /// Document of the admin API
    Json,
    /// Document of the admin API as YAML
    Yaml,
}

/// Formats `document` as JSON or YAML, or with `table`.
pub fn render<T: Serialize>(format: Format, document: &T, table: impl FnOnce(&T) -> String) -> String {
    match format {
        Format::Table => printable(&table(document)),
        // Cannot fail: all our documents have text keys. If it did, the output would be an empty line.
        Format::Json => serde_json::to_string_pretty(document).unwrap_or_default() + "\n",
        Format::Yaml => yaml(document),
    }
}

/// Prints the document of a command that fails, if a program reads it. People get the error alone.
pub(crate) fn print_document(format: Format, document: &impl Serialize) {
    print(&render(format, document, |_| String::new()));
}

/// Formats one document of a stream: as one line of JSON, as a YAML document, or with `text`.
pub(crate) fn render_one_of_many<T: Serialize>(
    format: Format,
    document: &T,
    text: impl FnOnce(&T) -> String,
) -> String {
    match format {
        Format::Table => printable(&text(document)),
        Format::Json => serde_json::to_string(document).unwrap_or_default() + "\n",
        Format::Yaml => format!("---\n{}", yaml(document)),
    }
}

/// Replaces control characters with `?`, so that text from images or servers cannot send commands to the terminal.
/// Keeps tabs and line ends, also CRLF.
pub(crate) fn printable(text: &str) -> String {
    let is_unsafe = |character: char| character.is_control() && !matches!(character, '\n' | '\t');
    let parts: Vec<String> = text.split("\r\n").map(|part| part.replace(is_unsafe, "?")).collect();
    parts.join("\r\n")
}

/// Makes a value printable in one line, so that it cannot imitate further rows of a table.
fn cell(value: &str) -> String {
    printable(&value.replace(['\t', '\r', '\n'], " "))
}

fn yaml(document: &impl Serialize) -> String {
    serde_json::to_value(document).map(|value| to_yaml(&value)).unwrap_or_default()
}

/// Formats rows below a line of titles.
pub(crate) fn columns(titles: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = plain();
    let rows = rows.into_iter().map(|row| row.iter().map(|value| cell(value)).collect::<Vec<_>>());
    table.set_header(titles.to_vec()).add_rows(rows);
    text(&table)
}

/// Formats one name and value on each line.
pub fn pairs(rows: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let mut table = plain();
    table.add_rows(rows.into_iter().map(|(name, value)| [name.to_owned(), cell(&value)]));
    text(&table)
}

fn plain() -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table
}

fn text(table: &Table) -> String {
    let lines = table.trim_fmt();
    lines.lines().map(|line| format!("{}\n", line.trim())).collect()
}

/// Formats a number with its noun, such as `1 blob` and `2 blobs`.
pub(crate) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Formats a time, given in milliseconds since 1970, as in RFC 3339.
pub(crate) fn format_time(ms: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(ms)).to_string()
}

/// Returns the name that an enum variant has in the API's documents.
pub(crate) fn api_name(variant: impl Serialize) -> String {
    let name = serde_json::to_value(variant).ok();
    name.as_ref().and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// Formats a value that may be unknown.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a list for one column of a table.
pub(crate) fn join_or_dash(values: &[impl ToString]) -> String {
    let values: Vec<String> = values.iter().map(ToString::to_string).collect();
    if values.is_empty() { "-".to_owned() } else { values.join(",") }
}

/// Prints text to standard output at once. Returns false if the output is closed, as by `| head`.
pub(crate) fn print(text: &str) -> bool {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).is_ok()
}

/// Prints a message to standard error, because programs may read standard output.
pub fn warn(message: &str) {
    let _ = writeln!(io::stderr(), "shoal: {}", printable(message));
}

/// Tells a lead that a report has only the repositories of her teams.
pub(crate) fn warn_if_limited(teams: &[proto::grant::GrantPattern]) {
    if !teams.is_empty() {
        warn(&format!("note: this covers only your teams: {}", join_or_dash(teams)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_output_has_no_terminal_escapes() {
        let text = |_: &u8| "a\u{1b}[2J\u{9b}\rb\tc\r\nd\n".to_owned();
        assert_eq!(render(Format::Table, &0, text), "a?[2J??b\tc\r\nd\n");
        assert_eq!(render_one_of_many(Format::Table, &0, text), "a?[2J??b\tc\r\nd\n");
        let value = "a\u{1b}[2J\nb".to_owned();
        assert!(pairs([("User", value.clone())]).ends_with(" a?[2J b\n"));
        assert_eq!(columns(&["MADE BY"], [vec![value]]), "MADE BY\na?[2J b\n");
    }

    #[test]
    fn bytes_are_short() {
        let shown = [0, 1023, 1024, 1536, 5 << 30].map(bytes);
        assert_eq!(shown, ["0 B", "1023 B", "1.0 KiB", "1.5 KiB", "5.0 GiB"]);
        assert!(bytes(u64::MAX).ends_with("PiB"));
    }

    #[test]
    fn columns_are_aligned_and_end_where_the_text_ends() {
        let shown = columns(&["ID", "ZONE"], [vec!["abc".into(), "a".into()], vec!["d".into(), "b".into()]]);
        let lines: Vec<_> = shown.lines().collect();
        assert_eq!(lines.len(), 3, "{shown}");
        let at = lines[0].find("ZONE");
        assert_eq!((lines[1].find(" a"), lines[2].find(" b")), (at.map(|at| at - 1), at.map(|at| at - 1)));
    }
}
