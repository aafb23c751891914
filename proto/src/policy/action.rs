//! Actions, such as `ecr:PutImage`, and patterns of them in policies.
//!
//! For `ecr` and `ecr-public` only known actions are accepted: all operations except ListImageReferrers, which uses the
//! permission of BatchGetImage, and three actions that are permissions only. Actions of other services are accepted
//! unchecked, because identity policies can contain them. Actions are case-insensitive.

use std::str::FromStr;
use std::sync::LazyLock;

use derive_more::Display;

use crate::ecr::{Operation, Service};
use crate::policy::pattern::{Case, Pattern, Syntax};
use crate::text::{consists_of, shorten};

/// Maximum length of an action in bytes, including the service (IAM: 128 on each side of the colon).
const MAX_ACTION: usize = 257;

/// Actions of `ecr` that policies can name, but that are not operations of the API. The comments are in
/// `docs/reference/permissions.md`.
const PERMISSIONS: [&str; 4] = [
    // Pull an image that a cache does not have yet, and run `shoal cache refresh`.
    "BatchImportUpstreamImage",
    // Nothing needs it. It is accepted so that policies from AWS work.
    "GetImageCopyStatus",
    // Replicate images into this registry from another account. The policy of the registry must allow it to that
    // account.
    "ReplicateImage",
    // Replicate deletions into this registry from another account.
    "ReplicateImageDelete",
];

static ECR: LazyLock<Vec<&'static str>> =
    LazyLock::new(|| [operations(Service::Ecr), PERMISSIONS.to_vec()].concat());
static ECR_PUBLIC: LazyLock<Vec<&'static str>> = LazyLock::new(|| operations(Service::EcrPublic));

/// Returns the operations of a service that are also actions.
fn operations(service: Service) -> Vec<&'static str> {
    let operations = Operation::all().filter(|operation| operation.service() == service);
    let names = operations.map(|operation| operation.name().as_str());
    names.filter(|name| *name != "ListImageReferrers").collect()
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ActionError {
    /// The text does not have the form `service:Name`.
    #[error("{0:?} must be prefaced by a vendor, e.g., ecr, and name an action")]
    Form(String),
    #[error("{0:?} is not an action")]
    Unknown(String),
}

/// Action of a request, such as `ecr:BatchGetImage`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Display)]
#[display("{text}")]
pub struct ActionName {
    text: String,
    /// Offset of the colon in `text`.
    colon: usize,
}

/// Prefixes in the names of actions that change nothing.
const READ_PREFIXES: [&str; 7] =
    ["Get", "List", "Describe", "BatchGet", "BatchCheck", "Simulate", "Validate"];
/// Action that begins with one of [`READ_PREFIXES`], but is not read-only, because it issues a token.
const TOKEN_ACTION: &str = "GetAuthorizationToken";

impl ActionName {
    /// Returns all actions of the service `ecr`.
    pub fn all_of_ecr() -> impl Iterator<Item = Self> {
        ECR.iter().map(|name| Self { text: format!("ecr:{name}"), colon: "ecr".len() })
    }

    /// Returns whether the action changes nothing, judged by its name.
    pub fn is_read_only(&self) -> bool {
        let name = &self.text[self.colon + 1..];
        name != TOKEN_ACTION && READ_PREFIXES.iter().any(|verb| name.starts_with(verb))
    }

    /// Returns the service, such as `ecr`.
    pub fn service(&self) -> &str {
        &self.text[..self.colon]
    }

    /// Returns the whole action. Actions of ECR are spelled as AWS spells them.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl FromStr for ActionName {
    type Err = ActionError;

    fn from_str(text: &str) -> Result<Self, ActionError> {
        let (service, name) = split_action(text).ok_or_else(|| ActionError::Form(shorten(text)))?;
        let text = match actions_of(service) {
            None => text.to_owned(),
            Some(actions) => {
                let action = actions.iter().find(|action| action.eq_ignore_ascii_case(name));
                let action = action.ok_or_else(|| ActionError::Unknown(shorten(text)))?;
                format!("{}:{action}", service.to_ascii_lowercase())
            }
        };
        Ok(Self { text, colon: service.len() })
    }
}

/// Splits an action into service and name. `None`: the text does not have the form `service:Name`.
fn split_action(text: &str) -> Option<(&str, &str)> {
    let (service, name) = text.split_once(':')?;
    let is_word = |text| consists_of(text, MAX_ACTION, |byte| byte.is_ascii_alphanumeric() || byte == b'-');
    (text.len() <= MAX_ACTION && is_word(service) && is_word(name)).then_some((service, name))
}

