//! Decides from its bytes whether a layer is a document, which no client can unpack and run. The pusher chooses the
//! media types, and some clients unpack layers of any type.

use serde::de::IgnoredAny;

/// Size of the header of a tar archive, and the place of its checksum.
const HEADER_SIZE: usize = 512;
const CHECKSUM: std::ops::Range<usize> = 148..156;

/// Each kind is also one of those after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LayerContent {
    Json,
    /// UTF-8 without control characters, such as an SBOM in XML or in the text format of SPDX.
    Text,
    Other,
}

impl LayerContent {
    pub(super) fn of(content: &[u8]) -> Self {
        let is_plain = |character: char| !character.is_ascii_control() || character.is_ascii_whitespace();
        if is_tar(content) {
            Self::Other
        } else if serde_json::from_slice::<IgnoredAny>(content).is_ok() {
            Self::Json
        } else if str::from_utf8(content).is_ok_and(|text| text.chars().all(is_plain)) {
            Self::Text
        } else {
            Self::Other
        }
    }
}

/// Whether the content begins with a header whose checksum is right. An archive needs neither a magic number nor a zero
/// byte, so it can be text and even JSON. Readers accept the sum of unsigned or of signed bytes.
fn is_tar(content: &[u8]) -> bool {
    let Some(header) = content.get(..HEADER_SIZE) else { return false };
    let digits = header[CHECKSUM]
        .iter()
        .skip_while(|byte| byte.is_ascii_whitespace())
        .take_while(|byte| (b'0'..=b'7').contains(*byte));
    let stated = digits.fold(0, |number, digit| number * 8 + i64::from(digit - b'0'));
    let bytes = || {
        header.iter().enumerate().map(|(place, byte)| if CHECKSUM.contains(&place) { b' ' } else { *byte })
    };
    stated == bytes().map(i64::from).sum::<i64>()
        || stated == bytes().map(|byte| i64::from(byte.cast_signed())).sum::<i64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a JSON text that is also the header of an archive.
    fn archive_as_text() -> Vec<u8> {
        let mut header = [b"\"".as_slice(), &[b' '; HEADER_SIZE - 1]].concat();
        let sum: u32 = header.iter().copied().map(u32::from).sum();
        header[CHECKSUM].copy_from_slice(format!("{sum:07o} ").as_bytes());
        [header.as_slice(), b"\""].concat()
    }

    #[test]
    fn documents_are_json_or_text_that_no_client_can_unpack() {
        let cases: [(&[u8], LayerContent); 7] = [
            (b"{}", LayerContent::Json),
            (b"SPDXVersion: SPDX-2.3\r\n", LayerContent::Text),
            ("\u{feff}<bom>\tü</bom>".as_bytes(), LayerContent::Text),
            (&[b'a'; 2000], LayerContent::Text),
            (b"\x1f\x8b\x08", LayerContent::Other),
            (b"a\0b", LayerContent::Other),
            (&archive_as_text(), LayerContent::Other),
        ];
        for (content, expected) in cases {
            assert_eq!(LayerContent::of(content), expected, "{}", content.escape_ascii());
        }
    }
}
