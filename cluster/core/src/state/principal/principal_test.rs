//! Tests what each command about principals does and refuses.

use proto::arn::SessionName;
use proto::credential::AccessKeyId;
use proto::identity::AccountId;

use super::super::{Page, apply as apply_batch, cluster};
use super::*;
use crate::access::policy::Caller;
use crate::command::principal::*;
use crate::command::{Batch, Command, Limit, PrincipalRefusal, ResourceKind};
use crate::record::{
    EncryptedSecret, Entity, KeyState, Owner, Record, Redacted, RobotTokenRecord, UserRecord,
};
use crate::view::{MemoryView, ViewMut};

#[path = "principal_model_test.rs"]
mod model;
#[path = "principal_world_test.rs"]
mod test_cluster;

use test_cluster::*;

#[test]
fn the_default_account_is_there_from_the_start_and_others_are_made() {
    let mut cluster = TestCluster::new();
    let default = account::account(&cluster.view, &default_account()).unwrap().unwrap();
    assert_eq!((default.name.as_str(), default.created_ms), ("default", 0));
    let create = |account: AccountId, name: &str, hash: &str| {
        let root_password_hash = Redacted(hash.to_owned());
        PrincipalCommand::CreateAccount(CreateAccount { account, name: name.to_owned(), root_password_hash })
    };
    let exists = PrincipalRefusal::Exists(ResourceKind::Account);
    cluster.refused(create(default_account(), "one", "$h"), exists);
    assert_eq!(account::account(&cluster.view, &other_account()).unwrap(), None);
    cluster.done(create(other_account(), "two", "$h"));
    cluster.refused(create(other_account(), "two", "$other"), exists);
    cluster.refused(create(other_account(), "three", "$h"), exists);
    cluster.refused(create("000000000003".parse().unwrap(), &"n".repeat(513), "$h"), limit(Limit::Text));
    let created = account::account(&cluster.view, &other_account()).unwrap().unwrap();
    assert_eq!((created.name.as_str(), created.created_ms), ("two", 1000));
    let page = account::accounts(&cluster.view, None, 1).unwrap();
    assert!(page.more && page.items[0].0 == default_account());
    let page = account::accounts(&cluster.view, Some(&default_account()), 1).unwrap();
    assert!(!page.more && page.items[0] == (other_account(), created));
    let mut in_missing = create_user("a", None);
    if let PrincipalCommand::CreateUser(create) = &mut in_missing {
        create.account = "000000000009".parse().unwrap();
    }
    cluster.refused(in_missing, PrincipalRefusal::NotFound(ResourceKind::Account));
}

fn limit(exceeded: Limit) -> PrincipalRefusal {
    PrincipalRefusal::LimitExceeded(exceeded)
}

#[test]
fn a_name_is_unique_in_any_case_and_path_and_found_in_its_own() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("team/Alice", Some("$h")));
    for existing_name in ["alice", "Alice", "team/alice", "other/ALICE"] {
        cluster.refused(create_user(existing_name, Some("$h")), PrincipalRefusal::Exists(ResourceKind::User));
        assert_eq!(
            user::user(&cluster.view, &default_account(), &name(existing_name)).unwrap(),
            None,
            "{existing_name}"
        );
        let remove = delete(entity(EntityKind::User, existing_name), Deletion::Forced);
        cluster.refused(remove, PrincipalRefusal::NotFound(ResourceKind::User));
    }
    cluster.refused(create_user("team/Alice", None), PrincipalRefusal::Exists(ResourceKind::User));
    let by_name = user::user_by_name(&cluster.view, &default_account(), "aLICE").unwrap().unwrap();
    assert_eq!(by_name.head.name, name("team/Alice"));
    assert_eq!(user::user(&cluster.view, &default_account(), &name("team/Alice")).unwrap(), Some(by_name));
    // A group and a role may have the same name as a user.
    cluster.done(create_group("alice"));
    cluster.done(create_role("alice", "{}", 900));
}

