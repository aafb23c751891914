//! Recalls: digests that no client gets, from any repository of the cluster.

use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::text::text_type;

/// Maximum number of recalls in a cluster.
pub const MAX_RECALLS: usize = 1000;
/// Maximum of [`Recall::parts`], which must fit into one document.
pub const MAX_PARTS: usize = 1000;
/// Maximum length of the reason for a recall, in characters.
pub const MAX_REASON: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a reason is one line of 1 to {MAX_REASON} characters")]
pub struct ReasonError;

text_type! {
    /// An operator's explanation, which other people's terminals print.
    Reason if is_reason, else ReasonError
}

fn is_reason(text: &str) -> bool {
    // These end a line, or change the direction of the text after them.
    let is_layout = |one: char| matches!(one, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    !text.trim().is_empty()
        && text.chars().count() <= MAX_REASON
        && !text.chars().any(|one| one.is_control() || is_layout(one))
}

/// A stored recall. The id of its document is the recalled digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recall {
    pub reason: Reason,
    /// ARN of the operator.
    pub by: String,
    /// Name by which the operator chose the digest, such as `team/app:v1`.
    pub image: Option<String>,
    /// Its platforms and configurations, and the manifests that contain any of these. They are stored because the recall
    /// outlives the images.
    pub parts: Vec<Digest>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_one_short_line() {
        assert!("ü".repeat(200).parse::<Reason>().is_ok());
        for wrong in ["", "  ", "two\nlines", "\x1b[2J", "a\u{202e}b", &"x".repeat(201)] {
            assert_eq!(wrong.parse::<Reason>(), Err(ReasonError), "{wrong:?}");
        }
    }
}
