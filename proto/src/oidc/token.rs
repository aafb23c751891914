//! Provider tokens: JWTs that a provider signed (RFC 7519). No URL in a token is ever opened.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value};

use super::keys::{PublicKey, SignatureAlgorithm};
use crate::strict_json;

/// Longest token of a CI job or pod that a docker client may send, in bytes.
pub const MAX_TOKEN_SIZE: usize = 12 << 10;
/// Tolerated difference between the clocks of a provider and the cluster, in seconds.
const LEEWAY_SECONDS: u64 = 60;
/// Maximum nesting of objects and lists in a header or in the claims.
const MAX_DEPTH: usize = 16;
/// Maximum length of `sub` in bytes.
const MAX_SUBJECT_SIZE: usize = 512;
/// Maximum length of a token's text in a message, in characters.
const MAX_QUOTE: usize = 120;
/// Maximum length of all claims in a message, in bytes.
const MAX_CLAIMS_TEXT: usize = 2000;

/// Reasons why a token is refused, whatever its keys and roles are. Messages repeat only what the token says.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token was signed before the last `shoal provider logout`: get a new one")]
    BeforeLogout,
    #[error(
        "the token is no JWT: it needs three parts in base64url, of which the first two are JSON objects"
    )]
    NoJwt,
    #[error("the token has more than {0} bytes")]
    TooLong(usize),
    #[error("the token's JSON is not valid, or has a key twice")]
    Json,
    #[error("the token's header has `crit`, which names extensions that are not supported")]
    Critical,
    #[error(
        "the token's algorithm {0} is not accepted: it must be RS256 to RS512, PS256 to PS512, ES256, ES384 or EdDSA"
    )]
    Algorithm(String),
    #[error("the token has no valid claim `{0}`")]
    Claim(&'static str),
    #[error(
        "the token's `{claim}` is {seconds} s ahead of the registry's time: set the clocks, for example by NTP"
    )]
    FromFuture { claim: &'static str, seconds: u64 },
    #[error("the token expired {seconds} s ago by the registry's time: get a new one")]
    Expired { seconds: u64 },
    #[error("the token's `aud` is {found}, but the provider accepts only: {accepted}")]
    Audience { found: String, accepted: String },
}

/// Returns a text of a token as messages show it: short, and safe in a header or a terminal.
pub fn quoted(text: &str) -> String {
    let plain = |c: char| if c == ' ' || c.is_ascii_graphic() && !"\"\\".contains(c) { c } else { '?' };
    let rest = if text.chars().nth(MAX_QUOTE).is_some() { "..." } else { "" };
    text.chars().take(MAX_QUOTE).map(plain).chain(rest.chars()).collect()
}

/// Claims of a token or of the userinfo endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims(Map<String, Value>);

impl Claims {
    pub fn parse(json: &[u8]) -> Result<Self, TokenError> {
        strict_json::check(json, MAX_DEPTH).map_err(|_| TokenError::Json)?;
        serde_json::from_slice(json).map(Self).map_err(|_| TokenError::Json)
    }

    /// Returns a claim. A name that begins with `/` is a JSON pointer (RFC 6901).
    pub fn get(&self, name: &str) -> Option<&Value> {
        let Some(path) = name.strip_prefix('/') else { return self.0.get(name) };
        let (first, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
        self.0.get(&first.replace("~1", "/").replace("~0", "~"))?.pointer(rest)
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str().filter(|text| !text.is_empty())
    }

    /// Returns the value of a claim, or the entries of a list. Numbers and booleans become texts.
    pub fn values(&self, name: &str) -> Vec<String> {
        let values = match self.get(name) {
            Some(Value::Array(list)) => list.as_slice(),
            one => one.map(std::slice::from_ref).unwrap_or_default(),
        };
        let text = |value: &Value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
            _ => None,
        };
        values.iter().filter_map(text).collect()
    }

    /// Adds the claims of `other` that are missing here.
    pub fn complete(&mut self, other: Self) {
        for (name, value) in other.0 {
            self.0.entry(name).or_insert(value);
        }
    }

