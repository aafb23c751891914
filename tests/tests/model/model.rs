//! The reference model: what the docs promise, without IO. Where they leave a choice, it allows each outcome.

mod admission;
mod repository;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::model::step::{
    Api, Call, Extent, Image, Node, Operation, Reference, Repo, Right, Step, Tag, User,
};

pub(crate) type Outcome = Result<Answer, Refusal>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Done,
    /// The image that was pulled or copied.
    Image(Image),
    Tags(BTreeSet<Tag>),
    /// Whether the list has the repositories of this case, and one of nobody's that only root may see.
    Repositories {
        has_own: bool,
        has_foreign: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Denied,
    NotFound,
    Gate,
    Recalled,
    Protected,
    Immutable,
    Quota,
    Unavailable,
    /// A response that the model never allows.
    Other(String),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "refused: {self:?}")
    }
}

impl std::error::Error for Refusal {}

/// Tags of the upstream registry at the start.
pub(crate) const UPSTREAM_TAGS: [(Tag, Image); 2] = [(Tag::Dev, Image::A), (Tag::Release, Image::Multi)];
/// Images that have a signature in the upstream registry.
pub(crate) const SIGNED_UPSTREAM: [Image; 2] = [Image::B, Image::Multi];

#[derive(Clone, Debug)]
pub(crate) struct Model {
    team: Repository,
    prod: Repository,
    pub(crate) cache: Cache,
    /// Right of Alice.
    pub(crate) right: Option<Right>,
    pub(crate) is_release_denied: bool,
    pub(crate) is_disabled: bool,
    /// Is recalled in all repositories.
    pub(crate) recalled: Option<Image>,
    /// How much the edge has served or prefetched of each image.
    at_edge: BTreeMap<(Repo, Image), Extent>,
}

/// A repository that takes pushes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Repository {
    /// Also those of archived images.
    pub(crate) tags: BTreeMap<Tag, Image>,
    /// In the order of their last push.
    pub(crate) images: Vec<Image>,
    /// Counts the first pushes to all repositories.
    time: i32,
    /// Outlives the trash.
    first_pushed: BTreeMap<Image, i32>,
    /// Copies from a cache or a replica, whose first push the model does not know.
    of_unknown_age: BTreeSet<Image>,
    pub(crate) signed: BTreeSet<Image>,
    pub(crate) archived: BTreeSet<Image>,
    /// Imported images that nobody has pushed here. Their source has no time for them.
    undated: BTreeSet<Image>,
    /// Images that arrived, or became active, more than a day ago.
    old: BTreeSet<Image>,
    /// Tags with a prefetch rule.
    pub(crate) prefetched: BTreeSet<Tag>,
    /// Images that have ever had the tag `release`.
    pub(crate) once_released: BTreeSet<Image>,
    protected: BTreeMap<Image, Protection>,
    /// Tags that a protection names.
    protected_tags: BTreeSet<Tag>,
    /// The image that had the immutable tag `release` when a rule deleted it.
    reserved: Option<Image>,
    trash: BTreeMap<Image, Trashed>,
    /// Images whose signature may have outlived their deletion.
    once_signed: BTreeSet<Image>,
    /// Images of which the repository may have layers, which a quota does not count again.
    once_sent: BTreeSet<Image>,
    pub(crate) has_gate: bool,
    has_quota: bool,
    is_release_immutable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protection {
    ForADay,
    Endless,
}

#[derive(Clone, Debug)]
struct Trashed {
    tags: Vec<Tag>,
    was_signed: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Cache {
    pub(crate) upstream: BTreeMap<Tag, Image>,
    /// The images at which a cool-down holds the tags.
    held_at: Option<BTreeMap<Tag, Image>>,
    /// Also while the cache is removed.
    pub(crate) is_cut_off: bool,
    pub(crate) is_removed: bool,
    /// The image to which a client or an import has set a tag of its own. It is never dropped.
    pub(crate) pinned: Option<Image>,
    /// What each tag last served with its layers.
    pub(crate) served: BTreeMap<Tag, Held>,
    /// Images that a tag has named upstream since it last served one. The cache may have any of them.
    candidates: BTreeMap<Tag, BTreeSet<Image>>,
    /// Whether there has been a quota, under which the cache may drop any image.
    pub(crate) may_evict: bool,
    /// Whether a full node was killed. The lease of a copy that it was making lasts for minutes.
    may_be_leased: bool,
}

impl Cache {
    /// The quota has room for one image, which a client's own may take for good. A tag then stays as in an outage.
    fn may_be_full(&self) -> bool {
        self.may_evict && (self.pinned.is_some() || self.may_be_leased)
    }

