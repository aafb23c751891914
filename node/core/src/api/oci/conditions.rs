//! Conditional requests (RFC 9110 §13). The entity tag of content is its digest in quotes.

use std::time::{Duration, UNIX_EPOCH};

use axum::http::{HeaderMap, header};
use cluster_core::command::Condition;
use proto::digest::Digest;

use super::error::{Code, OciError, OciResult};

/// Maximum number of entity tags in `If-Match`. A write with more is refused.
const MAX_ENTITY_TAGS: usize = 256;

pub(super) fn etag(digest: &Digest) -> String {
    // One allocation of the right size: each pull formats this.
    ["\"", digest.algorithm().name(), ":", &digest.hex(), "\""].concat()
}

/// Formats a time in milliseconds since 1970 for `Last-Modified`. `None`: HTTP dates cannot express years after 9999.
pub(super) fn http_date(ms: u64) -> Option<String> {
    const END_MS: u64 = 253_402_300_800_000;
    (ms < END_MS).then(|| httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(ms)))
}

/// Whether the client already has `digest`, by `If-None-Match`. The comparison is weak and accepts tags without quotes.
pub(super) fn not_modified(headers: &HeaderMap, digest: &Digest) -> bool {
    let same = |tag: &str| tag == "*" || unquote(tag).parse() == Ok(*digest);
    entity_tags(headers, header::IF_NONE_MATCH).any(|tag| same(tag.strip_prefix("W/").unwrap_or(tag)))
}

/// Whether `Range` applies: `If-Range` is absent or names exactly this content.
pub(super) fn range_applies(headers: &HeaderMap, digest: &Digest) -> bool {
    match headers.get(header::IF_RANGE) {
        None => true,
        Some(value) => value.to_str().is_ok_and(|value| value.trim() == etag(digest)),
    }
}

/// Parses the condition of a write.
pub(super) fn write_condition(headers: &HeaderMap) -> OciResult<Option<Condition>> {
    let malformed = |message: &'static str| OciError::new(Code::ManifestInvalid, message);
    let has = |name| headers.contains_key(name);
    match (has(header::IF_MATCH), has(header::IF_NONE_MATCH)) {
        (false, false) => Ok(None),
        (true, true) => Err(malformed("If-Match and If-None-Match cannot be combined")),
        (true, false) => {
            if entity_tags(headers, header::IF_MATCH).count() > MAX_ENTITY_TAGS {
                return Err(malformed("too many entity tags"));
            }
            if entity_tags(headers, header::IF_MATCH).any(|tag| tag == "*") {
                return Ok(Some(Condition::IfMatchAny));
            }
            // A weak tag, or one that is no digest, matches nothing. Without any digest the condition fails.
            let digests =
                entity_tags(headers, header::IF_MATCH).filter_map(|tag| unquote(tag).parse().ok()).collect();
            Ok(Some(Condition::IfMatch(digests)))
        }
        (false, true) => {
            if entity_tags(headers, header::IF_NONE_MATCH).eq(["*"]) {
                Ok(Some(Condition::IfNoneMatchAny))
            } else {
                Err(malformed("If-None-Match must be * on a write"))
            }
        }
    }
}

/// Returns the entity tags of a header, unchanged.
fn entity_tags(headers: &HeaderMap, name: header::HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

/// Removes the quotes of an entity tag. Some clients send none.
fn unquote(tag: &str) -> &str {
    tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"')).unwrap_or(tag)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;
    use proto::digest::Algorithm;

    fn headers(name: header::HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_str(value).expect("a value"))])
    }

    #[test]
    fn dates_have_the_form_of_http() {
        assert_eq!(http_date(784_111_777_999).as_deref(), Some("Sun, 06 Nov 1994 08:49:37 GMT"));
        assert!(http_date(253_402_300_799_999).is_some());
        assert_eq!((http_date(253_402_300_800_000), http_date(u64::MAX)), (None, None));
    }

    #[test]
    fn clients_that_have_it_are_told_so() {
        let digest = Digest::of(Algorithm::Sha256, b"x");
        for value in [
            format!("\"{digest}\""),
            format!("W/\"{digest}\""),
            digest.to_string(),
            "*".into(),
            format!("\"a\", \"{digest}\""),
        ] {
            assert!(not_modified(&headers(header::IF_NONE_MATCH, &value), &digest), "{value}");
        }
        assert!(!not_modified(&headers(header::IF_NONE_MATCH, "\"a\""), &digest));
        assert!(!not_modified(&HeaderMap::new(), &digest));
    }

    #[test]
    fn conditions_of_writes_are_read() {
        let digest = Digest::of(Algorithm::Sha256, b"x");
        let read = |name, value: &str| write_condition(&headers(name, value)).ok().flatten();
        assert_eq!(read(header::IF_MATCH, "*"), Some(Condition::IfMatchAny));
        assert_eq!(read(header::IF_MATCH, &etag(&digest)), Some(Condition::IfMatch(vec![digest])));
        assert_eq!(read(header::IF_MATCH, "\"garbage\""), Some(Condition::IfMatch(Vec::new())));
        let weak = format!("W/{}", etag(&digest));
        assert_eq!(read(header::IF_MATCH, &weak), Some(Condition::IfMatch(Vec::new())));
        assert_eq!(read(header::IF_NONE_MATCH, "*"), Some(Condition::IfNoneMatchAny));
        assert!(write_condition(&headers(header::IF_NONE_MATCH, "\"a\"")).is_err());
        assert!(write_condition(&headers(header::IF_MATCH, &"\"a\",".repeat(300))).is_err());
    }
}
