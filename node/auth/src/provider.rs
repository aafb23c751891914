//! Providers as they are stored: one document for each, in the account's registry of the default region.

use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};

use cluster::StateReader;
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state::{self, StateResult};
use lru::LruCache;
use outgoing::IssuerClient;
use parking_lot::Mutex;
use proto::identity::{AccountId, Region, RegistryId};
use proto::oidc::discovery::Endpoints;
use proto::oidc::keys::PublicKey;
use proto::oidc::{GroupLink, ProviderName};
use proto::secret::EncryptedSecret;
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// Number of parsed providers that are kept.
const CAPACITY: NonZeroUsize = NonZeroUsize::new(1024).expect("not zero");

/// The document of a provider. Edges have it too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredProvider {
    pub issuer: String,
    /// Values of `aud` that tokens of machines may have.
    pub audiences: Vec<String>,
    pub keys: Vec<PublicKey>,
    /// `None`: the operator gave the keys, and no node contacts the issuer.
    pub endpoints: Option<Endpoints>,
    pub ca_certificates: Option<String>,
    /// `None`: only machines log in.
    pub client: Option<ProviderClient>,
    pub links: Vec<GroupLink>,
    /// Random text that each token of a session with this provider carries. A new one ends all of them.
    pub generation: String,
    /// Time of the last logout in seconds since 1970. The provider's own tokens from until then are refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logout_s: Option<u64>,
}

cluster_core::json_document!(StoredProvider, Provider);

/// This registry as a client of the provider.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProviderClient {
    pub id: String,
    /// Encrypted with a key that only full nodes have.
    #[serde(default, with = "proto::secret::as_optional_text")]
    pub secret: Option<EncryptedSecret>,
    /// Address at which browsers reach this registry, without a final slash.
    pub url: String,
    pub scopes: Vec<String>,
    pub session_seconds: u64,
}

/// One version of a provider.
#[derive(Debug)]
pub struct Provider {
    pub account: AccountId,
    pub name: ProviderName,
    pub stored: StoredProvider,
    pub(super) changed_index: u64,
    /// Client that trusts the provider's authority.
    pub(super) client: OnceLock<IssuerClient>,
    /// Time and result of the last check whether the issuer answers.
    pub(super) last_check: tokio::sync::Mutex<Option<(Instant, Result<(), String>)>>,
}

/// The provider through which a session began. The session ends with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderSession {
    pub account: AccountId,
    pub name: ProviderName,
    pub generation: String,
}

impl Provider {
    pub fn new_session(&self) -> ProviderSession {
        let generation = self.stored.generation.clone();
        ProviderSession { account: self.account.clone(), name: self.name.clone(), generation }
    }
}

/// Reads providers from the state. A document is parsed again only after it has changed.
pub struct ProviderCache {
    region: Region,
    parsed: Mutex<LruCache<(AccountId, ProviderName), Arc<Provider>>>,
}

impl ProviderCache {
    pub(super) fn new(default_region: Region) -> Self {
        Self { region: default_region, parsed: Mutex::new(LruCache::sparse(CAPACITY)) }
    }

    /// Returns the registry that has the providers of an account.
    pub fn registry(&self, account: &AccountId) -> RegistryId {
        RegistryId { account: account.clone(), region: self.region.clone() }
    }

    /// A provider that only a newer release can read counts as missing, so that it lets nobody in.
    pub fn find(
        &self,
        reader: &StateReader,
        account: &AccountId,
        name: &ProviderName,
    ) -> StateResult<Option<Arc<Provider>>, StateReader> {
        let Ok(id) = name.as_str().parse() else { return Ok(None) };
        let record =
            state::document::document(reader, &self.registry(account), RegistryDocument::Provider, &id)?;
        Ok(record.and_then(|record| self.parse(account, name.clone(), &record)))
    }

    pub fn all(
        &self,
        reader: &StateReader,
        account: &AccountId,
    ) -> StateResult<Vec<Arc<Provider>>, StateReader> {
        let registry = self.registry(account);
        let documents =
            state::document::documents(reader, &registry, RegistryDocument::Provider, None, usize::MAX)?;
        let parse = |(id, record): (DocumentId, _)| self.parse(account, id.as_str().parse().ok()?, &record);
        Ok(documents.items.into_iter().filter_map(parse).collect())
    }

    /// Returns the providers that have lately refused this node their present client secret, with the reasons.
    pub fn refusing_secret(&self, reader: &StateReader) -> Vec<(Arc<Provider>, Arc<str>)> {
        let refusal =
            |provider: &Arc<Provider>| Some((provider.clone(), provider.client.get()?.refused_secret()?));
        let mut refusing: Vec<_> =
            self.parsed.lock().iter().filter_map(|(_, provider)| refusal(provider)).collect();
        refusing.retain(|(provider, _)| {
            let current = self.find(reader, &provider.account, &provider.name).ok().flatten();
            current.is_some_and(|current| current.changed_index == provider.changed_index)
        });
        refusing
    }

    /// Whether the provider still exists, and has not ended its sessions since this one began.
    pub fn is_current(
        &self,
        reader: &StateReader,
        session: &ProviderSession,
    ) -> StateResult<bool, StateReader> {
        let provider = self.find(reader, &session.account, &session.name)?;
        Ok(provider.is_some_and(|provider| provider.stored.generation == session.generation))
    }

    fn parse(
        &self,
        account: &AccountId,
        name: ProviderName,
        record: &DocumentRecord,
    ) -> Option<Arc<Provider>> {
        let (key, changed_index) = ((account.clone(), name), record.changed_index);
        if let Some(known) = self.parsed.lock().get(&key).filter(|known| known.changed_index == changed_index)
        {
            return Some(known.clone());
        }
        let (stored, (account, name)) = (serde_json::from_str(&record.text).ok()?, key.clone());
        let (client, last_check) = Default::default();
        let provider = Arc::new(Provider { account, name, stored, changed_index, client, last_check });
        self.parsed.lock().put(key, provider.clone());
        Some(provider)
    }
}
