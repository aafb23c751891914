//! Tests that every command can be decoded again, and that invalid or newer bytes are refused.

use std::net::IpAddr;

use proptest::prelude::*;
use prost::Message;
use proto::digest::{Algorithm, Digest};
use proto::upload::UploadId;

use super::*;
use crate::command::node::{
    AddNode, Admission, ChangeLayout, CreateJoinToken, DiskState, NodeInfo, PlacementChange, Removal,
    UpdateNode,
};
use crate::command::{
    CommitBlob, Condition, ConfirmCopies, ImageCommand, JobChange, JobCommand, MountBlob, PutManifest,
    Receipt, Response, TokenRefusal, image_encoding, job_encoding, principal_encoding, repository_encoding,
};
use crate::key::RepositoryId;
use crate::record::{Copies, Job, ManifestOrigin, NodeKind, NodeState, VoterPin};
use proto::identity::{NodeId, PeerKey, RegistryId};

pub(in crate::command) fn any_repository() -> impl Strategy<Value = RepositoryId> {
    ("[0-9]{12}", "[a-z][a-z0-9]{0,8}", "[a-z]{1,8}(/[a-z]{1,8}){0,3}").prop_map(|(account, region, name)| {
        let registry = RegistryId { account: account.parse().unwrap(), region: region.parse().unwrap() };
        RepositoryId { registry, name: name.parse().unwrap() }
    })
}

pub(in crate::command) fn any_digest() -> impl Strategy<Value = Digest> {
    (any::<u8>(), any::<bool>()).prop_map(|(content, wide)| {
        Digest::of(if wide { Algorithm::Sha512 } else { Algorithm::Sha256 }, &[content])
    })
}

fn any_generation() -> impl Strategy<Value = UploadId> {
    (1u64.., any::<u128>()).prop_map(|(node, random)| UploadId::new(NodeId::new(node).unwrap(), random))
}

fn any_condition() -> impl Strategy<Value = Option<Condition>> {
    prop_oneof![
        Just(None),
        Just(Some(Condition::IfMatchAny)),
        Just(Some(Condition::IfNoneMatchAny)),
        prop::collection::vec(any_digest(), 0..3).prop_map(|wanted| Some(Condition::IfMatch(wanted))),
    ]
}

pub(in crate::command) fn any_manifest() -> impl Strategy<Value = PutManifest> {
    let digests = || prop::collection::vec(any_digest(), 0..3);
    let content = (any_repository(), any_digest(), any::<String>(), any::<Vec<u8>>());
    let needs = (
        prop::collection::vec((any_digest(), any::<u64>()), 0..3),
        digests(),
        prop::option::of(any_digest()),
    );
    let shows = (
        prop::option::of(any::<String>()),
        prop::collection::btree_map(any::<String>(), any::<String>(), 0..3),
    );
    let platform = prop::option::of("[a-z]{1,9}/[a-z]{1,9}");
    let origin = (any::<String>(), platform).prop_map(|(pushed_by, platform)| ManifestOrigin {
        pushed_by,
        platform: platform.map(|platform| platform.parse().unwrap()),
    });
    let names = (prop::collection::vec("[a-z]{1,9}", 0..3), any_condition(), prop::option::of(origin));
    (content, needs, shows, names).prop_map(|(content, needs, shows, names)| PutManifest {
        repository: content.0,
        digest: content.1,
        media_type: content.2,
        content: content.3,
        blobs: needs.0,
        children: needs.1.clone(),
        subject: needs.2,
        artifact_type: shows.0,
        annotations: shows.1,
        tags: names.0.iter().map(|tag| tag.parse().unwrap()).collect(),
        condition: names.1,
        foreign_layers: needs.1,
        origin: names.2,
    })
}

fn any_node() -> impl Strategy<Value = NodeId> {
    (1u64..).prop_map(|node| NodeId::new(node).unwrap())
}

