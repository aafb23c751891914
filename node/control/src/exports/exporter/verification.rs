//! Compares the images of an export with those in its target.

use std::collections::BTreeSet;
use std::time::Instant;

use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::TagSelection;
use cluster_core::state;
use futures::StreamExt as _;
use parking_lot::Mutex;
use proto::admin::imports::{Remark, Verification};
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::image_manifests::{ImageManifest, is_own_tag};
use proto::name::{Reference, RepositoryName};
use runtime::telemetry::log::error_chain;
use store::recall::recall_of_image;
use store::stored_manifest::stored_manifest;
use store::tagged_images::{TaggedImage, repository_images};

use super::selection::selected_manifests;
use super::{ExportError, Exporter};
use crate::repository_pages::RepositoryPage;
use crate::{Error, Result};

const MAX_CONCURRENT_IMAGES: usize = 8;

/// Manifests, tags and blobs of one repository that were compared already, as text.
type Compared = Mutex<BTreeSet<String>>;

impl Exporter<'_> {
    pub(crate) async fn verify(&self, registry: &RegistryId, after: Option<String>) -> Result<Verification> {
        let (started, metadata) = (Instant::now(), self.upstreams.store().metadata());
        let mut names =
            state::repository::repositories(&metadata.read_local()?, registry, None, usize::MAX)?.items;
        names.retain(|name| self.export.selection.matches_repository(name));
        let mut names: Vec<String> = names.iter().map(ToString::to_string).collect();
        names.sort();
        let (mut page, mut result) = (RepositoryPage::new(names, after, started), Verification::default());
        while let Some(name) = page.next_name() {
            let repository =
                RepositoryId { registry: registry.clone(), name: name.parse().map_err(Error::invalid)? };
            let images = tokio::task::block_in_place(|| {
                Result::<_>::Ok(repository_images(&metadata.read_local()?, &repository)?)
            })?;
            let compared = &Compared::default();
            let compare = |image: TaggedImage| async move { (self.compare(&image, compared).await, image) };
            let mut images = futures::stream::iter(images).map(compare).buffered(MAX_CONCURRENT_IMAGES);
            while let Some((differences, image)) = images.next().await {
                let failed =
                    |error| Some(vec![Remark::new(format!("{name}@{}", image.digest), error_chain(&error))]);
                if let Some(mut differences) = differences.unwrap_or_else(failed) {
                    result.images += 1;
                    result.differences.append(&mut differences);
                }
            }
            result.repositories += 1;
        }
        Ok(Verification { next: page.cursor(), ..result })
    }

    /// Returns what the target lacks of an image. `None`: the export does not select the image.
    async fn compare(
        &self,
        image: &TaggedImage,
        compared: &Compared,
    ) -> Result<Option<Vec<Remark>>, ExportError> {
        let TaggedImage { repository, digest, .. } = image;
        let select = || {
            selected_manifests(
                self.upstreams.store(),
                &self.export.selection,
                repository,
                digest,
                &TagSelection::All,
            )
        };
        let manifests = tokio::task::block_in_place(select)??;
        if manifests.is_empty() {
            return Ok(None);
        }
        if let Some(recalled) = recall_of_image(self.upstreams.store(), repository, digest)? {
            return Err(ExportError::Recalled(recalled));
        }
        let (there, mut differences) = (self.remote_name(&repository.name)?, Vec::new());
        for manifest in &manifests {
            self.compare_manifest((repository, &there), manifest, compared, &mut differences).await?;
        }
        Ok(Some(differences))
    }

    async fn compare_manifest(
        &self,
        (repository, there): (&RepositoryId, &RepositoryName),
        manifest: &ImageManifest,
        compared: &Compared,
        differences: &mut Vec<Remark>,
    ) -> Result<(), ExportError> {
        let (digest, name) = (manifest.digest, &repository.name);
        let Some(stored) = stored_manifest(self.upstreams.store(), repository, &digest)? else {
            return Ok(());
        };
        let is_new = |name: String| compared.lock().insert(name);
        let failed = |error| self.export_error(error);
        for tag in manifest.tags.iter().filter(|tag| is_new(tag.to_string())) {
            let found =
                self.remote.find_manifest(there, &Reference::Tag(tag.clone())).await.map_err(failed)?;
            // The target's own list of referrers may have more entries.
            let is_list = !is_own_tag(tag, &digest) && !tag.as_str().contains('.');
            let reason = match found.map(|found| found.digest) {
                None => "the tag is missing there".to_owned(),
                Some(other) if other != digest && !is_list => {
                    format!("the tag names {other} there, and {digest} here")
                }
                Some(_) => continue,
            };
            differences.push(Remark::new(format!("{name}:{tag}"), reason));
        }
        if !is_new(digest.to_string()) {
            return Ok(());
        }
        let mut differs = |reason: String| differences.push(Remark::new(format!("{name}@{digest}"), reason));
        if self.remote.find_manifest(there, &Reference::Digest(digest)).await.map_err(failed)?.is_none() {
            differs("the manifest is missing there".to_owned());
            return Ok(());
        }
        if let Some(subject) = self.listed_under(repository, &digest)?
            && !self.remote.referrers(there, &subject).await.map_err(failed)?.0.contains(&digest)
        {
            differs(format!("it is not listed as a referrer of {subject} there"));
        }
        let blobs: Vec<Digest> =
            stored.record.blobs.into_iter().filter(|blob| is_new(blob.to_string())).collect();
        for blob in blobs {
            if !self.remote.has_blob(there, &blob).await.map_err(failed)? {
                differs(format!("its blob {blob} is missing there"));
            }
        }
        Ok(())
    }
}
