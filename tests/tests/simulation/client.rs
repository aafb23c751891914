//! Simulated clients: they push, tag, delete, mount and read through any node, and record the responses for the
//! invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::{Metadata, ProposeError, Unavailable};
use cluster_core::command::ImageRefusal;
use cluster_core::command::image::ImageCommand;
use cluster_core::command::removal::{Removal, RemoveImage};
use cluster_core::command::repository::{CreateRepository, RepositoryCommand};
use cluster_core::command::{Command, CommitBlob, Condition, MountBlob, PutManifest, Response};
use cluster_core::key::RepositoryId;
use cluster_core::plan::placement;
use cluster_core::record::{REPLICAS, RepositorySettings};
use cluster_core::state;
use parking_lot::Mutex;
use proto::digest::{Algorithm, Digest};
use proto::identity::RegistryId;
use proto::name::Tag;
use proto::upload::UploadId;

use super::Mutant;
use super::invariants::registers::Register;
use super::world::{SimulatedCluster, node_id};

const REPOSITORIES: u64 = 2;
const BLOBS: u64 = 5;

/// Record of the clients' writes and reads. The invariants compare it with the nodes' states.
#[derive(Debug, Default)]
pub(crate) struct ClientHistory {
    /// Tags of which each has a single writer.
    pub(crate) registers: BTreeMap<(u64, String), Register>,
    /// Manifests of acknowledged pushes that no client has begun to delete.
    pub(crate) acked: BTreeSet<(u64, Digest)>,
    /// Manifests of refused pushes.
    pub(crate) refused: BTreeSet<(u64, Digest)>,
    /// Manifests of all pushes, also of failed ones.
    pub(crate) manifests: BTreeSet<(u64, Digest)>,
    /// Old and new digest of each acknowledged conditional push.
    pub(crate) swaps: BTreeMap<Option<Digest>, Digest>,
    /// For each acknowledged upload: its generation, the log index at its start, and the log time until which the blob
    /// must not be deleted.
    pub(crate) leases: BTreeMap<Digest, (UploadId, u64, u64)>,
}

pub(crate) type SharedHistory = Arc<Mutex<ClientHistory>>;

/// Result of a proposed command.
enum Outcome {
    Done(Response),
    /// The command may still take effect later.
    Unknown,
    /// The command will never take effect.
    NotTaken,
}

pub(crate) struct Client {
    pub(crate) world: Arc<SimulatedCluster>,
    pub(crate) known: SharedHistory,
    pub(crate) number: u64,
    pub(crate) serial: u64,
    /// Number of tags that it has given up. Its current tag has this number.
    pub(crate) tag: u64,
    /// Acknowledged manifests that the current tag has had.
    pub(crate) pushed: Vec<Digest>,
}

pub(crate) fn repository(number: u64) -> RepositoryId {
    let registry = RegistryId {
        account: "000000000001".parse().expect("an account"),
        region: "home".parse().expect("a label"),
    };
    RepositoryId { registry, name: format!("app{number}").parse().expect("a name") }
}

pub(crate) fn blob_digest(number: u64) -> Digest {
    Digest::of(Algorithm::Sha256, format!("blob {number}").as_bytes())
}

pub(crate) fn blobs() -> impl Iterator<Item = Digest> {
    (0..BLOBS).map(blob_digest)
}

pub(crate) fn repositories() -> impl Iterator<Item = u64> {
    0..REPOSITORIES
}

/// Describes a node's role, term and applied index for the trace.
fn describe_node(metadata: &Metadata) -> String {
    let status = metadata.status();
    format!("{:?} in term {} at {}", status.role, status.term, status.applied_index)
}

fn name(tag: &str) -> Tag {
    tag.parse().expect("a tag")
}

