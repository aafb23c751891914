//! Lets two and three registries copy to each other in every arrangement, while one of them is written to.
//!
//! Steps, senders and apply are those of a node. The test stands in for the jobs around them: a link works through the
//! events of its source, and each request can be delayed between the reading of the state and its arrival.

use std::collections::{BTreeMap, VecDeque};

use proptest::prelude::*;

use super::*;
use crate::command::Author;
use crate::command::image::{Provenance, PushRules};
use crate::command::repository::CreateRepository;
use crate::command::{Batch, RepositoryCommand};
use crate::plan::replication::{Step, is_replicated, steps};
use crate::record::RepositorySettings;
use crate::state::apply_entry;
use crate::state::image::tests::{digest, manifest as put_manifest, view};
use crate::view::MemoryView;

const TAGS: [&str; 2] = ["latest", "stable"];
const IMAGES: [&str; 3] = ["x", "y", "z"];

#[derive(Clone, Copy, Debug)]
enum Action {
    Push {
        tag: usize,
        image: usize,
    },
    Untag(usize),
    Delete(usize),
    /// The link at this position, modulo their number, makes its next move.
    Advance(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Export,
    Replication,
}

#[derive(Debug)]
struct Link {
    from: usize,
    to: usize,
    kind: Kind,
    position: u64,
    steps: VecDeque<Step>,
    /// Requests that were read from the state, and have not arrived.
    under_way: VecDeque<(Command, Route)>,
    /// Tags and digests that an export has sent. It deletes nothing else.
    records: BTreeMap<String, Digest>,
}

/// The registries share one view: decisions read only their own repository, and its place tells them apart.
struct World {
    view: MemoryView,
    time_ms: u64,
}

fn repository(registry: usize) -> RepositoryId {
    format!("000000000001/region-{registry}/app").parse().unwrap()
}

fn put(registry: usize, image: Digest, tags: Vec<Tag>) -> Command {
    put_by(Source::Push, registry, image, tags)
}

fn put_by(source: Source, registry: usize, image: Digest, tags: Vec<Tag>) -> Command {
    let content = IMAGES.into_iter().find(|content| digest(content) == image).unwrap();
    let manifest = crate::command::PutManifest {
        repository: repository(registry),
        tags,
        ..put_manifest("a", content, &[], &[])
    };
    let provenance = Some(Provenance::from(source));
    ImageCommand::Put(PutImage { manifest, rules: PushRules::Oci, provenance }).into()
}

fn untag(registry: usize, name: Tag) -> Command {
    RemoveImage::of_user(repository(registry), None, Removal::Tags(vec![name])).into()
}

fn delete(registry: usize, image: Digest) -> Command {
    RemoveImage::of_user(repository(registry), Some(image), Removal::Delete).into()
}

impl World {
    fn new() -> Self {
        let mut world = Self { view: view(), time_ms: 0 };
        for registry in 0..3 {
            let (settings, documents) = (RepositorySettings::default(), BTreeMap::new());
            let create = CreateRepository { repository: repository(registry), settings, documents };
            world.apply(Command::Repository(Box::new(RepositoryCommand::Create(create))), "alice".into());
        }
        world
    }

    fn apply(&mut self, command: Command, author: Author) {
        self.apply_at(format_level::NEXT, command, author);
    }

    fn apply_at(&mut self, level: u32, command: Command, author: Author) {
        self.time_ms += 1;
        let batch = Batch { time_ms: self.time_ms, commands: vec![command.with_author(author)] };
        apply_entry(&mut self.view, self.time_ms, level, batch).unwrap();
    }

    fn named(&self, registry: usize, name: &Tag) -> Option<Digest> {
        tag::tag(&self.view, &repository(registry), name).unwrap().map(|record| record.digest)
    }

    fn has(&self, registry: usize, image: &Digest) -> bool {
        manifest(&self.view, &repository(registry), image).unwrap().is_some()
    }

