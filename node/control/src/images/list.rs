//! Lists the images of a repository in pages.
//!
//! A filter can leave out most images. So the number of images that are read for a page is limited, too.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::TagRecord;
use cluster_core::state::image::{Image, ImageCursor};
use cluster_core::state::{self, Page, StateResult};
use gates::gate::check_image;
use macros::boxed;
use proto::admin::images::{ImageInfo, ImageList, ImageListQuery, ImageOrder};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::name::Tag;
use proto::role::Role;
use store::gate_settings::has_gate;

use super::info::{ImageReader, role};
use crate::names::page_size;
use crate::{Control, Error, Result};

/// Maximum number of images or tags that are read for one page.
const MAX_ROWS_READ: usize = 5000;
/// Time for the decisions of a gate about one page. They are cached, so the next request gets further.
pub(crate) const GATE_TIMEOUT: Duration = Duration::from_secs(2);
/// Images or tags read at once.
const BATCH_SIZE: usize = 200;
/// If at most this many tags match `tag_prefix`, their images are read and sorted by push time for each page.
const MAX_SORTED_TAGS: usize = 1000;
/// Maximum number of images that can be sorted by size.
///
/// All of them are read for each page.
const MAX_SORTED: usize = 10_000;

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: ImageListQuery) -> Result<ImageList> {
    let repository = control.repository(query.registry.as_deref(), &query.repository)?;
    actor.require(Ecr::DescribeImages, &repository)?;
    let reader = control.read().await?;
    if state::repository::repository(&reader, &repository)?.is_none() {
        return Err(Error::NoRepository);
    }
    let shows_authors = actor.is_of_account(&repository);
    let images = ImageReader::new(&reader, &repository, control.store.recalls(), shows_authors)?;
    let (limit, after) = (page_size(query.limit)?, query.after.as_deref());
    let listing = Listing { images, query: &query, limit };
    let page = || match query.order {
        ImageOrder::Newest => listing.newest(after),
        ImageOrder::Name => listing.by_name(after),
        ImageOrder::Size => listing.by_size(after),
    };
    let mut page = tokio::task::block_in_place(page)?;
    drop(reader);
    if actor.may(Ecr::DescribeImageScanFindings, &repository)? {
        _ = tokio::time::timeout(GATE_TIMEOUT, mark_refused(control, &repository, &mut page.images)).await;
    }
    Ok(page)
}

async fn mark_refused(control: &Control, repository: &RepositoryId, images: &mut [ImageInfo]) {
    if matches!(has_gate(&control.store, repository), Ok(false)) {
        images.iter_mut().for_each(|image| image.refused_by_gate = Some(false));
        return;
    }
    for image in images {
        tokio::task::consume_budget().await;
        let Ok(digest) = image.digest.parse() else { continue };
        image.refused_by_gate = is_refused(control, repository, &digest).await;
    }
}

/// Whether a gate refuses pulls of the image. `None`: that cannot be decided now.
pub(crate) async fn is_refused(
    control: &Control,
    repository: &RepositoryId,
    digest: &Digest,
) -> Option<bool> {
    let decision = check_image(&control.gates, repository, digest).await.ok()?;
    Some(decision.is_some_and(|decision| !decision.is_allowed()))
}

fn wrong_cursor() -> Error {
    Error::invalid("after: use `next` of the page before, with the same parameters")
}

fn too_many_to_sort() -> Error {
    Error::Invalid(format!(
        "the repository has more than {MAX_SORTED} images, too many to sort by size: choose another order"
    ))
}

struct Listing<'a> {
    images: ImageReader<'a>,
    query: &'a ImageListQuery,
    limit: usize,
}

