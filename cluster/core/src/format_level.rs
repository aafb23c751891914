//! Format levels: which ones a release supports, and which one the cluster uses.
//!
//! A *format level*, or *level* for short, is a version of the log entries and of the commands in them. Each node's
//! record has the range of levels that its release supports. The cluster's level is the newest one that all nodes
//! support. A command of a later level is refused before it is written to the log, because older nodes would stop at
//! such an entry. It is refused again when it is applied.
//!
//! Only apply knows the levels below [`RELEASED`], so that old logs and backups open. All other code takes that level for
//! granted (see [`crate::plan::floor`]), and asks at most whether the cluster has [`NEXT`].

use derive_more::Display;

use crate::codec::{WireError, WireField};

/// Level of the last release: the oldest one at which this program serves, and from which a rolling update works.
pub const RELEASED: u32 = 26;
/// Newest level that this program supports. All changes since the last release share it.
pub const NEXT: u32 = 27;

// The levels below are for apply alone.

/// Oldest level whose data this release opens: that of the first release.
pub const OLDEST: u32 = 6;
/// First level at which a manifest's record has its platform and who pushed it.
pub const MANIFEST_ORIGINS: u32 = 7;
/// First level at which blobs can be freed before their leases end.
pub const EARLY_COLLECTION: u32 = 7;
/// First level at which an image can have 10,000 tags by default.
pub const MORE_TAGS: u32 = 8;
/// First level at which a policy can be replaced only if it is unchanged.
pub const CONDITIONAL_POLICIES: u32 = 8;
/// First level at which a layer can be pushed after the manifest or index that names it, and is then kept with it.
pub const LATE_LAYERS: u32 = 8;
/// First level at which replications and exports copy an image again when a missing layer of it arrives.
pub const LATE_LAYER_EVENTS: u32 = 9;
/// First level at which images record repeated pushes and lost tags, and lifecycle rules can remove single tags.
pub const IMAGE_USE: u32 = 10;
/// First level at which a new repository gets the lifecycle policy of a pattern.
pub const LIFECYCLE_PATTERNS: u32 = 10;
/// First level at which exports record what they put into their targets, and are woken to retry failed images.
pub const EXPORT_RECORDS: u32 = 10;
/// First level with scheduled backups.
pub const SCHEDULED_BACKUPS: u32 = 9;
/// First level at which a cluster can wait for its planned nodes before it serves clients.
pub const INCOMPLETE_CLUSTERS: u32 = 9;
/// First level at which nodes have names.
pub const NODE_NAMES: u32 = 9;
/// First level at which a node can be removed while blob records still list it, if no blob needs its copy.
pub const UNNEEDED_COPIES: u32 = 9;
/// First level at which a repository can require that its blobs survive the loss of a region.
pub const REGION_LOSS: u32 = 9;
/// First level at which the state has an index of each repository's events, and the last moves of each tag.
pub const CHANGE_INDEX: u32 = 9;
/// First level at which events have the address of the client.
pub const CLIENT_ADDRESSES: u32 = 9;
/// First level at which a tag can be deleted only if it points to an expected image.
pub const CONDITIONAL_UNTAGGING: u32 = 9;
/// First level at which an image with many tags stores an upper bound of their number.
pub const TAG_BOUNDS: u32 = 9;
/// First level at which the policy of a registry can be deleted only if it is unchanged.
pub const CONDITIONAL_POLICY_DELETION: u32 = 9;
/// First level at which an edge can join without the password hashes of administrators.
pub const WITHHELD_ADMIN_PASSWORDS: u32 = 10;
/// First level with automatic updates of advisories, and with gates on unrated findings, EPSS and keyless signatures.
pub const ADVISORY_UPDATES: u32 = 11;
/// First level at which the cluster gets certificates for its nodes.
pub const CERTIFICATES: u32 = 12;
/// First level with providers, disabled users, and higher limits for users and their groups.
pub const SIGN_ON: u32 = 13;
/// First level at which a quota can be set for a prefix of repository names.
pub const PREFIX_QUOTAS: u32 = 13;
/// First level with imports from other registries, and with the password hashes and robot secrets that they bring.
pub const IMPORTS: u32 = 14;
/// First level at which tags have an origin, lists of referrers do not hold their entries, and new lifecycle policies,
/// gates and mirrors go by the roles of manifests.
pub const IMAGE_ROLES: u32 = 15;
/// First level at which a log time that is in the future can be set back.
pub const TIME_REWIND: u32 = 16;
/// First level at which the passwords of linked users expire, and at which a link can be removed.
pub const PASSWORD_EXPIRY: u32 = 16;
/// First level at which teams own robot tokens and webhooks.
pub const TEAMS: u32 = 16;
/// First level at which a bucket can be the home of blobs, and can be named in the host of a request.
pub const HOME_BUCKET: u32 = 17;
/// First level with recalls, and with caches that have a cool-down or follow deletions.
pub const RECALLS: u32 = 18;
/// First level at which images have a source and an age, and apply judges each removal by the reasons to keep. No node
/// can leave it.
pub const KEEPING: u32 = 19;
/// First level at which a cache that adopts the tags of another one leaves their images as they are.
pub const TAG_ADOPTION: u32 = 20;
/// First level that becomes the cluster's floor when it is reached, so that older releases refuse the data.
pub const STORED_FLOOR: u32 = 20;
/// First level at which the state has the pending tags of caches, and one entry evicts and stores.
pub const PENDING_TAGS: u32 = 21;
/// First level at which copied changes have a route, and a copy may extend an immutable list of signatures.
pub const ROUTES: u32 = 22;
/// First level at which old encryption keys make room for new ones.
pub const RETIRED_KEYS: u32 = 22;
/// First level at which the commit of a blob names the last repair of the time that its upload knew.
pub const KNOWN_REWINDS: u32 = 23;
/// First level with immutable tags for patterns, and with gates for all regions.
pub const PATTERN_PROTECTIONS: u32 = 23;
/// First level with personal tokens.
pub const PERSONAL_TOKENS: u32 = 24;
/// First level at which a robot token can be replaced.
pub const ROBOT_REPLACEMENT: u32 = 24;
/// First level with the right `delete`, with robots that pull outside their team, and with webhook names by team.
pub const TEAM_RIGHTS: u32 = 24;
/// First level at which apply keeps the immutable tags of patterns, and the attachments of protected images.
pub const KEPT_RELEASES: u32 = 25;
/// First level at which the grants to all and to other accounts are stored apart from the policy of the registry.
pub const SEPARATE_GRANTS: u32 = 26;
/// First level at which no sign-in gives the name of a deleted person to another one.
pub const FORMER_NAMES: u32 = 26;
/// First level at which lifecycle rules keep the manifests of a repository that has only attachments.
pub const SEPARATE_ATTACHMENTS: u32 = 26;
/// First level at which a repair of the time also sets back the end of a replaced robot.
pub const REWOUND_OVERLAPS: u32 = 26;
/// First level at which a repeated bundle leaves a tag alone that was moved back here.
pub const REPEATED_BUNDLES: u32 = 26;
/// First level at which lifecycle rules keep the highest versions of a mirror.
pub const MIRRORED_VERSIONS: u32 = 26;
/// First level at which the events of a cleared repository name its indexes before their platforms.
pub const INDEXES_FIRST: u32 = 26;
/// Oldest level that the first release supports. That release encodes it as 0, so 0 in a message means this level.
const UNSPECIFIED: u32 = 2;