#[test]
fn listings_page_in_the_order_of_names_without_paths() {
    let mut cluster = TestCluster::new();
    for user in ["z/a", "B", "c", "d"] {
        cluster.done(create_user(user, None));
    }
    cluster.done(create_group("g"));
    for user in ["d", "B", "z/a"] {
        cluster.done(membership(user, "g", Membership::Member));
    }
    let names = |page: &Page<UserRecord>| -> Vec<String> {
        page.items.iter().map(|user| user.head.name.to_string()).collect()
    };
    let page = user::users(&cluster.view, &default_account(), None, 3).unwrap();
    assert_eq!((names(&page), page.more), (vec!["z/a".into(), "B".into(), "c".into()], true));
    let page = user::users(&cluster.view, &default_account(), Some("C"), 3).unwrap();
    assert_eq!((names(&page), page.more), (vec!["d".into()], false));
    let page = group::members(&cluster.view, &default_account(), &name("g"), Some("A"), 1).unwrap();
    assert_eq!((names(&page), page.more), (vec!["B".into()], true));
    for hostile in ["", "\0", "\u{ffff}", "a\0b"] {
        user::users(&cluster.view, &default_account(), Some(hostile), 9).unwrap();
        group::members(&cluster.view, &default_account(), &name("g"), Some(hostile), 9).unwrap();
    }
    assert_eq!(group::groups(&cluster.view, &default_account(), None, 9).unwrap().items.len(), 1);
    assert!(role::roles(&cluster.view, &default_account(), None, 9).unwrap().items.is_empty());
}

#[test]
fn logins_change_and_older_tokens_become_void() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", Some("$1")));
    let set = |owner: &Owner, password, tokens| {
        PrincipalCommand::SetLogin(SetLogin { owner: owner.clone(), password, tokens })
    };
    let valid_from = |cluster: &TestCluster, owner: &Owner| {
        cluster.principal_info(&Caller::from(owner.clone())).unwrap().tokens_valid_from_index
    };
    // Tokens of a deleted user with the same name are invalid. `done` repeats each command, so the user was created one
    // entry earlier.
    assert_eq!((valid_from(&cluster, &user("alice")), valid_from(&cluster, &root())), (cluster.index - 1, 0));
    for owner in [user("alice"), root()] {
        cluster.done(set(&owner, PasswordChange::Keep, TokenChange::Invalidate));
        let valid_from_index = cluster.index;
        assert_eq!(valid_from(&cluster, &owner), valid_from_index, "tokens of older states are invalid");
        cluster.done(set(&owner, PasswordChange::Set(Redacted("$2".to_owned())), TokenChange::Keep));
        assert_eq!(valid_from(&cluster, &owner), valid_from_index);
        let long = PasswordChange::Set(Redacted("h".repeat(513)));
        cluster.refused(set(&owner, long, TokenChange::Invalidate), limit(Limit::Text));
        assert_eq!(valid_from(&cluster, &owner), valid_from_index);
    }
    let hash = |cluster: &TestCluster| {
        user::user(&cluster.view, &default_account(), &name("alice")).unwrap().unwrap().password_hash
    };
    assert_eq!(hash(&cluster), Some(Redacted("$2".to_owned())));
    cluster.done(set(&user("alice"), PasswordChange::Remove, TokenChange::Keep));
    assert_eq!(hash(&cluster), None);
    cluster.refused(
        set(&root(), PasswordChange::Remove, TokenChange::Keep),
        PrincipalRefusal::InUse(ResourceKind::Password),
    );
    let recorded = cluster::root(&cluster.view, &default_account()).unwrap().unwrap();
    assert_eq!(recorded.password_hash, "$2");
    cluster.refused(
        set(&user("bob"), PasswordChange::Keep, TokenChange::Invalidate),
        PrincipalRefusal::NotFound(ResourceKind::User),
    );
}

