//! Records the effects of commands that have an author as events.
//!
//! Events come from comparing the state before and after a command. So they show what has really changed, and a push
//! that changes nothing causes none.

use proto::digest::Digest;
use proto::name::Tag;

use super::page::first_digests;
use super::records::{ApplyContext, StateResult};
use super::{event, image, repository, tag};
use crate::command::image::{ImageCommand, ImageIdentifier, ImportImage, PutImage};
use crate::command::{Author, Command, RepositoryCommand};
use crate::key::{self, RepositoryId};
use crate::record::{Change, StorageClass};
use crate::view::{View, ViewMut};

/// Items that a command may change, with their state before the command.
pub(super) struct Snapshot {
    items: AffectedItems,
    before: ItemStates,
}

impl Snapshot {
    /// Returns `None` for a command that causes no events.
    pub(super) fn take<V: View>(view: &V, command: &Command) -> StateResult<Option<Self>, V> {
        let Some(items) = AffectedItems::from_command(view, command)? else { return Ok(None) };
        let before = ItemStates::new(view, &items)?;
        Ok(Some(Self { items, before }))
    }

    /// Writes an event for each change since the snapshot.
    pub(super) fn record_changes<V: ViewMut>(
        self,
        view: &mut V,
        context: ApplyContext,
        author: &Author,
    ) -> StateResult<(), V> {
        let after = ItemStates::new(view, &self.items)?;
        let changes = changes(&self.items, &self.before, &after);
        event::record_changes(view, context, &self.items.repository, changes, author)
    }
}

/// Repository, images and tags that a command may change.
struct AffectedItems {
    repository: RepositoryId,
    images: Vec<Digest>,
    tags: Vec<Tag>,
}

impl AffectedItems {
    /// Returns `None` for a command that causes no events.
    fn from_command<V: View>(view: &V, command: &Command) -> StateResult<Option<Self>, V> {
        let items = |repository: &RepositoryId, images: Vec<Digest>, tags| {
            Ok(Some(Self { repository: repository.clone(), images, tags }))
        };
        let items_with_tags = |repository: &RepositoryId, images: Vec<Digest>| {
            let mut tags = Vec::new();
            for digest in &images {
                tags.extend(tag::tags_of_manifest(view, repository, digest)?);
            }
            items(repository, images, tags)
        };
        match command {
            Command::Image(command) => match &**command {
                ImageCommand::Put(PutImage { manifest, .. })
                | ImageCommand::Import(ImportImage { manifest, .. }) => {
                    items(&manifest.repository, vec![manifest.digest], manifest.tags.clone())
                }
                ImageCommand::Delete { repository, image: ImageIdentifier::Digest(digest) }
                | ImageCommand::DeleteManifest { repository, digest }
                | ImageCommand::SetStorageClass { repository, digest, .. } => {
                    items_with_tags(repository, vec![*digest])
                }
                ImageCommand::DeleteOrArchive(change) => {
                    items_with_tags(&change.repository, vec![change.digest])
                }
                ImageCommand::Delete {
                    repository,
                    image: ImageIdentifier::Tag(name) | ImageIdentifier::DigestAndTag(_, name),
                }
                | ImageCommand::DeleteTag { repository, tag: name, .. } => {
                    let digest = tag::tag(view, repository, name)?.map(|record| record.digest);
                    items(repository, digest.into_iter().collect(), vec![name.clone()])
                }
                _ => Ok(None),
            },
            Command::Repository(command) => match &**command {
                RepositoryCommand::Create(create) => items(&create.repository, Vec::new(), Vec::new()),
                RepositoryCommand::Delete { repository, .. } => items(repository, Vec::new(), Vec::new()),
                RepositoryCommand::Clear { repository, limit } => items_with_tags(
                    repository,
                    first_digests(view, &key::manifests(repository), *limit)?.items,
                ),
                _ => Ok(None),
            },
            _ => Ok(None),
        }
    }
}

/// State of [`AffectedItems`] before or after a command.
struct ItemStates {
    has_repository: bool,
    images: Vec<Option<StorageClass>>,
    tags: Vec<Option<Digest>>,
}

impl ItemStates {
    fn new<V: View>(view: &V, items: &AffectedItems) -> StateResult<Self, V> {
        let id = &items.repository;
        let mut images = Vec::new();
        for digest in &items.images {
            images.push(image::image(view, id, digest)?.map(|image| image.state.class));
        }
        let mut tags = Vec::new();
        for name in &items.tags {
            tags.push(tag::tag(view, id, name)?.map(|record| record.digest));
        }
        Ok(Self { has_repository: repository::repository(view, id)?.is_some(), images, tags })
    }
}

/// Returns the changes in an order in which each makes sense after those before it.
fn changes(items: &AffectedItems, before: &ItemStates, after: &ItemStates) -> Vec<Change> {
    use StorageClass::{Active, Archived};
    let mut changes = Vec::new();
    if after.has_repository && !before.has_repository {
        changes.push(Change::RepositoryCreated);
    }
    let images = || items.images.iter().zip(before.images.iter().zip(&after.images));
    changes.extend(images().filter_map(|(digest, states)| match states {
        (None, Some(_)) => Some(Change::ImagePushed(*digest)),
        (Some(Active), Some(Archived)) => Some(Change::ImageArchived(*digest)),
        (Some(Archived), Some(Active)) => Some(Change::ImageRestored(*digest)),
        _ => None,
    }));
    let tags = items.tags.iter().zip(before.tags.iter().zip(&after.tags));
    changes.extend(tags.filter(|(_, (from, to))| from != to).map(|(tag, (from, to))| Change::TagMoved {
        tag: tag.clone(),
        from: *from,
        to: *to,
    }));
    let deleted = images().filter(|(_, states)| matches!(states, (Some(_), None)));
    changes.extend(deleted.map(|(digest, _)| Change::ImageDeleted(*digest)));
    if before.has_repository && !after.has_repository {
        changes.push(Change::RepositoryDeleted);
    }
    changes
}
