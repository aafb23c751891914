//! Looks up recalls, and lists what all manifests of the cluster name.

use std::ops::ControlFlow;

use proto::digest::Digest;
use proto::manifest::Manifest;

use super::document::{documents, registries};
use super::page::{Row, try_scan};
use super::records::StateResult;
use super::{cluster, image};
use crate::key::{self, RepositoryId};
use crate::record::{DocumentRecord, ManifestRecord, RegistryDocument, TrashRecord};
use crate::view::View;

/// Returns the recalled digests with their documents.
pub fn recalls<V: View>(view: &V) -> StateResult<Vec<(Digest, DocumentRecord)>, V> {
    let Some(cluster) = cluster::cluster(view)? else { return Ok(Vec::new()) };
    let all = documents(view, &cluster.registry, RegistryDocument::Recall, None, usize::MAX)?.items;
    Ok(all.into_iter().filter_map(|(id, document)| Some((id.as_str().parse().ok()?, document))).collect())
}

/// Whether there is a recall, or a cache with a cool-down.
pub(super) fn is_in_use<V: View>(view: &V) -> StateResult<bool, V> {
    for registry in registries(view)? {
        let caches = documents(view, &registry, RegistryDocument::PullThroughCacheRule, None, usize::MAX)?;
        if caches.items.iter().any(|(_, rule)| rule.text.contains("\"coolDownSeconds\":")) {
            return Ok(true);
        }
    }
    Ok(!recalls(view)?.is_empty())
}

/// A manifest in a repository or in its trash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ManifestPlace {
    pub repository: RepositoryId,
    pub digest: Digest,
    pub in_trash: bool,
}

/// Digests that a manifest names, whether or not the cluster has their content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedContent {
    /// Configuration and layers.
    pub blobs: Vec<Digest>,
    /// Entries of an index.
    pub children: Vec<Digest>,
}

impl From<ManifestRecord> for NamedContent {
    fn from(ManifestRecord { mut blobs, children, foreign_layers, .. }: ManifestRecord) -> Self {
        blobs.extend(foreign_layers);
        Self { blobs, children }
    }
}

impl From<&Manifest> for NamedContent {
    fn from(manifest: &Manifest) -> Self {
        let [blobs, children] =
            [&manifest.blobs, &manifest.children].map(|list| list.iter().map(|one| one.digest).collect());
        Self { blobs, children }
    }
}

/// Calls `visit` with each manifest of the cluster. Links would not lead to the cached ones whose layers are missing.
pub fn visit_manifests<V: View>(
    view: &V,
    visit: &mut dyn FnMut(ManifestPlace, NamedContent),
) -> StateResult<(), V> {
    let (stored, trash) = (key::prefix_end(key::MANIFESTS), key::prefix_end(key::TRASH));
    try_scan(
        |each| view.scan(key::MANIFESTS, &stored, each),
        |key, value| {
            let row = Row::new(key::MANIFESTS, key, value);
            let ((repository, digest), record): (_, ManifestRecord) =
                (row.check(key::parse_manifest(key))?, row.record()?);
            visit(ManifestPlace { repository, digest, in_trash: false }, record.into());
            Ok(ControlFlow::Continue(()))
        },
    )?;
    try_scan(
        |each| view.scan(key::TRASH, &trash, each),
        |key, value| {
            let row = Row::new(key::TRASH, key, value);
            let ((repository, digest), record): (_, TrashRecord) =
                (row.check(key::parse_trashed(key))?, row.record()?);
            let content = image::trashed_content(view, &repository, &digest)?.unwrap_or_default();
            let named = match Manifest::parse(Some(&record.media_type), &content) {
                Ok(manifest) => (&manifest).into(),
                Err(_) => NamedContent { blobs: record.blobs, children: Vec::new() },
            };
            visit(ManifestPlace { repository, digest, in_trash: true }, named);
            Ok(ControlFlow::Continue(()))
        },
    )
}