    /// Returns the images that the tags name while upstream works.
    fn tags(&self) -> BTreeMap<Tag, Image> {
        self.held_at.as_ref().unwrap_or(&self.upstream).clone()
    }

    fn end_cool_down(&mut self) {
        self.held_at = None;
        self.note_candidates();
    }

    fn note_candidates(&mut self) {
        for (tag, image) in self.tags() {
            self.candidates.entry(tag).or_default().insert(image);
        }
    }
}

/// An image that some place must be able to serve, and how much of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Held {
    pub(crate) image: Image,
    pub(crate) extent: Extent,
}

/// The reasons for which a call can be refused. If there are several, an API may name any.
#[derive(Default)]
struct Obstacles {
    refusals: Vec<Refusal>,
    is_certain: bool,
}

impl Obstacles {
    fn must(&mut self, refusal: Refusal, applies: bool) {
        self.is_certain |= applies;
        self.may(refusal, applies);
    }

    fn may(&mut self, refusal: Refusal, applies: bool) {
        if applies && !self.refusals.contains(&refusal) {
            self.refusals.push(refusal);
        }
    }
}

impl Model {
    pub(crate) fn new() -> Self {
        let cache = Cache {
            upstream: UPSTREAM_TAGS.into(),
            held_at: None,
            is_cut_off: false,
            is_removed: false,
            pinned: None,
            served: BTreeMap::new(),
            candidates: UPSTREAM_TAGS.map(|(tag, image)| (tag, [image].into())).into(),
            may_evict: false,
            may_be_leased: false,
        };
        let (team, prod, at_edge) = Default::default();
        Self {
            team,
            prod,
            cache,
            right: Some(Right::Admin),
            is_release_denied: false,
            is_disabled: false,
            recalled: None,
            at_edge,
        }
    }

    /// Returns all outcomes that a call may have.
    pub(crate) fn outcomes(&self, call: Call) -> Vec<Outcome> {
        let Obstacles { refusals, is_certain } = self.obstacles(call);
        let answers = if is_certain { Vec::new() } else { self.answers(call) };
        answers.into_iter().map(Ok).chain(refusals.into_iter().map(Err)).collect()
    }

    fn answers(&self, call: Call) -> Vec<Answer> {
        match call.operation {
            // A pull is repeated while a lease fills the quota, but a copy has its effect at once.
            Operation::Pull(Repo::Cache, tag, _) | Operation::Copy(Repo::Cache, tag)
                if self.cache.is_cut_off
                    || self.cache.may_be_full()
                    || (self.cache.may_evict && call.operation.target().is_some()) =>
            {
                self.cache.candidates[&tag].iter().copied().map(Answer::Image).collect()
            }
            Operation::Pull(repo, tag, _) | Operation::Copy(repo, tag) => {
                self.image(repo, tag).map(Answer::Image).into_iter().collect()
            }
            Operation::ListTags(Repo::Cache) if self.cache.is_cut_off => {
                let lists = [&[][..], &[Tag::Dev], &[Tag::Release], &Tag::ALL];
                let lists =
                    lists.into_iter().filter(|tags| self.cache.served.keys().all(|tag| tags.contains(tag)));
                lists.map(|tags| Answer::Tags(tags.iter().copied().collect())).collect()
            }
            // Only ECR's API leaves out the tags of archived images.
            Operation::ListTags(repo) if repo != Repo::Cache && call.api != Api::Ecr => {
                vec![Answer::Tags(self.repository(repo).tags.keys().copied().collect())]
            }
            Operation::ListTags(repo) => vec![Answer::Tags(self.tags(repo).into_keys().collect())],
            Operation::ListRepositories => {
                let has_own = self.has_right(call.user, Right::Pull);
                vec![Answer::Repositories { has_own, has_foreign: call.user == User::Root }]
            }
            _ => vec![Answer::Done],
        }
    }

