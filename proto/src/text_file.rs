//! The one reader for files that users write: settings, policies, passwords, keys and certificates.
//!
//! It takes what editors and shells save: UTF-8 with or without a byte order mark, UTF-16 with one, and CRLF. Messages
//! never repeat the content, which may be a secret. The caller opens the file, and adds its name to messages.

use std::borrow::Cow;
use std::io::{self, Read};

use encoding_rs::UTF_8;
use serde::de::IgnoredAny;

/// Character with which some editors begin a file.
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Usual limit for a file that you write, such as a policy or the settings, in bytes.
pub const MAX_SIZE: u64 = 1 << 20;

/// First bytes of files that are no plain text.
const BINARY_KINDS: [(&[u8], &str); 6] = [
    (b"PK\x03\x04", "a ZIP archive or an Office document"),
    (b"%PDF-", "a PDF document"),
    (b"{\\rtf", "an RTF document"),
    (b"\x1f\x8b", "compressed with gzip"),
    (b"\x30\x82", "in the binary format DER or PKCS#12"),
    (b"\xff\xfe\0\0", "in UTF-32"),
];

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Reads at most `max_bytes` and returns the text, with `\n` at the end of lines.
pub fn read(file: impl Read, max_bytes: u64) -> io::Result<String> {
    decode(&read_bytes(file, max_bytes)?)
}

/// Like [`read`], but keeps the byte order mark of UTF-8. For logins: a password that was set from such a file by an
/// earlier release has the mark, and nodes accept both forms.
pub fn read_with_mark(file: impl Read, max_bytes: u64) -> io::Result<String> {
    let bytes = read_bytes(file, max_bytes)?;
    let mark = if bytes.starts_with(BYTE_ORDER_MARK.as_bytes()) { BYTE_ORDER_MARK } else { "" };
    Ok(mark.to_owned() + &decode(&bytes)?)
}

fn read_bytes(file: impl Read, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if file.take(max_bytes + 1).read_to_end(&mut bytes)? as u64 > max_bytes {
        return Err(invalid(format!("it is longer than {max_bytes} bytes")));
    }
    Ok(bytes)
}

pub fn without_mark(text: &str) -> &str {
    text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)
}

/// Returns the secret in the text of its file: the first line. Only blank lines may follow.
pub fn secret_line(text: &str) -> io::Result<&str> {
    let mut lines = text.split(['\n', '\r']);
    let first = lines.next().unwrap_or_default();
    match lines.position(|line| !line.trim().is_empty()) {
        Some(at) => {
            Err(invalid(format!("line {} has text: write the secret alone, in the first line", at + 2)))
        }
        None => Ok(first),
    }
}

/// Returns a warning if a secret begins or ends with a space. Editors do not show these.
pub fn space_warning(secret: &str) -> Option<&'static str> {
    let secret = without_mark(secret);
    (secret.trim() != secret)
        .then_some("the secret in the file begins or ends with a space, which counts as part of it")
}

/// Returns the text of a file that its user cannot correct, such as one in an image. Invalid bytes become U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

fn decode(bytes: &[u8]) -> io::Result<String> {
    if let Some((_, kind)) = BINARY_KINDS.iter().find(|(start, _)| bytes.starts_with(start)) {
        return Err(invalid(format!("it is {kind}: save it as plain text")));
    }
    // A byte order mark replaces UTF-8.
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    // UTF-16 without a mark can be valid UTF-8, with a zero byte in each ASCII character.
    let Some(at) = text.find(|c| c == '\0' || is_malformed && c == char::REPLACEMENT_CHARACTER) else {
        return Ok(text.replace("\r\n", "\n"));
    };
    let line = 1 + text[..at].matches('\n').count();
    let cause = match text[at..].starts_with('\0') {
        true => "has a zero byte, as in UTF-16 without a byte order mark".to_owned(),
        false => format!("is not {}", encoding.name()),
    };
    Err(invalid(format!("line {line} {cause}: save the file as UTF-8")))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Syntax {
    #[display("JSON")]
    Json,
    #[display("TOML")]
    Toml,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {cause}")]
pub struct SyntaxError {
    pub line: usize,
    pub cause: String,
}

impl SyntaxError {
    /// Explains why a parser stopped at the byte `offset` of `text`. `message` is the parser's own reason.
    pub fn new(text: &str, expected: Syntax, offset: usize, message: &str) -> Self {
        let offset = text.floor_char_boundary(offset);
        let line_at = |offset: usize| 1 + text[..offset].matches('\n').count();
        let (before, rest) = text.split_at(offset);
        let line = text.lines().nth(line_at(offset) - 1).unwrap_or_default();
        let comma = before.trim_end().strip_suffix(',').filter(|_| rest.starts_with(['}', ']']));
        let (offset, cause) = match (kind_of(text), comma) {
            (Some(kind), _) if kind != expected.to_string() => {
                (offset, format!("this is {kind}, but {expected} is needed"))
            }
            _ if text.trim().is_empty() => (0, "the file is empty".to_owned()),
            (_, Some(before)) => (before.len(), "remove the trailing comma".to_owned()),
            _ if line.contains(['“', '”', '„', '‘', '’']) => {
                (offset, "replace the curly quotes by straight ones: \"".to_owned())
            }
            _ if line.contains('\u{a0}') => {
                (offset, "replace the no-break spaces by ordinary ones".to_owned())
            }
            _ if expected == Syntax::Json && rest.starts_with('\'') => {
                (offset, "JSON needs double quotes".to_owned())
            }
            _ if expected == Syntax::Json && rest.starts_with(['/', '#']) => {
                (offset, "JSON has no comments".to_owned())
            }
            _ => (offset, format!("not {expected}: {message}")),
        };
        Self { line: line_at(offset), cause }
    }
}

/// Guesses the format of a text from its first line that is no comment.
fn kind_of(text: &str) -> Option<&'static str> {
    let line = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'))?;
    let after_key = line.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "_-.".contains(c));
    let has_key = after_key.len() < line.len();
    match line.as_bytes()[0] {
        _ if line.starts_with("-----BEGIN") => Some("a key or certificate (PEM)"),
        b'{' => Some("JSON"),
        b'<' => Some("HTML or XML"),
        _ if line == "---" || has_key && (after_key == ":" || after_key.starts_with(": ")) => Some("YAML"),
        _ if has_key && after_key.trim_start().starts_with('=') => Some("TOML"),
        _ => None,
    }
}

