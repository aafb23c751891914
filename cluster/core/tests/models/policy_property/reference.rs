//! Second implementation of the evaluation of policies: slow but simple, and directly on the JSON.
//!
//! It uses none of the evaluator's types. The number of each rule stands beside the code.

use std::net::IpAddr;

use serde_json::Value;

use crate::policy_property::generate::{OWNER, Scenario, TestCaller};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Allow,
    ExplicitDeny,
    ImplicitDeny,
}

pub(crate) fn decide(scenario: &Scenario) -> Verdict {
    let account = account(&scenario.who);
    let root = matches!(scenario.who, TestCaller::Root(_));
    // Only users and roles have identity policies.
    let identity: Vec<&Value> =
        if account.is_none() || root { vec![] } else { scenario.identity.iter().collect() };
    let session: Vec<&Value> = scenario.session.iter().collect();
    // GetAuthorizationToken is not about a resource. Only a repository has a repository policy.
    let no_side = scenario.action == "ecr:GetAuthorizationToken";
    let repository = scenario.repository.iter().filter(|_| scenario.repository_name.is_some());
    let resource: Vec<&Value> = if no_side { vec![] } else { repository.chain(&scenario.registry).collect() };

    // 1. Any matching Deny in any policy denies.
    let own_denies = any_statement_matches(scenario, &identity, "Deny", PolicySide::Own)
        || any_statement_matches(scenario, &session, "Deny", PolicySide::Own);
    if own_denies
        || any_statement_matches(scenario, &resource, "Deny", PolicySide::Resource(AccountPrincipals::Any))
    {
        return Verdict::ExplicitDeny;
    }
    // A session policy can only narrow the permissions.
    if !session.is_empty() && !any_statement_matches(scenario, &session, "Allow", PolicySide::Own) {
        return Verdict::ImplicitDeny;
    }
    let identity_allows = root || any_statement_matches(scenario, &identity, "Allow", PolicySide::Own);
    let allowed = match account {
        None => {
            any_statement_matches(scenario, &resource, "Allow", PolicySide::Resource(AccountPrincipals::Any))
        }
        // 2. Same account: either side can allow. A resource policy that trusts the account does not allow its users.
        Some(OWNER) => {
            identity_allows
                || any_statement_matches(
                    scenario,
                    &resource,
                    "Allow",
                    PolicySide::Resource(AccountPrincipals::Ignored),
                )
        }
        // 3. Other account: both sides must allow.
        Some(_) => {
            identity_allows
                && any_statement_matches(
                    scenario,
                    &resource,
                    "Allow",
                    PolicySide::Resource(AccountPrincipals::Any),
                )
        }
    };
    // 4. Everything else is denied.
    if allowed { Verdict::Allow } else { Verdict::ImplicitDeny }
}

#[derive(Clone, Copy)]
enum PolicySide {
    /// Identity and session policies, in which the caller is implied.
    Own,
    Resource(AccountPrincipals),
}

#[derive(Clone, Copy, PartialEq)]
enum AccountPrincipals {
    /// A statement for the caller's account applies to the caller.
    Any,
    /// A statement for the caller's account does not apply to the caller.
    Ignored,
}

fn account(who: &TestCaller) -> Option<&'static str> {
    match who {
        TestCaller::Anonymous | TestCaller::Service(_) => None,
        TestCaller::Root(account) | TestCaller::User(account, _) | TestCaller::Session(account, ..) => {
            Some(account)
        }
    }
}

/// Returns whether any statement with this effect in any of the policies matches.
fn any_statement_matches(scenario: &Scenario, policies: &[&Value], effect: &str, side: PolicySide) -> bool {
    policies.iter().any(|policy| {
        let new = policy["Version"] == "2012-10-17";
        let statements = match &policy["Statement"] {
            Value::Array(list) => list.clone(),
            one => vec![one.clone()],
        };
        statements.iter().any(|statement| {
            statement["Effect"] == effect
                && match side {
                    PolicySide::Own => true,
                    PolicySide::Resource(trust) => principal_matches(scenario, statement, effect, trust),
                }
                && action_matches(scenario, statement)
                && resource_matches(scenario, statement, new)
                && conditions_match(scenario, statement, new)
        })
    })
}

