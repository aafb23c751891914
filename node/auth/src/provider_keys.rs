//! Verifies the signatures of provider tokens, and keeps the keys of providers current.
//!
//! The keys are in the replicated state, so logins go on while a provider is down. A failed read changes nothing.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::documents::DocumentError;
use cluster::{Metadata, ReadError};
use futures::future::BoxFuture;
use jsonwebtoken::{Algorithm, DecodingKey};
use macros::boxed;
use outgoing::{Client, IssuerClient, IssuerError, ServerError as _};
use parking_lot::Mutex;
use proto::identity::{AccountId, NodeId};
use proto::oidc::ProviderName;
use proto::oidc::discovery::Endpoints;
use proto::oidc::keys::{KeyMaterial, PublicKey, SignatureAlgorithm};
use proto::oidc::token::{ProviderToken, quoted};
use runtime::telemetry::log::error_chain;
use runtime::telemetry::metrics::Results;
use tokio::time::Instant;

use crate::provider::{Provider, ProviderCache, StoredProvider};

/// Shortest time between two reads that tokens with unknown keys cause at one node (OpenID Connect Core §10.1.1).
const MIN_READ_INTERVAL: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait for the cluster while a client waits. A node that is cut off goes on without it.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait of an edge for the leader to read the keys.
const LEADER_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Path at which an edge asks the leader to read the keys. The account, a slash and the provider's name follow.
pub const READ_KEYS_PATH: &str = "/provider-keys/";

#[derive(Debug, thiserror::Error)]
pub enum SignatureError {
    #[error("the token's signature is wrong")]
    Wrong,
    #[error(
        "the provider has no key {0}; if its keys were given as a file, give the new one with `shoal provider update --keys`"
    )]
    UnknownKey(String),
    #[error("the token's key {0} is new, and the provider cannot be reached to get it: try again")]
    Unreachable(String),
    #[error("the token cannot be checked now")]
    Unavailable(#[from] ReadError),
}

#[derive(Debug, thiserror::Error)]
pub enum KeyReadError {
    #[error(transparent)]
    Issuer(#[from] IssuerError),
    #[error(
        "this node cannot contact a provider: it has no CA certificates, or HTTPS_PROXY is not the URL of a proxy"
    )]
    NoClient,
    #[error(transparent)]
    Store(#[from] DocumentError),
}

/// The last read that a token with an unknown key has caused.
struct LastRead {
    at: Instant,
    /// Version of the provider for which the keys were read.
    changed_index: u64,
    /// `None`: the read failed. Edges cannot store keys, and so use these.
    keys: Option<Vec<PublicKey>>,
}

/// Sends an empty `POST` with a path to a node, and returns whether it has succeeded.
pub type PostToNode = Box<dyn Fn(NodeId, String) -> BoxFuture<'static, bool> + Send + Sync>;

type ReadSlot = Arc<tokio::sync::Mutex<Option<LastRead>>>;

fn is_read_due(last: Option<&LastRead>) -> bool {
    last.is_none_or(|last| last.at.elapsed() >= MIN_READ_INTERVAL)
}

pub struct ProviderKeys {
    pub(super) metadata: Metadata,
    pub(super) providers: Arc<ProviderCache>,
    client: Option<Client>,
    /// Only edges have it, and ask the leader with it.
    post: Option<PostToNode>,
    /// Requests with the same new key wait for one read.
    reads: Mutex<HashMap<(AccountId, ProviderName), ReadSlot>>,
    metrics: Results,
}

impl ProviderKeys {
    pub fn new(
        metadata: Metadata,
        providers: Arc<ProviderCache>,
        client: Option<Client>,
        post: Option<PostToNode>,
        metrics: Results,
    ) -> Self {
        Self { metadata, providers, client, post, reads: Mutex::default(), metrics }
    }

    /// Returns a client for an issuer whose certificate a public authority or one of `ca_certificates` signed.
    pub fn client_trusting(
        &self,
        issuer: &str,
        ca_certificates: Option<&str>,
    ) -> Result<IssuerClient, KeyReadError> {
        let client = self.client.as_ref().ok_or(KeyReadError::NoClient)?;
        let Some(pem) = ca_certificates else { return Ok(IssuerClient::new(client, issuer)) };
        let client = tokio::task::block_in_place(|| client.also_trusting(pem));
        Ok(IssuerClient::new(&client.map_err(IssuerError::from)?, issuer))
    }

    pub fn client_of(&self, provider: &Provider) -> Result<IssuerClient, KeyReadError> {
        if let Some(client) = provider.client.get() {
            return Ok(client.clone());
        }
        let client =
            self.client_trusting(&provider.stored.issuer, provider.stored.ca_certificates.as_deref())?;
        Ok(provider.client.get_or_init(|| client).clone())
    }

