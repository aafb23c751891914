//! Checks the settings of a provider, and completes them with what its issuer says.

use std::ops::RangeInclusive;

use auth::provider::{ProviderClient, StoredProvider};
use auth::provider_keys::KeyReadError;
use node_core::http::public_url::PublicUrl;
use proto::admin::providers::ProviderSettings;
use proto::identity::RegistryId;
use proto::oidc::keys::parse_key_set;
use proto::oidc::{ProviderName, discovery};
use proto::secret::SecretKind;

use super::{keys, new_generation};
use crate::{Control, Error, Result};

const DEFAULT_SESSION_SECONDS: u64 = 12 * 3600;
/// Time for which a provider's `--session` can keep a person signed in, in seconds.
const SESSION_SECONDS: RangeInclusive<u64> = 900..=30 * 24 * 3600;
/// Maximum number of audiences, and of scopes.
const MAX_WORDS: usize = 20;
/// Maximum length of an audience, scope or client id in bytes.
const MAX_WORD_SIZE: usize = 255;
/// Maximum length of a client secret in bytes.
const MAX_SECRET_SIZE: usize = 4096;

pub(super) fn name_of_new(settings: &ProviderSettings) -> Result<ProviderName> {
    let issuer = settings.issuer.as_deref().ok_or_else(|| Error::invalid("a provider needs an issuer"))?;
    discovery::document_url(issuer).map_err(Error::invalid)?;
    settings.name.clone().map_or_else(|| ProviderName::of_issuer(issuer).map_err(Error::invalid), Ok)
}

fn check_words(what: &str, words: &[String]) -> Result<()> {
    let is_word = |word: &String| {
        (1..=MAX_WORD_SIZE).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_graphic())
    };
    if words.len() <= MAX_WORDS && words.iter().all(is_word) {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "{what} is 1 to {MAX_WORD_SIZE} characters without spaces, and there are at most {MAX_WORDS}"
    )))
}

/// Returns the provider with `settings`. Those that are not given come from `before`, or have their defaults.
pub(super) async fn resolve(
    control: &Control,
    registry: &RegistryId,
    name: &ProviderName,
    settings: ProviderSettings,
    before: Option<&StoredProvider>,
) -> Result<StoredProvider> {
    let issuer = settings.issuer.clone().or_else(|| Some(before?.issuer.clone())).unwrap_or_default();
    discovery::document_url(&issuer).map_err(Error::invalid)?;
    let client = client(control, registry, name, &settings, before).await?;
    let audiences = audiences(control, &settings, before, client.is_some())?;
    let ca_certificates = settings.ca_certificates.or_else(|| before?.ca_certificates.clone());
    let given_keys =
        settings.keys.map(|text| parse_key_set(text.as_bytes()).map_err(Error::invalid)).transpose()?;
    let fixed_keys =
        given_keys.or_else(|| Some(before.filter(|before| before.endpoints.is_none())?.keys.clone()));
    let (endpoints, keys) = match fixed_keys {
        Some(_) if client.is_some() => {
            return Err(Error::invalid("a provider for people must be reachable: leave out --keys"));
        }
        Some(keys) => (None, keys),
        None => {
            let found =
                keys(control).client_trusting(&issuer, ca_certificates.as_deref())?.discover(&issuer).await;
            found.map(|(endpoints, keys)| (Some(endpoints), keys)).map_err(KeyReadError::from)?
        }
    };
    if client.is_some()
        && endpoints.as_ref().is_some_and(|known| known.authorization.is_none() || known.token.is_none())
    {
        return Err(Error::invalid(
            "people cannot sign in at this issuer, which names no authorization_endpoint or no token_endpoint: leave out --client-id",
        ));
    }
    Ok(StoredProvider {
        issuer,
        audiences,
        keys,
        endpoints,
        ca_certificates,
        client,
        links: Vec::new(),
        generation: new_generation()?,
        logout_s: None,
    })
}

fn audiences(
    control: &Control,
    settings: &ProviderSettings,
    before: Option<&StoredProvider>,
    is_for_people: bool,
) -> Result<Vec<String>> {
    check_words("an audience", &settings.audiences)?;
    if settings.audiences.iter().any(|audience| audience.eq_ignore_ascii_case("sts.amazonaws.com")) {
        return Err(Error::invalid(
            "whoever runs a node could use a token for sts.amazonaws.com at Amazon: use this registry's host as the audience",
        ));
    }
    match (before, &control.node.public_url) {
        _ if !settings.audiences.is_empty() => Ok(settings.audiences.clone()),
        (Some(before), _) => Ok(before.audiences.clone()),
        (None, Some(url)) => Ok(vec![url.host().to_owned()]),
        (None, None) if is_for_people => Ok(Vec::new()),
        (None, None) => Err(Error::invalid(
            "the nodes have no --public-url: give --audience, such as this registry's host",
        )),
    }
}

async fn client(
    control: &Control,
    registry: &RegistryId,
    name: &ProviderName,
    settings: &ProviderSettings,
    before: Option<&StoredProvider>,
) -> Result<Option<ProviderClient>> {
    let ProviderSettings { issuer, client_id, client_secret, url, scopes, session_seconds, .. } = settings;
    let old = before.and_then(|before| before.client.as_ref());
    let Some(id) = client_id.clone().or_else(|| Some(old?.id.clone())) else {
        let is_for_people =
            client_secret.is_some() || url.is_some() || !scopes.is_empty() || session_seconds.is_some();
        return if is_for_people {
            Err(Error::invalid("these settings are for people: also give --client-id"))
        } else {
            Ok(None)
        };
    };
    if !name.is_one_word() {
        return Err(Error::invalid("a provider for people needs a short name without / and :, such as corp"));
    }
    check_words("a client id", std::slice::from_ref(&id))?;
    check_words("a scope", scopes)?;
    let known =
        old.map(|old| old.url.clone()).or_else(|| control.node.public_url.as_ref().map(ToString::to_string));
    let url = url
        .clone()
        .or(known)
        .or_else(|| settings.default_url.clone())
        .and_then(|url| url.parse::<PublicUrl>().ok());
    let url = url
        .ok_or_else(|| {
            Error::invalid(
                "give --public-url https://HOST: the address at which browsers reach this registry",
            )
        })?
        .to_string();
    let session_seconds =
        session_seconds.or(old.map(|old| old.session_seconds)).unwrap_or(DEFAULT_SESSION_SECONDS);
    if !SESSION_SECONDS.contains(&session_seconds) {
        return Err(Error::invalid("a session lasts 15 minutes to 30 days"));
    }
    let is_new_issuer = issuer.as_ref().zip(before).is_some_and(|(issuer, before)| *issuer != before.issuer);
    let secret = match (client_secret, old.and_then(|old| old.secret.clone())) {
        (Some(secret), _) if !(1..=MAX_SECRET_SIZE).contains(&secret.len()) => {
            return Err(Error::invalid("a client secret has 1 to 4096 bytes"));
        }
        (Some(secret), _) => {
            let owner = SecretKind::ClientSecret.owner(registry, name);
            Some(control.store.outbound().secrets.seal(&owner, secret.as_bytes()).await?)
        }
        // Otherwise whoever may change a provider could have the secret sent to a server of their own.
        (None, Some(_)) if is_new_issuer => {
            return Err(Error::invalid("with another issuer, give --client-secret again"));
        }
        (None, stored) => stored,
    };
    let scopes = old.filter(|_| scopes.is_empty()).map_or(scopes, |old| &old.scopes).clone();
    Ok(Some(ProviderClient { id, secret, url, scopes, session_seconds }))
}
