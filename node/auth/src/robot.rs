//! Robot tokens as Basic credentials for docker.
//!
//! The user name is `robot$` and the token's id in 32 hexadecimal digits. The password is the token's secret: 32 bytes
//! in URL-safe base64 without padding. No name of a user contains `$`, so the two cannot be confused.

use argon2::password_hash::phc::Output;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_core::access::Caller;
use cluster_core::record::{Owner, RobotTokenRecord};
use cluster_core::state::StateResult;
use cluster_core::state::principal::robot_token::{self, TokenId};
use cluster_core::view::View;
use proto::digest::{Algorithm, Digest};
use proto::identity::AccountId;

use crate::identity::{AuthMethod, Basis, Identity, ROOT_USER};
use crate::provider::ProviderSession;
use crate::secret::Secret;

/// Prefix of the user names of robot tokens.
const USER_NAME_PREFIX: &str = "robot$";
/// Length of a secret, in bytes.
pub const SECRET_SIZE: usize = 32;
/// Maximum length of a token's name in its ARN, in characters. Every event of the robot stores the ARN.
const MAX_NAME_IN_ARN: usize = 64;

/// Returns the id of the robot token that a user name stands for, if it has that form.
pub(super) fn id_from_user_name(user: &str) -> Option<TokenId> {
    parse_id(user.strip_prefix(USER_NAME_PREFIX)?)
}

/// Whether this is the name of one of Harbor's robots, such as `robot$team+ci`.
pub fn is_adoptable(user: &str) -> bool {
    user.strip_prefix(USER_NAME_PREFIX).is_some_and(|name| !name.is_empty() && parse_id(name).is_none())
}

/// Returns the id and the secret of the token that stands for a robot of Harbor. Both follow from its login there, so
/// that existing pull secrets keep working.
pub fn adopted(account: &AccountId, name: &str, password: &str) -> (TokenId, [u8; SECRET_SIZE]) {
    let hash = |text: String| Digest::of(Algorithm::Sha256, text.as_bytes());
    let (mut id, mut secret) = (TokenId::default(), [0; SECRET_SIZE]);
    id.copy_from_slice(&hash(format!("{account}/{name}")).hash()[..size_of::<TokenId>()]);
    secret.copy_from_slice(hash(format!("{name}:{password}")).hash());
    (id, secret)
}

/// Parses an id of 32 hexadecimal digits.
pub fn parse_id(text: &str) -> Option<TokenId> {
    let is_id = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    u128::from_str_radix(text, 16).ok().filter(|_| is_id).map(u128::to_be_bytes)
}

/// Formats an id so that [`parse_id`] reads it.
pub fn format_id(id: TokenId) -> String {
    format!("{:032x}", u128::from_be_bytes(id))
}

/// Returns the user name for Basic credentials.
pub fn user_name(id: TokenId) -> String {
    format!("{USER_NAME_PREFIX}{}", format_id(id))
}

/// Returns the ARN under which a token appears in events and the audit log, such as `…:robot/alice/ci`. Names of tokens
/// are free text, so characters such as `:` and `/` become `_`: otherwise a token could pass for another principal.
pub(super) fn arn(owner: &Owner, name: &str) -> String {
    let user = match owner {
        Owner::Root(_) => ROOT_USER,
        Owner::User(_, user) => user.name(),
    };
    format!("arn:aws:iam::{}:robot/{user}/{}", owner.account(), name_in_arn(name))
}

/// Returns a function that says whether the author of an event is `caller`, or one of its own tokens.
pub fn is_by(caller: &Caller) -> impl Fn(&str) -> bool + use<> {
    let tokens = match caller {
        Caller::Root(account) => Some(arn(&Owner::Root(account.clone()), "")),
        Caller::User(account, name) => Some(arn(&Owner::User(account.clone(), name.clone()), "")),
        _ => None,
    };
    let own = caller.to_string();
    move |author| author == own || tokens.as_ref().is_some_and(|start| author.starts_with(start))
}

fn name_in_arn(name: &str) -> String {
    let plain = |c: char| if c.is_alphanumeric() || "+=,.@_-".contains(c) { c } else { '_' };
    name.chars().take(MAX_NAME_IN_ARN).map(plain).collect()
}

/// Returns the password for Basic credentials, and the hash that is stored.
pub fn credentials(secret: &[u8; SECRET_SIZE]) -> (String, [u8; 32]) {
    let mut hash = [0; 32];
    hash.copy_from_slice(Digest::of(Algorithm::Sha256, secret).hash());
    (URL_SAFE_NO_PAD.encode(secret), hash)
}

/// Returns the token, expired or not, if `password` is its secret.
pub(super) fn token_with_secret<V: View>(
    view: &V,
    id: &TokenId,
    password: &Secret,
) -> StateResult<Option<RobotTokenRecord>, V> {
    let record = robot_token::robot_token(view, id)?;
    let is_correct = is_secret(password, record.as_ref().map_or(&[0; 32], |record| &record.secret_hash.0));
    Ok(record.filter(|_| is_correct))
}

