//! Checks the upstream registry and the credential of a pull-through cache rule.

use macros::boxed;
use outgoing::Url;
use proto::cache_rule::CacheRule;
use proto::identity::RegistryId;
use store::account_setting::account_settings;
use store::credential::CredentialError;
use store::error::RegistryError;
use store::{Store, credential};

/// Upstream registries by the name that ECR's API gives them, with their hosts; `*` stands for a part of a host name.
const UPSTREAMS: [(&str, &str); 9] = [
    ("ecr-public", "public.ecr.aws"),
    ("k8s", "registry.k8s.io"),
    ("quay", "quay.io"),
    ("docker-hub", "registry-1.docker.io"),
    ("github-container-registry", "ghcr.io"),
    ("gitlab-container-registry", "registry.gitlab.com"),
    ("azure-container-registry", "*.azurecr.io"),
    ("chainguard", "cgr.dev"),
    ("ecr", "*.dkr.ecr.*"),
];

#[derive(Debug, thiserror::Error)]
pub enum CacheRuleError {
    #[error(
        "{0} cannot be cached: name the host of a registry, such as docker.io, or its URL without a path"
    )]
    UnsupportedUpstream(String),
    #[error("the credential does not exist: make it with `shoal credential set`")]
    NoCredential,
    #[error("the credential cannot be used")]
    Credential(#[source] CredentialError),
    #[error("a cache with this prefix exists already")]
    Exists,
    #[error("the registry has as many caches as its quota allows: see `shoal quota list`")]
    Limit,
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

/// Checks a new rule. Adds ECR's name of its upstream registry, if that has one.
#[boxed]
pub async fn check_new_rule(
    store: &Store,
    registry_id: &RegistryId,
    rule: &mut CacheRule,
) -> Result<(), CacheRuleError> {
    let url = rule.url();
    let host = url.strip_prefix("https://").unwrap_or(&url);
    let (known, named) = (known_upstream(host), rule.upstream_registry.as_deref());
    // ECR caches the known registries only.
    let is_supported = match known {
        Some(known) => named.is_none_or(|named| named == known),
        None => named.is_none() && is_address(&url) && !account_settings(store, registry_id)?.is_strict,
    };
    if !is_supported {
        return Err(CacheRuleError::UnsupportedUpstream(host.to_owned()));
    }
    if let Some(arn) = rule.credential() {
        check_cache_credential(store, registry_id, &url, arn).await?;
    }
    rule.upstream_registry = known.map(str::to_owned);
    Ok(())
}

/// Refuses a credential that does not exist or belongs to another server than the one at `url`.
#[boxed]
pub async fn check_cache_credential(
    store: &Store,
    registry_id: &RegistryId,
    url: &str,
    arn: &str,
) -> Result<(), CacheRuleError> {
    let reader = store.metadata().read().await.map_err(RegistryError::from)?;
    let found = match credential::id_from_arn(arn) {
        Some(id) => credential::find(&reader, registry_id, &id)?,
        None => None,
    };
    let found = found.ok_or(CacheRuleError::NoCredential)?;
    let url = url.parse().map_err(|_| RegistryError::Unexpected)?;
    found.check(&url).map_err(CacheRuleError::Credential)
}

/// Returns ECR's name of the upstream registry at `host`.
fn known_upstream(host: &str) -> Option<&'static str> {
    let is = |pattern: &str| match pattern.split_once('*') {
        None => pattern == host,
        Some((_, ".azurecr.io")) => host.strip_suffix(".azurecr.io").is_some_and(is_label),
        Some(_) => outgoing::ecr_endpoint(host).is_some(),
    };
    UPSTREAMS.iter().find(|(_, pattern)| is(pattern)).map(|(name, _)| *name)
}

/// Whether the text is one label of a host name.
fn is_label(text: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=63).contains(&text.len()) && text.bytes().all(plain)
}

/// Whether the text is a URL of a host, perhaps with a port, and nothing more.
fn is_address(url: &str) -> bool {
    url.parse::<Url>().is_ok_and(|parsed| {
        let is_plain = parsed.path() == "/" && parsed.query().is_none() && parsed.fragment().is_none();
        let has_login = !parsed.username().is_empty() || parsed.password().is_some();
        matches!(parsed.scheme(), "http" | "https") && is_plain && !has_login
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upstream_registries_are_known_by_their_hosts() {
        for (host, name) in [
            ("quay.io", Some("quay")),
            ("registry-1.docker.io", Some("docker-hub")),
            ("team.azurecr.io", Some("azure-container-registry")),
            (".azurecr.io", None),
            ("example.com/x.azurecr.io", None),
            ("u@h:1.azurecr.io", None),
            ("111122223333.dkr.ecr.example.com", None),
            ("11112222333x.dkr.ecr.eu-west-1.amazonaws.com", None),
            ("quay.io.example.com", None),
            ("111122223333.dkr.ecr.eu-west-1.amazonaws.com", Some("ecr")),
            ("111122223333.dkr-ecr.eu-west-1.on.aws", Some("ecr")),
            ("1.dkr.ecr.eu-west-1.amazonaws.com", None),
            ("example.com", None),
        ] {
            assert_eq!(known_upstream(host), name, "{host}");
        }
    }

    #[test]
    fn an_address_has_neither_user_nor_password() {
        assert!(is_address("https://example.com:5000"));
        for login in ["user", "user:secret", ":secret"] {
            assert!(!is_address(&format!("https://{login}@example.com")), "{login}");
        }
    }
}
