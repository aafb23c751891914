//! Claims of the tokens that this cluster issues: the principal, the purpose and the expiry.

use std::net::IpAddr;

use cluster_core::access::Caller;
use cluster_core::state::StateResult;
use cluster_core::state::principal::{robot_token, role};
use cluster_core::view::View;
use proto::arn::PrincipalArn;
use serde::{Deserialize, Serialize};

use crate::identity::{AssumedBy, AuthMethod, Basis, Identity};
use crate::provider::ProviderSession;
use crate::robot;
use crate::scope::Grant;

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
    /// In access tokens: the only registry where the token is valid.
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
    /// See [`Basis::assumed_by`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) assumed_by: Option<Box<AssumedBy>>,
    /// Whether the login for which the token was issued began with a password.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) by_password: bool,
    /// In download tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) requester: Option<Requester>,
    /// In codes for `shoal login`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) command: Option<CommandLogin>,
    /// Log index that the issuing node had applied before it checked the login.
    pub(super) index: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct CommandLogin {
    /// PKCE challenge of the command.
    pub(super) challenge: String,
    /// End of the sign-in token that the command gets, in seconds since 1970.
    pub(super) expires_s: u64,
}

/// Caller that asked for a download token, with the values of its connection that policies can test.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Requester {
    pub(super) caller: String,
    pub(super) address: IpAddr,
    pub(super) tls: bool,
}

impl Claims {
    /// Returns the login that the token stands for, valid or not. `None`: the token names nobody who exists.
    pub(super) fn identity<V: View>(
        &self,
        view: &V,
        auth_method: AuthMethod,
    ) -> StateResult<Option<Identity>, V> {
        let name = self.requester.as_ref().map_or(&self.sub, |requester| &requester.caller);
        let identity = match &self.robot {
            Some(id) => {
                let Some(id) = robot::parse_id(id) else { return Ok(None) };
                // A token that was given to a team meanwhile has another caller.
                let record = robot_token::robot_token(view, &id)?;
                let identity = record.as_ref().map(|record| robot::identity(id, record));
                identity.filter(|robot| {
                    matches!(robot.caller, Caller::TeamRobot { .. }) || robot.caller.to_string() == *name
                })
            }
            None => subject(view, name)?.map(|caller| match caller {
                _ if self.scans => Identity::of(caller, AuthMethod::Scanner),
                Caller::Anonymous => Identity::ANONYMOUS,
                caller => Identity::of(caller, auth_method),
            }),
        };
        let expires_s = Some(self.command.as_ref().map_or(self.exp, |command| command.expires_s));
        let with_basis =
            |(identity, basis)| Identity { basis, provider: self.provider.clone(), expires_s, ..identity };
        Ok(identity.zip(self.basis()).map(with_basis))
    }

    /// `None`: an id is not valid.
    fn basis(&self) -> Option<Basis> {
        let token =
            self.authorization.as_deref().map(robot::parse_id).map_or(Some(None), |id| id.map(Some))?;
        let key = self.key.as_deref().map(str::parse).transpose().ok()?;
        Some(Basis {
            index: Some(self.index),
            token,
            key,
            is_password: self.by_password || self.password.is_some(),
            assumed_by: self.assumed_by.clone(),
        })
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
    use cluster_core::record::Owner;

    use super::super::test_state::{DEFAULT_ACCOUNT, TestState, account};
    use super::*;

    const ROOT: &str = "arn:aws:iam::000000000001:root";

    fn identity(state: &TestState, caller: &str, robot: Option<&str>) -> Option<Identity> {
        let claims = Claims { sub: caller.to_owned(), robot: robot.map(str::to_owned), ..Claims::default() };
        claims.identity(&state.view, AuthMethod::Token).expect("a readable state")
    }

    #[test]
    fn a_token_names_its_caller_in_one_form_only() {
        let state = TestState::new();
        let caller = |text: &str| identity(&state, text, None).map(|identity| identity.caller);
        assert_eq!(caller("anonymous"), Some(Caller::Anonymous));
        assert_eq!(caller(ROOT), Some(Caller::Root(account(DEFAULT_ACCOUNT))));
        for text in ["", "root", "000000000001", "arn:aws:iam::000000000001:team-robot/a/*/ci", "Anonymous"] {
            assert_eq!(caller(text), None, "{text}");
        }
    }

    #[test]
    fn a_token_of_a_robot_is_its_owners() {
        let mut state = TestState::new();
        let id = state.create_robot(7, Owner::Root(account(DEFAULT_ACCOUNT)), None, None);
        let method = |caller, robot| identity(&state, caller, robot).map(|identity| identity.auth_method);
        let shown = robot::format_id(id);
        assert_eq!(method(ROOT, Some(&shown)), Some(AuthMethod::RobotToken(id)));
        assert_eq!(method("arn:aws:iam::000000000001:user/alice", Some(&shown)), None);
        assert_eq!(method(ROOT, Some("x")), None);
        assert_eq!(method(ROOT, None), Some(AuthMethod::Token));
        assert_eq!(method("anonymous", None), Some(AuthMethod::Anonymous));
    }
}