fn strings(value: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match value {
        Value::Array(list) => list.iter().map(text).collect(),
        one => vec![text(one)],
    }
}

/// Returns the names by which a policy can mean the caller: its own, that of its role, and that of its account.
fn names(who: &TestCaller) -> [Option<String>; 3] {
    let root = |account: &str| Some(format!("arn:aws:iam::{account}:root"));
    match who {
        TestCaller::Anonymous => [None, None, None],
        TestCaller::Service(name) => [Some((*name).to_owned()), None, None],
        TestCaller::Root(account) => [root(account), None, None],
        TestCaller::User(account, name) => {
            [Some(format!("arn:aws:iam::{account}:user/{name}")), None, root(account)]
        }
        TestCaller::Session(account, role, session) => {
            let short = role.rsplit('/').next().unwrap_or(role);
            [
                Some(format!("arn:aws:sts::{account}:assumed-role/{short}/{session}")),
                Some(format!("arn:aws:iam::{account}:role/{role}")),
                root(account),
            ]
        }
    }
}

fn principal_matches(scenario: &Scenario, statement: &Value, effect: &str, trust: AccountPrincipals) -> bool {
    let [own, role, account] = names(&scenario.who);
    let principals_in = |element: &Value| -> Vec<String> {
        let mut all = Vec::new();
        match element {
            Value::Object(kinds) => kinds.values().for_each(|list| all.extend(strings(list))),
            one => all.extend(strings(one)),
        }
        let digits = |text: &str| text.len() == 12 && text.chars().all(|c| c.is_ascii_digit());
        let full = |text: String| if digits(&text) { format!("arn:aws:iam::{text}:root") } else { text };
        all.into_iter().map(full).collect()
    };
    let is = |list: &[String], name: &Option<String>| name.as_ref().is_some_and(|name| list.contains(name));
    if let Some(principal) = statement.get("Principal") {
        let list = principals_in(principal);
        let direct = list.contains(&"*".to_owned()) || is(&list, &own) || is(&list, &role);
        return direct || (trust == AccountPrincipals::Any && is(&list, &account));
    }
    let list = principals_in(&statement["NotPrincipal"]);
    let exactly = list.contains(&"*".to_owned()) || is(&list, &own);
    // Errs on the safe side: with NotPrincipal, Deny spares only exact matches, and Allow excludes every match.
    if effect == "Deny" { !exactly } else { !(exactly || is(&list, &role) || is(&list, &account)) }
}

fn action_matches(scenario: &Scenario, statement: &Value) -> bool {
    let matches = |list: &Value| {
        strings(list).iter().any(|pattern| {
            let pattern: Vec<PatternChar> = parse_pattern(&pattern.to_lowercase());
            wildcard_matches(&pattern, &scenario.action.to_lowercase().chars().collect::<Vec<_>>())
        })
    };
    statement.get("Action").map_or_else(|| !matches(&statement["NotAction"]), matches)
}

fn resource_matches(scenario: &Scenario, statement: &Value, new: bool) -> bool {
    let arn = scenario.repository_name.map(|name| format!("arn:aws:ecr:eu:{OWNER}:repository/{name}"));
    let matches = |list: &Value| {
        strings(list).iter().any(|pattern| match &arn {
            // An action without a resource matches only `*`.
            None => pattern == "*",
            Some(arn) => arn_matches(scenario, pattern, arn, new),
        })
    };
    match (statement.get("Resource"), statement.get("NotResource")) {
        (Some(list), _) => matches(list),
        (None, Some(list)) => !matches(list),
        // The resource of a repository policy is its repository.
        (None, None) => true,
    }
}

/// Compares the parts of an ARN one by one. The pattern is split at the first five colons outside of variables.
fn arn_matches(scenario: &Scenario, pattern: &str, text: &str, new: bool) -> bool {
    if pattern == "*" {
        return true;
    }
    let mut parts = vec![String::new()];
    let mut inside = false;
    for c in pattern.chars() {
        inside = new && (c == '{' || (inside && c != '}'));
        if c == ':' && !inside && parts.len() < 6 {
            parts.push(String::new());
        } else if let Some(part) = parts.last_mut() {
            part.push(c);
        }
    }
    let texts: Vec<&str> = text.splitn(6, ':').collect();
    texts.len() == 6
        && texts[0] == "arn"
        && parts.iter().zip(&texts).all(|(part, text)| {
            let part = replace_variables(scenario, part, new, true);
            part.is_some_and(|part| wildcard_matches(&part, &text.chars().collect::<Vec<_>>()))
        })
}

