//! The steps of a case, and their generator.
//!
//! A case has only four repositories, two tags and three images, so that random steps often meet. A step does not
//! depend on earlier ones: every part of a case is a case too, which is what shrinking needs.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Repo {
    /// Takes pushes, and is replicated. Its tag `release` is exported.
    Team,
    /// Takes pushes and copies, and is exported.
    Prod,
    /// Pull-through cache that asks its upstream at each pull. Is replicated and exported.
    Cache,
    /// The replica of `Team` in another region.
    Replica,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tag {
    Dev,
    Release,
}

impl Tag {
    pub(crate) const ALL: [Self; 2] = [Self::Dev, Self::Release];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Dev => "dev",
            Self::Release => "release",
        }
    }
}

/// All images share their base layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Image {
    A,
    B,
    /// An index of two platforms and an attestation.
    Multi,
}

impl Image {
    pub(crate) const ALL: [Self; 3] = [Self::A, Self::B, Self::Multi];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reference {
    Tag(Tag),
    Digest(Image),
}

/// How much of an image a pull reads, the least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    Head,
    /// The manifests of the first platform, and a range of its last layer.
    Range,
    /// The first platform, as docker pulls it.
    Platform,
    Whole,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum User {
    Root,
    /// Has the rights that the steps give her.
    Alice,
}

/// A right of `shoal grant`, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Right {
    Pull,
    Push,
    Admin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Api {
    /// The OCI API with a password.
    Oci,
    /// The OCI API with a bearer token.
    OciToken,
    /// The OCI API with the sign-in token of `shoal login`.
    OciSignIn,
    /// The OCI API with a bearer token, by a client that sends no platform which it finds there.
    OciHeadFirst,
    /// The OCI API with a password, by a client that says that the image is years old, as a bundle or an export does.
    OciBackfill,
    Ecr,
    /// The API of the command `shoal`.
    Admin,
    Console,
}

pub(crate) const FULL_NODES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Node {
    Full(usize),
    Edge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    KeepLast,
    KeepForADay,
}

/// What a user asks of the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Push(Repo, Tag, Image),
    Pull(Repo, Tag, Extent),
    /// Gives the image of the first tag the second one too.
    Retag(Repo, Tag, Tag),
    /// Signs by the referrers API, and under cosign's tag.
    Sign(Repo, Image),
    /// Copies to the same tag of [`Repo::Prod`].
    Copy(Repo, Tag),
    Delete(Repo, Reference),
    Restore(Repo, Image),
    /// Protects the image for a day; in the console, without an end.
    Protect(Repo, Tag),
    Unprotect(Repo, Tag),
    Archive(Repo, Tag),
    /// Makes an archived image active again.
    Activate(Repo, Image),
    /// Applies a lifecycle rule for tagged images.
    Expire(Repo, Rule),
    /// Deletes the repository with its images. Root then restores it after the admin API, or else creates it anew.
    DeleteRepository(Repo),
    ListTags(Repo),
    ListRepositories,
}

