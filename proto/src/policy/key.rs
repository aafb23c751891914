//! Condition keys: properties of a request that policies can test.
//!
//! Names are case-insensitive, including the tag keys in them (IAM user guide, "Global condition context keys" and
//! `aws:ResourceTag/tag-key`).

use std::fmt;
use std::str::FromStr;

use crate::oidc::ProviderName;

/// Maximum length of a tag's key in characters (ECR API, TagKey).
pub const MAX_TAG_KEY_LENGTH: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("{0:?} is not a condition key")]
    Unknown(String),
    /// Condition key of AWS for which no request here has a value.
    #[error("the condition key {key} is not supported: {reason}")]
    Unsupported { key: &'static str, reason: &'static str },
}

/// Property of a request that a condition or a variable refers to. The comments are in
/// `docs/reference/permissions.md`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConditionKey {
    /// `aws:CurrentTime`: The cluster's time, in the form of RFC 3339.
    CurrentTime,
    /// `aws:EpochTime`: The cluster's time, in seconds since 1970.
    EpochTime,
    /// `aws:PrincipalAccount`: The caller's account.
    PrincipalAccount,
    /// `aws:PrincipalArn`: The ARN of the root, the user, the assumed role or the team's robot. A user's robot has
    /// the ARN of its user.
    PrincipalArn,
    /// `aws:PrincipalIsAWSService`: Whether the caller is a service. It is `false` for all clients.
    PrincipalIsAwsService,
    /// `aws:PrincipalOrgID`: The setting `--organization-id`, for callers of all accounts. Without that setting, new
    /// policies with this key are refused.
    PrincipalOrgId,
    /// `aws:PrincipalType`: `Account`, `User`, `AssumedRole`, `Anonymous` or `Service`.
    PrincipalType,
    /// `aws:RequestedRegion`: The region of the registry. It is `us-east-1` for public registries and for the actions
    /// of IAM.
    RequestedRegion,
    /// `aws:ResourceAccount`: The account of the resource.
    ResourceAccount,
    /// `aws:ResourceOrgID`: The setting `--organization-id`, as for `aws:PrincipalOrgID`.
    ResourceOrgId,
    /// `aws:SecureTransport`: Whether the connection to the node uses TLS. It is `false` if a proxy speaks plain HTTP
    /// to the node.
    SecureTransport,
    /// `aws:SourceAccount`: The account for which an AWS service acts. Requests of clients have none, so the key is
    /// refused, except in statements that only services can match.
    SourceAccount,
    /// `aws:SourceArn`: The resource for which an AWS service acts. It is refused like `aws:SourceAccount`.
    SourceArn,
    /// `aws:SourceIp`: The client's address. Behind a proxy, set `--trusted-proxies`.
    SourceIp,
    /// `aws:SourceOrgID`: The organization for which an AWS service acts. It is refused like `aws:SourceAccount`.
    SourceOrgId,
    /// `aws:TagKeys`: The keys of the resource tags in the request.
    TagKeys,
    /// `aws:userid`: The `UserId` of `aws sts get-caller-identity`, or `anonymous`. A new user or role with an old
    /// name gets a new one.
    UserId,
    /// `aws:username`: The name of a user, without its path. Other callers have none.
    UserName,
    /// `aws:ViaAWSService`: Whether a service sends the request for the caller. It is always `false`.
    ViaAwsService,
    /// `ecr:AccountSetting`: The name of the account setting that is read or written.
    AccountSetting,
    /// `shoal:ImageTag`: The image tag that is read, moved or removed. Layers, uploads and requests by digest have
    /// none.
    ImageTag,
    /// `shoal:ChangesProtection`: `true` if the request sets or ends the protection of an image. Otherwise absent.
    ChangesProtection,
    /// `shoal:ScanStatus`: It has no value, and new policies with it are refused. Use a gate.
    ScanStatus,
    /// `shoal:ImageSigned`: It has no value, and new policies with it are refused. Use a gate.
    ImageSigned,
    /// `aws:ResourceTag/KEY`: A resource tag of the repository. `ecr:ResourceTag/KEY` is the same.
    ResourceTag(String),
    /// `aws:RequestTag/KEY`: A resource tag in the request.
    RequestTag(String),
    /// `PROVIDER:CLAIM`: A claim in the token of a CI job or pod, such as `ci.example.com:sub`. It works only in
    /// those statements of a trust policy that name the provider.
    Claim(ProviderName, String),
}

