//! The trash for repositories. A deleted repository moves to rows of its own, so that a new one of that name sees nothing
//! of it. [`super::removal`] moves it here in steps, and it returns or goes for good in steps too.

use std::collections::BTreeMap;

use proto::digest::Digest;
use proto::name::Tag;

use super::image::lease::{MAX_LEASE_MS, PUSH_HOLDER};
use super::page::{Page, all_rows, first_page};
use super::records::{ApplyContext, StateError, StateResult, read, write};
use super::repository::{document, refused, repository};
use super::{image, link, manifest, tag, usage};
use crate::command::{RepositoryRefusal, Response};
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{
    DeletedItem, DeletedRepository, ImageRecord, RepositoryDocument, TagRecord, TrashRecord,
};
use crate::view::{View, ViewMut};

/// Maximum number of items that one log entry restores or drops.
const MAX_ITEMS: usize = 500;
/// One log entry moves no further item once it has moved this many bytes.
pub(super) const MAX_BYTES: usize = 4 << 20;

/// Items return in this order, so that an index comes after its platforms.
#[derive(Clone, Copy)]
enum Section {
    Manifests = 1,
    Indexes,
    Trash,
    Pins,
    Logo,
}

/// Takes the contents of a repository that is being deleted.
pub(super) struct Bin<'a> {
    id: &'a RepositoryId,
    created_ms: u64,
}

impl<'a> Bin<'a> {
    /// Stores the repository's present settings. `None`: it has no trash.
    pub(super) fn open<V: ViewMut>(
        view: &mut V,
        context: ApplyContext,
        id: &'a RepositoryId,
    ) -> StateResult<Option<Self>, V> {
        let until_ms = image::trash_end_ms(view, id, context.now_ms)?
            .filter(|_| context.entry_level >= format_level::NEXT);
        let Some((until_ms, repository)) = until_ms.zip(repository(view, id)?) else { return Ok(None) };
        let text = |kind| document(view, id, kind).map(|found| found.map(|record| record.text));
        let record = DeletedRepository {
            repository,
            policy: text(RepositoryDocument::Policy)?,
            lifecycle_policy: text(RepositoryDocument::LifecyclePolicy)?,
            catalog_data: text(RepositoryDocument::CatalogData)?,
            deleted_ms: context.now_ms,
            until_ms,
        };
        let created_ms = record.repository.created_ms;
        write(view, key::deleted_repository(id, created_ms), &record);
        Ok(Some(Self { id, created_ms }))
    }

    /// Returns the size of the manifest.
    pub(super) fn add_image<V: ViewMut>(&self, view: &mut V, digest: &Digest) -> StateResult<usize, V> {
        let id = self.id;
        let Some(found) = image::image(view, id, digest)? else { return Ok(0) };
        let mut tags = BTreeMap::new();
        for name in tag::tags_of_manifest(view, id, digest)? {
            tags.extend(tag::tag(view, id, &name)?.map(|record| (name, record)));
        }
        let referrer = found.manifest.subject.map(|subject| read(view, &key::referrer(id, &subject, digest)));
        let section = if found.manifest.is_index() { Section::Indexes } else { Section::Manifests };
        let item = DeletedItem {
            blobs: manifest::manifest_with_late_layers(view, id, digest)?
                .map(|whole| whole.blobs)
                .unwrap_or_default(),
            digest: Some(*digest),
            content: manifest::manifest_content(view, id, digest)?.unwrap_or_default(),
            image: Some(ImageRecord { pushed_ms: found.manifest.pushed_ms, state: found.state }),
            manifest: Some(found.manifest),
            referrer: referrer.transpose()?.flatten(),
            tags,
            ..DeletedItem::default()
        };
        self.add(view, section, &digest.to_bytes(), &item)
    }

    /// Returns the size of the manifest.
    pub(super) fn add_trashed<V: ViewMut>(&self, view: &mut V, digest: &Digest) -> StateResult<usize, V> {
        let Some((record, content)) = image::trashed_manifest(view, self.id, digest)? else { return Ok(0) };
        let (blobs, trashed) = (record.blobs.clone(), Some(record));
        let item = DeletedItem { blobs, digest: Some(*digest), content, trashed, ..DeletedItem::default() };
        self.add(view, Section::Trash, &digest.to_bytes(), &item)
    }

    pub(super) fn add_pins<V: ViewMut>(
        &self,
        view: &mut V,
        pins: BTreeMap<Tag, Digest>,
    ) -> StateResult<(), V> {
        let name = pins.keys().next().map(ToString::to_string).unwrap_or_default();
        self.add(view, Section::Pins, name.as_bytes(), &DeletedItem { pins, ..DeletedItem::default() })
            .map(drop)
    }

    pub(super) fn add_logo<V: ViewMut>(&self, view: &mut V, blob: Digest) -> StateResult<(), V> {
        let item = DeletedItem { blobs: vec![blob], ..DeletedItem::default() };
        self.add(view, Section::Logo, &blob.to_bytes(), &item).map(drop)
    }

    fn add<V: ViewMut>(
        &self,
        view: &mut V,
        section: Section,
        name: &[u8],
        item: &DeletedItem,
    ) -> StateResult<usize, V> {
        let key = [&key::deleted_items(self.id, self.created_ms)[..], &[section as u8], name].concat();
        item.blobs.iter().try_for_each(|blob| link::hold(view, blob))?;
        // A client can push a manifest again between two steps.
        if let Some(earlier) = read::<DeletedItem, V>(view, &key)? {
            earlier.blobs.iter().try_for_each(|blob| link::release(view, blob))?;
        }
        write(view, key, item);
        Ok(item.content.len())
    }
}

