//! Finds out who signed a request with an access key.
//!
//! Only the node that receives the request checks its signature. The access key's record is in this node's state. The
//! secret is decrypted once for each day, region and service. After that, the derived signing key is cached.

use crate::Control;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cluster::{Metadata, ReadError};
use cluster_core::access::Caller;
use cluster_core::record::{AccessKeyRecord, KeyState};
use cluster_core::state;
use lru::LruCache;
use macros::boxed;
use parking_lot::Mutex;
use proto::credential::AccessKeyId;
use proto::digest::Digest;
use proto::sigv4::{self, Scope, SecretKey, SigV4Error, SignedRequest, SigningKey};

use super::temporary_credentials::{self, Session};
use node_core::adapters::secrets::{SecretStore, SecretsError};
use node_core::auth::provider::{ProviderCache, ProviderSession};
use node_core::auth::{AuthMethod, Identity};
use node_core::telemetry::log::now_ms;

/// Maximum difference between a client's clock and this node's.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(15 * 60);
const SIGNING_KEY_CAPACITY: NonZeroUsize = NonZeroUsize::new(4096).unwrap();

/// Reason why the signer of a request is unknown.
#[derive(Debug, thiserror::Error)]
pub enum SignatureError {
    #[error(transparent)]
    Refused(#[from] SigV4Error),
    #[error("The security token included in the request is expired")]
    Expired,
    #[error("signatures cannot be checked now")]
    Unavailable(#[from] ReadError),
    #[error("signatures cannot be checked now")]
    NoSecret(#[from] SecretsError),
}

#[derive(Clone, Debug)]
pub struct Signer {
    pub caller: Caller,
    /// Long-term access key of the signature, or the one that created the session.
    pub key: Option<AccessKeyId>,
    /// Expiry of the session. `None`: a long-term key signed the request.
    pub ends_ms: Option<u64>,
    /// The provider through which the session began.
    pub provider: Option<ProviderSession>,
    /// Applied log index, read before the signer was identified. Credentials that are issued to the signer get this
    /// index, so a later revocation makes them invalid.
    pub index: u64,
    /// Day, region and service of the signature.
    pub scope: Scope,
}

impl Signer {
    pub fn identity(&self) -> Identity {
        Identity {
            provider: self.provider.clone(),
            ..Identity::of(self.caller.clone(), AuthMethod::Signature)
        }
    }
}

pub struct SignatureVerifier {
    providers: Arc<ProviderCache>,
    metadata: Metadata,
    secrets: SecretStore,
    signing_keys: Mutex<LruCache<(sigv4::AccessKeyId, Scope), SigningKey>>,
    /// Replaces the secret of an unknown access key, so that the check takes the same time.
    dummy_secret: SecretKey,
}

impl SignatureVerifier {
    pub fn new(control: &Control) -> Result<Self, SigV4Error> {
        let (metadata, secrets) = (control.metadata.clone(), control.registry.outbound.secrets.clone());
        let signing_keys = Mutex::new(LruCache::sparse(SIGNING_KEY_CAPACITY));
        let providers = control.node.authenticator.tokens.providers.clone();
        Ok(Self { providers, metadata, secrets, signing_keys, dummy_secret: "nobody".parse()? })
    }

    /// Refuses a request with an unknown access key or session, before its body is read.
    #[boxed]
    pub async fn check_key_exists(&self, signed: &SignedRequest) -> Result<(), SignatureError> {
        self.find_key(signed).await?.map(drop).ok_or(SignatureError::Refused(SigV4Error::Unrecognized))
    }

    /// Returns the owner of the access key or session in a request, if it exists and is valid.
    async fn find_key(&self, signed: &SignedRequest) -> Result<Option<(Signer, SigningKey)>, SignatureError> {
        match signed.token() {
            None => self.long_term_key(signed).await,
            Some(token) => self.session_key(signed, token).await,
        }
    }

    /// Returns the signer of a request whose body has the SHA-256 `body`. Credentials that were disabled, deleted or
    /// revoked are refused as soon as this node's state shows it. Cancel-safe.
    #[boxed]
    pub async fn verify(&self, signed: &SignedRequest, body: &Digest) -> Result<Signer, SignatureError> {
        let now = SystemTime::now();
        let (signer, signing_key) = match self.find_key(signed).await? {
            Some((signer, signing_key)) => (Some(signer), signing_key),
            None => (None, SigningKey::derive(&self.dummy_secret, signed.scope())),
        };
        let verified = signed.verify(&signing_key, body, now.into(), MAX_CLOCK_SKEW);
        let signer = signer.ok_or(SigV4Error::Unrecognized)?;
        verified?;
        if signer.ends_ms.is_some_and(|ends_ms| now_ms() >= ends_ms) {
            return Err(SignatureError::Expired);
        }
        // Caches the key only after a successful check. Otherwise a client without the secret could fill the cache with
        // other scopes.
        self.signing_keys.lock().put((signed.key_id().clone(), signed.scope().clone()), signing_key);
        Ok(signer)
    }

    /// Like [`Self::find_key`], for long-term access keys.
    async fn long_term_key(
        &self,
        signed: &SignedRequest,
    ) -> Result<Option<(Signer, SigningKey)>, SignatureError> {
        let Ok(id) = signed.key_id().as_str().parse::<AccessKeyId>() else { return Ok(None) };
        let index = self.metadata.applied_index();
        let Some(record) = self.active_key(&id)? else { return Ok(None) };
        let signing_key = match self.cached_key(signed) {
            Some(cached) => cached,
            None => {
                let secret = self.secrets.unseal(id.as_str(), &record.secret).await?;
                let secret: SecretKey = std::str::from_utf8(&secret).unwrap_or_default().parse()?;
                SigningKey::derive(&secret, signed.scope())
            }
        };
        let (caller, scope) = (record.owner.into(), signed.scope().clone());
        Ok(Some((Signer { caller, key: Some(id), ends_ms: None, provider: None, index, scope }, signing_key)))
    }

    /// Returns an access key, unless it or its user is disabled, or the user has not signed in for too long.
    fn active_key(&self, id: &AccessKeyId) -> Result<Option<AccessKeyRecord>, ReadError> {
        let reader = self.metadata.read_local()?;
        let record = state::principal::access_key::access_key(&reader, id)?;
        let Some(record) = record.filter(|record| record.state == KeyState::Active) else { return Ok(None) };
        match state::principal::user::credentials_end_ms(&reader, &record.owner)? {
            Some(end_ms) if end_ms < state::log_time(&reader)? => Ok(None),
            _ => Ok(Some(record)),
        }
    }

    /// Like [`Self::find_key`], for sessions, even if they have expired.
    async fn session_key(
        &self,
        signed: &SignedRequest,
        token: &str,
    ) -> Result<Option<(Signer, SigningKey)>, SignatureError> {
        let session = temporary_credentials::decrypt(&self.secrets, signed.key_id().as_str(), token).await;
        let Some(session) = session else { return Ok(None) };
        let index = self.metadata.applied_index();
        if !session.is_valid(&self.metadata.read_local()?, &self.providers).map_err(ReadError::from)? {
            return Ok(None);
        }
        let signing_key =
            self.cached_key(signed).unwrap_or_else(|| SigningKey::derive(&session.secret, signed.scope()));
        let Session { caller, key, ends_ms, provider, .. } = session;
        let scope = signed.scope().clone();
        Ok(Some((Signer { caller, key, ends_ms: Some(ends_ms), provider, index, scope }, signing_key)))
    }

    fn cached_key(&self, signed: &SignedRequest) -> Option<SigningKey> {
        self.signing_keys.lock().get(&(signed.key_id().clone(), signed.scope().clone())).cloned()
    }
}
