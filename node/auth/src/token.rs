//! Bearer tokens: JWTs signed with a node's ed25519 key.
//!
//! They are verified with the public keys in the replicated state. The header's `kid` chooses one of these keys and has
//! no other effect (CVE-2025-24976).

use std::num::NonZeroUsize;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster::StateReader;
use cluster_core::access::Caller;
use cluster_core::record::{NodeKeyRecord, NodeKind};
use cluster_core::state;
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use lru::LruCache;
use member::node_key::NodeKey;
use parking_lot::Mutex;
use proto::digest::{self, Digest};
use proto::identity::{NodeId, Region, RegistryId};
use runtime::cluster_clock::ClusterClock;

use crate::claims::Claims;
use crate::error::AuthError;
use crate::identity::{AuthMethod, Basis, Identity};
use crate::provider::ProviderCache;
use crate::scope::Grant;
use crate::validity::{LEEWAY_SECONDS, Validity, validity};
use crate::{login, robot};

/// Service name in challenges, and audience of access tokens.
pub const SERVICE: &str = "shoal";
/// Audience of refresh tokens. Such a token replaces a password, except for the admin API.
const REFRESH_AUDIENCE: &str = "shoal-refresh";
/// Audience of authorization tokens, which GetAuthorizationToken returns as docker's password.
const AUTHORIZATION_AUDIENCE: &str = "shoal-password";
/// Lifetime of an authorization token, in seconds. `aws ecr get-login-password` prints such a token.
const AUTHORIZATION_SECONDS: u64 = 12 * 3600;
/// Lifetime of an access token, in seconds. docker gets this bearer token from `/token`, and renews it by itself.
pub const ACCESS_SECONDS: u64 = 300;
/// Lifetime of a refresh token, in seconds.
const REFRESH_SECONDS: u64 = 90 * 24 * 3600;
/// Longest token that is read, in bytes.
const MAX_TOKEN_SIZE: usize = 12 << 10;
/// Number of verified tokens that are remembered.
const VERIFIED_CAPACITY: NonZeroUsize = NonZeroUsize::new(4096).expect("not zero");