#[test]
fn a_user_goes_bare_or_with_all_that_is_its_own_and_nothing_else() {
    let mut cluster = TestCluster::new();
    let alice = entity(EntityKind::User, "alice");
    for user in ["alice", "alicea"] {
        cluster.done(create_user(user, None));
    }
    cluster.done(create_group("g"));
    let stages = [
        (put_policy(alice.clone(), "p", "{}"), ResourceKind::Policy),
        (membership("alice", "g", Membership::Member), ResourceKind::Group),
        (create_token(1, user("alice"), None), ResourceKind::RobotToken),
        (create_key(1, user("alice"), 1), ResourceKind::AccessKey),
    ];
    for (command, kind) in stages {
        cluster.done(command);
        cluster.refused(delete(alice.clone(), Deletion::IfEmpty), PrincipalRefusal::InUse(kind));
    }
    cluster.done(create_key(2, user("alicea"), 2));
    cluster.done(create_token(2, user("alicea"), None));
    cluster.done(create_key(3, root(), 3));
    cluster.done(delete(alice.clone(), Deletion::Forced));
    assert_eq!(access_key::access_key(&cluster.view, &key_id(1)).unwrap(), None);
    assert_eq!(robot_token::robot_token(&cluster.view, &[1; 16]).unwrap(), None);
    assert_eq!(policy::policies(&cluster.view, &alice).unwrap(), []);
    for kept in [2, 3] {
        assert!(access_key::access_key(&cluster.view, &key_id(kept)).unwrap().is_some());
    }
    assert!(robot_token::robot_token(&cluster.view, &[2; 16]).unwrap().is_some());
    cluster.refused(delete(alice.clone(), Deletion::Forced), PrincipalRefusal::NotFound(ResourceKind::User));
    cluster.done(create_user("alice", None));
    cluster.done(delete(alice, Deletion::IfEmpty));
}

#[test]
fn a_group_with_users_stays_and_one_without_goes() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", None));
    cluster.done(create_group("g"));
    cluster.done(create_group("ga"));
    let group = || entity(EntityKind::Group, "g");
    cluster.done(put_policy(group(), "p", "{}"));
    cluster.done(membership("alice", "g", Membership::Member));
    for deletion in [Deletion::IfEmpty, Deletion::Forced] {
        cluster.refused(delete(group(), deletion), PrincipalRefusal::InUse(ResourceKind::User));
    }
    cluster.done(delete(entity(EntityKind::Group, "ga"), Deletion::IfEmpty));
    cluster.done(membership("alice", "g", Membership::None));
    cluster.refused(delete(group(), Deletion::IfEmpty), PrincipalRefusal::InUse(ResourceKind::Policy));
    cluster.done(delete(group(), Deletion::Forced));
    cluster.refused(
        membership("alice", "g", Membership::Member),
        PrincipalRefusal::NotFound(ResourceKind::Group),
    );
}