    /// Lists the claims that a rule can match, such as `groups=dev,ops sub=7`.
    pub fn describe(&self) -> String {
        const TECHNICAL: [&str; 11] =
            ["at_hash", "auth_time", "c_hash", "exp", "iat", "jti", "nbf", "nonce", "s_hash", "sid", "typ"];
        let names = self.0.keys().filter(|name| !TECHNICAL.contains(&name.as_str()) && *name != "sub");
        let mut text = String::new();
        for name in std::iter::once("sub").chain(names.map(String::as_str)) {
            let value = match self.0.get(name) {
                Some(object @ Value::Object(_)) => object.to_string().replace('"', "'"),
                _ => self.values(name).join(","),
            };
            if text.len() > MAX_CLAIMS_TEXT {
                return text + "...";
            }
            text += &format!("{}={} ", quoted(name), quoted(&value));
        }
        text.trim_end().to_owned()
    }

    /// Returns a time in seconds since 1970. `Ok(None)`: the claim is missing.
    fn time(&self, name: &'static str) -> Result<Option<u64>, TokenError> {
        // A time may have a fraction (RFC 7519 §2). The cast saturates.
        let seconds = |value: &Value| value.as_f64().map(|time| time as u64).ok_or(TokenError::Claim(name));
        self.0.get(name).map(seconds).transpose()
    }
}

/// Token whose form was checked. Nothing in it may be trusted before its signature was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderToken {
    pub algorithm: SignatureAlgorithm,
    pub key_id: Option<String>,
    pub issuer: String,
    pub subject: String,
    /// Seconds since 1970, like the two below.
    pub expires_s: u64,
    issued_s: Option<u64>,
    not_before_s: Option<u64>,
    pub claims: Claims,
}

impl ProviderToken {
    pub fn parse(text: &str, max_size: usize) -> Result<Self, TokenError> {
        if text.len() > max_size {
            return Err(TokenError::TooLong(max_size));
        }
        let [header, claims, _] = text.splitn(4, '.').collect::<Vec<_>>()[..] else {
            return Err(TokenError::NoJwt);
        };
        let decode = |part| {
            let json =
                URL_SAFE_NO_PAD.decode(part).ok().filter(|json| json.trim_ascii_start().starts_with(b"{"));
            Claims::parse(&json.ok_or(TokenError::NoJwt)?)
        };
        let (header, claims) = (decode(header)?, decode(claims)?);
        if header.get("crit").is_some() {
            return Err(TokenError::Critical);
        }
        let name = header.text("alg").unwrap_or("none");
        let required = |name| claims.text(name).map(str::to_owned).ok_or(TokenError::Claim(name));
        let subject = required("sub")?;
        if subject.len() > MAX_SUBJECT_SIZE {
            return Err(TokenError::Claim("sub"));
        }
        Ok(Self {
            algorithm: serde_json::from_value(name.into())
                .map_err(|_| TokenError::Algorithm(quoted(name)))?,
            key_id: header.text("kid").map(str::to_owned),
            issuer: required("iss")?,
            subject,
            expires_s: claims.time("exp")?.ok_or(TokenError::Claim("exp"))?,
            issued_s: claims.time("iat")?,
            not_before_s: claims.time("nbf")?,
            claims,
        })
    }

    /// Whether the token names this key. One without `kid` may be signed by any key.
    pub fn names_key(&self, key: &PublicKey) -> bool {
        self.key_id.is_none() || key.kid == self.key_id
    }

    pub fn check_times(&self, now_s: u64) -> Result<(), TokenError> {
        if self.expires_s.saturating_add(LEEWAY_SECONDS) <= now_s {
            return Err(TokenError::Expired { seconds: now_s - self.expires_s });
        }
        for (claim, time) in [("nbf", self.not_before_s), ("iat", self.issued_s)] {
            let seconds = time.unwrap_or(0).saturating_sub(now_s);
            if seconds > LEEWAY_SECONDS {
                return Err(TokenError::FromFuture { claim, seconds });
            }
        }
        Ok(())
    }

    /// Returns the first audience of the token that is among `accepted`.
    pub fn accepted_audience(&self, accepted: &[String]) -> Result<String, TokenError> {
        let found = self.claims.values("aud");
        found.iter().find(|audience| accepted.contains(audience)).cloned().ok_or_else(|| {
            let list =
                |all: &[String]| if all.is_empty() { "none".to_owned() } else { quoted(&all.join(", ")) };
            TokenError::Audience { found: list(&found), accepted: list(accepted) }
        })
    }

