//! Finds out whether a client uses https when a proxy in front of this node terminates TLS.
//!
//! Any client can send the headers of proxies. They are therefore only used to change http to https in the response to
//! the same request. The host name is never taken from them.

use std::sync::Once;

use axum::http::request::Parts;
use axum::http::{HeaderMap, Version, header};

const SCHEME_HEADER: &str = "x-forwarded-proto";
/// Headers that show that a request came through a proxy.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];

/// Whether the client used https, to this node (`is_tls`) or to a proxy in front of it.
pub fn is_https(is_tls: bool, headers: &HeaderMap) -> bool {
    is_tls || client_scheme(headers).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"))
}

/// Logs once per process that `--public-url` should be set, if this request came through a proxy. `login_url` was made
/// without that setting.
pub fn recommend_public_url(parts: &Parts, login_url: &str) {
    static ONCE: Once = Once::new();
    let headers = &parts.headers;
    // nginx speaks HTTP/1.0 to servers behind it unless told otherwise; no registry client does.
    let has_proxy =
        parts.version == Version::HTTP_10 || PROXY_HEADERS.iter().any(|name| headers.contains_key(*name));
    match client_scheme(headers) {
        Some(_) => ONCE.call_once(|| {
            tracing::info!(
                login_url,
                "a proxy in front of this node passes requests on: set --public-url to the URL that clients use, such as \
                 https://registry.example, so that logins do not depend on the proxy's headers"
            );
        }),
        None if has_proxy => ONCE.call_once(|| {
            tracing::warn!(
                login_url,
                "a proxy in front of this node does not say whether clients use https, so they may be sent to a wrong login \
                 URL: set --public-url to the URL that clients use, such as https://registry.example, or let the proxy \
                 send X-Forwarded-Proto"
            );
        }),
        None => {}
    }
}

/// The scheme that the client used to reach the first proxy: each proxy appends its own value.
fn client_scheme(headers: &HeaderMap) -> Option<&str> {
    let first = |name: &str| headers.get(name)?.to_str().ok()?.split(',').next();
    if let Some(scheme) = first(SCHEME_HEADER) {
        return Some(scheme.trim());
    }
    // RFC 7239: `for=192.0.2.1;proto=https;host=registry.example`.
    first(header::FORWARDED.as_str())?.split(';').find_map(|pair| {
        let (name, value) = pair.trim().split_once('=')?;
        name.eq_ignore_ascii_case("proto").then(|| value.trim_matches('"'))
    })
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    fn is_raised(name: &'static str, value: &'static str) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
        assert!(is_https(true, &headers), "a TLS connection stays https, whatever {name}: {value} says");
        is_https(false, &headers)
    }

    #[test]
    fn the_first_proxy_on_the_way_says_which_scheme_the_client_used() {
        assert!(!is_https(false, &HeaderMap::new()) && is_https(true, &HeaderMap::new()));
        for value in ["https", "HTTPS", " https ", "https, http", "https,http"] {
            assert!(is_raised("x-forwarded-proto", value), "{value}");
        }
        for value in ["", "http", "http, https", "httpsx", "wss", "https:"] {
            assert!(!is_raised("x-forwarded-proto", value), "{value}");
        }
        for value in ["proto=https", "for=192.0.2.1;Proto=\"https\";host=a", "for=a; proto=https, proto=http"]
        {
            assert!(is_raised("forwarded", value), "{value}");
        }
        for value in ["", "for=192.0.2.1", "proto=http", "proto", "for=a, proto=https", "host=https"] {
            assert!(!is_raised("forwarded", value), "{value}");
        }
        assert!(!is_raised("x-forwarded-host", "https"));
    }
}