/// Checks the syntax of a JSON document.
pub fn check_json(text: &str) -> Result<(), SyntaxError> {
    serde_json::from_str::<IgnoredAny>(text).map(drop).map_err(|error| {
        let start: usize =
            text.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
        let message = error.to_string();
        let reason = message.split(" at line ").next().unwrap_or_default();
        SyntaxError::new(text, Syntax::Json, start + error.column().saturating_sub(1), reason)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_way_to_save_a_text_gives_the_same_text() {
        for saved in [
            "grüß\nb\n".as_bytes().to_vec(),
            "\u{feff}grüß\r\nb\r\n".as_bytes().to_vec(),
            utf16("\u{feff}grüß\r\nb\r\n", u16::to_le_bytes),
            utf16("\u{feff}grüß\nb\n", u16::to_be_bytes),
        ] {
            assert_eq!(read(&saved[..], 100).unwrap(), "grüß\nb\n", "{saved:?}");
        }
        assert_eq!(read_with_mark("\u{feff}a\r\n".as_bytes(), 100).unwrap(), "\u{feff}a\n");
    }

    #[test]
    fn other_files_are_refused_with_the_cause() {
        for (saved, cause) in [
            (&b"a\ngr\xfc\xdf"[..], "line 2 is not UTF-8"),
            (b"PK\x03\x04", "ZIP archive"),
            (b"{\\rtf1", "RTF"),
            (b"\xff\xfea\0b", "line 1 is not UTF-16"),
            (b"a\0b\0", "UTF-16 without a byte order mark"),
            (b"0123456789", "longer than 9 bytes"),
        ] {
            let error = read(saved, 9).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn a_syntax_error_names_line_and_cause() {
        assert_eq!(check_json("{\"a\": [\"“x”\"]}\n"), Ok(()));
        for (text, message) in [
            ("{\"a\": 1,\n\n}", "line 1: remove the trailing comma"),
            ("{\n\"a\": [1,]}", "line 2: remove the trailing comma"),
            ("{\n“a”: 1}", "line 2: replace the curly quotes"),
            ("{\n\u{a0}\"a\": 1}", "line 2: replace the no-break spaces"),
            ("{\n'a': 1}", "line 2: JSON needs double quotes"),
            ("{\n// a\n}", "line 2: JSON has no comments"),
            ("Version: 2012-10-17\n", "line 1: this is YAML, but JSON is needed"),
            ("-----BEGIN KEY-----\n", "line 1: this is a key or certificate (PEM), but JSON"),
            ("{\"a\": 1\n\"b\": 2}", "line 2: not JSON: expected `,` or `}`"),
            ("{\"a\": \"ä", "line 1: not JSON: EOF"),
            ("\n", "line 1: the file is empty"),
        ] {
            let error = check_json(text).unwrap_err().to_string();
            assert!(error.starts_with(message), "{text}: {error}");
        }
    }

    #[test]
    fn a_secret_is_the_first_line_and_only_blank_lines_follow() {
        for text in ["a b", "a b\n", "a b\r", "a b\n  \n\t\n\u{a0}"] {
            assert_eq!(secret_line(text).unwrap(), "a b", "{text:?}");
        }
        for (text, line) in [("a\nb", "line 2"), ("\na", "line 2"), ("a\n \n# b\n", "line 3")] {
            assert!(secret_line(text).unwrap_err().to_string().starts_with(line), "{text:?}");
        }
        let warned = ["a b", "a ", "a\t", "\u{feff} a"].map(|secret| space_warning(secret).is_some());
        assert_eq!(warned, [false, true, true, true]);
    }
}