fn any_node_info() -> impl Strategy<Value = NodeInfo> {
    let hosts = prop::collection::vec("[a-z]{1,9}:[1-9][0-9]{0,3}", 0..3);
    (hosts, "[a-z]{1,9}", any::<u64>(), any::<String>(), (1u32..9, 0u32..9)).prop_map(
        |(addresses, zone, capacity_bytes, release, (oldest, more))| NodeInfo {
            addresses: addresses.iter().map(|text| text.parse().unwrap()).collect(),
            zone: zone.parse().unwrap(),
            capacity_bytes,
            release,
            levels: SupportedLevels { oldest, newest: oldest + more },
        },
    )
}

fn any_admission() -> impl Strategy<Value = Admission> {
    prop_oneof![
        Just(Admission::FirstNode),
        any::<([u8; 16], [u8; 32])>()
            .prop_map(|(token, secret_hash)| Admission::Token { token, secret_hash }),
    ]
}

fn any_node_command() -> impl Strategy<Value = NodeCommand> {
    let kind = prop::sample::select(vec![NodeKind::Full, NodeKind::Edge]);
    let state = prop::sample::select(vec![NodeState::Active, NodeState::Draining, NodeState::Lost]);
    let pin = prop::sample::select(vec![None, Some(VoterPin::Always), Some(VoterPin::Never)]);
    let removal = prop::sample::select(vec![Removal::Drained, Removal::Forced]);
    let disk = prop::sample::select(vec![DiskState::Kept, DiskState::Empty]);
    prop_oneof![
        (any::<([u8; 16], [u8; 32], u64)>(), kind, prop::option::of("[0-9]{12}/r/[a-z*]{1,9}")).prop_map(
            |((token, secret_hash, expires_ms), kind, known)| {
                let repositories = known.iter().map(|text| text.parse().unwrap()).collect();
                NodeCommand::CreateToken(CreateJoinToken {
                    token,
                    secret_hash,
                    expires_ms,
                    kind,
                    repositories,
                    withholds_admin_passwords: false,
                    tls_names: Default::default(),
                })
            }
        ),
        (any_node(), prop::collection::vec("[a-z]{1,9}", 0..3)).prop_map(|(node, labels)| {
            let added: Vec<_> = labels.iter().map(|label| label.parse().unwrap()).collect();
            NodeCommand::Label { node, removed: added.clone(), added }
        }),
        any::<[u8; 16]>().prop_map(|token| NodeCommand::RevokeToken { token }),
        (any_node(), "[a-z]{1,9}")
            .prop_map(|(node, name)| NodeCommand::SetName { node, name: name.parse().unwrap() }),
        (any_node(), "[a-z]{1,9}\\.example").prop_map(|(node, name)| NodeCommand::SetTlsNames {
            node,
            names: [name.parse().unwrap()].into()
        }),
        (any_node(), any::<([u8; 32], u64)>(), any_node_info(), any_admission()).prop_map(
            |(node, (key, incarnation), info, admission)| {
                let (public_key, region) = (PeerKey::new(key), "home".parse().unwrap());
                NodeCommand::Add(AddNode { node, public_key, region, info, incarnation, admission })
            }
        ),
        (any_node(), any_node_info(), any::<u64>(), disk).prop_map(|(node, info, incarnation, disk)| {
            NodeCommand::Update(UpdateNode { node, info, incarnation, disk })
        }),
        (any_node(), state.clone()).prop_map(|(node, state)| NodeCommand::SetState { node, state }),
        (any::<u64>(), any_node(), any::<Option<u64>>(), prop::option::of(state.clone())).prop_map(
            |(version, node, assigned_bytes, state)| {
                let changes = vec![PlacementChange { node, state, assigned_bytes }];
                NodeCommand::ChangeLayout(ChangeLayout { version, changes })
            }
        ),
        (any_node(), pin).prop_map(|(node, pin)| NodeCommand::PinVoter { node, pin }),
        (any_node(), removal).prop_map(|(node, removal)| NodeCommand::Remove { node, removal }),
    ]
}

