//! Conditions of policy statements: an operator, a key, and the values to compare with.
//!
//! Parses the operators (IAM user guide, "Condition operators"), and compares one value of a request.
//! `cluster_core::access::policy` handles keys with several values.

use std::cmp::Ordering;

use ipnet::IpNet;
use time::OffsetDateTime;

use crate::policy::key::ConditionKey;
use crate::policy::pattern::{ArnPattern, Case, Lookup, Pattern, PatternError, Syntax};
use crate::policy::value::{self, Number};
use crate::text::shorten;

/// One entry of a `Condition` element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    pub key: ConditionKey,
    pub operator: Operator,
    /// Comparison with the policy's values, of which one must match.
    pub comparison: Comparison,
}

/// Modifiers in the name of an operator. The comparison itself is a [`Comparison`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operator {
    pub quantifier: Quantifier,
    /// Whether none of the values may match, as in `StringNotEquals`.
    pub negated: bool,
    /// `…IfExists`: the condition is met if the request does not have the key.
    pub if_exists: bool,
}

/// Number of the request's values that must match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantifier {
    /// The request's only value.
    Single,
    /// `ForAnyValue:` at least one value must match. Not met if there is no value.
    Any,
    /// `ForAllValues:` every value must match. Met if there is no value.
    All,
}

/// Comparison with the values of a policy, of which there is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// `String…`
    Text(Case, Vec<Pattern>),
    /// `Arn…`. `ArnEquals` and `ArnLike` are identical (IAM user guide, "ARN condition operators").
    Arn(Vec<ArnPattern>),
    /// `Numeric…`
    Number(Relation, Vec<Number>),
    /// `Date…`
    Date(Relation, Vec<OffsetDateTime>),
    /// `Bool`
    Boolean(Vec<bool>),
    /// `IpAddress`
    Address(Vec<IpNet>),
    /// `Null`: whether the key may be absent. Does not compare any value.
    Absent(Vec<bool>),
}

/// Required relation of a request's value to a policy's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// `Equals`
    Equal,
    /// `LessThan`
    Less,
    /// `LessThanEquals`
    LessOrEqual,
    /// `GreaterThan`
    Greater,
    /// `GreaterThanEquals`
    GreaterOrEqual,
}