    fn tags(&self, registry: usize) -> [Option<Digest>; 2] {
        TAGS.map(|name| self.named(registry, &name.parse().unwrap()))
    }
}

impl Link {
    fn new(from: usize, to: usize, kind: Kind) -> Self {
        let (steps, under_way, records) = Default::default();
        Self { from, to, kind, position: 0, steps, under_way, records }
    }

    /// Returns false if the link has nothing to do.
    fn advance(&mut self, world: &mut World) -> bool {
        if let Some((command, route)) = self.under_way.pop_front() {
            assert_ne!(self.to, 0, "{command:?} is sent back to the writer");
            let replicated_from = (self.kind == Kind::Replication).then(|| repository(self.from).registry);
            world.apply(command, Author { route: Some(route), replicated_from, .."copy".into() });
        } else if let Some(step) = self.steps.pop_front() {
            self.plan(world, &step);
        } else {
            let registry = repository(self.from).registry;
            let events = event::events_of_registry(&world.view, &registry, self.position, 3).unwrap().items;
            let Some((last, _)) = events.last() else { return false };
            self.position = *last;
            let events = events.iter().map(|(_, event)| event);
            self.steps =
                steps(events.filter(|event| self.kind == Kind::Export || is_replicated(event))).into();
        }
        true
    }

    fn plan(&mut self, world: &World, step: &Step) {
        let (id, to) = (repository(self.from), self.to);
        let destination =
            Destination { place: place(&world.view, &repository(to)).ok(), import_author: None };
        let sender = Sender::new(&world.view, &id, &destination).unwrap();
        let deleted = match step {
            Step::Copy { digest, tags, .. } => {
                let mut own = tag::tags_of_manifest(&world.view, &id, digest).unwrap();
                own.retain(|name| tags.contains(name));
                for outgoing in sender.image(&[ImageManifest { digest: *digest, tags: own }]).unwrap() {
                    self.plan_copy(world, outgoing);
                }
                return;
            }
            Step::Untag { tag: name, digest, .. } => {
                let expected = match self.kind {
                    Kind::Export => self.records.get(name.as_str()).copied(),
                    Kind::Replication => {
                        image_to_untag(&world.view, (&id.registry, &repository(to)), name, *digest).ok()
                    }
                };
                (expected.is_some() && world.named(to, name) == expected).then(|| untag(to, name.clone()))
            }
            Step::Delete { digest, .. } => {
                let is_untagged =
                    tag::tags_of_manifest(&world.view, &repository(to), digest).unwrap().is_empty();
                let is_own = self.kind == Kind::Replication || self.records.contains_key(&digest.to_string());
                (is_untagged && is_own).then(|| delete(to, *digest))
            }
        };
        self.under_way.extend(deleted.zip(step.deletion_route(&sender).unwrap()));
    }

