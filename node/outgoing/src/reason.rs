//! The reason that another server gives for a refusal. Only the message of a known error document is taken, so that a
//! refusal cannot be used to read other pages of a server.

use std::fmt;
use std::time::Duration;

use macros::boxed;
use serde_json::Value;

use crate::response::HttpResponse;

/// Characters of a reason. One of Amazon's, with two ARNs, has about 350.
const MAX_LENGTH: usize = 400;
/// Limits for reading an error document.
const MAX_DOCUMENT_SIZE: usize = 64 << 10;
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Places of the message: the OCI API and Harbor; GitLab and ECR; scanners.
const MESSAGE_POINTERS: [&str; 4] = ["/errors/0/message", "/message", "/Message", "/error/message"];

/// One short line of text, or nothing. It is displayed as the end of a sentence.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerReason(String);

impl ServerReason {
    /// Replaces characters that could control a terminal, or hide or reorder text.
    pub(crate) fn new(text: &str) -> Self {
        let is_visible = |character: char| character.is_ascii_graphic() || character.is_alphanumeric();
        let words = text.split(|character| !is_visible(character)).filter(|word| !word.is_empty());
        Self(words.flat_map(|word| " ".chars().chain(word.chars())).skip(1).take(MAX_LENGTH).collect())
    }

    pub(crate) fn of_document(document: &Value) -> Self {
        let message = MESSAGE_POINTERS.iter().find_map(|pointer| document.pointer(pointer)?.as_str());
        Self::new(message.unwrap_or_default())
    }

    #[boxed]
    pub async fn read(response: HttpResponse) -> Self {
        let body = response.read(MAX_DOCUMENT_SIZE, READ_TIMEOUT).await.unwrap_or_default();
        Self::of_document(&serde_json::from_slice(&body).unwrap_or_default())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for ServerReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() { Ok(()) } else { write!(f, "; it says \"{}\"", self.0) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_reason_is_one_short_line_of_text() {
        let of = |document: Value| ServerReason::of_document(&document).to_string();
        let message = "too\r\nmany \u{1b}[2J\u{202e}findings";
        assert_eq!(of(json!({"errors": [{"message": message}]})), r#"; it says "too many [2J findings""#);
        assert_eq!(of(json!({"secret": "x", "message": 7})), "");
        assert_eq!(ServerReason::new(&"é".repeat(9000)).0.chars().count(), MAX_LENGTH);
    }
}
