//! Random model of a cache. Three nodes with their own answers and outdated views pull, copy, push and restart, while
//! upstream moves tags and fails, quotas change and time passes. `rows` has a test for each rule.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod rows;
mod world;

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::command::{Command, ImageCommand, Response};
use cluster_core::plan::cool_down::is_stuck;
use cluster_core::state::image::{Addition, MAX_LEASE_MS};
use cluster_core::state::{self, tag_watch};
use proto::cool_down::{CoolDown, NewImages};
use proto::digest::Digest;
use proto::name::Reference;
use proto::settings::Quota;

use world::{End, HOUR_MS, LAYER_SIZE, Run, World, tag};

const SEEDS: u64 = 1000;
const STEPS: usize = 120;
const TAGS: [&str; 3] = ["a", "b", "c"];
const COOL_DOWN: CoolDown = CoolDown { length_ms: 30 * HOUR_MS, start_ms: 1, new_images: NewImages::Refuse };

enum Task {
    /// With true, for a copy: it leases the image, and fetches all platforms.
    Read(Box<Run>, bool),
    /// The command is planned before it is applied.
    Layer(usize, Digest, Option<Box<Command>>),
}

struct Model {
    world: World,
    random: u64,
    tasks: Vec<Task>,
    /// Images by the holders of their leases.
    leases: BTreeMap<u64, Digest>,
    pushed: BTreeSet<Digest>,
    limits: [u64; 2],
    tags: [Option<Digest>; 3],
}

impl Model {
    fn new(seed: u64) -> Self {
        let world = World::new(seed.is_multiple_of(3).then_some(COOL_DOWN));
        let (tasks, leases, pushed) = Default::default();
        let mut model =
            Self { world, random: seed, tasks, leases, pushed, limits: [1000; 2], tags: [None; 3] };
        TAGS.into_iter().for_each(|name| _ = model.publish(name));
        model
    }

