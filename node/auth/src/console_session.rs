//! Session tokens of the web console. Browsers keep them in a cookie. Every node accepts them and none stores them.

use cluster::StateReader;
use cluster_core::access::Caller;
use cluster_core::state::principal::robot_token::TokenId;
use macros::boxed;

use crate::Authenticator;
use crate::claims::Claims;
use crate::error::AuthError;
use crate::identity::{AuthMethod, Identity};
use crate::login::Login;
use crate::provider::ProviderSession;
use crate::token::{TokenError, Tokens, check_same_password, fingerprint};
use crate::validity::LEEWAY_SECONDS;

/// Audience of these tokens. No other API accepts them.
const AUDIENCE: &str = "shoal-console";
/// Lifetime of a session in the web console after a login with a password, in seconds.
pub const SESSION_SECONDS: u64 = 12 * 3600;

/// A valid session token.
#[derive(Clone, Debug)]
pub struct ConsoleSession {
    pub identity: Identity,
    /// Id by which the token can be revoked.
    pub id: TokenId,
    /// Time from which no node accepts the token, in milliseconds since 1970.
    pub ends_ms: u64,
    /// See [`Tokens::issue`].
    pub(super) index: u64,
}

impl Tokens {
    /// Issues the token of a new session. It becomes invalid when the user's password changes. `index`: see
    /// [`Tokens::issue`].
    pub fn issue_console_session(&self, login: &Login, index: u64) -> Result<String, TokenError> {
        let password = Some(fingerprint(&login.password_hash));
        let claims = self.new_claims(&login.caller, AUDIENCE, SESSION_SECONDS)?;
        self.sign(&Claims { password, index, ..claims })
    }

    /// Issues the token of a session that began at a provider.
    pub fn issue_provider_session(
        &self,
        caller: &Caller,
        provider: ProviderSession,
        seconds: u64,
        index: u64,
    ) -> Result<String, TokenError> {
        self.sign(&Claims { provider: Some(provider), index, ..self.new_claims(caller, AUDIENCE, seconds)? })
    }

    /// Returns the session of a verified token, unless it was revoked.
    fn console_session(&self, reader: &StateReader, claims: &Claims) -> Result<ConsoleSession, AuthError> {
        let method = if claims.provider.is_some() { AuthMethod::SignIn } else { AuthMethod::Password };
        let identity = self.revocable_login(reader, claims, method)?;
        if method == AuthMethod::Password {
            check_same_password(reader, claims, &identity)?;
        }
        let id = identity.basis.token.ok_or(AuthError::ForeignToken)?;
        let ends_ms = claims.exp.saturating_add(LEEWAY_SECONDS).saturating_mul(1000);
        Ok(ConsoleSession { identity, id, ends_ms, index: claims.index })
    }
}

impl Authenticator {
    /// Verifies the token of a session, unless it was revoked.
    #[boxed]
    pub async fn verify_console_session(&self, token: &str) -> Result<ConsoleSession, AuthError> {
        self.authority.check().await?;
        let claims = self.tokens.verify_claims(&self.metadata.read_local()?, token, AUDIENCE)?;
        self.tokens.console_session(&self.state_of(&claims).await?, &claims)
    }
}
