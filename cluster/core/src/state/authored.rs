//! Records the effects of commands that have an author as events.
//!
//! Events come from comparing the state before and after a command. So they show what has really changed, and a push
//! that changes nothing causes none.

use proto::digest::Digest;
use proto::name::{Reference, Tag};

use super::page::first_digests;
use super::records::{ApplyContext, StateResult};
use super::{event, image, manifest, repository, tag};
use crate::command::image::{ImageCommand, ImportImage, PushRules, PutImage};
use crate::command::removal::{Planned, Removal, RemoveImage};
use crate::command::{Author, Command, RepositoryCommand};
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{Cause, Change, EventRecord, Source, StorageClass};
use crate::view::{View, ViewMut};

/// Items that a command may change, with their state before the command.
pub(super) struct Snapshot {
    groups: Vec<(AffectedItems, ItemStates)>,
    cause: Option<Cause>,
    is_restore: bool,
}

impl Snapshot {
    pub(super) fn take<V: View>(view: &V, context: ApplyContext, command: &Command) -> StateResult<Self, V> {
        let (items, cause) = match command {
            Command::Image(command) if let ImageCommand::Remove(remove) = &**command => {
                (AffectedItems::of_removal(view, remove)?, Some(remove.cause.at_level(context.entry_level)))
            }
            _ => (Vec::from_iter(AffectedItems::from_command(view, command)?), None),
        };
        let mut groups = Vec::new();
        for mut items in items {
            if context.entry_level >= format_level::INDEXES_FIRST && items.images.len() > 1 {
                items.put_indexes_first(view)?;
            }
            let before = ItemStates::new(view, context, &items)?;
            groups.push((items, before));
        }
        let is_restore = match command {
            Command::Image(command) => {
                matches!(&**command, ImageCommand::Put(put) if put.rules == PushRules::Trash)
            }
            Command::Repository(command) => matches!(**command, RepositoryCommand::RestoreDeleted { .. }),
            _ => false,
        };
        Ok(Self { groups, cause, is_restore: is_restore && context.entry_level >= format_level::NEXT })
    }

    /// Writes an event for each change since the snapshot.
    pub(super) fn record_changes<V: ViewMut>(
        self,
        view: &mut V,
        context: ApplyContext,
        author: &Author,
    ) -> StateResult<(), V> {
        let mut events = Vec::new();
        for (items, before) in &self.groups {
            for (change, source) in changes(items, before, &ItemStates::new(view, context, items)?) {
                if let (Change::ImagePushed(digest), Some(route)) = (&change, &author.route) {
                    image::order::note_arrival(view, &items.repository, digest, route)?;
                }
                let event = event::authored(context, &items.repository, change, author);
                events.push(EventRecord {
                    source,
                    cause: self.cause.clone(),
                    is_restore: self.is_restore,
                    ..event
                });
            }
        }
        event::record_events(view, context, &events)
    }
}

/// Repository, images and tags that a command may change.
struct AffectedItems {
    repository: RepositoryId,
    images: Vec<Digest>,
    tags: Vec<Tag>,
}

impl AffectedItems {
    /// Returns a group for each manifest, so that the events of the image come before those of its parts.
    fn of_removal<V: View>(view: &V, remove: &RemoveImage) -> StateResult<Vec<Self>, V> {
        let id = &remove.repository;
        let group = |images, tags| Self { repository: id.clone(), images, tags };
        Ok(match &remove.removal {
            Removal::Tags(tags) => vec![group(Vec::new(), tags.clone())],
            Removal::TagOrImage(name) => {
                let digest = tag::tag(view, id, name)?.map(|record| record.digest);
                vec![group(Vec::from_iter(digest), vec![name.clone()])]
            }
            Removal::Archive | Removal::Trash | Removal::Delete => {
                let mut groups = Vec::new();
                for Planned { digest, .. } in remove.image.iter().chain(&remove.parts) {
                    groups.push(group(vec![*digest], tag::tags_of_manifest(view, id, digest)?));
                }
                groups
            }
        })
    }

