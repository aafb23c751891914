//! Exports images to registries outside the cluster.

mod deletion;
mod error;
mod manifest;
mod records;
mod routes;
mod selection;
mod shared_work;
mod verification;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::{Step, TagSelection};
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use cluster_core::state::image::order::Outgoing;
use node_core::images::{self, ImageError};
use outgoing::{BandwidthLimit, Fault, Pacer, RegistryClient, RemoteError, ServerError as _};
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::image_manifests::{entries, is_own_tag};
use proto::integration::Export;
use proto::name::{Reference, RepositoryName, Tag};
use proto::settings::DocumentId;
use store::RegistryError;
use store::outbound::{LocalLayer, OutboundError};
use store::pull::open_local;
use store::recall::current_recalls;
use store::stored_manifest::{is_complete, stored_manifest};
use tokio::sync::OnceCell;
use upstream::{Upstreams, upstream_of};

use cluster_core::record::Cause;
use deletion::{Deletion, TargetTags};
pub(crate) use error::ExportError;
use manifest::{store_manifest, was_tagged};
pub(crate) use records::ExportRecords;
use selection::selected_manifests;
use shared_work::SharedWork;

/// Pause before manifests are sent a second time. A short failure then does not change the order of the images.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Sends images to the registry of an export.
pub(crate) struct Exporter<'a> {
    upstreams: &'a Upstreams,
    pub(crate) export: Export,
    remote: RegistryClient,
    /// Blobs of the images that are being sent, by their repository in the other registry.
    blobs: SharedWork<(RepositoryName, Digest), ()>,
    records: ExportRecords<'a>,
    target_tags: TargetTags,
    /// See [`RegistryClient::mark`].
    target_mark: OnceCell<Option<String>>,
    /// Number of images that were left out, because they have come from the target.
    pub(crate) not_sent_back: AtomicU64,
    /// Number of images that the filters on tags have left out.
    pub(crate) not_selected: AtomicU64,
}

impl<'a> Exporter<'a> {
    /// Reads the export's current settings. `None`: it was deleted.
    pub(crate) async fn find(
        upstreams: &'a Upstreams,
        registry_id: &RegistryId,
        name: &DocumentId,
    ) -> Result<Option<Self>, OutboundError> {
        let found = upstreams.store().document(registry_id, RegistryDocument::Export, name)?;
        let Some(found) = found else { return Ok(None) };
        let export: Export = serde_json::from_str(&found.text).map_err(|_| OutboundError::Settings)?;
        let credential = export.credential.as_ref().map(|name| name.parse());
        let credential = credential.transpose().map_err(|_| OutboundError::Settings)?;
        let remote = upstreams
            .store()
            .outbound()
            .remote(upstreams.store(), registry_id, &export.url, credential.as_ref())
            .await?;
        let records = ExportRecords::new(upstreams.store().metadata(), name, &export);
        let (blobs, target_tags, target_mark, not_sent_back, not_selected) = Default::default();
        Ok(Some(Self {
            upstreams,
            export,
            remote,
            blobs,
            records,
            target_tags,
            target_mark,
            not_sent_back,
            not_selected,
        }))
    }

    /// Whether the registry responds and accepts the credential.
    pub(crate) async fn ping(&self) -> Result<(), ExportError> {
        self.remote.ping().await.map_err(|error| self.export_error(error))
    }

    /// Like [`Self::ping`], but also fails if uploads would meet a redirect.
    pub(crate) async fn test(&self) -> Result<(), ExportError> {
        self.remote.refuse_redirect().await.map_err(|error| self.export_error(error))?;
        self.ping().await
    }

    /// Executes one replication step, unless the export excludes it. Sends blobs at once, but changes manifests and tags
    /// only after `turn`. Cancel safe and idempotent.
    pub(crate) async fn execute(&self, step: &Step, turn: impl Future) -> Result<(), ExportError> {
        let attempt = async {
            match self.try_to_execute(step, turn).await {
                Err(ExportError::Remote { source, .. }) => {
                    Err(self.export_error(self.remote.explain(source).await))
                }
                done => done,
            }
        };
        self.pacer().ask(step.repository().name.as_str(), attempt).await
    }

    pub(crate) fn pacer(&self) -> &Pacer {
        self.remote.pacer()
    }

