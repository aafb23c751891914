//! URL of a server: scheme, host, and a path if the server is behind a proxy that needs one.

use std::fmt;
use std::str::FromStr;

use proto::host::is_loopback;
use serde::{Deserialize, Serialize};
use ureq::http::Uri;

/// URL that begins with `http://` or `https://` and does not end with a slash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct ServerUrl(String);

/// Error messages never contain the text, because it may be a password that was typed in the wrong place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ServerUrlError {
    #[error("a URL begins with https:// or http://, such as http://127.0.0.1:5000")]
    Scheme,
    #[error("a URL has a host and no spaces, such as https://registry.example:5000")]
    Host,
    #[error("the URL must not contain a user, password or query: `shoal login` asks for the password")]
    Credentials,
}

impl ServerUrl {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the host, and the port if the URL has one.
    pub(crate) fn host(&self) -> &str {
        let rest = self.0.split_once("://").map_or(self.0.as_str(), |(_, rest)| rest);
        rest.split('/').next().unwrap_or_default()
    }

    pub(crate) fn is_https(&self) -> bool {
        self.0.starts_with("https://")
    }

    /// Returns whether passwords are sent to this server unencrypted over a network.
    pub(crate) fn is_insecure(&self) -> bool {
        self.0.starts_with("http://") && !is_loopback(self.host())
    }
}

impl FromStr for ServerUrl {
    type Err = ServerUrlError;

    fn from_str(text: &str) -> Result<Self, ServerUrlError> {
        let (scheme, rest) = text.split_once("://").ok_or(ServerUrlError::Scheme)?;
        let scheme = scheme.to_ascii_lowercase();
        if scheme != "http" && scheme != "https" {
            return Err(ServerUrlError::Scheme);
        }
        if rest.contains(['@', '?', '#']) {
            return Err(ServerUrlError::Credentials);
        }
        let url = format!("{scheme}://{}", rest.trim_end_matches('/'));
        let uri: Uri = url.parse().map_err(|_| ServerUrlError::Host)?;
        if uri.host().is_none_or(str::is_empty) {
            return Err(ServerUrlError::Host);
        }
        Ok(Self(url))
    }
}

impl TryFrom<String> for ServerUrl {
    type Error = ServerUrlError;

    fn try_from(text: String) -> Result<Self, ServerUrlError> {
        text.parse()
    }
}

impl From<ServerUrl> for String {
    fn from(url: ServerUrl) -> Self {
        url.0
    }
}

impl fmt::Display for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_have_a_scheme_and_a_host_and_no_secret() {
        let parsed = |text: &str| text.parse::<ServerUrl>().map(|url| url.0);
        for (text, url) in [
            ("http://127.0.0.1:5000", "http://127.0.0.1:5000"),
            ("HTTPS://registry.example/", "https://registry.example"),
            ("https://[::1]:5000/shoal//", "https://[::1]:5000/shoal"),
        ] {
            assert_eq!(parsed(text), Ok(url.to_owned()));
        }
        for text in ["", "localhost", "127.0.0.1:5000", "ftp://a", "a secret"] {
            assert_eq!(parsed(text), Err(ServerUrlError::Scheme), "{text}");
        }
        for text in ["http://", "http:///", "http://a b", "http://:5000"] {
            assert_eq!(parsed(text), Err(ServerUrlError::Host), "{text}");
        }
        assert_eq!(parsed("http://root:secret@a"), Err(ServerUrlError::Credentials));
    }

    #[test]
    fn only_this_machine_is_asked_in_clear_without_a_warning() {
        let is_insecure = |text: &str| text.parse::<ServerUrl>().map(|url| url.is_insecure());
        for local in ["http://127.0.0.1:5000", "http://localhost", "http://[::1]:5000", "https://a.example"] {
            assert_eq!(is_insecure(local), Ok(false), "{local}");
        }
        assert_eq!(is_insecure("http://[::1]"), Ok(false));
        for remote in ["http://10.0.0.1:5000", "http://127.example.com", "http://[2001:db8::1]"] {
            assert_eq!(is_insecure(remote), Ok(true), "{remote}");
        }
    }
}
