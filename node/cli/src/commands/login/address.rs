//! The server of `shoal login`: a URL, or a host as `docker login` takes it.

use std::str::FromStr;

use proto::host::is_loopback;

use crate::client::{Client, ClientError};
use crate::connection::Connection;
use crate::context::Password;
use crate::error::is_untrusted;
use crate::server_url::{ServerUrl, ServerUrlError};

#[derive(Clone, Debug)]
pub(super) struct Address {
    url: ServerUrl,
    /// URL without TLS, only for a host of this machine. Elsewhere, others could read the password.
    fallback: Option<ServerUrl>,
}

impl FromStr for Address {
    type Err = ServerUrlError;

    fn from_str(text: &str) -> Result<Self, ServerUrlError> {
        let host = text.trim_end_matches('/');
        let is_host = match host.rsplit_once(':').filter(|_| !host.ends_with(']')) {
            Some((_, port)) => port.parse::<u16>().is_ok(),
            // A single word is more likely a user or a password.
            None => host.contains(['.', '[']) || is_loopback(host),
        };
        if !is_host || host.contains('/') {
            return Ok(Self { url: text.parse()?, fallback: None });
        }
        let fallback = is_loopback(host).then(|| format!("http://{host}").parse()).transpose()?;
        Ok(Self { url: format!("https://{host}").parse()?, fallback })
    }
}

impl Address {
    /// Finds out whether a server on this machine uses TLS. Sends no login.
    pub(super) fn resolve(self) -> ServerUrl {
        let Self { url, fallback: Some(fallback) } = self else { return self.url };
        let (urls, user, password) = (vec![url.clone()], String::new(), Password(String::new()));
        match Client::connect(&Connection { urls, user, password, cluster_key: None, ca_file: None }) {
            Err(ClientError::Unreachable { source, .. }) if !is_untrusted(&source) => fallback,
            _ => url,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_host_of_this_machine_may_do_without_tls() {
        for (text, url, has_fallback) in [
            ("registry.example", "https://registry.example", false),
            ("node:5000", "https://node:5000", false),
            ("localhost:5000/", "https://localhost:5000", true),
            ("[::1]:5000", "https://[::1]:5000", true),
            ("https://127.0.0.1:5000", "https://127.0.0.1:5000", false),
        ] {
            let address: Address = text.parse().unwrap();
            assert_eq!((address.url.as_str(), address.fallback.is_some()), (url, has_fallback));
        }
        for text in ["alice", "alice:secret", "a:b@registry.example:5000", "ftp://registry.example:21"] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }
}
