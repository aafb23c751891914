//! A replicated state with principals, for tests.

use cluster_core::access::{Caller, Resource};
use cluster_core::command::node::{AddNode, Admission, NodeCommand, NodeInfo};
use cluster_core::command::principal::{
    CreateAccount, CreateRobotToken, CreateUser, Deletion, Membership, PrincipalCommand, SetMembership,
};
use cluster_core::command::repository::{CreateRepository, RepositoryCommand};
use cluster_core::command::{Batch, Command, InitCluster, Response};
use cluster_core::format_level::SupportedLevels;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Entity, EntityKind, Owner, Redacted};
use cluster_core::state::apply;
use cluster_core::state::principal::robot_token::TokenId;
use cluster_core::view::MemoryView;
use proto::digest::{Algorithm, Digest};
use proto::identity::{AccountId, NodeId, PeerKey, RegistryId};

/// The default account.
pub(super) const DEFAULT_ACCOUNT: &str = "000000000001";
/// Another account.
pub(super) const OTHER_ACCOUNT: &str = "000000000002";

pub(super) fn account(text: &str) -> AccountId {
    text.parse().expect("an account")
}

pub(super) fn registry(account_id: &str) -> RegistryId {
    RegistryId { account: account(account_id), region: "home".parse().expect("a region") }
}

pub(super) fn repository(account_id: &str, name: &str) -> Resource {
    let name = name.parse().expect("a name");
    Resource::Repository(RepositoryId { registry: registry(account_id), name })
}

pub(super) fn user(account_id: &str, name: &str) -> Caller {
    Caller::User(account(account_id), name.parse().expect("a name"))
}

/// Returns a policy with one statement.
pub(super) fn statement(effect: &str, action: &str, resource: &str) -> String {
    format!(r#"{{"Statement":{{"Effect":"{effect}","Action":"{action}","Resource":"{resource}"}}}}"#)
}

/// A state, with the log time and index of its last command.
pub(super) struct TestState {
    pub(super) view: MemoryView,
    pub(super) now_ms: u64,
    pub(super) index: u64,
}

impl TestState {
    /// Creates a state with two accounts that have no users.
    pub(super) fn new() -> Self {
        let mut state = Self { view: MemoryView::default(), now_ms: 1000, index: 0 };
        let password = "$root".to_owned();
        state.apply(Command::InitCluster(InitCluster {
            cluster_id: [1; 16],
            registry: registry(DEFAULT_ACCOUNT),
            root_password_hash: password.clone(),
            is_incomplete: false,
        }));
        let place = NodeInfo {
            addresses: Vec::new(),
            zone: "a".parse().expect("a zone"),
            capacity_bytes: 1,
            release: String::new(),
            levels: SupportedLevels::THIS_RELEASE,
        };
        state.apply(Command::Node(Box::new(NodeCommand::Add(AddNode {
            node: NodeId::new(1).expect("an id"),
            public_key: PeerKey::new([1; 32]),
            region: "home".parse().expect("a region"),
            info: place,
            incarnation: 1,
            admission: Admission::FirstNode,
        }))));
        state.run(PrincipalCommand::CreateAccount(CreateAccount {
            account: account(OTHER_ACCOUNT),
            name: "other".to_owned(),
            root_password_hash: Redacted(password),
        }));
        state
    }

    fn apply(&mut self, command: Command) -> Response {
        self.index += 1;
        let batch = Batch { time_ms: self.now_ms, commands: vec![command] };
        apply(&mut self.view, self.index, batch).expect("a readable state").remove(0)
    }

    pub(super) fn run(&mut self, command: PrincipalCommand) {
        let done = self.apply(Command::Principal(Box::new(command.clone())));
        assert_eq!(done, Response::PrincipalChanged, "{command:?}");
    }

    pub(super) fn create_repository(&mut self, name: &str) {
        let repository =
            RepositoryId { registry: registry(DEFAULT_ACCOUNT), name: name.parse().expect("a name") };
        let create = CreateRepository { repository, settings: Default::default(), documents: [].into() };
        let done = self.apply(Command::Repository(Box::new(RepositoryCommand::Create(create))));
        assert!(matches!(done, Response::RepositoryChanged { .. }), "{done:?}");
    }

    /// Advances log time.
    pub(super) fn advance_time(&mut self, ms: u64) {
        self.now_ms += ms;
        let batch = Batch { time_ms: self.now_ms, commands: Vec::new() };
        apply(&mut self.view, self.index, batch).expect("a readable state");
    }

    pub(super) fn create_user(&mut self, account_id: &str, name: &str, password_hash: Option<&str>) {
        self.run(PrincipalCommand::CreateUser(CreateUser {
            account: account(account_id),
            name: name.parse().expect("a name"),
            password_hash: password_hash.map(|hash| Redacted(hash.to_owned())),
        }));
    }

    /// Creates a group with one member.
    pub(super) fn create_group(&mut self, account_id: &str, name: &str, member: &str) {
        let (account, group) = (account(account_id), name.parse().expect("a name"));
        self.run(PrincipalCommand::CreateGroup { account, name: group });
        self.set_member(account_id, name, member, Membership::Member);
    }

    pub(super) fn set_member(&mut self, account_id: &str, group: &str, user: &str, membership: Membership) {
        let [user, group] = [user, group].map(|name| name.parse().expect("a name"));
        let account = account(account_id);
        self.run(PrincipalCommand::SetMembership(SetMembership { account, user, group, membership }));
    }

    pub(super) fn put_policy(&mut self, account_id: &str, kind: EntityKind, name: &str, text: &str) {
        let (entity, text) = (entity(account_id, kind, name), text.to_owned());
        self.run(PrincipalCommand::PutPolicy { entity, name: "p".parse().expect("a name"), text });
    }

    pub(super) fn delete(&mut self, account_id: &str, kind: EntityKind, name: &str) {
        let (entity, deletion) = (entity(account_id, kind, name), Deletion::Forced);
        self.run(PrincipalCommand::Delete { entity, deletion });
    }

    /// Creates a robot token whose secret is 32 bytes of `number`.
    pub(super) fn create_robot(
        &mut self,
        number: u8,
        owner: Owner,
        policy: Option<&str>,
        expires_ms: Option<u64>,
    ) -> TokenId {
        let mut secret_hash = [0; 32];
        secret_hash.copy_from_slice(Digest::of(Algorithm::Sha256, &[number; 32]).hash());
        self.run(PrincipalCommand::CreateRobotToken(CreateRobotToken {
            team: None,
            id: [number; 16],
            owner,
            name: "ci".to_owned(),
            secret_hash: Redacted(secret_hash),
            policy: policy.map(str::to_owned),
            expires_ms,
        }));
        [number; 16]
    }
}

fn entity(account_id: &str, kind: EntityKind, name: &str) -> Entity {
    Entity { account: account(account_id), kind, name: name.parse().expect("a name") }
}
