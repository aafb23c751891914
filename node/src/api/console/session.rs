//! The cookie with a user's session token. Only routes of the console read it.

use auth::console_session::ConsoleSession;
use axum::http::{HeaderMap, header};

use super::form::form_token;

/// Session of a signed-in user.
pub(super) struct Session {
    pub(super) token: String,
    pub(super) details: ConsoleSession,
}

impl Session {
    /// Value of the hidden field in this session's forms.
    pub(super) fn form_token(&self) -> String {
        form_token(&self.token)
    }
}

/// Name and attributes of the cookie.
pub(super) struct Cookie {
    name: String,
    is_https: bool,
}

impl Cookie {
    /// The name contains a part of the cluster's id, because browsers share cookies between the ports of a host. With
    /// the prefix `__Host-`, browsers accept the cookie only from this host and over HTTPS.
    pub(super) fn new(cluster_id: [u8; 16], is_https: bool) -> Self {
        let prefix = if is_https { "__Host-" } else { "" };
        let id = u128::from_be_bytes(cluster_id) >> 96;
        Self { name: format!("{prefix}shoal-{id:08x}"), is_https }
    }

    /// Returns the cookie that keeps the state of a sign-in while the browser is at a provider.
    pub(super) fn of_sign_in(&self) -> Self {
        Self { name: format!("{}-sign-in", self.name), is_https: self.is_https }
    }

    pub(super) fn read<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let all = headers.get_all(header::COOKIE).into_iter().filter_map(|value| value.to_str().ok());
        let mut pairs = all.flat_map(|value| value.split(';')).filter_map(|pair| pair.trim().split_once('='));
        pairs.find(|(name, _)| *name == self.name).map(|(_, token)| token)
    }

    /// Returns the header that stores a token for some seconds. An empty token and 0 seconds delete the cookie.
    pub(super) fn store(&self, token: &str, seconds: u64) -> String {
        let secure = if self.is_https { "; Secure" } else { "" };
        format!("{}={token}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn a_cookie_is_found_among_others() {
        let mut headers = HeaderMap::new();
        headers.append(header::COOKIE, HeaderValue::from_static("a=b; shoal-01020304=plain"));
        headers.append(header::COOKIE, HeaderValue::from_static("__Host-shoal-01020304=secure; c"));
        let id = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16];
        assert_eq!(Cookie::new(id, false).read(&headers), Some("plain"));
        assert_eq!(Cookie::new(id, true).read(&headers), Some("secure"));
        assert_eq!(Cookie::new([0; 16], false).read(&headers), None, "the cookie of another cluster");
    }

    #[test]
    fn the_cookie_is_as_strict_as_the_connection_allows() {
        let secure = Cookie::new([0; 16], true).store("x", 9);
        assert_eq!(secure, "__Host-shoal-00000000=x; Path=/; Max-Age=9; HttpOnly; SameSite=Lax; Secure");
        let plain = Cookie::new([0; 16], false).store("", 0);
        assert_eq!(plain, "shoal-00000000=; Path=/; Max-Age=0; HttpOnly; SameSite=Lax");
    }
}