#[test]
fn a_role_has_a_trust_policy_and_sessions_of_bounded_length() {
    let mut cluster = TestCluster::new();
    for seconds in [0, 899, 43_201] {
        cluster.refused(create_role("r", "{}", seconds), limit(Limit::SessionSeconds));
    }
    cluster.refused(create_role("r", &"t".repeat(4097), 900), limit(Limit::TrustPolicyBytes));
    cluster.done(create_role("r", "{}", 900));
    cluster.refused(create_role("r", "{ }", 900), PrincipalRefusal::Exists(ResourceKind::Role));
    let session = SessionName::new(&name("r"), "s").unwrap();
    let caller = Caller::Session { account: default_account(), role: name("r"), name: session };
    let before = cluster.principal_info(&caller).unwrap().tokens_valid_from_index;
    assert!(before > 0, "sessions of a deleted role with the same name are invalid");
    let update = |trust: Option<&str>, max_session_seconds, tokens| {
        PrincipalCommand::UpdateRole(UpdateRole {
            account: default_account(),
            name: name("r"),
            trust_policy: trust.map(str::to_owned),
            max_session_seconds,
            tokens,
        })
    };
    cluster.refused(update(None, Some(1), TokenChange::Invalidate), limit(Limit::SessionSeconds));
    let long = "t".repeat(4097);
    cluster.refused(update(Some(&long), None, TokenChange::Invalidate), limit(Limit::TrustPolicyBytes));
    cluster.done(update(Some("{ }"), Some(43_200), TokenChange::Keep));
    assert_eq!(cluster.principal_info(&caller).unwrap().tokens_valid_from_index, before);
    cluster.done(update(None, None, TokenChange::Invalidate));
    let valid_from_index = cluster.index;
    let role = role::role(&cluster.view, &default_account(), &name("r")).unwrap().unwrap();
    assert_eq!((role.trust_policy.as_str(), role.max_session_seconds), ("{ }", 43_200));
    cluster.done(put_policy(entity(EntityKind::Role, "r"), "p", "{}"));
    let info = cluster.principal_info(&caller).unwrap();
    assert_eq!((info.tokens_valid_from_index, info.sources.len()), (valid_from_index, 1));
    assert_eq!(info.sources[0].policies, 1);
    let r = || entity(EntityKind::Role, "r");
    cluster.refused(delete(r(), Deletion::IfEmpty), PrincipalRefusal::InUse(ResourceKind::Policy));
    cluster.done(delete(r(), Deletion::Forced));
    assert_eq!(cluster.principal_info(&caller), None);
}

#[test]
fn a_user_has_its_policies_and_those_of_its_groups_and_every_change_is_a_new_version() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", None));
    for group in ["g", "h"] {
        cluster.done(create_group(group));
    }
    let alice = Caller::User(default_account(), name("alice"));
    let (user, g) = (entity(EntityKind::User, "alice"), entity(EntityKind::Group, "g"));
    let delete_policy =
        |entity: &Entity| PrincipalCommand::DeletePolicy { entity: entity.clone(), name: policy_name("p") };
    let changes = [
        put_policy(user.clone(), "p", "1"),
        put_policy(user.clone(), "p", "2"),
        put_policy(user.clone(), "q", "3"),
        membership("alice", "g", Membership::Member),
        put_policy(g.clone(), "p", "4"),
        delete_policy(&g),
        put_policy(g.clone(), "p", "5"),
        delete_policy(&user),
    ];
    let mut version = cluster.version(&alice);
    for change in changes {
        cluster.done(change.clone());
        let now = cluster.version(&alice);
        assert!(now > version, "{change:?}");
        version = now;
    }
    // These changes do not affect the policies.
    for other in [
        put_policy(g.clone(), "p", "5"),
        put_policy(entity(EntityKind::Group, "h"), "p", "6"),
        create_key(1, Owner::User(default_account(), name("alice")), 1),
    ] {
        cluster.done(other);
        assert_eq!(cluster.version(&alice), version);
    }
    let info = cluster.principal_info(&alice).unwrap();
    let texts = info.sources.iter().map(|source| {
        let policies = policy::policies(&cluster.view, &source.entity).unwrap();
        assert_eq!(policies.len(), source.policies as usize);
        policies.into_iter().map(|(_, text)| text).collect::<Vec<_>>()
    });
    assert_eq!(texts.collect::<Vec<_>>(), [["3"], ["5"]]);
    assert_eq!(info.sources.iter().map(|source| &source.entity).collect::<Vec<_>>(), [&user, &g]);
    cluster.done(membership("alice", "g", Membership::None));
    assert!(cluster.version(&alice) > version);
    // Another user gets the same name.
    version = cluster.version(&alice);
    cluster.done(delete(user, Deletion::Forced));
    assert_eq!(cluster.principal_info(&alice), None);
    cluster.done(create_user("alice", None));
    assert!(cluster.version(&alice) > version);
    assert_eq!(cluster.principal_info(&Caller::Anonymous), Some(principal_info::PrincipalInfo::default()));
    assert_eq!(cluster.principal_info(&Caller::Root(other_account())), None);
    assert_eq!(cluster.principal_info(&Caller::User(default_account(), name("team/alice"))), None);
}

