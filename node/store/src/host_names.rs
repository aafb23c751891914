//! The cluster's own host names. They tell a mirror whether a client wants one of its images, or an image of the same
//! name in another registry.
//!
//! The list is an account setting of the default registry, which older releases store and ignore.

use cluster::documents::Replacing;
use cluster::{Metadata, StateReader};
use cluster_core::document::Document as _;
use cluster_core::state;
use macros::boxed;
use proto::settings::{DocumentId, matches_wildcards};
use serde::{Deserialize, Serialize};

use crate::error::{RegistryError, Result};

const SETTING: &str = "SHOAL_HOST_NAMES";
/// Maximum number of names in `shoal host-name set`, and in `--host-names`.
const MAX_NAMES: usize = 100;
/// Maximum length of a name with its port, and with an account and a region before it.
const MAX_LENGTH: usize = 300;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostNameError {
    #[error(
        "{0:?} is no host name: write it as in the name of an image, such as registry.example, \
         registry.example:5000 or *.registry.example"
    )]
    Invalid(String),
    #[error("a cluster has at most {MAX_NAMES} host names: * stands for any text")]
    TooMany,
}

/// Host names with optional ports, sorted. `*` matches any text. Empty: the operator has not set them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNames(Vec<String>);

#[derive(Serialize, Deserialize)]
struct StoredNames {
    names: Vec<String>,
}

cluster_core::json_document!(StoredNames, AccountSetting);

impl HostNames {
    pub fn parse(names: &[String]) -> Result<Self, HostNameError> {
        if names.len() > MAX_NAMES {
            return Err(HostNameError::TooMany);
        }
        if let Some(wrong) = names.iter().find(|name| !is_pattern(name)) {
            return Err(HostNameError::Invalid(wrong.chars().take(100).collect()));
        }
        let mut names: Vec<String> = names.iter().map(|name| normalize(name)).collect();
        names.sort();
        names.dedup();
        Ok(Self(names))
    }

    pub fn read(reader: &StateReader) -> Result<Self> {
        let Some(cluster) = state::cluster::cluster(reader)? else { return Ok(Self::default()) };
        let Some(stored) =
            state::document::document(reader, &cluster.registry, StoredNames::KIND, &setting()?)?
        else {
            return Ok(Self::default());
        };
        Ok(Self(StoredNames::from_text(&stored.text).ok_or(RegistryError::Unexpected)?.names))
    }

    /// Replaces the cluster's list.
    #[boxed]
    pub async fn store(&self, metadata: &Metadata) -> Result<()> {
        let cluster = state::cluster::cluster(&metadata.read().await?)?.ok_or(RegistryError::Unexpected)?;
        let names = StoredNames { names: self.0.clone() };
        metadata.documents(&cluster.registry).store(&setting()?, &names, Replacing::Anything).await?;
        Ok(())
    }

    /// Adds the names of `others`.
    pub fn with(mut self, others: &Self) -> Self {
        self.0.extend_from_slice(&others.0);
        self.0.sort();
        self.0.dedup();
        self
    }

    /// Whether `host` may be this cluster. Without a list, every host may.
    pub fn may_include(&self, host: &str) -> bool {
        let host = normalize(host);
        self.0.is_empty() || self.0.iter().any(|name| matches_wildcards(name, &host))
    }

    pub fn into_vec(self) -> Vec<String> {
        self.0
    }
}

fn is_pattern(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]*".contains(&byte);
    (1..=MAX_LENGTH).contains(&name.len()) && name.bytes().all(is_allowed)
}

fn normalize(host: &str) -> String {
    host.strip_suffix(":443").unwrap_or(host).to_ascii_lowercase()
}

fn setting() -> Result<DocumentId> {
    SETTING.parse().map_err(|_| RegistryError::Unexpected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_matches_with_its_port() {
        let names = ["Registry.example:443", "*.sites.example:5000"].map(str::to_owned);
        let names = HostNames::parse(&names).unwrap();
        for own in ["registry.example", "REGISTRY.example:443", "a.sites.example:5000"] {
            assert!(names.may_include(own), "{own}");
        }
        for other in ["registry.example:5000", "x.registry.example", "a.sites.example", ""] {
            assert!(!names.may_include(other), "{other}");
            assert!(HostNames::default().may_include(other));
        }
        for wrong in ["", "https://registry.example", "registry.example/team", "a b"] {
            assert!(HostNames::parse(&[wrong.to_owned()]).is_err(), "{wrong}");
        }
    }
}
