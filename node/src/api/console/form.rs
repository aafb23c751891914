//! Parameters of queries and forms, and the checks that a form was sent by a page of this console.

use axum::http::{HeaderMap, header};
use proto::digest::{Algorithm, Digest};

/// Names and values from a query or a form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Parameters(Vec<(String, String)>);

impl Parameters {
    /// Returns a parameter without the spaces around it. `None`: it is missing or empty.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        Some(self.get(name).trim()).filter(|text| !text.is_empty()).map(str::to_owned)
    }

    pub(super) fn parse(encoded: &[u8]) -> Self {
        Self(form_urlencoded::parse(encoded).into_owned().collect())
    }

    /// Returns the first value with this name. Empty if there is none.
    pub(super) fn get(&self, name: &str) -> &str {
        self.find(name).unwrap_or_default()
    }

    pub(super) fn find(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn all(&self, name: &str) -> Vec<&str> {
        self.0.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_str()).collect()
    }
}

/// Whether a page of this console sent the form. `hosts` are the hosts at which browsers reach the console.
///
/// Browsers send `Sec-Fetch-Site` over HTTPS and on loopback, and `Origin` with every POST.
pub(super) fn is_same_origin(headers: &HeaderMap, hosts: &[&str]) -> bool {
    if let Some(site) = headers.get("sec-fetch-site") {
        return site == "same-origin";
    }
    let origin = headers.get(header::ORIGIN).and_then(|origin| origin.to_str().ok());
    let host = origin.and_then(|origin| origin.split_once("://")).map(|(_, host)| host);
    host.is_some_and(|host| hosts.iter().any(|own| own.eq_ignore_ascii_case(host)))
}

/// Returns the value of the hidden field `token` for the forms of a session. Other sites cannot know it.
pub(super) fn form_token(session_token: &str) -> String {
    Digest::of(Algorithm::Sha256, format!("form {session_token}").as_bytes()).hex()
}

/// Returns the path to which a browser goes after the sign-in: `wanted`, if it surely is on this host.
pub(super) fn safe_destination(wanted: &str) -> &str {
    let is_path = wanted.starts_with('/') && !wanted.starts_with("//");
    // Browsers treat a backslash as a slash, and remove tabs and line breaks.
    let is_plain = wanted.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_path && is_plain { wanted } else { "/" }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn forms_of_other_sites_are_refused() {
        let check = |headers: &[(&'static str, &'static str)]| {
            let pairs = headers
                .iter()
                .map(|&(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
            is_same_origin(&pairs.collect(), &["registry.example:5000", "[::1]:5000"])
        };
        assert!(check(&[("sec-fetch-site", "same-origin"), ("origin", "null")]));
        assert!(check(&[("origin", "http://registry.example:5000")]));
        assert!(check(&[("origin", "https://Registry.Example:5000")]));
        assert!(check(&[("origin", "http://[::1]:5000")]));
        for site in ["same-site", "cross-site", "none", ""] {
            assert!(
                !check(&[("sec-fetch-site", site), ("origin", "http://registry.example:5000")]),
                "{site}"
            );
        }
        for origin in
            ["null", "", "http://registry.example", "http://registry.example:5001", "registry.example:5000"]
        {
            assert!(!check(&[("origin", origin)]), "{origin}");
        }
        assert!(!check(&[]));
    }

    #[test]
    fn a_sign_in_leads_only_to_paths_of_this_host() {
        for path in ["/", "/repositories/team/app:v1?q=a&registry=0/b", "/a//b"] {
            assert_eq!(safe_destination(path), path);
        }
        for path in
            ["", "evil", "//evil", "/\\evil", "/\t/evil", "/\n/evil", "http://evil", "javascript:1", "/ä"]
        {
            assert_eq!(safe_destination(path), "/", "{path:?}");
        }
    }

    #[test]
    fn the_first_value_counts() {
        let parameters = Parameters::parse(b"a=1&a=2&b=%C3%A4+x");
        assert_eq!((parameters.get("a"), parameters.get("b"), parameters.get("c")), ("1", "ä x", ""));
    }
}
