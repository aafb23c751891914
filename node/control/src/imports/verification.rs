//! Compares the source of an import with the metadata here. Downloads and changes nothing.

use std::collections::BTreeSet;
use std::time::Instant;

use cluster_core::state;
use cluster_core::state::import::{TagPlan, is_wanted};
use futures::{StreamExt as _, TryStreamExt as _};
use outgoing::source::SourceImage;
use parking_lot::Mutex;
use proto::admin::imports::{Remark, Verification};
use proto::image_manifests::entries;
use proto::manifest::Manifest;
use proto::name::Reference;
use store::recall::recall_of_image;
use store::stored_manifest::stored_manifest;

use super::error::{ImportError, ImportResult};
use super::source::{Listing, MAX_CONCURRENT_IMAGES, MAX_MANIFESTS, Source, SourceRepository};
use crate::lifecycle::expired_tags::ExpiredTags;
use crate::repository_pages::RepositoryPage;

/// Compares the repositories after `after`, as many as fit into a page.
pub(super) async fn verify(source: &Source<'_>, after: Option<String>) -> ImportResult<Verification> {
    let started = Instant::now();
    let (names, closed) = source.known_repositories().await?;
    let mut page = RepositoryPage::new(names, after, started);
    // A list can close between two pages, so each page reports them.
    let result = Mutex::new(Verification { differences: closed, ..Verification::default() });
    while let Some(name) = page.next_name() {
        match source.list(&name).await {
            Ok((repository, listing)) => {
                Comparison { repository: &repository, result: &result }.run(listing).await?
            }
            Err(error) => {
                let failure = source.failure(source.settings.with_prefix(&name), error)?;
                result.lock().differences.push(failure.remark);
            }
        }
        result.lock().repositories += 1;
    }
    let mut result = Verification { next: page.cursor(), ..result.into_inner() };
    for remarks in [&mut result.differences, &mut result.changed_here, &mut result.not_in_source] {
        remarks.sort();
        remarks.dedup();
    }
    Ok(result)
}

struct Comparison<'a> {
    repository: &'a SourceRepository<'a>,
    result: &'a Mutex<Verification>,
}

