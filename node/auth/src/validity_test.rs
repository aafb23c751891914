use cluster_core::command::principal::{PasswordChange, PersonId, PrincipalCommand, SetLogin, TokenChange};
use cluster_core::record::{EntityKind, Owner};
use cluster_core::state::principal::robot_token::TokenId;

use super::super::identity::{AssumedBy, Basis};
use super::super::robot;
use super::super::test_state::{DEFAULT_ACCOUNT, TestState, account, user};
use super::Validity::{Ended, PasswordExpired, Valid};
use super::*;

fn state_with_alice() -> (TestState, Owner) {
    let mut state = TestState::new();
    state.create_user(DEFAULT_ACCOUNT, "alice", Some("$hash"));
    (state, Owner::User(account(DEFAULT_ACCOUNT), "alice".parse().expect("a name")))
}

fn check(state: &TestState, identity: &Identity, now_ms: u64) -> Validity {
    validity(&state.view, identity, now_ms).expect("a readable state")
}

fn robot(state: &TestState, id: TokenId) -> Identity {
    robot::identity(id, &robot_token::robot_token(&state.view, &id).expect("a state").expect("a token"))
}

#[test]
fn a_token_counts_from_the_moment_that_its_principals_tokens_count() {
    let (mut state, owner) = state_with_alice();
    let counts = |state: &TestState, index| {
        let token = Identity::of(user(DEFAULT_ACCOUNT, "alice"), AuthMethod::Token);
        check(state, &Identity { basis: Basis { index: Some(index), ..Basis::NONE }, ..token }, 0) == Valid
    };
    // Two tokens: of an earlier user of the same name, and issued right after the creation.
    assert!(!counts(&state, state.index - 1) && counts(&state, state.index));
    let (password, tokens) = (PasswordChange::Keep, TokenChange::Invalidate);
    state.run(PrincipalCommand::SetLogin(SetLogin { owner, password, tokens }));
    assert!(!counts(&state, state.index - 1) && counts(&state, state.index));
    state.delete(DEFAULT_ACCOUNT, EntityKind::User, "alice");
    assert!(!counts(&state, u64::MAX));
}

#[test]
fn a_robot_ends_by_the_given_time_and_outlasts_its_user_only_in_a_team() {
    let (mut state, owner) = state_with_alice();
    let ids = [1, 2].map(|number| state.create_robot(number, owner.clone(), None, Some(5000)));
    let (team, policy) = ("team/*".parse().expect("a team"), "{}".to_owned());
    state.run(PrincipalCommand::TransferRobotToken { id: ids[1], team, policy });
    let robots = ids.map(|id| robot(&state, id));
    let at = |state: &TestState, now_ms| robots.each_ref().map(|robot| check(state, robot, now_ms));
    assert_eq!([at(&state, 5000), at(&state, 5001)], [[Valid; 2], [Ended; 2]]);
    state.delete(DEFAULT_ACCOUNT, EntityKind::User, "alice");
    assert_eq!(at(&state, 0), [Ended, Valid]);
    state.run(PrincipalCommand::RevokeRobotToken { id: ids[1] });
    assert_eq!(at(&state, 0), [Ended; 2]);
}

#[test]
fn a_password_expires_only_while_its_user_is_linked() {
    let (mut state, _) = state_with_alice();
    let password = Identity::of_password(user(DEFAULT_ACCOUNT, "alice"));
    let (account, user) =
        (account(DEFAULT_ACCOUNT), "alice".parse::<proto::arn::EntityName>().expect("a name"));
    let (provider, issuer) = ("corp".parse().expect("a name"), "https://issuer.example".to_owned());
    let person = PersonId { provider, issuer, subject: "1".to_owned() };
    state.run(PrincipalCommand::LinkUser { account: account.clone(), user: user.clone(), person });
    state.run(PrincipalCommand::BeginPasswordExpiry);
    let end_ms = state.now_ms + CREDENTIALS_LAST_MS;
    assert_eq!([end_ms, end_ms + 1].map(|now_ms| check(&state, &password, now_ms)), [Valid, PasswordExpired]);
    state.run(PrincipalCommand::UnlinkUser { account, user });
    assert_eq!(check(&state, &password, u64::MAX), Valid);
}

#[test]
fn the_session_of_a_role_ends_with_the_login_that_has_assumed_it() {
    let (mut state, owner) = state_with_alice();
    let alice = Identity::of(user(DEFAULT_ACCOUNT, "alice"), AuthMethod::Signature);
    // Any other principal can stand for the role.
    let basis = Basis { index: Some(state.index), assumed_by: AssumedBy::of(&alice), ..Basis::NONE };
    let session =
        Identity { basis, ..Identity::of(Caller::Root(account(DEFAULT_ACCOUNT)), AuthMethod::Token) };
    assert_eq!((check(&state, &session, 0), AssumedBy::of(&session)), (Valid, AssumedBy::of(&alice)));
    let (password, tokens) = (PasswordChange::Keep, TokenChange::Invalidate);
    state.run(PrincipalCommand::SetLogin(SetLogin { owner, password, tokens }));
    assert_eq!(check(&state, &session, 0), Ended);
}