/// All condition keys with a fixed name.
const NAMED: [(ConditionKey, &str); 24] = [
    (ConditionKey::CurrentTime, "aws:CurrentTime"),
    (ConditionKey::EpochTime, "aws:EpochTime"),
    (ConditionKey::PrincipalAccount, "aws:PrincipalAccount"),
    (ConditionKey::PrincipalArn, "aws:PrincipalArn"),
    (ConditionKey::PrincipalIsAwsService, "aws:PrincipalIsAWSService"),
    (ConditionKey::PrincipalOrgId, "aws:PrincipalOrgID"),
    (ConditionKey::PrincipalType, "aws:PrincipalType"),
    (ConditionKey::RequestedRegion, "aws:RequestedRegion"),
    (ConditionKey::ResourceAccount, "aws:ResourceAccount"),
    (ConditionKey::ResourceOrgId, "aws:ResourceOrgID"),
    (ConditionKey::SecureTransport, "aws:SecureTransport"),
    (ConditionKey::SourceAccount, "aws:SourceAccount"),
    (ConditionKey::SourceArn, "aws:SourceArn"),
    (ConditionKey::SourceIp, "aws:SourceIp"),
    (ConditionKey::SourceOrgId, "aws:SourceOrgID"),
    (ConditionKey::TagKeys, "aws:TagKeys"),
    (ConditionKey::UserId, "aws:userid"),
    (ConditionKey::UserName, "aws:username"),
    (ConditionKey::ViaAwsService, "aws:ViaAWSService"),
    (ConditionKey::AccountSetting, "ecr:AccountSetting"),
    (ConditionKey::ImageTag, "shoal:ImageTag"),
    (ConditionKey::ChangesProtection, "shoal:ChangesProtection"),
    (ConditionKey::ScanStatus, "shoal:ScanStatus"),
    (ConditionKey::ImageSigned, "shoal:ImageSigned"),
];

const NO_MFA: &str = "there is no multi-factor authentication";
const NO_SERVICES: &str = "no service sends requests on behalf of a caller; use aws:PrincipalIsAWSService";
const NO_SESSION_DATA: &str = "sessions do not have it; use aws:PrincipalArn";
const NO_UNITS: &str = "organizations have no units; use aws:PrincipalOrgID";
const NO_VPC: &str = "there are no VPCs; use aws:SourceIp";
const SENT_BY_CLIENT: &str = "clients can send any value; use aws:PrincipalArn or aws:SourceIp";

/// Condition keys of AWS for which no request here has a value, with the reason. A policy with such a condition could
/// deny every request.
const UNSUPPORTED: [(&str, &str); 26] = [
    ("aws:AssumedRoot", NO_SESSION_DATA),
    ("aws:CalledVia", NO_SERVICES),
    ("aws:CalledViaFirst", NO_SERVICES),
    ("aws:CalledViaLast", NO_SERVICES),
    ("aws:Ec2InstanceSourcePrivateIPv4", NO_VPC),
    ("aws:Ec2InstanceSourceVpc", NO_VPC),
    ("aws:FederatedProvider", NO_SESSION_DATA),
    ("aws:MultiFactorAuthAge", NO_MFA),
    ("aws:MultiFactorAuthPresent", NO_MFA),
    ("aws:PrincipalOrgPaths", NO_UNITS),
    ("aws:PrincipalServiceName", NO_SERVICES),
    ("aws:PrincipalServiceNamesList", NO_SERVICES),
    ("aws:PrincipalTag", "users and roles have no tags; use aws:PrincipalArn"),
    ("aws:ResourceOrgPaths", NO_UNITS),
    ("aws:SourceIdentity", NO_SESSION_DATA),
    ("aws:SourceOrgPaths", NO_UNITS),
    ("aws:SourceVpc", NO_VPC),
    ("aws:SourceVpcArn", NO_VPC),
    ("aws:SourceVpce", NO_VPC),
    ("aws:TokenIssueTime", NO_SESSION_DATA),
    ("aws:VpceAccount", NO_VPC),
    ("aws:VpceOrgID", NO_VPC),
    ("aws:VpceOrgPaths", NO_VPC),
    ("aws:VpcSourceIp", NO_VPC),
    ("aws:referer", SENT_BY_CLIENT),
    ("aws:UserAgent", SENT_BY_CLIENT),
];

