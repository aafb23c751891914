//! Parses untrusted JSON, with limits on depth and text length.

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

const MAX_DEPTH: usize = 64;
const MAX_TEXT_BYTES: usize = 1 << 20;

/// A value that is ignored unless it has the type `T`. Some files have fields of unexpected types.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(super) enum Lenient<T> {
    Is(T),
    Other(IgnoredAny),
}

impl<T> Lenient<T> {
    pub(super) fn get(self) -> Option<T> {
        match self {
            Self::Is(value) => Some(value),
            Self::Other(_) => None,
        }
    }
}

/// Returns a non-empty text.
pub(super) fn text(value: Option<Lenient<String>>) -> Option<String> {
    value.and_then(Lenient::get).filter(|text| !text.is_empty())
}

/// Parses a document, with or without a byte order mark.
pub(super) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let text = proto::text_file::decode_lossy(bytes);
    check(text.as_bytes())?;
    serde_json::from_str(&text).map_err(|error| error.to_string())
}

/// Checks the limits before anything is built from the document.
fn check(bytes: &[u8]) -> Result<(), String> {
    let mut depth = 0_usize;
    let mut rest = bytes.iter();
    while let Some(byte) = rest.next() {
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            b'"' => {
                let before = rest.len();
                while let Some(byte) = rest.next() {
                    match byte {
                        b'"' => break,
                        b'\\' => _ = rest.next(),
                        _ => {}
                    }
                }
                if before - rest.len() > MAX_TEXT_BYTES {
                    return Err("it contains a text that is too long".to_owned());
                }
            }
            _ => {}
        }
        if depth > MAX_DEPTH {
            return Err("it is nested too deeply".to_owned());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nested(depth: usize) -> Vec<u8> {
        [b"[".repeat(depth), b"]".repeat(depth)].concat()
    }

    #[test]
    fn deep_documents_are_refused() {
        assert!(read::<IgnoredAny>(&nested(64)).is_ok());
        assert_eq!(read::<IgnoredAny>(&nested(65)).expect_err("too deep"), "it is nested too deeply");
        assert_eq!(read::<IgnoredAny>(&nested(1000)).expect_err("too deep"), "it is nested too deeply");
    }

    #[test]
    fn brackets_in_texts_are_no_depth() {
        let text = format!(r#"["{}", "\"{}"]"#, "[".repeat(100), "{".repeat(100));
        assert!(read::<IgnoredAny>(text.as_bytes()).is_ok());
    }

    #[test]
    fn endless_texts_are_refused() {
        let text = |length| format!("\"{}\"", "a".repeat(length)).into_bytes();
        assert!(read::<String>(&text(1000)).is_ok());
        assert!(read::<String>(&text(2 << 20)).is_err());
    }

    #[test]
    fn other_values_do_not_count() {
        let values: Vec<Option<Lenient<String>>> = read(br#"["a", 1, null, {"b": []}, ""]"#).expect("JSON");
        let texts: Vec<_> = values.into_iter().map(text).collect();
        assert_eq!(texts, [Some("a".to_owned()), None, None, None, None]);
    }
}
