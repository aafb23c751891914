//! Tests of decisions that follow from the policies in the state.

use std::net::IpAddr;

use cluster_core::access::Action;
use cluster_core::command::principal::{Membership, PrincipalCommand};
use cluster_core::record::{EntityKind, Owner};
use cluster_core::state::principal::robot_token::TokenId;
use runtime::telemetry::request_id::RequestId;

use super::super::scope::Grant;
use super::super::test_state::{
    DEFAULT_ACCOUNT, OTHER_ACCOUNT, TestState, account, registry, repository, statement, user,
};
use super::*;

const TEAM_REPOSITORIES: &str = "arn:aws:ecr:*:000000000001:repository/team/*";

fn client() -> ClientInfo {
    ClientInfo { address: IpAddr::from([10, 1, 1, 1]), tls: false, request_id: RequestId::next() }
}

fn authorizer(anonymous_pull: bool) -> Authorizer {
    // No test reads the audit log, so its folder may go.
    let folder = tempfile::tempdir().expect("a folder");
    Authorizer::new(
        AccessSettings { anonymous_pull, default_registry: registry(DEFAULT_ACCOUNT), organization_id: None },
        Arc::new(AuditLog::open(folder.path().to_owned(), 1 << 20).expect("an audit log")),
        Arc::new(ClusterClock::new(|| 0)),
    )
}

fn pull(name: &str) -> Permission {
    Permission::for_action(Action::ReadManifest, repository(DEFAULT_ACCOUNT, name))
}

fn push(name: &str) -> Permission {
    Permission::for_action(Action::PutManifest, repository(DEFAULT_ACCOUNT, name))
}

fn with_password(caller: Caller) -> Identity {
    Identity::of(caller, AuthMethod::Password)
}

fn robot(caller: Caller, id: TokenId) -> Identity {
    Identity::of(caller, AuthMethod::RobotToken(id))
}

fn with_scopes(caller: Caller, scopes: &[&str]) -> Identity {
    let grants = Grant::intersect(scopes.iter().copied(), |_, _| true);
    Identity { grants: Some(grants), ..Identity::of(caller, AuthMethod::Token) }
}

fn check(
    authorizer: &Authorizer,
    state: &TestState,
    identity: &Identity,
    permission: &Permission,
) -> AccessResult {
    authorizer.check(&state.view, identity, client(), permission).expect("a readable state")
}

#[test]
fn a_user_may_what_its_own_and_its_groups_policies_allow() {
    let (mut state, authorizer) = (TestState::new(), authorizer(false));
    state.create_user(DEFAULT_ACCOUNT, "dev/alice", None);
    let alice = with_password(user(DEFAULT_ACCOUNT, "dev/alice"));
    assert_eq!(
        check(&authorizer, &state, &alice, &pull("team/app")),
        AccessResult::Denied,
        "nothing is allowed"
    );
    state.put_policy(
        DEFAULT_ACCOUNT,
        EntityKind::User,
        "dev/alice",
        &statement("Allow", "ecr:BatchGetImage", TEAM_REPOSITORIES),
    );
    assert_eq!(check(&authorizer, &state, &alice, &pull("team/app")), AccessResult::Allowed);
    assert_eq!(check(&authorizer, &state, &alice, &pull("other/app")), AccessResult::Denied);
    assert_eq!(check(&authorizer, &state, &alice, &push("team/app")), AccessResult::Denied);
    state.create_group(DEFAULT_ACCOUNT, "pushers", "dev/alice");
    state.put_policy(
        DEFAULT_ACCOUNT,
        EntityKind::Group,
        "pushers",
        &statement("Allow", "ecr:PutImage", TEAM_REPOSITORIES),
    );
    assert_eq!(check(&authorizer, &state, &alice, &push("team/app")), AccessResult::Allowed);
    state.put_policy(
        DEFAULT_ACCOUNT,
        EntityKind::Group,
        "pushers",
        &statement("Deny", "ecr:*", TEAM_REPOSITORIES),
    );
    assert_eq!(
        check(&authorizer, &state, &alice, &pull("team/app")),
        AccessResult::Denied,
        "a group's denial wins"
    );
    state.set_member(DEFAULT_ACCOUNT, "pushers", "dev/alice", Membership::None);
    assert_eq!(
        check(&authorizer, &state, &alice, &pull("team/app")),
        AccessResult::Allowed,
        "alice left the group"
    );
}