    /// Fails with the reason if the issuer is down. Visitors can cause at most one request in [`CHECK_INTERVAL`].
    #[boxed]
    pub async fn check_reachable(&self, provider: &Provider) -> Result<(), String> {
        let mut last = provider.last_check.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(at, _)| at.elapsed() < CHECK_INTERVAL) {
            return result.clone();
        }
        let client = self.client_of(provider).map_err(|error| error.to_string())?;
        let result = match client.endpoints(&provider.stored.issuer).await {
            Err(error) if error.fault().is_passing() => Err(error.to_string()),
            _ => Ok(()),
        };
        last.insert((Instant::now(), result)).1.clone()
    }

    /// Verifies that `provider` signed `token`, which was parsed from `text`. Reads the keys again if the token names
    /// an unknown one.
    #[boxed]
    pub async fn verify(
        &self,
        provider: &Provider,
        text: &str,
        token: &ProviderToken,
    ) -> Result<(), SignatureError> {
        let result = verify_with(&provider.stored.keys, text, token);
        let Err(SignatureError::UnknownKey(id)) = &result else { return result };
        if provider.stored.endpoints.is_none() {
            return result;
        }
        let slot = self.read_slot(provider);
        let mut last = slot.lock().await;
        let is_due = is_read_due(last.as_ref());
        if is_due {
            // Another node may have stored the key a moment ago.
            let _ = tokio::time::timeout(CLUSTER_TIMEOUT, self.metadata.wait_until_current()).await;
        }
        let Some(provider) = self.current(provider)? else { return result };
        match verify_with(&provider.stored.keys, text, token) {
            Err(SignatureError::UnknownKey(_)) => {}
            result => return result,
        }
        if is_due {
            self.read_for_client(&provider, &mut last).await;
        }
        let Some(provider) = self.current(&provider)? else { return result };
        if verify_with(&provider.stored.keys, text, token).is_ok() {
            return Ok(());
        }
        match &*last {
            Some(LastRead { keys: None, .. }) => Err(SignatureError::Unreachable(id.clone())),
            Some(LastRead { keys: Some(keys), changed_index, .. })
                if *changed_index == provider.changed_index =>
            {
                verify_with(keys, text, token)
            }
            _ => result,
        }
    }

    /// Reads the keys because a token names an unknown one. An edge first asks the leader: its site may not reach the
    /// issuer, and only the leader can store the keys.
    async fn read_for_client(&self, provider: &Provider, last: &mut Option<LastRead>) {
        // Set first, so that a client that disconnects cannot cause further reads.
        let read =
            last.insert(LastRead { at: Instant::now(), changed_index: provider.changed_index, keys: None });
        if tokio::time::timeout(LEADER_READ_TIMEOUT, self.ask_leader(provider)).await == Ok(Some(())) {
            read.keys = Some(provider.stored.keys.clone());
        } else if let Ok((endpoints, keys)) = self.read(provider).await {
            read.keys = Some(keys.clone());
            // The next read stores what this one could not.
            let _ = tokio::time::timeout(CLUSTER_TIMEOUT, self.store(provider, &endpoints, &keys)).await;
        }
    }

    /// `None`: this node is no edge, or the leader has not read the keys.
    async fn ask_leader(&self, provider: &Provider) -> Option<()> {
        let path = format!("{READ_KEYS_PATH}{}/{}", provider.account, provider.name);
        self.post.as_ref()?(self.metadata.gateway()?, path).await.then_some(())?;
        self.metadata.wait_until_current().await.ok()
    }

    /// Reads the keys for an edge that has met an unknown one. Returns whether the state has keys that were read just
    /// now. Edges together cause no more reads than the clients of this node.
    #[boxed]
    pub async fn read_for_edge(&self, account: &AccountId, name: &ProviderName) -> Result<bool, ReadError> {
        let provider = self.providers.find(&self.metadata.read_local()?, account, name)?;
        let Some(provider) = provider.filter(|provider| provider.stored.endpoints.is_some()) else {
            return Ok(false);
        };
        let (asked, slot) = (Instant::now(), self.read_slot(&provider));
        let mut last = slot.lock().await;
        if is_read_due(last.as_ref()) {
            self.read_for_client(&provider, &mut last).await;
        }
        let read = last
            .as_ref()
            .filter(|read| read.at + CLUSTER_TIMEOUT >= asked)
            .and_then(|read| read.keys.as_ref());
        Ok(self.current(&provider)?.is_some_and(|current| Some(&current.stored.keys) == read))
    }

    fn read_slot(&self, provider: &Provider) -> ReadSlot {
        self.reads.lock().entry((provider.account.clone(), provider.name.clone())).or_default().clone()
    }

    /// Returns the newest version of a provider, unless it was deleted or has another issuer.
    fn current(&self, provider: &Provider) -> Result<Option<Arc<Provider>>, ReadError> {
        let found = self.providers.find(&self.metadata.read_local()?, &provider.account, &provider.name)?;
        Ok(found.filter(|found| {
            found.stored.issuer == provider.stored.issuer && found.stored.endpoints.is_some()
        }))
    }

    /// Reads the endpoints and keys of a provider, and stores them if they have changed.
    #[boxed]
    pub async fn refresh(&self, provider: &Provider) -> Result<(), KeyReadError> {
        let (endpoints, keys) = self.read(provider).await?;
        self.store(provider, &endpoints, &keys).await
    }

    async fn read(&self, provider: &Provider) -> Result<(Endpoints, Vec<PublicKey>), KeyReadError> {
        let read = async { Ok(self.client_of(provider)?.discover(&provider.stored.issuer).await?) }.await;
        self.metrics.count(if read.is_ok() { "read" } else { "failed" });
        read.inspect_err(|error: &KeyReadError| {
            tracing::warn!(provider = %provider.name, reason = %error_chain(error), "cannot read the keys of a provider; the stored ones stay");
        })
    }

    async fn store(
        &self,
        provider: &Provider,
        endpoints: &Endpoints,
        keys: &[PublicKey],
    ) -> Result<(), KeyReadError> {
        let (Provider { account, name, stored, .. }, endpoints) = (provider, Some(endpoints.clone()));
        let Some(id) = name.as_str().parse().ok().filter(|_| self.post.is_none()) else { return Ok(()) };
        let change = |current: Option<StoredProvider>| {
            // An operator may have named another issuer meanwhile, or given the keys.
            let current =
                current.filter(|current| current.issuer == stored.issuer && current.endpoints.is_some())?;
            let is_new = current.keys != keys || current.endpoints != endpoints;
            is_new.then(|| StoredProvider { keys: keys.to_vec(), endpoints: endpoints.clone(), ..current })
        };
        if self.metadata.documents(&self.providers.registry(account)).update(&id, change).await?.is_some() {
            tracing::info!(provider = %name, keys = keys.len(), "stored the changed keys of a provider");
        }
        Ok(())
    }
}

