//! Names of packages and ids of vulnerabilities, as people type or paste them into a search.
//!
//! An empty answer is taken as an all-clear, so in doubt these types match more. Never use them to allow something.

mod package;
mod summary;
mod vulnerability;

pub use package::PackageQuery;
pub use summary::MAX_EXAMPLES;
pub use vulnerability::VulnerabilityQuery;

/// Maximum length of a search text in bytes.
pub const MAX_QUERY_LENGTH: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    #[error("the search text is longer than {MAX_QUERY_LENGTH} bytes")]
    TooLong,
    #[error("the search text has no name: give one such as openssl or CVE-2024-6387")]
    NoName,
    #[error("the search text has too many names: search for a few at a time")]
    TooManyNames,
}

/// Undoes what web pages and chats do to a copied text: typographic dashes, invisible characters, quotes around it.
pub fn plain_text(text: &str) -> String {
    let plain = |character| match character {
        '\u{2010}'..='\u{2015}' | '\u{2212}' => Some('-'),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => None,
        '"' | '\'' | '`' | '\u{2018}'..='\u{201f}' => Some(' '),
        other => Some(if other.is_whitespace() { ' ' } else { other }),
    };
    text.chars().filter_map(plain).collect::<String>().trim().to_owned()
}

fn checked_text(text: &str) -> Result<String, QueryError> {
    if text.len() > MAX_QUERY_LENGTH { Err(QueryError::TooLong) } else { Ok(plain_text(text)) }
}

fn starts_with_digit(text: &str) -> bool {
    text.starts_with(|character: char| character.is_ascii_digit())
}
