//! OpenID Connect providers: issuers whose tokens an account trusts, for people and for machines.
//!
//! This module parses and decides. It checks no signature and sends no request.

pub mod discovery;
pub mod keys;
pub mod person;
pub mod token;
pub mod workload;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::arn::EntityName;
use crate::identity::AccountId;
use crate::text::{consists_of, text_type};

/// Beginning of a sign-in token. A JWT follows.
pub const SIGN_IN_TOKEN_PREFIX: &str = "shoal_";
/// Beginning of the user name with which a machine logs in as a role.
pub const ROLE_PREFIX: &str = "role/";
/// `grant_type` that exchanges a provider token for a sign-in token (RFC 8693 §2.1).
pub const TOKEN_EXCHANGE: &str = "urn:ietf:params:oauth:grant-type:token-exchange";
/// `subject_token_type` of a provider token (RFC 8693 §3).
pub const ID_TOKEN_TYPE: &str = "urn:ietf:params:oauth:token-type:id_token";
/// Policy action that exchanges a provider token for a role.
pub const WEB_IDENTITY_ACTION: &str = "sts:AssumeRoleWithWebIdentity";

/// Maximum length of a provider's name in bytes.
const MAX_NAME_SIZE: usize = 200;

/// Whether a password has the form of a sign-in token. Passwords that only begin like one stay passwords.
pub fn is_sign_in_token(password: &str) -> bool {
    // Every JSON object begins with these characters in base64.
    password
        .strip_prefix(SIGN_IN_TOKEN_PREFIX)
        .is_some_and(|jwt| jwt.starts_with("eyJ") && jwt.split('.').count() == 3)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a provider is named such as corp or login.example.com/realms/main: up to 200 letters, digits and .-_/:, \
     and not aws, ecr or shoal"
)]
pub struct ProviderNameError;

text_type! {
    /// Name of a provider in its account. Trust policies use it in the principal and in condition keys.
    ProviderName if is_provider_name, else ProviderNameError
}

fn is_provider_name(text: &str) -> bool {
    // Their condition keys would be those of a request.
    let is_service = ["aws", "ecr", "shoal"].iter().any(|service| service.eq_ignore_ascii_case(text));
    consists_of(text, MAX_NAME_SIZE, |byte| byte.is_ascii_alphanumeric() || b".-_/:".contains(&byte))
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && !text.ends_with(['/', ':'])
        && !is_service
}

impl ProviderName {
    /// Returns the name that AWS gives to the provider of an issuer.
    pub fn of_issuer(issuer: &str) -> Result<Self, ProviderNameError> {
        issuer.strip_prefix("https://").unwrap_or(issuer).trim_end_matches('/').parse()
    }

    pub fn arn(&self, account: &AccountId) -> String {
        format!("arn:aws:iam::{account}:oidc-provider/{self}")
    }

    /// Whether the name can be the path of users and a part of a URL, as a provider for people needs.
    pub fn is_one_word(&self) -> bool {
        !self.0.contains('/') && self.0.parse::<EntityName>().is_ok()
    }
}

/// Rule that makes people with a value in a claim members of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct GroupLink {
    pub group: EntityName,
    /// Name of a claim, or a JSON pointer such as `/realm_access/roles`. The claim is one text or a list.
    pub claim: String,
    pub value: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_provider_has_the_name_that_aws_gives_it() {
        for (issuer, name) in [
            ("https://token.actions.githubusercontent.com", "token.actions.githubusercontent.com"),
            ("https://login.example.com:8443/realms/Main/", "login.example.com:8443/realms/Main"),
        ] {
            assert_eq!(ProviderName::of_issuer(issuer).unwrap().as_str(), name);
        }
        for wrong in ["", "AWS", "/a", "a/", "a b", "a?b", "..", &"a".repeat(201)] {
            assert!(wrong.parse::<ProviderName>().is_err(), "{wrong}");
        }
        let is_one_word = |name: &str| name.parse::<ProviderName>().unwrap().is_one_word();
        assert!(is_one_word("corp.eu") && !is_one_word("a/b") && !is_one_word("a:1"));
    }

    #[test]
    fn a_password_that_only_begins_like_a_token_stays_a_password() {
        assert!(is_sign_in_token("shoal_eyJhb.eyJp.c2ln"));
        for password in ["shoal_2026", "shoal_a.b.c", "shoal_eyJhb", "eyJhb.eyJp.c2ln"] {
            assert!(!is_sign_in_token(password), "{password}");
        }
    }
}