/// The token could not be created.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    #[error("cannot sign the token with the node's key")]
    Sign(#[from] jsonwebtoken::errors::Error),
    #[error("cannot create the token: the operating system returned no random bytes")]
    Random(#[from] getrandom::Error),
}

pub struct Tokens {
    pub(super) node: NodeId,
    key: EncodingKey,
    issuer: String,
    pub clock: Arc<ClusterClock>,
    pub providers: Arc<ProviderCache>,
    /// Signer and claims of the tokens that were issued or verified last, by the token's digest.
    verified: Mutex<LruCache<Digest, (NodeId, Arc<Claims>)>>,
}

impl Tokens {
    /// Creates the issuer of tokens for the cluster `cluster_id`. It signs them with this node's `key`.
    pub fn new(key: &NodeKey, cluster_id: [u8; 16], home: Region, clock: Arc<ClusterClock>) -> Self {
        Self {
            node: key.node(),
            key: EncodingKey::from_ed_der(key.pkcs8()),
            issuer: format!("shoal:{:032x}", u128::from_be_bytes(cluster_id)),
            providers: Arc::new(ProviderCache::new(home)),
            clock,
            verified: Mutex::new(LruCache::sparse(VERIFIED_CAPACITY)),
        }
    }

    /// Issues an access token for repositories of `registry`, valid for [`ACCESS_SECONDS`].
    ///
    /// `index`, here and below: log index that this node had applied before it checked `identity`. If the principal's
    /// tokens are revoked after that, this token is revoked too.
    pub fn issue(
        &self,
        identity: &Identity,
        registry: &RegistryId,
        access: Vec<Grant>,
        index: u64,
    ) -> Result<String, TokenError> {
        let robot = match identity.auth_method {
            AuthMethod::RobotToken(id) => Some(robot::format_id(id)),
            _ => None,
        };
        let claims = self.claims_for(identity, SERVICE, ACCESS_SECONDS, index)?;
        let (authorization, registry) =
            (identity.basis.token.map(robot::format_id), Some(registry.to_string()));
        let claims = Claims { access, registry, robot, authorization, ..claims };
        let token = self.sign(&claims)?;
        // The client's next request usually comes here, and then needs no check of the signature.
        self.verified.lock().put(cache_key(&token), (self.node, Arc::new(claims)));
        Ok(token)
    }

    /// Returns the claims of a token that ends with `identity`, and after `seconds` at the latest.
    pub(super) fn claims_for(
        &self,
        identity: &Identity,
        audience: &str,
        seconds: u64,
        index: u64,
    ) -> Result<Claims, TokenError> {
        let seconds = seconds.min(self.seconds_left(identity).unwrap_or(u64::MAX));
        let (key, by_password) =
            (identity.basis.key.as_ref().map(ToString::to_string), identity.basis.is_password);
        let claims = self.new_claims(&identity.caller, audience, seconds)?;
        let (provider, assumed_by) = (identity.provider.clone(), identity.basis.assumed_by.clone());
        Ok(Claims { key, by_password, provider, assumed_by, index, ..claims })
    }

    /// Returns the time until the credential of `identity` expires, if it does.
    pub fn seconds_left(&self, identity: &Identity) -> Option<u64> {
        identity.expires_s.map(|expires_s| expires_s.saturating_sub(self.now_s()))
    }

    /// Issues a refresh token. It becomes invalid when the principal's password changes.
    pub fn issue_refresh(
        &self,
        caller: &Caller,
        password_hash: &str,
        index: u64,
    ) -> Result<String, TokenError> {
        let password = Some(fingerprint(password_hash));
        let claims = self.new_claims(caller, REFRESH_AUDIENCE, REFRESH_SECONDS)?;
        self.sign(&Claims { password, index, ..claims })
    }

    /// Issues an authorization token and returns it with its expiry in milliseconds since 1970, which is no later than
    /// that of the caller's session. The token only identifies the caller; each request is authorized by itself. It is
    /// revoked with the caller's lasting access key.
    pub fn issue_authorization(
        &self,
        identity: &Identity,
        region: &Region,
    ) -> Result<(String, u64), TokenError> {
        let index = identity.basis.index.unwrap_or(0);
        let claims = self.claims_for(identity, AUTHORIZATION_AUDIENCE, AUTHORIZATION_SECONDS, index)?;
        let ends_ms = claims.exp * 1000;
        Ok((self.sign(&Claims { region: Some(region.to_string()), ..claims })?, ends_ms))
    }

    /// Verifies an authorization token and returns its owner.
    pub(super) fn verify_authorization(
        &self,
        reader: &StateReader,
        token: &str,
        region: &Region,
    ) -> Result<Identity, AuthError> {
        let claims = self.verify_claims(reader, token, AUTHORIZATION_AUDIENCE)?;
        if claims.region.as_deref() != Some(region.as_str()) {
            return Err(AuthError::ForeignToken);
        }
        let identity = self.revocable_login(reader, &claims, AuthMethod::Token)?;
        // Only a role has no lasting access key.
        let has_key = identity.basis.key.is_some() || matches!(identity.caller, Caller::Session { .. });
        if has_key { Ok(identity) } else { Err(AuthError::NoLongerValid) }
    }

    pub(super) fn sign(&self, claims: &Claims) -> Result<String, TokenError> {
        let header = Header { kid: Some(self.node.to_string()), ..Header::new(Algorithm::EdDSA) };
        Ok(jsonwebtoken::encode(&header, claims, &self.key)?)
    }

    pub(super) fn new_claims(
        &self,
        caller: &Caller,
        audience: &str,
        seconds: u64,
    ) -> Result<Claims, TokenError> {
        let now = self.now_s();
        let mut random = [0; 16];
        getrandom::fill(&mut random)?;
        Ok(Claims {
            iss: self.issuer.clone(),
            sub: caller.to_string(),
            aud: audience.to_owned(),
            exp: now + seconds,
            nbf: now,
            iat: now,
            jti: format!("{:032x}", u128::from_be_bytes(random)),
            ..Claims::default()
        })
    }

    /// Verifies an access token and returns its owner and scopes. The token is valid only for the registry for which it
    /// was issued.
    pub(super) fn verify(
        &self,
        reader: &StateReader,
        token: &str,
        registry: &RegistryId,
    ) -> Result<Identity, AuthError> {
        let claims = self.verify_claims(reader, token, SERVICE)?;
        if claims.registry != Some(registry.to_string()) {
            return Err(AuthError::ForeignToken);
        }
        Ok(Identity {
            grants: Some(claims.access.clone()),
            ..self.login(reader, &claims, AuthMethod::Token)?
        })
    }

    /// Verifies a refresh token and returns its owner, if the owner's password has not changed since.
    pub(super) fn verify_refresh(&self, reader: &StateReader, token: &str) -> Result<Identity, AuthError> {
        let claims = self.verify_claims(reader, token, REFRESH_AUDIENCE)?;
        let identity = self.login(reader, &claims, AuthMethod::Password)?;
        check_same_password(reader, &claims, &identity).map(|()| identity)
    }

    /// Verifies who signed a token, and for what. [`Self::login`] tells whether it is still valid.
    pub(super) fn verify_claims(
        &self,
        reader: &StateReader,
        token: &str,
        audience: &str,
    ) -> Result<Arc<Claims>, AuthError> {
        if token.len() > MAX_TOKEN_SIZE {
            return Err(AuthError::ForeignToken);
        }
        let name = cache_key(token);
        let cached = self.verified.lock().get(&name).cloned();
        if let Some((signer, claims)) = cached {
            // The node that signed the token may have been removed since.
            node_key(reader, signer)?;
            if claims.aud != audience {
                return Err(AuthError::ForeignToken);
            }
            return check_not_from_future(&claims, self.now_s()).map(|()| claims);
        }
        let (signer, claims) = self.decode(reader, token, audience)?;
        let claims = Arc::new(claims);
        check_not_from_future(&claims, self.now_s())?;
        self.verified.lock().put(name, (signer, claims.clone()));
        Ok(claims)
    }

    /// Verifies the signature of a token. Returns the node that signed it, and the claims.
    fn decode(
        &self,
        reader: &StateReader,
        token: &str,
        audience: &str,
    ) -> Result<(NodeId, Claims), AuthError> {
        let signer = signer(token).ok_or(AuthError::ForeignToken)?;
        let record = node_key(reader, signer)?;
        // An edge may run where its owner is not trusted with the cluster, so only the edge itself accepts its tokens.
        let is_edge = state::node::node(reader, signer)?.is_some_and(|node| node.kind == NodeKind::Edge);
        if is_edge && signer != self.node {
            return Err(AuthError::ForeignToken);
        }
        let mut rules = Validation::new(Algorithm::EdDSA);
        // Tokens expire by the cluster's time.
        rules.validate_exp = false;
        rules.set_audience(&[audience]);
        rules.set_issuer(&[&self.issuer]);
        rules.set_required_spec_claims(&["exp", "nbf", "aud", "iss", "sub"]);
        let key = DecodingKey::from_ed_der(&record.public_key);
        let decoded = jsonwebtoken::decode::<Claims>(token, &key, &rules);
        decoded.map(|decoded| (signer, decoded.claims)).map_err(|_| AuthError::ForeignToken)
    }

    /// Returns the login of a verified token, if it is still valid.
    pub(super) fn login(
        &self,
        reader: &StateReader,
        claims: &Claims,
        method: AuthMethod,
    ) -> Result<Identity, AuthError> {
        let identity = claims.identity(reader, method)?.ok_or(AuthError::NoLongerValid)?;
        self.check_login(reader, &identity).map(|()| identity)
    }

    /// Like [`Self::login`], for a token that can be revoked by its own id.
    pub(super) fn revocable_login(
        &self,
        reader: &StateReader,
        claims: &Claims,
        method: AuthMethod,
    ) -> Result<Identity, AuthError> {
        let identity = claims.identity(reader, method)?.ok_or(AuthError::NoLongerValid)?;
        let token = Some(robot::parse_id(&claims.jti).ok_or(AuthError::ForeignToken)?);
        let identity = Identity { basis: Basis { token, ..identity.basis }, ..identity };
        self.check_login(reader, &identity).map(|()| identity)
    }

    /// Fails if a login has ended, for whatever reason.
    pub fn check_login(&self, reader: &StateReader, identity: &Identity) -> Result<(), AuthError> {
        if let Some(session) = &identity.provider
            && !self.providers.is_current(reader, session)?
        {
            return Err(AuthError::NoLongerValid);
        }
        match validity(reader, identity, self.clock.now_ms())? {
            Validity::Valid => Ok(()),
            Validity::Ended => Err(AuthError::NoLongerValid),
            Validity::PasswordExpired => Err(AuthError::PasswordExpired),
        }
    }

    /// The cluster's time in seconds since 1970.
    pub fn now_s(&self) -> u64 {
        self.clock.now_ms() / 1000
    }
}

fn cache_key(token: &str) -> Digest {
    Digest::of(digest::Algorithm::Sha256, token.as_bytes())
}

/// Returns the node that the token's header names. `None` also if the header has `crit`, which lists extensions that
/// must be understood (RFC 7515 §4.1.11): this release knows none.
pub(super) fn signer(token: &str) -> Option<NodeId> {
    let header = URL_SAFE_NO_PAD.decode(token.split('.').next()?).ok()?;
    let header: serde_json::Map<String, serde_json::Value> = serde_json::from_slice(&header).ok()?;
    if header.contains_key("crit") {
        return None;
    }
    header.get("kid")?.as_str()?.parse().ok()
}

/// Fails unless the principal of a token still has the password for which it was issued.
pub(super) fn check_same_password(
    reader: &StateReader,
    claims: &Claims,
    identity: &Identity,
) -> Result<(), AuthError> {
    let login = login::login(reader, identity.caller.clone())?;
    let is_same = login.is_some_and(|login| claims.password == Some(fingerprint(&login.password_hash)));
    if is_same { Ok(()) } else { Err(AuthError::NoLongerValid) }
}

/// The token's signature must have been verified: this error reveals more than a forged token should.
fn check_not_from_future(claims: &Claims, now_s: u64) -> Result<(), AuthError> {
    let valid_from_s = claims.nbf.max(claims.iat);
    if valid_from_s <= now_s + LEEWAY_SECONDS { Ok(()) } else { Err(AuthError::FromFuture) }
}

/// Returns a text that identifies a password without revealing it.
pub(super) fn fingerprint(password_hash: &str) -> String {
    Digest::of(digest::Algorithm::Sha256, password_hash.as_bytes()).hex()[..32].to_owned()
}

/// Returns the public key of a node that signs tokens. Fails for a node that was removed.
fn node_key(reader: &StateReader, signer: NodeId) -> Result<NodeKeyRecord, AuthError> {
    state::cluster::node_key(reader, signer)?.ok_or(AuthError::ForeignToken)
}