#[test]
fn who_is_not_there_any_more_is_nobody() {
    let (mut state, authorizer) = (TestState::new(), authorizer(false));
    state.create_user(DEFAULT_ACCOUNT, "alice", None);
    state.put_policy(DEFAULT_ACCOUNT, EntityKind::User, "alice", &statement("Allow", "*", "*"));
    let alice = with_password(user(DEFAULT_ACCOUNT, "alice"));
    assert_eq!(check(&authorizer, &state, &alice, &push("a")), AccessResult::Allowed);
    state.delete(DEFAULT_ACCOUNT, EntityKind::User, "alice");
    assert_eq!(check(&authorizer, &state, &alice, &push("a")), AccessResult::LoginNeeded);
    state.create_user(DEFAULT_ACCOUNT, "alice", None);
    assert_eq!(
        check(&authorizer, &state, &alice, &push("a")),
        AccessResult::Denied,
        "a new alice has no policies"
    );
    let nobodys_root = with_password(Caller::Root(account("000000000009")));
    assert_eq!(check(&authorizer, &state, &nobodys_root, &pull("a")), AccessResult::LoginNeeded);
}

#[test]
fn roots_may_all_in_their_own_account() {
    let (state, authorizer) = (TestState::new(), authorizer(false));
    let [own, other] = [DEFAULT_ACCOUNT, OTHER_ACCOUNT].map(|of| with_password(Caller::Root(account(of))));
    for action in Action::ALL {
        let wanted = Permission::for_action(action, repository(DEFAULT_ACCOUNT, "a"));
        assert_eq!(check(&authorizer, &state, &own, &wanted), AccessResult::Allowed, "{action:?}");
        let expected = if action == Action::Connect { AccessResult::Allowed } else { AccessResult::Denied };
        assert_eq!(check(&authorizer, &state, &other, &wanted), expected, "{action:?}");
    }
}

#[test]
fn another_accounts_user_needs_the_owners_word_too() {
    let (mut state, authorizer) = (TestState::new(), authorizer(false));
    state.create_user(OTHER_ACCOUNT, "bob", None);
    state.put_policy(OTHER_ACCOUNT, EntityKind::User, "bob", &statement("Allow", "*", "*"));
    let bob = with_password(user(OTHER_ACCOUNT, "bob"));
    let own = Permission::for_action(Action::PutManifest, repository(OTHER_ACCOUNT, "a"));
    assert_eq!(check(&authorizer, &state, &bob, &own), AccessResult::Allowed);
    for wanted in [
        pull("a"),
        Permission::for_action(Action::ManageCluster, Resource::Registry(registry(DEFAULT_ACCOUNT))),
    ] {
        assert_eq!(check(&authorizer, &state, &bob, &wanted), AccessResult::Denied, "{wanted:?}");
    }
}

#[test]
fn anonymous_callers_are_asked_to_log_in_or_read_what_is_open() {
    let state = TestState::new();
    for (authorizer, reads) in
        [(authorizer(false), AccessResult::LoginNeeded), (authorizer(true), AccessResult::Allowed)]
    {
        assert_eq!(check(&authorizer, &state, &Identity::ANONYMOUS, &pull("a")), reads);
        assert_eq!(check(&authorizer, &state, &Identity::ANONYMOUS, &push("a")), AccessResult::LoginNeeded);
        let token = with_scopes(Caller::Anonymous, &["repository:b:pull"]);
        assert_eq!(
            check(&authorizer, &state, &token, &pull("a")),
            reads,
            "a token allows no less than an anonymous caller has"
        );
    }
}

