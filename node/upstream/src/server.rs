//! Sends requests to an upstream registry through its pacer, for one registry of this cluster.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_core::record::RegistryDocument;
use macros::boxed;
use outgoing::{Login, RegistryClient, RemoteError, Url};
use parking_lot::Mutex;
use proto::identity::RegistryId;
use proto::import::Import;
use proto::name::RepositoryName;
use proto::settings::DocumentId;
use proto::upstream::Upstream;
use store::outbound::OutboundError;
use store::{RegistryError, Store, credential};

use crate::{UpstreamError, Upstreams, import_mark};

/// Time by which limited downloads may be ahead of their rate. Shorter sleeps would be rounded up.
const MAX_BURST: Duration = Duration::from_millis(50);

/// Upstream registry. Clones share the tokens and the pauses.
#[derive(Clone)]
pub struct Server {
    /// Client that also keeps the registry's access tokens.
    pub remote: RegistryClient,
    /// Time at which the limited downloads so far would have ended at their rate.
    paced_until: Arc<Mutex<Instant>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct ServerKey {
    registry: RegistryId,
    url: String,
    /// Id of the credential, and the log index of its last change.
    credential: Option<(DocumentId, u64)>,
    /// Pinned address, ECR's region and [`Import::is_no_use`], if the server is the source of an import.
    import: Option<(Option<IpAddr>, Option<String>, bool)>,
}

pub(super) async fn server(
    upstreams: &Upstreams,
    registry_id: &RegistryId,
    upstream: &Upstream,
) -> Result<Server, UpstreamError> {
    let import = upstream.import.as_ref().map(|import| &*import.settings);
    connect(upstreams, registry_id, &upstream.url, upstream.credential.as_deref(), import).await
}

/// Returns the source of an import. Its passes and the pulls of clients share it.
#[boxed]
pub async fn source(
    upstreams: &Upstreams,
    registry_id: &RegistryId,
    import: &Import,
) -> Result<Server, UpstreamError> {
    let id = import.credential.as_deref().map(str::parse).transpose().map_err(|_| OutboundError::Settings)?;
    let arn = id.map(|id| credential::arn(registry_id, &id));
    connect(upstreams, registry_id, &import.url, arn.as_deref(), Some(import)).await
}

/// Returns the registry at `url`, logged in with the credential that this ARN names.
pub(super) async fn connect(
    upstreams: &Upstreams,
    registry_id: &RegistryId,
    url: &str,
    credential: Option<&str>,
    import: Option<&Import>,
) -> Result<Server, UpstreamError> {
    let base: Url = url.parse().map_err(|_| OutboundError::Settings)?;
    let (login, credential) = match credential {
        Some(arn) => {
            let id = credential::id_from_arn(arn).ok_or(OutboundError::Settings)?;
            let (login, version) =
                upstreams.store().outbound().login(upstreams.store(), registry_id, &base, &id).await?;
            (Some(login), Some((id, version)))
        }
        None => (None, None),
    };
    let key = ServerKey {
        registry: registry_id.clone(),
        url: url.to_owned(),
        credential,
        import: import.map(|import| (import.address, import.ecr_region.clone(), import.is_no_use)),
    };
    if let Some(known) = upstreams.0.servers.lock().get(&key) {
        return Ok(known.clone());
    }
    let server = match import {
        Some(import) => Server::of_import(upstreams.store(), import, login).await?,
        None => Server::new(RegistryClient::new(upstreams.store().outbound().client()?.clone(), base, login)),
    };
    Ok(upstreams.0.servers.lock().get_or_insert(key, || server).clone())
}

impl Server {
    fn new(remote: RegistryClient) -> Self {
        // The settings or the credential are new, so earlier failures may be over.
        remote.pacer().resume();
        Self { remote, paced_until: Arc::new(Mutex::new(Instant::now())) }
    }

    /// Creates a client of its own for the source of an import, which need not be stored yet.
    #[boxed]
    pub async fn of_import(
        store: &Store,
        import: &Import,
        login: Option<Login>,
    ) -> Result<Self, UpstreamError> {
        let base: Url = import.url.parse().map_err(|_| OutboundError::Settings)?;
        let mut client = store.outbound().client()?.clone();
        if let Some(address) = import.address {
            let (url, host) = (base.clone(), base.authority().to_owned());
            let pinned = tokio::task::spawn_blocking(move || client.pinning(&url, address)).await;
            let pinned = pinned.map_err(|_| UpstreamError::Stopping)?;
            client = pinned.map_err(|error| UpstreamError::Remote { host, source: error.into() })?;
        }
        let reader = store.metadata().read_local().map_err(RegistryError::from)?;
        let client = client.with_import_mark(&import_mark(&reader)?).with_export_agent(import.is_no_use);
        let region = import.ecr_region.as_deref().and_then(|region| region.parse().ok());
        Ok(Self::new(RegistryClient::new(client, base, login).with_ecr_region(region)))
    }

    /// Waits until `bytes` more fit into `rate`, in bytes per second. 0: unlimited.
    pub(super) async fn pace(&self, bytes: u64, rate: u64) {
        let Some(microseconds) = bytes.saturating_mul(1_000_000).checked_div(rate) else { return };
        let wait = {
            let (mut until, now) = (self.paced_until.lock(), Instant::now());
            *until = now.max(*until) + Duration::from_micros(microseconds);
            until.duration_since(now)
        };
        if wait > MAX_BURST {
            tokio::time::sleep(wait - MAX_BURST / 2).await;
        }
    }

    /// Sends a request about a repository, unless requests are paused.
    pub async fn request<T>(
        &self,
        repository: &RepositoryName,
        request: impl Future<Output = Result<T, RemoteError>>,
    ) -> Result<T, UpstreamError> {
        self.remote.ask(Some(repository), request).await.map_err(|source| self.error(source))
    }

    pub fn error(&self, source: RemoteError) -> UpstreamError {
        UpstreamError::Remote { host: self.remote.host(), source }
    }
}

/// Returns the reason if upstream has lately refused this node the present login of a cache.
pub fn refused_login(
    upstreams: &Upstreams,
    registry: &RegistryId,
    url: &str,
    credential: &str,
) -> Option<Arc<str>> {
    let id = credential::id_from_arn(credential)?;
    let stored = upstreams.store().document(registry, RegistryDocument::Credential, &id).ok()??;
    let (registry, credential) = (registry.clone(), Some((id, stored.changed_index)));
    let key = ServerKey { registry, url: url.to_owned(), credential, import: None };
    upstreams.0.servers.lock().peek(&key)?.remote.pacer().refused_login()
}

/// Returns the registries for which [`refused_login`] may have a result.
pub fn registries_with_refusals(upstreams: &Upstreams) -> BTreeSet<RegistryId> {
    let servers = upstreams.0.servers.lock();
    let refused = servers.iter().filter(|(_, server)| server.remote.pacer().refused_login().is_some());
    refused.map(|(key, _)| key.registry.clone()).collect()
}
