//! Parses policies. New policies are checked strictly; stored ones can always be read.
//!
//! Checks which members a document may and must have, and which exclude each other (IAM user guide, "Grammar of the IAM
//! JSON policy language"), with the rules of each [`PolicyKind`].

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::policy::action::ActionPattern;
use crate::policy::condition::{Comparison, Condition, ConditionError, Quantifier, Variables};
use crate::policy::error::{PolicyError, StatementError};
use crate::policy::key::ConditionKey;
use crate::policy::pattern::{ArnPattern, Syntax};
use crate::policy::principal::PrincipalName;
use crate::policy::{Effect, Element, Extensions, MAX_DEPTH, MAX_POLICY, Policy, PolicyKind, Statement};
use crate::strict_json;
use crate::text::shorten;

impl Policy {
    /// Parses a new policy. Anything unknown is refused.
    pub fn parse(text: &[u8], kind: PolicyKind, extensions: Extensions) -> Result<Self, PolicyError> {
        let (document, rules) = document(text, kind, extensions)?;
        if let Some(unknown) =
            document.keys().find(|name| !matches!(name.as_str(), "Version" | "Id" | "Statement"))
        {
            return Err(PolicyError::Member(shorten(unknown)));
        }
        if document.get("Id").is_some_and(|id| kind == PolicyKind::Identity || !id.is_string()) {
            return Err(PolicyError::Member("Id".into()));
        }
        let mut statements = Vec::new();
        let mut sids = BTreeSet::new();
        for (number, statement) in statements_of(&document)?.iter().enumerate() {
            let statement =
                rules.statement(statement).map_err(|reason| PolicyError::Statement { number, reason })?;
            let repeated = statement.sid.clone().is_some_and(|sid| !sids.insert(sid));
            if kind == PolicyKind::Identity && repeated {
                return Err(PolicyError::SameSid);
            }
            statements.push(statement);
        }
        Ok(Self { statements })
    }

    /// Reads a stored policy, which another release may have written. Unknown parts never allow anything, and deny
    /// everything that they might mean: an `Allow` statement with unknown parts is ignored, and a `Deny` statement
    /// loses the elements that cannot be read.
    pub fn parse_stored(text: &[u8], kind: PolicyKind) -> Self {
        let deny_all = || vec![StatementParser::deny_everything(None)];
        let Ok((document, rules)) = document(text, kind, Extensions::Allowed) else {
            return Self { statements: deny_all() };
        };
        let Ok(statements) = statements_of(&document) else { return Self { statements: deny_all() } };
        let allows = |statement: &Value| {
            let effect = statement.get("Effect").and_then(Value::as_str);
            effect.is_some_and(|effect| effect.eq_ignore_ascii_case("Allow"))
        };
        let read = |statement| match rules.statement(statement) {
            Ok(statement) => Some(statement),
            Err(_) if allows(statement) => None,
            Err(_) => Some(rules.restricted_denial(statement)),
        };
        Self { statements: statements.iter().filter_map(read).collect() }
    }
}

/// Parses the document, and returns its members with the rules for its statements.
fn document(
    text: &[u8],
    kind: PolicyKind,
    extensions: Extensions,
) -> Result<(Map<String, Value>, StatementParser), PolicyError> {
    // A character has at most four bytes, so much longer texts are refused without decoding them.
    let characters = |text: &[u8]| String::from_utf8_lossy(text).chars().count();
    if text.len() > 4 * MAX_POLICY || characters(text) > MAX_POLICY {
        return Err(PolicyError::TooLong);
    }
    strict_json::check(text, MAX_DEPTH)?;
    let document: Map<String, Value> = serde_json::from_slice(text)?;
    let variables = match document.get("Version").map(Value::as_str) {
        None | Some(Some("2008-10-17")) => Variables::Literal,
        Some(Some("2012-10-17")) => Variables::Substituted,
        Some(_) => return Err(PolicyError::Version),
    };
    Ok((document, StatementParser { kind, extensions, variables }))
}

fn statements_of(document: &Map<String, Value>) -> Result<&[Value], PolicyError> {
    match document.get("Statement") {
        Some(Value::Array(statements)) if !statements.is_empty() => Ok(statements),
        Some(one @ Value::Object(_)) => Ok(std::slice::from_ref(one)),
        _ => Err(PolicyError::NoStatement),
    }
}

/// Rules for the statements of one document.
struct StatementParser {
    kind: PolicyKind,
    extensions: Extensions,
    variables: Variables,
}

/// All members that a statement can have.
const MEMBERS: [&str; 9] = [
    "Sid",
    "Effect",
    "Principal",
    "NotPrincipal",
    "Action",
    "NotAction",
    "Resource",
    "NotResource",
    "Condition",
];