impl Operation {
    /// Returns the APIs that offer the operation.
    fn apis(self) -> &'static [Api] {
        use Api::{Admin, Console, Ecr, Oci, OciBackfill, OciHeadFirst, OciSignIn, OciToken};
        match self {
            // A sign-in token of an edge is only for pulls.
            Self::Pull(..) => &[Oci, OciToken, OciSignIn, Ecr],
            Self::Push(..) => &[Oci, OciToken, OciHeadFirst, OciBackfill, Ecr],
            Self::Sign(..) => &[Oci, OciToken, Ecr],
            Self::ListTags(Repo::Cache) => &[Oci, OciToken],
            Self::Retag(..) | Self::ListTags(_) => &[Oci, OciToken, Ecr, Admin],
            Self::Delete(..) => &[Oci, OciToken, Ecr, Admin, Console],
            Self::Restore(..) | Self::Protect(..) | Self::Unprotect(..) => &[Admin, Console],
            // The console copies within one registry.
            Self::Copy(Repo::Replica, _) | Self::Expire(..) => &[Admin],
            Self::Copy(..) => &[Admin, Console],
            Self::Archive(..) | Self::Activate(..) => &[Ecr],
            Self::DeleteRepository(_) => &[Ecr, Admin],
            Self::ListRepositories => &[Oci, Admin],
        }
    }

    /// Returns the repository whose images the operation reads.
    pub(crate) fn source(self) -> Option<Repo> {
        match self {
            Self::Pull(repo, ..) | Self::Retag(repo, ..) | Self::Copy(repo, _) => Some(repo),
            _ => None,
        }
    }

    /// Returns the repository that the operation changes.
    pub(crate) fn target(self) -> Option<Repo> {
        match self {
            Self::Pull(..) | Self::ListTags(_) | Self::ListRepositories => None,
            Self::Copy(..) => Some(Repo::Prod),
            Self::Push(repo, ..)
            | Self::Retag(repo, ..)
            | Self::Sign(repo, _)
            | Self::Delete(repo, _)
            | Self::Restore(repo, _)
            | Self::Protect(repo, _)
            | Self::Unprotect(repo, _)
            | Self::Archive(repo, _)
            | Self::Activate(repo, _)
            | Self::Expire(repo, _)
            | Self::DeleteRepository(repo) => Some(repo),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) operation: Operation,
    pub(crate) user: User,
    pub(crate) api: Api,
    pub(crate) node: Node,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Call(Call),
    /// Replaces the right of Alice on all repositories of the case.
    Grant(Option<Right>),
    /// Denies Alice every action on the tag `release`, or ends that.
    DenyRelease(bool),
    /// Disables Alice, or enables her again.
    Disable(bool),
    /// Sets or removes a gate that demands a signature.
    Gate(Repo, bool),
    /// Sets or removes a quota of bytes. It leaves a cache room for its largest image, and other repositories none.
    Quota(Repo, bool),
    /// Makes the tag `release` immutable, or mutable again. For [`Repo::Prod`] a pattern does that, which outlasts it.
    Immutable(Repo, bool),
    /// Sets or removes a prefetch rule for one tag, which lifecycle rules must respect.
    KeepAtEdge(Repo, Tag, bool),
    /// Moves a tag in the upstream registry.
    Publish(Tag, Image),
    /// Gives the image of a cached tag a tag that the upstream registry moves, too.
    RetagCached(Tag, Api),
    /// Removes the cache, imports the image into its repository, and adds it again. Upstream then moves that tag.
    ImportBelowCache(Image),
    /// Imports a tag of the upstream registry into [`Repo::Prod`].
    Import(Tag),
    /// Pulls the cache's tags, and turns on a cool-down that outlasts the case. Or ends it.
    HoldCache(bool),
    CutUpstream,
    RemoveCache,
    /// Ends the outage, or adds the cache again.
    ReconnectUpstream,
    /// Makes the edge fetch an image.
    Prefetch(Repo, Tag),
    /// Waits for the replication, and checks the replica.
    Replicate(Repo),
    /// Waits for the export, and checks its target.
    Export(Repo),
    /// Carries the tags of [`Repo::Team`] to the registry outside.
    Bundle,
    /// Cuts the edge off, checks what it serves, and connects it again.
    CutOffEdge,
    CollectGarbage,
    /// Encrypts the stored secrets with a new key.
    RotateKeys,
    /// Lets more than a day pass, which ends protections and the time in the trash, and collects the garbage.
    AdvanceClock,
    /// Kills a node and starts it again.
    Restart(Node),
    /// Scans the image, publishes an unrated advisory about it, and checks what the next update makes of that.
    Advise(Repo, Tag),
    /// Allows the edge another name in its certificate.
    NameEdge,
    /// Pushes a large image to the node, and pulls it at the edge.
    BeginUpdate(Node),
    /// Pushes the next version of that image to the node, which must reach the edge as a delta.
    FinishUpdate(Node),
    /// Starts to move a repository in, pulls and pushes it at the node, and changes it in the source.
    BeginMove(Node),
    /// Finishes that move, and pulls at the node.
    FinishMove(Node),
    /// Caches a tag at the node, turns a cool-down on, and moves the tag upstream twice.
    BeginCoolDown(Node),
    /// Pulls that tag at the node, also after its deletion, and then skips the rest of the wait.
    FinishCoolDown(Node),
    /// Pushes an image to the node, whose replica a quota refuses.
    RefuseReplica(Node),
    /// Ends that quota, and waits for the replica.
    AdmitReplica,
    /// Recalls the image of a tag, or with `true` a layer of it, and pulls all tags.
    Recall(Repo, Tag, bool),
    EndRecall,
    /// Uses the robot that Alice made for her team.
    UseTeamRobot(Node),
    /// Gives that robot a new secret, which ends the old one at this node too.
    ReplaceTeamRobot(Node),
    /// Updates a field without effect in the export, the cache and the gates. Later steps find all others as they were.
    UpdateSettings,
}

/// What most steps of a case are about. Steps of all kinds in equal shares would rarely build on each other.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Theme {
    Images,
    Caches,
    Access,
}

impl Theme {
    pub(crate) fn of_seed(seed: u64) -> Self {
        [Self::Images, Self::Caches, Self::Access][(seed % 3) as usize]
    }

