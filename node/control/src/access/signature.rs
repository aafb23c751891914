//! Finds out who signed a request with an access key.
//!
//! Only the node that receives the request checks its signature. The access key's record is in this node's state. The
//! secret is decrypted once for each day, region and service. After that, the derived signing key is cached.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use auth::{AuthError, AuthMethod, Authenticator, Basis, Identity};
use cluster::{Metadata, ReadError};
use cluster_core::state;
use lru::LruCache;
use macros::boxed;
use member::authority::NoAuthority;
use member::secrets::{SecretStore, SecretsError};
use parking_lot::Mutex;
use proto::credential::AccessKeyId;
use proto::digest::Digest;
use proto::secret::SecretOwner;
use proto::sigv4::{self, Scope, SecretKey, SigV4Error, SignedRequest, SigningKey};

use super::temporary_credentials;
use crate::Control;

/// Maximum difference between the clocks of an AWS client and a node.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(15 * 60);
const SIGNING_KEY_CAPACITY: NonZeroUsize = NonZeroUsize::new(4096).unwrap();

/// Reason why the signer of a request is unknown.
#[derive(Debug, thiserror::Error)]
pub enum SignatureError {
    #[error(transparent)]
    Refused(#[from] SigV4Error),
    #[error("The security token included in the request is expired")]
    Expired,
    #[error(transparent)]
    NoAuthority(#[from] NoAuthority),
    #[error("signatures cannot be checked now")]
    Unavailable(#[from] ReadError),
    #[error("signatures cannot be checked now")]
    NoSecret(#[from] SecretsError),
}

#[derive(Clone, Debug)]
pub struct Signer {
    /// Its log index was read before the signer was identified. Credentials that are issued to the signer get this index,
    /// so a later revocation makes them invalid. It expires only if it is a session.
    pub identity: Identity,
    /// Day, region and service of the signature.
    pub scope: Scope,
}

pub struct SignatureVerifier {
    authenticator: Arc<Authenticator>,
    metadata: Metadata,
    secrets: SecretStore,
    signing_keys: Mutex<LruCache<(sigv4::AccessKeyId, Scope), SigningKey>>,
    /// Replaces the secret of an unknown access key, so that the check takes the same time.
    dummy_secret: SecretKey,
}

impl SignatureVerifier {
    pub fn new(control: &Control) -> Result<Self, SigV4Error> {
        let (metadata, secrets) = (control.metadata.clone(), control.store.outbound().secrets.clone());
        let signing_keys = Mutex::new(LruCache::sparse(SIGNING_KEY_CAPACITY));
        let authenticator = control.node.authenticator.clone();
        Ok(Self { authenticator, metadata, secrets, signing_keys, dummy_secret: "nobody".parse()? })
    }

    /// Refuses a request with an unknown access key or session, before its body is read.
    #[boxed]
    pub async fn check_key_exists(&self, signed: &SignedRequest) -> Result<(), SignatureError> {
        self.find_key(signed).await?.map(drop).ok_or(SignatureError::Refused(SigV4Error::Unrecognized))
    }

    /// Returns the owner of the access key or session in a request, if it exists and is valid.
    async fn find_key(&self, signed: &SignedRequest) -> Result<Option<(Signer, SigningKey)>, SignatureError> {
        self.authenticator.authority.check_member()?;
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
        let now_s = self.authenticator.tokens.now_s();
        if signer.identity.expires_s.is_some_and(|end_s| temporary_credentials::has_expired(end_s, now_s)) {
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
        let record = state::principal::access_key::access_key(&self.metadata.read_local()?, &id)
            .map_err(ReadError::from)?;
        let Some(record) = record else { return Ok(None) };
        let basis = Basis { key: Some(id.clone()), ..Basis::NONE };
        let mut identity = Identity { basis, ..Identity::of(record.owner.into(), AuthMethod::Signature) };
        if !self.is_valid(&identity)? {
            return Ok(None);
        }
        identity.basis.index = Some(index);
        let signing_key = match self.cached_key(signed) {
            Some(cached) => cached,
            None => {
                let secret =
                    self.secrets.unseal(&SecretOwner::access_key(id.as_str()), &record.secret).await?;
                let secret: SecretKey = std::str::from_utf8(&secret).unwrap_or_default().parse()?;
                SigningKey::derive(&secret, signed.scope())
            }
        };
        Ok(Some((Signer { identity, scope: signed.scope().clone() }, signing_key)))
    }

    fn is_valid(&self, identity: &Identity) -> Result<bool, ReadError> {
        match self.authenticator.tokens.check_login(&self.metadata.read_local()?, identity) {
            Err(AuthError::Unavailable(error)) => Err(error),
            result => Ok(result.is_ok()),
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
        // Clients get another error for an expired session.
        if !self.is_valid(&Identity { expires_s: None, ..session.identity.clone() })? {
            return Ok(None);
        }
        let signing_key =
            self.cached_key(signed).unwrap_or_else(|| SigningKey::derive(&session.secret, signed.scope()));
        Ok(Some((Signer { identity: session.identity, scope: signed.scope().clone() }, signing_key)))
    }

    fn cached_key(&self, signed: &SignedRequest) -> Option<SigningKey> {
        self.signing_keys.lock().get(&(signed.key_id().clone(), signed.scope().clone())).cloned()
    }
}
