//! Principals in policy statements.
//!
//! Parses the entries of `Principal` and `NotPrincipal`: everyone, accounts, users, roles, sessions, services and
//! providers. The only wildcard is `*` alone, which includes anonymous callers.

use crate::arn::{ArnError, PrincipalArn};
use crate::identity::AccountId;
use crate::oidc::ProviderName;
use crate::text::{consists_of, text_type};

/// Entry of `Principal` or `NotPrincipal`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PrincipalName {
    /// `*`
    Everyone,
    /// `{"AWS": …}`
    Aws(PrincipalArn),
    /// `{"Service": …}`
    Service(ServiceName),
    /// `{"Federated": …}`: holders of a token of this provider. Only in trust policies.
    Federated(AccountId, ProviderName),
}

text_type! {
    /// Service that acts as a principal, such as `replication.ecr.amazonaws.com`.
    ServiceName if is_service_name, else ArnError::Principal
}

fn is_service_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_label = |label| consists_of(label, 63, is_allowed);
    text.len() <= 253
        && text.strip_suffix(".amazonaws.com").is_some_and(|service| service.split('.').all(is_label))
}

impl PrincipalName {
    /// Parses an entry of the list under `kind` (`AWS` or `Service`).
    pub(super) fn parse(kind: &str, text: &str) -> Result<Self, ArnError> {
        match (kind, text) {
            ("AWS", "*") => Ok(Self::Everyone),
            ("AWS", text) => text.parse().map(Self::Aws),
            ("Service", text) => text.parse().map(Self::Service),
            // `CanonicalUser` principals do not exist in Shoal.
            _ => Err(ArnError::Principal),
        }
    }

    /// Parses an entry of the list under `Federated`.
    pub(super) fn parse_provider(text: &str) -> Option<Self> {
        let (account, name) = text.strip_prefix("arn:aws:iam::")?.split_once(":oidc-provider/")?;
        Some(Self::Federated(account.parse().ok()?, name.parse().ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_everyone_arns_accounts_and_services() {
        assert_eq!(PrincipalName::parse("AWS", "*"), Ok(PrincipalName::Everyone));
        for (kind, good) in [
            ("AWS", "000000000001"),
            ("AWS", "arn:aws:iam::000000000001:user/a"),
            ("Service", "ecr.amazonaws.com"),
            ("Service", "replication.ecr.amazonaws.com"),
        ] {
            assert!(PrincipalName::parse(kind, good).is_ok(), "{good}");
        }
        for (kind, bad) in [
            ("AWS", ""),
            ("AWS", "**"),
            ("AWS", "arn:aws:iam::*:root"),
            ("AWS", "ecr.amazonaws.com"),
            ("Service", "*"),
            ("Service", ".amazonaws.com"),
            ("Service", "amazonaws.com"),
            ("Service", "ecr.amazonaws.com.example"),
            ("Service", "ECR.amazonaws.com"),
            ("Federated", "accounts.example"),
            ("aws", "000000000001"),
        ] {
            assert!(PrincipalName::parse(kind, bad).is_err(), "{bad}");
        }
    }
}