    /// Returns the weight of this theme among those for `Images`, `Caches` and `Access`.
    fn weight(self, weights: [u32; 3]) -> u32 {
        weights[self as usize]
    }
}

/// Generates the steps of one case.
pub(crate) fn steps(theme: Theme) -> impl Strategy<Value = Vec<Step>> {
    let push =
        (pushed_repo(), tag(), image()).prop_map(|(repo, tag, image)| Operation::Push(repo, tag, image));
    let first = vec(call(push, Just(User::Root)), 3);
    let named_edge = step(theme).prop_map(|after| vec![Step::NameEdge, after]);
    (
        first,
        vec(step(theme), 30),
        through_the_trash(theme),
        cut_after_pull(theme),
        advisory(theme),
        named_edge,
        update(theme),
        moving(theme),
        team_robot(),
        cool_down_and_recall(theme),
        through_the_archive(theme),
        (without_the_cache(theme), refused_replica(theme)).prop_map(|(one, other)| [one, other].concat()),
    )
        .prop_map(|parts| <[Vec<Step>; 12]>::from(parts).concat())
}

/// Holds a tag while any two steps happen, and a recall that lasts for a lifecycle rule and a job or a restart.
fn cool_down_and_recall(theme: Theme) -> impl Strategy<Value = Vec<Step>> {
    let between = prop_oneof![4 => Just(Step::CollectGarbage), 3 => Just(Step::AdvanceClock), 1 => node().prop_map(Step::Restart)];
    let recall = (stored_repo(theme), tag(), any::<bool>())
        .prop_map(|(repo, tag, of_layer)| Step::Recall(repo, tag, of_layer));
    (node(), step(theme), recall, pushed_repo(), between, step(theme), node()).prop_map(
        |(first, one, recall, repo, between, other, second)| {
            let expire = by_root(Operation::Expire(repo, Rule::KeepLast), Api::Admin, Node::Full(0));
            let (begin, finish) = (Step::BeginCoolDown(first), Step::FinishCoolDown(second));
            vec![begin, one, recall, expire, between, Step::EndRecall, other, finish]
        },
    )
}

/// Archives an image, and after any step pushes it again or makes it active.
fn through_the_archive(theme: Theme) -> impl Strategy<Value = Vec<Step>> {
    (pushed_repo(), tag(), image(), step(theme), any::<bool>()).prop_flat_map(
        |(repo, tag, image, between, pushes)| {
            let push = Operation::Push(repo, tag, image);
            call(Just(if pushes { push } else { Operation::Activate(repo, image) }), Just(User::Root))
                .prop_map(move |back| {
                    let archive = by_root(Operation::Archive(repo, tag), Api::Ecr, Node::Full(1));
                    vec![by_root(push, Api::Oci, Node::Full(0)), archive, between, back, Step::Export(repo)]
                })
        },
    )
}

/// Sets a replica aside, with any step before there is room for it.
fn refused_replica(theme: Theme) -> impl Strategy<Value = Vec<Step>> {
    (0..FULL_NODES, step(theme))
        .prop_map(|(node, between)| vec![Step::RefuseReplica(Node::Full(node)), between, Step::AdmitReplica])
}

/// Removes the cache after a pull, and sets a quota that its images may exceed.
fn without_the_cache(theme: Theme) -> impl Strategy<Value = Vec<Step>> {
    (tag(), step(theme)).prop_map(|(tag, between)| {
        let pull = by_root(Operation::Pull(Repo::Cache, tag, Extent::Whole), Api::Oci, Node::Full(0));
        vec![pull, Step::RemoveCache, Step::Quota(Repo::Cache, true), between, Step::CollectGarbage]
    })
}

/// Uses a team's robot before and after its maker is disabled, and with a new secret.
fn team_robot() -> impl Strategy<Value = Vec<Step>> {
    (node(), node()).prop_map(|(first, second)| {
        vec![
            Step::UseTeamRobot(first),
            Step::Disable(true),
            Step::UseTeamRobot(second),
            Step::ReplaceTeamRobot(first),
            Step::UseTeamRobot(first),
        ]
    })
}

/// Sends two versions of an image to the edge, with any two steps between.
fn update(theme: Theme) -> impl Strategy<Value = Vec<Step>> {
    (node(), step(theme), step(theme), node()).prop_map(|(first, one, other, second)| {
        vec![Step::BeginUpdate(first), one, other, Step::FinishUpdate(second)]
    })
}

