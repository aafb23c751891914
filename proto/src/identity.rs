//! Ids of accounts, registries, nodes, regions and zones, and the keys and addresses of peers.

use std::fmt;
use std::str::FromStr;

use derive_more::Display;

use crate::text::{consists_of, text_type};

mod address;

pub use address::{AddressError, HostPort, MAX_HOST, MAX_HOSTS, PeerAddress, PeerKey};

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    #[error("an account is 12 digits")]
    Account,
    #[error("an organization id is o- and 10 to 32 characters of [a-z0-9], such as o-a1b2c3d4e5")]
    Organization,
    #[error("a region or zone is 1 to 63 characters of [a-z0-9-] and neither begins nor ends with -")]
    Label,
    #[error("a registry is an account and a region such as 111122223333/eu-west-1")]
    Registry,
    #[error("a repository is an account, a region and a name such as 111122223333/eu-west-1/team/app")]
    Repository,
    #[error("a label of nodes is 1 to 63 characters of [A-Za-z0-9._=/-], such as pilot or size=small")]
    NodeLabel,
    #[error("the name of a cluster is 1 to 63 characters of [a-z0-9-] and neither begins nor ends with -")]
    Cluster,
    #[error("the name of a node is 1 to 63 characters of [A-Za-z0-9._-], such as node-1")]
    NodeName,
    #[error("a node id is a positive hexadecimal number of at most 64 bits")]
    Node,
}

text_type! {
    /// Account id: 12 digits, as in AWS.
    AccountId
    if |text| text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit()),
    else IdentityError::Account
}

text_type! {
    /// Id of an organization of accounts, as in AWS Organizations.
    OrganizationId
    if |text| text.strip_prefix("o-").is_some_and(|rest| {
        rest.len() >= 10 && consists_of(rest, 32, |byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    }),
    else IdentityError::Organization
}

text_type! {
    /// Region: nodes that fail together and share settings, such as `eu-north-1` or `store-17`.
    Region if is_label, else IdentityError::Label
}

text_type! {
    /// Part of a region whose nodes fail together.
    Zone if is_label, else IdentityError::Label
}

text_type! {
    /// Name of a cluster, as written in its cluster key.
    ClusterName if is_label, else IdentityError::Cluster
}

text_type! {
    /// Name of a node, by default its host name. Two nodes may have the same name.
    NodeName
    if |text| consists_of(text, 63, |byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)),
    else IdentityError::NodeName
}

text_type! {
    /// Label that an operator assigned to some nodes, such as `pilot` or `size=small`.
    NodeLabel
    if |text| consists_of(text, 63, |byte| byte.is_ascii_alphanumeric() || b"._=/-".contains(&byte)),
    else IdentityError::NodeLabel
}

/// Returns whether the text is a lower-case DNS label (RFC 1123), because regions are part of host names.
fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    consists_of(text, 63, is_allowed) && !text.starts_with('-') && !text.ends_with('-')
}

/// Registry: the repositories of one account in one region.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Display)]
#[display("{account}/{region}")]
pub struct RegistryId {
    pub account: AccountId,
    pub region: Region,
}

/// Pseudo-region of public registries in host names and storage keys. Nodes cannot be in it.
const PUBLIC_REGION: &str = "ecr-public";

/// Pseudo-region of the cluster's internal data. Nodes cannot be in it.
pub(crate) const SYSTEM_REGION: &str = "system";

impl Region {
    /// Returns whether this is the pseudo-region of public registries.
    pub fn is_public(&self) -> bool {
        self.as_str() == PUBLIC_REGION
    }
}

impl RegistryId {
    /// Returns the account's registry in the default region, whose rules for all regions also apply to this one. `None`:
    /// this is that registry, or in a pseudo-region.
    pub fn home(&self, default_region: &Region) -> Option<Self> {
        let is_other = self.region != *default_region && !self.is_public() && !self.is_system();
        is_other.then(|| Self { account: self.account.clone(), region: default_region.clone() })
    }

    /// Returns the public registry of an account. All regions share it.
    pub fn public(account: AccountId) -> Self {
        Self { account, region: Region(PUBLIC_REGION.to_owned()) }
    }

    /// Returns the registry for internal data of the cluster, such as the inventories of scanned layers.
    pub fn system(account: AccountId) -> Self {
        Self { account, region: Region(SYSTEM_REGION.to_owned()) }
    }

    /// Returns whether this registry contains internal data, which no request may change.
    pub fn is_system(&self) -> bool {
        self.region.as_str() == SYSTEM_REGION
    }

    /// Returns whether anyone may pull from this registry.
    pub fn is_public(&self) -> bool {
        self.region.is_public()
    }
}

impl FromStr for RegistryId {
    type Err = IdentityError;

    /// Parses `account/region`.
    fn from_str(text: &str) -> Result<Self, IdentityError> {
        let (account, region) = text.split_once('/').ok_or(IdentityError::Registry)?;
        Ok(Self { account: account.parse()?, region: region.parse()? })
    }
}

/// Node id. Never zero; written in hexadecimal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Display)]
#[display("{_0:x}")]
pub struct NodeId(u64);

/// Also in hexadecimal, so that lists of nodes in the log can be compared with the output of commands.
impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl NodeId {
    /// Returns `None` for zero.
    pub fn new(id: u64) -> Option<Self> {
        (id != 0).then_some(Self(id))
    }

    pub fn get(self) -> u64 {
        self.0
    }
}

impl FromStr for NodeId {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        let is_hexadecimal = consists_of(text, 16, |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        if !is_hexadecimal || text.starts_with('0') {
            return Err(IdentityError::Node);
        }
        u64::from_str_radix(text, 16).map(Self).map_err(|_| IdentityError::Node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_regions_and_nodes_follow_their_grammar() {
        assert!("000000000000".parse::<AccountId>().is_ok());
        for bad in ["", "99999999999", "9999999999999", "99999999999a", "٠٠٠٠٠٠"] {
            assert!(bad.parse::<AccountId>().is_err(), "{bad}");
        }
        assert!("eu-north-1".parse::<Region>().is_ok());
        for bad in ["", "-a", "a-", "A", "a.b", "a_b", &"a".repeat(64)] {
            assert!(bad.parse::<Region>().is_err(), "{bad}");
        }
        let account: AccountId = "000000000000".parse().expect("an account");
        let public = RegistryId::public(account);
        assert!(public.is_public() && public.to_string().parse() == Ok(public));
        for bad in ["", "000000000000", "000000000000/", "/a", "000000000000/a/b"] {
            assert!(bad.parse::<RegistryId>().is_err(), "{bad}");
        }
        assert_eq!("ff".parse::<NodeId>().map(NodeId::get), Ok(255));
        assert_eq!(format!("{:?}", NodeId::new(255)), "Some(ff)");
        for bad in ["", "0", "00", "+1", "g", "11111111111111111", "FF"] {
            assert!(bad.parse::<NodeId>().is_err(), "{bad}");
        }
    }
}
