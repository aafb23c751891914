//! Exhaustive model of pushing, deleting and collecting one blob. It checks that no acknowledged blob is lost, and that
//! every unused one is deleted.
//!
//! The replicated state is changed by the production code: `state::apply` on a map in memory. Its results are cached by
//! state and command, since apply is a pure function. The model adds the rest of the cluster: clients that upload, may
//! stop at any time, and whose proposals arrive late or twice; homes that follow the log with any delay and delete
//! files late; a collector with outdated plans; and one lost disk with its repair. The test visits every reachable
//! state. Each mutant breaks one rule and must be detected.
#![expect(
    clippy::unwrap_used,
    clippy::disallowed_types,
    reason = "a test may panic, and the order of hash maps does not matter"
)]
#![expect(clippy::print_stdout, reason = "the test reports the number of states")]

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use cluster_core::command::removal::{Removal, RemoveImage};
use cluster_core::command::repository::{CreateRepository, RepositoryCommand};
use cluster_core::command::{Batch, Command, CommitBlob, ImageCommand, PutManifest, Receipt, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::RepositorySettings;
use cluster_core::state::{self, blob::LEASE_MS, blob::STAGING_MS};
use cluster_core::view::{MemoryView, ViewMut};
use proto::digest::{Algorithm, Digest};
use proto::identity::{NodeId, RegistryId};
use proto::upload::UploadId;

/// Step of the log time. Every lease and every staging deadline is over after one tick.
const TICK_MS: u64 = LEASE_MS + 1;
/// Number of copies that a commit needs.
const REQUIRED_COPIES: u32 = 2;
const CONTENT: &[u8] = b"blob";

/// Deliberate error in the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutant {
    None,
    /// A drop takes effect even if the record has changed since it was planned.
    NoRecheckAtDrop,
    /// A manifest is stored even if its blob is not linked.
    NoCheckAtManifest,
    /// A home has one file per digest, so deleting one generation deletes all of them.
    OneFileName,
    /// A home deletes staged files by its own clock instead of the log time.
    JanitorByLocalClock,
    /// A commit accepts receipts after the staging deadline.
    ReceiptAfterDeadline,
}

#[derive(Clone, Copy, Debug)]
struct Size {
    clients: u8,
    homes: u8,
    ticks: u8,
    deletes: u8,
    lost_disks: u8,
}

/// Client with one upload. The client's number is the generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Client {
    /// Tick at which the upload began.
    began: Option<u8>,
    /// Homes that have confirmed a copy, one bit each.
    receipts: u8,
    /// The commit is proposed. It may be applied at any time, and more than once.
    commit_sent: bool,
    /// The client knows that the repository links the blob.
    linked: bool,
    /// Generation in the response to the commit, if it is that of another client. Homes may then use their copies of
    /// this client's upload for it.
    recorded_generation: Option<u8>,
    /// The manifest is proposed, like the commit in `commit_sent`.
    put_sent: bool,
}

