//! Chooses the cached images that make room under a quota, first those that were used longest ago. They can be fetched
//! again. [`keep_reasons`] says which ones stay.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use proto::digest::Digest;
use proto::image_manifests::entries;
use proto::settings::Quota;

use crate::command::fetched::MAX_EVICTIONS;
use crate::command::removal::{KeepSettings, MAX_REMOVED_MANIFESTS, Planned, Removal, RemoveImage};
use crate::key::RepositoryId;
use crate::record::Cause;
use crate::state::image::{Addition, Extent, KeepReason, Trial, UpstreamImage, Verdict, keep_reasons, whole};
use crate::state::{self, StateResult};
use crate::view::View;

/// Images that are read from the state at once.
const PAGE_SIZE: usize = 1000;
/// Images that are read for one layer.
const MAX_PARENTS: usize = 16;
/// Number of kept images that [`NoRoom`] names.
const MAX_EXAMPLES: usize = 5;
/// Images that a command names beyond those that it needs, in case parallel fetches take these first.
const SPARE_IMAGES: usize = 16;

pub struct Request<'a> {
    pub repository: &'a RepositoryId,
    pub addition: &'a Addition,
    /// Whether the room of images that copies have leased counts as free.
    pub frees_leased: bool,
    /// `None`: the settings cannot be read, so the repository's images stay.
    pub settings: &'a dyn Fn(&RepositoryId) -> Option<KeepSettings>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Room {
    /// Evictions that make the room, without leased images.
    pub needed: Vec<RemoveImage>,
    /// The same with leased and spare images, for the command that stores the addition. `None`: they are too many for one
    /// command, so `needed` must go first.
    pub named: Option<Vec<RemoveImage>>,
}