fn any_confirm() -> impl Strategy<Value = ConfirmCopies> {
    let nodes = || prop::collection::vec(any_node(), 0..3);
    let receipt = (any_node(), any::<u64>()).prop_map(|(node, incarnation)| Receipt { node, incarnation });
    (any_digest(), any_generation(), prop::collection::vec(receipt, 0..3), nodes(), nodes()).prop_map(
        |(digest, generation, added, lost, released)| ConfirmCopies {
            digest,
            generation,
            added,
            lost,
            released,
        },
    )
}

fn any_command() -> impl Strategy<Value = Command> {
    let address = prop::option::of(any::<[u8; 4]>().prop_map(IpAddr::from));
    let author = ("[a-z]{1,9}", address).prop_map(|(name, address)| Author { address, ..name.into() });
    (any_plain_command(), prop::option::of(author)).prop_map(|(command, author)| match author {
        Some(author) => command.with_author(author),
        None => command,
    })
}

fn any_plain_command() -> impl Strategy<Value = Command> {
    prop_oneof![
        any_node_command().prop_map(|command| Command::Node(Box::new(command))),
        any_confirm().prop_map(Command::ConfirmCopies),
        principal_encoding::tests::any_principal_command()
            .prop_map(|command| Command::Principal(Box::new(command))),
        image_encoding::tests::any_image_command().prop_map(|command| Command::Image(Box::new(command))),
        repository_encoding::tests::any_repository_command()
            .prop_map(|command| Command::Repository(Box::new(command))),
        job_encoding::tests::any_job_command().prop_map(|command| Command::Job(Box::new(command))),
        any::<u32>().prop_map(|limit| Command::RecountCopies { limit }),
        (any::<[u8; 16]>(), any_repository(), any::<String>(), any::<bool>()).prop_map(
            |(cluster_id, id, root_password_hash, is_incomplete)| {
                let registry = id.registry;
                Command::InitCluster(InitCluster { cluster_id, registry, root_password_hash, is_incomplete })
            }
        ),
        Just(Command::CompleteCluster),
        (any_repository(), any_digest(), any::<u64>(), any_generation(), any::<[u8; 32]>(), any::<u64>())
            .prop_map(|(repository, digest, size, generation, pieces_root, staging_deadline_ms)| {
                Command::from(ImageCommand::CommitBlob(CommitBlob {
                    repository,
                    digest,
                    size,
                    generation,
                    pieces_root,
                    staging_deadline_ms,
                    known_rewind: size,
                    copies: vec![Receipt { node: generation.node(), incarnation: size }],
                    required_copies: 2,
                    required_zones: 1,
                }))
            }),
        (any_repository(), any_digest(), prop::collection::vec("[a-z]{1,9}", 0..3)).prop_map(
            |(repository, digest, from)| {
                let from = from.iter().map(|name| name.parse().unwrap()).collect();
                Command::from(ImageCommand::MountBlob(MountBlob { repository, digest, from }))
            }
        ),
        any_digest().prop_map(|digest| Command::RenewLease { digest }),
        (any_repository(), any_digest())
            .prop_map(|(repository, digest)| Command::UnlinkBlob { repository, digest }),
        (any_digest(), any_generation())
            .prop_map(|(digest, generation)| Command::DropBlob { digest, generation }),
    ]
}

proptest! {
    #[test]
    fn batches_survive_the_log(time_ms: u64, commands in prop::collection::vec(any_command(), 0..5)) {
        let batch = Batch { time_ms, commands };
        prop_assert_eq!(Batch::decode(&batch.encode()).unwrap(), batch);
    }

    #[test]
    fn the_size_of_a_command_is_not_underestimated(command in any_command()) {
        let batch = Batch { time_ms: 0, commands: vec![command.clone()] };
        prop_assert!(batch.encode().len() <= command.estimated_len() + 4096);
    }

    #[test]
    fn no_bytes_make_decoding_panic(bytes: Vec<u8>) {
        let _ = Batch::decode(&bytes);
    }

    #[test]
    fn a_cut_or_altered_batch_does_not_make_decoding_panic(
        command in any_command(), at: prop::sample::Index, byte: u8, cut: bool
    ) {
        let mut bytes = Batch { time_ms: 1, commands: vec![command] }.encode();
        let at = at.index(bytes.len());
        if cut { bytes.truncate(at) } else { bytes[at] = byte }
        let _ = Batch::decode(&bytes);
    }
}

