//! Lists images and their names, page by page.
//!
//! Images are listed in the order of their pushes, oldest first; the digest decides between equal times.

use proto::digest::Digest;
use proto::name::Tag;

use super::super::page::{Page, Row, filtered_page, page, reverse_page};
use super::super::records::{StateError, StateResult};
use super::super::tag;
use super::last_use::last_use_ms;
use super::lookup::{Image, image, state};
use crate::key::{self, RepositoryId};
use crate::record::{ImageRecord, StorageClass};
use crate::view::{ReverseView, View};

/// Position after an image in a listing. The image need not exist any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageCursor {
    pub pushed_ms: u64,
    pub digest: Digest,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedImage {
    /// Position at which the listing continues after this image.
    pub cursor: ImageCursor,
    pub digest: Digest,
    pub image: Image,
}

/// Page of a listing of images.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImagePage {
    pub items: Vec<ListedImage>,
    /// Position at which the next page begins, if there is one.
    pub next: Option<ImageCursor>,
}

/// Image from an upstream registry that no client has pushed here since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamImage {
    pub repository: RepositoryId,
    pub digest: Digest,
    /// See [`last_use_ms`].
    pub last_use_ms: u64,
}

/// Returns the next images of the cluster that came from upstream registries.
pub fn upstream_images<V: View>(
    view: &V,
    after: Option<&UpstreamImage>,
    limit: usize,
) -> StateResult<Page<UpstreamImage>, V> {
    let after = after.map(|image| key::image(&image.repository, &image.digest)[key::IMAGES.len()..].to_vec());
    filtered_page(view, key::IMAGES, after, limit, |row| {
        let ImageRecord { state, .. } = row.record()?;
        if !state.is_evictable() {
            return Ok(None);
        }
        let (repository, digest) = row.check(key::parse_image(row.key))?;
        let Some(image) = image(view, &repository, &digest)? else { return Ok(None) };
        let last_use_ms = last_use_ms(view, &repository, &image)?;
        Ok(Some(UpstreamImage { repository, digest, last_use_ms }))
    })
}

/// Returns the next images of a repository, at most `limit`.
pub fn images<V: View>(
    view: &V,
    id: &RepositoryId,
    after: Option<&ImageCursor>,
    limit: usize,
) -> StateResult<ImagePage, V> {
    load(view, id, page(view, &key::pushes(id), after.map(push_key), limit, parse_push)?)
}

/// Like [`images`], but newest first.
pub fn newest_images<V: ReverseView>(
    view: &V,
    id: &RepositoryId,
    before: Option<&ImageCursor>,
    limit: usize,
) -> StateResult<ImagePage, V> {
    load(view, id, newest_cursors(view, id, before, limit)?)
}

/// Like [`newest_images`], but reads only the order of the images, which is much faster.
pub fn newest_cursors<V: ReverseView>(
    view: &V,
    id: &RepositoryId,
    before: Option<&ImageCursor>,
    limit: usize,
) -> StateResult<Page<ImageCursor>, V> {
    reverse_page(view, &key::pushes(id), before.map(push_key), limit, parse_push)
}

fn load<V: View>(view: &V, id: &RepositoryId, page: Page<ImageCursor>) -> StateResult<ImagePage, V> {
    let next = page.items.last().filter(|_| page.more).copied();
    let mut items = Vec::new();
    for cursor in page.items {
        let image = image(view, id, &cursor.digest)?;
        items.extend(image.map(|image| ListedImage { cursor, digest: cursor.digest, image }));
    }
    Ok(ImagePage { items, next })
}

/// Returns the part of a push row's key after the prefix.
fn push_key(ImageCursor { pushed_ms, digest }: &ImageCursor) -> Vec<u8> {
    [&pushed_ms.to_be_bytes(), digest.to_bytes().as_slice()].concat()
}

fn parse_push<E: std::error::Error>(row: Row<'_>) -> Result<ImageCursor, StateError<E>> {
    let cursor = row.id.split_first_chunk().and_then(|(pushed_ms, digest)| {
        let digest = Digest::from_bytes(digest)?;
        Some(ImageCursor { pushed_ms: u64::from_be_bytes(*pushed_ms), digest })
    });
    row.check(cursor)
}

/// Name of an image: a tag, or only the digest if the image has no tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageEntry {
    pub digest: Digest,
    /// `None`: the image has no tag.
    pub tag: Option<Tag>,
    pub class: StorageClass,
}

/// Position after a name in a listing. The name need not exist any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameCursor {
    pub image: ImageCursor,
    /// `None`: all names of the image were listed.
    pub tag: Option<Tag>,
}

/// Page of a listing of names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamePage {
    /// Ordered by image, then by tag.
    pub items: Vec<ImageEntry>,
    /// Position at which the next page begins, if there is one.
    pub next: Option<NameCursor>,
}

/// Returns the next names of a repository's images, at most `limit`: one for each tag, and one for each image without a
/// tag.
pub fn names<V: View>(
    view: &V,
    id: &RepositoryId,
    after: Option<&NameCursor>,
    limit: usize,
) -> StateResult<NamePage, V> {
    // One name more than `limit` shows whether others follow.
    let max_names = limit.saturating_add(1);
    let mut names: Vec<(NameCursor, ImageEntry)> = Vec::new();
    if let Some(NameCursor { image: cursor, tag: Some(after) }) = after {
        let tags = tag::tags_of_manifest_after(view, id, &cursor.digest, Some(after), max_names)?;
        let class = state(view, id, &cursor.digest)?.class;
        names.extend(tags.items.into_iter().map(|tag| entry(*cursor, class, Some(tag))));
    }
    let mut next = after.map(|after| after.image);
    while names.len() < max_names {
        let after = next.as_ref().map(push_key);
        let page = page(view, &key::pushes(id), after, max_names - names.len(), parse_push)?;
        for cursor in &page.items {
            let max_tags = max_names - names.len();
            let tags = tag::tags_of_manifest_after(view, id, &cursor.digest, None, max_tags)?.items;
            let tags = if tags.is_empty() { vec![None] } else { tags.into_iter().map(Some).collect() };
            let class = state(view, id, &cursor.digest)?.class;
            names.extend(tags.into_iter().map(|tag| entry(*cursor, class, tag)));
            if names.len() >= max_names {
                break;
            }
        }
        if !page.more {
            break;
        }
        next = page.items.last().copied();
    }
    let more = names.len() > limit;
    names.truncate(limit);
    let next = names.last().filter(|_| more).map(|(cursor, _)| cursor.clone());
    Ok(NamePage { items: names.into_iter().map(|(_, entry)| entry).collect(), next })
}

fn entry(cursor: ImageCursor, class: StorageClass, tag: Option<Tag>) -> (NameCursor, ImageEntry) {
    let entry = ImageEntry { digest: cursor.digest, tag: tag.clone(), class };
    (NameCursor { image: cursor, tag }, entry)
}