impl Listing<'_> {
    fn reader(&self) -> &StateReader {
        self.images.reader
    }

    fn newest(&self, after: Option<&str>) -> Result<ImageList> {
        let mut before = after.map(|text| parse_cursor(text).ok_or_else(wrong_cursor)).transpose()?;
        let (reader, repository) = (self.reader(), self.images.repository);
        let mut found = self.newest_with_prefix()?;
        let next_rows = || {
            let page = match &mut found {
                Some(found) => {
                    found.retain(|cursor| before.is_none_or(|before| *cursor < before));
                    Page { items: std::mem::take(found), more: false }
                }
                None => state::image::newest_cursors(reader, repository, before.as_ref(), BATCH_SIZE)?,
            };
            before = page.items.last().copied();
            Ok(page)
        };
        let (images, last) = self.collect(next_rows, |cursor| self.find(&cursor.digest))?;
        Ok(ImageList { images, next: last.map(|cursor| cursor_text(&cursor)) })
    }

    /// Returns all images with a tag that matches `tag_prefix`, the newest first. `None`: there is no prefix, or so
    /// many tags match that reading all images in their order soon finds enough.
    fn newest_with_prefix(&self) -> StateResult<Option<Vec<ImageCursor>>, StateReader> {
        let (reader, repository) = (self.reader(), self.images.repository);
        let Some(prefix) = self.query.tag_prefix.as_deref().filter(|prefix| !prefix.is_empty()) else {
            return Ok(None);
        };
        let tags = state::tag::tag_records_with_prefix(reader, repository, prefix, None, MAX_SORTED_TAGS)?;
        if tags.more {
            return Ok(None);
        }
        let digests: BTreeSet<Digest> = tags.items.into_iter().map(|(_, record)| record.digest).collect();
        let mut found = Vec::with_capacity(digests.len());
        for digest in digests {
            let manifest = state::manifest::manifest(reader, repository, &digest)?;
            found.extend(manifest.map(|manifest| ImageCursor { pushed_ms: manifest.pushed_ms, digest }));
        }
        found.sort_by_key(|cursor| Reverse(*cursor));
        Ok(Some(found))
    }

    fn by_name(&self, after: Option<&str>) -> Result<ImageList> {
        let start = self.query.tag_prefix.as_deref().unwrap_or_default();
        if after.is_some_and(|after| !after.starts_with(start)) {
            return Err(wrong_cursor());
        }
        let (reader, repository) = (self.reader(), self.images.repository);
        let mut after = after.map(str::to_owned);
        let next_rows = || {
            let after_text = after.as_deref();
            let page =
                state::tag::tag_records_with_prefix(reader, repository, start, after_text, BATCH_SIZE)?;
            after = page.items.last().map(|(tag, _)| tag.to_string());
            Ok(page)
        };
        let mut seen = BTreeSet::new();
        let (images, last) = self.collect(next_rows, |(tag, TagRecord { digest, .. })| {
            // An image with several tags is listed at the first of them.
            if !seen.insert(*digest)
                || state::tag::first_tag_of_manifest(reader, repository, digest, start)?.as_ref() != Some(tag)
            {
                return Ok(None);
            }
            self.find(digest)
        })?;
        Ok(ImageList { images, next: last.map(|(tag, _)| tag.to_string()) })
    }

    /// Collects the images of a page. `find` returns the image of a row, unless the query leaves it out. Also returns
    /// the last row that was read, if more follow.
    fn collect<T>(
        &self,
        mut next_rows: impl FnMut() -> StateResult<Page<T>, StateReader>,
        mut find: impl FnMut(&T) -> StateResult<Option<ImageInfo>, StateReader>,
    ) -> StateResult<(Vec<ImageInfo>, Option<T>), StateReader> {
        let (mut images, mut rows_read) = (Vec::new(), 0);
        loop {
            let Page { items, more } = next_rows()?;
            let mut rows = items.into_iter();
            while let Some(row) = rows.next() {
                images.extend(find(&row)?);
                rows_read += 1;
                if images.len() == self.limit || rows_read == MAX_ROWS_READ {
                    let is_last = !more && rows.as_slice().is_empty();
                    return Ok((images, (!is_last).then_some(row)));
                }
            }
            if !more {
                return Ok((images, None));
            }
        }
    }

    fn by_size(&self, after: Option<&str>) -> Result<ImageList> {
        let after = after.map(|text| parse_pair(text).ok_or_else(wrong_cursor)).transpose()?;
        let repository = self.images.repository;
        let (mut sizes, mut images_read, mut cursor) = (Vec::new(), 0, None);
        // This number does not include archived images.
        if state::image::image_count(self.reader(), repository)? > MAX_SORTED as u64 {
            return Err(too_many_to_sort());
        }
        loop {
            let page = state::image::newest_cursors(self.reader(), repository, cursor.as_ref(), BATCH_SIZE)?;
            images_read += page.items.len();
            if images_read > MAX_SORTED {
                return Err(too_many_to_sort());
            }
            for ImageCursor { digest, .. } in &page.items {
                if let Some((image, _)) = self.find_record(digest)? {
                    let size = state::image::size(self.reader(), repository, &image.manifest)?;
                    sizes.push(Reverse((size, *digest)));
                }
            }
            cursor = page.items.last().copied();
            if !page.more {
                break;
            }
        }
        sizes.sort();
        let following = |size: &&Reverse<(u64, Digest)>| after.is_none_or(|after| size.0 < after);
        let page: Vec<_> = sizes.iter().filter(following).take(self.limit + 1).collect();
        let mut images = Vec::new();
        for Reverse((_, digest)) in page.iter().take(self.limit) {
            images.extend(self.find(digest)?);
        }
        let last = page.get(self.limit - 1).filter(|_| page.len() > self.limit);
        Ok(ImageList { images, next: last.map(|Reverse((size, digest))| format!("{size}.{digest}")) })
    }

    /// Describes an image. `None`: the query leaves it out.
    fn find(&self, digest: &Digest) -> StateResult<Option<ImageInfo>, StateReader> {
        let Some((image, tags)) = self.find_record(digest)? else { return Ok(None) };
        self.images.info(digest, &image, &tags).map(Some)
    }

    /// Returns an image with its tags. `None`: the query leaves it out.
    fn find_record(&self, digest: &Digest) -> StateResult<Option<(Image, Vec<Tag>)>, StateReader> {
        let ImageListQuery { tagged, tag_prefix, parts, .. } = self.query;
        let (reader, repository) = (self.reader(), self.images.repository);
        let tags = state::tag::tags_of_manifest(reader, repository, digest)?;
        let has_prefix = |prefix: &String| tags.iter().any(|tag| tag.as_str().starts_with(prefix.as_str()));
        // A filter can leave out most images, so this is checked before the image is read.
        if tagged.is_some_and(|tagged| tagged == tags.is_empty())
            || tag_prefix.as_ref().is_some_and(|prefix| !has_prefix(prefix))
        {
            return Ok(None);
        }
        let Some(image) = state::image::image(reader, repository, digest)? else { return Ok(None) };
        // A search for the beginning of a fallback tag lists attachments, too.
        let is_named =
            tag_prefix.as_ref().is_some_and(|prefix| prefix.contains('-') && prefix.starts_with("sha"));
        let is_wanted = *parts
            || is_named
            || match role(reader, repository, digest, &image, &tags)? {
                Role::Image => true,
                // Users list images without a tag to clean up.
                Role::Leftover => self.query.tagged == Some(false),
                Role::Part | Role::Attachment => false,
            };
        Ok(is_wanted.then_some((image, tags)))
    }
}

fn cursor_text(cursor: &ImageCursor) -> String {
    format!("{}.{}", cursor.pushed_ms, cursor.digest)
}

fn parse_cursor(text: &str) -> Option<ImageCursor> {
    parse_pair(text).map(|(pushed_ms, digest)| ImageCursor { pushed_ms, digest })
}

fn parse_pair(text: &str) -> Option<(u64, Digest)> {
    let (number, digest) = text.split_once('.')?;
    Some((number.parse().ok()?, digest.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_survive_the_way_to_the_client_and_other_texts_are_none() {
        let digest = Digest::of(proto::digest::Algorithm::Sha256, b"x");
        let cursor = ImageCursor { pushed_ms: 7, digest };
        assert_eq!(parse_cursor(&cursor_text(&cursor)), Some(cursor));
        for text in ["", "7", "7.", "v1", &format!("-1.{digest}"), &format!("7:{digest}")] {
            assert_eq!(parse_cursor(text), None, "{text}");
        }
    }
}