#[test]
fn another_level_or_kind_is_refused() {
    let newer =
        wire::Batch { level: format_level::NEXT + 1, time_ms: 1, commands: Vec::new() }.encode_to_vec();
    assert!(matches!(Batch::decode(&newer), Err(DecodeError::UnsupportedLevel { .. })));
    assert!(matches!(Batch::decode(&[]), Err(DecodeError::UnsupportedLevel { found: 0, .. })));
    let level = format_level::NEXT;
    let unknown = wire::Batch { level, time_ms: 1, commands: vec![wire::Command::default()] };
    assert!(matches!(Batch::decode(&unknown.encode_to_vec()), Err(DecodeError::UnknownCommand)));
    // Field 1000 of `Command`, a kind that no release has yet.
    let mut future_kind = wire::Batch { level, time_ms: 1, commands: Vec::new() }.encode_to_vec();
    future_kind.extend_from_slice(&[26, 3, 0xc2, 0x3e, 0]);
    assert!(matches!(Batch::decode(&future_kind), Err(DecodeError::UnknownCommand)));
}

#[test]
fn responses_can_be_decoded_by_another_node() {
    let digest = Digest::of(Algorithm::Sha256, b"{}");
    let registry = RegistryId { account: "000000000001".parse().unwrap(), region: "home".parse().unwrap() };
    let node = NodeId::new(7).unwrap();
    let responses = [
        Response::ClusterInitialized,
        Response::AlreadyInitialized { cluster_id: [1; 16], registry },
        Response::BlobLinked { generation: UploadId::new(node, 2) },
        Response::FetchedStored { evicted: vec![digest], generation: Some(UploadId::new(node, 2)) },
        Response::StagingExpired,
        Response::Mounted { size: 0 },
        Response::NotMounted,
        Response::LeaseRenewed { until_ms: 3 },
        Response::Unlinked,
        Response::InUse,
        Response::Dropped,
        Response::Unchanged,
        Response::ManifestStored { created: true, index: 4 },
        Response::MissingBlobs(vec![digest]),
        Response::SizeMismatch(vec![(digest, 5)]),
        Response::ConditionFailed { current: None },
        Response::ConditionFailed { current: Some(digest) },
        Response::Deleted,
        Response::NotFound,
        Response::JoinTokenCreated,
        Response::Revoked,
        Response::NodeAdded { node },
        Response::TokenRefused(TokenRefusal::Unknown),
        Response::TokenRefused(TokenRefusal::Expired),
        Response::TokenRefused(TokenRefusal::Used),
        Response::NodeExists { node },
        Response::StaleIncarnation { recorded: 6 },
        Response::NodeUpdated,
        Response::NodeRemoved,
        Response::StillNeeded { example: None },
        Response::StillNeeded { example: Some(digest) },
        Response::CopiesConfirmed { copies: Copies::on([node]) },
        Response::TooFewCopies { copies: 1, zones: 1 },
        Response::InvalidReceipts(vec![node]),
        Response::StaleLayout { version: 8 },
        Response::Recounted { is_done: true },
    ];
    for response in responses {
        assert_eq!(Response::decode(&response.encode()), Some(response));
    }
    assert_eq!(Response::decode(&[]), None);
}

