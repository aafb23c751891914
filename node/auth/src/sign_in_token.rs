//! Sign-in tokens: passwords that expire. A node issues one after it has checked a person or a provider token. Every
//! node accepts it and none stores it.

use std::sync::Arc;

use cluster::StateReader;
use proto::oidc::SIGN_IN_TOKEN_PREFIX;
use proto::oidc::person::code_challenge;

use crate::claims::{Claims, CommandLogin};
use crate::console_session::ConsoleSession;
use crate::error::AuthError;
use crate::identity::Identity;
use crate::token::{TokenError, Tokens, signer};

const AUDIENCE: &str = "shoal-sign-in";
/// Audience of the codes that a browser hands to `shoal login`.
const CODE_AUDIENCE: &str = "shoal-code";
/// Lifetime of such a code, in seconds.
const CODE_SECONDS: u64 = 60;

impl Tokens {
    /// Issues a sign-in token that ends with `identity`. `index`: see [`Tokens::issue`].
    pub fn issue_sign_in(&self, identity: &Identity, index: u64) -> Result<String, TokenError> {
        let token = self.sign(&self.claims_for(
            identity,
            AUDIENCE,
            self.seconds_left(identity).unwrap_or(0),
            index,
        )?)?;
        Ok(format!("{SIGN_IN_TOKEN_PREFIX}{token}"))
    }

    /// Verifies the signature of a sign-in token.
    pub(super) fn sign_in_claims(&self, reader: &StateReader, token: &str) -> Result<Arc<Claims>, AuthError> {
        self.verify_claims(reader, token.strip_prefix(SIGN_IN_TOKEN_PREFIX).unwrap_or_default(), AUDIENCE)
    }

    /// Issues a code with which the holder of the PKCE verifier gets a sign-in token until the end of `session`.
    pub fn issue_code(&self, session: &ConsoleSession, challenge: String) -> Result<String, TokenError> {
        let command = Some(CommandLogin { challenge, expires_s: session.identity.expires_s.unwrap_or(0) });
        self.sign(&Claims {
            command,
            ..self.claims_for(&session.identity, CODE_AUDIENCE, CODE_SECONDS, session.index)?
        })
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
