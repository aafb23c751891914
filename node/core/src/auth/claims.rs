//! Claims of the tokens that this cluster issues: the principal, the purpose and the expiry. Checks against the state
//! whether a token is still valid.

use cluster_core::access::Caller;
use cluster_core::record::KeyState;
use cluster_core::state::StateResult;
use cluster_core::state::principal::robot_token::TokenId;
use cluster_core::state::principal::{access_key, principal_info, revoked, role};
use cluster_core::view::View;
use proto::arn::PrincipalArn;
use serde::{Deserialize, Serialize};

use super::identity::{AuthMethod, Identity};
use super::provider::ProviderSession;
use super::robot;
use super::scope::Grant;

/// Claims of all kinds of tokens. The audience (`aud`) tells the kinds apart.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Claims {
    pub(super) iss: String,
    pub(super) sub: String,
    pub(super) aud: String,
    pub(super) exp: u64,
    pub(super) nbf: u64,
    pub(super) iat: u64,
    pub(super) jti: String,
    pub(super) access: Vec<Grant>,
    /// In access tokens: the only registry where the token is valid. Tokens of old releases lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) registry: Option<String>,
    /// In refresh tokens: fingerprint of the password hash for which the token was issued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) password: Option<String>,
    /// In authorization tokens: the only region where the token is valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) region: Option<String>,
    /// In authorization tokens, and in access tokens issued for one: the access key that signed the request for the
    /// authorization token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<String>,
    /// In access tokens: id of the authorization token with which the client logged in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) authorization: Option<String>,
    /// In access tokens: id of the robot token with which the client logged in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) robot: Option<String>,
    /// In access tokens: whether the token was issued to a third-party scanner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) scans: bool,
    /// The provider through which the session of this token began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) provider: Option<ProviderSession>,
    /// In codes for `shoal login`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) command: Option<CommandLogin>,
    /// Log index that the issuing node had applied before it checked the login. Tokens of old releases have 0 and
    /// become invalid with the first change of their principal's login.
    #[serde(default)]
    pub(super) index: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct CommandLogin {
    /// PKCE challenge of the command.
    pub(super) challenge: String,
    /// End of the sign-in token that the command gets, in seconds since 1970.
    pub(super) expires_s: u64,
}

impl Claims {
    /// Returns the token's principal, unless it was deleted or its tokens were revoked after this one was issued.
    pub(super) fn caller<V: View>(&self, view: &V) -> StateResult<Option<Caller>, V> {
        let Some(caller) = subject(view, &self.sub)? else { return Ok(None) };
        let principal = principal_info::principal_info(view, &caller)?;
        Ok(principal.filter(|principal| self.index >= principal.tokens_valid_from_index).map(|_| caller))
    }

    /// Returns `caller` with the credential for which the token was issued, or `None` if that credential was revoked.
    pub(super) fn identity<V: View>(&self, view: &V, caller: Caller) -> StateResult<Option<Identity>, V> {
        if self.scans {
            return Ok(Some(Identity::of(caller, AuthMethod::Scanner)));
        }
        if let Some(id) = &self.authorization {
            let Some(id) = robot::parse_id(id) else { return Ok(None) };
            if !self.is_valid_authorization(view, &caller, &id)? {
                return Ok(None);
            }
        }
        let Some(id) = &self.robot else {
            let method = if caller == Caller::Anonymous { AuthMethod::Anonymous } else { AuthMethod::Token };
            return Ok(Some(Identity::of(caller, method)));
        };
        let Some(id) = robot::parse_id(id) else { return Ok(None) };
        let record = robot::valid_token(view, &id)?;
        Ok(record.map(|record| robot::identity(id, &record)).filter(|robot| robot.caller == caller))
    }

    /// Whether the authorization token `id` is still valid: neither the token nor its access key was revoked.
    pub(super) fn is_valid_authorization<V: View>(
        &self,
        view: &V,
        caller: &Caller,
        id: &TokenId,
    ) -> StateResult<bool, V> {
        if revoked::is_revoked(view, id)? {
            return Ok(false);
        }
        let Some(key) = &self.key else {
            // A role has no lasting access key. Its token expires with the session, or is revoked with all tokens of
            // the role.
            return Ok(matches!(caller, Caller::Session { .. }));
        };
        let Ok(key) = key.parse() else { return Ok(false) };
        let record = access_key::access_key(view, &key)?;
        Ok(record.is_some_and(|record| record.state == KeyState::Active && *caller == record.owner.into()))
    }
}