/// A release that supports only the first level can then read everything that a newer release writes for it.
#[test]
fn a_batch_has_the_level_of_its_newest_command() {
    let renew = Command::RenewLease { digest: Digest::of(Algorithm::Sha256, b"{}") };
    let change = JobChange::RequestUrgent;
    let request = Command::Job(Box::new(JobCommand { job: Job::Collection, change }));
    let first_release = SupportedLevels { oldest: 2, newest: 6 };
    for (commands, level) in [(vec![], 6), (vec![renew.clone()], 6), (vec![renew, request], 7)] {
        let batch = Batch { time_ms: 1, commands };
        let bytes = batch.encode();
        assert_eq!(wire::Batch::decode(bytes.as_slice()).unwrap().level, level);
        match Batch::decode_as(first_release, &bytes) {
            Ok(read) => assert_eq!((read, level), (batch, 6)),
            Err(error) => {
                assert!(matches!(error, DecodeError::UnsupportedLevel { found: 7, newest: 6 }), "{error}");
                assert_eq!(Batch::decode(&bytes).unwrap(), batch);
            }
        }
    }
}

#[test]
fn a_release_below_the_level_of_the_cluster_cannot_read_its_entries() {
    let command = Command::RenewLease { digest: Digest::of(Algorithm::Sha256, b"{}") };
    let bytes = Batch::encode_commands(1, &[&command], Some(18));
    let decode = |newest| Batch::decode_entry(SupportedLevels { oldest: 6, newest }, &bytes);
    assert_eq!(decode(18).unwrap().0, 18);
    assert!(matches!(decode(17), Err(DecodeError::UnsupportedLevel { found: 18, newest: 17 })));
}

/// Checks that a batch of the first release is read as `batch`, and written with the same bytes except the level.
pub(in crate::command) fn check_fixture(batch: &Batch, fixture: &[u8]) {
    assert_eq!(Batch::decode(fixture).unwrap(), *batch);
    // The level is field 1, a varint, at the start of the message.
    assert_eq!(batch.encode()[2..], fixture[2..], "the bytes have changed");
}

#[test]
fn commands_about_nodes_keep_their_bytes() {
    let node = NodeId::new(7).unwrap();
    let digest = Digest::of(Algorithm::Sha256, b"{}");
    let generation = UploadId::new(node, 2);
    let info = NodeInfo {
        addresses: vec!["node-7.example:5001".parse().unwrap(), "[2001:db8::7]:5001".parse().unwrap()],
        zone: "a".parse().unwrap(),
        capacity_bytes: 1 << 40,
        release: "0.2.0".to_owned(),
        levels: SupportedLevels { oldest: 2, newest: 2 },
    };
    let add = AddNode {
        node,
        public_key: PeerKey::new([9; 32]),
        region: "home".parse().unwrap(),
        info: info.clone(),
        incarnation: 1 << 32,
        admission: Admission::Token { token: [1; 16], secret_hash: [2; 32] },
    };
    let token = CreateJoinToken {
        token: [1; 16],
        secret_hash: [2; 32],
        expires_ms: 3,
        kind: NodeKind::Edge,
        repositories: Vec::new(),
        withholds_admin_passwords: false,
        tls_names: Default::default(),
    };
    let of_node = |command| Command::Node(Box::new(command));
    let receipt = Receipt { node, incarnation: 1 << 32 };
    let commands = vec![
        of_node(NodeCommand::CreateToken(token)),
        of_node(NodeCommand::Add(add)),
        of_node(NodeCommand::Update(UpdateNode { node, info, incarnation: 2 << 32, disk: DiskState::Empty })),
        of_node(NodeCommand::SetState { node, state: NodeState::Lost }),
        of_node(NodeCommand::PinVoter { node, pin: Some(VoterPin::Never) }),
        of_node(NodeCommand::Remove { node, removal: Removal::Forced }),
        of_node(NodeCommand::RevokeToken { token: [1; 16] }),
        Command::ConfirmCopies(ConfirmCopies {
            digest,
            generation,
            added: vec![receipt],
            lost: vec![NodeId::new(8).unwrap()],
            released: vec![NodeId::new(9).unwrap()],
        }),
        Command::RecountCopies { limit: 1000 },
    ];
    check_fixture(&Batch { time_ms: 1_800_000_000_000, commands }, include_bytes!("nodes.bin"));
}
