//! Addresses of pages.

use std::fmt::Write as _;

/// Returns a path with a query string. Parameters with an empty value are left out.
pub fn link(path: &str, parameters: &[(&str, &str)]) -> String {
    let mut address = path.to_owned();
    for (at, (name, value)) in parameters.iter().filter(|(_, value)| !value.is_empty()).enumerate() {
        address.push(if at == 0 { '?' } else { '&' });
        address.push_str(name);
        address.push('=');
        encode(value, &mut address);
    }
    address
}

/// Returns `start` followed by `name`, which can be any text, such as the name of a job.
pub fn path(start: &str, name: &str) -> String {
    let mut path = start.to_owned();
    encode(name, &mut path);
    path
}

/// Whether a user's text may become a link. Other schemes can run a script, such as `javascript:`.
pub fn is_web_address(text: &str) -> bool {
    text.starts_with("https://") || text.starts_with("http://")
}

/// Whether a pusher's text may become a link: it uses HTTPS, and shows plainly where it leads.
pub fn is_plain_https(text: &str) -> bool {
    let host = text.strip_prefix("https://").and_then(|rest| rest.split(['/', '?', '#']).next());
    let is_plain = text.bytes().all(|byte| byte.is_ascii_graphic() && !b"\\\"'<>".contains(&byte));
    // `https://git.example@other.example` leads to the second name.
    is_plain && host.is_some_and(|host| !host.is_empty() && !host.contains('@'))
}

/// Appends `text` with all characters encoded that can have a meaning in a query (RFC 3986, 2.3).
fn encode(text: &str, address: &mut String) {
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~/:@".contains(&byte) {
            address.push(char::from(byte));
        } else {
            // Writing to a string cannot fail.
            let _ = write!(address, "%{byte:02X}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_https_addresses_become_links() {
        assert!(is_plain_https("https://git.example:8443/a/b@v1?c=d#e"));
        for text in [
            "http://git.example",
            "javascript:alert(1)//https://",
            " https://git.example",
            "https://",
            "https:///x",
            "https://git.example@other.example",
            "https://other.example\\.git.example",
            "https://git.example/\"><b>",
            "https://g\u{456}t.example",
            "git@git.example:a/b",
        ] {
            assert!(!is_plain_https(text), "{text}");
        }
    }

    #[test]
    fn values_are_encoded_and_empty_ones_left_out() {
        assert_eq!(link("/repositories", &[("q", ""), ("after", "")]), "/repositories");
        assert_eq!(link("/repositories", &[("q", ""), ("after", "a/b")]), "/repositories?after=a/b");
        assert_eq!(link("/x", &[("a", "ä&b=c #"), ("b", "\"+")]), "/x?a=%C3%A4%26b%3Dc%20%23&b=%22%2B");
        assert_eq!(path("/jobs/", "webhook/a/b c?"), "/jobs/webhook/a/b%20c%3F");
    }
}
