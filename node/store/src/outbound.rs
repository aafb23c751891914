//! HTTP client for servers outside the cluster, with the credentials for them.

use std::sync::Arc;
use std::time::Duration;

use blobs::Reader;
use bytes::Bytes;
use cluster::Metadata;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use copies::bucket::{HomeBucket, ObjectError};
use futures::FutureExt as _;
use macros::boxed;
use member::secrets::SecretStore;
use outgoing::{
    Bucket, BucketAddress, BucketError, BucketLogin, Client, LayerSource, Login, RegistryClient, RemoteError,
    Url,
};
use proto::admin::bucket::BucketLocation;
use proto::identity::RegistryId;
use proto::secret::SecretKind;
use proto::settings::DocumentId;

use crate::Store;
use crate::credential::{self, CredentialError, StoredCredential};
use crate::error::RegistryError;

/// Bytes that are read from a layer at a time.
const LAYER_CHUNK_SIZE: usize = 1 << 20;

/// Client and keys for all outgoing requests. Clones share connections.
#[derive(Clone)]
pub struct OutboundClient {
    /// `None`: the operating system trusts no certificate authority, or the environment names no valid proxy.
    pub client: Option<Client>,
    /// Decrypts the credentials.
    pub secrets: SecretStore,
}

#[derive(Debug, thiserror::Error)]
pub enum OutboundError {
    #[error(
        "this node sends no requests to other servers: it has no CA certificates, or HTTPS_PROXY is not the URL of a proxy"
    )]
    NoClient,
    /// The credential does not exist or cannot be decrypted.
    #[error("the credential for the server cannot be used")]
    Credential(#[from] CredentialError),
    /// The stored settings are invalid for this release, although an older release accepted them.
    #[error("the stored settings cannot be used: set them again")]
    Settings,
    #[error(transparent)]
    Bucket(#[from] BucketError),
}

impl From<RegistryError> for OutboundError {
    fn from(error: RegistryError) -> Self {
        Self::Credential(error.into())
    }
}

impl OutboundClient {
    pub fn client(&self) -> Result<&Client, OutboundError> {
        self.client.as_ref().ok_or(OutboundError::NoClient)
    }

    /// Returns the registry at `url` for a job that pushes, logged in with a credential of the registry `registry_id`.
    #[boxed]
    pub async fn remote(
        &self,
        store: &Store,
        registry_id: &RegistryId,
        url: &str,
        credential: Option<&DocumentId>,
    ) -> Result<RegistryClient, OutboundError> {
        let client = self.client()?.clone();
        let base: Url = url.parse().map_err(|_| OutboundError::Settings)?;
        let login = match credential {
            Some(id) => Some(self.login(store, registry_id, &base, id).await?.0),
            None => None,
        };
        Ok(RegistryClient::new(client, base, login).for_pushes())
    }

    /// Returns the client of a bucket. Its credential belongs to the cluster's default registry.
    #[boxed]
    pub async fn bucket(
        &self,
        metadata: &Metadata,
        location: &BucketLocation,
    ) -> Result<Bucket, OutboundError> {
        let address = BucketAddress::of(location)?;
        let login = match (&location.credential, location.machine_role) {
            (Some(name), false) => {
                let id = name.parse().map_err(|_| OutboundError::Settings)?;
                let read = || {
                    let reader = metadata.read_local()?;
                    let registry =
                        state::cluster::cluster(&reader)?.ok_or(RegistryError::Unexpected)?.registry;
                    Ok::<_, RegistryError>((credential::find(&reader, &registry, &id)?, registry))
                };
                let (stored, registry) = read()?;
                let stored = stored.ok_or(CredentialError::Missing)?;
                stored.check(address.server())?;
                let login =
                    credential::login(&self.secrets, &SecretKind::Credential.owner(&registry, id), stored)
                        .await?;
                BucketLogin::Key { id: login.user, secret: login.password, session_token: None }
            }
            (None, true) => BucketLogin::MachineRole,
            _ => return Err(OutboundError::Settings),
        };
        Ok(Bucket::new(self.client()?, &address, login)?)
    }

    /// Returns this node's access to the bucket that is the home of blobs.
    pub fn home_bucket(&self, metadata: Metadata) -> Arc<HomeBucket> {
        /// The disks fill while an upload hangs.
        const PUT_TIMEOUT: Duration = Duration::from_secs(10);
        let client = self.client.clone().map(|client| client.with_put_timeout(PUT_TIMEOUT));
        let shared = (Self { client, ..self.clone() }, metadata.clone());
        let log_in = move |location| {
            let (outbound, metadata) = shared.clone();
            async move { outbound.bucket(&metadata, &location).await.map_err(ObjectError::unavailable) }
                .boxed()
        };
        HomeBucket::new(metadata, Box::new(log_in))
    }

    /// Decrypts a credential of the registry `registry_id` for `server`. Also returns the log index of its last change.
    #[boxed]
    pub async fn login(
        &self,
        store: &Store,
        registry_id: &RegistryId,
        server: &Url,
        id: &DocumentId,
    ) -> Result<(Login, u64), OutboundError> {
        let found = store.document(registry_id, RegistryDocument::Credential, id)?;
        let found = found.ok_or(CredentialError::Missing)?;
        let stored = StoredCredential::read(&found.text)?;
        stored.check(server)?;
        let owner = SecretKind::Credential.owner(registry_id, id);
        Ok((credential::login(&self.secrets, &owner, stored).await?, found.changed_index))
    }
}

/// Layer on this node's disk, for sending it to another registry.
pub struct LocalLayer(pub Reader);

impl LayerSource for LocalLayer {
    async fn read(&self, offset: u64) -> Result<Bytes, RemoteError> {
        self.0
            .read(offset, LAYER_CHUNK_SIZE)
            .await
            .map_err(|_| RemoteError::LocalLayer("its copy is damaged"))
    }
}
