//! A cache with one repository: the real planner and apply, a map for upstream, and a runner whose steps can interleave.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cluster_core::command::fetched::{Fetched, StoreFetched};
use cluster_core::command::image::{PushRules, PutImage};
use cluster_core::command::removal::KeepSettings;
use cluster_core::command::repository::{CreateRepository, DocumentCondition, PutRegistryDocument};
use cluster_core::command::{
    Batch, Command, CommitBlob, ImageCommand, ImageRefusal, PutManifest, Receipt, RepositoryCommand, Response,
};
use cluster_core::key::RepositoryId;
use cluster_core::plan::eviction::{self, NoRoom, Room};
use cluster_core::plan::fetch::{
    self, Answer, Answers, Download, Fetcher, Freshness, MAX_STEPS, Outcome, Refusal, Reply, Request, Served,
    Step,
};
use cluster_core::record::{RegistryDocument, Source};
use cluster_core::state::{self, image::Addition};
use cluster_core::view::MemoryView;
use proto::cool_down::{CoolDown, WhenDeleted};
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use proto::manifest::Manifest;
use proto::name::{Reference, Tag};
use proto::settings::Quota;
use proto::upload::UploadId;
use proto::upstream::Upstream;

pub(super) const HOUR_MS: u64 = 3_600_000;
pub(super) const LAYER_SIZE: u64 = 10;
const IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";
pub(super) const INDEX: &str = "application/vnd.oci.image.index.v1+json";

pub(super) fn tag(name: &str) -> Reference {
    Reference::Tag(name.parse().unwrap())
}

pub(super) fn layer(number: u64) -> Digest {
    Digest::of(Algorithm::Sha256, &number.to_be_bytes())
}

pub(super) struct World {
    pub(super) state: Rc<MemoryView>,
    /// What each node has applied.
    pub(super) views: [Rc<MemoryView>; 3],
    pub(super) answers: [BTreeMap<String, Answer>; 3],
    pub(super) now_ms: u64,
    index: u64,
    pub(super) id: RepositoryId,
    pub(super) upstream: Upstream,
    /// Every manifest that was ever built, with the time of that.
    pub(super) built: BTreeMap<Digest, (Download, u64)>,
    /// What upstream has, by tag or digest.
    pub(super) published: BTreeMap<String, Digest>,
    pub(super) is_down: bool,
    pub(super) recalled: BTreeSet<Digest>,
    /// Requests that upstream has got.
    pub(super) requests: Vec<Step>,
}

/// One read of a manifest.
pub(super) struct Run {
    pub(super) node: usize,
    pub(super) reference: Reference,
    pub(super) fetcher: Fetcher,
    pub(super) wants_newest: bool,
    pub(super) is_check: bool,
    pub(super) answers: Answers,
    /// Planned, and not yet carried out.
    pub(super) next: Option<(Step, Option<Command>)>,
    pub(super) steps: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    Served(Digest, Served),
    Forwarded,
    Refused(Refusal),
    /// Upstream is down, or there is no room.
    Failed,
}

impl World {
    pub(super) fn new(cool_down: Option<CoolDown>) -> Self {
        let id =
            RepositoryId { registry: "000000000001/home".parse().unwrap(), name: "hub/app".parse().unwrap() };
        let upstream = Upstream {
            other_name: None,
            url: "https://hub.example".to_owned(),
            repository: "app".parse().unwrap(),
            credential: None,
            tag_ttl: Some(Duration::from_secs(3600)),
            is_excluded: false,
            cool_down,
            when_deleted: WhenDeleted::Keep,
            import: None,
        };
        let mut world = Self {
            state: Rc::default(),
            views: Default::default(),
            answers: Default::default(),
            now_ms: HOUR_MS,
            index: 0,
            id,
            upstream,
            built: BTreeMap::new(),
            published: BTreeMap::new(),
            is_down: false,
            recalled: BTreeSet::new(),
            requests: Vec::new(),
        };
        world.apply(crate::add_node());
        world.create_repository();
        world
    }