#[test]
fn policies_keep_to_their_number_and_size() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", None));
    let alice = || entity(EntityKind::User, "alice");
    cluster.refused(put_policy(alice(), "p", &"x".repeat(10_241)), limit(Limit::PolicyBytes));
    cluster.done(put_policy(alice(), "p", &"x".repeat(10_240)));
    cluster.refused(put_policy(alice(), "q", "x"), limit(Limit::PolicyBytes));
    cluster.done(put_policy(alice(), "p", "x"));
    for number in 1..10 {
        cluster.done(put_policy(alice(), &format!("p{number}"), "{}"));
    }
    cluster.refused(put_policy(alice(), "q", ""), limit(Limit::Policies));
    cluster.done(put_policy(alice(), "p9", "replaced"));
    let missing = PrincipalCommand::DeletePolicy { entity: alice(), name: policy_name("q") };
    cluster.refused(missing, PrincipalRefusal::NotFound(ResourceKind::Policy));
    let nobody = put_policy(entity(EntityKind::User, "bob"), "p", "{}");
    cluster.refused(nobody, PrincipalRefusal::NotFound(ResourceKind::User));
}

#[test]
fn a_policy_is_replaced_only_if_it_is_still_the_one_that_was_read() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", None));
    let alice = || entity(EntityKind::User, "alice");
    let replace = |before: Option<&str>, text: Option<&str>| PrincipalCommand::ReplacePolicy {
        entity: alice(),
        name: policy_name("p"),
        before: before.map(str::to_owned),
        text: text.map(str::to_owned),
    };
    cluster.done(replace(None, Some("1")));
    cluster.refused(replace(None, Some("2")), PrincipalRefusal::Changed);
    cluster.refused(replace(Some("0"), None), PrincipalRefusal::Changed);
    cluster.done(replace(Some("1"), Some("2")));
    assert_eq!(policy::policy(&cluster.view, &alice(), &policy_name("p")).unwrap().as_deref(), Some("2"));
    cluster.done(replace(Some("2"), None));
    cluster.refused(replace(Some("2"), Some("3")), PrincipalRefusal::Changed);
    let mut nobody = replace(None, Some("1"));
    if let PrincipalCommand::ReplacePolicy { entity: of, .. } = &mut nobody {
        *of = entity(EntityKind::User, "bob");
    }
    cluster.refused(nobody, PrincipalRefusal::NotFound(ResourceKind::User));
}

#[test]
fn an_access_key_is_found_by_id_and_by_owner_and_sealed_again() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", None));
    for (number, owner) in [(1, root()), (2, user("alice")), (3, user("alice"))] {
        cluster.done(create_key(number, owner, number));
    }
    cluster.refused(create_key(4, user("alice"), 4), limit(Limit::AccessKeys));
    cluster.refused(create_key(4, user("bob"), 4), PrincipalRefusal::NotFound(ResourceKind::User));
    cluster.refused(create_key(1, root(), 9), PrincipalRefusal::Exists(ResourceKind::AccessKey));
    cluster.refused(create_key(1, user("alice"), 1), PrincipalRefusal::Exists(ResourceKind::AccessKey));
    let (id, unknown) = (key_id(2), key_id(9));
    let state = |id: &AccessKeyId, state| PrincipalCommand::SetAccessKeyState { id: id.clone(), state };
    cluster.done(state(&id, KeyState::Inactive));
    cluster.refused(state(&unknown, KeyState::Active), PrincipalRefusal::NotFound(ResourceKind::AccessKey));
    let reencrypt = |before_by, byte, by| {
        let sealed = EncryptedSecret { bytes: vec![byte], key_number: by };
        PrincipalCommand::ReencryptAccessKey { id: key_id(2), previous_key_number: before_by, secret: sealed }
    };
    cluster.done(reencrypt(1, 20, 2));
    cluster.refused(reencrypt(1, 21, 3), PrincipalRefusal::Changed);
    let record = access_key::access_key(&cluster.view, &id).unwrap().unwrap();
    assert_eq!((record.owner, record.state), (user("alice"), KeyState::Inactive));
    assert_eq!(record.secret, EncryptedSecret { bytes: vec![20], key_number: 2 });
    let ids: Vec<_> = access_key::access_keys(&cluster.view, &user("alice")).unwrap();
    assert_eq!(ids.iter().map(|(id, _)| id.clone()).collect::<Vec<_>>(), [key_id(2), key_id(3)]);
    cluster.done(PrincipalCommand::DeleteAccessKey { id: id.clone() });
    cluster.refused(
        PrincipalCommand::DeleteAccessKey { id },
        PrincipalRefusal::NotFound(ResourceKind::AccessKey),
    );
    cluster.done(create_key(4, user("alice"), 4));
}

