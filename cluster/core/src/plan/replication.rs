//! Turns the events of a registry into steps that replicate its changes to another registry.
//!
//! A step names an image or a tag, not its state at the time of the event: the current state is read when the step is
//! carried out. So steps in any order give the same images and tags, and repeating a step changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use proto::digest::Digest;
use proto::name::Tag;
use proto::route::Route;

use crate::key::RepositoryId;
use crate::record::{Cause, Change, EventRecord};
use crate::state::StateResult;
use crate::state::image::order::Sender;
use crate::view::View;

/// Image or tag to replicate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Copy the image if it can be pulled, with each of the tags that still points to it.
    Copy { repository: RepositoryId, digest: Digest, tags: TagSelection },
    /// Remove the tag from this image in the other registry, unless the tag exists here again.
    Untag { repository: RepositoryId, tag: Tag, digest: Digest, cause: Cause },
    /// Delete the image in the other registry, unless it exists here again.
    /// `actor` and `route` are those of the event.
    Delete { repository: RepositoryId, digest: Digest, cause: Cause, actor: String, route: Option<Route> },
}

impl Step {
    pub fn repository(&self) -> &RepositoryId {
        let (Self::Copy { repository, .. }
        | Self::Untag { repository, .. }
        | Self::Delete { repository, .. }) = self;
        repository
    }

    /// `None`: there is no deletion to send.
    pub fn deletion_route<V: View>(&self, sender: &Sender<'_, V>) -> StateResult<Option<Route>, V> {
        match self {
            Self::Copy { .. } => Ok(None),
            Self::Untag { tag, .. } => sender.deleted_tag(tag),
            Self::Delete { digest, actor, route, .. } => sender.deleted_image(digest, route.clone(), actor),
        }
    }
}

/// Tags to copy with an image, if they still point to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TagSelection {
    Only(BTreeSet<Tag>),
    /// All tags of the image.
    All,
}

impl TagSelection {
    pub fn contains(&self, tag: &Tag) -> bool {
        match self {
            Self::Only(tags) => tags.contains(tag),
            Self::All => true,
        }
    }
}

/// Whether replications pass an event on. As in ECR, they leave out what a replication has brought; exports do not.
pub fn is_replicated(event: &EventRecord) -> bool {
    event.replicated_from.is_none()
}

/// Returns the steps for some events of a registry, without duplicates. Copies come first, in the order of their first
/// events.
pub fn steps<'a>(events: impl IntoIterator<Item = &'a EventRecord>) -> Vec<Step> {
    let mut copies: BTreeMap<(&RepositoryId, Digest), (usize, TagSelection)> = BTreeMap::new();
    let mut deletions: Vec<Step> = Vec::new();
    for EventRecord { repository, change, cause, actor, route, .. } in events {
        let (place, cause) = (copies.len(), cause.clone().unwrap_or(Cause::User));
        let no_tags = || (place, TagSelection::Only(BTreeSet::new()));
        match change {
            Change::ImagePushed(digest) => {
                copies.entry((repository, *digest)).or_insert_with(no_tags);
            }
            // A restored image has kept its tags.
            Change::ImageRestored(digest) => {
                copies.entry((repository, *digest)).or_insert_with(no_tags).1 = TagSelection::All;
            }
            Change::TagMoved { tag, to: Some(digest), .. } => {
                if let (_, TagSelection::Only(tags)) =
                    copies.entry((repository, *digest)).or_insert_with(no_tags)
                {
                    tags.insert(tag.clone());
                }
            }
            Change::TagMoved { tag, from: Some(digest), to: None } => {
                let (repository, tag) = (repository.clone(), tag.clone());
                deletions.push(Step::Untag { repository, tag, digest: *digest, cause });
            }
            Change::ImageDeleted(digest) => {
                let (repository, actor, route) = (repository.clone(), actor.clone(), route.clone());
                deletions.push(Step::Delete { repository, digest: *digest, cause, actor, route });
            }
            Change::TagMoved { from: None, to: None, .. }
            | Change::ImageArchived(_)
            | Change::ImagePulled(_)
            | Change::ImageScanned(..)
            | Change::TagHeld { .. }
            | Change::ImageRecalled(..)
            | Change::RecallRemoved(_)
            | Change::RepositoryCreated
            | Change::RepositoryDeleted => {}
        }
    }
    let mut copies = Vec::from_iter(copies);
    copies.sort_by_key(|(_, (place, _))| *place);
    let copies = copies.into_iter().map(|((repository, digest), (_, tags))| Step::Copy {
        repository: repository.clone(),
        digest,
        tags,
    });
    copies.chain(deletions).collect()
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;

    use super::*;

    fn digest(content: &str) -> Digest {
        Digest::of(Algorithm::Sha256, content.as_bytes())
    }

    fn event(change: Change) -> EventRecord {
        let repository = "000000000001/home/a".parse().unwrap();
        EventRecord::new(1, repository, change)
    }

    fn moved(tag: &str, from: Option<&str>, to: Option<&str>) -> EventRecord {
        let tag = tag.parse().unwrap();
        event(Change::TagMoved { tag, from: from.map(digest), to: to.map(digest) })
    }

    #[test]
    fn a_push_is_one_step_with_all_its_tags() {
        let repository = event(Change::RepositoryCreated).repository;
        let events = [
            event(Change::RepositoryCreated),
            event(Change::ImagePushed(digest("m"))),
            moved("v1", None, Some("m")),
            moved("latest", Some("l"), Some("m")),
            event(Change::ImageArchived(digest("m"))),
            moved("old", Some("l"), None),
            event(Change::ImageDeleted(digest("l"))),
        ];
        let tags = TagSelection::Only(["latest", "v1"].map(|tag| tag.parse().unwrap()).into());
        let expected = [
            Step::Copy { repository: repository.clone(), digest: digest("m"), tags },
            Step::Untag {
                repository: repository.clone(),
                tag: "old".parse().unwrap(),
                digest: digest("l"),
                cause: Cause::User,
            },
            Step::Delete {
                repository,
                digest: digest("l"),
                cause: Cause::User,
                actor: String::new(),
                route: None,
            },
        ];
        assert_eq!(steps(&events), expected);
    }

    #[test]
    fn a_restored_image_goes_with_the_tags_that_it_kept() {
        let events = [event(Change::ImageRestored(digest("m"))), moved("v1", None, Some("m"))];
        assert!(matches!(&steps(&events)[..], [Step::Copy { tags: TagSelection::All, .. }]));
    }
}
