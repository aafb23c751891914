//! Patterns in policies: texts with the wildcards `*` and `?`, and with policy variables such as `${aws:username}`.
//!
//! Parses the strings of a policy (IAM user guide, "Variables and tags"); `glob` matches them. Brackets, braces and
//! backslashes have no special meaning. The value of a variable is inserted as plain text, so it can contain neither
//! wildcards nor other variables.

use crate::arn::arn_parts;
use crate::policy::glob::{ANY_CHAR, ANY_CHARS, glob, overlap, with_stars};
use crate::policy::key::ConditionKey;
use crate::text::shorten;

pub use crate::policy::glob::Case;

/// Returns the value of a variable; `None` if the request has none.
pub type Lookup<'a> = dyn Fn(&ConditionKey) -> Option<&'a str> + 'a;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// A variable is not closed, has an unknown key or one with several values, or has a default without quotes.
    #[error("{0:?} has a variable that is not known or not closed")]
    Variable(String),
    /// The text is neither `*` nor an ARN with six parts.
    #[error("{0:?} must be in ARN format or \"*\"")]
    Arn(String),
    /// A resource has a variable before the fifth colon (IAM user guide, "Variables", Resource element).
    #[error("{0:?} has a variable outside the last part of the ARN")]
    VariablePlace(String),
}

/// Special characters in a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Syntax {
    /// Whether `*` and `?` are wildcards.
    pub wildcards: bool,
    /// Whether `${…}` is a variable, as in policies of version 2012-10-17.
    pub variables: bool,
}

/// Text with wildcards and variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(PatternForm);

#[derive(Clone, Debug, PartialEq, Eq)]
enum PatternForm {
    /// Pattern without variables: UTF-8, with [`ANY_CHARS`] and [`ANY_CHAR`] for the wildcards.
    Fixed(Box<[u8]>),
    /// Pattern with variables.
    WithVariables(Box<[Piece]>),
}

/// Part of a pattern with variables.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    /// Bytes as in [`PatternForm::Fixed`].
    Text(Vec<u8>),
    /// `${key}` or `${key, 'default'}`. The default is used if the request has no value.
    Variable { key: ConditionKey, default: Option<String> },
}

impl Pattern {
    pub fn parse(text: &str, syntax: Syntax) -> Result<Self, PatternError> {
        Ok(Self::of_pieces(split_pieces(text, syntax)?))
    }

    fn of_pieces(mut pieces: Vec<Piece>) -> Self {
        match pieces.as_mut_slice() {
            [] => Self(PatternForm::Fixed(Box::default())),
            [Piece::Text(bytes)] => Self(PatternForm::Fixed(std::mem::take(bytes).into())),
            _ => Self(PatternForm::WithVariables(pieces.into())),
        }
    }

    /// Returns whether the pattern is only `*`.
    pub fn is_any(&self) -> bool {
        matches!(&self.0, PatternForm::Fixed(bytes) if **bytes == [ANY_CHARS])
    }

    pub(super) fn has_variable(&self, wanted: &ConditionKey) -> bool {
        let PatternForm::WithVariables(pieces) = &self.0 else { return false };
        pieces.iter().any(|piece| matches!(piece, Piece::Variable { key, .. } if key == wanted))
    }

    /// Returns whether `text` matches. If a variable has neither a value nor a default, nothing matches. Time: at worst
    /// the product of both lengths, usually their sum. Allocates memory only for variables.
    pub fn matches(&self, text: &str, case: Case, lookup: &Lookup<'_>) -> bool {
        match &self.0 {
            PatternForm::Fixed(bytes) => glob(bytes, text.as_bytes(), case),
            PatternForm::WithVariables(pieces) => {
                let filled = insert_variables(pieces, text.len(), lookup);
                filled.is_some_and(|bytes| glob(&bytes, text.as_bytes(), case))
            }
        }
    }

    /// Returns the pattern with the values of its variables. A variable without a value becomes `*`.
    fn widened(&self, lookup: &Lookup<'_>) -> Vec<u8> {
        let bytes = |piece: &Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Variable { key, .. } => lookup(key).map_or(vec![ANY_CHARS], Vec::from),
        };
        match &self.0 {
            PatternForm::Fixed(bytes) => bytes.to_vec(),
            PatternForm::WithVariables(pieces) => pieces.iter().flat_map(bytes).collect(),
        }
    }
}