/// Whether `password` is the secret with this hash. Compares in constant time.
fn is_secret(password: &Secret, wanted: &[u8; 32]) -> bool {
    let secret = URL_SAFE_NO_PAD.decode(password.expose()).ok().filter(|secret| secret.len() == SECRET_SIZE);
    let found = Digest::of(Algorithm::Sha256, secret.as_deref().unwrap_or_default());
    let outputs = Output::new(found.hash()).ok().zip(Output::new(wanted).ok());
    secret.is_some() && outputs.is_some_and(|(found, wanted)| found == wanted)
}

/// Returns the identity of a caller that has logged in with this token. That of a personal token has the basis and the
/// provider of the session that made it, and so ends when all such sessions do.
pub fn identity(id: TokenId, token: &RobotTokenRecord) -> Identity {
    let (caller, arn) = match &token.team {
        Some(team) => {
            let name = format!("{team}/{}", name_in_arn(&token.name));
            let caller = Caller::TeamRobot { account: token.owner.account().clone(), name };
            (caller.clone(), caller.to_string())
        }
        None => (token.owner.clone().into(), arn(&token.owner, &token.name)),
    };
    let identity = Identity { robot_arn: Some(arn), ..Identity::of(caller, AuthMethod::RobotToken(id)) };
    let Some(personal) = &token.personal else { return identity };
    let provider = personal.provider.clone().map(|name| ProviderSession {
        account: token.owner.account().clone(),
        name,
        generation: personal.provider_generation.clone(),
    });
    Identity { basis: Basis { index: Some(personal.login_index), ..Basis::NONE }, provider, ..identity }
}

#[cfg(test)]
mod tests {
    use cluster_core::record::EntityKind;

    use super::super::test_state::{DEFAULT_ACCOUNT, TestState, account, user};
    use super::*;

    #[test]
    fn a_user_name_is_a_robots_in_one_form_only() {
        let id = [0xab; 16];
        assert_eq!(id_from_user_name(&format!("robot${}", format_id(id))), Some(id));
        for other in ["robot$", "robot$ab", "robot", "root", "AWS", "000000000000/root"] {
            assert_eq!(id_from_user_name(other), None, "{other}");
        }
        for id in ["+b".repeat(16), "ab".repeat(17), "é".repeat(16)] {
            assert_eq!(id_from_user_name(&format!("robot${id}")), None, "{id}");
        }
    }

    #[test]
    fn the_name_of_a_robot_cannot_pass_for_another_principal() {
        let alice = Owner::User(account(DEFAULT_ACCOUNT), "dev/alice".parse().expect("a name"));
        assert_eq!(arn(&alice, "nightly-build"), "arn:aws:iam::000000000001:robot/alice/nightly-build");
        assert_eq!(arn(&alice, "a b:user/bob"), "arn:aws:iam::000000000001:robot/alice/a_b_user_bob");
        assert_eq!(arn(&alice, &"é".repeat(200)), arn(&alice, &"é".repeat(MAX_NAME_IN_ARN)));
    }

    #[test]
    fn the_secret_fits_and_nothing_else_does() {
        let mut hash = [0; 32];
        hash.copy_from_slice(Digest::of(Algorithm::Sha256, &[7; SECRET_SIZE]).hash());
        let secret = |bytes: &[u8]| Secret::new(URL_SAFE_NO_PAD.encode(bytes));
        assert!(is_secret(&secret(&[7; SECRET_SIZE]), &hash));
        for other in [&[8; SECRET_SIZE][..], &[7; 31], &[7; 33], b""] {
            assert!(!is_secret(&secret(other), &hash), "{other:?}");
        }
        let mut none = [0; 32];
        none.copy_from_slice(Digest::of(Algorithm::Sha256, b"").hash());
        assert!(
            !is_secret(&Secret::new("!".to_owned()), &none),
            "an invalid secret does not equal an empty one"
        );
    }

    #[test]
    fn a_token_is_found_only_with_its_secret_and_is_deleted_with_its_user() {
        let mut state = TestState::new();
        state.create_user(DEFAULT_ACCOUNT, "alice", None);
        let id = state.create_robot(
            1,
            Owner::User(account(DEFAULT_ACCOUNT), "alice".parse().expect("a name")),
            None,
            None,
        );
        let caller = |state: &TestState, id: TokenId, secret: u8| {
            let password = Secret::new(URL_SAFE_NO_PAD.encode([secret; SECRET_SIZE]));
            let token = token_with_secret(&state.view, &id, &password).expect("a readable state");
            token.map(|token| identity(id, &token).caller)
        };
        assert_eq!(caller(&state, id, 1), Some(user(DEFAULT_ACCOUNT, "alice")));
        assert_eq!((caller(&state, id, 2), caller(&state, [9; 16], 9)), (None, None));
        state.delete(DEFAULT_ACCOUNT, EntityKind::User, "alice");
        assert_eq!(caller(&state, id, 1), None);
    }
}
