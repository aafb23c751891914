//! Builds the command that stores a fetched manifest and its pending tag.

use std::borrow::Cow;
use std::collections::BTreeSet;

use proto::digest::Digest;
use proto::image_manifests::{entries, entry_digests};
use proto::import::author_name;
use proto::manifest::Manifest;
use proto::name::Tag;
use proto::upstream::{IndexEntry, Upstream, index_entries};

use super::answers::{Answers, Download};
use super::request::Request;
use crate::command::fetched::FetchedManifest;
use crate::command::{Condition, PutManifest};
use crate::key::RepositoryId;
use crate::record::ManifestOrigin;
use crate::state::image::{CACHE_AUTHOR, can_be_pulled, complete_despite_records, parsed};
use crate::state::{self, StateResult};
use crate::view::View;

/// Maximum number of entries that a pending tag names as needed, and as ignored.
const MAX_ENTRIES: usize = 256;

/// Returns a manifest that upstream has just sent, or that is stored.
pub(super) fn find<'a, V: View>(
    view: &V,
    request: &Request<'_>,
    answers: &'a Answers,
    digest: Digest,
) -> StateResult<Option<Cow<'a, Download>>, V> {
    if let Some(download) = answers.download(&digest) {
        return Ok(Some(Cow::Borrowed(download)));
    }
    let stored = parsed(view, request.repository, &digest)?;
    Ok(stored.map(|(manifest, content)| Cow::Owned(Download { digest, manifest, content })))
}

/// Returns the content of a command that stores a manifest without a tag.
pub fn manifest_to_store<V: View>(
    view: &V,
    id: &RepositoryId,
    upstream: &Upstream,
    Download { digest, manifest, content }: &Download,
) -> StateResult<FetchedManifest, V> {
    let mut complete = complete_despite_records(view, id, digest, &entry_digests(manifest))?;
    // The layers of a new manifest may be here already, except those that clients get from other servers.
    if manifest.blobs.iter().any(|blob| blob.foreign) && !complete.contains(digest) {
        complete.extend(has_layers(view, id, manifest)?.then_some(*digest));
    }
    let mut manifest = manifest.clone();
    manifest.blobs.iter_mut().for_each(|blob| blob.foreign = true);
    let pushed_by =
        if upstream.import.is_some() { author_name(&upstream.url) } else { CACHE_AUTHOR.to_owned() };
    // The configuration is not here yet, so the platform is unknown.
    let origin = Some(ManifestOrigin { pushed_by, platform: None });
    let manifest = PutManifest { origin, ..PutManifest::new(id.clone(), *digest, content.clone(), manifest) };
    Ok(FetchedManifest { manifest, needs: Vec::new(), ignored: Vec::new(), complete })
}

fn has_layers<V: View>(view: &V, id: &RepositoryId, manifest: &Manifest) -> StateResult<bool, V> {
    for blob in entries(manifest).blobs.into_iter().filter(|blob| !blob.foreign) {
        if state::blob::link(view, id, &blob.digest)?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Like [`manifest_to_store`], with a tag that names `former` now.
pub(super) fn with_tag<V: View>(
    view: &V,
    request: &Request<'_>,
    download: &Download,
    tag: &Tag,
    former: Option<Digest>,
) -> StateResult<FetchedManifest, V> {
    let mut fetched = manifest_to_store(view, request.repository, request.upstream, download)?;
    fetched.manifest.tags = vec![tag.clone()];
    fetched.manifest.condition =
        Some(former.map_or(Condition::IfNoneMatchAny, |former| Condition::IfMatch(vec![former])));
    let platforms = index_entries(&download.content);
    let images = BTreeSet::from_iter(platforms.iter().map(|entry| entry.digest));
    let attestations = entry_digests(&download.manifest).into_iter().filter(|entry| !images.contains(entry));
    fetched.ignored = attestations.take(MAX_ENTRIES).collect();
    // Apply cannot tell the layers of a build cache from platforms, of which one is enough.
    let is_build_cache =
        download.manifest.kind.is_index() && entries(&download.manifest).manifests.is_empty();
    if is_build_cache && !has_layers(view, request.repository, &download.manifest)? {
        fetched.ignored = vec![download.digest];
    }
    fetched.needs = needs_of(view, request.repository, platforms, former)?;
    Ok(fetched)
}

/// Returns the `entries` of an index without which a move of the tag from `former` would take a platform from clients.
fn needs_of<V: View>(
    view: &V,
    id: &RepositoryId,
    entries: Vec<IndexEntry>,
    former: Option<Digest>,
) -> StateResult<Vec<Digest>, V> {
    let Some(former) = former.filter(|_| !entries.is_empty()) else { return Ok(Vec::new()) };
    let mut platforms = BTreeSet::new();
    for entry in index_entries(&state::manifest::manifest_content(view, id, &former)?.unwrap_or_default()) {
        let complete = complete_despite_records(view, id, &entry.digest, &[])?;
        if can_be_pulled(view, id, entry.digest, &[], &complete)? {
            platforms.extend(entry.platform);
        }
    }
    let is_needed = |entry: &IndexEntry| entry.platform.as_ref().is_some_and(|own| platforms.contains(own));
    Ok(entries.into_iter().filter(is_needed).map(|entry| entry.digest).take(MAX_ENTRIES).collect())
}