    fn plan_copy(&mut self, world: &World, Outgoing { digest, route, tags }: Outgoing) {
        let source = match self.kind {
            Kind::Export => Source::Push,
            Kind::Replication => Source::Replica(Some(repository(self.from).registry)),
        };
        if !world.has(self.to, &digest) {
            self.records.insert(digest.to_string(), digest);
            self.under_way.push_back((put_by(source.clone(), self.to, digest, Vec::new()), route));
        }
        for (name, route) in tags.into_iter().filter(|(name, _)| world.named(self.to, name) != Some(digest)) {
            self.records.insert(name.to_string(), digest);
            self.under_way.push_back((put_by(source.clone(), self.to, digest, vec![name]), route));
        }
    }
}

/// Returns each way to give every ordered pair of registries an export, a replication or no link.
fn arrangements(count: usize) -> impl Iterator<Item = Vec<Link>> {
    let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
    let pairs: Vec<(usize, usize)> = pairs.filter(|(from, to)| from != to).collect();
    (0..3usize.pow(pairs.len() as u32)).map(move |number| {
        let kind =
            |digit| [None, Some(Kind::Export), Some(Kind::Replication)][number / 3usize.pow(digit) % 3];
        (0..)
            .zip(&pairs)
            .filter_map(|(digit, (from, to))| Some(Link::new(*from, *to, kind(digit)?)))
            .collect()
    })
}

/// Whether the changes of registry 0 are meant to reach `registry`. A replica is not replicated again.
fn is_reached(links: &[Link], registry: usize) -> bool {
    let link = |from, to| links.iter().find(|link| (link.from, link.to) == (from, to)).map(|link| link.kind);
    let other = 3 - registry;
    link(0, registry).is_some()
        || link(0, other)
            .zip(link(other, registry))
            .is_some_and(|kinds| kinds != (Kind::Replication, Kind::Replication))
}

fn run(mut world: World, mut links: Vec<Link>, actions: &[Action]) {
    for action in actions {
        let name = |tag: usize| TAGS[tag].parse().unwrap();
        let command = match *action {
            Action::Push { tag, image } => put(0, digest(IMAGES[image]), vec![name(tag)]),
            Action::Untag(tag) => untag(0, name(tag)),
            Action::Delete(image) => delete(0, digest(IMAGES[image])),
            Action::Advance(link) => {
                let position = link % links.len();
                links[position].advance(&mut world);
                continue;
            }
        };
        world.apply(command, "alice".into());
    }
    let mut rounds = 0..1000;
    while links.iter_mut().map(|link| link.advance(&mut world)).filter(|has_moved| *has_moved).count() > 0 {
        assert!(rounds.next().is_some(), "the links keep sending: {links:?}");
    }
    for registry in [1, 2].into_iter().filter(|registry| is_reached(&links, *registry)) {
        assert_eq!(world.tags(registry), world.tags(0), "registry {registry} of {links:?}");
    }
}

fn actions() -> impl Strategy<Value = Vec<Action>> {
    let action = prop_oneof![
        4 => (0..TAGS.len(), 0..IMAGES.len()).prop_map(|(tag, image)| Action::Push { tag, image }),
        1 => (0..TAGS.len()).prop_map(Action::Untag),
        1 => (0..IMAGES.len()).prop_map(Action::Delete),
        40 => (0..60usize).prop_map(Action::Advance),
    ];
    prop::collection::vec(action, 40..160)
}

#[test]
fn all_registries_end_with_the_last_tags_of_the_writer_and_stop_sending() {
    let (empty, mut runner) = (World::new(), proptest::test_runner::TestRunner::deterministic());
    let all = arrangements(2).chain(arrangements(3));
    for links in all.filter(|links| links.iter().any(|link| link.from == 0)) {
        let actions = proptest::strategy::ValueTree::current(&actions().new_tree(&mut runner).unwrap());
        run(World { view: empty.view.clone(), ..empty }, links, &actions);
    }
}

#[test]
fn routes_count_from_their_level_on_and_a_time_in_the_future_holds_nothing_off() {
    let name: Tag = "latest".parse().unwrap();
    let last_of = |level, pushes: [(&str, u64); 2]| {
        let mut world = World::new();
        let origin = place(&world.view, &repository(0)).unwrap();
        for (image, time_ms) in pushes {
            world.time_ms += MAX_AHEAD_MS;
            let author = Author { route: Some(Route::new(origin, 0, time_ms)), .."copy".into() };
            world.apply_at(level, put(1, digest(image), vec![name.clone()]), author);
        }
        world.named(1, &name)
    };
    assert_eq!(last_of(format_level::ROUTES, [("x", 9), ("y", 8)]), Some(digest("x")));
    assert_eq!(last_of(format_level::ROUTES - 1, [("x", 9), ("y", 8)]), Some(digest("y")));
    assert_eq!(last_of(format_level::ROUTES, [("x", u64::MAX), ("y", 3 * MAX_AHEAD_MS)]), Some(digest("y")));
}