impl Comparison<'_> {
    async fn run(&self, Listing { images, tags, failures }: Listing) -> ImportResult<()> {
        if images.is_empty() && tags.is_empty() && failures.is_empty() {
            self.source_lacks(
                self.repository.id.name.as_str(),
                "the repository is empty, deleted, or hidden from this login",
            );
        }
        self.result.lock().images += images.len() as u64;
        self.result.lock().differences.extend(failures.into_iter().map(|failure| failure.remark));
        let compare = |image: SourceImage| async move {
            self.report(self.repository.item(&image), self.compare(image).await).await
        };
        futures::stream::iter(images)
            .map(compare)
            .buffer_unordered(MAX_CONCURRENT_IMAGES)
            .try_collect::<()>()
            .await?;
        for tag in self.repository.unattached_tags() {
            let item = format!("{}:{tag}", self.repository.id.name);
            let compare = async {
                let digest = self.repository.resolve(Reference::Tag(tag.clone())).await?;
                self.compare(SourceImage::new(digest, vec![tag])).await
            };
            self.report(item, compare.await).await?;
        }
        self.result.lock().differences.extend(self.repository.closed_lists());
        Ok(())
    }

    /// An image that cannot be compared counts as different.
    async fn report(&self, item: String, compared: ImportResult<()>) -> ImportResult<()> {
        if let Err(error) = compared {
            let failure = self.repository.source.failure(item, error)?;
            self.result.lock().differences.push(failure.remark);
        }
        Ok(())
    }

    fn differs(&self, item: &str, reason: String) {
        self.result.lock().differences.push(Remark::new(item, reason));
    }

    fn source_lacks(&self, item: &str, reason: &str) {
        self.result.lock().not_in_source.push(Remark::new(item, reason));
    }

    /// Compares an image with its platforms, and with everything that is attached to them.
    async fn compare(&self, image: SourceImage) -> ImportResult<()> {
        let (mut images, mut visited) = (vec![(self.repository.item(&image), image)], BTreeSet::new());
        while let Some((item, image)) = images.pop() {
            if let Some(recalled) =
                recall_of_image(self.repository.source.upstreams.store(), &self.repository.id, &image.digest)?
            {
                self.result.lock().changed_here.push(Remark::new(item, recalled.to_string()));
                continue;
            }
            let mut manifests = Vec::from_iter(self.compare_names(&item, &image)?.then_some(image.digest));
            while let Some(digest) = manifests.pop() {
                if visited.len() > MAX_MANIFESTS {
                    return Err(ImportError::TooLarge);
                }
                if !visited.insert(digest) {
                    continue;
                }
                let Some(stored) =
                    stored_manifest(self.repository.source.upstreams.store(), &self.repository.id, &digest)?
                else {
                    match self.repository.has(Reference::Digest(digest)).await {
                        Ok(false) => {
                            self.source_lacks(&item, &format!("the source lacks its platform {digest}"))
                        }
                        Ok(true) => self.differs(&item, format!("its platform {digest} is missing here")),
                        Err(error) => {
                            self.report(format!("{}@{digest}", self.repository.id.name), Err(error)).await?
                        }
                    }
                    continue;
                };
                let manifest = stored.parse()?;
                self.compare_blobs(&item, &manifest)?;
                manifests.extend(entries(&manifest).manifests.into_iter().map(|child| child.digest));
                let attachments = self.repository.attachments(digest).await?;
                images.extend(
                    attachments.into_iter().map(|attached| (self.repository.item(&attached), attached)),
                );
            }
        }
        Ok(())
    }

    /// Compares the tags of an image. Returns whether its manifest is here.
    fn compare_names(&self, item: &str, image: &SourceImage) -> ImportResult<bool> {
        let (SourceRepository { source, id, records, .. }, digest) = (self.repository, image.digest);
        let reader = source.upstreams.store().metadata().read_local()?;
        let exists = state::manifest::manifest(&reader, id, &digest)?.is_some();
        let changed_here =
            |item: &str, reason| self.result.lock().changed_here.push(Remark::new(item, reason));
        let mut plans = Vec::new();
        for tag in &image.tags {
            let returns = ExpiredTags { reader: &reader, id, records }.returns(tag, digest)?;
            let plan = if returns { TagPlan::Move } else { records.plan_tag(&reader, tag, digest)? };
            let item = format!("{}:{tag}", id.name);
            match (plan, records.tag(&reader, tag)?.here) {
                (TagPlan::Move, None) => self.differs(&item, "the tag is missing here".to_owned()),
                (TagPlan::Move, Some(here)) if here != digest => {
                    self.differs(&item, format!("the tag names {digest} in the source, and {here} here"));
                }
                (TagPlan::PushedHere, _) => changed_here(&item, "another image was pushed here"),
                (TagPlan::DeletedHere, _) => changed_here(&item, "the tag was deleted here"),
                _ => {}
            }
            plans.push(plan);
        }
        match is_wanted(exists, records.imported_ms(&reader, digest)?.is_some(), &plans) {
            true if !exists && !plans.contains(&TagPlan::Move) => {
                self.differs(item, format!("the image {digest} is missing here"))
            }
            false if plans.is_empty() => changed_here(item, "the image was deleted here"),
            _ => {}
        }
        Ok(exists)
    }

    fn compare_blobs(&self, item: &str, manifest: &Manifest) -> ImportResult<()> {
        let reader = self.repository.source.upstreams.store().metadata().read_local()?;
        for blob in entries(manifest).blobs.into_iter().filter(|blob| !blob.foreign) {
            let digest = blob.digest;
            let record = state::blob::linked_blob(&reader, &self.repository.id, &digest)?;
            if record.is_none_or(|(_, record)| record.is_lost() || record.size != blob.size) {
                self.differs(item, format!("its blob {digest} is missing here"));
            }
        }
        Ok(())
    }
}