/// Inserts the values of variables. Returns `None` if a variable has no value, or if the pattern cannot match a text of
/// `text_len` bytes. The latter bounds the time for many variables with long values: everything except `*` matches at
/// least one byte.
fn insert_variables(pieces: &[Piece], text_len: usize, lookup: &Lookup<'_>) -> Option<Vec<u8>> {
    let mut bytes: Vec<u8> = Vec::new();
    let mut needed = 0;
    for piece in pieces {
        let next = match piece {
            Piece::Text(text) => text.as_slice(),
            Piece::Variable { key, default } => lookup(key).or(default.as_deref())?.as_bytes(),
        };
        needed += next.iter().filter(|byte| **byte != ANY_CHARS).count();
        if needed > text_len {
            return None;
        }
        bytes.extend_from_slice(next);
    }
    Some(bytes)
}

/// ARN with wildcards. Each of its six parts is matched separately, so `*` matches `/`, but not a colon between parts
/// (IAM user guide, "ARN condition operators" and "Resource").
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArnPattern {
    /// `*`, which also matches resources without an ARN.
    Any,
    /// The parts after `arn`.
    Parts(Box<[Pattern; 5]>),
}

impl ArnPattern {
    /// Parses the value of an ARN operator.
    pub fn parse(text: &str, syntax: Syntax) -> Result<Self, PatternError> {
        let mut parts: Vec<Vec<Piece>> = vec![Vec::new()];
        for piece in split_pieces(text, syntax)? {
            let Piece::Text(bytes) = piece else {
                push(&mut parts, piece);
                continue;
            };
            let mut rest = bytes.as_slice();
            while parts.len() < 6
                && let Some(colon) = rest.iter().position(|byte| *byte == b':')
            {
                push(&mut parts, Piece::Text(rest[..colon].to_vec()));
                parts.push(Vec::new());
                rest = &rest[colon + 1..];
            }
            push(&mut parts, Piece::Text(rest.to_vec()));
        }
        let mut parts = parts.into_iter().map(Pattern::of_pieces);
        let first = parts.next();
        let rest: Vec<Pattern> = parts.collect();
        match (first, <[Pattern; 5]>::try_from(rest)) {
            (Some(Pattern(PatternForm::Fixed(arn))), Ok(parts)) if *arn == *b"arn" => {
                Ok(Self::Parts(Box::new(parts)))
            }
            (Some(first), Err(rest)) if first.is_any() && rest.is_empty() => Ok(Self::Any),
            _ => Err(PatternError::Arn(shorten(text))),
        }
    }

    /// Parses an entry of `Resource` or `NotResource`. Only the last part may contain variables.
    pub fn parse_resource(text: &str, syntax: Syntax) -> Result<Self, PatternError> {
        let pattern = Self::parse(text, syntax)?;
        match &pattern {
            Self::Parts(parts)
                if parts[..4].iter().any(|part| matches!(part.0, PatternForm::WithVariables(_))) =>
            {
                Err(PatternError::VariablePlace(shorten(text)))
            }
            _ => Ok(pattern),
        }
    }

    pub(super) fn has_variable(&self, key: &ConditionKey) -> bool {
        matches!(self, Self::Parts(parts) if parts.iter().any(|part| part.has_variable(key)))
    }

    /// Returns whether an ARN matches. `None` stands for a resource without an ARN, such as a whole registry.
    pub fn matches(&self, arn: Option<[&str; 6]>, lookup: &Lookup<'_>) -> bool {
        match (self, arn) {
            (Self::Any, _) => true,
            (Self::Parts(_), None) => false,
            // Starts with the last part, which differs most often.
            (Self::Parts(parts), Some([_, texts @ ..])) => parts
                .iter()
                .zip(texts)
                .rev()
                .all(|(pattern, text)| pattern.matches(text, Case::Sensitive, lookup)),
        }
    }

    /// Returns whether at least one of `arns` can match. In `arns`, `*` stands for any run of characters, and so does a
    /// variable without a value.
    pub fn matches_some(&self, [_, arns @ ..]: [&str; 6], lookup: &Lookup<'_>) -> bool {
        let Self::Parts(parts) = self else { return true };
        parts.iter().zip(arns).all(|(pattern, text)| overlap(&pattern.widened(lookup), &with_stars(text)))
    }

