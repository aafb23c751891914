//! Helpers for the tests of this crate.

pub(crate) mod group;

use std::collections::BTreeMap;
use std::future::Future;
use std::path::Path;
use std::time::{Duration, Instant};

use cluster::{Metadata, MetadataConfig, NoPeers, Start};
use cluster_core::command::image::{ImageCommand, PushRules, PutImage};
use cluster_core::command::repository::{CreateRepository, RepositoryCommand};
use cluster_core::command::{Command, CommitBlob, PutManifest, Receipt};
use cluster_core::key::RepositoryId;
use cluster_core::record::RepositorySettings;
use proto::digest::{Algorithm, Digest};
use proto::identity::{NodeId, RegistryId};
use proto::upload::UploadId;

pub(crate) fn node(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

pub(crate) fn config(dir: &Path) -> MetadataConfig {
    MetadataConfig { reserve_bytes: Some(0), entries_kept: 500, ..MetadataConfig::new(dir, node(1)) }
}

pub(crate) async fn open(dir: &Path) -> Metadata {
    Metadata::open(config(dir), NoPeers, Start::Bootstrap).await.unwrap()
}

/// Opens the directory as soon as the files are closed after a shutdown.
pub(crate) async fn reopen(dir: &Path) -> Metadata {
    let started = Instant::now();
    loop {
        match Metadata::open(config(dir), NoPeers, Start::Bootstrap).await {
            Ok(metadata) => return metadata,
            Err(error) if started.elapsed() > Duration::from_secs(60) => panic!("{error:?}"),
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}

pub(crate) fn copy(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            std::fs::create_dir(&target).unwrap();
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

pub(crate) async fn wait_until(condition: &str, mut holds: impl FnMut() -> bool) {
    wait_until_async(condition, || std::future::ready(holds())).await;
}

pub(crate) async fn wait_until_async<F: Future<Output = bool>>(
    condition: &str,
    mut holds: impl FnMut() -> F,
) {
    let started = Instant::now();
    while !holds().await {
        assert!(started.elapsed() < Duration::from_secs(60), "{condition}: not within 60 s");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub(crate) fn repository(name: &str) -> RepositoryId {
    let registry = RegistryId { account: "000000000001".parse().unwrap(), region: "home".parse().unwrap() };
    RepositoryId { registry, name: name.parse().unwrap() }
}

/// Creates a repository, for tests that need any write.
pub(crate) fn create(name: &str) -> Command {
    let (settings, documents) = (RepositorySettings::default(), BTreeMap::new());
    let create = CreateRepository { repository: repository(name), settings, documents };
    Command::Repository(Box::new(RepositoryCommand::Create(create)))
}

pub(crate) fn blob(name: &str, content: &[u8]) -> (Command, Digest) {
    let digest = Digest::of(Algorithm::Sha256, content);
    let commit = CommitBlob {
        repository: repository(name),
        digest,
        size: content.len() as u64,
        generation: UploadId::new(node(1), 7),
        pieces_root: [3; 32],
        staging_deadline_ms: u64::MAX,
        known_rewind: 0,
        copies: vec![Receipt { node: node(1), incarnation: 1 }],
        required_copies: 1,
        required_zones: 1,
    };
    (Command::from(ImageCommand::CommitBlob(commit)), digest)
}

pub(crate) fn manifest(name: &str, tag: &str, content: &[u8], blobs: &[(Digest, u64)]) -> Command {
    Command::from(ImageCommand::Put(PutImage {
        manifest: PutManifest {
            repository: repository(name),
            digest: Digest::of(Algorithm::Sha256, content),
            media_type: "application/vnd.oci.image.manifest.v1+json".to_owned(),
            content: content.to_vec(),
            blobs: blobs.to_vec(),
            children: Vec::new(),
            subject: None,
            artifact_type: None,
            annotations: BTreeMap::new(),
            tags: vec![tag.parse().unwrap()],
            condition: None,
            foreign_layers: Vec::new(),
            origin: None,
        },
        rules: PushRules::Oci,
        provenance: None,
    }))
}