#[test]
fn robot_tokens_are_listed_by_account_and_those_that_expired_make_room() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", None));
    cluster.done(create_token(9, root(), None));
    for number in 100..200 {
        assert_eq!(cluster.run_unchecked(create_token(number, user("alice"), Some(5000))), DONE);
    }
    check(&cluster.view);
    cluster.refused(create_token(200, user("alice"), None), limit(Limit::RobotTokensOfOwner));
    cluster.refused(create_token(9, user("alice"), None), PrincipalRefusal::Exists(ResourceKind::RobotToken));
    let mut listed = Vec::new();
    loop {
        let after = listed.last().map(|(id, record): &([u8; 16], RobotTokenRecord)| (&record.owner, id));
        let page = robot_token::robot_tokens(&cluster.view, &default_account(), after, 7).unwrap();
        listed.extend(page.items);
        if !page.more {
            break;
        }
    }
    let numbers: Vec<u8> = listed.iter().map(|(id, _)| id[0]).collect();
    assert_eq!(numbers, [9].into_iter().chain(100..200).collect::<Vec<_>>());
    let none = robot_token::robot_tokens(&cluster.view, &other_account(), None, 7).unwrap();
    assert!(none.items.is_empty());
    cluster.now_ms = 5001;
    cluster.done(create_token(200, user("alice"), None));
    let remaining = robot_token::robot_tokens_of_owner(&cluster.view, &user("alice"), None, 7).unwrap();
    assert_eq!(remaining.items.iter().map(|(id, _)| id[0]).collect::<Vec<_>>(), [200]);
    cluster.done(PrincipalCommand::RevokeRobotToken { id: [200; 16] });
    let again = PrincipalCommand::RevokeRobotToken { id: [200; 16] };
    cluster.refused(again, PrincipalRefusal::NotFound(ResourceKind::RobotToken));
}

#[test]
fn a_personal_token_keeps_its_latest_use_and_takes_no_room_of_robots() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", None));
    cluster.done(create_token(1, user("alice"), None));
    cluster.done(PrincipalCommand::CreatePersonalToken(CreatePersonalToken {
        id: [2; 16],
        owner: user("alice"),
        name: "laptop".to_owned(),
        secret_hash: Redacted([2; 32]),
        expires_ms: 9000,
        login_index: 3,
        provider: "corp".parse().ok(),
        provider_generation: "first".to_owned(),
    }));
    assert_eq!(account::account(&cluster.view, &default_account()).unwrap().unwrap().robot_tokens, 1);
    cluster.now_ms = 5000;
    for (number, at_ms, used_ms) in [
        (1, 3000, None),
        (3, 3000, None),
        (2, 3000, Some(3000)),
        (2, 2000, Some(3000)),
        (2, u64::MAX, Some(5000)),
    ] {
        cluster.done(PrincipalCommand::RecordTokenUse { id: [number; 16], at_ms });
        let token = robot_token::robot_token(&cluster.view, &[number; 16]).unwrap();
        assert_eq!(token.and_then(|token| token.personal?.used_ms), used_ms, "{number} {at_ms}");
    }
    let transfer = PrincipalCommand::TransferRobotToken {
        id: [2; 16],
        team: "a/*".parse().unwrap(),
        policy: "{}".to_owned(),
    };
    cluster.refused(transfer, PrincipalRefusal::NotFound(ResourceKind::RobotToken));
    cluster.done(delete(entity(EntityKind::User, "alice"), Deletion::Forced));
    assert_eq!(robot_token::robot_token(&cluster.view, &[2; 16]).unwrap(), None);
}

