//! Checks requests against the constraints of the model, because clients check almost nothing.

use crate::ecr::exception::Exception;
use crate::ecr::failure::Failure;
use crate::ecr::input::{Input, InputValue};
use crate::ecr::model::{Bounds, Kind, MAX_ITEMS, Member, Model, Shape};
use crate::ecr::operation::Operation;
use crate::ecr::read::Reader;
use crate::strict_json;

/// Maximum size of a body with a layer part (20 MiB, a third more in base64) or a manifest (4 Mi characters), bytes.
pub const LARGE_BODY: usize = 32 << 20;
/// Maximum size of any other body, bytes. The largest replication configuration takes about 1 MiB, as does a public
/// repository's logo with its texts.
pub const SMALL_BODY: usize = 4 << 20;
/// Maximum nesting of objects and lists in a body. The model's deepest request needs a third of it.
pub const MAX_DEPTH: usize = 16;

/// Violated constraint, with the path of the member.
struct Violation {
    /// Such as `imageIds.1.member.imageTag`. List items are counted from 1.
    path: String,
    reason: String,
}

impl Violation {
    fn new(reason: impl Into<String>) -> Self {
        Self { path: String::new(), reason: reason.into() }
    }

    fn within(self, outer: impl Into<String>) -> Self {
        let outer = outer.into();
        let path = if self.path.is_empty() { outer } else { format!("{outer}.{}", self.path) };
        Self { path, ..self }
    }
}

impl Model {
    /// Returns whether an operation can return the exception.
    pub fn allows(operation: Operation, exception: Exception) -> bool {
        exception.is_common() || Self::of(operation.service()).may_fail(operation.name(), exception)
    }

    /// Returns the maximum size of an operation's body, in bytes. Callers need it before they read the body.
    pub fn body_limit(operation: Operation) -> usize {
        let model = Self::of(operation.service());
        let large = |member: &Member| match &model.shape(member.shape).kind {
            Kind::Text { bounds, .. } | Kind::Blob { bounds } => bounds.max.is_some_and(|max| max > 1 << 20),
            _ => false,
        };
        match model.input(operation.name()).map(|shape| &shape.kind) {
            Some(Kind::Structure(members)) if members.iter().any(large) => LARGE_BODY,
            _ => SMALL_BODY,
        }
    }

    /// Parses and checks the body of a request. As in AWS, unknown members are ignored, and `null` means absent. Unlike
    /// AWS, duplicate keys and NUL characters are refused. An empty body is read as `{}`.
    ///
    /// # Errors
    /// `SerializationException` if the body is too large, is not valid JSON, or has a value of the wrong type.
    /// Otherwise the first violated constraint, in the order of the members in the table: `InvalidParameterException`,
    /// or `ValidationException` if the model does not list `InvalidParameterException` for the operation.
    pub fn check(operation: Operation, body: &[u8]) -> Result<Input<'_>, Failure> {
        let limit = Self::body_limit(operation);
        if body.len() > limit {
            return Err(Failure::serialization(format!("A request may have at most {limit} bytes")));
        }
        Self::of(operation.service()).read(operation, body)
    }

    pub(super) fn read<'a>(
        &'static self,
        operation: Operation,
        body: &'a [u8],
    ) -> Result<Input<'a>, Failure> {
        let body = if body.is_empty() { b"{}" } else { body };
        let shape =
            self.input(operation.name()).ok_or_else(|| Failure::unknown_operation(&operation.target()))?;
        strict_json::check(body, MAX_DEPTH).map_err(Failure::serialization)?;
        let mut json = serde_json::Deserializer::from_slice(body);
        let value = serde::de::DeserializeSeed::deserialize(Reader { model: self, shape }, &mut json);
        let value = value.map_err(Failure::serialization)?;
        self.check_value(shape, &value).map_err(|violation| {
            let failure = Failure::invalid_parameter(&violation.path, violation.reason);
            let has_other_exception = !self.may_fail(operation.name(), Exception::InvalidParameter);
            if has_other_exception { Failure::new(Exception::Validation, failure.message()) } else { failure }
        })?;
        match value {
            InputValue::Structure(input) => Ok(input),
            _ => Err(Failure::serialization("Expected structure")),
        }
    }

    fn check_value(&self, shape: &Shape, value: &InputValue<'_>) -> Result<(), Violation> {
        match (&shape.kind, value) {
            (_, InputValue::Null) => Err(Violation::new("Member must not be null")),
            (Kind::Text { bounds, pattern, values }, InputValue::Text(text)) => {
                check_length(*bounds, text.chars().count())?;
                if let Some(pattern) = pattern.as_ref().filter(|pattern| !pattern.matches(text)) {
                    let reason = format!("must satisfy regular expression '{}'", pattern.text);
                    return Err(Violation::new(reason));
                }
                if !values.is_empty() && !values.contains(&text.as_ref()) {
                    let reason = format!("Member must satisfy enum value set: [{}]", values.join(", "));
                    return Err(Violation::new(reason));
                }
                Ok(())
            }
            (Kind::Blob { bounds }, InputValue::Blob(bytes)) => check_length(*bounds, bytes.len()),
            (Kind::Integer { bounds } | Kind::Long { bounds }, InputValue::Integer(number)) => {
                check_bounds(*bounds, *number, "value")
            }
            (Kind::List { bounds, item }, InputValue::List(items)) => {
                let bounds = Bounds { max: bounds.max.or(Some(MAX_ITEMS)), ..*bounds };
                check_length(bounds, items.len())?;
                let shape = self.shape(*item);
                let mut numbered = items.iter().zip(1..);
                numbered.try_for_each(|(item, number)| {
                    self.check_value(shape, item)
                        .map_err(|violation| violation.within(format!("{number}.member")))
                })
            }
            (Kind::Map { value, .. }, InputValue::Map(entries)) => {
                check_length(Bounds { min: None, max: Some(MAX_ITEMS) }, entries.len())?;
                let shape = self.shape(*value);
                let mut entries = entries.iter();
                entries.try_for_each(|(key, value)| {
                    self.check_value(shape, value)
                        .map_err(|violation| violation.within(format!("{key}.member")))
                })
            }
            (Kind::Structure(members), InputValue::Structure(input)) => {
                members.iter().try_for_each(|member| self.check_member(member, input))
            }
            _ => Ok(()),
        }
    }

    fn check_member(&self, member: &Member, input: &Input<'_>) -> Result<(), Violation> {
        let result = match input.get(member.name) {
            Some(value) => self.check_value(self.shape(member.shape), value),
            None if member.required => Err(Violation::new("Member must not be null")),
            None => Ok(()),
        };
        result.map_err(|violation| violation.within(member.name))
    }
}

fn check_length(bounds: Bounds, length: usize) -> Result<(), Violation> {
    check_bounds(bounds, i64::try_from(length).unwrap_or(i64::MAX), "length")
}

fn check_bounds(bounds: Bounds, value: i64, what: &str) -> Result<(), Violation> {
    let violated = |side: &str, bound: i64| {
        Err(Violation::new(format!("Member must have {what} {side} than or equal to {bound}")))
    };
    match (bounds.min, bounds.max) {
        (Some(min), _) if value < min => violated("greater", min),
        (_, Some(max)) if value > max => violated("less", max),
        _ => Ok(()),
    }
}

#[cfg(test)]
#[path = "check_test.rs"]
mod tests;
