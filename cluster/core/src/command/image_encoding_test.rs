//! Tests that commands about images can be decoded again and that their bytes do not change.

use std::collections::BTreeMap;

use proptest::prelude::*;
use prost::Message;
use proto::digest::Algorithm;
use proto::identity::{NodeId, RegistryId};
use proto::lifecycle::Action;
use proto::settings::Quota;
use proto::upload::UploadId;

use super::super::encoding::tests::{any_digest, any_manifest, any_repository, check_fixture};
use super::*;
use crate::command::encoding::DecodeError;
use crate::command::fetched::{Fetched, FetchedManifest, StoreFetched};
use crate::command::image::ImageIdentifier;
use crate::command::removal::{Removal, RemoveImage};
use crate::command::retired::DeleteOrArchive;
use crate::command::{Batch, Command, ImageRefusal, Receipt, Response};
use crate::record::{EndedScan, ScanState, Source};

fn any_pull() -> impl Strategy<Value = Pull> {
    (any_repository(), any_digest(), any::<u64>()).prop_map(|(repository, digest, at_ms)| Pull {
        repository,
        digest,
        at_ms,
    })
}

fn any_replica() -> impl Strategy<Value = RecordReplica> {
    let texts = (prop::option::of(any::<String>()), prop::option::of("[a-f0-9]{8}"));
    (any_repository(), any_digest(), any_repository(), texts).prop_map(
        |(repository, digest, to, (failure, backfill))| RecordReplica {
            repository,
            digest,
            to: to.registry,
            failure,
            backfill: backfill.map(|id| id.parse().unwrap()),
        },
    )
}

fn any_fetched() -> impl Strategy<Value = ImageCommand> {
    (any_manifest(), any_digest()).prop_map(|(manifest, digest)| {
        let evictions =
            vec![RemoveImage::of_user(manifest.repository.clone(), Some(digest), Removal::Delete)];
        let fetched =
            FetchedManifest { manifest, needs: vec![digest], ignored: Vec::new(), complete: vec![digest; 2] };
        ImageCommand::StoreFetched(StoreFetched {
            content: Fetched::Manifest(fetched),
            source: Source::Cache(None),
            evictions,
        })
    })
}

pub(in crate::command) fn any_image_command() -> impl Strategy<Value = ImageCommand> {
    let dialect = prop::sample::select(vec![PushRules::Oci, PushRules::Ecr, PushRules::Upstream]);
    prop_oneof![
        (any_manifest(), dialect).prop_map(|(manifest, dialect)| ImageCommand::Put(PutImage {
            manifest,
            rules: dialect,
            provenance: None
        })),
        any_fetched(),
        (any_repository(), any_digest())
            .prop_map(|(repository, digest)| ImageCommand::Activate { repository, digest }),
        prop::collection::vec(any_pull(), 0..3).prop_map(ImageCommand::RecordPulls),
        (prop::option::of(any_repository()), any::<u64>()).prop_map(|(repository, pulls)| {
            ImageCommand::RecordTraffic(vec![(repository, Traffic { pulls, ..Traffic::default() })])
        }),
        (any_repository(), any_digest())
            .prop_map(|(repository, digest)| ImageCommand::LinkBlob { repository, digest }),
        (any_repository(), any_digest(), any::<u64>()).prop_map(|(repository, digest, lease_until_ms)| {
            ImageCommand::ReleaseLink { repository, digest, lease_until_ms }
        }),
        (any_repository(), any_digest())
            .prop_map(|(repository, digest)| ImageCommand::DeleteTrash { repository, digest }),
        any_replica().prop_map(ImageCommand::RecordReplica),
        any::<u32>().prop_map(|limit| ImageCommand::CountSizes { limit }),
    ]
}

fn batch(commands: Vec<ImageCommand>) -> Batch {
    let commands = commands.into_iter().map(|command| Command::Image(Box::new(command))).collect();
    Batch { time_ms: 2_000_000_000_000, commands }
}

proptest! {
    #[test]
    fn commands_about_images_survive_the_log(commands in prop::collection::vec(any_image_command(), 1..5)) {
        let batch = batch(commands);
        prop_assert_eq!(Batch::decode(&batch.encode()).unwrap(), batch);
    }
}

