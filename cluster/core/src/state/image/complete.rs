//! Tells whether a fetched image has arrived. Its manifests are stored before its layers.

use std::collections::BTreeSet;

use proto::digest::Digest;
use proto::image_manifests::entries;
use proto::manifest::Manifest;
use proto::name::Tag;

use super::lookup::{MAX_READS, is_archived};
use super::source::is_cached;
use crate::key::{self, RepositoryId};
use crate::record::{ManifestRecord, PendingTag};
use crate::state::manifest::{manifest, manifest_content, manifest_with_late_layers};
use crate::state::records::{StateResult, inconsistent};
use crate::state::{blob, tag};
use crate::view::View;

/// Maximum number of nested indexes above an image.
const MAX_DEPTH: usize = 3;

/// Returns a stored manifest with its bytes. Not for apply, because releases may parse differently.
pub fn parsed<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Option<(Manifest, Vec<u8>)>, V> {
    let record = manifest(view, id, digest)?;
    let Some((record, content)) = record.zip(manifest_content(view, id, digest)?) else { return Ok(None) };
    let manifest = Manifest::parse(Some(&record.media_type), &content)
        .map_err(|_| inconsistent(key::manifest_content(id, digest), "the manifest is invalid"))?;
    Ok(Some((manifest, content)))
}

/// Returns the layers of a manifest that the repository lacks, except those that clients get from other servers. Empty
/// if the manifest is missing. Not for apply.
pub fn missing_layers<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Vec<Digest>, V> {
    let Some(record) = manifest_with_late_layers(view, id, digest)? else { return Ok(Vec::new()) };
    if shows_all_layers(view, id, digest, &record)? {
        return Ok(Vec::new());
    }
    let Some((manifest, _)) = parsed(view, id, digest)? else { return Ok(Vec::new()) };
    let mut missing = Vec::new();
    for layer in entries(&manifest).blobs.into_iter().filter(|layer| !layer.foreign) {
        missing.extend(blob::link(view, id, &layer.digest)?.is_none().then_some(layer.digest));
    }
    Ok(missing)
}

/// Whether a manifest is an index of which no entry is stored.
pub fn lacks_platform<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    let entries = manifest(view, id, digest)?.map(|record| record.children).unwrap_or_default();
    for entry in &entries {
        // The index of a build cache lists layers.
        if manifest(view, id, entry)?.is_some() || blob::link(view, id, entry)?.is_some() {
            return Ok(false);
        }
    }
    Ok(!entries.is_empty())
}

/// Returns those of a manifest and its entries that have all their layers, although their records do not show it. Not
/// for apply.
pub fn complete_despite_records<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    entries: &[Digest],
) -> StateResult<Vec<Digest>, V> {
    let mut complete = Vec::new();
    for digest in [digest].into_iter().chain(entries).take(MAX_READS) {
        if let Some(record) = manifest_with_late_layers(view, id, digest)?
            && !record.is_index()
            && !shows_all_layers(view, id, digest, &record)?
            && missing_layers(view, id, digest)?.is_empty()
        {
            complete.push(*digest);
        }
    }
    Ok(complete)
}

fn shows_all_layers<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<bool, V> {
    if record.foreign_layers.is_empty() {
        // Before `format_level::LATE_LAYERS`, the record of a cached manifest did not name its missing layers.
        return Ok(!record.is_index() && !is_cached(view, id, digest)?);
    }
    Ok(record.foreign_layers.iter().all(|layer| record.blobs.binary_search(layer).is_ok()))
}

/// Whether the tag can move. `complete` comes from [`complete_despite_records`].
pub fn has_arrived<V: View>(
    view: &V,
    id: &RepositoryId,
    name: &Tag,
    pending: &PendingTag,
    complete: &[Digest],
) -> StateResult<bool, V> {
    // After the eviction of the former image, the move takes nothing from clients.
    let needs = if tag::tag(view, id, name)?.is_some() { pending.needs.as_slice() } else { &[] };
    for image in needs.iter().chain([&pending.digest]) {
        if !can_be_pulled(view, id, *image, &pending.ignored, complete)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether an image has all its layers. An index needs one such image, other than those in `ignored`.
pub fn can_be_pulled<V: View>(
    view: &V,
    id: &RepositoryId,
    image: Digest,
    ignored: &[Digest],
    complete: &[Digest],
) -> StateResult<bool, V> {
    let (mut seen, mut level) = (BTreeSet::from_iter(ignored.iter().copied()), vec![image]);
    for _ in 0..=MAX_DEPTH {
        for digest in std::mem::take(&mut level) {
            if seen.len() > MAX_READS || !seen.insert(digest) {
                continue;
            }
            let is_here = match manifest_with_late_layers(view, id, &digest)? {
                // The index of a build cache lists layers.
                None => blob::link(view, id, &digest)?.is_some(),
                Some(_) if is_archived(view, id, &digest)? => false,
                Some(record) if record.is_index() => {
                    level.extend(record.children);
                    false
                }
                Some(record) => complete.contains(&digest) || shows_all_layers(view, id, &digest, &record)?,
            };
            if is_here {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