impl Relation {
    fn holds(self, ordering: Ordering) -> bool {
        match self {
            Self::Equal => ordering.is_eq(),
            Self::Less => ordering.is_lt(),
            Self::LessOrEqual => ordering.is_le(),
            Self::Greater => ordering.is_gt(),
            Self::GreaterOrEqual => ordering.is_ge(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConditionError {
    #[error("{0:?} is not a condition operator")]
    Operator(String),
    #[error(transparent)]
    Key(#[from] crate::policy::key::KeyError),
    /// The key is an extension of ECR's language, which strict mode refuses.
    #[error("{0} is not a condition key of ECR")]
    Extension(ConditionKey),
    #[error("{0:?} is not a value for {1}")]
    Value(String, String),
    #[error(transparent)]
    Pattern(#[from] PatternError),
    #[error("{0} has no values")]
    Empty(ConditionKey),
}

impl Condition {
    /// Parses a condition. `operator` includes its prefix and suffix.
    pub fn parse(
        operator: &str,
        key: ConditionKey,
        values: &[String],
        variables: Variables,
    ) -> Result<Self, ConditionError> {
        if values.is_empty() {
            return Err(ConditionError::Empty(key));
        }
        let (quantifier, base) = match operator.split_once(':') {
            Some(("ForAnyValue", base)) => (Quantifier::Any, base),
            Some(("ForAllValues", base)) => (Quantifier::All, base),
            _ => (Quantifier::Single, operator),
        };
        let (base, if_exists) = base.strip_suffix("IfExists").map_or((base, false), |base| (base, true));
        let unknown = || ConditionError::Operator(shorten(operator));
        let (negated, comparison) = parse_comparison(base, values, variables)?.ok_or_else(unknown)?;
        if matches!(comparison, Comparison::Absent(_)) && (if_exists || quantifier != Quantifier::Single) {
            return Err(unknown());
        }
        Ok(Self { key, operator: Operator { quantifier, negated, if_exists }, comparison })
    }

    /// Returns whether a request that has no value for the key meets the condition.
    pub fn is_met_without_value(&self) -> bool {
        match (&self.comparison, self.operator.quantifier) {
            (Comparison::Absent(expected), _) => expected.contains(&true),
            (_, Quantifier::All) => true,
            // `ForAnyValue` needs a value that matches, with or without `IfExists`.
            (_, Quantifier::Any) => false,
            (_, Quantifier::Single) => self.operator.negated || self.operator.if_exists,
        }
    }

    /// Returns whether the condition tests the key, or has it as a variable.
    pub(super) fn uses(&self, key: &ConditionKey) -> bool {
        self.key == *key
            || match &self.comparison {
                Comparison::Text(_, patterns) => patterns.iter().any(|pattern| pattern.has_variable(key)),
                Comparison::Arn(patterns) => patterns.iter().any(|pattern| pattern.has_variable(key)),
                _ => false,
            }
    }
}

/// Handling of `${`, which depends on the version of the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Variables {
    /// 2008-10-17: `${` is ordinary text.
    Literal,
    /// 2012-10-17: `${` begins a variable.
    Substituted,
}

/// Parses an operator without prefix and suffix. Returns whether it is negated, and the comparison; `None` for an
/// unknown operator.
fn parse_comparison(
    base: &str,
    values: &[String],
    variables: Variables,
) -> Result<Option<(bool, Comparison)>, ConditionError> {
    let comparison = match base {
        "Bool" => Some(Comparison::Boolean(parse_values(base, values, value::parse_bool)?)),
        "Null" => Some(Comparison::Absent(parse_values(base, values, value::parse_bool)?)),
        "IpAddress" | "NotIpAddress" => {
            Some(Comparison::Address(parse_values(base, values, value::parse_network)?))
        }
        _ => None,
    };
    if let Some(comparison) = comparison {
        return Ok(Some((base == "NotIpAddress", comparison)));
    }
    let family = ["String", "Arn", "Numeric", "Date"]
        .into_iter()
        .find_map(|family| base.strip_prefix(family).map(|rest| (family, rest)));
    let Some((family, rest)) = family else { return Ok(None) };
    let (negated, name) = rest.strip_prefix("Not").map_or((false, rest), |rest| (true, rest));
    let variables = variables == Variables::Substituted;
    let texts = |wildcards, case| -> Result<Comparison, ConditionError> {
        let syntax = Syntax { wildcards, variables };
        let patterns: Result<_, _> = values.iter().map(|text| Pattern::parse(text, syntax)).collect();
        Ok(Comparison::Text(case, patterns?))
    };
    let comparison = match (family, name, relation(name)) {
        ("String", "Equals", _) => texts(false, Case::Sensitive)?,
        ("String", "EqualsIgnoreCase", _) => texts(false, Case::Insensitive)?,
        ("String", "Like", _) => texts(true, Case::Sensitive)?,
        ("Arn", "Equals" | "Like", _) => {
            let syntax = Syntax { wildcards: true, variables };
            let patterns: Result<_, _> = values.iter().map(|text| ArnPattern::parse(text, syntax)).collect();
            Comparison::Arn(patterns?)
        }
        // Operators such as `NumericNotLessThan` do not exist.
        (_, _, Some(relation)) if negated && relation != Relation::Equal => return Ok(None),
        ("Numeric", _, Some(relation)) => {
            Comparison::Number(relation, parse_values(base, values, Number::parse)?)
        }
        ("Date", _, Some(relation)) => {
            Comparison::Date(relation, parse_values(base, values, value::parse_date)?)
        }
        _ => return Ok(None),
    };
    Ok(Some((negated, comparison)))
}

fn relation(name: &str) -> Option<Relation> {
    Some(match name {
        "Equals" => Relation::Equal,
        "LessThan" => Relation::Less,
        "LessThanEquals" => Relation::LessOrEqual,
        "GreaterThan" => Relation::Greater,
        "GreaterThanEquals" => Relation::GreaterOrEqual,
        _ => return None,
    })
}

fn parse_values<T>(
    operator: &str,
    values: &[String],
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Vec<T>, ConditionError> {
    let invalid = |text: &str| ConditionError::Value(shorten(text), operator.to_owned());
    values.iter().map(|text| parse(text).ok_or_else(|| invalid(text))).collect()
}

impl Comparison {
    /// Returns whether a value of a request matches a value of the policy. A value of the wrong type never matches.
    pub fn matches(&self, text: &str, lookup: &Lookup<'_>) -> bool {
        match self {
            Self::Text(case, patterns) => patterns.iter().any(|pattern| pattern.matches(text, *case, lookup)),
            Self::Arn(patterns) => patterns.iter().any(|pattern| pattern.matches_text(text, lookup)),
            Self::Number(relation, numbers) => compare(*relation, numbers, Number::parse(text)),
            Self::Date(relation, dates) => compare(*relation, dates, value::parse_date(text)),
            Self::Boolean(words) => value::parse_bool(text).is_some_and(|word| words.contains(&word)),
            Self::Address(networks) => value::parse_address(text)
                .is_some_and(|address| networks.iter().any(|network| network.contains(&address))),
            Self::Absent(words) => words.contains(&false),
        }
    }
}

fn compare<T: Ord>(relation: Relation, policy_values: &[T], value: Option<T>) -> bool {
    value.is_some_and(|value| policy_values.iter().any(|other| relation.holds(value.cmp(other))))
}

#[cfg(test)]
#[path = "condition_test.rs"]
mod tests;