fn digest_of(content: &[u8]) -> Digest {
    Digest::of(Algorithm::Sha256, content)
}

fn repository_id() -> RepositoryId {
    let registry = RegistryId { account: "000000000001".parse().unwrap(), region: "home".parse().unwrap() };
    RepositoryId { registry, name: "team/app".parse().unwrap() }
}

fn manifest() -> PutManifest {
    PutManifest {
        repository: repository_id(),
        digest: digest_of(b"{}"),
        media_type: "m".to_owned(),
        content: b"{}".to_vec(),
        blobs: vec![(digest_of(b"x"), 1)],
        children: vec![digest_of(b"y")],
        subject: None,
        artifact_type: None,
        annotations: BTreeMap::new(),
        tags: vec!["v1".parse().unwrap()],
        condition: None,
        foreign_layers: Vec::new(),
        origin: None,
    }
}

/// Returns commands of every kind that use all fields.
fn commands_of_every_kind() -> Vec<ImageCommand> {
    use {ImageCommand as C, RetiredCommand as R};
    let (repository, digest) = (repository_id, digest_of(b"{}"));
    let tag = || "v1".parse().unwrap();
    let delete = |image| C::Retired(R::Delete { repository: repository(), image });
    let delete_or_archive = |action, activated_ms| {
        let tags = vec![tag(), "v2".parse().unwrap()];
        C::Retired(R::DeleteOrArchive(DeleteOrArchive {
            repository: repository(),
            digest,
            tags,
            pushed_ms: 2,
            activated_ms,
            last_pull_ms: activated_ms,
            idle_since_ms: None,
            only_tags: Vec::new(),
            action,
        }))
    };
    let generation = UploadId::new(NodeId::new(1).unwrap(), 7);
    let commit = CommitBlob {
        repository: repository(),
        digest,
        size: 2,
        generation,
        pieces_root: [3; 32],
        staging_deadline_ms: 9,
        known_rewind: 0,
        copies: vec![Receipt { node: NodeId::new(1).unwrap(), incarnation: 1 }],
        required_copies: 2,
        required_zones: 1,
    };
    let from = vec!["team/base".parse().unwrap()];
    vec![
        C::CommitBlob(commit),
        C::MountBlob(MountBlob { repository: repository(), digest, from }),
        C::Put(PutImage { manifest: manifest(), rules: PushRules::Ecr, provenance: None }),
        C::Put(PutImage { manifest: manifest(), rules: PushRules::Oci, provenance: None }),
        delete(ImageIdentifier::Digest(digest)),
        delete(ImageIdentifier::Tag(tag())),
        delete(ImageIdentifier::DigestAndTag(digest, tag())),
        C::Retired(R::DeleteManifest { repository: repository(), digest }),
        C::Activate { repository: repository(), digest },
        C::Retired(R::Archive { repository: repository(), digest }),
        C::RecordPulls(vec![Pull { repository: repository(), digest, at_ms: 3 }]),
        C::RecordTraffic(vec![
            (Some(repository()), Traffic { requests: 1, pulls: 2, near_bytes: 3, far_bytes: 4 }),
            (None, Traffic::default()),
        ]),
        C::Protect { repository: repository(), digest: Some(digest), until_ms: Some(6), tag: None },
        C::Protect { repository: repository(), digest: None, until_ms: None, tag: None },
        delete_or_archive(Action::Expire, None),
        delete_or_archive(Action::Archive, Some(3)),
        C::Retired(R::UnlinkUnused { repository: repository(), digest }),
        C::DeleteExpiredTrash { repository: repository(), digest },
        C::Retired(R::DeleteTag { repository: repository(), tag: tag(), digest: None }),
        C::CountSizes { limit: 4 },
        C::LinkBlob { repository: repository(), digest },
        C::RecordReplica(RecordReplica {
            repository: repository(),
            digest,
            to: repository().registry,
            failure: Some("AccessDenied".to_owned()),
            backfill: Some("1".parse().unwrap()),
        }),
        C::RequestScan { repository: repository(), digest },
        C::RecordScan(RecordScan { repository: repository(), digest, scan: ended_scan() }),
    ]
}

fn ended_scan() -> EndedScan {
    let (state, reason) = (ScanState::Limited, "x".to_owned());
    EndedScan {
        at_ms: 0,
        state,
        reason,
        counts: [1, 0, 0, 0, 0, 2],
        advisories_digest: Some(Digest::of(Algorithm::Sha256, b"y")),
        findings_hash: 0,
    }
}