    fn obstacles(&self, call: Call) -> Obstacles {
        let mut obstacles = Obstacles::default();
        if call.user == User::Alice && self.is_disabled {
            obstacles.must(Refusal::Denied, true);
            return obstacles;
        }
        if !self.has_right(call.user, needed_right(call.operation)) {
            // Nothing else may show, not even whether the image exists, except to a client that reads it first.
            if let Operation::Retag(repo, tag, _) = call.operation
                && self.has_right(call.user, Right::Pull)
            {
                self.read_obstacles(call, repo, tag, Extent::Head, &mut obstacles);
            }
            obstacles.is_certain = call.operation != Operation::ListRepositories;
            obstacles.may(Refusal::Denied, true);
            return obstacles;
        }
        if call.user == User::Alice && self.is_release_denied {
            obstacles.must(Refusal::Denied, self.touched_tags(call.operation).contains(&Tag::Release));
        }
        match call.operation {
            Operation::Pull(repo, tag, extent) => {
                self.read_obstacles(call, repo, tag, extent, &mut obstacles)
            }
            Operation::Retag(repo, tag, to) => {
                self.read_obstacles(call, repo, tag, Extent::Head, &mut obstacles);
                for refusal in self
                    .image(repo, tag)
                    .map(|image| self.repository(repo).holding(to, image))
                    .unwrap_or_default()
                {
                    obstacles.must(refusal, true);
                }
                obstacles.may(Refusal::Quota, self.repository(repo).has_quota);
            }
            Operation::Copy(repo, tag) => {
                self.read_obstacles(call, repo, tag, Extent::Whole, &mut obstacles);
                let is_new = |answer: &Answer| matches!(answer, Answer::Image(image) if !self.prod.once_sent.contains(image));
                let holding = |answer: &Answer| match answer {
                    Answer::Image(image) => self.prod.holding(tag, *image),
                    _ => Vec::new(),
                };
                self.answers(call).iter().flat_map(holding).for_each(|refusal| obstacles.may(refusal, true));
                let moves = |answer: &Answer| !holding(answer).is_empty();
                obstacles.is_certain |= self.answers(call).iter().all(moves);
                obstacles.may(Refusal::Quota, self.prod.has_quota);
                obstacles.must(Refusal::Quota, self.prod.has_quota && self.answers(call).iter().all(is_new));
            }
            Operation::ListTags(Repo::Cache) => {
                let may_fail = self.cache.is_cut_off && self.cache.served.is_empty();
                obstacles.may(Refusal::Unavailable, may_fail);
                obstacles.may(Refusal::NotFound, may_fail);
            }
            operation => {
                if let Some(repo) = operation.target() {
                    self.repository(repo).change_obstacles(call, &mut obstacles);
                }
            }
        }
        obstacles
    }

    fn read_obstacles(&self, call: Call, repo: Repo, tag: Tag, extent: Extent, obstacles: &mut Obstacles) {
        let Some(image) = self.image(repo, tag) else { return obstacles.must(Refusal::NotFound, true) };
        match repo {
            Repo::Cache => {
                let is_held = self.cache.served.get(&tag).is_some_and(|held| held.extent >= extent);
                let may_fail = self.cache.is_cut_off && !is_held;
                obstacles.may(Refusal::Unavailable, may_fail);
                // A client that may push asks before its own push, which an outage must not stop.
                obstacles.may(
                    Refusal::NotFound,
                    may_fail && (self.cache.is_removed || self.has_right(call.user, Right::Push)),
                );
                let may_be_full = self.cache.may_be_full();
                obstacles.may(Refusal::Quota, may_be_full);
                // ECR's API has one exception for each layer that a cache cannot get.
                obstacles.may(Refusal::Unavailable, may_be_full && call.api == Api::Ecr);
                obstacles.may(
                    Refusal::NotFound,
                    may_be_full && extent == Extent::Head && self.has_right(call.user, Right::Push),
                );
            }
            Repo::Replica => {}
            Repo::Team | Repo::Prod => {
                let repository = self.repository(repo);
                // Who may push reads the manifest, to sign it, and layers are served for a minute after they passed.
                let is_exempt =
                    self.has_right(call.user, Right::Push) && !matches!(call.operation, Operation::Copy(..));
                let may_pass = is_exempt || repository.once_signed.contains(&image);
                obstacles.may(Refusal::Gate, repository.is_gated(image));
                obstacles.must(Refusal::Gate, repository.is_gated(image) && !may_pass);
            }
        }
    }