impl StatementParser {
    fn statement(&self, statement: &Value) -> Result<Statement, StatementError> {
        let members = statement.as_object().ok_or(StatementError::Type("Statement"))?;
        if let Some(unknown) = members.keys().find(|name| !MEMBERS.contains(&name.as_str())) {
            return Err(StatementError::Member(shorten(unknown)));
        }
        let statement = Statement {
            sid: self.sid(members)?,
            effect: match members.get("Effect").map(Value::as_str) {
                Some(Some("Allow")) => Effect::Allow,
                Some(Some("Deny")) => Effect::Deny,
                Some(_) => return Err(StatementError::Effect),
                None => return Err(StatementError::Missing("Effect")),
            },
            principals: self.principals(members)?,
            actions: self.actions(members)?,
            resources: self.resources(members)?,
            conditions: self.conditions(members)?.into_iter().collect::<Result<_, _>>()?,
        };
        check_trusted_claims(&statement)?;
        Ok(statement)
    }

    /// Returns a `Deny` statement that matches every request.
    fn deny_everything(sid: Option<String>) -> Statement {
        Statement {
            sid,
            effect: Effect::Deny,
            principals: Element::all(),
            actions: Element::all(),
            resources: Element::all(),
            conditions: Vec::new(),
        }
    }

    /// Converts a statement that cannot be parsed to a `Deny`, restricted by the elements that can be read.
    fn restricted_denial(&self, statement: &Value) -> Statement {
        let mut denial = Self::deny_everything(None);
        let Some(members) = statement.as_object() else { return denial };
        denial.sid = self.sid(members).unwrap_or_default();
        denial.principals = self.principals(members).unwrap_or(denial.principals);
        denial.actions = self.actions(members).unwrap_or(denial.actions);
        denial.resources = self.resources(members).unwrap_or(denial.resources);
        denial.conditions = self.conditions(members).into_iter().flatten().flatten().collect();
        denial
    }

    fn sid(&self, members: &Map<String, Value>) -> Result<Option<String>, StatementError> {
        let Some(sid) = members.get("Sid") else { return Ok(None) };
        let sid = sid.as_str().ok_or(StatementError::Type("Sid"))?;
        let plain = sid.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if self.kind == PolicyKind::Identity && !plain {
            return Err(StatementError::Sid);
        }
        Ok(Some(sid.to_owned()))
    }

    fn principals(&self, members: &Map<String, Value>) -> Result<Element<PrincipalName>, StatementError> {
        let element = plain_or_negated(members, "Principal", "NotPrincipal")?;
        let (value, element): (_, fn(_) -> _) = match (element, self.kind) {
            (None, PolicyKind::Identity) => return Ok(Element::all()),
            (Some(_), PolicyKind::Identity) => return Err(StatementError::Principals),
            (None, _) => return Err(StatementError::Missing("Principal")),
            (Some((value, element)), _) => (value, element),
        };
        let lists = match value {
            Value::String(text) if text == "*" => return Ok(element(vec![PrincipalName::Everyone])),
            Value::Object(lists) => lists,
            _ => return Err(StatementError::Type("Principal")),
        };
        let mut names = Vec::new();
        for (kind, list) in lists {
            for text in texts(list, "Principal")? {
                names.push(if self.kind == PolicyKind::Trust && kind == "Federated" {
                    PrincipalName::parse_provider(text).ok_or(StatementError::Provider)?
                } else {
                    PrincipalName::parse(kind, text)?
                });
            }
        }
        if names.is_empty() { Err(StatementError::Empty("Principal")) } else { Ok(element(names)) }
    }

    fn actions(&self, members: &Map<String, Value>) -> Result<Element<ActionPattern>, StatementError> {
        let (value, element) =
            plain_or_negated(members, "Action", "NotAction")?.ok_or(StatementError::Missing("Action"))?;
        let parse = |text| ActionPattern::parse(text, self.kind.service());
        Ok(element(texts(value, "Action")?.into_iter().map(parse).collect::<Result<_, _>>()?))
    }

    fn resources(&self, members: &Map<String, Value>) -> Result<Element<ArnPattern>, StatementError> {
        let Some((value, element)) = plain_or_negated(members, "Resource", "NotResource")? else {
            return match self.kind {
                PolicyKind::Repository | PolicyKind::PublicRepository | PolicyKind::Trust => {
                    Ok(Element::all())
                }
                PolicyKind::Identity | PolicyKind::Registry => Err(StatementError::Missing("Resource")),
            };
        };
        if self.kind == PolicyKind::Trust {
            return Err(StatementError::Resources);
        }
        let syntax = Syntax { wildcards: true, variables: self.variables == Variables::Substituted };
        let parse = |text| ArnPattern::parse_resource(text, syntax);
        Ok(element(texts(value, "Resource")?.into_iter().map(parse).collect::<Result<_, _>>()?))
    }

