//! Authenticates requests and authorizes them.
//!
//! [`Authenticator`] turns credentials into an [`Identity`]. [`authorizer`] decides whether that identity may do what
//! the request wants, with the policies in the replicated state.

pub mod actor;
pub mod authorizer;
mod claims;
pub mod client_info;
pub mod cluster_clock;
pub mod cluster_key;
pub mod console_session;
mod credential;
mod denial;
mod download;
mod error;
mod identity;
pub mod keyring;
pub mod login;
pub mod node_key;
pub mod password;
mod policies;
pub mod robot;
mod scanner;
pub mod scope;
mod secret;
#[cfg(test)]
mod test_state;
pub mod throttle;
pub mod token;
mod visible;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::http::{HeaderMap, header};
use cluster::Metadata;
use cluster_core::access::Caller;
use cluster_core::state;
use cluster_core::state::edge_passwords::WITHHELD;
use cluster_core::state::principal::robot_token::TokenId;
use proto::cluster_key::OPERATOR_PREFIX;
use proto::credential::AccessKeyId;
use proto::identity::{AccountId, RegistryId};
use tracing::Span;

pub use credential::AWS_USER;
use credential::{PasswordKind, parse_basic};
pub use denial::{Denial, DenialCause};
pub use error::AuthError;
pub use identity::{AuthMethod, AuthorizationToken, Identity, ROOT_USER};
use login::{Login, LoginName};
use password::Passwords;
pub use secret::Secret;
use throttle::Throttle;
use token::Tokens;

/// Longest `Authorization` header that is read, in bytes.
const MAX_AUTHORIZATION_BYTES: usize = 16 << 10;

/// Checks credentials against the replicated state.
pub struct Authenticator {
    metadata: Metadata,
    passwords: Passwords,
    throttle: Throttle,
    /// Issues and verifies bearer tokens.
    pub tokens: Tokens,
    /// File with the cluster key, with which operators can log in.
    cluster_key_file: Option<PathBuf>,
}

impl Authenticator {
    pub fn new(metadata: Metadata, tokens: Tokens, cluster_key_file: Option<PathBuf>) -> Arc<Self> {
        let (passwords, throttle) = (Passwords::new(), Throttle::default());
        Arc::new(Self { metadata, passwords, throttle, tokens, cluster_key_file })
    }

    /// Returns the identity of a request with these headers from `address` to `registry`. Without `Authorization` it is
    /// anonymous.
    pub async fn authenticate(
        &self,
        headers: &HeaderMap,
        address: IpAddr,
        registry: &RegistryId,
    ) -> Result<Identity, AuthError> {
        let mut values = headers.get_all(header::AUTHORIZATION).iter();
        let Some(value) = values.next() else {
            return Ok(Identity::ANONYMOUS);
        };
        let value = value.to_str().map_err(|_| AuthError::Invalid)?;
        if values.next().is_some() || value.len() > MAX_AUTHORIZATION_BYTES {
            return Err(AuthError::Invalid);
        }
        let (scheme, credentials) = value.split_once(' ').ok_or(AuthError::Invalid)?;
        if scheme.eq_ignore_ascii_case("basic") {
            let (user, password) = parse_basic(credentials).ok_or(AuthError::Invalid)?;
            self.log_in(&user, &password, address, registry).await
        } else if !scheme.eq_ignore_ascii_case("bearer") {
            Err(AuthError::Invalid)
        } else if credentials.trim().starts_with(OPERATOR_PREFIX) {
            self.log_in_operator(credentials.trim(), &registry.account).await
        } else {
            self.tokens.verify(&self.metadata.read_local()?, credentials.trim(), registry)
        }
    }

    /// Checks a user name with a password or token of any kind. A user name without an account belongs to the account
    /// of `registry`. The log names the user of a refused login.
    pub async fn log_in(
        &self,
        user: &str,
        password: &Secret,
        address: IpAddr,
        registry: &RegistryId,
    ) -> Result<Identity, AuthError> {
        let identity = self.check_login(user, password, address, registry).await;
        if identity.is_err() {
            Span::current().record("user", throttle::shorten(user));
        }
        identity
    }

    async fn check_login(
        &self,
        user: &str,
        password: &Secret,
        address: IpAddr,
        registry: &RegistryId,
    ) -> Result<Identity, AuthError> {
        match PasswordKind::of(user) {
            PasswordKind::User => self.log_in_user(user, password, address, &registry.account).await,
            // Tokens are too random to be guessed: checking them is neither slow nor throttled.
            PasswordKind::RobotToken(id) => self.log_in_robot(id, password),
            PasswordKind::AuthorizationToken => self.tokens.verify_authorization(
                &self.metadata.read_local()?,
                password.expose(),
                &registry.region,
            ),
            PasswordKind::RefreshToken => {
                let identity = self.tokens.verify_refresh(&self.metadata.read_local()?, password.expose())?;
                // A refresh token that is sent as a password gives neither the admin API nor new refresh tokens.
                Ok(Identity { auth_method: AuthMethod::Token, ..identity })
            }
        }
    }

