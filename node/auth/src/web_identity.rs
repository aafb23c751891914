//! The one check behind the three ways in for machines: a provider token as password, its exchange, and STS.
//!
//! Refused tokens cost little and never count as wrong passwords. A message may repeat what the token says, but never
//! what a policy asks for.

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use cluster::{ReadError, StateReader};
use cluster_core::access::Caller;
use cluster_core::access::policy::WebIdentity;
use cluster_core::record::{Entity, EntityKind, RoleRecord};
use cluster_core::state::principal::role;
use lru::LruCache;
use macros::boxed;
use parking_lot::Mutex;
use proto::arn::SessionName;
use proto::digest::{Algorithm, Digest};
use proto::identity::AccountId;
use proto::oidc::person::to_word;
use proto::oidc::token::{ProviderToken, TokenError, quoted};
use proto::oidc::{ProviderName, WEB_IDENTITY_ACTION};
use runtime::telemetry::metrics::Results;

use crate::authorizer::{Authorizer, LoginRecord};
use crate::client_info::ClientInfo;
use crate::identity::{AuthMethod, Identity};
use crate::provider::Provider;
use crate::provider_keys::{ProviderKeys, SignatureError, verify_with};

/// Number of accepted tokens that are remembered, so that their signatures are verified once.
const ACCEPTED_CAPACITY: NonZeroUsize = NonZeroUsize::new(1024).expect("not zero");
/// Maximum number of audit entries per second for the refused tokens of one provider. Everybody can get a valid
/// token from a shared issuer.
const MAX_REFUSALS_A_SECOND: u32 = 10;
/// Shortest session, and the default, in seconds (STS API).
const MIN_SESSION_SECONDS: u64 = 900;
const DEFAULT_SESSION_SECONDS: u64 = 3600;

#[derive(Debug, thiserror::Error)]
pub enum WebIdentityError {
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error("no provider has the issuer {0}: an administrator adds one with `shoal provider create`")]
    UnknownIssuer(String),
    #[error(transparent)]
    Signature(#[from] SignatureError),
    /// One answer for both, so that nobody learns which roles exist.
    #[error(
        "there is no role {role}, or its trust policy does not accept this token. The token's claims: {claims}"
    )]
    NotTrusted { role: String, claims: String },
}

impl From<ReadError> for WebIdentityError {
    fn from(error: ReadError) -> Self {
        SignatureError::from(error).into()
    }
}

/// Request of a machine to act as a role.
#[derive(Clone, Copy)]
pub struct RoleRequest<'a> {
    pub account: &'a AccountId,
    /// Name of the role, with or without its path.
    pub role: &'a str,
    /// `None`: the session is named after the token's `sub`.
    pub session: Option<&'a str>,
    pub token: &'a str,
    /// Longest token that this way in takes, in bytes.
    pub max_size: usize,
    pub client: ClientInfo,
    /// The cluster's time in seconds since 1970.
    pub now_s: u64,
}

/// Provider token that a role's trust policy accepts.
pub struct AssumedRole {
    pub caller: Caller,
    pub role: RoleRecord,
    pub provider: Arc<Provider>,
    pub token: Arc<ProviderToken>,
    /// The token's audience that the provider accepts.
    pub audience: String,
}

impl AssumedRole {
    /// Returns the identity of a session that ends at `expires_s`, in seconds since 1970.
    pub fn identity(&self, expires_s: u64) -> Identity {
        let (provider, expires_s) = (Some(self.provider.new_session()), Some(expires_s));
        Identity { provider, expires_s, ..Identity::of(self.caller.clone(), AuthMethod::SignIn) }
    }

    /// Returns the length of the session in seconds. `Err` has the allowed range.
    pub fn session_seconds(&self, requested: Option<u64>) -> Result<u64, String> {
        let max = u64::from(self.role.max_session_seconds);
        let seconds = requested.unwrap_or(DEFAULT_SESSION_SECONDS.min(max));
        if (MIN_SESSION_SECONDS..=max).contains(&seconds) {
            Ok(seconds)
        } else {
            Err(format!("between {MIN_SESSION_SECONDS} and {max}"))
        }
    }
}

/// Both results come with the reason for the audit log.
type Decision = Result<(AssumedRole, String), (WebIdentityError, String)>;

