//! Sign-in tokens: passwords that expire. A node issues one after it has checked a person or a provider token. Every
//! node accepts it and none stores it.

use std::sync::Arc;

use cluster::StateReader;
use proto::oidc::SIGN_IN_TOKEN_PREFIX;
use proto::oidc::person::code_challenge;

use super::claims::{Claims, CommandLogin};
use super::console_session::ConsoleSession;
use super::error::AuthError;
use super::identity::{AuthMethod, Identity};
use super::token::{TokenError, Tokens, signer};

const AUDIENCE: &str = "shoal-sign-in";
/// Audience of the codes that a browser hands to `shoal login`.
const CODE_AUDIENCE: &str = "shoal-code";
/// Lifetime of such a code, in seconds.
const CODE_SECONDS: u64 = 60;

impl Tokens {
    /// Issues a sign-in token that ends with `identity`. `index`: see [`Tokens::issue`].
    pub fn issue_sign_in(&self, identity: &Identity, index: u64) -> Result<String, TokenError> {
        let claims = self.new_claims(&identity.caller, AUDIENCE, self.seconds_left(identity).unwrap_or(0))?;
        let token = self.sign(&Claims { provider: identity.provider.clone(), index, ..claims })?;
        Ok(format!("{SIGN_IN_TOKEN_PREFIX}{token}"))
    }

    /// Verifies the signature and the times of a sign-in token.
    pub(super) fn sign_in_claims(&self, reader: &StateReader, token: &str) -> Result<Arc<Claims>, AuthError> {
        self.verify_claims(reader, token.strip_prefix(SIGN_IN_TOKEN_PREFIX).unwrap_or_default(), AUDIENCE)
    }

    /// Returns the holder of a verified sign-in token or code, unless its user, role or provider has ended it.
    pub(super) fn signed_in(&self, reader: &StateReader, claims: &Claims) -> Result<Identity, AuthError> {
        let expires_s = claims.command.as_ref().map_or(claims.exp, |command| command.expires_s);
        let identity = Identity::of(self.caller_of(reader, claims)?, AuthMethod::SignIn);
        Ok(Identity { provider: claims.provider.clone(), expires_s: Some(expires_s), ..identity })
    }

    /// Issues a code with which the holder of the PKCE verifier gets a sign-in token until the end of `session`.
    pub fn issue_code(&self, session: &ConsoleSession, challenge: String) -> Result<String, TokenError> {
        let Identity { caller, provider, expires_s, .. } = &session.identity;
        let command = Some(CommandLogin { challenge, expires_s: expires_s.unwrap_or(0) });
        let claims = self.new_claims(caller, CODE_AUDIENCE, CODE_SECONDS)?;
        self.sign(&Claims { command, provider: provider.clone(), index: session.index, ..claims })
    }

    pub(super) fn code_claims(
        &self,
        reader: &StateReader,
        code: &str,
        verifier: &str,
    ) -> Result<Arc<Claims>, AuthError> {
        let claims = self.verify_claims(reader, code, CODE_AUDIENCE).ok().filter(|claims| {
            let is_own =
                claims.command.as_ref().is_some_and(|command| command.challenge == code_challenge(verifier));
            // The usual tolerance would double the code's lifetime.
            is_own && self.now_s() <= claims.exp
        });
        claims.ok_or(AuthError::InvalidCode)
    }

    /// Whether a token or code names this node as its signer. Verifies nothing.
    pub fn is_own(&self, token: &str) -> bool {
        signer(token.strip_prefix(SIGN_IN_TOKEN_PREFIX).unwrap_or(token)) == Some(self.node)
    }
}