/// Finds the principal that the `sub` claim names.
fn subject<V: View>(view: &V, text: &str) -> StateResult<Option<Caller>, V> {
    let caller = match text.parse() {
        Ok(PrincipalArn::Root(account)) => Caller::Root(account),
        Ok(PrincipalArn::User(account, name)) => Caller::User(account, name),
        Ok(PrincipalArn::Session(account, name)) => {
            // The session's ARN does not contain the role's path.
            let role = name.as_str().split_once('/').map_or("", |(role, _)| role);
            let Some(record) = role::role_by_name(view, &account, role)? else { return Ok(None) };
            Caller::Session { account, role: record.head.name, name }
        }
        _ => Caller::Anonymous,
    };
    // A principal can be written in several forms, but tokens contain only one of them.
    Ok(Some(caller).filter(|caller| caller.to_string() == text))
}

#[cfg(test)]
mod tests {
    use cluster_core::command::principal::{PasswordChange, PrincipalCommand, SetLogin, TokenChange};
    use cluster_core::record::{EntityKind, Owner};

    use super::super::test_state::{DEFAULT_ACCOUNT, TestState, account, user};
    use super::*;

    fn claims(caller: &str, index: u64, robot: Option<&str>) -> Claims {
        Claims { sub: caller.to_owned(), robot: robot.map(str::to_owned), index, ..Claims::default() }
    }

    const ALICE: &str = "arn:aws:iam::000000000001:user/alice";

    #[test]
    fn a_token_counts_from_the_moment_that_its_principals_tokens_count() {
        let mut state = TestState::new();
        state.create_user(DEFAULT_ACCOUNT, "alice", None);
        let made = state.index;
        let counts = |state: &TestState, index| {
            let caller = claims(ALICE, index, None).caller(&state.view).expect("a readable state");
            assert!(caller.is_none() || caller == Some(user(DEFAULT_ACCOUNT, "alice")));
            caller.is_some()
        };
        // Three tokens: of an earlier user of the same name, issued right after the creation, of an old release.
        assert!(!counts(&state, made - 1) && counts(&state, made) && !counts(&state, 0));
        let owner = Owner::User(account(DEFAULT_ACCOUNT), "alice".parse().expect("a name"));
        let (password, tokens) = (PasswordChange::Keep, TokenChange::Invalidate);
        state.run(PrincipalCommand::SetLogin(SetLogin { owner, password, tokens }));
        assert!(!counts(&state, state.index - 1) && counts(&state, state.index));
        state.delete(DEFAULT_ACCOUNT, EntityKind::User, "alice");
        assert!(!counts(&state, u64::MAX), "a deleted user has no tokens");
    }

    #[test]
    fn a_token_names_its_caller_in_one_form_only() {
        let state = TestState::new();
        let caller = |text: &str| claims(text, u64::MAX, None).caller(&state.view).expect("a readable state");
        assert_eq!(caller("anonymous"), Some(Caller::Anonymous));
        assert_eq!(caller("arn:aws:iam::000000000001:root"), Some(Caller::Root(account(DEFAULT_ACCOUNT))));
        for text in ["", "root", "000000000001", "arn:aws:iam::000000000009:root", ALICE, "Anonymous"] {
            assert_eq!(caller(text), None, "{text}");
        }
    }

    #[test]
    fn a_token_of_a_robot_ends_with_it_and_is_its_owners() {
        let mut state = TestState::new();
        let root = Caller::Root(account(DEFAULT_ACCOUNT));
        let id = state.create_robot(7, Owner::Root(account(DEFAULT_ACCOUNT)), None, None);
        let proof = |state: &TestState, caller: &Caller, robot: Option<&str>| {
            let identity =
                claims("", 0, robot).identity(&state.view, caller.clone()).expect("a readable state");
            identity.map(|identity| identity.auth_method)
        };
        let shown = robot::format_id(id);
        assert_eq!(proof(&state, &root, Some(&shown)), Some(AuthMethod::RobotToken(id)));
        assert_eq!(proof(&state, &user(DEFAULT_ACCOUNT, "alice"), Some(&shown)), None);
        assert_eq!(proof(&state, &root, Some("x")), None);
        assert_eq!(proof(&state, &root, None), Some(AuthMethod::Token));
        assert_eq!(proof(&state, &Caller::Anonymous, None), Some(AuthMethod::Anonymous));
        state.run(PrincipalCommand::RevokeRobotToken { id });
        assert_eq!(proof(&state, &root, Some(&shown)), None);
    }
}