#[derive(Clone, Copy, PartialEq)]
enum PatternChar {
    Char(char),
    Many,
    One,
}

fn parse_pattern(text: &str) -> Vec<PatternChar> {
    let mark = |c| match c {
        '*' => PatternChar::Many,
        '?' => PatternChar::One,
        c => PatternChar::Char(c),
    };
    text.chars().map(mark).collect()
}

/// Replaces variables by their values, in which wildcards have no effect. `None` if a variable has no value.
fn replace_variables(
    scenario: &Scenario,
    text: &str,
    new: bool,
    wildcards: bool,
) -> Option<Vec<PatternChar>> {
    let plain = |text: &str| text.chars().map(PatternChar::Char).collect::<Vec<_>>();
    let own = |text: &str| if wildcards { parse_pattern(text) } else { plain(text) };
    let Some((before, rest)) = text.split_once("${").filter(|_| new) else { return Some(own(text)) };
    let (name, after) = rest.split_once('}')?;
    let (key, default) = match name.split_once(", ") {
        Some((key, default)) => (key, Some(default.trim_matches('\'').to_owned())),
        None => (name, None),
    };
    let value = match key {
        "*" | "?" | "$" => Some(key.to_owned()),
        key => values(scenario, key).first().cloned().or(default),
    };
    let mut all = own(before);
    all.extend(plain(&value?));
    all.extend(replace_variables(scenario, after, new, wildcards)?);
    Some(all)
}

fn wildcard_matches(pattern: &[PatternChar], text: &[char]) -> bool {
    match pattern.split_first() {
        None => text.is_empty(),
        Some((PatternChar::Many, rest)) => (0..=text.len()).any(|skip| wildcard_matches(rest, &text[skip..])),
        Some((PatternChar::One, rest)) => !text.is_empty() && wildcard_matches(rest, &text[1..]),
        Some((PatternChar::Char(c), rest)) => text.first() == Some(c) && wildcard_matches(rest, &text[1..]),
    }
}

/// Returns the request's values of a context key.
fn values(scenario: &Scenario, key: &str) -> Vec<String> {
    let lower = key.to_lowercase().replace("ecr:resourcetag", "aws:resourcetag");
    let [own, role, _] = names(&scenario.who);
    let caller = |value: Option<String>| value.into_iter().collect();
    match lower.as_str() {
        "aws:principaltype" => {
            return vec![
                match scenario.who {
                    TestCaller::Anonymous => "Anonymous",
                    TestCaller::Service(_) => "Service",
                    TestCaller::Root(_) => "Account",
                    TestCaller::User(..) => "User",
                    TestCaller::Session(..) => "AssumedRole",
                }
                .to_owned(),
            ];
        }
        "aws:principalaccount" => return caller(account(&scenario.who).map(str::to_owned)),
        "aws:principalarn" => {
            let arn = if matches!(scenario.who, TestCaller::Service(_)) { None } else { role.or(own) };
            return caller(arn);
        }
        "aws:username" => {
            let name = match scenario.who {
                TestCaller::User(_, name) => name.rsplit('/').next().map(str::to_owned),
                _ => None,
            };
            return caller(name);
        }
        _ => {}
    }
    // Keys are case-insensitive. If tags differ only in case, the exact match wins, then upper case.
    let mut matching: Vec<_> =
        scenario.context.iter().filter(|(name, _)| name.to_lowercase() == lower).collect();
    let Some((_, tag)) = key.split_once('/') else {
        return matching.into_iter().map(|(_, value)| (*value).to_owned()).collect();
    };
    matching.sort_by_key(|(name, _)| (!name.ends_with(&format!("/{tag}")), *name));
    matching.into_iter().take(1).map(|(_, value)| (*value).to_owned()).collect()
}