/// Token with the version of the provider whose key verified it.
#[derive(Clone)]
struct Accepted {
    token: Arc<ProviderToken>,
    provider: ProviderName,
    changed_index: u64,
}

pub struct WebIdentities {
    pub keys: ProviderKeys,
    authorizer: Arc<Authorizer>,
    accepted: Mutex<LruCache<Digest, Accepted>>,
    /// Second of each provider's last refusal, and the number of refusals in it.
    refusals: Mutex<HashMap<(AccountId, ProviderName), (u64, u32)>>,
    metrics: Results,
}

impl WebIdentities {
    pub fn new(keys: ProviderKeys, authorizer: Arc<Authorizer>, metrics: Results) -> Self {
        let accepted = Mutex::new(LruCache::sparse(ACCEPTED_CAPACITY));
        Self { keys, authorizer, accepted, refusals: Mutex::default(), metrics }
    }

    /// Checks a token against the current provider and trust policy. Cancel-safe.
    #[boxed]
    pub async fn assume(&self, request: RoleRequest<'_>) -> Result<AssumedRole, WebIdentityError> {
        // AWS's clients send a token file with its final newline.
        let result = self.check(RoleRequest { token: request.token.trim(), ..request }).await;
        self.metrics.count(match &result {
            Ok(_) => "accepted",
            Err(WebIdentityError::NotTrusted { .. }) => "untrusted",
            Err(WebIdentityError::Signature(SignatureError::Wrong | SignatureError::UnknownKey(_))) => {
                "forged"
            }
            Err(WebIdentityError::Signature(_)) => "unavailable",
            Err(_) => "invalid",
        });
        result
    }

    async fn check(&self, request: RoleRequest<'_>) -> Result<AssumedRole, WebIdentityError> {
        let RoleRequest { account, role, session, token: text, .. } = request;
        if text.len() > request.max_size {
            return Err(TokenError::TooLong(request.max_size).into());
        }
        let name = Digest::of(Algorithm::Sha256, format!("{account} {role:?} {session:?} {text}").as_bytes());
        let known = self.accepted.lock().get(&name).cloned();
        if let Some(known) = &known
            && let Some(assumed) = self.check_again(request, known)?
        {
            return Ok(assumed);
        }
        let token = Arc::new(ProviderToken::parse(text, request.max_size)?);
        let mut refusal = None;
        for provider in self.signers(request, &token).await? {
            match self.decide(&self.keys.metadata.read_local()?, request, &provider, &token)? {
                Ok((assumed, reason)) => {
                    if known.is_none() {
                        self.record(request, &provider, &token, Some(&assumed), reason);
                    }
                    let (provider, changed_index) = (provider.name.clone(), provider.changed_index);
                    self.accepted.lock().put(name, Accepted { token, provider, changed_index });
                    return Ok(assumed);
                }
                Err((error, reason)) => {
                    if self.may_record_refusal(&provider, request.now_s) {
                        self.record(request, &provider, &token, None, reason);
                    }
                    refusal = Some(error);
                }
            }
        }
        Err(refusal.unwrap_or(SignatureError::Wrong.into()))
    }

    /// Checks all but the signature of a token that was accepted before. `None`: it needs the whole check.
    fn check_again(
        &self,
        request: RoleRequest<'_>,
        known: &Accepted,
    ) -> Result<Option<AssumedRole>, ReadError> {
        let reader = self.keys.metadata.read_local()?;
        let provider = self.keys.providers.find(&reader, request.account, &known.provider)?;
        // A key that is not stored may have been withdrawn without a change of the provider.
        let has_key =
            |provider: &Provider| provider.stored.keys.iter().any(|key| key.kid == known.token.key_id);
        let Some(provider) =
            provider.filter(|provider| provider.changed_index == known.changed_index && has_key(provider))
        else {
            return Ok(None);
        };
        Ok(self.decide(&reader, request, &provider, &known.token)?.ok().map(|(assumed, _)| assumed))
    }