    pub(super) fn create_repository(&mut self) {
        let create = CreateRepository {
            repository: self.id.clone(),
            settings: Default::default(),
            documents: BTreeMap::new(),
        };
        self.apply(Command::Repository(Box::new(RepositoryCommand::Create(create))));
        self.views = [(); 3].map(|()| self.state.clone());
    }

    pub(super) fn apply(&mut self, command: Command) -> Response {
        (self.index, self.now_ms) = (self.index + 1, self.now_ms + 1);
        let batch = Batch { time_ms: self.now_ms, commands: vec![command] };
        state::apply(Rc::make_mut(&mut self.state), self.index, batch).unwrap().remove(0)
    }

    pub(super) fn set_quota(&mut self, quota: Quota, limit: u64) {
        let (registry, id, text) =
            (self.id.registry.clone(), quota.as_str().parse().unwrap(), limit.to_string());
        let (kind, condition) = (RegistryDocument::Quota, DocumentCondition::Any);
        let put = PutRegistryDocument { registry, kind, id, text, condition, jobs: Vec::new() };
        self.apply(Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put))));
    }

    pub(super) fn lease(&mut self, digest: Digest, holder: u64, duration_ms: u64) -> Response {
        self.apply(ImageCommand::Lease { repository: self.id.clone(), digest, holder, duration_ms }.into())
    }

    pub(super) fn build(&mut self, media_type: &str, members: &str) -> Digest {
        let content = format!(r#"{{"schemaVersion":2,"mediaType":"{media_type}",{members}}}"#).into_bytes();
        let (digest, manifest) =
            (Digest::of(Algorithm::Sha256, &content), Manifest::parse(None, &content).unwrap());
        self.built.entry(digest).or_insert((Download { digest, manifest, content }, self.now_ms));
        self.published.insert(digest.to_string(), digest);
        digest
    }

    /// Builds an image of a configuration and a layer, with these numbers.
    pub(super) fn image(&mut self, configuration: u64, base: u64) -> Digest {
        self.image_with(configuration, base, "")
    }

    pub(super) fn image_with(&mut self, configuration: u64, base: u64, more_members: &str) -> Digest {
        let blob = |kind: &str, number| {
            format!(
                r#""mediaType":"application/vnd.oci.{kind}","digest":"{}","size":{LAYER_SIZE}"#,
                layer(number)
            )
        };
        let (config, base) = (blob("image.config.v1+json", configuration), blob("image.layer.v1.tar", base));
        self.build(IMAGE, &format!(r#""config":{{{config}}},"layers":[{{{base}{more_members}}}]"#))
    }

    /// Each entry has an architecture. `unknown` marks an attestation.
    pub(super) fn index(&mut self, entries: &[(Digest, &str)]) -> Digest {
        let entry = |(digest, cpu): &(Digest, &str)| {
            let os = if *cpu == "unknown" { cpu } else { "linux" };
            format!(
                r#"{{"mediaType":"{IMAGE}","digest":"{digest}","size":1,"platform":{{"os":"{os}","architecture":"{cpu}"}}}}"#
            )
        };
        self.build(
            INDEX,
            &format!(r#""manifests":[{}]"#, Vec::from_iter(entries.iter().map(entry)).join(",")),
        )
    }

    pub(super) fn publish(&mut self, name: &str, image: Digest) -> Digest {
        self.published.insert(name.to_owned(), image);
        image
    }

    pub(super) fn entries(&self, image: Digest) -> Vec<Digest> {
        self.built[&image].0.manifest.children.iter().map(|entry| entry.digest).collect()
    }

    pub(super) fn layers(&self, image: Digest) -> Vec<Digest> {
        self.built[&image]
            .0
            .manifest
            .blobs
            .iter()
            .filter(|blob| !blob.foreign)
            .map(|blob| blob.digest)
            .collect()
    }

    pub(super) fn stored(&self, name: &str) -> Option<Digest> {
        state::tag::tag(&*self.state, &self.id, &name.parse().unwrap()).unwrap().map(|record| record.digest)
    }

    pub(super) fn pending(&self, name: &str) -> Option<Digest> {
        state::pending_tag::pending_tag(&*self.state, &self.id, &name.parse().unwrap())
            .unwrap()
            .map(|tag| tag.digest)
    }

    pub(super) fn has(&self, image: Digest) -> bool {
        state::image::is_active(&*self.state, &self.id, &image).unwrap()
    }

    pub(super) fn has_layer(&self, layer: &Digest) -> bool {
        state::blob::link(&*self.state, &self.id, layer).unwrap().is_some()
    }

    fn commit(&self, digest: Digest) -> CommitBlob {
        let node = NodeId::new(1).unwrap();
        CommitBlob {
            repository: self.id.clone(),
            digest,
            size: LAYER_SIZE,
            generation: UploadId::new(node, 1),
            pieces_root: [0; 32],
            staging_deadline_ms: u64::MAX,
            known_rewind: 0,
            copies: vec![Receipt { node, incarnation: 1 }],
            required_copies: 1,
            required_zones: 1,
        }
    }

    /// Pushes an image as a client. False: a quota refuses it.
    pub(super) fn push(&mut self, name: &str, image: Digest) -> bool {
        for layer in self.layers(image) {
            self.apply(ImageCommand::CommitBlob(self.commit(layer)).into());
        }
        let Download { digest, manifest, content } = self.built[&image].0.clone();
        let tags: Vec<Tag> = vec![name.parse().unwrap()];
        let manifest = PutManifest { tags, ..PutManifest::new(self.id.clone(), digest, content, manifest) };
        let put = PutImage { manifest, rules: PushRules::Oci, provenance: Some(Source::Push.into()) };
        matches!(self.apply(ImageCommand::Put(put).into()), Response::ManifestStored { .. })
    }

    pub(super) fn room(&self, view: &MemoryView, addition: &Addition) -> Result<Room, NoRoom> {
        let (version, cache) =
            (state::document::settings_version(view).unwrap(), Source::of_upstream(&self.upstream));
        let settings = |_: &RepositoryId| {
            Some(KeepSettings { version, cache: Some(cache.clone()), ..KeepSettings::default() })
        };
        let request =
            eviction::Request { repository: &self.id, addition, frees_leased: true, settings: &settings };
        eviction::plan(view, &request).unwrap()
    }

    /// `None`: there is no room.
    fn store_command(&self, view: &MemoryView, content: Fetched) -> Option<Command> {
        let evictions = self.room(view, &Addition::of(view, &content).unwrap()).ok()?.named.unwrap();
        Some(
            ImageCommand::StoreFetched(StoreFetched {
                content,
                source: Source::of_upstream(&self.upstream),
                evictions,
            })
            .into(),
        )
    }

    pub(super) fn layer_command(&self, view: &MemoryView, layer: Digest) -> Option<Command> {
        self.store_command(view, Fetched::Layer(self.commit(layer)))
    }

    pub(super) fn start(&self, node: usize, reference: Reference) -> Run {
        let answers = Answers::new(self.answers[node].get(&reference.to_string()).copied());
        Run {
            node,
            reference,
            fetcher: Fetcher::ThisNode,
            wants_newest: false,
            is_check: false,
            answers,
            next: None,
            steps: 0,
        }
    }

    fn with_request<T>(&self, run: &Run, plan: impl FnOnce(&Request<'_>) -> T) -> T {
        plan(&Request {
            repository: &self.id,
            reference: &run.reference,
            upstream: &self.upstream,
            has_recalls: !self.recalled.is_empty(),
            is_recalled: &|image| self.recalled.contains(image),
            fetcher: &|| run.fetcher,
            tag_ttl: self.upstream.tag_ttl.unwrap(),
            wants_newest: run.wants_newest,
            is_check: run.is_check,
        })
    }

    pub(super) fn plan(&self, view: &MemoryView, run: &Run) -> Step {
        self.with_request(run, |request| fetch::plan(view, request, &run.answers, self.now_ms).unwrap())
    }

    pub(super) fn fallback(&self, run: &Run) -> Option<Served> {
        self.with_request(run, |request| {
            fetch::fallback(&*self.state, request, &run.answers, self.now_ms).unwrap()
        })
    }

    /// Plans one step with the node's view, or carries out the one that is planned.
    pub(super) fn advance(&mut self, run: &mut Run) -> Option<End> {
        if let Some((step, command)) = run.next.take() {
            let end = self.act(run, step, command);
            self.views[run.node] = self.state.clone();
            return end;
        }
        run.steps += 1;
        assert!(run.steps <= MAX_STEPS, "the read of {} does not end", run.reference);
        let view = self.views[run.node].clone();
        let step = self.plan(&view, run);
        let command = match step.clone() {
            Step::Serve(served) => return Some(self.serve(&view, run, served)),
            Step::Forward { .. } => return Some(End::Forwarded),
            Step::Refuse(refusal) => {
                if refusal == Refusal::Missing {
                    self.remember(run, Outcome::Missing);
                }
                return Some(End::Refused(refusal));
            }
            Step::Ask(_) | Step::Fetch(_) => None,
            Step::Watch(watch, condition) => Some(state::tag_watch::command(&self.id, &watch, condition)),
            Step::DropPending(tag, digest) => {
                Some(ImageCommand::DropPendingTag { repository: self.id.clone(), tag, digest }.into())
            }
            Step::Store(fetched) => match self.store_command(&view, Fetched::Manifest(*fetched)) {
                None => return Some(End::Failed),
                command => command,
            },
        };
        run.next = Some((step, command));
        None
    }

    fn serve(&mut self, view: &MemoryView, run: &Run, served: Served) -> End {
        let image = match &served.reference {
            Reference::Tag(name) => {
                state::tag::tag(view, &self.id, name).unwrap().map(|record| record.digest)
            }
            Reference::Digest(digest) => Some(*digest),
        };
        let Some(image) = image else {
            assert!(run.is_check, "a client is served a tag that is missing");
            return End::Refused(Refusal::Missing);
        };
        if served.freshness == Freshness::Current {
            self.remember(run, Outcome::Names(image));
        }
        End::Served(image, served)
    }

    fn remember(&mut self, run: &Run, outcome: Outcome) {
        if let Some((at_ms, _)) = run.answers.reply(&run.reference) {
            self.answers[run.node].insert(run.reference.to_string(), Answer { at_ms, outcome });
        }
    }

    fn act(&mut self, run: &mut Run, step: Step, command: Option<Command>) -> Option<End> {
        if let Step::Ask(reference) | Step::Fetch(reference) = &step {
            self.requests.push(step.clone());
            let reply = match (self.published.get(&reference.to_string()), &step) {
                _ if self.is_down => return Some(End::Failed),
                (None, _) => Reply::Deleted,
                (Some(image), Step::Ask(_)) => Reply::Names(*image),
                (Some(image), _) => Reply::Sent(Box::new(self.built[image].0.clone())),
            };
            run.answers.add(reference.clone(), self.now_ms, reply);
            return None;
        }
        match self.apply(command?) {
            Response::DocumentStored { .. } => run.answers.has_watched = true,
            Response::FetchedStored { .. } => run.answers.has_stored = true,
            Response::ImageRefused(refusal) => {
                assert!(matches!(refusal, ImageRefusal::OverQuota(_)), "{refusal:?}")
            }
            _ => {}
        }
        None
    }

    /// Runs a read to its end, with a current view and nothing in between.
    pub(super) fn finish(&mut self, run: &mut Run) -> End {
        self.views[run.node] = self.state.clone();
        loop {
            if let Some(end) = self.advance(run) {
                return end;
            }
        }
    }

    pub(super) fn read(&mut self, reference: Reference) -> End {
        self.finish(&mut self.start(0, reference))
    }

    /// Fetches a manifest by its digest, with its layers and its first platform.
    pub(super) fn fetch(&mut self, image: Digest) {
        self.read(Reference::Digest(image));
        for layer in self.layers(image) {
            if let Some(command) = self.layer_command(&self.state, layer) {
                self.apply(command);
            }
        }
        if let Some(platform) = self.entries(image).first() {
            self.fetch(*platform);
        }
    }

    /// Pulls the newest image of a tag, and returns it.
    pub(super) fn pull(&mut self, name: &str) -> Option<Digest> {
        let End::Served(image, _) = self.finish(&mut Run { wants_newest: true, ..self.start(0, tag(name)) })
        else {
            return None;
        };
        self.fetch(image);
        Some(image)
    }
}