    async fn try_to_execute(&self, step: &Step, turn: impl Future) -> Result<(), ExportError> {
        let (repository, filter) = (step.repository(), &self.export.selection);
        let is_selected = filter.matches_repository(&repository.name);
        let (deleted, cause) = match step {
            Step::Copy { .. } if !is_selected => return Ok(()),
            Step::Copy { digest, tags, .. } => return self.copy(repository, digest, tags, turn).await,
            Step::Untag { tag, cause, .. } => (Reference::Tag(tag.clone()), cause),
            Step::Delete { digest, cause, .. } => (Reference::Digest(*digest), cause),
        };
        turn.await;
        let Self { remote, records, target_tags, .. } = self;
        if records.exists_here(repository, &deleted)? {
            return Ok(());
        }
        // A cache that lacks room says nothing about the copy in the target.
        if is_selected
            && self.export.deletes
            && *cause != Cause::Eviction
            && let Ok(there) = &self.remote_name(&repository.name)
            && let Some(route) = self.deletion_route(step, there).await?
        {
            let remote = &remote.with_route(&route);
            return Deletion { remote, records, target_tags, filter, repository, there }
                .delete(&deleted)
                .await;
        }
        Ok(records.remove(repository, &deleted).await?)
    }

    /// Returns the repository's name in the other registry. Refuses names that contain the prefix already: if both
    /// registries export to each other, names would grow forever.
    fn remote_name(&self, name: &RepositoryName) -> Result<RepositoryName, ExportError> {
        let prefix = self.export.prefix.trim_end_matches('/');
        if prefix.is_empty() {
            return Ok(name.clone());
        }
        if format!("/{name}/").contains(&format!("/{prefix}/")) {
            return Err(ExportError::Cycle);
        }
        format!("{prefix}/{name}").parse().map_err(|_| ExportError::InvalidName)
    }

    async fn copy(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
        tags: &TagSelection,
        turn: impl Future,
    ) -> Result<(), ExportError> {
        let there = &self.remote_name(&repository.name)?;
        let select =
            || selected_manifests(self.upstreams.store(), &self.export.selection, repository, digest, tags);
        let mut manifests = tokio::task::block_in_place(select)??;
        self.not_selected.fetch_add(u64::from(manifests.is_empty()), Relaxed);
        let mut _lease = None;
        if !manifests.is_empty() && self.outgoing(repository, there, &manifests).await?.is_empty() {
            self.not_sent_back.fetch_add(1, Relaxed);
            return Ok(());
        }
        let may_lose_parts = upstream_of(self.upstreams.store(), repository)?.is_some()
            || current_recalls(self.upstreams.store())?.count() > 0
            || !manifests
                .iter()
                .all(|part| is_complete(self.upstreams.store(), repository, &part.digest).unwrap_or(false));
        if !manifests.is_empty() && may_lose_parts {
            let complete =
                match images::complete(self.upstreams, repository, *digest, images::Completion::Job).await {
                    Ok(complete) => Some(complete),
                    Err(ImageError::Upstream { source, .. }) => return Err(ExportError::Upstream(source)),
                    Err(ImageError::Recalled(recalled)) => return Err(ExportError::Recalled(recalled)),
                    Err(ImageError::Registry(error)) => return Err(error.into()),
                    // The selection meets these again.
                    Err(_) => None,
                };
            manifests = tokio::task::block_in_place(select)??;
            if let Some(complete) = complete {
                manifests.retain(|manifest| !complete.left_out.contains(&manifest.digest));
                _lease = Some(complete.lease);
            }
        }
        self.blobs.remove_unused();
        // Held until the whole image is sent, so that other images do not send these blobs again meanwhile.
        let mut sent_blobs: BTreeMap<Digest, Arc<OnceCell<()>>> = BTreeMap::new();
        for manifest in &manifests {
            let Some(stored) = stored_manifest(self.upstreams.store(), repository, &manifest.digest)? else {
                continue;
            };
            for blob in stored.record.blobs {
                let cell = sent_blobs.entry(blob).or_insert_with(|| self.blobs.cell((there.clone(), blob)));
                cell.get_or_try_init(|| self.send_blob(repository, &blob, there)).await?;
            }
        }
        turn.await;
        let mut conflicting = None;
        // Tags may have moved while the blobs were sent.
        for manifest in &self.outgoing(repository, there, &manifests).await? {
            let mut sent = self.send_manifest(repository, manifest, there).await;
            if let Err(ExportError::Remote { source: RemoteError::Unavailable(_), .. }) = sent {
                tokio::time::sleep(RETRY_DELAY).await;
                sent = self.send_manifest(repository, manifest, there).await;
            }
            conflicting = sent?.or(conflicting);
        }
        match conflicting {
            Some(tag) => Err(ExportError::TagInUse { host: self.remote.host(), tag }),
            None => Ok(()),
        }
    }