/// Returns the known actions of a service; `None` if it is neither `ecr` nor `ecr-public`.
fn actions_of(service: &str) -> Option<&'static [&'static str]> {
    if service.eq_ignore_ascii_case("ecr") {
        Some(&ECR)
    } else if service.eq_ignore_ascii_case("ecr-public") {
        Some(&ECR_PUBLIC)
    } else {
        None
    }
}

/// Entry of `Action` or `NotAction`, such as `ecr:Get*`, `ecr:*` or `*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionPattern {
    /// In lower case; `None` matches every service.
    service: Option<String>,
    name: Pattern,
}

impl ActionPattern {
    /// Pattern that matches every action.
    pub const ALL: &'static str = "*";

    /// Parses an entry. `service` is the only service that it may name, if there is such a restriction. Patterns for
    /// `ecr` or `ecr-public` that match no known action are refused. As in IAM, the service cannot contain wildcards.
    pub fn parse(text: &str, service: Option<&str>) -> Result<Self, ActionError> {
        let syntax = Syntax { wildcards: true, variables: false };
        let pattern = |text: &str| Pattern::parse(text, syntax).map_err(|_| ActionError::Form(shorten(text)));
        if matches!(text, Self::ALL | "*:*") {
            return Ok(Self { service: None, name: pattern(Self::ALL)? });
        }
        // Replace wildcards by a letter, because they are allowed where letters are.
        let example = text.replace(['*', '?'], "a");
        let (own_service, name) = match (split_action(&example), text.split_once(':')) {
            (Some((example, _)), Some((service, name))) if example == service => {
                (service.to_ascii_lowercase(), name)
            }
            _ => return Err(ActionError::Form(shorten(text))),
        };
        let name = pattern(name)?;
        let is_known = actions_of(&own_service).is_none_or(|actions| {
            actions.iter().any(|action| name.matches(action, Case::Insensitive, &|_| None))
        });
        if !is_known || service.is_some_and(|allowed| allowed != own_service) {
            return Err(ActionError::Unknown(shorten(text)));
        }
        Ok(Self { service: Some(own_service), name })
    }

    pub fn matches(&self, action: &ActionName) -> bool {
        self.service.as_ref().is_none_or(|service| service.eq_ignore_ascii_case(action.service()))
            && self.name.matches(&action.text[action.colon + 1..], Case::Insensitive, &|_| None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_are_those_of_the_specification() {
        // 58 operations of the API reference without ListImageReferrers, plus four permissions and four backfill
        // operations.
        assert_eq!((ECR.len(), ECR_PUBLIC.len()), (65, 23));
        for good in ["ecr:BatchGetImage", "ecr:ReplicateImage", "ecr-public:PutImage", "iam:PassRole"] {
            assert_eq!(good.parse::<ActionName>().unwrap().to_string(), good);
        }
        let action: ActionName = "ECR:batchgetimage".parse().unwrap();
        assert_eq!((action.as_str(), action.service()), ("ecr:BatchGetImage", "ecr"));
        for bad in [
            "",
            "ecr",
            "ecr:",
            ":x",
            "ecr:ListImageReferrers",
            "ecr:Foo",
            "ecr:*",
            "ecr:\u{212a}",
            "a b:c",
            "a:b:c",
        ] {
            assert!(bad.parse::<ActionName>().is_err(), "{bad}");
        }
    }

    #[test]
    fn patterns_match_in_any_case_and_name_what_exists() {
        let action: ActionName = "ecr:BatchGetImage".parse().unwrap();
        for pattern in
            ["*", "*:*", "ecr:*", "ECR:BATCHGETIMAGE", "ecr:batch*", "ecr:BatchGet?mage", "ecr:*Image"]
        {
            assert!(ActionPattern::parse(pattern, Some("ecr")).unwrap().matches(&action), "{pattern}");
        }
        for pattern in ["ecr-public:*", "ecr:Put*", "s3:*", "ecr:BatchGetImage?*"] {
            let matches = ActionPattern::parse(pattern, None).is_ok_and(|pattern| pattern.matches(&action));
            assert!(!matches, "{pattern}");
        }
        for bad in [
            "",
            "BatchGetImage",
            "ecr",
            "ecr:",
            "ec*:PutImage",
            "*:PutImage",
            "ecr:Put Image",
            "ecr:${aws:username}",
            "ecr:[a-z]*",
            "ecr:é*",
            "ecr:a:b",
        ] {
            assert_eq!(ActionPattern::parse(bad, None), Err(ActionError::Form(bad.into())));
        }
        for bad in ["ecr:Foo", "ecr:Foo*", "ecr:PutImag\u{65}s", "ecr-public:BatchGetImage"] {
            assert_eq!(ActionPattern::parse(bad, None), Err(ActionError::Unknown(bad.into())));
        }
        assert!(
            ActionPattern::parse("s3:*", Some("ecr")).is_err() && ActionPattern::parse("s3:*", None).is_ok()
        );
    }
}