#[test]
fn a_token_narrows_to_its_scopes_and_never_widens() {
    let (mut state, closed) = (TestState::new(), authorizer(false));
    state.create_user(DEFAULT_ACCOUNT, "alice", None);
    let statement = statement("Allow", "ecr:*", TEAM_REPOSITORIES);
    state.put_policy(DEFAULT_ACCOUNT, EntityKind::User, "alice", &statement);
    let scopes = ["repository:team/app:pull", "repository:other/app:pull,push"];
    let alice = with_scopes(user(DEFAULT_ACCOUNT, "alice"), &scopes);
    assert_eq!(check(&closed, &state, &alice, &pull("team/app")), AccessResult::Allowed);
    assert_eq!(check(&closed, &state, &alice, &push("team/app")), AccessResult::InsufficientScope);
    assert_eq!(check(&closed, &state, &alice, &pull("team/b")), AccessResult::InsufficientScope);
    assert_eq!(check(&closed, &state, &alice, &push("other/app")), AccessResult::Denied);
    let connect = Permission::for_action(Action::Connect, Resource::Registry(registry(DEFAULT_ACCOUNT)));
    assert_eq!(check(&closed, &state, &alice, &connect), AccessResult::Allowed);
    assert_eq!(
        check(&authorizer(true), &state, &alice, &pull("team/b")),
        AccessResult::Allowed,
        "open to all"
    );
}

#[test]
fn a_robot_token_narrows_its_owner_until_it_ends() {
    let (mut state, authorizer) = (TestState::new(), authorizer(false));
    state.create_user(DEFAULT_ACCOUNT, "alice", None);
    state.put_policy(
        DEFAULT_ACCOUNT,
        EntityKind::User,
        "alice",
        &statement("Allow", "ecr:*", TEAM_REPOSITORIES),
    );
    let (alice, root) = (user(DEFAULT_ACCOUNT, "alice"), Caller::Root(account(DEFAULT_ACCOUNT)));
    let owner = Owner::User(account(DEFAULT_ACCOUNT), "alice".parse().expect("a name"));
    let reads = statement("Allow", "ecr:BatchGetImage", "*");
    let narrow = robot(alice.clone(), state.create_robot(1, owner.clone(), Some(&reads), Some(5000)));
    let whole = robot(alice, state.create_robot(2, owner, None, None));
    let of_root = state.create_robot(3, Owner::Root(account(DEFAULT_ACCOUNT)), Some(&reads), None);
    let of_root = robot(root, of_root);
    for (identity, name, pulls, pushes) in [
        (&narrow, "team/app", AccessResult::Allowed, AccessResult::Denied),
        (&narrow, "other/app", AccessResult::Denied, AccessResult::Denied),
        (&whole, "team/app", AccessResult::Allowed, AccessResult::Allowed),
        (&whole, "other/app", AccessResult::Denied, AccessResult::Denied),
        (&of_root, "other/app", AccessResult::Allowed, AccessResult::Denied),
    ] {
        assert_eq!(check(&authorizer, &state, identity, &pull(name)), pulls, "{identity:?} {name}");
        assert_eq!(check(&authorizer, &state, identity, &push(name)), pushes, "{identity:?} {name}");
    }

    state.run(PrincipalCommand::RevokeRobotToken { id: [2; 16] });
    assert_eq!(check(&authorizer, &state, &whole, &pull("team/app")), AccessResult::LoginNeeded);
}