/// Range of format levels that a release supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Display)]
#[display("levels {oldest} to {newest}")]
pub struct SupportedLevels {
    /// The release does not work in a cluster of an earlier level.
    pub oldest: u32,
    /// The release reads log entries up to this level.
    pub newest: u32,
}

impl SupportedLevels {
    pub const THIS_RELEASE: Self = Self { oldest: RELEASED, newest: NEXT };

    /// Reads the range from a message. `None`: `oldest` is above `newest`.
    pub fn from_numbers(oldest: u32, newest: u32) -> Option<Self> {
        let level = |number: u32| if number == 0 { UNSPECIFIED } else { number };
        let levels = Self { oldest: level(oldest), newest: level(newest) };
        (levels.oldest <= levels.newest).then_some(levels)
    }
}

/// Messages contain 0 instead of [`UNSPECIFIED`].
impl WireField<(u32, u32)> for SupportedLevels {
    fn to_wire(&self) -> (u32, u32) {
        let number = |level: u32| if level == UNSPECIFIED { 0 } else { level };
        (number(self.oldest), number(self.newest))
    }

    fn from_wire((oldest, newest): (u32, u32), name: &'static str) -> Result<Self, WireError> {
        Self::from_numbers(oldest, newest).ok_or(WireError::InvalidField(name))
    }
}