#[test]
fn commands_about_images_keep_their_bytes() {
    check_fixture(&batch(commands_of_every_kind()), include_bytes!("images.bin"));
}

#[test]
fn an_old_deletion_of_a_tag_keeps_the_expected_image() {
    let digest = Some(Digest::of(Algorithm::Sha256, b"x"));
    let delete = ImageCommand::Retired(RetiredCommand::DeleteTag {
        repository: repository_id(),
        tag: "v1".parse().unwrap(),
        digest,
    });
    let bytes = Batch { time_ms: 1, commands: vec![delete.clone().into()] }.encode();
    assert_eq!(Batch::decode(&bytes).unwrap().commands, [delete.into()]);
}

/// Nodes of the first release send these commands to the leader outside of an `ImageCommand`.
#[test]
fn commands_of_the_first_release_become_commands_about_images() {
    use wire::command::Kind as OldKind;
    for command in commands_of_every_kind() {
        let kind: Option<Kind> = command.to_wire();
        let old = match kind.unwrap() {
            Kind::CommitBlob(commit) => OldKind::CommitBlob(commit),
            Kind::MountBlob(mount) => OldKind::MountBlob(mount),
            Kind::Put(put) if !put.is_of_ecr => OldKind::PutManifest(put.manifest.unwrap()),
            Kind::DeleteManifest(delete) => OldKind::DeleteManifest(delete),
            Kind::DeleteTag(delete) => OldKind::DeleteTag(delete),
            _ => continue,
        };
        let commands = vec![wire::Command { kind: Some(old), ..Default::default() }];
        let bytes = wire::Batch { level: 2, time_ms: 1, commands }.encode_to_vec();
        assert_eq!(Batch::decode(&bytes).unwrap().commands, [command.into()]);
    }
}

#[test]
fn invalid_kinds_and_values_are_refused() {
    let decode = |kind| {
        let command = wire::ImageCommand { kind };
        let commands =
            vec![wire::Command { kind: Some(wire::command::Kind::Image(command)), ..Default::default() }];
        Batch::decode(&wire::Batch { level: 5, time_ms: 1, commands }.encode_to_vec())
    };
    assert!(matches!(decode(None), Err(DecodeError::UnknownCommand)));
    let repository: Option<wire::Repository> = repository_id().to_wire();
    let nameless = wire::DeleteImage { repository: repository.clone(), digest: None, tag: None };
    assert!(matches!(decode(Some(Kind::Delete(nameless))), Err(DecodeError::Field("image"))));
    for target in [0, 9] {
        let digest = digest_of(b"{}").to_bytes();
        let set = wire::SetStorageClass { repository: repository.clone(), digest, target };
        let refused = decode(Some(Kind::SetStorageClass(set)));
        assert!(matches!(refused, Err(DecodeError::Field("target"))), "{target}");
    }
    let empty = wire::PutImage {
        manifest: None,
        is_of_ecr: true,
        is_from_upstream: false,
        is_from_trash: false,
        provenance: None,
    };
    assert!(matches!(decode(Some(Kind::Put(empty))), Err(DecodeError::Field("manifest"))));
}

#[test]
fn responses_about_images_can_be_decoded_by_another_node() {
    let digest = digest_of(b"{}");
    let refusals = [
        ImageRefusal::NoRepository,
        ImageRefusal::AlreadyExists,
        ImageRefusal::MissingChildren(vec![digest, digest_of(b"x")]),
        ImageRefusal::NotFound,
        ImageRefusal::Changed,
        ImageRefusal::TagDoesNotMatchDigest,
        ImageRefusal::ReferencedByIndex(digest),
        ImageRefusal::IndexNotArchived(digest),
        ImageRefusal::OverQuota(Quota::Images),
        ImageRefusal::Protected,
    ];
    let others = [
        Response::ImagesDeleted(vec![(digest, None), (digest, Some("v1".parse().unwrap()))]),
        Response::ImageChanged,
    ];
    for response in refusals.into_iter().map(Response::ImageRefused).chain(others) {
        assert_eq!(Response::decode(&response.encode()), Some(response));
    }
}