#[test]
fn policies_may_ask_where_a_request_comes_from_and_whose_it_is() {
    let (mut state, authorizer) = (TestState::new(), authorizer(false));
    state.create_user(DEFAULT_ACCOUNT, "dev/alice", None);
    let alice = with_password(user(DEFAULT_ACCOUNT, "dev/alice"));
    let mapped: IpAddr = "::ffff:10.1.1.1".parse().expect("an address");
    let (secure, outside) =
        (ClientInfo { tls: true, ..client() }, ClientInfo { address: [8, 8, 8, 8].into(), ..client() });
    for (operator, key, value, asked, expected) in [
        ("IpAddress", "aws:SourceIp", "10.0.0.0/8", client(), AccessResult::Allowed),
        (
            "IpAddress",
            "aws:SourceIp",
            "10.0.0.0/8",
            ClientInfo { address: mapped, ..client() },
            AccessResult::Allowed,
        ),
        ("IpAddress", "aws:SourceIp", "10.0.0.0/8", outside, AccessResult::Denied),
        ("Bool", "aws:SecureTransport", "true", secure, AccessResult::Allowed),
        ("Bool", "aws:SecureTransport", "true", client(), AccessResult::Denied),
        ("DateGreaterThan", "aws:CurrentTime", "2020-01-01T00:00:00Z", client(), AccessResult::Allowed),
        ("DateLessThan", "aws:CurrentTime", "2020-01-01T00:00:00Z", client(), AccessResult::Denied),
        ("NumericGreaterThan", "aws:EpochTime", "1577836800", client(), AccessResult::Allowed),
        ("StringEquals", "aws:username", "alice", client(), AccessResult::Allowed),
        ("StringEquals", "aws:PrincipalType", "User", client(), AccessResult::Allowed),
        (
            "ArnEquals",
            "aws:PrincipalArn",
            "arn:aws:iam::000000000001:user/dev/alice",
            client(),
            AccessResult::Allowed,
        ),
        ("StringEquals", "aws:PrincipalAccount", OTHER_ACCOUNT, client(), AccessResult::Denied),
    ] {
        let text = format!(
            r#"{{"Statement":{{"Effect":"Allow","Action":"*","Resource":"*","Condition":{{"{operator}":{{"{key}":"{value}"}}}}}}}}"#
        );
        state.put_policy(DEFAULT_ACCOUNT, EntityKind::User, "dev/alice", &text);
        let verdict = authorizer.check(&state.view, &alice, asked, &pull("a")).expect("a readable state");
        assert_eq!(verdict, expected, "{operator} {key} {value} {asked:?}");
    }
}

#[test]
fn a_policy_may_speak_of_the_tag_that_is_moved() {
    let (mut state, authorizer) = (TestState::new(), authorizer(false));
    state.create_user(DEFAULT_ACCOUNT, "alice", None);
    let text = r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"StringLike":{"shoal:ImageTag":"dev-*"}}}}"#;
    state.put_policy(DEFAULT_ACCOUNT, EntityKind::User, "alice", text);
    let alice = with_password(user(DEFAULT_ACCOUNT, "alice"));
    let tag = |text: &str| push("a").with_tag(text.parse().expect("a tag"));
    assert_eq!(check(&authorizer, &state, &alice, &tag("dev-1")), AccessResult::Allowed);
    assert_eq!(check(&authorizer, &state, &alice, &tag("v1")), AccessResult::Denied);
    assert_eq!(check(&authorizer, &state, &alice, &push("a")), AccessResult::Denied, "the push has no tag");
}

#[test]
fn the_cluster_is_for_root_and_whom_a_policy_of_the_default_account_lets() {
    let (mut state, authorizer) = (TestState::new(), authorizer(true));
    let manage = Permission::for_action(Action::ManageCluster, Resource::Registry(registry(DEFAULT_ACCOUNT)));
    let metrics = Permission::for_action(Action::ReadMetrics, Resource::Registry(registry(DEFAULT_ACCOUNT)));
    state.create_user(DEFAULT_ACCOUNT, "prometheus", None);
    state.put_policy(
        DEFAULT_ACCOUNT,
        EntityKind::User,
        "prometheus",
        &statement("Allow", "shoal:ReadMetrics", "*"),
    );
    let prometheus = with_password(user(DEFAULT_ACCOUNT, "prometheus"));
    assert_eq!(check(&authorizer, &state, &prometheus, &metrics), AccessResult::Allowed);
    assert_eq!(check(&authorizer, &state, &prometheus, &manage), AccessResult::Denied);
    state.put_policy(
        DEFAULT_ACCOUNT,
        EntityKind::User,
        "prometheus",
        &statement("Allow", "shoal:*", TEAM_REPOSITORIES),
    );
    assert_eq!(
        check(&authorizer, &state, &prometheus, &metrics),
        AccessResult::Denied,
        "only for repositories"
    );
    assert_eq!(check(&authorizer, &state, &Identity::ANONYMOUS, &metrics), AccessResult::LoginNeeded);
    let scoped = with_scopes(Caller::Root(account(DEFAULT_ACCOUNT)), &["registry:catalog:*"]);
    assert_eq!(
        check(&authorizer, &state, &scoped, &manage),
        AccessResult::InsufficientScope,
        "no scope covers it"
    );
}

