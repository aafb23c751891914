//! Finds the registry that a host name stands for, and the URL at which clients reach a registry.
//!
//! A host such as `<account>.dkr.ecr.<region>.<suffix>` stands for that account's registry in that region, with any
//! suffix. Operators can set another pattern. Every other host stands for the cluster's default registry.

use std::str::FromStr;

use axum::http::header;
use axum::http::request::Parts;
use proto::identity::{AccountId, Region, RegistryId};
use proto::tls_name::TlsName;

use super::public_url::{PublicUrl, is_host, split_port};

const ACCOUNT_PLACEHOLDER: &str = "{account}";
const REGION_PLACEHOLDER: &str = "{region}";
/// Number of digits in an account id.
const ACCOUNT_LENGTH: usize = 12;
/// Texts between account and region in Amazon ECR's host names (awslabs/amazon-ecr-credential-helper,
/// `ecr-login/api/client.go`).
const ECR_HOST_INFIXES: [&str; 4] = [".dkr.ecr.", ".dkr-ecr.", ".dkr.ecr-fips.", ".dkr-ecr-fips."];

/// Pattern of registry host names: `{account}` first, then `{region}`, with an optional port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostTemplate {
    before: String,
    between: String,
    after: String,
}

impl FromStr for HostTemplate {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (before, rest) = text.split_once(ACCOUNT_PLACEHOLDER).ok_or(())?;
        let (between, after) = rest.split_once(REGION_PLACEHOLDER).ok_or(())?;
        // Regions may contain digits and hyphens. A dot shows where the region begins.
        let fits = between.starts_with('.')
            && between.ends_with('.')
            && after.starts_with('.')
            && is_host(&format!("{before}{}{between}a{after}", "0".repeat(ACCOUNT_LENGTH)))
            && text.bytes().all(|byte| !byte.is_ascii_uppercase());
        let [before, between, after] = [before, between, after].map(str::to_owned);
        if fits { Ok(Self { before, between, after }) } else { Err(()) }
    }
}

impl HostTemplate {
    fn host(&self, registry: &RegistryId) -> String {
        format!("{}{}{}{}{}", self.before, registry.account, self.between, registry.region, self.after)
    }

    /// Returns the name that covers the hosts of all accounts in `region`.
    pub fn wildcard(&self, region: &Region) -> Option<TlsName> {
        // A wildcard stands only for the first part of a name.
        if self.before.contains('.') {
            return None;
        }
        TlsName::of_host(&format!("*{}{region}{}", self.between, self.after))
    }

    /// Returns the registry whose host is `name`. The port is ignored, because port mappings can change it.
    fn registry(&self, name: &str) -> Option<RegistryId> {
        let (account, rest) = name.strip_prefix(self.before.as_str())?.split_at_checked(ACCOUNT_LENGTH)?;
        let region = rest.strip_prefix(self.between.as_str())?.strip_suffix(split_port(&self.after).0)?;
        registry(account, region)
    }
}

/// Returns the host that a request names, with an optional port. The request target (`:authority` of HTTP/2, or an
/// absolute URL) takes precedence over the `Host` header (RFC 9110 §7.2, RFC 9112 §3.2.2). `None`: there is no valid
/// host, or several `Host` headers.
pub fn request_host(parts: &Parts) -> Option<&str> {
    let mut headers = parts.headers.get_all(header::HOST).iter();
    let host = match (parts.uri.authority(), headers.next(), headers.next()) {
        (_, _, Some(_)) => None,
        (Some(authority), _, None) => Some(authority.as_str()),
        (None, header, None) => header?.to_str().ok(),
    };
    host.filter(|host| is_host(host))
}

/// The host names that the operator has set.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    /// URL of the default registry.
    pub public_url: Option<PublicUrl>,
    /// Pattern of the hosts of all registries.
    pub template: Option<HostTemplate>,
}

/// Host and scheme with which a client reached this node.
#[derive(Clone, Copy, Debug)]
pub struct RequestOrigin<'a> {
    /// Result of [`request_host`].
    pub host: &'a str,
    /// Whether the client uses https, to this node or to a proxy in front of it.
    pub tls: bool,
}

impl Hosts {
    /// Returns the registry that `host` names, or `None` for the default registry.
    pub fn registry(&self, host: &str) -> Option<RegistryId> {
        let name = split_port(host).0.to_ascii_lowercase();
        let by_template = self.template.as_ref().and_then(|template| template.registry(&name));
        by_template.or_else(|| parse_ecr_host(&name).map(|(id, _)| id))
    }

    /// Returns `scheme://host` at which the client reaches this node. The operator's URL takes precedence, unless the
    /// client used a registry's own host name: clients drop credentials when the host changes.
    pub fn url(&self, origin: RequestOrigin<'_>) -> String {
        match &self.public_url {
            Some(url) if self.registry(origin.host).is_none() => url.to_string(),
            _ => format!("{}://{}", self.scheme(origin), origin.host),
        }
    }

    /// Returns `scheme://host` of a registry. The host comes from the template, if there is one. Otherwise a registry
    /// other than `default` gets a host in ECR's form that ends in the host that the client used; the operator adds the
    /// DNS record.
    pub fn url_of(&self, registry: &RegistryId, default: &RegistryId, origin: RequestOrigin<'_>) -> String {
        let scheme = self.scheme(origin);
        if let Some(template) = &self.template {
            return format!("{scheme}://{}", template.host(registry));
        }
        let used = self.registry(origin.host);
        if used.as_ref().unwrap_or(default) == registry {
            return self.url(origin);
        }
        let host = origin.host.to_ascii_lowercase();
        let suffix = match (parse_ecr_host(&host), &self.public_url) {
            (Some((_, suffix)), _) => suffix,
            (None, Some(url)) => url.host(),
            (None, None) => origin.host,
        };
        if registry == default {
            return format!("{scheme}://{suffix}");
        }
        format!("{scheme}://{}{}{}.{suffix}", registry.account, ECR_HOST_INFIXES[0], registry.region)
    }

    fn scheme(&self, origin: RequestOrigin<'_>) -> &'static str {
        let is_tls = match &self.public_url {
            Some(url) => url.is_tls(),
            None => origin.tls,
        };
        if is_tls { "https" } else { "http" }
    }
}

/// Parses a host in ECR's form. Returns its registry and the text after the region.
fn parse_ecr_host(host: &str) -> Option<(RegistryId, &str)> {
    let (account, rest) = host.split_at_checked(ACCOUNT_LENGTH)?;
    let rest = ECR_HOST_INFIXES.iter().find_map(|mark| rest.strip_prefix(mark))?;
    let (region, suffix) = rest.split_once('.').filter(|(_, suffix)| !suffix.is_empty())?;
    Some((registry(account, region)?, suffix))
}

fn registry(account: &str, region: &str) -> Option<RegistryId> {
    Some(RegistryId { account: account.parse::<AccountId>().ok()?, region: region.parse().ok()? })
}

#[cfg(test)]
#[path = "registry_host_test.rs"]
mod tests;