/// Verifies the signature of `token`, which was parsed from `text`.
pub(super) fn verify_with(
    keys: &[PublicKey],
    text: &str,
    token: &ProviderToken,
) -> Result<(), SignatureError> {
    let (message, signature) = text.rsplit_once('.').ok_or(SignatureError::Wrong)?;
    let mut named = keys.iter().filter(|key| token.names_key(key)).peekable();
    // Without an id, a signature that no key verifies may be that of a new key.
    let is_known = named.peek().is_some() && token.key_id.is_some();
    let verifies = |key: &PublicKey| {
        let key = match &key.material {
            KeyMaterial::Rsa { n, e } => DecodingKey::from_rsa_components(n, e),
            KeyMaterial::EllipticCurve { x, y, .. } => DecodingKey::from_ec_components(x, y),
            KeyMaterial::Edwards { x, .. } => DecodingKey::from_ed_components(x),
        };
        key.and_then(|key| {
            jsonwebtoken::crypto::verify(signature, message.as_bytes(), &key, algorithm(token.algorithm))
        })
    };
    if named.any(|key| key.supports(token.algorithm) && verifies(key).unwrap_or(false)) {
        return Ok(());
    }
    let id = quoted(token.key_id.as_deref().unwrap_or("for this token"));
    Err(if is_known { SignatureError::Wrong } else { SignatureError::UnknownKey(id) })
}

fn algorithm(algorithm: SignatureAlgorithm) -> Algorithm {
    match algorithm {
        SignatureAlgorithm::Rs256 => Algorithm::RS256,
        SignatureAlgorithm::Rs384 => Algorithm::RS384,
        SignatureAlgorithm::Rs512 => Algorithm::RS512,
        SignatureAlgorithm::Ps256 => Algorithm::PS256,
        SignatureAlgorithm::Ps384 => Algorithm::PS384,
        SignatureAlgorithm::Ps512 => Algorithm::PS512,
        SignatureAlgorithm::Es256 => Algorithm::ES256,
        SignatureAlgorithm::Es384 => Algorithm::ES384,
        SignatureAlgorithm::EdDsa => Algorithm::EdDSA,
    }
}
