//! The document in which an issuer names its endpoints (OpenID Connect Discovery 1.0 §3).

use serde::{Deserialize, Serialize};

use crate::text::shorten;

/// Maximum length of an issuer or endpoint in bytes.
const MAX_URL_SIZE: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiscoveryError {
    #[error("the issuer must be a URL that begins with https://, without a login, query or fragment")]
    Issuer,
    #[error("the issuer's discovery document cannot be read: {0}")]
    Unreadable(String),
    #[error(
        "the discovery document names another issuer, {0:?}: give exactly that one, with or without its final /. \
         For Entra, give the URL of your tenant instead of `common`"
    )]
    OtherIssuer(String),
    #[error("the discovery document's {0} is no URL that begins with https://")]
    Endpoint(&'static str),
}

/// Endpoints of an issuer. All use HTTPS. Issuers of platforms have only keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoints {
    pub keys: String,
    pub authorization: Option<String>,
    pub token: Option<String>,
    pub userinfo: Option<String>,
    /// Whether the token endpoint takes the client secret only in the form, not as Basic credentials.
    pub needs_secret_in_form: bool,
    /// Whether the issuer knows the scope `groups`. Some need it for that claim, others refuse unknown scopes.
    pub has_groups_scope: bool,
}

#[derive(Deserialize)]
struct Document {
    issuer: String,
    jwks_uri: String,
    authorization_endpoint: Option<String>,
    token_endpoint: Option<String>,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    scopes_supported: Option<Vec<String>>,
}

fn is_https(url: &str) -> bool {
    let host = url.strip_prefix("https://").and_then(|rest| rest.split(['/', '?']).next());
    host.is_some_and(|host| !host.is_empty() && !host.contains('@'))
        && url.len() <= MAX_URL_SIZE
        && url.bytes().all(|byte| byte.is_ascii_graphic() && !b"#\\".contains(&byte))
}

/// Checks an issuer, and returns the URL of its document.
pub fn document_url(issuer: &str) -> Result<String, DiscoveryError> {
    if !is_https(issuer) || issuer.contains('?') {
        return Err(DiscoveryError::Issuer);
    }
    Ok(format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')))
}

impl Endpoints {
    /// Parses the document of `issuer`.
    pub fn parse(issuer: &str, document: &[u8]) -> Result<Self, DiscoveryError> {
        let document: Document = serde_json::from_slice(document)
            .map_err(|error| DiscoveryError::Unreadable(shorten(&error.to_string())))?;
        if document.issuer != issuer {
            return Err(DiscoveryError::OtherIssuer(document.issuer.chars().take(200).collect()));
        }
        let checked =
            |url: String, name| if is_https(&url) { Ok(url) } else { Err(DiscoveryError::Endpoint(name)) };
        let optional = |url: Option<String>, name| url.map(|url| checked(url, name)).transpose();
        let has =
            |list: &Option<Vec<String>>, wanted: &str| list.iter().flatten().any(|entry| entry == wanted);
        let methods = &document.token_endpoint_auth_methods_supported;
        Ok(Self {
            keys: checked(document.jwks_uri, "jwks_uri")?,
            // Kubernetes names `urn:kubernetes:programmatic_authorization` here.
            authorization: document.authorization_endpoint.filter(|url| is_https(url)),
            token: optional(document.token_endpoint, "token_endpoint")?,
            userinfo: optional(document.userinfo_endpoint, "userinfo_endpoint")?,
            needs_secret_in_form: has(methods, "client_secret_post") && !has(methods, "client_secret_basic"),
            has_groups_scope: has(&document.scopes_supported, "groups"),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_issuer_needs_https_and_no_query() {
        let url = document_url("https://a.example/x/");
        assert_eq!(url.as_deref(), Ok("https://a.example/x/.well-known/openid-configuration"));
        for wrong in ["http://a", "https://", "https://a?x", "https://a#x", "https://u@a", "https://a b", "a"]
        {
            assert_eq!(document_url(wrong), Err(DiscoveryError::Issuer), "{wrong}");
        }
    }

    #[test]
    fn a_document_must_name_its_issuer_and_secure_endpoints() {
        let parse =
            |document: serde_json::Value| Endpoints::parse("https://a", document.to_string().as_bytes());
        let cluster =
            json!({"issuer": "https://a", "jwks_uri": "https://b/k", "authorization_endpoint": "urn:x"});
        assert_eq!(parse(cluster).unwrap().authorization, None);
        let other = parse(json!({"issuer": "https://a/", "jwks_uri": "https://b/k"}));
        assert_eq!(other, Err(DiscoveryError::OtherIssuer("https://a/".to_owned())));
        let plain =
            parse(json!({"issuer": "https://a", "jwks_uri": "https://b/k", "token_endpoint": "http://b"}));
        assert_eq!(plain, Err(DiscoveryError::Endpoint("token_endpoint")));
        assert!(matches!(parse(json!({"issuer": "https://a"})), Err(DiscoveryError::Unreadable(_))));
    }
}
