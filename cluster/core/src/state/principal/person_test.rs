use super::*;
use crate::access::Caller;
use crate::command::principal::{CreateUser, Deletion, Membership, SetMembership};
use crate::command::{PrincipalCommand, Response};
use crate::format_level::{NEXT, SIGN_ON};
use crate::record::{Entity, EntityKind, Owner, RootRecord};
use crate::state::principal::principal_info::principal_info;
use crate::view::MemoryView;

struct World {
    view: MemoryView,
    index: u64,
}

fn account() -> AccountId {
    "000000000001".parse().unwrap()
}

fn name(text: &str) -> EntityName {
    text.parse().unwrap()
}

fn person(subject: &str) -> PersonId {
    PersonId {
        provider: "corp".parse().unwrap(),
        issuer: "https://a".to_owned(),
        subject: subject.to_owned(),
    }
}

impl World {
    fn new(groups: &[&str]) -> Self {
        let mut world = Self { view: MemoryView::default(), index: 0 };
        write(&mut world.view, key::root(&account()), &RootRecord { password_hash: "$".to_owned() });
        for group in groups {
            world.must(PrincipalCommand::CreateGroup { account: account(), name: name(group) });
        }
        world
    }

    fn run_at(&mut self, entry_level: u32, command: PrincipalCommand) -> Response {
        self.index += 1;
        let context = ApplyContext { entry_level, ..ApplyContext::for_test(self.index * 1000, self.index) };
        super::super::apply(&mut self.view, context, command).unwrap()
    }

    fn must(&mut self, command: PrincipalCommand) {
        assert_eq!(self.run_at(NEXT, command), Response::PrincipalChanged);
    }

    fn join(&mut self, level: u32, user: &str, group: &str) -> Response {
        let (user, group, membership) = (name(user), name(group), Membership::Member);
        self.run_at(
            level,
            PrincipalCommand::SetMembership(SetMembership { account: account(), user, group, membership }),
        )
    }

    fn sign_in(&mut self, subject: &str, wanted: &str, groups: &[&str]) -> Result<UserRecord, Response> {
        let sign_in = SignIn {
            account: account(),
            person: person(subject),
            name: name(&format!("corp/{wanted}")),
            linked_groups: ["dev", "ops"].into_iter().chain(groups.iter().copied()).map(name).collect(),
            groups: groups.iter().copied().map(name).collect(),
        };
        match self.run_at(NEXT, PrincipalCommand::SignIn(sign_in)) {
            Response::PrincipalChanged => {
                Ok(user_of_person(&self.view, &account(), "https://a", subject).unwrap().unwrap())
            }
            refused => Err(refused),
        }
    }

    fn members(&self, group: &str) -> usize {
        group::members(&self.view, &account(), &name(group), None, 10).unwrap().items.len()
    }
}

#[test]
fn a_person_keeps_the_user_and_a_namesake_gets_a_number() {
    let mut world = World::new(&["dev"]);
    let long = "x".repeat(64);
    for (subject, wanted, user) in [
        ("1", "alice", "corp/alice".to_owned()),
        ("1", "renamed", "corp/alice".to_owned()),
        ("2", "Alice", "corp/Alice-2".to_owned()),
        ("3", "alice", "corp/alice-3".to_owned()),
        ("4", "root", "corp/root-2".to_owned()),
        ("5", "AWS", "corp/AWS-2".to_owned()),
        ("6", &long, format!("corp/{long}")),
        ("7", &long, format!("corp/{}-2", &long[2..])),
    ] {
        assert_eq!(world.sign_in(subject, wanted, &["dev"]).unwrap().head.name.as_str(), user);
    }
}

#[test]
fn the_name_of_a_deleted_person_returns_only_to_her() {
    let mut world = World::new(&["dev"]);
    world.sign_in("1", "alex", &["dev"]).unwrap();
    let entity = Entity { account: account(), kind: EntityKind::User, name: name("corp/alex") };
    world.run_at(NEXT, PrincipalCommand::Delete { entity, deletion: Deletion::Forced });
    for (subject, user) in [("2", "corp/alex-2"), ("1", "corp/alex")] {
        assert_eq!(world.sign_in(subject, "alex", &["dev"]).unwrap().head.name, name(user));
    }
}