/// Moves a repository in, with any two steps between its start and its end.
fn moving(theme: Theme) -> impl Strategy<Value = Vec<Step>> {
    (node(), step(theme), step(theme), node()).prop_map(|(first, one, other, second)| {
        vec![Step::BeginMove(first), one, other, Step::FinishMove(second)]
    })
}

/// Publishes an advisory, with any step after it. It takes seconds, so a case has only one.
fn advisory(theme: Theme) -> impl Strategy<Value = Vec<Step>> {
    (stored_repo(theme), tag(), step(theme)).prop_map(|(repo, tag, after)| {
        let pull = by_root(Operation::Pull(repo, tag, Extent::Whole), Api::Oci, Node::Full(0));
        vec![pull, Step::Advise(repo, tag), after]
    })
}

/// Deletes an image and restores it, with any step between. Single steps rarely line up like this.
fn through_the_trash(theme: Theme) -> impl Strategy<Value = Vec<Step>> {
    let api = || select(&[Api::Admin, Api::Console]);
    (pushed_repo(), tag(), image(), api(), step(theme), api()).prop_map(
        |(repo, tag, image, deleting, between, restoring)| {
            vec![
                by_root(Operation::Push(repo, tag, image), Api::Oci, Node::Full(0)),
                by_root(Operation::Delete(repo, Reference::Digest(image)), deleting, Node::Full(1)),
                between,
                by_root(Operation::Restore(repo, image), restoring, Node::Full(2)),
            ]
        },
    )
}

/// Pulls an image at the edge and cuts the edge off, with any step between.
fn cut_after_pull(theme: Theme) -> impl Strategy<Value = Vec<Step>> {
    let extent = select(&[Extent::Platform, Extent::Whole]);
    (stored_repo(theme), tag(), extent, step(theme)).prop_map(|(repo, tag, extent, between)| {
        vec![by_root(Operation::Pull(repo, tag, extent), Api::Oci, Node::Edge), between, Step::CutOffEdge]
    })
}

fn by_root(operation: Operation, api: Api, node: Node) -> Step {
    Step::Call(Call { operation, user: User::Root, api, node })
}

fn step(theme: Theme) -> impl Strategy<Value = Step> {
    let user = prop_oneof![3 => Just(User::Root), theme.weight([1, 1, 15]) => Just(User::Alice)];
    let right = select(&[Some(Right::Admin), Some(Right::Admin), Some(Right::Push), Some(Right::Pull), None]);
    let mostly = || prop::bool::weighted(0.7);
    prop_oneof![
        theme.weight([160, 100, 160]) => call(operation(theme), user),
        theme.weight([2, 2, 14]) => right.prop_map(Step::Grant),
        theme.weight([1, 1, 14]) => mostly().prop_map(Step::DenyRelease),
        theme.weight([1, 1, 6]) => prop::bool::weighted(0.4).prop_map(Step::Disable),
        theme.weight([6, 2, 4]) => (pushed_repo(), mostly()).prop_map(|(repo, is_on)| Step::Gate(repo, is_on)),
        theme.weight([5, 3, 1]) => (stored_repo(theme), any::<bool>()).prop_map(|(repo, is_on)| Step::Quota(repo, is_on)),
        theme.weight([5, 2, 3]) => (pushed_repo(), mostly()).prop_map(|(repo, is_on)| Step::Immutable(repo, is_on)),
        theme.weight([6, 1, 2]) => (pushed_repo(), tag(), mostly()).prop_map(|(repo, tag, is_on)| Step::KeepAtEdge(repo, tag, is_on)),
        theme.weight([1, 16, 1]) => (tag(), image()).prop_map(|(tag, image)| Step::Publish(tag, image)),
        theme.weight([1, 3, 1]) => (tag(), select(&[Api::Oci, Api::Ecr, Api::Admin])).prop_map(|(tag, api)| Step::RetagCached(tag, api)),
        theme.weight([1, 8, 1]) => Just(Step::CutUpstream),
        theme.weight([1, 3, 1]) => Just(Step::RemoveCache),
        theme.weight([1, 5, 1]) => Just(Step::ReconnectUpstream),
        theme.weight([1, 4, 1]) => image().prop_map(Step::ImportBelowCache),
        theme.weight([6, 2, 2]) => tag().prop_map(Step::Import),
        theme.weight([1, 8, 1]) => mostly().prop_map(Step::HoldCache),
        theme.weight([3, 1, 1]) => Just(Step::Bundle),
        theme.weight([5, 4, 1]) => (stored_repo(theme), tag()).prop_map(|(repo, tag)| Step::Prefetch(repo, tag)),
        theme.weight([4, 6, 1]) => select(&[Repo::Team, Repo::Cache]).prop_map(Step::Replicate),
        theme.weight([6, 6, 1]) => select(&[Repo::Team, Repo::Prod, Repo::Cache]).prop_map(Step::Export),
        theme.weight([5, 6, 1]) => Just(Step::CutOffEdge),
        theme.weight([2, 1, 1]) => Just(Step::CollectGarbage),
        theme.weight([12, 5, 3]) => Just(Step::AdvanceClock),
        1 => Just(Step::RotateKeys),
        4 => Just(Step::UpdateSettings),
        1 => node().prop_map(Step::Restart),
    ]
}