    fn has_right(&self, user: User, right: Right) -> bool {
        user == User::Root || self.right >= Some(right)
    }

    /// Returns the tags that an operation reads, moves or removes, or whose images it changes.
    pub(crate) fn touched_tags(&self, operation: Operation) -> Vec<Tag> {
        match operation {
            Operation::Push(_, tag, _)
            | Operation::Pull(_, tag, _)
            | Operation::Copy(_, tag)
            | Operation::Delete(_, Reference::Tag(tag)) => vec![tag],
            Operation::Retag(_, from, to) => vec![from, to],
            Operation::Delete(repo, Reference::Digest(image)) | Operation::Activate(repo, image) => {
                self.repository(repo).tags_of(image)
            }
            Operation::Protect(repo, tag)
            | Operation::Unprotect(repo, tag)
            | Operation::Archive(repo, tag) => {
                self.image(repo, tag).map_or(vec![tag], |image| self.repository(repo).tags_of(image))
            }
            Operation::Restore(repo, image) => self
                .repository(repo)
                .trash
                .get(&image)
                .map(|trashed| trashed.tags.clone())
                .unwrap_or_default(),
            Operation::Expire(repo, rule) => {
                let repository = self.repository(repo);
                repository
                    .expiring(repo, rule, self.recalled)
                    .into_iter()
                    .flat_map(|image| repository.tags_of(image))
                    .collect()
            }
            Operation::DeleteRepository(repo) => self.repository(repo).tags.keys().copied().collect(),
            Operation::Sign(..) | Operation::ListTags(_) | Operation::ListRepositories => Vec::new(),
        }
    }

    /// Applies a call that had one of its allowed outcomes.
    pub(crate) fn apply_call(&mut self, call: Call, outcome: &Outcome) {
        self.share_time();
        match (call.operation, outcome) {
            (Operation::Pull(repo, tag, extent), &Ok(Answer::Image(image))) if extent >= Extent::Platform => {
                // Edges pass ECR's requests on.
                let is_at_edge = call.node == Node::Edge && call.api != Api::Ecr;
                self.record_pull(repo, tag, Held { image, extent }, is_at_edge);
            }
            (Operation::Copy(from, tag), &Ok(Answer::Image(image))) => {
                let (is_signed, may_be_signed) =
                    (self.is_signed(from, image), self.may_be_signed(from, image));
                self.prod.put(tag, image);
                match from {
                    Repo::Team => self.prod.date_back(image, self.team.first_pushed[&image]),
                    _ => drop(self.prod.of_unknown_age.insert(image)),
                }
                self.prod.signed.extend(is_signed.then_some(image));
                self.prod.once_signed.extend(may_be_signed.then_some(image));
                self.record_pull(from, tag, Held { image, extent: Extent::Whole }, false);
            }
            (Operation::Push(repo, _, image), Err(_)) => {
                self.repository_mut(repo).once_sent.insert(image);
            }
            // The first of the two signatures may have been stored.
            (Operation::Sign(repo, image), Err(Refusal::Quota)) => {
                self.repository_mut(repo).once_signed.insert(image);
            }
            (operation, Ok(_)) => {
                let Some(repo) = operation.target() else { return };
                let recalled = self.recalled;
                self.repository_mut(repo).apply(call, recalled);
                let images = self.repository(repo).images.clone();
                self.at_edge.retain(|(other, image), _| *other != repo || images.contains(image));
            }
            (_, Err(_)) => {}
        }
    }