fn conditions_match(scenario: &Scenario, statement: &Value, new: bool) -> bool {
    let Some(operators) = statement.get("Condition").and_then(Value::as_object) else { return true };
    operators.iter().all(|(operator, keys)| {
        let keys = keys.as_object().into_iter().flatten();
        keys.into_iter().all(|(key, list)| {
            let actual_values = values(scenario, key);
            condition_matches(scenario, operator, &actual_values, &strings(list), new)
        })
    })
}

fn condition_matches(
    scenario: &Scenario,
    operator: &str,
    actual_values: &[String],
    list: &[String],
    new: bool,
) -> bool {
    if operator == "Null" {
        return list.iter().any(|word| (word == "true") == actual_values.is_empty());
    }
    let (quantifier, name) = operator.split_once(':').unwrap_or(("", operator));
    let if_exists = name.ends_with("IfExists");
    let name = name.trim_end_matches("IfExists");
    let negated = name.contains("Not");
    let name = name.replace("Not", "");
    let any = |value: &String| list.iter().any(|own| equal(scenario, &name, value, own, new));
    let holds = |value: &String| if negated { !any(value) } else { any(value) };
    match quantifier {
        "ForAllValues" => actual_values.iter().all(holds),
        "ForAnyValue" => actual_values.iter().any(holds),
        _ if actual_values.is_empty() => negated || if_exists,
        _ if negated => !actual_values.iter().any(any),
        _ => actual_values.iter().any(any),
    }
}

fn equal(scenario: &Scenario, name: &str, value: &str, own: &str, new: bool) -> bool {
    let text = |wildcards, fold: bool| {
        let fold = |c: char| if fold { c.to_ascii_lowercase() } else { c };
        let folded = |mark| match mark {
            PatternChar::Char(c) => PatternChar::Char(fold(c)),
            other => other,
        };
        replace_variables(scenario, own, new, wildcards).is_some_and(|marks| {
            let marks: Vec<PatternChar> = marks.into_iter().map(folded).collect();
            wildcard_matches(&marks, &value.chars().map(fold).collect::<Vec<_>>())
        })
    };
    match name {
        "StringEquals" => text(false, false),
        "StringEqualsIgnoreCase" => text(false, true),
        "StringLike" => text(true, false),
        "ArnEquals" | "ArnLike" => arn_matches(scenario, own, value, new),
        "Bool" => value == own && (value == "true" || value == "false"),
        "IpAddress" => network_contains(own, value),
        _ => {
            let (value, own) = match name.strip_prefix("Numeric") {
                Some(_) => (value.parse().ok(), own.parse().ok()),
                None => (seconds(value), seconds(own)),
            };
            let (Some(value), Some(own)): (Option<f64>, Option<f64>) = (value, own) else { return false };
            match name.trim_start_matches("Numeric").trim_start_matches("Date") {
                "Equals" => value == own,
                "LessThan" => value < own,
                "LessThanEquals" => value <= own,
                "GreaterThan" => value > own,
                "GreaterThanEquals" => value >= own,
                other => panic!("{other} is not generated"),
            }
        }
    }
}

/// Converts the dates that `generate` uses.
fn seconds(text: &str) -> Option<f64> {
    match text {
        "2020-01-01" | "2020-01-01T01:00+01:00" | "2020-01-01T00:00:00Z" => Some(1_577_836_800.0),
        "2021-01-01T00:00:00Z" => Some(1_609_459_200.0),
        "2021-06-01T00:00:00Z" | "1622505600" => Some(1_622_505_600.0),
        // Small numbers are dates, too: seconds since 1970.
        small => small.parse::<i64>().ok().map(|number| number as f64),
    }
}

fn network_contains(network: &str, address: &str) -> bool {
    let (base, length) = network.split_once('/').unwrap_or((network, "all"));
    let bits = |address: IpAddr| -> String {
        match address {
            IpAddr::V4(address) => format!("{:032b}", u32::from(address)),
            IpAddr::V6(address) => match address.to_ipv4_mapped() {
                Some(address) => format!("{:032b}", u32::from(address)),
                None => format!("{:0128b}", u128::from(address)),
            },
        }
    };
    let (Ok(base), Ok(address)) = (base.parse().map(bits), address.parse().map(bits)) else { return false };
    let length = length.parse().unwrap_or(base.len());
    base.len() == address.len() && base[..length] == address[..length]
}