    /// Parses all conditions. Conditions that cannot be parsed are returned as errors.
    fn conditions(
        &self,
        members: &Map<String, Value>,
    ) -> Result<Vec<Result<Condition, StatementError>>, StatementError> {
        let Some(operators) = members.get("Condition") else { return Ok(Vec::new()) };
        let operators = operators.as_object().ok_or(StatementError::Type("Condition"))?;
        let principals = self.principals(members).unwrap_or(Element::all());
        let mut conditions = Vec::new();
        for (operator, keys) in operators {
            let Some(keys) = keys.as_object() else {
                conditions.push(Err(StatementError::Type("Condition")));
                continue;
            };
            let condition = |(key, values): (&String, _)| {
                let key = claim_key(&principals, key).map_or_else(|| key.parse(), Ok);
                self.condition(operator, key.map_err(ConditionError::from)?, values)
            };
            conditions.extend(keys.iter().map(condition));
        }
        Ok(conditions)
    }

    fn condition(
        &self,
        operator: &str,
        key: ConditionKey,
        values: &Value,
    ) -> Result<Condition, StatementError> {
        if key.is_extension() && self.extensions == Extensions::Refused {
            return Err(ConditionError::Extension(key).into());
        }
        let values = match values {
            Value::Array(values) => values.as_slice(),
            one => std::slice::from_ref(one),
        };
        // Numbers and booleans need no quotes.
        let text = |value: &Value| match value {
            Value::String(text) => Ok(text.clone()),
            Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
            _ => Err(StatementError::Type("Condition")),
        };
        let values: Vec<String> = values.iter().map(text).collect::<Result<_, _>>()?;
        Ok(Condition::parse(operator, key, &values, self.variables)?)
    }
}

/// Reads `key` as a claim of a provider among `principals`.
fn claim_key(principals: &Element<PrincipalName>, key: &str) -> Option<ConditionKey> {
    let claims = principals.providers().filter_map(|provider| {
        let claim =
            key.strip_prefix(provider.as_str())?.strip_prefix(':').filter(|claim| !claim.is_empty())?;
        Some((provider, claim))
    });
    // Names can contain colons, so one can be the beginning of another.
    let (provider, claim) = claims.min_by_key(|(_, claim)| claim.len())?;
    Some(ConditionKey::Claim(provider.clone(), claim.to_owned()))
}

/// Refuses an Allow that every token of a provider would match (IAM user guide, "Identity-provider controls").
fn check_trusted_claims(statement: &Statement) -> Result<(), StatementError> {
    if statement.effect == Effect::Deny {
        return Ok(());
    }
    let on_claims =
        || statement.conditions.iter().filter(|condition| matches!(condition.key, ConditionKey::Claim(..)));
    if on_claims().any(|condition| condition.operator.quantifier == Quantifier::All) {
        return Err(StatementError::ForAllClaims);
    }
    for provider in statement.principals.providers() {
        let demands_value = |condition: &Condition| {
            let is_open = condition.is_met_without_value()
                || condition.operator.negated
                || matches!(condition.comparison, Comparison::Absent(_))
                // Only a pattern such as `*` matches this text.
                || condition.comparison.matches("\u{1}\u{2}", &|_| None);
            let is_common = |claim: &str| ["aud", "iss"].contains(&claim.trim_start_matches('/'));
            !is_open
                && matches!(&condition.key, ConditionKey::Claim(of, claim) if of == provider && !is_common(claim))
        };
        if !on_claims().any(demands_value) {
            return Err(StatementError::NoClaim(provider.to_string()));
        }
    }
    Ok(())
}

/// Returns the value of an element in its plain or negated form, with the constructor for that form.
#[expect(clippy::type_complexity, reason = "the value and a constructor for it")]
fn plain_or_negated<'a, T>(
    members: &'a Map<String, Value>,
    name: &'static str,
    negated: &'static str,
) -> Result<Option<(&'a Value, fn(Vec<T>) -> Element<T>)>, StatementError> {
    match (members.get(name), members.get(negated)) {
        (Some(_), Some(_)) => Err(StatementError::Both(name)),
        (Some(value), None) => Ok(Some((value, Element::Only))),
        (None, Some(value)) => Ok(Some((value, Element::AllBut))),
        (None, None) => Ok(None),
    }
}

/// Returns a single text or a list of texts, which must not be empty.
fn texts<'a>(value: &'a Value, name: &'static str) -> Result<Vec<&'a str>, StatementError> {
    let values = match value {
        Value::Array(values) if values.is_empty() => return Err(StatementError::Empty(name)),
        Value::Array(values) => values.as_slice(),
        one => std::slice::from_ref(one),
    };
    values.iter().map(|value| value.as_str().ok_or(StatementError::Type(name))).collect()
}