impl Client {
    /// Sends random requests until it is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            tokio::time::sleep(self.world.random.millis(150)).await;
            let Some(node) = self.node() else { continue };
            match self.world.random.below(21) {
                0..5 => self.push(node).await,
                5..10 => self.read(node).await,
                10..12 => self.move_shared_tag(node).await,
                12..14 => self.delete_tag(node).await,
                14 => self.delete_manifest(node).await,
                15 => self.unlink(node).await,
                16 => self.mount(node).await,
                17 => self.push_without_blob(node).await,
                18 => self.delete_untagged(node).await,
                _ => self.read_old(node).await,
            }
        }
    }

    fn node(&self) -> Option<(u64, u64)> {
        let up = self.world.up();
        let node = (!up.is_empty()).then(|| self.world.random.pick(&up))?;
        self.world.life_of(node).map(|(life, _)| (node, life))
    }

    fn own_tag(&self) -> (u64, String) {
        (self.number % REPOSITORIES, format!("c{}-{}", self.number, self.tag))
    }

    async fn propose(&self, on: (u64, u64), command: Command) -> Outcome {
        let Some((_, metadata)) = self.world.life_of(on.0).filter(|(life, _)| *life == on.1) else {
            return Outcome::NotTaken;
        };
        self.world.print_trace(format_args!("client {} at {on:?}: {command:?}", self.number));
        let answer = metadata.propose(command).await;
        self.world.print_trace(format_args!(
            "client {} at {on:?}: {answer:?}, {}",
            self.number,
            describe_node(&metadata)
        ));
        if !self.world.lives(on) {
            return Outcome::Unknown;
        }
        match answer {
            // This node has no state yet. A real one serves no client then.
            Ok(Response::NotSupportedYet { .. }) => Outcome::NotTaken,
            Ok(response) => {
                self.world.record_applied();
                self.world.count("writes acknowledged", 1);
                Outcome::Done(response)
            }
            Err(
                ProposeError::Unavailable(Unavailable::NoLeader | Unavailable::Overloaded)
                | ProposeError::Full,
            ) => {
                self.world.count("writes refused", 1);
                Outcome::NotTaken
            }
            Err(_) => {
                self.world.count("writes unknown", 1);
                Outcome::Unknown
            }
        }
    }

    /// Creates the repository if it does not exist, as nodes do before a push. Returns whether it exists now.
    async fn create(&self, on: (u64, u64), repo: u64) -> bool {
        let Some(local) = self.world.metadata(on.0).and_then(|metadata| metadata.read_local().ok()) else {
            return false;
        };
        if matches!(state::repository::repository(&local, &repository(repo)), Ok(Some(_))) {
            return true;
        }
        let create = RepositoryCommand::Create(CreateRepository {
            repository: repository(repo),
            settings: RepositorySettings::default(),
            documents: BTreeMap::new(),
        });
        matches!(self.propose(on, Command::Repository(Box::new(create))).await, Outcome::Done(_))
    }

    /// Uploads a blob and links it to the repository. Returns whether this was acknowledged.
    async fn upload(&self, on: (u64, u64), repo: u64, digest: Digest) -> bool {
        if !self.create(on, repo).await {
            return false;
        }
        let world = &self.world;
        let Some(metadata) = world.metadata(on.0) else { return false };
        let first_index = metadata.applied_index();
        let Ok(Ok(staging)) = metadata.read_local().map(|reader| state::blob::new_staging(&reader)) else {
            return false;
        };
        let random = u128::from(world.random.next());
        let copy = (digest, UploadId::new(node_id(on.0), random));
        let (begun, staging_deadline_ms) =
            (staging.deadline_ms - state::blob::STAGING_MS, staging.deadline_ms);
        if !world.store(on, copy).await {
            return false;
        }
        world.deadlines.lock().insert((on.0, on.1, copy.1), staging_deadline_ms);
        let mut copies = vec![world.receipt(on.0)];
        let index = metadata.applied_index();
        for home in self.homes(&metadata, &digest, on.0) {
            let Some((life, there)) = world.life_of(home) else { continue };
            world.deadlines.lock().insert((home, life, copy.1), staging_deadline_ms);
            // As in `node`: the home's janitor must use a log time that is not before that of the upload.
            let caught_up = there.wait_for_index(index, Duration::from_secs(5)).await;
            if caught_up.is_ok() && world.fetch(on.0, (home, life), copy).await {
                copies.push(world.receipt(home));
                break;
            }
        }
        if world.random.chance(200) {
            let nodes = copies.iter().map(|receipt| receipt.node.get()).collect();
            world.staged.lock().insert(self.number, nodes);
            tokio::time::sleep(world.random.millis(6000)).await;
            world.staged.lock().remove(&self.number);
        }
        let commit = CommitBlob {
            repository: repository(repo),
            digest,
            size: 1000,
            generation: copy.1,
            pieces_root: [3; 32],
            staging_deadline_ms,
            known_rewind: staging.known_rewind,
            copies,
            required_copies: 2,
            required_zones: 2,
        };
        let outcome = self.propose(on, Command::from(ImageCommand::CommitBlob(commit))).await;
        let Outcome::Done(Response::BlobLinked { generation }) = outcome else { return false };
        if generation != copy.1
            && world.lives(on)
            && let Some(node) = world.nodes().get_mut(&on.0)
        {
            // The file gets the name of the recorded generation (R4).
            if let Some(is_synced) = node.blobs.files.remove(&copy) {
                node.blobs.files.entry((digest, generation)).or_insert(is_synced);
            }
        }
        world.count("blobs acknowledged", 1);
        if generation == copy.1 {
            let new = (generation, first_index, begun + state::blob::LEASE_MS);
            let mut known = self.known.lock();
            let lease = known.leases.entry(digest).or_insert(new);
            *lease = if lease.0 == generation { new.max(*lease) } else { new };
        }
        true
    }

    /// Returns the homes of a blob except `own`. Homes in other zones come first.
    fn homes(&self, metadata: &Metadata, digest: &Digest, own: u64) -> Vec<u64> {
        let Ok(reader) = metadata.read_local() else { return Vec::new() };
        let Ok(nodes) = state::node::home_candidates(&reader) else { return Vec::new() };
        let homes = placement::homes(digest, &placement::candidates(&nodes), REPLICAS as usize + 2);
        let mut homes: Vec<u64> =
            homes.into_iter().map(|node| node.get()).filter(|node| *node != own).collect();
        homes.sort_by_key(|home| super::homes::zone_of(*home) == super::homes::zone_of(own));
        homes
    }

    fn manifest(
        &mut self,
        repo: u64,
        blobs: &[Digest],
        tag: &str,
        condition: Option<Condition>,
    ) -> (Command, Digest) {
        self.serial += 1;
        let content = format!("manifest {} of {}", self.serial, self.number).into_bytes();
        let digest = Digest::of(Algorithm::Sha256, &content);
        self.known.lock().manifests.insert((repo, digest));
        let put = PutManifest {
            repository: repository(repo),
            digest,
            media_type: "application/vnd.oci.image.manifest.v1+json".to_owned(),
            content,
            blobs: blobs.iter().map(|digest| (*digest, 1000)).collect(),
            children: Vec::new(),
            subject: None,
            artifact_type: None,
            annotations: BTreeMap::new(),
            tags: vec![name(tag)],
            foreign_layers: Vec::new(),
            origin: None,
            condition,
        };
        (Command::push(put), digest)
    }

    /// Records that the push had no effect, so its manifest must never exist (I8).
    fn refused(&self, repo: u64, digest: Digest) {
        self.world.count("pushes refused", 1);
        self.known.lock().refused.insert((repo, digest));
    }

    async fn push(&mut self, on: (u64, u64)) {
        let (repo, tag) = self.own_tag();
        let mut blobs = vec![blob_digest(self.world.random.below(BLOBS))];
        if self.world.random.chance(300) {
            blobs.push(blob_digest(self.world.random.below(BLOBS)));
        }
        blobs.dedup();
        for blob in &blobs {
            if !self.upload(on, repo, *blob).await {
                return;
            }
        }
        let (command, digest) = self.manifest(repo, &blobs, &tag, None);
        let version = self.begin(Some(digest));
        match self.propose(on, command).await {
            Outcome::Done(Response::ManifestStored { .. }) => {
                self.world.count("pushes acknowledged", 1);
                self.known.lock().acked.insert((repo, digest));
                self.pushed.push(digest);
                self.end(version);
            }
            Outcome::Done(Response::MissingBlobs(_)) => {
                // Another client has unlinked a blob meanwhile.
                self.refused(repo, digest);
                self.give_up();
            }
            Outcome::Done(other) => self.world.violated("I7", format!("a push was answered {other:?}")),
            Outcome::NotTaken => {
                self.refused(repo, digest);
                self.give_up();
            }
            Outcome::Unknown => self.give_up(),
        }
    }

    /// Records the start of a write to its own tag.
    fn begin(&self, value: Option<Digest>) -> usize {
        self.known.lock().registers.entry(self.own_tag()).or_default().begin(value)
    }

    fn end(&self, version: usize) {
        self.known.lock().registers.entry(self.own_tag()).or_default().end(version);
    }

    /// After a write with an unknown result, the client stops using the tag and takes a new one.
    fn give_up(&mut self) {
        self.known.lock().registers.entry(self.own_tag()).or_default().is_given_up = true;
        self.tag += 1;
        self.pushed.clear();
    }

    async fn delete_tag(&mut self, on: (u64, u64)) {
        let (repo, tag) = self.own_tag();
        let version = self.begin(None);
        let command =
            Command::from(RemoveImage::of_user(repository(repo), None, Removal::Tags(vec![name(&tag)])));
        match self.propose(on, command).await {
            Outcome::Done(Response::ImagesDeleted(_) | Response::ImageRefused(ImageRefusal::NotFound)) => {
                self.end(version)
            }
            Outcome::Done(other) => self.world.violated("I7", format!("a delete was answered {other:?}")),
            Outcome::NotTaken | Outcome::Unknown => self.give_up(),
        }
    }

    async fn delete_manifest(&mut self, on: (u64, u64)) {
        let (repo, _) = self.own_tag();
        let Some(digest) = self.known.lock().registers.get(&self.own_tag()).and_then(Register::latest) else {
            return;
        };
        self.known.lock().acked.remove(&(repo, digest));
        let version = self.begin(None);
        let command = Command::from(RemoveImage::of_user(repository(repo), Some(digest), Removal::Delete));
        match self.propose(on, command).await {
            Outcome::Done(Response::ImagesDeleted(_) | Response::ImageRefused(ImageRefusal::NotFound)) => {
                self.end(version);
                self.world.count("manifests deleted", 1);
            }
            Outcome::Done(other) => self.world.violated("I7", format!("a delete was answered {other:?}")),
            Outcome::NotTaken | Outcome::Unknown => self.give_up(),
        }
    }

    /// Deletes its manifests without a tag. Then unlinks all blobs that no manifest needs.
    async fn delete_untagged(&mut self, on: (u64, u64)) {
        let (repo, _) = self.own_tag();
        let latest = self.known.lock().registers.get(&self.own_tag()).and_then(Register::latest);
        let old = std::mem::take(&mut self.pushed).into_iter().filter(|digest| Some(*digest) != latest);
        for digest in old {
            self.known.lock().acked.remove(&(repo, digest));
            self.propose(
                on,
                Command::from(RemoveImage::of_user(repository(repo), Some(digest), Removal::Delete)),
            )
            .await;
            self.propose(on, ImageCommand::DeleteTrash { repository: repository(repo), digest }.into()).await;
        }
        self.pushed.extend(latest);
        for digest in blobs() {
            self.propose(on, Command::UnlinkBlob { repository: repository(repo), digest }).await;
        }
    }

    async fn unlink(&mut self, on: (u64, u64)) {
        let repo = self.world.random.below(REPOSITORIES);
        let digest = blob_digest(self.world.random.below(BLOBS));
        self.propose(on, Command::UnlinkBlob { repository: repository(repo), digest }).await;
    }

    async fn mount(&mut self, on: (u64, u64)) {
        let repo = self.world.random.below(REPOSITORIES);
        let digest = blob_digest(self.world.random.below(BLOBS));
        let from = repositories().filter(|from| *from != repo).map(|from| repository(from).name).collect();
        self.propose(
            on,
            Command::from(ImageCommand::MountBlob(MountBlob { repository: repository(repo), digest, from })),
        )
        .await;
    }

    /// Pushes a manifest with a missing blob, which must be refused (I8).
    async fn push_without_blob(&mut self, on: (u64, u64)) {
        let repo = self.world.random.below(REPOSITORIES);
        let nobodys = Digest::of(Algorithm::Sha256, b"never uploaded");
        let (command, digest) = self.manifest(repo, &[nobodys], "never", None);
        match self.propose(on, command).await {
            Outcome::Done(Response::MissingBlobs(_)) | Outcome::NotTaken => self.refused(repo, digest),
            Outcome::Done(other) => self.world.violated("I8", format!("a push without its blob: {other:?}")),
            Outcome::Unknown => {}
        }
    }

    /// Moves a tag that all clients share, on condition that it has not changed since it was read.
    async fn move_shared_tag(&mut self, on: (u64, u64)) {
        if !self.create(on, 0).await {
            return;
        }
        let Some(base) = self.strong_read(on, 0, "shared").await else { return };
        let condition = match base {
            Some(base) => Condition::IfMatch(vec![base]),
            None => Condition::IfNoneMatchAny,
        };
        let (command, digest) = self.manifest(0, &[], "shared", Some(condition));
        match self.propose(on, command).await {
            Outcome::Done(Response::ManifestStored { .. }) => {
                self.world.count("swaps", 1);
                let mut known = self.known.lock();
                known.acked.insert((0, digest));
                if let Some(other) = known.swaps.insert(base, digest) {
                    self.world.violated("I7", format!("{digest} and {other} both followed {base:?}"));
                }
            }
            Outcome::Done(Response::ConditionFailed { .. }) | Outcome::NotTaken => self.refused(0, digest),
            Outcome::Done(other) => self.world.violated("I7", format!("a swap was answered {other:?}")),
            Outcome::Unknown => {}
        }
    }

    /// Reads the digest of a tag with a strong read, which sees all acknowledged writes. The outer `None` means that
    /// the read failed.
    async fn strong_read(&self, on: (u64, u64), repo: u64, tag: &str) -> Option<Option<Digest>> {
        let metadata = self.world.metadata(on.0)?;
        let reader = match self.world.mutant {
            Some(Mutant::StaleRead) => metadata.read_local(),
            _ => metadata.read().await,
        };
        if !self.world.lives(on) {
            return None;
        }
        let Ok(reader) = reader else {
            self.world.count("reads refused", 1);
            return None;
        };
        let record = state::tag::tag(&reader, &repository(repo), &name(tag)).ok()?;
        self.world.count("reads", 1);
        let digest = record.as_ref().map(|record| record.digest);
        self.world.print_trace(format_args!(
            "client {} at {on:?}: {tag} is {digest:?}, {}",
            self.number,
            describe_node(&metadata)
        ));
        Some(record.map(|record| record.digest))
    }

    /// Reads a tag of any client.
    async fn read(&mut self, on: (u64, u64)) {
        let tags: Vec<_> = {
            let known = self.known.lock();
            let live = known.registers.iter().filter(|(_, register)| !register.is_given_up);
            live.map(|(tag, register)| (tag.clone(), register.floor())).collect()
        };
        if tags.is_empty() {
            return;
        }
        let (tag, floor) = tags[self.world.random.below(tags.len() as u64) as usize].clone();
        let Some(found) = self.strong_read(on, tag.0, &tag.1).await else { return };
        let mut known = self.known.lock();
        let Some(register) = known.registers.get_mut(&tag) else { return };
        if let Err(problem) = register.was_read(floor, found) {
            self.world.violated("I18/I19/I21", format!("tag {}: {problem}", tag.1));
        }
    }

    /// Reads an acknowledged manifest by digest. A strong read must find it (I7).
    async fn read_old(&mut self, on: (u64, u64)) {
        let acked: Vec<_> = self.known.lock().acked.iter().copied().collect();
        if acked.is_empty() {
            return;
        }
        let (repo, digest) = self.world.random.pick(&acked);
        let Some(metadata) = self.world.metadata(on.0) else { return };
        let Ok(reader) = metadata.read().await else { return };
        let found = state::manifest::manifest_content(&reader, &repository(repo), &digest);
        let is_still = self.known.lock().acked.contains(&(repo, digest));
        if is_still && self.world.lives(on) && !matches!(found, Ok(Some(_))) {
            self.world.violated("I7", format!("the acknowledged manifest {digest} is not found: {found:?}"));
        }
    }
}
