//! Query strings, and the parameters that several requests share.

use std::borrow::Cow;

use super::error::{Code, OciError, OciResult};

/// Number of entries on a page if the client does not request a page size.
pub(super) const DEFAULT_PAGE_SIZE: usize = 1000;
/// Maximum number of entries on a page of the OCI API. A client that asks for more gets a shorter page.
pub(super) const MAX_PAGE_SIZE: usize = 10_000;

pub(super) struct Query<'a>(Vec<(Cow<'a, str>, Cow<'a, str>)>);

impl<'a> Query<'a> {
    /// Parses the text after the `?`. The limit on the request target already bounds its length.
    pub(super) fn parse(query: Option<&'a str>) -> Self {
        Self(form_urlencoded::parse(query.unwrap_or_default().as_bytes()).collect())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    /// Returns the value of a parameter that may be given only once: servers disagree on which of several values
    /// counts.
    pub(super) fn once(&self, name: &str) -> OciResult<Option<&str>> {
        let mut values = self.all(name);
        let value = values.next();
        if values.next().is_some() {
            let message = format!("the parameter {name} is given more than once");
            return Err(OciError::bad_request(message));
        }
        Ok(value)
    }

    pub(super) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| &**value)
    }

    /// Returns the page size in the parameter `n`. Without it, the default applies; larger values are reduced to the
    /// maximum; anything but a non-negative integer is an error.
    pub(super) fn page_size(&self) -> OciResult<usize> {
        let Some(text) = self.get("n") else {
            return Ok(DEFAULT_PAGE_SIZE);
        };
        if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(OciError::new(Code::PageSizeInvalid, "n must be a non-negative integer"));
        }
        Ok(text.parse().unwrap_or(MAX_PAGE_SIZE).min(MAX_PAGE_SIZE))
    }
}

/// Returns `path?query` for a `Location` or `Link` header, with all values encoded.
pub(super) fn target(path: &str, pairs: &[(&str, &str)]) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
    format!("{path}?{query}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(query: &str) -> Option<usize> {
        Query::parse(Some(query)).page_size().ok()
    }

    #[test]
    fn page_sizes_are_cut_and_nonsense_is_refused() {
        assert_eq!(size(""), Some(DEFAULT_PAGE_SIZE));
        assert_eq!(size("n=0"), Some(0));
        assert_eq!(size("n=7&n=9"), Some(7));
        assert_eq!(size("n=99999999999999999999999"), Some(MAX_PAGE_SIZE));
        for bad in ["n=", "n=-1", "n=abc", "n=1e9", "n=+1", "n=%00"] {
            assert_eq!(size(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_parameter_that_names_content_is_given_once() {
        let query = Query::parse(Some("digest=a&digest=b&mount=c"));
        assert!(query.once("digest").is_err());
        assert_eq!(query.once("mount").ok(), Some(Some("c")));
        assert_eq!(query.once("from").ok(), Some(None));
    }

    #[test]
    fn targets_are_encoded() {
        assert_eq!(
            target("/v2/_catalog", &[("n", "1"), ("last", "a/b\r\n")]),
            "/v2/_catalog?n=1&last=a%2Fb%0D%0A"
        );
    }
}