/// Information that a home gets from one log entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Event {
    tick: u8,
    record: Option<u8>,
    dropped: Option<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Home {
    /// Generations of the blob on the home's disk, one bit each.
    files: u8,
    /// Generations whose files are to be deleted, one bit each.
    unlinks: u8,
    applied: Event,
    /// Entries that are not applied yet.
    queue: VecDeque<Event>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    /// Index of the replicated state in `Model::views`.
    view: u32,
    clients: Vec<Client>,
    homes: Vec<Home>,
    /// Generations for which a drop is planned, one bit each. Each may be proposed repeatedly.
    drops: u8,
    ticks: u8,
    deletes: u8,
    lost: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Step {
    Tick,
    BeginUpload(u8),
    Stage(u8, u8),
    SendCommit(u8),
    ApplyCommit(u8),
    /// The client's HEAD request finds the blob in the repository. This renews the lease.
    HeadFindsLink(u8),
    SendPut(u8),
    ApplyPut(u8),
    DeleteManifest(u8),
    Unlink,
    /// A collection deletes the last link, which shortens the lease.
    Release,
    PlanDrop,
    ApplyDrop(u8),
    HomeApplies(u8),
    HomeUnlinks(u8, u8),
    Janitor(u8, u8),
    Adopt(u8, u8),
    LoseDisk(u8),
    Repair(u8),
}

/// Facts about a replicated state that the model needs.
#[derive(Clone, Debug)]
struct StateFacts {
    record: Option<u8>,
    is_linked: bool,
    lease_until_ms: u64,
    can_be_dropped: bool,
    /// Clients whose manifests are stored, one bit each.
    manifests: u8,
}

struct Model {
    mutant: Mutant,
    size: Size,
    views: Vec<(MemoryView, StateFacts)>,
    numbers: BTreeMap<MemoryView, u32>,
    /// Results of `apply` by state, step, and the tick at which the step's upload began.
    applied: HashMap<(u32, Step, Option<u8>), (u32, Response)>,
}

fn repository() -> RepositoryId {
    let registry = RegistryId { account: "000000000001".parse().unwrap(), region: "home".parse().unwrap() };
    RepositoryId { registry, name: "a".parse().unwrap() }
}

fn node() -> NodeId {
    NodeId::new(1).unwrap()
}

/// Creates a state with one node and the repository.
fn initial_state() -> MemoryView {
    let mut view = MemoryView::default();
    let (settings, documents) = (RepositorySettings::default(), BTreeMap::new());
    let create = CreateRepository { repository: repository(), settings, documents };
    let commands = vec![crate::add_node(), Command::Repository(Box::new(RepositoryCommand::Create(create)))];
    let responses = state::apply(&mut view, 1, Batch { time_ms: 0, commands }).unwrap();
    assert_eq!(
        responses,
        [Response::NodeAdded { node: node() }, Response::RepositoryChanged { created_ms: 0 }]
    );
    view
}

fn blob() -> Digest {
    Digest::of(Algorithm::Sha256, CONTENT)
}

fn manifest(client: u8) -> Digest {
    Digest::of(Algorithm::Sha256, &[client])
}

fn generation(client: u8) -> UploadId {
    UploadId::new(NodeId::new(1).unwrap(), u128::from(client))
}

fn bit(number: u8) -> u8 {
    1 << number
}

/// Returns the numbers of the bits that are set.
fn bits(set: u8) -> impl Iterator<Item = u8> {
    (0..8).filter(move |number| set & bit(*number) != 0)
}

fn state_facts(view: &MemoryView, clients: u8) -> StateFacts {
    let record = state::blob::blob(view, &blob()).unwrap();
    let now = state::log_time(view).unwrap();
    let is_stored =
        |client: &u8| state::manifest::manifest(view, &repository(), &manifest(*client)).unwrap().is_some();
    StateFacts {
        record: record
            .as_ref()
            .map(|record| (0..clients).find(|c| generation(*c) == record.generation).unwrap()),
        is_linked: state::blob::link(view, &repository(), &blob()).unwrap().is_some(),
        lease_until_ms: record.as_ref().map_or(0, |record| record.lease_until_ms),
        can_be_dropped: record.is_some_and(|record| record.links == 0 && record.lease_until_ms < now),
        manifests: (0..clients).filter(is_stored).map(bit).sum(),
    }
}

impl Model {
    fn new(mutant: Mutant, size: Size) -> Self {
        let empty = initial_state();
        let views = vec![(empty.clone(), state_facts(&empty, size.clients))];
        Self { mutant, size, views, numbers: BTreeMap::from([(empty, 0)]), applied: HashMap::new() }
    }

    fn facts(&self, state: &State) -> &StateFacts {
        &self.views[state.view as usize].1
    }

    /// Returns the command of a step that writes a log entry. `None` for a tick, whose entry has no command.
    fn command(&self, state: &State, step: Step, began: Option<u8>) -> Option<Command> {
        Some(match step {
            Step::ApplyCommit(client) => {
                let deadline = u64::from(began?) * TICK_MS + STAGING_MS;
                let is_mutant = self.mutant == Mutant::ReceiptAfterDeadline;
                Command::from(ImageCommand::CommitBlob(CommitBlob {
                    repository: repository(),
                    digest: blob(),
                    size: CONTENT.len() as u64,
                    generation: generation(client),
                    pieces_root: [0; 32],
                    staging_deadline_ms: if is_mutant { u64::MAX } else { deadline },
                    known_rewind: 0,
                    copies: vec![Receipt { node: node(), incarnation: 1 }],
                    required_copies: 1,
                    required_zones: 1,
                }))
            }
            Step::HeadFindsLink(_) => Command::RenewLease { digest: blob() },
            Step::ApplyPut(client) => {
                let is_mutant = self.mutant == Mutant::NoCheckAtManifest;
                Command::push(PutManifest {
                    repository: repository(),
                    digest: manifest(client),
                    media_type: String::new(),
                    content: vec![client],
                    blobs: if is_mutant { Vec::new() } else { vec![(blob(), CONTENT.len() as u64)] },
                    children: Vec::new(),
                    subject: None,
                    artifact_type: None,
                    annotations: BTreeMap::new(),
                    tags: Vec::new(),
                    condition: None,
                    foreign_layers: Vec::new(),
                    origin: None,
                })
            }
            Step::DeleteManifest(client) => {
                Command::from(RemoveImage::of_user(repository(), Some(manifest(client)), Removal::Delete))
            }
            Step::Unlink => Command::UnlinkBlob { repository: repository(), digest: blob() },
            Step::Release => {
                let lease_until_ms = self.facts(state).lease_until_ms;
                let release =
                    ImageCommand::ReleaseLink { repository: repository(), digest: blob(), lease_until_ms };
                Command::Image(Box::new(release))
            }
            Step::ApplyDrop(upload) => Command::DropBlob { digest: blob(), generation: generation(upload) },
            _ => return None,
        })
    }

    /// Commits one log entry: applies it with the production code, and queues it for every home.
    fn commit(&mut self, state: &mut State, step: Step) -> Response {
        let began = match step {
            Step::ApplyCommit(client) => state.clients[usize::from(client)].began,
            _ => None,
        };
        // The result depends on the replicated state and the step. That of a tick also depends on the new log time, and
        // that of a commit on the tick at which its upload began.
        let tick = if step == Step::Tick { Some(state.ticks) } else { began };
        let (view, response) = match self.applied.get(&(state.view, step, tick)) {
            Some(cached) => cached.clone(),
            None => {
                let result = self.apply(state, step, began);
                self.applied.insert((state.view, step, tick), result.clone());
                result
            }
        };
        let before = self.facts(state).record;
        state.view = view;
        let record = self.facts(state).record;
        let dropped = before.filter(|before| record != Some(*before));
        for home in &mut state.homes {
            let last = *home.queue.back().unwrap_or(&home.applied);
            if dropped.is_some() || (last.tick, last.record) != (state.ticks, record) {
                home.queue.push_back(Event { tick: state.ticks, record, dropped });
            }
        }
        response
    }

    fn apply(&mut self, state: &State, step: Step, began: Option<u8>) -> (u32, Response) {
        let mut view = self.views[state.view as usize].0.clone();
        let response = if (self.mutant, step) == (Mutant::NoRecheckAtDrop, Step::ApplyDrop(0)) {
            let blobs: Vec<_> =
                view.iter().map(|(key, _)| key.to_vec()).filter(|key| key[0] == b'b').collect();
            blobs.into_iter().for_each(|key| view.delete(key));
            Response::Dropped
        } else {
            let commands = self.command(state, step, began).into_iter().collect();
            let batch = Batch { time_ms: u64::from(state.ticks) * TICK_MS, commands };
            match state::apply(&mut view, 1, batch) {
                Ok(mut responses) => responses.pop().unwrap_or(Response::Unchanged),
                // This mutant leaves an inconsistent state, with which a real node would stop.
                Err(_) if self.mutant == Mutant::NoRecheckAtDrop => return (state.view, Response::Unchanged),
                Err(error) => panic!("{step:?}: {error}"),
            }
        };
        let next = u32::try_from(self.views.len()).unwrap();
        let number = *self.numbers.entry(view.clone()).or_insert(next);
        if number == next {
            let facts = state_facts(&view, self.size.clients);
            self.views.push((view, facts));
        }
        (number, response)
    }

    /// Returns every step that can come next.
    fn steps(&self, state: &State) -> Vec<Step> {
        let mut steps = Vec::new();
        let facts = self.facts(state);
        let mut may = |allowed: bool, step: Step| {
            if allowed {
                steps.push(step);
            }
        };
        let may_delete = state.deletes < self.size.deletes;
        may(state.ticks < self.size.ticks, Step::Tick);
        may(
            facts.can_be_dropped && facts.record.is_some_and(|upload| state.drops & bit(upload) == 0),
            Step::PlanDrop,
        );
        may(may_delete && facts.is_linked, Step::Unlink);
        may(may_delete && facts.is_linked, Step::Release);
        bits(state.drops).for_each(|upload| may(facts.record.is_some(), Step::ApplyDrop(upload)));
        bits(facts.manifests).for_each(|upload| may(may_delete, Step::DeleteManifest(upload)));
        for (number, client) in (0..).zip(&state.clients) {
            let is_idle = client.began.is_none() && !client.linked;
            may(is_idle, Step::BeginUpload(number));
            may(is_idle && facts.is_linked, Step::HeadFindsLink(number));
            let stages = client.began.is_some() && !client.commit_sent;
            for home in 0..self.size.homes {
                may(stages && client.receipts & bit(home) == 0, Step::Stage(number, home));
            }
            may(stages && client.receipts.count_ones() >= REQUIRED_COPIES, Step::SendCommit(number));
            may(client.commit_sent, Step::ApplyCommit(number));
            may(client.linked && !client.put_sent, Step::SendPut(number));
            may(client.put_sent, Step::ApplyPut(number));
        }
        for number in 0..self.size.homes {
            self.home_steps(state, number, &mut may);
        }
        steps
    }

    fn home_steps(&self, state: &State, number: u8, may: &mut impl FnMut(bool, Step)) {
        let home = &state.homes[usize::from(number)];
        may(!home.queue.is_empty(), Step::HomeApplies(number));
        may(state.lost < self.size.lost_disks && home.files != 0, Step::LoseDisk(number));
        bits(home.unlinks).for_each(|upload| may(true, Step::HomeUnlinks(number, upload)));
        for upload in bits(home.files) {
            let client = &state.clients[usize::from(upload)];
            let is_over = client.began.is_some_and(|began| began < home.applied.tick)
                || self.mutant == Mutant::JanitorByLocalClock;
            may(is_over && home.applied.record != Some(upload), Step::Janitor(number, upload));
            may(
                client.recorded_generation.is_some_and(|recorded| home.files & bit(recorded) == 0),
                Step::Adopt(number, upload),
            );
        }
        let needed = home.applied.record.filter(|upload| home.files & bit(*upload) == 0);
        let is_available =
            needed.is_some_and(|upload| state.homes.iter().any(|other| other.files & bit(upload) != 0));
        may(is_available, Step::Repair(number));
    }

    fn next(&mut self, before: &State, step: Step) -> State {
        let mut state = before.clone();
        match step {
            Step::Tick => {
                state.ticks += 1;
                self.commit(&mut state, step);
            }
            Step::BeginUpload(client) => state.clients[usize::from(client)].began = Some(state.ticks),
            Step::Stage(client, home) => {
                state.homes[usize::from(home)].files |= bit(client);
                state.clients[usize::from(client)].receipts |= bit(home);
            }
            Step::SendCommit(client) => state.clients[usize::from(client)].commit_sent = true,
            Step::ApplyCommit(client) => {
                if let Response::BlobLinked { generation: recorded_id } = self.commit(&mut state, step) {
                    let recorded = (0..self.size.clients).find(|c| generation(*c) == recorded_id);
                    let uploader = &mut state.clients[usize::from(client)];
                    uploader.linked = true;
                    uploader.recorded_generation = recorded.filter(|recorded| *recorded != client);
                }
            }
            Step::HeadFindsLink(client) => {
                self.commit(&mut state, step);
                state.clients[usize::from(client)].linked = true;
            }
            Step::SendPut(client) => state.clients[usize::from(client)].put_sent = true,
            Step::ApplyPut(_) | Step::ApplyDrop(_) => drop(self.commit(&mut state, step)),
            Step::DeleteManifest(_) | Step::Unlink | Step::Release => {
                state.deletes += 1;
                self.commit(&mut state, step);
            }
            Step::PlanDrop => state.drops |= self.facts(&state).record.map_or(0, bit),
            _ => self.home_next(&mut state, step),
        }
        state
    }

    fn home_next(&self, state: &mut State, step: Step) {
        let (number, upload) = match step {
            Step::HomeApplies(home) | Step::LoseDisk(home) | Step::Repair(home) => (home, 0),
            Step::HomeUnlinks(home, upload) | Step::Janitor(home, upload) | Step::Adopt(home, upload) => {
                (home, upload)
            }
            other => unreachable!("{other:?} is not a step of a home"),
        };
        let home = &mut state.homes[usize::from(number)];
        match step {
            Step::HomeApplies(_) => {
                home.applied = home.queue.pop_front().unwrap();
                home.unlinks |= home.applied.dropped.map_or(0, bit);
                // The drop is processed.
                home.applied.dropped = None;
            }
            Step::HomeUnlinks(..) => {
                home.unlinks &= !bit(upload);
                home.files &= if self.mutant == Mutant::OneFileName { 0 } else { !bit(upload) };
            }
            Step::Janitor(..) => home.files &= !bit(upload),
            Step::Adopt(..) => {
                let recorded = state.clients[usize::from(upload)].recorded_generation.unwrap();
                home.files = home.files & !bit(upload) | bit(recorded);
            }
            Step::Repair(_) => home.files |= home.applied.record.map_or(0, bit),
            _ => {
                state.lost += 1;
                (home.files, home.unlinks) = (0, 0);
                // Receipts of the old incarnation are invalid, unless a commit has used them already.
                for client in state.clients.iter_mut().filter(|client| !client.commit_sent) {
                    client.receipts &= !bit(number);
                }
            }
        }
    }

    /// Returns whether the invariant holds: if a manifest needs the blob, enough homes have its recorded generation.
    fn is_safe(&self, state: &State) -> bool {
        let facts = self.facts(state);
        if facts.manifests == 0 {
            return true;
        }
        let Some(upload) = facts.record else { return false };
        // With one file name for all generations, a home cannot distinguish them.
        let needed = if self.mutant == Mutant::OneFileName { u8::MAX } else { bit(upload) };
        let copies = state.homes.iter().filter(|home| home.files & needed != 0);
        copies.count() as u32 + u32::from(state.lost) >= REQUIRED_COPIES
    }

    /// Visits every reachable state. Returns the number of states, or the steps that lead to an unsafe one.
    fn explore(&mut self) -> Result<usize, Vec<Step>> {
        let start = State {
            view: 0,
            clients: vec![Client::default(); usize::from(self.size.clients)],
            homes: vec![Home::default(); usize::from(self.size.homes)],
            drops: 0,
            ticks: 0,
            deletes: 0,
            lost: 0,
        };
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let mut visited = HashSet::from([hasher.hash_one(&start)]);
        // Previous state and step of each state, to reconstruct the path to an unsafe one.
        let mut predecessors: Vec<(u32, Step)> = vec![(0, Step::Tick)];
        let mut frontier = VecDeque::from([(0, start)]);
        while let Some((number, state)) = frontier.pop_front() {
            for step in self.steps(&state) {
                let next = self.next(&state, step);
                if !visited.insert(hasher.hash_one(&next)) {
                    continue;
                }
                predecessors.push((number, step));
                let next_number = u32::try_from(predecessors.len() - 1).unwrap();
                if !self.is_safe(&next) {
                    return Err(steps_to(&predecessors, next_number));
                }
                frontier.push_back((next_number, next));
            }
        }
        Ok(visited.len())
    }
}

fn steps_to(predecessors: &[(u32, Step)], mut number: u32) -> Vec<Step> {
    let mut steps = Vec::new();
    while number != 0 {
        let (before, step) = predecessors[number as usize];
        steps.push(step);
        number = before;
    }
    steps.reverse();
    steps
}

const DEFAULT_SIZE: Size = Size { clients: 2, homes: 2, ticks: 2, deletes: 2, lost_disks: 0 };

fn assert_safe(size: Size) {
    let started = std::time::Instant::now();
    match Model::new(Mutant::None, size).explore() {
        Ok(states) => println!("{size:?}: {states} states, {:?}", started.elapsed()),
        Err(path) => panic!("{size:?} is unsafe after {path:#?}"),
    }
}

/// With `SHOAL_TEST_FULL=1`, this checks at least two million states: about a minute with `--release`.
#[test]
fn no_interleaving_loses_a_blob_that_a_manifest_needs() {
    let mut sizes = vec![DEFAULT_SIZE, Size { lost_disks: 1, deletes: 1, ticks: 1, ..DEFAULT_SIZE }];
    if std::env::var_os("SHOAL_TEST_FULL").is_some() {
        sizes.push(Size { ticks: 3, deletes: 2, lost_disks: 1, ..DEFAULT_SIZE });
        sizes.push(Size { clients: 3, ticks: 1, deletes: 1, ..DEFAULT_SIZE });
        sizes.push(Size { homes: 3, ticks: 1, deletes: 1, ..DEFAULT_SIZE });
    }
    sizes.into_iter().for_each(assert_safe);
}

#[test]
fn every_mutant_is_caught() {
    for mutant in [
        Mutant::NoRecheckAtDrop,
        Mutant::NoCheckAtManifest,
        Mutant::OneFileName,
        Mutant::JanitorByLocalClock,
        Mutant::ReceiptAfterDeadline,
    ] {
        match Model::new(mutant, DEFAULT_SIZE).explore() {
            Ok(states) => panic!("{mutant:?} was not detected in {states} states"),
            Err(path) => println!("{mutant:?} is detected after {} steps: {path:?}", path.len()),
        }
    }
}