#[test]
fn a_replaced_robot_token_ends_with_the_overlap_and_is_replaced_once() {
    let mut cluster = TestCluster::new();
    let replace = |old: u8, new: u8, until_ms, policy: Option<&str>| {
        let PrincipalCommand::CreateRobotToken(create) = create_token(new, root(), None) else { panic!() };
        let successor = CreateRobotToken { policy: policy.map(str::to_owned), ..create };
        PrincipalCommand::ReplaceRobotToken { old: [old; 16], until_ms, successor }
    };
    let ends = |cluster: &TestCluster| {
        let tokens = robot_token::robot_tokens_of_owner(&cluster.view, &root(), None, 9).unwrap().items;
        Vec::from_iter(tokens.into_iter().map(|(id, token)| (id[0], token.expires_ms, token.is_replaced)))
    };
    cluster.done(create_token(1, root(), Some(7000)));
    cluster.done(create_token(9, root(), None));
    cluster.refused(replace(8, 2, None, None), PrincipalRefusal::NotFound(ResourceKind::RobotToken));
    cluster.refused(replace(1, 2, None, Some("{}")), PrincipalRefusal::Changed);
    cluster.done(replace(1, 2, Some(8000), None));
    assert_eq!(cluster.run_unchecked(replace(1, 2, Some(8000), None)), DONE, "a repeat");
    assert_eq!(ends(&cluster), [(1, Some(7000), true), (2, None, false), (9, None, false)]);
    cluster.refused(replace(1, 3, None, None), PrincipalRefusal::Changed);
    cluster.done(replace(2, 3, Some(6000), None));
    assert_eq!(ends(&cluster)[..3], [(1, Some(6000), true), (2, Some(6000), true), (3, None, false)]);
    cluster.done(replace(3, 4, None, None));
    assert_eq!(ends(&cluster), [(4, None, false), (9, None, false)]);
}

#[test]
fn a_revoked_authorization_is_known_until_it_expires_by_itself() {
    let mut cluster = TestCluster::new();
    let revoke = |number: u8, until_ms| PrincipalCommand::RevokeAuthorization { id: [number; 16], until_ms };
    let is_revoked =
        |cluster: &TestCluster, number: u8| revoked::is_revoked(&cluster.view, &[number; 16]).unwrap();
    cluster.done(revoke(1, 3000));
    cluster.done(revoke(2, 2000));
    cluster.done(revoke(2, 4000));
    assert_eq!(cluster.run_unchecked(revoke(2, 1500)), DONE);
    assert!(is_revoked(&cluster, 1) && is_revoked(&cluster, 2) && !is_revoked(&cluster, 3));
    cluster.now_ms = 3001;
    cluster.done(revoke(3, 9000));
    assert!(!is_revoked(&cluster, 1) && is_revoked(&cluster, 2) && is_revoked(&cluster, 3));
    // Token 2 has expired, and is revoked again for longer.
    cluster.now_ms = 4001;
    cluster.done(revoke(2, 4000));
    cluster.done(revoke(2, 4500));
    assert!(is_revoked(&cluster, 2) && is_revoked(&cluster, 3));
    cluster.now_ms = 4200;
    for number in 10..110 {
        cluster.run_unchecked(revoke(number, 4500));
    }
    cluster.now_ms = 4501;
    for _ in 0..2 {
        assert_eq!(cluster.run_unchecked(revoke(4, 9000)), DONE);
    }
    check(&cluster.view);
    assert_eq!((2..110).filter(|number| is_revoked(&cluster, *number)).collect::<Vec<_>>(), [3, 4]);
}

