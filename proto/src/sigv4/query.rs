//! Reads the signature in the query of a presigned request.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

use crate::sigv4::{ALGORITHM, Incomplete, Invalid, MAX_EXPIRES, Request, SigV4Error, SignatureParts};

/// The only parameter that is not signed.
pub(super) const SIGNATURE: &str = "X-Amz-Signature";
/// All parameters of a presigned request. Only the last one is optional.
const NAMES: [&str; 7] = [
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-SignedHeaders",
    SIGNATURE,
    "X-Amz-Security-Token",
];

/// Splits a query into its parameters, without decoding them.
pub(super) fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> {
    let parts = (!query.is_empty()).then(|| query.split('&'));
    parts.into_iter().flatten().map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// Parses the signature in the query. `None`: the query has no parameter of AWS.
pub(super) fn parse<'a>(request: &Request<'a>) -> Result<Option<SignatureParts<'a>>, SigV4Error> {
    let mut values = [None; NAMES.len()];
    // Names are compared after decoding, so that an encoded name is refused instead of ignored.
    let is_aws_parameter = |name: &str| decode(name).is_some_and(|name| is_amz(&name));
    for (name, value) in pairs(request.query).filter(|(name, _)| is_aws_parameter(name)) {
        let index = NAMES.iter().position(|known| *known == name).ok_or(Invalid::Parameter)?;
        if values[index].replace(value).is_some() {
            return Err(Invalid::Parameter.into());
        }
    }
    if values.iter().all(Option::is_none) {
        return Ok(None);
    }
    let get = |index: usize| values[index].and_then(decode).ok_or(Incomplete::Parameter(NAMES[index]));
    if get(0)? != ALGORITHM {
        return Err(Incomplete::Algorithm.into());
    }
    Ok(Some(SignatureParts {
        credential: get(1)?,
        date: get(2)?,
        expires: Some(seconds(&get(3)?)?),
        signed_headers: get(4)?,
        signature: get(5)?,
        token: values[6].is_some().then(|| get(6)).transpose()?,
    }))
}

/// Decodes percent-encoding. `None`: a percent sign is not followed by two digits, or the result is not UTF-8. A plus
/// sign is not decoded.
fn decode(text: &str) -> Option<Cow<'_, str>> {
    let is_escape =
        |after: &str| after.len() >= 2 && after.bytes().take(2).all(|digit| digit.is_ascii_hexdigit());
    if !text.split('%').skip(1).all(is_escape) {
        return None;
    }
    percent_decode_str(text).decode_utf8().ok()
}

/// Parses a number from 1 to [`MAX_EXPIRES`] without leading zeros.
fn seconds(text: &str) -> Result<u32, Invalid> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit()) && !text.starts_with('0');
    let seconds = text.parse().ok().filter(|seconds| is_plain && (1..=MAX_EXPIRES).contains(seconds));
    seconds.ok_or(Invalid::Expires)
}

/// Returns whether the name of a header or query parameter begins with `x-amz-`, in any case. Such headers must be
/// signed; `x-amzn-trace-id` need not be.
pub(super) fn is_amz(name: &str) -> bool {
    name.get(..6).is_some_and(|begin| begin.eq_ignore_ascii_case("x-amz-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percent_signs_are_followed_by_two_digits() {
        assert_eq!(decode("a%2Fb%2f+%C3%A9").as_deref(), Some("a/b/+é"));
        for bad in ["%", "%2", "%zz", "%2g", "%+1", "%C3", "%%20", "%é"] {
            assert_eq!(decode(bad), None, "{bad}");
        }
    }
}