/// Returns the items that the next log entry takes, with their keys.
pub(super) fn next_items<V: View>(
    view: &V,
    id: &RepositoryId,
    created_ms: u64,
) -> StateResult<Page<(Vec<u8>, DeletedItem)>, V> {
    let keys = first_page(view, &key::deleted_items(id, created_ms), MAX_ITEMS, |row| Ok(row.key.to_vec()))?;
    let (mut page, mut bytes) = (Page { items: Vec::new(), more: keys.more }, 0);
    for key in keys.items {
        if bytes >= MAX_BYTES {
            return Ok(Page { more: true, ..page });
        }
        let item: DeletedItem = read(view, &key)?.unwrap_or_default();
        bytes += item.content.len() + 256 * (item.tags.len() + item.pins.len());
        page.items.push((key, item));
    }
    Ok(page)
}

/// Takes the next items out, and after the last one the deleted repository itself.
fn take_next<V: ViewMut>(
    view: &mut V,
    (id, created_ms): (&RepositoryId, u64),
    mut take: impl FnMut(&mut V, DeletedItem, bool) -> StateResult<(), V>,
) -> StateResult<Response, V> {
    if view.get(&key::deleted_repository(id, created_ms)).map_err(StateError::View)?.is_none() {
        return Ok(refused(RepositoryRefusal::NotFound));
    }
    let next = next_items(view, id, created_ms)?;
    for (key, item) in next.items {
        let blobs = item.blobs.clone();
        take(view, item, next.more)?;
        blobs.iter().try_for_each(|blob| link::release(view, blob))?;
        view.delete(key);
    }
    if !next.more {
        view.delete(key::deleted_repository(id, created_ms));
    }
    Ok(Response::RepositoryCleared { is_done: !next.more })
}

/// Applies [`crate::command::RepositoryCommand::DropDeleted`].
pub(super) fn drop_next<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    created_ms: u64,
) -> StateResult<Response, V> {
    take_next(view, (id, created_ms), |_, _, _| Ok(()))
}

/// Applies [`crate::command::RepositoryCommand::RestoreDeleted`].
pub(super) fn restore_next<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    created_ms: u64,
) -> StateResult<Response, V> {
    if repository(view, id)?.is_none() {
        return Ok(refused(RepositoryRefusal::NotFound));
    }
    take_next(view, (id, created_ms), |view, item, has_more| restore(view, context, id, item, has_more))
}

/// Existing manifests and tags of the repository stay as they are.
fn restore<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    item: DeletedItem,
    has_more: bool,
) -> StateResult<(), V> {
    for (name, digest) in &item.pins {
        if tag::tag(view, id, name)?.is_none() {
            image::pinned_tag::put(view, id, name, *digest);
        }
    }
    if item.trashed.is_none() {
        item.blobs.iter().try_for_each(|blob| link::link_existing(view, context, id, blob).map(drop))?;
    }
    let Some(digest) = item.digest else { return Ok(()) };
    let is_missing = manifest::manifest(view, id, &digest)?.is_none();
    if let Some(record) = item.trashed {
        if is_missing && image::trashed(view, id, &digest)?.is_none() {
            image::trash::put(
                view,
                id,
                &digest,
                (TrashRecord { holds_blobs: true, ..record }, item.content),
            )?;
        }
        return Ok(());
    }
    if let Some((record, image)) = item.manifest.zip(item.image).filter(|_| is_missing) {
        usage::count_links(view, id)?;
        image::put::write_manifest(view, (id, &digest), &record, item.content, item.referrer)?;
        image::put::write_rows(view, context, (id, &digest), &record, image.state)?;
    }
    // Until its index is back, a rule would take a platform for an old image without a tag.
    if has_more && item.tags.is_empty() {
        image::lease::set(view, context, (id, &digest), PUSH_HOLDER, MAX_LEASE_MS)?;
    }
    for (name, record) in item.tags {
        if tag::tag(view, id, &name)?.is_none() && image::pin_obstacle(view, id, &name, &digest)?.is_none() {
            tag::point(view, id, &name, &TagRecord { updated_index: context.index, ..record })?;
        }
    }
    Ok(())
}

/// Returns all deleted repositories of the cluster.
pub fn list<V: View>(view: &V) -> StateResult<Vec<(RepositoryId, DeletedRepository)>, V> {
    all_rows(view, key::DELETED_REPOSITORIES, |row| {
        Ok((row.check(key::parse_repository_of(row.key))?, row.record()?))
    })
}

/// Returns the deleted repositories of one name, the last created one last.
pub fn of_name<V: View>(view: &V, id: &RepositoryId) -> StateResult<Vec<DeletedRepository>, V> {
    all_rows(view, &key::deleted_of_name(id), |row| row.record())
}

/// Remaining contents of a deleted repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedContents {
    /// Number of manifests, without those in its trash.
    pub manifests: u64,
    pub tags: Vec<(Tag, Digest)>,
    /// Each blob once for each item that holds it.
    pub blobs: Vec<Digest>,
}

/// Reads all items, so it must run on a blocking thread.
pub fn contents<V: View>(view: &V, id: &RepositoryId, created_ms: u64) -> StateResult<DeletedContents, V> {
    let mut contents = DeletedContents::default();
    all_rows(view, &key::deleted_items(id, created_ms), |row| {
        let item: DeletedItem = row.record()?;
        contents.manifests += u64::from(item.manifest.is_some());
        contents.tags.extend(item.tags.into_iter().map(|(name, record)| (name, record.digest)));
        contents.blobs.extend(item.blobs);
        Ok(())
    })?;
    Ok(contents)
}

#[cfg(test)]
#[path = "deleted_repository_test.rs"]
mod tests;
