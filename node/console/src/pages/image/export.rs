//! Findings as a file for spreadsheets (RFC 4180).

use proto::finding::Finding;

use super::findings::fix;
use crate::text::visible;

/// Returns a line for each finding, with the platform of its image. The byte order mark tells Excel that it is UTF-8.
pub fn findings_csv<'a>(findings: impl Iterator<Item = (&'a str, &'a Finding)>) -> String {
    let mut text =
        "\u{feff}platform,severity,vulnerability,package,version,fixed_in,state,title,advisory\r\n"
            .to_owned();
    for (platform, finding) in findings {
        let cells = [
            cell(platform),
            cell(&finding.severity.word()),
            cell(&finding.name),
            cell(&finding.package),
            cell(&finding.version),
            cell(finding.fixed_version.as_deref().unwrap_or_default()),
            cell(&fix(finding)),
            cell(finding.title.as_ref().unwrap_or(&finding.description)),
            cell(finding.references.first().map_or("", String::as_str)),
        ];
        text += &(cells.join(",") + "\r\n");
    }
    text
}

/// Puts `'` before a text that a spreadsheet would take for a formula, or would change into a number or a date, as
/// the version `1.10` into 1.1.
fn cell(text: &str) -> String {
    let text = visible(text);
    let starts_like_value =
        text.trim_start().starts_with(|c: char| c.is_ascii_digit() || "=+-@'.＝＋－＠".contains(c));
    format!("\"{}{}\"", if starts_like_value { "'" } else { "" }, text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cell_stays_text() {
        for (text, written) in [
            ("=cmd|' /C calc'!A0", r#""'=cmd|' /C calc'!A0""#),
            ("\t@SUM(1)", r#""' @SUM(1)""#),
            ("1.10", r#""'1.10""#),
            ("a\",=1\n", r#""a"",=1 ""#),
            ("openssl", r#""openssl""#),
        ] {
            assert_eq!(cell(text), written);
        }
    }
}