impl ConditionKey {
    /// Returns whether a request can have several values for the key.
    pub fn has_many_values(&self) -> bool {
        matches!(self, Self::TagKeys | Self::Claim(..))
    }

    /// Returns whether the key is an extension of ECR's language.
    pub fn is_extension(&self) -> bool {
        matches!(self, Self::ImageTag | Self::ChangesProtection | Self::ScanStatus | Self::ImageSigned)
    }
}

impl FromStr for ConditionKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        if let Some((key, _)) = NAMED.iter().find(|(_, name)| name.eq_ignore_ascii_case(text)) {
            return Ok(key.clone());
        }
        let (family, tag) = text.split_once('/').unwrap_or((text, ""));
        let fits = (1..=MAX_TAG_KEY_LENGTH).contains(&tag.chars().count());
        match family.to_ascii_lowercase().as_str() {
            "aws:resourcetag" | "ecr:resourcetag" if fits => Ok(Self::ResourceTag(tag.to_owned())),
            "aws:requesttag" if fits => Ok(Self::RequestTag(tag.to_owned())),
            family => match UNSUPPORTED.iter().find(|(key, _)| key.eq_ignore_ascii_case(family)) {
                Some(&(key, reason)) => Err(KeyError::Unsupported { key, reason }),
                None => Err(KeyError::Unknown(text.chars().take(MAX_TAG_KEY_LENGTH).collect())),
            },
        }
    }
}

impl fmt::Display for ConditionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ResourceTag(tag) => write!(f, "aws:ResourceTag/{tag}"),
            Self::RequestTag(tag) => write!(f, "aws:RequestTag/{tag}"),
            Self::Claim(provider, claim) => write!(f, "{provider}:{claim}"),
            named => {
                let name = NAMED.iter().find(|(key, _)| key == named).map_or("", |(_, name)| name);
                f.write_str(name)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_is_read_in_any_case_and_written_as_aws_writes_it() {
        for (key, name) in NAMED {
            assert_eq!(name.to_ascii_uppercase().parse().as_ref(), Ok(&key));
            assert_eq!(key.to_string(), name);
        }
        let tag = ConditionKey::ResourceTag("Env/x".into());
        assert_eq!("ECR:resourcetag/Env/x".parse().as_ref(), Ok(&tag));
        assert_eq!(tag.to_string().parse(), Ok(tag));
        assert!(format!("aws:RequestTag/{}", "é".repeat(128)).parse::<ConditionKey>().is_ok());
        for bad in
            ["", "SourceIp", "aws:", "aws:ResourceTag", "aws:ResourceTag/", "s3:prefix", "aws:SourceIp\0"]
        {
            assert_eq!(bad.parse::<ConditionKey>(), Err(KeyError::Unknown(bad.into())));
        }
        for (name, key) in [
            ("AWS:sourcevpce", "aws:SourceVpce"),
            ("aws:PrincipalTag/team", "aws:PrincipalTag"),
            ("aws:CalledVia", "aws:CalledVia"),
            ("aws:VpceOrgID", "aws:VpceOrgID"),
        ] {
            let error = name.parse::<ConditionKey>().expect_err("unsupported").to_string();
            assert!(error.contains(key) && error.contains("use aws:"), "{error}");
        }
        assert!(format!("aws:RequestTag/{}", "a".repeat(129)).parse::<ConditionKey>().is_err());
    }
}
