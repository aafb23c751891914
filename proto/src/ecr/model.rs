//! Parsed model of the API: all shapes, and the input, output and exceptions of each operation.

use std::collections::BTreeMap;

use crate::ecr::exception::Exception;
use crate::ecr::names::OperationName;

/// Maximum number of items in a list for which AWS sets no limit.
pub const MAX_ITEMS: i64 = 1000;
/// Maximum length in bytes of a text that can match a pattern. Shapes with a pattern allow at most 2048 characters,
/// except layer digests, which have no maximum. For these, this limit keeps the matcher from reading a text as long as
/// the body.
pub const MAX_MATCHED: usize = 4096;

/// All operations and shapes of one service.
#[derive(Debug)]
pub struct Model {
    shapes: Vec<Shape>,
    operations: BTreeMap<OperationName, Definition>,
}

/// Input, output and exceptions of an operation.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) input: ShapeId,
    pub(super) output: ShapeId,
    pub(super) exceptions: Vec<Exception>,
}

/// Index of a shape in its model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ShapeId(pub(super) usize);

/// Type of the API. The input and the output of an operation have the operation's name.
#[derive(Debug)]
pub(super) struct Shape {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
}

/// Type and constraints of a value.
#[derive(Debug)]
pub(super) enum Kind {
    /// String. The bounds are for the number of characters.
    Text { bounds: Bounds, pattern: Option<Pattern>, values: Vec<&'static str> },
    /// Bytes in base64. The bounds are for the number of decoded bytes.
    Blob { bounds: Bounds },
    /// `true` or `false`.
    Boolean,
    /// Integer of 32 bits.
    Integer { bounds: Bounds },
    /// Integer of 64 bits.
    Long { bounds: Bounds },
    /// Floating-point number.
    Double,
    /// Seconds since 1970, with a fraction.
    Timestamp,
    /// List. The bounds are for the number of items.
    List { bounds: Bounds, item: ShapeId },
    /// Object with arbitrary keys.
    Map { key: ShapeId, value: ShapeId },
    /// Object with fixed members.
    Structure(Vec<Member>),
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) name: &'static str,
    pub(super) required: bool,
    pub(super) shape: ShapeId,
}

/// Inclusive bounds of a number or of a length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) min: Option<i64>,
    pub(super) max: Option<i64>,
}

/// Regular expression that must match a whole text.
#[derive(Debug)]
pub(super) struct Pattern {
    pub(super) text: &'static str,
    /// Matches bytes, because the classes `\w` and `\S` of the model have the meaning of Java, which knows only ASCII
    /// there.
    whole: regex::bytes::Regex,
}

impl Pattern {
    pub(super) fn new(text: &'static str) -> Result<Self, regex::Error> {
        let whole = regex::bytes::RegexBuilder::new(&format!(r"\A(?:{text})\z")).unicode(false).build()?;
        Ok(Self { text, whole })
    }

    pub(super) fn matches(&self, text: &str) -> bool {
        text.len() <= MAX_MATCHED && self.whole.is_match(text.as_bytes())
    }
}

impl Model {
    pub(super) fn new(shapes: Vec<Shape>, operations: BTreeMap<OperationName, Definition>) -> Self {
        Self { shapes, operations }
    }

    pub(super) fn has(&self, name: OperationName) -> bool {
        self.operations.contains_key(&name)
    }

    pub(super) fn may_fail(&self, name: OperationName, exception: Exception) -> bool {
        self.operations.get(&name).is_some_and(|operation| operation.exceptions.contains(&exception))
    }

    /// Returns the shape of an operation's input.
    pub(super) fn input(&self, name: OperationName) -> Option<&Shape> {
        self.operations.get(&name).map(|operation| self.shape(operation.input))
    }

    /// Returns the shape of an operation's output.
    pub(super) fn output(&self, name: OperationName) -> Option<&Shape> {
        self.operations.get(&name).map(|operation| self.shape(operation.output))
    }

    pub(super) fn shape(&self, id: ShapeId) -> &Shape {
        &self.shapes[id.0]
    }

    pub(super) fn shapes(&self) -> impl Iterator<Item = &Shape> {
        self.shapes.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_texts_only() {
        let pattern = Pattern::new("a|b[0-9-_]+").expect("a pattern");
        for (text, fits) in
            [("a", true), ("b0-_", true), ("ab0", false), ("a\n", false), ("xa", false), ("", false)]
        {
            assert_eq!(pattern.matches(text), fits, "{text:?}");
        }
    }

    #[test]
    fn classes_of_patterns_know_ascii_only() {
        let word = Pattern::new(r"\w+").expect("a pattern");
        assert!(word.matches("a_0") && !word.matches("é") && !word.matches("٣"));
        assert!(Pattern::new(r"\S+").expect("a pattern").matches("é\u{a0}"));
    }
}