    /// Returns whether all of `arns` match, see [`ArnPattern::matches_some`]. In doubt, they do not.
    pub fn matches_all(&self, arns: [&str; 6], lookup: &Lookup<'_>) -> bool {
        // Without `?`, only a `*` of the pattern can match a `*` of the text.
        !self.has_in_name(ANY_CHAR, lookup) && self.matches(Some(arns), lookup)
    }

    /// Returns whether `arn` matches, and no ARN with another last part does.
    pub fn matches_only(&self, arn: [&str; 6], lookup: &Lookup<'_>) -> bool {
        !self.has_in_name(ANY_CHARS, lookup) && self.matches_all(arn, lookup)
    }

    fn has_in_name(&self, wildcard: u8, lookup: &Lookup<'_>) -> bool {
        match self {
            Self::Any => wildcard == ANY_CHARS,
            Self::Parts(parts) => parts[4].widened(lookup).contains(&wildcard),
        }
    }

    /// Returns whether a value of the request matches. A value that is not an ARN matches only `*`.
    pub fn matches_text(&self, text: &str, lookup: &Lookup<'_>) -> bool {
        self.matches(arn_parts(text), lookup)
    }
}

fn push(parts: &mut [Vec<Piece>], piece: Piece) {
    let is_empty = matches!(&piece, Piece::Text(bytes) if bytes.is_empty());
    if let Some(part) = parts.last_mut().filter(|_| !is_empty) {
        part.push(piece);
    }
}

/// Splits a text into variables and the texts between them, which are never empty.
fn split_pieces(text: &str, syntax: Syntax) -> Result<Vec<Piece>, PatternError> {
    let mut pieces = Vec::new();
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        if syntax.variables && rest.starts_with("${") {
            let (inside, after) =
                parse_variable(&rest[2..]).ok_or_else(|| PatternError::Variable(shorten(text)))?;
            rest = after;
            match inside {
                // `${*}`, `${?}` and `${$}` stand for these characters themselves.
                VariableSyntax::Escaped(byte) => bytes.push(byte),
                VariableSyntax::Variable(piece) => {
                    if !bytes.is_empty() {
                        pieces.push(Piece::Text(std::mem::take(&mut bytes)));
                    }
                    pieces.push(piece);
                }
            }
            continue;
        }
        match next {
            // Several `*` in a row are equivalent to one.
            '*' if syntax.wildcards && bytes.last() == Some(&ANY_CHARS) => {}
            '*' if syntax.wildcards => bytes.push(ANY_CHARS),
            '?' if syntax.wildcards => bytes.push(ANY_CHAR),
            _ => bytes.extend_from_slice(&rest.as_bytes()[..next.len_utf8()]),
        }
        rest = &rest[next.len_utf8()..];
    }
    if !bytes.is_empty() {
        pieces.push(Piece::Text(bytes));
    }
    Ok(pieces)
}

enum VariableSyntax {
    Escaped(u8),
    Variable(Piece),
}

/// Parses the text after `${`. Returns the variable and the text after its `}`.
fn parse_variable(text: &str) -> Option<(VariableSyntax, &str)> {
    let end = text.find(['}', ','])?;
    let (name, rest) = text.split_at(end);
    if let ("*" | "?" | "$", Some(rest)) = (name, rest.strip_prefix('}')) {
        return Some((VariableSyntax::Escaped(name.as_bytes()[0]), rest));
    }
    let key: ConditionKey = name.trim().parse().ok()?;
    if key.has_many_values() {
        return None;
    }
    if let Some(rest) = rest.strip_prefix('}') {
        return Some((VariableSyntax::Variable(Piece::Variable { key, default: None }), rest));
    }
    let quoted = rest.strip_prefix(',')?.trim_start().strip_prefix('\'')?;
    let (default, rest) = quoted.split_once('\'')?;
    let rest = rest.trim_start().strip_prefix('}')?;
    let default = Some(default.to_owned());
    Some((VariableSyntax::Variable(Piece::Variable { key, default }), rest))
}

#[cfg(test)]
#[path = "pattern_test.rs"]
mod tests;