#[test]
fn operations_of_ecrs_api_are_actions_by_themselves() {
    let (mut state, authorizer) = (TestState::new(), authorizer(true));
    state.create_user(DEFAULT_ACCOUNT, "alice", None);
    let alice = Identity::of(user(DEFAULT_ACCOUNT, "alice"), AuthMethod::Signature);
    let operation =
        |name: &str, resource| Permission::for_operation(name.parse().expect("an action"), resource);
    let log_in = operation("ecr:GetAuthorizationToken", Resource::Registry(registry(DEFAULT_ACCOUNT)));
    let describe = operation("ecr:DescribeImages", repository(DEFAULT_ACCOUNT, "team/app"));
    assert_eq!(check(&authorizer, &state, &alice, &log_in), AccessResult::Denied, "test A12");
    assert_eq!(
        check(&authorizer, &state, &alice, &describe),
        AccessResult::Denied,
        "anonymous pulls do not include this operation"
    );
    state.put_policy(
        DEFAULT_ACCOUNT,
        EntityKind::User,
        "alice",
        &statement("Allow", "ecr:Describe*", TEAM_REPOSITORIES),
    );
    assert_eq!(check(&authorizer, &state, &alice, &describe), AccessResult::Allowed);
    let catalog = operation("ecr:DescribeRepositories", Resource::Registry(registry(DEFAULT_ACCOUNT)));
    assert_eq!(
        check(&authorizer, &state, &alice, &catalog),
        AccessResult::Denied,
        "a team's policy does not cover all repositories"
    );
}

#[test]
fn denials_and_changes_are_noted_once_with_their_reason_and_questions_and_reads_are_not() {
    let mut state = TestState::new();
    let directory = tempfile::tempdir().expect("a directory");
    let audit = Arc::new(AuditLog::open(directory.path().to_owned(), 0).expect("opened"));
    let access_settings = AccessSettings {
        anonymous_pull: false,
        default_registry: registry(DEFAULT_ACCOUNT),
        organization_id: None,
    };
    let authorizer = Authorizer::new(access_settings, audit.clone(), Arc::new(ClusterClock::new(|| 0)));
    state.create_user(DEFAULT_ACCOUNT, "alice", None);
    state.put_policy(
        DEFAULT_ACCOUNT,
        EntityKind::User,
        "alice",
        &statement("Deny", "ecr:PutImage", TEAM_REPOSITORIES),
    );
    let (alice, root) = (
        with_password(user(DEFAULT_ACCOUNT, "alice")),
        with_password(Caller::Root(account(DEFAULT_ACCOUNT))),
    );
    let tagged = push("team/app").with_tag("v1".parse().expect("a tag"));
    for (identity, wanted, verdict) in [
        (&alice, &tagged, AccessResult::Denied),
        (&Identity::ANONYMOUS, &tagged, AccessResult::LoginNeeded),
        (&root, &pull("team/app"), AccessResult::Allowed),
        (&root, &push("team/app"), AccessResult::Allowed),
    ] {
        assert_eq!(check(&authorizer, &state, identity, wanted), verdict, "without an audit entry");
        let asked = authorizer.authorize(&state.view, identity, client(), wanted);
        assert_eq!(asked.expect("a readable state"), verdict);
    }
    let started = std::time::Instant::now();
    while audit.counts().0 < 2 {
        assert!(started.elapsed() < std::time::Duration::from_secs(60), "the entries were not written");
        std::thread::yield_now();
    }
    let entries = audit.read(0, None).expect("readable").entries;
    let [denied, changed] = entries.as_slice() else { panic!("{entries:?}") };
    assert_eq!(denied.principal, "arn:aws:iam::000000000001:user/alice");
    assert_eq!((denied.action.as_str(), denied.tag.as_deref()), ("ecr:PutImage", Some("v1")));
    assert_eq!(denied.resource, "arn:aws:ecr:home:000000000001:repository/team/app");
    assert_eq!(denied.source, "10.1.1.1");
    assert_eq!(denied.reason, "denied: explicit deny in statement 0 of identity policy \"p\"");
    assert!(!denied.is_allowed && changed.is_allowed && changed.tag.is_none());
    assert_eq!(changed.reason, "allowed: root of the account that owns the resource");
}