    async fn log_in_user(
        &self,
        user: &str,
        password: &Secret,
        address: IpAddr,
        account: &AccountId,
    ) -> Result<Identity, AuthError> {
        let name = LoginName::parse(user, account);
        let login = name.find(&self.metadata.read_local()?)?.filter(|login| login.password_hash != WITHHELD);
        let is_correct =
            self.is_correct_password(&name.to_string(), password, login.as_ref(), address).await?;
        match login.filter(|_| is_correct) {
            Some(login) => Ok(Identity::of(login.caller, AuthMethod::Password)),
            None if user.parse::<AccessKeyId>().is_ok() => Err(AuthError::AccessKey),
            None if self.is_limited_edge()? => Err(AuthError::InvalidAtEdge),
            None => Err(AuthError::Invalid),
        }
    }

    fn is_limited_edge(&self) -> Result<bool, AuthError> {
        let record = state::node::node(&self.metadata.read_local()?, self.tokens.node)?;
        Ok(record.is_some_and(|record| !record.repositories.is_empty()))
    }

    /// Logs in as root of the account with a token that was made with the cluster key.
    async fn log_in_operator(&self, token: &str, account: &AccountId) -> Result<Identity, AuthError> {
        let now_s = self.tokens.clock.now_ms() / 1000;
        cluster_key::check_operator_token(self.cluster_key_file.as_deref(), token, now_s).await?;
        let root = login::login(&self.metadata.read_local()?, Caller::Root(account.clone()))?;
        Ok(Identity::of(root.ok_or(AuthError::Invalid)?.caller, AuthMethod::Signature))
    }

    fn log_in_robot(&self, id: TokenId, secret: &Secret) -> Result<Identity, AuthError> {
        let view = self.metadata.read_local()?;
        let token = robot::token_with_secret(&view, &id, secret)?.ok_or(AuthError::Invalid)?;
        if robot::has_expired(&view, &token)? {
            return Err(AuthError::NoLongerValid);
        }
        Ok(robot::identity(id, &token))
    }

    /// Returns the hash of a new password. `None`: too many passwords are being checked at the moment.
    pub async fn hash(&self, password: Secret) -> Option<String> {
        let permit = self.passwords.wait_for_permit().await?;
        let hash = move || {
            let hash = password::hash(&password);
            drop(permit);
            hash
        };
        tokio::task::spawn_blocking(hash).await.ok()?.ok()
    }

    /// Whether `password` is that of `login`. If there is no login, the check takes as long as with a wrong password.
    ///
    /// After many wrong passwords from an address, all of its clients are slowed down. Behind a proxy, these are many
    /// clients. So a password that was accepted from the address before is never refused, and a client that repeats an
    /// outdated password counts as one wrong attempt.
    async fn is_correct_password(
        &self,
        user: &str,
        password: &Secret,
        login: Option<&Login>,
        address: IpAddr,
    ) -> Result<bool, AuthError> {
        let stored = login.map(|login| login.password_hash.as_str());
        if self.passwords.was_accepted_from(address, user, password, stored) {
            return Ok(true);
        }
        let earlier = self.passwords.earlier_result(user, password, stored);
        if earlier == Some(false) {
            return Ok(false);
        }
        // Checked before the queue, so that refused requests take no place in it. This also applies to a password that
        // was accepted from another address: otherwise an attacker could try any number of passwords here until one is
        // found among the accepted ones.
        if self.throttle.is_slowed(user, address) || !self.throttle.try_attempt_from(address) {
            return Err(AuthError::Throttled);
        }
        let is_correct = match earlier {
            Some(is_correct) => is_correct,
            None => self.check_password(user, password, stored, address).await?,
        };
        if is_correct {
            self.throttle.reset(user, address);
            self.passwords.remember_address(address, user, password, stored);
        }
        Ok(is_correct)
    }

    /// Waits in the queue, and then compares a password with the stored hash.
    async fn check_password(
        &self,
        user: &str,
        password: &Secret,
        stored: Option<&str>,
        address: IpAddr,
    ) -> Result<bool, AuthError> {
        let permit = self.passwords.wait_for_permit().await.ok_or(AuthError::Throttled)?;
        // Another request may have checked the same password during the wait.
        if let Some(is_correct) = self.passwords.earlier_result(user, password, stored) {
            return Ok(is_correct);
        }
        if !self.throttle.try_attempt(user, address) {
            return Err(AuthError::Throttled);
        }
        Ok(self.passwords.check(permit, user, password, stored).await)
    }
}
