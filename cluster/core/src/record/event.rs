//! Records of the event log, which lists changes of repositories with their authors.

use std::net::IpAddr;

use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::name::Tag;
use proto::route::Route;
use proto::wire::record as wire;
use wire::event::Kind;

use super::{Cause, Record, Source, record};
use crate::codec::{WireError, WireField, oneof};
use crate::repository_id::RepositoryId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventRecord {
    pub time_ms: u64,
    pub repository: RepositoryId,
    pub change: Change,
    /// ARN of the caller, or the name of an activity of the cluster, such as `replication`. Empty for pulls, scan
    /// results, and images whose layers arrived late.
    pub actor: String,
    /// Address of the client. `None` if the actor is the cluster, and for changes before
    /// [`crate::format_level::CLIENT_ADDRESSES`].
    pub address: Option<IpAddr>,
    /// Registry from which the change was replicated.
    pub replicated_from: Option<RegistryId>,
    /// Source of the manifest that arrived, or of the tag that was set or deleted. `None` before
    /// [`crate::format_level::KEEPING`], like the next field.
    pub source: Option<Source>,
    /// Why an image or a tag was removed.
    pub cause: Option<Cause>,
    /// `None`: the change was made here, or before [`crate::format_level::ROUTES`].
    pub route: Option<Route>,
    /// Whether the image or the tag came back from the trash.
    pub is_restore: bool,
}

impl EventRecord {
    /// Returns an event without an author, a source and a cause.
    pub fn new(time_ms: u64, repository: RepositoryId, change: Change) -> Self {
        let actor = String::new();
        Self {
            time_ms,
            repository,
            change,
            actor,
            address: None,
            replicated_from: None,
            source: None,
            cause: None,
            route: None,
            is_restore: false,
        }
    }
}

/// Change of a repository, image or tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    RepositoryCreated,
    RepositoryDeleted,
    ImagePushed(Digest),
    ImageDeleted(Digest),
    /// The image cannot be pulled until it is restored.
    ImageArchived(Digest),
    /// The image can be pulled again.
    ImageRestored(Digest),
    /// First pull of the image within an hour. Recorded only if the registry has a webhook.
    ImagePulled(Digest),
    /// Digest of the image, and the number of its findings by severity, least severe first.
    ImageScanned(Digest, [u32; 6]),
    /// The tag was created, moved or deleted.
    TagMoved {
        tag: Tag,
        /// `None`: the tag is new.
        from: Option<Digest>,
        /// `None`: the tag was deleted.
        to: Option<Digest>,
    },
    /// Upstream has a new image under the tag, which a cool-down holds back.
    TagHeld {
        tag: Tag,
        served: Option<Digest>,
        waiting: Digest,
        release_ms: u64,
    },
    /// Digest of an image that a new recall refuses, and the reason.
    ImageRecalled(Digest, String),
    /// No recall refuses the image any more.
    RecallRemoved(Digest),
}

oneof!(Change = Kind {
    RepositoryCreated = RepositoryCreated(true),
    RepositoryDeleted = RepositoryDeleted(true),
    ImagePushed(digest) = ImagePushed(digest),
    ImageDeleted(digest) = ImageDeleted(digest),
    ImageArchived(digest) = ImageArchived(digest),
    ImageRestored(digest) = ImageRestored(digest),
    ImagePulled(digest) = ImagePulled(digest),
    ImageScanned(digest, counts) = ImageScanned(wire::ImageScanned { digest, counts }),
    TagMoved { tag, from, to } = TagMoved(wire::TagMoved { tag, from, to }),
    TagHeld { tag, served, waiting, release_ms } = TagHeld(wire::TagHeld { tag, served, waiting, release_ms }),
    ImageRecalled(digest, reason) = ImageRecalled(wire::ImageRecalled { digest, reason }),
    RecallRemoved(digest) = RecallRemoved(digest),
});

impl WireField<wire::Event> for EventRecord {
    fn to_wire(&self) -> wire::Event {
        wire::Event {
            time_ms: self.time_ms,
            repository: self.repository.to_wire(),
            actor: self.actor.clone(),
            kind: self.change.to_wire(),
            replicated_from: self.replicated_from.as_ref().map(ToString::to_string).unwrap_or_default(),
            client_address: self.address.to_wire(),
            source: self.source.to_wire(),
            cause: self.cause.to_wire(),
            route: self.route.to_wire(),
            is_restore: self.is_restore,
        }
    }