    /// Returns for how many seconds the provider issued the token. Without a time of issue, it is the time left.
    pub fn lifetime_s(&self, now_s: u64) -> u64 {
        self.expires_s.saturating_sub(self.issued_s.or(self.not_before_s).unwrap_or(now_s))
    }

    /// Whether this is the token of a GitLab job, which expires with the job's timeout however short that is.
    pub fn lasts_for_its_job(&self) -> bool {
        self.claims.text("project_path").is_some()
    }

    /// Fails if the token was signed in the second `logout_s` or before it. One that does not say when it was signed
    /// counts as signed a day before its end.
    pub fn check_signed_after(&self, logout_s: Option<u64>) -> Result<(), TokenError> {
        let signed_s =
            self.issued_s.or(self.not_before_s).unwrap_or(self.expires_s.saturating_sub(24 * 3600));
        if logout_s.is_some_and(|logout_s| signed_s <= logout_s) {
            Err(TokenError::BeforeLogout)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = r#"{"alg":"RS256","kid":"a"}"#;

    fn parse(header: &str, claims: &str) -> Result<ProviderToken, TokenError> {
        let [header, claims] = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part));
        ProviderToken::parse(&format!("{header}.{claims}.c2ln"), MAX_TOKEN_SIZE)
    }

    fn token(more: &str) -> ProviderToken {
        parse(HEADER, &format!(r#"{{"iss":"https://a","sub":"7","exp":1000{more}}}"#)).unwrap()
    }

    #[test]
    fn each_wrong_form_has_its_error() {
        let good = r#"{"iss":"https://a","sub":"7","exp":1000}"#;
        for (header, claims, error) in [
            ("[]", good, TokenError::NoJwt),
            (r#"{"alg":"RS256","alg":"none"}"#, good, TokenError::Json),
            (HEADER, r#"{"iss":"https://a","sub":"7","sub":"8","exp":1000}"#, TokenError::Json),
            (r#"{"alg":"RS256","crit":["x"]}"#, good, TokenError::Critical),
            (r#"{"alg":"HS256"}"#, good, TokenError::Algorithm("HS256".to_owned())),
            ("{}", good, TokenError::Algorithm("none".to_owned())),
            (HEADER, r#"{"iss":"https://a","exp":1000}"#, TokenError::Claim("sub")),
            (HEADER, r#"{"iss":"https://a","sub":"7"}"#, TokenError::Claim("exp")),
            (HEADER, r#"{"iss":"https://a","sub":"7","exp":9,"nbf":"1"}"#, TokenError::Claim("nbf")),
        ] {
            assert_eq!(parse(header, claims), Err(error), "{header} {claims}");
        }
        for text in ["", "password", "a.b", "a.b.c.d", "ä.ä.ä"] {
            assert_eq!(ProviderToken::parse(text, 100), Err(TokenError::NoJwt), "{text}");
        }
        assert_eq!(ProviderToken::parse("a.b.c", 4), Err(TokenError::TooLong(4)));
    }

    #[test]
    fn clocks_may_differ_by_a_minute() {
        let token = token(r#","iat":500.5"#);
        assert_eq!([440, 1059].map(|now| token.check_times(now)), [Ok(()), Ok(())]);
        assert_eq!(token.check_times(439), Err(TokenError::FromFuture { claim: "iat", seconds: 61 }));
        assert_eq!(token.check_times(1060), Err(TokenError::Expired { seconds: 60 }));
        assert_eq!(token.lifetime_s(990), 500);
    }

    #[test]
    fn a_token_needs_an_accepted_audience() {
        let accepted = ["here".to_owned()];
        assert_eq!(token(r#","aud":["x","here"]"#).accepted_audience(&accepted).as_deref(), Ok("here"));
        for more in ["", r#","aud":"HERE""#, r#","aud":[["here"]]"#] {
            assert!(token(more).accepted_audience(&accepted).is_err(), "{more}");
        }
    }

    #[test]
    fn claims_are_found_by_name_or_pointer_and_shown_as_plain_text() {
        let claims = token(r#","a/b":{"roles":["x",7,{}]},"evil":"\"\r\n\u001b""#).claims;
        assert_eq!(claims.values("/a~1b/roles"), ["x", "7"]);
        assert!(claims.values("a/b").is_empty() && claims.values("/none/roles").is_empty());
        assert_eq!(claims.describe(), "sub=7 a/b={'roles':['x',7,{}]} evil=???? iss=https://a");
    }
}