    /// Other registries refuse to delete a platform before its index.
    fn put_indexes_first<V: View>(&mut self, view: &V) -> StateResult<(), V> {
        let (mut indexes, mut others) = (Vec::new(), Vec::new());
        for digest in std::mem::take(&mut self.images) {
            let is_index =
                manifest::manifest(view, &self.repository, &digest)?.is_some_and(|found| found.is_index());
            if is_index { indexes.push(digest) } else { others.push(digest) }
        }
        self.images = [indexes, others].concat();
        Ok(())
    }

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
                ImageCommand::Activate { repository, digest } => items_with_tags(repository, vec![*digest]),
                ImageCommand::Retired(retired) => match retired.target() {
                    Some((repository, Reference::Digest(digest))) => {
                        items_with_tags(repository, vec![digest])
                    }
                    Some((repository, Reference::Tag(name))) => {
                        let digest = tag::tag(view, repository, &name)?.map(|record| record.digest);
                        items(repository, digest.into_iter().collect(), vec![name])
                    }
                    None => Ok(None),
                },
                _ => Ok(None),
            },
            Command::Repository(command) => match &**command {
                RepositoryCommand::Create(create) => items(&create.repository, Vec::new(), Vec::new()),
                RepositoryCommand::Delete { repository, .. } => items(repository, Vec::new(), Vec::new()),
                RepositoryCommand::RestoreDeleted { repository, created_ms } => {
                    let (mut images, mut tags) = (Vec::new(), Vec::new());
                    for (_, item) in
                        super::deleted_repository::next_items(view, repository, *created_ms)?.items
                    {
                        images.extend(item.digest);
                        tags.extend(item.tags.into_keys());
                    }
                    items(repository, images, tags)
                }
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
    images: Vec<Option<(StorageClass, Option<Source>)>>,
    tags: Vec<Option<(Digest, Option<Source>)>>,
}

impl ItemStates {
    fn new<V: View>(view: &V, context: ApplyContext, items: &AffectedItems) -> StateResult<Self, V> {
        let (id, has_sources) = (&items.repository, context.entry_level >= format_level::KEEPING);
        let mut images = Vec::new();
        for digest in &items.images {
            let found = image::image(view, id, digest)?;
            images.push(found.map(|image| (image.state.class, has_sources.then(|| image.source()))));
        }
        let mut tags = Vec::new();
        for name in &items.tags {
            tags.push(match tag::tag(view, id, name)? {
                Some(record) => {
                    let source = has_sources.then(|| image::tag_source(view, id, name, &record));
                    Some((record.digest, source.transpose()?))
                }
                None => None,
            });
        }
        Ok(Self { has_repository: repository::repository(view, id)?.is_some(), images, tags })
    }
}

/// Returns the changes with their sources, in an order in which each makes sense after those before it.
fn changes(items: &AffectedItems, before: &ItemStates, after: &ItemStates) -> Vec<(Change, Option<Source>)> {
    use StorageClass::{Active, Archived};
    let mut changes = Vec::new();
    if after.has_repository && !before.has_repository {
        changes.push((Change::RepositoryCreated, None));
    }
    let images = || items.images.iter().zip(before.images.iter().zip(&after.images));
    changes.extend(images().filter_map(|(digest, states)| match states {
        (None, Some((_, source))) => Some((Change::ImagePushed(*digest), source.clone())),
        (Some((Active, _)), Some((Archived, _))) => Some((Change::ImageArchived(*digest), None)),
        (Some((Archived, _)), Some((Active, _))) => Some((Change::ImageRestored(*digest), None)),
        _ => None,
    }));
    for (tag, (before, after)) in items.tags.iter().zip(before.tags.iter().zip(&after.tags)) {
        let [from, to] = [before, after].map(|state| state.as_ref().map(|(digest, _)| *digest));
        if from != to {
            let source = after.as_ref().or(before.as_ref()).and_then(|(_, source)| source.clone());
            changes.push((Change::TagMoved { tag: tag.clone(), from, to }, source));
        }
    }
    let deleted = images().filter(|(_, states)| matches!(states, (Some(_), None)));
    changes.extend(deleted.map(|(digest, _)| (Change::ImageDeleted(*digest), None)));
    if before.has_repository && !after.has_repository {
        changes.push((Change::RepositoryDeleted, None));
    }
    changes
}