    /// Sends a manifest with its tags, and records which of them are new there. Returns a fallback tag that was not
    /// moved, because the manifest under it lists signatures that this one lacks.
    async fn send_manifest(
        &self,
        repository: &RepositoryId,
        manifest: &Outgoing,
        there: &RepositoryName,
    ) -> Result<Option<Tag>, ExportError> {
        let digest = manifest.digest;
        // The image was deleted meanwhile.
        let Some(stored) = stored_manifest(self.upstreams.store(), repository, &digest)? else {
            return Ok(None);
        };
        // The record of a cached image calls all its layers foreign, so the content decides.
        let has_foreign_layers =
            !stored.record.foreign_layers.is_empty() && stored.parse()?.blobs.iter().any(|blob| blob.foreign);
        let record = &stored.record;
        let mut names = vec![Reference::Digest(digest)];
        names.extend(manifest.tags.iter().map(|(tag, _)| Reference::Tag(tag.clone())));
        let (mut new_names, mut replaced, mut is_complete) = (Vec::new(), Vec::new(), true);
        for name in names {
            // If the registry does not say what it has, the name is sent, but never deleted.
            let found = match self.remote.find_manifest(there, &name).await {
                Err(error) if matches!(error.fault(), Fault::SlowDown(_)) => {
                    return Err(self.export_error(error));
                }
                found => found.ok().map(|found| found.map(|found| found.digest)),
            };
            is_complete &= found == Some(Some(digest));
            let is_new = match (found, &name) {
                (Some(None), _) => true,
                // A list under a fallback tag keeps the signatures of others.
                (Some(Some(other)), Reference::Tag(tag)) if other != digest => {
                    let is_own_list = self.records.get(repository, &name)? == Some(other);
                    replaced.extend((is_own_list && self.export.deletes).then(|| (tag.clone(), other)));
                    is_own_tag(tag, &digest) || is_own_list
                }
                _ => false,
            };
            new_names.extend(is_new.then_some(name));
        }
        // A repeated push would count as a use there. It is needed to list a referrer, and to add layers that came late.
        let has_late_layers = has_foreign_layers || (record.is_index() && !record.blobs.is_empty());
        let is_referrer = self.listed_under(repository, &digest)?.is_some();
        if is_complete && !is_referrer && !has_late_layers {
            return Ok(None);
        }
        if !is_complete && record.is_index() {
            let entries =
                Vec::from_iter(entries(&stored.parse()?).manifests.iter().map(|entry| entry.digest));
            self.send_tagged_entries(repository, &entries, manifest, there).await?;
        }
        let stored = store_manifest(&self.remote, there, manifest, stored, &replaced).await;
        let conflicting = stored.map_err(|error| self.push_error(there, error))?;
        self.records.add(repository, &new_names, &digest).await;
        Ok(conflicting)
    }

    /// Sends again, by digest, the entries of an index that may have gone there under a tag. Gitea keeps a manifest only
    /// under the name with which it came, so the index would break when that tag moves.
    async fn send_tagged_entries(
        &self,
        repository: &RepositoryId,
        entries: &[Digest],
        index: &Outgoing,
        there: &RepositoryName,
    ) -> Result<(), ExportError> {
        let (store, remote) = (self.upstreams.store(), self.remote.with_route(&index.route));
        for entry in entries {
            if was_tagged(store, repository, entry)?
                && let Some(stored) = stored_manifest(store, repository, entry)?
            {
                let (name, record) = (Reference::Digest(*entry), stored.record);
                let sent = remote
                    .put_manifest(
                        there,
                        &name,
                        &record.media_type,
                        stored.content.into(),
                        Some(stored.pushes),
                    )
                    .await;
                sent.map_err(|error| self.push_error(there, error))?;
            }
        }
        Ok(())
    }

    fn listed_under(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Result<Option<Digest>, RegistryError> {
        Ok(state::referrer::listed_under(
            &self.upstreams.store().metadata().read_local()?,
            repository,
            digest,
        )?)
    }

    /// Sends a blob unless the other registry has it.
    async fn send_blob(
        &self,
        repository: &RepositoryId,
        blob: &Digest,
        target_repository: &RepositoryName,
    ) -> Result<(), ExportError> {
        let is_there = self.remote.has_blob(target_repository, blob).await;
        if is_there.map_err(|error| self.export_error(error))? {
            return Ok(());
        }
        let layer = open_local(self.upstreams.store(), repository, blob).await?;
        let layer = LocalLayer(layer.ok_or(ExportError::LayerLost(*blob))?);
        let limit = BandwidthLimit { bytes_per_second: self.export.rate };
        let sent = self.remote.push_blob(target_repository, blob, layer.0.size(), &layer, limit).await;
        sent.map_err(|error| match error {
            source @ RemoteError::LocalLayer(_) => ExportError::LayerUnreadable { digest: *blob, source },
            error => self.push_error(target_repository, error),
        })
    }

    fn push_error(&self, there: &RepositoryName, source: RemoteError) -> ExportError {
        match source {
            RemoteError::NotFound => {
                ExportError::NoRepository { host: self.remote.host(), name: there.clone() }
            }
            source => self.export_error(source),
        }
    }

    fn export_error(&self, source: RemoteError) -> ExportError {
        ExportError::of(&self.remote, source)
    }
}