fn operation(theme: Theme) -> impl Strategy<Value = Operation> {
    let source = || prop_oneof![4 => pushed_repo(), theme.weight([1, 30, 1]) => Just(Repo::Cache), 1 => Just(Repo::Replica)];
    let extent = select(&[Extent::Whole, Extent::Platform, Extent::Range, Extent::Head]);
    let reference =
        prop_oneof![2 => tag().prop_map(Reference::Tag), 1 => image().prop_map(Reference::Digest)];
    let rule = select(&[Rule::KeepLast, Rule::KeepLast, Rule::KeepForADay]);
    let (tagged, stored) = (|| (pushed_repo(), tag()), || (pushed_repo(), image()));
    prop_oneof![
        theme.weight([14, 60, 10]) => (source(), tag(), extent).prop_map(|(repo, tag, extent)| Operation::Pull(repo, tag, extent)),
        theme.weight([20, 3, 20]) => (tagged(), image()).prop_map(|((repo, tag), image)| Operation::Push(repo, tag, image)),
        theme.weight([4, 1, 4]) => (tagged(), tag()).prop_map(|((repo, from), to)| Operation::Retag(repo, from, to)),
        theme.weight([6, 1, 3]) => stored().prop_map(|(repo, image)| Operation::Sign(repo, image)),
        theme.weight([6, 8, 4]) => (source(), tag()).prop_map(|(repo, tag)| Operation::Copy(repo, tag)),
        theme.weight([12, 2, 8]) => (pushed_repo(), reference).prop_map(|(repo, image)| Operation::Delete(repo, image)),
        theme.weight([24, 1, 12]) => stored().prop_map(|(repo, image)| Operation::Restore(repo, image)),
        theme.weight([4, 1, 2]) => tagged().prop_map(|(repo, tag)| Operation::Protect(repo, tag)),
        1 => tagged().prop_map(|(repo, tag)| Operation::Unprotect(repo, tag)),
        theme.weight([2, 1, 4]) => tagged().prop_map(|(repo, tag)| Operation::Archive(repo, tag)),
        theme.weight([8, 1, 8]) => stored().prop_map(|(repo, image)| Operation::Activate(repo, image)),
        theme.weight([10, 1, 6]) => (pushed_repo(), rule).prop_map(|(repo, rule)| Operation::Expire(repo, rule)),
        theme.weight([1, 1, 3]) => pushed_repo().prop_map(Operation::DeleteRepository),
        3 => select(&[Repo::Team, Repo::Prod, Repo::Cache]).prop_map(Operation::ListTags),
        theme.weight([1, 1, 3]) => Just(Operation::ListRepositories),
    ]
}

fn call(
    operation: impl Strategy<Value = Operation>,
    user: impl Strategy<Value = User>,
) -> impl Strategy<Value = Step> {
    (operation, user, any::<Index>(), node()).prop_map(|(operation, user, api, node)| {
        let api = *api.get(operation.apis());
        // Edges refuse the changes of operators.
        let is_refused = node == Node::Edge && matches!(api, Api::Admin | Api::Console);
        // No other node trusts a token of an edge, so it cannot make the cluster fetch.
        let is_refused =
            is_refused || (node, api, operation.source()) == (Node::Edge, Api::OciSignIn, Some(Repo::Cache));
        Step::Call(Call { operation, user, api, node: if is_refused { Node::Full(0) } else { node } })
    })
}

fn pushed_repo() -> impl Strategy<Value = Repo> {
    select(&[Repo::Team, Repo::Team, Repo::Prod])
}

fn stored_repo(theme: Theme) -> impl Strategy<Value = Repo> {
    prop_oneof![2 => pushed_repo(), theme.weight([1, 8, 1]) => Just(Repo::Cache)]
}

fn tag() -> impl Strategy<Value = Tag> {
    select(&Tag::ALL)
}

fn image() -> impl Strategy<Value = Image> {
    select(&Image::ALL)
}

fn node() -> impl Strategy<Value = Node> {
    prop_oneof![2 => (0..FULL_NODES).prop_map(Node::Full), 1 => Just(Node::Edge)]
}