    fn from_wire(event: wire::Event, _: &'static str) -> Result<Self, WireError> {
        let replicated_from = Some(event.replicated_from).filter(|text| !text.is_empty());
        Ok(Self {
            time_ms: event.time_ms,
            repository: WireField::from_wire(event.repository, "repository")?,
            change: WireField::from_wire(event.kind, "change")?,
            actor: event.actor,
            address: WireField::from_wire(event.client_address, "client_address")?,
            replicated_from: WireField::from_wire(replicated_from, "registry")?,
            source: WireField::from_wire(event.source, "source")?,
            cause: WireField::from_wire(event.cause, "cause")?,
            route: WireField::from_wire(event.route, "route")?,
            is_restore: event.is_restore,
        })
    }
}

impl Record for EventRecord {
    type Wire = wire::Event;
}

/// Numbers of the events that are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EventRangeRecord {
    /// Number of the oldest event.
    pub(crate) first: u64,
    /// Number that the next event will get.
    pub(crate) next: u64,
    /// This event and all later ones are in the indexes of their repositories and tags. `None`: new events are not
    /// indexed, because the cluster has an older level than [`crate::format_level::CHANGE_INDEX`].
    pub(crate) indexed_from: Option<u64>,
}

impl Default for EventRangeRecord {
    fn default() -> Self {
        Self { first: 1, next: 1, indexed_from: None }
    }
}

record!(EventRangeRecord = EventRange { first, next, indexed_from });

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;

    use super::*;

    #[test]
    fn records_of_events_keep_their_bytes() {
        let digest = Digest::of(Algorithm::Sha256, b"{}");
        let event = |change| EventRecord {
            time_ms: 1,
            repository: "000000000001/home/a/b".parse().unwrap(),
            change,
            actor: "x".to_owned(),
            address: None,
            replicated_from: None,
            cause: None,
            route: None,
            source: None,
            is_restore: false,
        };
        let moved = |from, to| Change::TagMoved { tag: "v1".parse().unwrap(), from, to };
        let changes = [
            Change::RepositoryCreated,
            Change::RepositoryDeleted,
            Change::ImagePushed(digest),
            Change::ImageDeleted(digest),
            Change::ImageArchived(digest),
            Change::ImageRestored(digest),
            Change::TagHeld {
                tag: "v1".parse().expect("a tag"),
                served: None,
                waiting: digest,
                release_ms: 7,
            },
            Change::ImageRecalled(digest, "steals tokens".to_owned()),
            Change::RecallRemoved(digest),
            Change::ImagePulled(digest),
            Change::ImageScanned(digest, [0, 1, 2, 3, 4, 5]),
            moved(None, Some(digest)),
            moved(Some(digest), None),
        ];
        for change in changes {
            let event = event(change);
            assert_eq!(EventRecord::decode(&event.encode()).unwrap(), event);
            let repeated = EventRecord { replicated_from: Some(event.repository.registry.clone()), ..event };
            assert_eq!(EventRecord::decode(&repeated.encode()).unwrap(), repeated);
            let from_client = EventRecord { address: Some([10, 0, 0, 1].into()), ..repeated };
            assert_eq!(EventRecord::decode(&from_client.encode()).unwrap(), from_client);
        }
        let head = [&[1, 8, 1, 18, 21][..], b"000000000001/home/a/b", &[26, 1, b'x']].concat();
        assert_eq!(event(Change::RepositoryCreated).encode(), [&head[..], &[32, 1]].concat());
        let pushed = [&head[..], &[50, 33], &digest.to_bytes()].concat();
        assert_eq!(event(Change::ImagePushed(digest)).encode(), pushed);
        let tag = [&head[..], &[82, 39, 10, 2, b'v', b'1', 26, 33], &digest.to_bytes()].concat();
        assert_eq!(event(moved(None, Some(digest))).encode(), tag);
        assert_eq!(EventRangeRecord::default().encode(), [1, 8, 1, 16, 1]);
    }
}