/// Returns the level of a cluster whose nodes support `levels`: the newest one that all of them support. Nodes below
/// the cluster's `floor` are left out. `None`: there are no nodes.
pub fn cluster_level(levels: impl IntoIterator<Item = SupportedLevels>, floor: u32) -> Option<u32> {
    let mut newest = levels.into_iter().map(|levels| levels.newest).peekable();
    newest.peek()?;
    Some(newest.filter(|newest| *newest >= floor).min().unwrap_or(floor))
}

/// Checks whether a node that supports `levels` can work with `others`: all of them need a level in common.
pub fn has_common_level(levels: SupportedLevels, others: impl IntoIterator<Item = SupportedLevels>) -> bool {
    let common = others.into_iter().fold(levels, |common, other| SupportedLevels {
        oldest: common.oldest.max(other.oldest),
        newest: common.newest.min(other.newest),
    });
    common.oldest <= common.newest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::node::{
        AddNode, Admission, CreateJoinToken, DiskState, NodeCommand, NodeInfo, Removal, UpdateNode,
    };
    use crate::command::{Batch, Command, InitCluster, JobChange, JobCommand, Response};
    use crate::record::{Job, NodeKind};
    use crate::state;
    use crate::view::{MemoryView, View as _};
    use proto::identity::{NodeId, PeerKey};

    fn id(number: u8) -> NodeId {
        NodeId::new(number.into()).unwrap()
    }

    fn levels(oldest: u32, newest: u32) -> SupportedLevels {
        SupportedLevels { oldest, newest }
    }

    fn node_info(levels: SupportedLevels) -> NodeInfo {
        let zone = "a".parse().unwrap();
        NodeInfo { addresses: Vec::new(), zone, capacity_bytes: 1, release: "v".to_owned(), levels }
    }

    fn apply(view: &mut MemoryView, command: NodeCommand) -> Response {
        let commands = vec![Command::Node(Box::new(command))];
        state::apply(view, 1, Batch { time_ms: 1, commands }).unwrap().remove(0)
    }

    fn add(view: &mut MemoryView, number: u8, levels: SupportedLevels) -> Response {
        let (token, secret_hash) = ([number; 16], [number; 32]);
        let create = CreateJoinToken {
            token,
            secret_hash,
            expires_ms: 9,
            kind: NodeKind::Full,
            repositories: Vec::new(),
            withholds_admin_passwords: false,
            tls_names: Default::default(),
        };
        apply(view, NodeCommand::CreateToken(create));
        let is_first = state::node::nodes(view).unwrap().is_empty();
        let admission = if is_first { Admission::FirstNode } else { Admission::Token { token, secret_hash } };
        let public_key = PeerKey::new([number; 32]);
        let (region, incarnation) = ("r".parse().unwrap(), 1);
        let info = node_info(levels);
        apply(
            view,
            NodeCommand::Add(AddNode { node: id(number), public_key, region, info, incarnation, admission }),
        )
    }

    fn update(view: &mut MemoryView, number: u8, levels: SupportedLevels) -> Response {
        let (node, info) = (id(number), node_info(levels));
        apply(view, NodeCommand::Update(UpdateNode { node, info, incarnation: 2, disk: DiskState::Kept }))
    }

    /// Proposes a command of level 7.
    fn request_collection(view: &mut MemoryView) -> Response {
        let request = JobCommand { job: Job::Collection, change: JobChange::RequestUrgent };
        let commands = vec![Command::Job(Box::new(request))];
        state::apply(view, 1, Batch { time_ms: 1, commands }).unwrap().remove(0)
    }

    /// Levels of the first release.
    const FIRST_RELEASE: SupportedLevels = SupportedLevels { oldest: 2, newest: 6 };

    #[test]
    fn a_command_is_refused_until_all_remaining_nodes_support_it() {
        let mut view = MemoryView::default();
        for number in 1..=3 {
            assert_eq!(add(&mut view, number, FIRST_RELEASE), Response::NodeAdded { node: id(number) });
        }
        assert_eq!(update(&mut view, 1, levels(6, 18)), Response::NodeUpdated);
        let held_back = Response::NotSupportedYet { needed: 7, level: 6 };
        assert_eq!(request_collection(&mut view), held_back);
        assert_eq!(update(&mut view, 2, levels(6, 8)), Response::NodeUpdated);
        assert_eq!(request_collection(&mut view), held_back);
        apply(&mut view, NodeCommand::Remove { node: id(3), removal: Removal::Forced });
        assert_eq!(state::node::level(&view).unwrap(), 8);
        assert_eq!(request_collection(&mut view), Response::JobChanged);
        // A node goes back to the first release.
        assert_eq!(update(&mut view, 2, FIRST_RELEASE), Response::NodeUpdated);
        assert_eq!(request_collection(&mut view), held_back);
    }

    #[test]
    fn a_node_that_is_too_old_or_too_new_is_refused_and_its_token_stays() {
        let mut view = MemoryView::default();
        add(&mut view, 1, levels(3, 4));
        for wrong in [levels(1, 2), levels(2, 3), levels(5, 6)] {
            assert_eq!(add(&mut view, 2, wrong), Response::IncompatibleRelease { level: 4 }, "{wrong}");
        }
        assert_eq!(add(&mut view, 2, levels(4, 5)), Response::NodeAdded { node: id(2) });
        // A known node may lower the cluster's level, as long as all nodes have a level in common.
        assert_eq!(update(&mut view, 2, levels(1, 3)), Response::NodeUpdated);
        assert_eq!(state::node::level(&view).unwrap(), 3);
        for wrong in [levels(1, 2), levels(5, 6)] {
            assert_eq!(update(&mut view, 2, wrong), Response::IncompatibleRelease { level: 4 }, "{wrong}");
        }
        // The only node may support any levels.
        apply(&mut view, NodeCommand::Remove { node: id(2), removal: Removal::Forced });
        assert_eq!(update(&mut view, 1, levels(8, 9)), Response::NodeUpdated);
    }

    fn new_cluster() -> MemoryView {
        let mut view = MemoryView::default();
        let registry = "000000000001/home".parse().unwrap();
        let init = InitCluster {
            cluster_id: [1; 16],
            registry,
            root_password_hash: String::new(),
            is_incomplete: false,
        };
        state::apply(&mut view, 1, Batch { time_ms: 1, commands: vec![Command::InitCluster(init)] }).unwrap();
        view
    }

    #[test]
    fn a_cluster_never_leaves_a_level_that_it_has_reached() {
        let mut view = new_cluster();
        add(&mut view, 1, levels(18, 20));
        assert_eq!(update(&mut view, 1, levels(18, 20)), Response::NodeUpdated);
        assert_eq!(state::cluster::floor(&view).unwrap(), 20);
        // Releases before level 20 read only the versions 1 and 2 of this record.
        assert_eq!(view.get(crate::key::CLUSTER).unwrap().unwrap()[0], 3);
    }

    #[test]
    fn nodes_below_the_floor_count_again_only_when_they_are_updated() {
        let mut view = new_cluster();
        for (number, newest) in [(1, 14), (2, 14), (3, 19)] {
            add(&mut view, number, levels(6, newest));
        }
        assert_eq!(update(&mut view, 1, levels(18, 21)), Response::IncompatibleRelease { level: 14 });
        for level in [20, 18] {
            apply(&mut view, NodeCommand::RaiseFloor { level });
            assert_eq!(state::node::level(&view).unwrap(), 20);
        }
        assert_eq!(update(&mut view, 3, levels(6, 19)), Response::IncompatibleRelease { level: 20 });
        assert_eq!(add(&mut view, 4, levels(6, 19)), Response::IncompatibleRelease { level: 20 });
        for (number, newest) in [(1, 20), (2, 20)] {
            assert_eq!(update(&mut view, number, levels(18, newest)), Response::NodeUpdated);
        }
        assert_eq!(state::node::level(&view).unwrap(), 20);
    }

    #[test]
    fn an_inverted_range_of_levels_is_refused() {
        assert_eq!(SupportedLevels::from_numbers(4, 3), None);
        // The first release stores 0 instead of its oldest level, but sends it to the node that lets it join.
        for (levels, numbers) in [(FIRST_RELEASE, (0, 6)), (SupportedLevels::THIS_RELEASE, (RELEASED, NEXT))]
        {
            assert_eq!(levels.to_wire(), numbers);
            assert_eq!(SupportedLevels::from_numbers(numbers.0, numbers.1), Some(levels));
            assert_eq!(SupportedLevels::from_numbers(levels.oldest, levels.newest), Some(levels));
        }
    }
}