    /// Returns the providers whose keys verify the token. Several can have its issuer, as Kubernetes clusters often do.
    async fn signers(
        &self,
        request: RoleRequest<'_>,
        token: &ProviderToken,
    ) -> Result<Vec<Arc<Provider>>, WebIdentityError> {
        let mut providers = self
            .keys
            .providers
            .all(&self.keys.metadata.read_local()?, request.account)
            .map_err(ReadError::from)?;
        providers.retain(|provider| provider.stored.issuer == token.issuer);
        let mut signers = Vec::new();
        for provider in &providers {
            match verify_with(&provider.stored.keys, request.token, token) {
                Ok(()) => signers.push(provider.clone()),
                Err(SignatureError::Wrong) if providers.len() == 1 => {
                    return Err(SignatureError::Wrong.into());
                }
                Err(_) => {}
            }
        }
        if !signers.is_empty() {
            return Ok(signers);
        }
        let mut refusal = WebIdentityError::UnknownIssuer(quoted(&token.issuer));
        for provider in providers {
            match self.keys.verify(&provider, request.token, token).await {
                Ok(()) => signers.push(provider),
                // The client should try again if any of them may have the key.
                Err(_) if matches!(refusal, WebIdentityError::Signature(SignatureError::Unreachable(_))) => {}
                Err(error) => refusal = error.into(),
            }
        }
        if signers.is_empty() { Err(refusal) } else { Ok(signers) }
    }

    /// Decides on a token whose signature is right.
    fn decide(
        &self,
        reader: &StateReader,
        request: RoleRequest<'_>,
        provider: &Arc<Provider>,
        token: &Arc<ProviderToken>,
    ) -> Result<Decision, ReadError> {
        let audience = token
            .check_times(request.now_s)
            .and_then(|()| token.check_signed_after(provider.stored.logout_s))
            .and_then(|()| token.accepted_audience(&provider.stored.audiences));
        let audience = match audience {
            Ok(audience) => audience,
            Err(error) => return Ok(Err((error.clone().into(), format!("denied: {error}")))),
        };
        let not_trusted = |reason| {
            let error =
                WebIdentityError::NotTrusted { role: quoted(request.role), claims: token.claims.describe() };
            Ok(Err((error, reason)))
        };
        let (account, name) = (request.account.clone(), request.role.rsplit('/').next().unwrap_or_default());
        let record = role::role_by_name(reader, &account, name)?;
        let Some(role) = record.filter(|role| {
            [name, role.head.name.as_str()].contains(&request.role) && role.head.name.name() == name
        }) else {
            return not_trusted("denied: there is no such role".to_owned());
        };
        let entity =
            Entity { account: account.clone(), kind: EntityKind::Role, name: role.head.name.clone() };
        let identity = WebIdentity { account: &account, provider: &provider.name, claims: &token.claims };
        let (is_allowed, reason) = self.authorizer.trusts(reader, &entity, identity, request.client)?;
        let session = request.session.map_or_else(|| to_word(&token.subject), str::to_owned);
        let Some(name) = SessionName::new(&entity.name, &session).ok().filter(|_| is_allowed) else {
            return not_trusted(reason);
        };
        let caller = Caller::Session { account, role: entity.name, name };
        Ok(Ok((
            AssumedRole { caller, role, provider: provider.clone(), token: token.clone(), audience },
            reason,
        )))
    }

    fn may_record_refusal(&self, provider: &Provider, now_s: u64) -> bool {
        let mut refusals = self.refusals.lock();
        let (second, count) = refusals.entry((provider.account.clone(), provider.name.clone())).or_default();
        *count = if *second == now_s { count.saturating_add(1) } else { 1 };
        *second = now_s;
        *count <= MAX_REFUSALS_A_SECOND
    }

    fn record(
        &self,
        request: RoleRequest<'_>,
        provider: &Provider,
        token: &ProviderToken,
        assumed: Option<&AssumedRole>,
        reason: String,
    ) {
        let role = assumed.map_or_else(|| quoted(request.role), |assumed| assumed.role.head.name.to_string());
        let record = LoginRecord {
            principal: assumed
                .map_or_else(|| provider.name.arn(request.account), |assumed| assumed.caller.to_string()),
            action: WEB_IDENTITY_ACTION,
            resource: format!("arn:aws:iam::{}:role/{role}", request.account),
            detail: format!("provider {}, sub {}", provider.name, quoted(&token.subject)),
            is_allowed: assumed.is_some(),
            reason,
        };
        self.authorizer.record_login(request.client, record);
    }
}
