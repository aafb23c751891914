//! Names for which a TLS certificate is valid.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::str::FromStr;

use crate::text::{consists_of, shorten, text_type};

/// Maximum number of names in a certificate. Let's Encrypt has the same limit.
pub const MAX_TLS_NAMES: usize = 100;

pub type TlsNames = BTreeSet<TlsName>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is no name for a certificate: write a host without port or scheme, such as registry.example, \
     *.registry.example or 10.0.0.5"
)]
pub struct TlsNameError(String);

text_type! {
    /// IP address, or DNS name in small letters whose first part may be `*`.
    TlsName
}

impl FromStr for TlsName {
    type Err = TlsNameError;

    fn from_str(text: &str) -> Result<Self, TlsNameError> {
        if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
            return Ok(address.into());
        }
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        let is_label = |label: &str| {
            consists_of(label, 63, |byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
                && !label.starts_with('-')
                && !label.ends_with('-')
        };
        // Clients take a name that ends in a number for an address, and refuse a wildcard for a top-level domain.
        let is_valid = name.len() <= 253
            && name
                .strip_prefix("*.")
                .filter(|rest| rest.contains('.'))
                .unwrap_or(&name)
                .split('.')
                .all(is_label)
            && name.rsplit('.').next().is_some_and(|last| !last.bytes().all(|byte| byte.is_ascii_digit()));
        if is_valid { Ok(Self(name)) } else { Err(TlsNameError(shorten(text))) }
    }
}

impl From<IpAddr> for TlsName {
    fn from(address: IpAddr) -> Self {
        Self(address.to_string())
    }
}

impl TlsName {
    /// Returns the name in `host`, which may have a port.
    pub fn of_host(host: &str) -> Option<Self> {
        host.parse().ok().or_else(|| host.rsplit_once(':')?.0.parse().ok())
    }

    pub fn is_address(&self) -> bool {
        self.0.parse::<IpAddr>().is_ok()
    }

    pub fn is_wildcard(&self) -> bool {
        self.0.starts_with('*')
    }

    /// Returns the name without `*.`.
    pub fn domain(&self) -> &str {
        self.0.strip_prefix("*.").unwrap_or(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_has_one_spelling() {
        for (text, name) in [
            ("Registry.Example.", "registry.example"),
            ("[0:0::1]", "::1"),
            ("*.a.b", "*.a.b"),
            ("eu_a", "eu_a"),
        ] {
            assert_eq!(text.parse::<TlsName>().unwrap().as_str(), name);
        }
        for text in
            ["", "*", "*.com", "a.*.b", "a..b", "a:443", "https://a", "10.0.0", "-a.b", "ä.example", "a b"]
        {
            assert!(text.parse::<TlsName>().is_err(), "{text}");
        }
        for (host, name) in [
            ("a.example:443", "a.example"),
            ("[::1]:5000", "::1"),
            ("[::1]", "::1"),
            ("10.0.0.5:1", "10.0.0.5"),
        ] {
            assert_eq!(TlsName::of_host(host).unwrap().as_str(), name);
        }
    }
}