    /// SplitMix64.
    fn below(&mut self, limit: usize) -> usize {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 33) as usize % limit
    }

    /// Images share their layers, and indexes their second platform.
    fn publish(&mut self, name: &str) -> Digest {
        let (number, base) = (100 + self.world.built.len() as u64, self.below(3) as u64);
        let mut image = self.world.image(number, base);
        if self.below(2) == 0 {
            let shared = self.world.image(10 + base, base);
            image = self.world.index(&[(image, "amd64"), (shared, "arm64")]);
        }
        self.world.publish(name, image)
    }

    fn step(&mut self) {
        let (node, name) = (self.below(3), TAGS[self.below(3)]);
        match self.below(100) {
            0..8 => self.tasks.push(Task::Read(Box::new(self.world.start(node, tag(name))), false)),
            8..11 => self.tasks.push(Task::Read(Box::new(self.world.start(node, tag(name))), true)),
            11..14 => _ = self.publish(name),
            14 => {
                let image = self.world.image(1000 + self.pushed.len() as u64, 50);
                if self.world.push(if node == 0 { name } else { "own" }, image) {
                    self.pushed.insert(image);
                }
            }
            15 => self.recall(name),
            16 => {
                self.world.answers[node].clear();
                self.tasks.retain(|task| {
                    node != match task {
                        Task::Read(run, _) => run.node,
                        Task::Layer(node, ..) => *node,
                    }
                });
            }
            17 => self.world.is_down = node == 0,
            18..21 => {
                let (kind, limit) = (self.below(2), 1 + self.below(6) as u64);
                self.limits[kind] = [limit, 2 * LAYER_SIZE * limit][kind];
                self.world.set_quota([Quota::Images, Quota::RepositoryBytes][kind], self.limits[kind]);
            }
            21..24 if self.leases.is_empty() => self.world.now_ms += self.below(40) as u64 * HOUR_MS,
            21..26 => self.end_lease(),
            26..30 => self.world.views[node] = self.world.state.clone(),
            _ if self.tasks.is_empty() => {}
            _ => {
                let position = self.below(self.tasks.len());
                let task = self.tasks.swap_remove(position);
                self.advance(task);
            }
        }
        self.check_state();
    }

    fn recall(&mut self, name: &str) {
        let digest = self.world.published[name];
        self.world.recalled.insert(digest);
        let (repository, tag) = (self.world.id.clone(), name.parse().unwrap());
        self.world.apply(ImageCommand::DropPendingTag { repository, tag, digest }.into());
    }

    fn advance(&mut self, task: Task) {
        let before = self.usage();
        match task {
            Task::Read(mut run, is_copy) => match self.world.advance(&mut run) {
                None => self.tasks.push(Task::Read(run, is_copy)),
                Some(End::Served(image, _)) => self.go_on(&run, image, is_copy),
                Some(_) => {}
            },
            Task::Layer(_, layer, None) if self.world.is_down || self.world.has_layer(&layer) => {}
            Task::Layer(node, layer, None) => {
                let command = self.world.layer_command(&self.world.views[node], layer);
                self.tasks.extend(command.map(|command| Task::Layer(node, layer, Some(Box::new(command)))));
            }
            Task::Layer(node, layer, Some(command)) => {
                if !matches!(self.world.apply(*command), Response::FetchedStored { .. }) {
                    self.world.views[node] = self.world.state.clone();
                    self.tasks.push(Task::Layer(node, layer, None));
                }
            }
        }
        for ((before, after), limit) in before.into_iter().zip(self.usage()).zip(self.limits) {
            assert!(after <= before.max(limit) || !self.leases.is_empty(), "a fetch has exceeded a quota");
        }
    }

    fn go_on(&mut self, run: &Run, image: Digest, is_copy: bool) {
        if matches!(run.reference, Reference::Tag(_)) {
            self.assert_old_enough(image);
            let holder = self.random.max(1);
            if is_copy
                && matches!(self.world.lease(image, holder, MAX_LEASE_MS), Response::LeaseRenewed { .. })
            {
                self.leases.insert(holder, image);
            }
        }
        let (mut platforms, skipped) = (self.world.entries(image), self.below(2));
        if !is_copy && !platforms.is_empty() {
            platforms.remove(skipped);
        }
        for platform in platforms {
            self.tasks
                .push(Task::Read(Box::new(self.world.start(run.node, Reference::Digest(platform))), false));
        }
        self.tasks
            .extend(self.world.layers(image).into_iter().map(|layer| Task::Layer(run.node, layer, None)));
    }

    fn end_lease(&mut self) {
        let Some((holder, image)) = self.leases.pop_first() else { return };
        self.world.lease(image, holder, 0);
        let room = self.world.room(&self.world.state, &Addition::Nothing);
        room.into_iter()
            .flat_map(|room| room.needed)
            .for_each(|eviction| _ = self.world.apply(eviction.into()));
        let holds = self.usage().into_iter().zip(self.limits).all(|(used, limit)| used <= limit);
        assert!(
            holds || !self.leases.is_empty() || !self.fits(0, 0),
            "a quota is exceeded after the last lease"
        );
    }

    /// Returns the number of manifests, and their bytes.
    fn usage(&self) -> [u64; 2] {
        let World { state, id, .. } = &self.world;
        [
            state::image::image_count(&**state, id).unwrap(),
            state::usage::repository_bytes(&**state, id).unwrap(),
        ]
    }

    /// Whether so many manifests and layers fit beside the pushed images, which share one layer.
    fn fits(&self, manifests: u64, layers: u64) -> bool {
        let pushed = self.pushed.len() as u64;
        pushed + manifests <= self.limits[0]
            && (pushed + pushed.min(1) + layers) * LAYER_SIZE <= self.limits[1]
    }

    fn can_be_pulled(&self, image: Digest) -> bool {
        let (world, platforms) = (&self.world, self.world.entries(image));
        world.has(image)
            && world.layers(image).iter().all(|layer| world.has_layer(layer))
            && (platforms.is_empty() || platforms.into_iter().any(|platform| self.can_be_pulled(platform)))
    }

    fn assert_old_enough(&self, image: Digest) {
        let (age_ms, held_ms) =
            (self.world.now_ms - self.world.built[&image].1, self.world.upstream.cool_down);
        assert!(
            self.pushed.contains(&image) || age_ms >= held_ms.map_or(0, |cool_down| cool_down.length_ms),
            "taken early"
        );
    }

    fn check_state(&mut self) {
        let tags = TAGS.map(|name| self.world.stored(name));
        for (before, now) in std::mem::replace(&mut self.tags, tags).into_iter().zip(tags) {
            let was_pushed = before.is_some_and(|image| self.pushed.contains(&image));
            assert!(
                !was_pushed || now.is_some_and(|image| self.pushed.contains(&image)),
                "a pushed tag has moved"
            );
            if let Some(image) = now.filter(|_| now != before) {
                assert!(self.can_be_pulled(image), "a tag has moved to an image that needs upstream");
                self.assert_old_enough(image);
            }
        }
        for image in self.pushed.iter().chain(self.leases.values()) {
            assert!(self.world.has(*image), "a pushed or leased image was evicted");
        }
    }

    /// Lets everything end, and then pulls while upstream works.
    fn settle(&mut self) {
        while let Some(task) = self.tasks.pop() {
            self.advance(task);
            self.check_state();
        }
        while !self.leases.is_empty() {
            self.end_lease();
        }
        self.world.is_down = false;
        let newest = self.publish("a");
        if self.tags[0].is_some_and(|image| self.pushed.contains(&image)) || !self.fits(3, 3) {
            return;
        }
        self.world.pull("a");
        self.world.now_ms += COOL_DOWN.length_ms + HOUR_MS;
        assert_eq!(self.world.pull("a"), Some(newest));
        self.world.entries(newest).into_iter().for_each(|platform| self.world.fetch(platform));
        assert_eq!((self.world.stored("a"), self.world.pending("a")), (Some(newest), None));
        if self.world.upstream.cool_down.is_some() {
            self.build_nightly(newest);
        }
    }

    /// Upstream may delete each image when it builds the next one, as Quay does.
    fn build_nightly(&mut self, first: Digest) {
        let (deletes, mut served) = (self.below(2) == 0, None);
        for _ in 0..5 {
            let replaced = self.world.published["a"];
            self.world.published.retain(|_, image| !deletes || *image != replaced);
            self.publish("a");
            served = self.world.pull("a");
            self.check_state();
            self.world.now_ms += 23 * HOUR_MS;
        }
        let (watch, _) = tag_watch::watch(&*self.world.state, &self.world.id, &tag("a"), 0).unwrap();
        let has_moved = served.is_some_and(|image| image != first);
        assert_eq!((has_moved, is_stuck(&watch.hold.unwrap(), COOL_DOWN)), (!deletes, deletes));
    }
}

#[test]
fn a_cache_keeps_its_rules_in_any_order_of_steps() {
    for seed in 0..SEEDS {
        let run = || {
            let mut model = Model::new(seed);
            (0..STEPS).for_each(|_| model.step());
            model.settle();
        };
        assert!(std::panic::catch_unwind(run).is_ok(), "seed {seed}");
    }
}