    /// Applies any other step.
    pub(crate) fn apply(&mut self, step: Step) {
        self.share_time();
        match step {
            Step::Grant(right) => self.right = right,
            Step::DenyRelease(is_on) => self.is_release_denied = is_on,
            Step::Disable(is_on) => self.is_disabled = is_on,
            Step::Gate(repo, is_on) => self.repository_mut(repo).has_gate = is_on,
            Step::Quota(Repo::Cache, true) => {
                self.cache.may_evict = true;
                // Without the cache, these are the only copies.
                self.cache.served.retain(|_, _| self.cache.is_removed);
            }
            Step::Immutable(repo, is_on) => self.repository_mut(repo).is_release_immutable = is_on,
            Step::KeepAtEdge(repo, tag, true) => drop(self.repository_mut(repo).prefetched.insert(tag)),
            Step::KeepAtEdge(repo, tag, false) => drop(self.repository_mut(repo).prefetched.remove(&tag)),
            Step::RemoveCache => {
                (self.cache.is_cut_off, self.cache.is_removed) = (true, true);
                self.cache.end_cool_down();
            }
            Step::ImportBelowCache(image) => {
                self.cache.pinned = Some(image);
                self.cache.end_cool_down();
            }
            Step::Import(tag) => self.prod.import(tag, self.cache.upstream[&tag]),
            Step::HoldCache(true) => self.hold_cache(),
            Step::HoldCache(false) => self.cache.end_cool_down(),
            Step::Recall(repo, tag, _) => self.recalled = Some(self.held(repo)[&tag].image),
            Step::EndRecall => self.recalled = None,
            Step::Restart(node) => self.cache.may_be_leased |= node != Node::Edge,
            Step::Quota(Repo::Cache, false) => {}
            Step::Quota(repo, is_on) => self.repository_mut(repo).has_quota = is_on,
            Step::Publish(tag, image) => {
                self.cache.upstream.insert(tag, image);
                self.cache.note_candidates();
            }
            Step::CutUpstream => self.cache.is_cut_off = true,
            Step::RetagCached(tag, _) => {
                let image = self.cache.tags()[&tag];
                self.cache.pinned = Some(image);
                self.record_pull(Repo::Cache, tag, Held { image, extent: Extent::Whole }, false);
            }
            Step::ReconnectUpstream => {
                (self.cache.is_cut_off, self.cache.is_removed) = (false, false);
                self.cache.served.retain(|_, _| !self.cache.may_evict);
            }
            Step::Prefetch(repo, tag) => self.prefetch(repo, tag),
            Step::AdvanceClock => {
                [&mut self.team, &mut self.prod].into_iter().for_each(Repository::pass_a_day)
            }
            Step::Call(_)
            | Step::Replicate(_)
            | Step::Export(_)
            | Step::CutOffEdge
            | Step::CollectGarbage
            | Step::RotateKeys
            | Step::Advise(..)
            | Step::NameEdge
            | Step::UpdateSettings
            | Step::UseTeamRobot(_)
            | Step::ReplaceTeamRobot(_)
            | Step::BeginUpdate(_)
            | Step::FinishUpdate(_)
            | Step::BeginCoolDown(_)
            | Step::FinishCoolDown(_)
            | Step::RefuseReplica(_)
            | Step::AdmitReplica
            | Step::Bundle
            | Step::BeginMove(_)
            | Step::FinishMove(_) => {}
        }
    }

    fn share_time(&mut self) {
        self.team.time = self.team.time.max(self.prod.time);
        self.prod.time = self.team.time;
    }

    fn prefetch(&mut self, repo: Repo, tag: Tag) {
        let image = self.tags(repo)[&tag];
        self.record_pull(repo, tag, Held { image, extent: Extent::Whole }, true);
        if repo != Repo::Cache {
            self.apply(Step::KeepAtEdge(repo, tag, false));
        }
    }

    fn hold_cache(&mut self) {
        for (tag, image) in self.cache.tags() {
            self.record_pull(Repo::Cache, tag, Held { image, extent: Extent::Platform }, false);
        }
        self.cache.held_at = Some(self.cache.tags());
    }