#[test]
fn an_account_and_a_user_hold_as_many_as_their_limits_allow() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", None));
    for number in 0..50 {
        cluster.done(create_group(&format!("g{number}")));
        cluster.done(membership("alice", &format!("g{number}"), Membership::Member));
    }
    cluster.done(create_group("g50"));
    cluster.refused(membership("alice", "g50", Membership::Member), limit(Limit::GroupsOfUser));
    cluster.done(create_role("r0", "{}", 900));
    // Sets the counts to their limits, as if all the others existed.
    let key = crate::key::account(&default_account());
    let mut record = account::account(&cluster.view, &default_account()).unwrap().unwrap();
    (record.users, record.groups, record.roles, record.robot_tokens) = (100_000, 300, 1_000, 10_000);
    cluster.view.put(key, record.encode());
    let commands = [
        (create_user("more", None), Limit::Users),
        (create_group("more"), Limit::Groups),
        (create_role("more", "{}", 900), Limit::Roles),
        (create_token(1, root(), None), Limit::RobotTokens),
    ];
    for (command, exceeded) in commands {
        assert_eq!(cluster.run_unchecked(command), refused(limit(exceeded)));
    }
    assert_eq!(cluster.run_unchecked(create_user("alice", None)), DONE, "alice exists already");
}

#[test]
fn no_secret_is_stored_as_it_is_or_shown() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", Some("$hash")));
    cluster.done(create_key(1, user("alice"), 77));
    cluster.done(create_token(88, user("alice"), None));
    let user = user::user_by_name(&cluster.view, &default_account(), "alice").unwrap().unwrap();
    let key = access_key::access_key(&cluster.view, &key_id(1)).unwrap().unwrap();
    let token = robot_token::robot_token(&cluster.view, &[88; 16]).unwrap().unwrap();
    let shown = format!("{user:?} {key:?} {token:?}");
    for secret in ["$hash", "77", "88"] {
        assert!(!shown.contains(secret), "{shown}");
    }
}

#[test]
fn altered_values_are_errors_and_never_absent() {
    let mut cluster = TestCluster::new();
    cluster.done(create_user("alice", None));
    cluster.done(create_group("g"));
    cluster.done(membership("alice", "g", Membership::Member));
    cluster.done(create_key(1, user("alice"), 1));
    cluster.done(create_token(1, user("alice"), None));
    let alice = Caller::User(default_account(), name("alice"));
    let account = default_account();
    let altered = |key: Vec<u8>, value: Option<&[u8]>| {
        let mut view = cluster.view.clone();
        match value {
            Some(value) => view.put(key, value.to_vec()),
            None => view.delete(key),
        }
        view
    };
    let group = crate::key::entity(&account, EntityKind::Group, "g");
    assert!(principal_info::principal_info(&altered(group, None), &alice).is_err());
    let user_key = crate::key::entity(&account, EntityKind::User, "alice");
    for value in [&b""[..], &[2, 8, 1], &[1, 255], &[1]] {
        let view = altered(user_key.clone(), Some(value));
        assert!(principal_info::principal_info(&view, &alice).is_err(), "{value:?}");
    }
    let damaged = altered(user_key, None);
    assert!(group::members(&damaged, &account, &name("g"), None, 9).is_err());
    let damaged = altered(crate::key::access_key(&key_id(1)), None);
    assert!(access_key::access_keys(&damaged, &user("alice")).is_err());
    let damaged = altered(crate::key::robot_token(&[1; 16]), None);
    assert!(robot_token::robot_tokens(&damaged, &account, None, 9).is_err());
}