impl Room {
    /// No quota is used up.
    pub const ENOUGH: Self = Self { needed: Vec::new(), named: Some(Vec::new()) };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoRoom {
    pub quota: Quota,
    /// One image for each kind of reason.
    pub kept: Vec<(UpstreamImage, KeepReason)>,
}

/// Reads all cached images of the cluster if a quota is used up.
pub fn plan<V: View>(view: &V, request: &Request<'_>) -> StateResult<Result<Room, NoRoom>, V> {
    let mut trial = Trial::new(view, request.repository, request.addition);
    let Some(mut quota) = trial.exceeded()? else { return Ok(Ok(Room::ENOUGH)) };
    // Nothing is evicted for a part of an image whose rest cannot follow.
    match request.addition {
        Addition::Layer { digest, size } => {
            let rest = size_of_other_layers(view, request.repository, digest)?;
            if can_never_fit(view, request.repository, size.saturating_add(rest))? {
                return Ok(Err(NoRoom { quota, kept: Vec::new() }));
            }
            trial.reserve(0, rest);
        }
        Addition::Rest { layers, .. } => {
            if can_never_fit(view, request.repository, total_size(layers))? {
                return Ok(Err(NoRoom { quota, kept: Vec::new() }));
            }
        }
        Addition::Manifest { needs_platform: true, .. } => trial.reserve(1, 0),
        Addition::Manifest { .. } | Addition::Attachment { .. } | Addition::Nothing => {}
    }
    let (mut needed, mut named, mut kept) =
        (Vec::new(), Vec::new(), Vec::<(UpstreamImage, KeepReason)>::new());
    // The length of `named` at which there was room.
    let mut enough = None;
    for image in longest_unused_first(view)? {
        if enough.is_some_and(|enough| named.len() >= enough + SPARE_IMAGES) {
            break;
        }
        let counts = trial.counts_towards(quota, &image.repository)?;
        let Some(settings) = counts.then(|| (request.settings)(&image.repository)).flatten() else {
            continue;
        };
        let eviction = match eviction_of(trial.view(), &image, settings)? {
            Ok(eviction) => eviction,
            // A platform goes with its index.
            Err(None | Some(KeepReason::InIndex(_))) => continue,
            Err(Some(reason)) => {
                let is_new = kept.iter().all(|(_, known)| discriminant(known) != discriminant(&reason));
                kept.extend((is_new && kept.len() < MAX_EXAMPLES).then_some((image, reason)));
                continue;
            }
        };
        match trial.evict(&eviction, request.frees_leased)? {
            Verdict::Stays => continue,
            Verdict::Goes if enough.is_none() => needed.push(eviction.clone()),
            Verdict::Goes | Verdict::Leased => {}
        }
        named.push(eviction);
        match trial.exceeded()? {
            Some(other) => quota = other,
            None => enough = enough.or(Some(named.len())),
        }
    }
    let Some(enough) = enough else { return Ok(Err(NoRoom { quota, kept })) };
    let named = for_one_command(named);
    Ok(Ok(Room { needed, named: (named.len() >= enough).then_some(named) }))
}

fn for_one_command(evictions: Vec<RemoveImage>) -> Vec<RemoveImage> {
    let mut manifests = 0;
    let fits = |eviction: &RemoveImage| {
        manifests += eviction.manifests().count();
        manifests <= MAX_REMOVED_MANIFESTS
    };
    evictions.into_iter().take(MAX_EVICTIONS).take_while(fits).collect()
}

/// Whether so many bytes would not even fit into an empty registry.
fn can_never_fit<V: View>(view: &V, repository: &RepositoryId, size: u64) -> StateResult<bool, V> {
    Ok(size > state::quota::repository_limit(view, repository, Quota::RepositoryBytes)?
        || state::quota::prefix_limits(view, repository)?.iter().any(|(_, limit)| size > *limit)
        || size > state::quota::limit(view, &repository.registry, Quota::Bytes)?)
}

/// Returns the bytes that an image with this layer lacks besides it. Of several images, the one that lacks the fewest counts.
fn size_of_other_layers<V: View>(view: &V, id: &RepositoryId, layer: &Digest) -> StateResult<u64, V> {
    let mut sizes = Vec::new();
    for image in state::image::manifests_containing(view, id, layer, MAX_PARENTS)? {
        let mut others = missing_sizes(view, id, &image)?;
        others.remove(layer);
        sizes.push(total_size(&others));
    }
    Ok(sizes.into_iter().min().unwrap_or(0))
}

/// Returns what an image lacks on all its platforms. The layers of a platform are known once its manifest is stored.
pub fn rest_of<V: View>(view: &V, id: &RepositoryId, image: Digest) -> StateResult<Addition, V> {
    let (parts, mut layers) = (whole(view, id, &image, Extent::Parts)?.unwrap_or_default(), BTreeMap::new());
    for part in parts.digests() {
        layers.append(&mut missing_sizes(view, id, &part)?);
    }
    // The entries of a build cache are layers.
    let manifests = parts.missing.into_iter().filter(|entry| !layers.contains_key(entry)).collect();
    Ok(Addition::Rest { image, manifests, layers })
}

/// Returns the layers that a manifest lacks, with their sizes.
fn missing_sizes<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<BTreeMap<Digest, u64>, V> {
    let Some((manifest, _)) = state::image::parsed(view, id, digest)? else { return Ok(BTreeMap::new()) };
    let missing = BTreeSet::from_iter(state::image::missing_layers(view, id, digest)?);
    let layers = entries(&manifest).blobs.into_iter().filter(|blob| missing.contains(&blob.digest));
    Ok(layers.map(|blob| (blob.digest, blob.size)).collect())
}

fn total_size(layers: &BTreeMap<Digest, u64>) -> u64 {
    layers.values().copied().fold(0, u64::saturating_add)
}

/// Returns the command that evicts an image with everything that belongs to it, or why it stays. A lease is no reason
/// here, because it ends by itself. `Err(None)`: the image is gone, or is an attachment. These go only with their image,
/// or an outage or a copy that is under way would miss them.
pub fn eviction_of<V: View>(
    view: &V,
    UpstreamImage { repository, digest, .. }: &UpstreamImage,
    settings: KeepSettings,
) -> StateResult<Result<RemoveImage, Option<KeepReason>>, V> {
    let is_attached =
        state::image::relations(view, repository, digest)?.is_some_and(|one| !one.subjects.is_empty());
    let Some(found) = state::image::image(view, repository, digest)?.filter(|_| !is_attached) else {
        return Ok(Err(None));
    };
    let idle_since_ms =
        state::image::last_use_ms(view, repository, &found)?.max(found.state.untagged_ms.unwrap_or(0));
    let image = Some(Planned {
        idle_since_ms: Some(idle_since_ms),
        ..Planned::with_tags(view, repository, *digest)?
    });
    let (repository, cause, removal) = (repository.clone(), Cause::Eviction, Removal::Delete);
    let mut eviction = RemoveImage { repository, cause, removal, image, parts: Vec::new(), settings };
    let reasons = keep_reasons(view, eviction.threat(), digest)?;
    if let Some(reason) = reasons.into_iter().find(|reason| *reason != KeepReason::Leased) {
        return Ok(Err(Some(reason)));
    }
    eviction.parts = Planned::parts_of(view, &eviction.repository, digest)?;
    Ok(Ok(eviction))
}

/// Returns all images of upstream registries, the least recently used first.
pub fn longest_unused_first<V: View>(view: &V) -> StateResult<Vec<UpstreamImage>, V> {
    let mut images: Vec<UpstreamImage> = Vec::new();
    loop {
        let page = state::image::upstream_images(view, images.last(), PAGE_SIZE)?;
        images.extend(page.items);
        if !page.more {
            images.sort_by_key(|image| image.last_use_ms);
            return Ok(images);
        }
    }
}