#[test]
fn a_disabled_person_stays_disabled_after_her_deletion() {
    let mut world = World::new(&["dev"]);
    let record = world.sign_in("1", "alex", &["dev"]).unwrap();
    entity::put(&mut world.view, &account(), &UserRecord { is_disabled: true, ..record });
    let entity = Entity { account: account(), kind: EntityKind::User, name: name("corp/alex") };
    world.run_at(NEXT, PrincipalCommand::Delete { entity, deletion: Deletion::Forced });
    assert!(world.sign_in("1", "renamed", &["dev"]).unwrap().is_disabled);
    assert!(!world.sign_in("2", "alex", &["dev"]).unwrap().is_disabled);
}

#[test]
fn a_sign_in_sets_the_linked_groups_and_keeps_the_others() {
    let mut world = World::new(&["dev", "ops", "local"]);
    world.sign_in("1", "alice", &["dev", "deleted"]).unwrap();
    world.join(NEXT, "corp/alice", "local");
    let moved = world.sign_in("1", "alice", &["ops"]).unwrap();
    assert_eq!((moved.groups, moved.head.changed_index), (vec![name("local"), name("ops")], world.index));
    assert_eq!(["dev", "ops", "local"].map(|group| world.members(group)), [0, 1, 1]);
    let no_group = Response::PrincipalRefused(PrincipalRefusal::NotFound(ResourceKind::Group));
    assert_eq!(world.sign_in("2", "bob", &["deleted"]), Err(no_group));
    assert_eq!(user::user_by_name(&world.view, &account(), "bob").unwrap(), None);
}

#[test]
fn older_entries_keep_the_lower_limit_of_groups() {
    let names: Vec<String> = (0..51).map(|number| format!("g{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut world = World::new(&names);
    let too_many = Response::PrincipalRefused(PrincipalRefusal::LimitExceeded(Limit::GroupsOfUser));
    assert_eq!(world.sign_in("1", "alice", &names), Err(too_many.clone()));
    world.sign_in("1", "alice", &names[..10]).unwrap();
    assert_eq!(world.join(SIGN_ON - 1, "corp/alice", "g10"), too_many);
    assert_eq!(world.join(SIGN_ON, "corp/alice", "g10"), Response::PrincipalChanged);
}

#[test]
fn a_link_moves_a_user_to_another_person_and_ends_with_the_user() {
    let mut world = World::new(&["dev"]);
    world.must(PrincipalCommand::CreateUser(CreateUser {
        account: account(),
        name: name("bob"),
        password_hash: None,
    }));
    let link = |user, subject| PrincipalCommand::LinkUser {
        account: account(),
        user: name(user),
        person: person(subject),
    };
    world.must(link("bob", "1"));
    world.must(link("bob", "2"));
    assert_eq!(world.sign_in("1", "old", &["dev"]).unwrap().head.name, name("corp/old"));
    assert_eq!(world.sign_in("2", "new", &["dev"]).unwrap().head.name, name("bob"));
    let taken = Response::PrincipalRefused(PrincipalRefusal::Exists(ResourceKind::User));
    assert_eq!(world.run_at(NEXT, link("bob", "1")), taken);
    let entity = Entity { account: account(), kind: EntityKind::User, name: name("bob") };
    world.must(PrincipalCommand::Delete { entity, deletion: Deletion::Forced });
    world.must(PrincipalCommand::CreateUser(CreateUser {
        account: account(),
        name: name("bob"),
        password_hash: None,
    }));
    assert_eq!(world.sign_in("2", "new", &["dev"]).unwrap().head.name, name("corp/new"));
}

#[test]
fn credentials_end_with_the_last_sign_in_or_when_the_user_is_disabled() {
    let mut world = World::new(&["dev", "ops"]);
    let alice = world.sign_in("1", "alice", &["dev"]).unwrap().head.name;
    let end = |world: &World| {
        user::credentials_end_ms(&world.view, &Owner::User(account(), alice.clone())).unwrap()
    };
    let signed_in_ms = world.index * 1000;
    assert_eq!(end(&world), Some(signed_in_ms + user::CREDENTIALS_LAST_MS));
    let set = |is_disabled| PrincipalCommand::SetUserDisabled {
        account: account(),
        user: alice.clone(),
        is_disabled,
    };
    world.must(set(true));
    assert_eq!(world.sign_in("1", "alice", &["ops"]).unwrap().groups, [name("dev")]);
    assert_eq!(end(&world), Some(0));
    assert_eq!(principal_info(&world.view, &Caller::User(account(), alice.clone())).unwrap(), None);
    world.must(set(false));
    assert_eq!(end(&world), Some(signed_in_ms + user::CREDENTIALS_LAST_MS));
}