#[test]
fn a_page_of_visible_repositories_is_short_only_at_the_end_or_after_the_deadline() {
    let (mut state, authorizer) = (TestState::new(), authorizer(false));
    for name in
        (0..450).map(|number| format!("other/{number}")).chain(["a".to_owned(), "team/app".to_owned()])
    {
        state.create_repository(&name);
    }
    state.create_user(DEFAULT_ACCOUNT, "alice", None);
    let text = r#"{"Statement":{"Effect":"Allow","Action":"ecr:*","NotResource":"arn:aws:ecr:*:*:repository/other/*"}}"#;
    state.put_policy(DEFAULT_ACCOUNT, EntityKind::User, "alice", text);
    let (alice, registry) = (with_password(user(DEFAULT_ACCOUNT, "alice")), registry(DEFAULT_ACCOUNT));
    let page = |after, limit, seconds| {
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(seconds);
        let search = cluster_core::state::repository::NameSearch { prefix: "", substring: "", after, limit };
        let page = authorizer.visible_until(&state.view, &alice, client(), &registry, search, deadline);
        let names = |names: Vec<proto::name::RepositoryName>| {
            names.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        page.expect("a readable state").map(|page| (names(page.items), page.more))
    };
    assert_eq!(page(None, 2, 3600), Some(("a team/app".to_owned(), false)));
    assert_eq!(page(None, 1, 3600), Some(("a".to_owned(), true)));
    assert_eq!(page(None, 2, 0), Some(("a".to_owned(), true)));
    assert_eq!(page(Some("a"), 2, 0), None, "an empty page would end the list too early");
}

#[test]
fn a_condition_tests_the_id_of_a_user_but_not_of_its_successor() {
    let (mut state, authorizer) = (TestState::new(), authorizer(false));
    let alice = with_password(user(DEFAULT_ACCOUNT, "alice"));
    let id = alice.caller.user_id(1000);
    let text = format!(
        r#"{{"Statement":{{"Effect":"Allow","Action":"*","Resource":"*","Condition":{{"StringEquals":{{"aws:userid":"{id}"}}}}}}}}"#
    );
    for expected in [AccessResult::Allowed, AccessResult::Denied] {
        state.create_user(DEFAULT_ACCOUNT, "alice", None);
        state.put_policy(DEFAULT_ACCOUNT, EntityKind::User, "alice", &text);
        assert_eq!(check(&authorizer, &state, &alice, &pull("a")), expected);
        let explained = authorizer.explain(&state.view, alice.caller.clone(), &pull("a"), Context::default());
        let (is_allowed, _) = explained.expect("a readable state").expect("a user");
        assert_eq!(is_allowed, expected == AccessResult::Allowed);
        state.delete(DEFAULT_ACCOUNT, EntityKind::User, "alice");
        state.advance_time(1);
    }
}