    fn record_pull(&mut self, repo: Repo, tag: Tag, mut held: Held, is_at_edge: bool) {
        if held.image != Image::Multi {
            held.extent = Extent::Whole;
        }
        if is_at_edge && !self.is_gated(repo, held.image) {
            let extent = self.at_edge.entry((repo, held.image)).or_insert(held.extent);
            *extent = held.extent.max(*extent);
        }
        if repo == Repo::Cache && !self.cache.may_evict && !self.cache.is_cut_off {
            let before = self.cache.served.get(&tag).filter(|before| before.image == held.image);
            held.extent = before.map_or(held.extent, |before| before.extent.max(held.extent));
            self.cache.served.insert(tag, held);
            self.cache.candidates.insert(tag, [held.image].into());
        }
    }

    /// Returns the tags of which it is certain which image the repository has. Its copies must have them too.
    pub(crate) fn held(&self, repo: Repo) -> BTreeMap<Tag, Held> {
        if repo == Repo::Cache {
            let is_certain = |tag: &Tag| self.cache.candidates[tag].len() == 1;
            return self.cache.served.clone().into_iter().filter(|(tag, _)| is_certain(tag)).collect();
        }
        self.tags(repo).iter().map(|(&tag, &image)| (tag, Held { image, extent: Extent::Whole })).collect()
    }

    /// Returns what the edge must serve without its link.
    pub(crate) fn held_at_edge(&self) -> Vec<(Repo, Tag, Held)> {
        let of_repo = |repo: Repo| {
            self.held(repo).into_iter().filter_map(move |(tag, Held { image, .. })| {
                let extent = *self.at_edge.get(&(repo, image))?;
                (!self.is_gated(repo, image)).then_some((repo, tag, Held { image, extent }))
            })
        };
        [Repo::Team, Repo::Prod, Repo::Cache].into_iter().flat_map(of_repo).collect()
    }

    /// Whether a gate may refuse the image.
    pub(crate) fn is_gated(&self, repo: Repo, image: Image) -> bool {
        matches!(repo, Repo::Team | Repo::Prod) && self.repository(repo).is_gated(image)
    }

    /// Whether a copy of the image must have its signature.
    pub(crate) fn is_signed(&self, repo: Repo, image: Image) -> bool {
        match repo {
            Repo::Cache => SIGNED_UPSTREAM.contains(&image) && !self.cache.is_cut_off,
            _ => self.repository(repo).signed.contains(&image),
        }
    }

    fn may_be_signed(&self, repo: Repo, image: Image) -> bool {
        match repo {
            Repo::Cache => SIGNED_UPSTREAM.contains(&image),
            _ => self.repository(repo).once_signed.contains(&image),
        }
    }

    pub(crate) fn image(&self, repo: Repo, tag: Tag) -> Option<Image> {
        self.tags(repo).get(&tag).copied()
    }

    fn tags(&self, repo: Repo) -> BTreeMap<Tag, Image> {
        if repo == Repo::Cache { self.cache.tags() } else { self.repository(repo).active_tags() }
    }

    pub(crate) fn repository(&self, repo: Repo) -> &Repository {
        match repo {
            Repo::Team | Repo::Replica => &self.team,
            Repo::Prod => &self.prod,
            Repo::Cache => unreachable!("no step pushes to the cache"),
        }
    }

    fn repository_mut(&mut self, repo: Repo) -> &mut Repository {
        match repo {
            Repo::Team => &mut self.team,
            Repo::Prod => &mut self.prod,
            Repo::Cache | Repo::Replica => unreachable!("no step pushes to {repo:?}"),
        }
    }
}

fn needed_right(operation: Operation) -> Right {
    match operation {
        Operation::Pull(..) | Operation::ListTags(_) | Operation::ListRepositories => Right::Pull,
        Operation::Push(..)
        | Operation::Retag(..)
        | Operation::Sign(..)
        | Operation::Copy(..)
        | Operation::Restore(..) => Right::Push,
        Operation::Delete(..)
        | Operation::Protect(..)
        | Operation::Unprotect(..)
        | Operation::Archive(..)
        | Operation::Activate(..)
        | Operation::Expire(..)
        | Operation::DeleteRepository(_) => Right::Admin,
    }
}
