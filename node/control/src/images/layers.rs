//! The layers that a repository has, for clients of ECR's API.

use std::collections::BTreeMap;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state::{self, StateResult};
use macros::boxed;
use node_core::images::{ImageError, Route};
use node_core::layers::{self, Open, Purpose};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::manifest::Manifest;
use store::cache_rule::is_of_cache;
use store::pull::{find_blob, may_skip_upload};
use store::recall::current_recalls;

use crate::names::read_repository;
use crate::{Control, Error, Result};

/// Maximum number of pages of images that are searched for the media types of layers.
const MAX_PAGES: usize = 20;
const PAGE_SIZE: usize = 50;

pub struct AvailableLayer {
    pub size_bytes: u64,
    /// `None`: none of the newest images has the layer.
    pub media_type: Option<String>,
}

/// Returns those of `digests` that a push need not send. Renews their leases, because the client will use them in an
/// image. A layer with too few copies counts as missing, so that the client sends it again.
#[boxed]
pub async fn available(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    digests: Vec<Digest>,
) -> Result<BTreeMap<Digest, AvailableLayer>> {
    actor.require(Ecr::BatchCheckLayerAvailability, repository)?;
    let (reader, _) = read_repository(control, repository).await?;
    let mut types = tokio::task::block_in_place(|| media_types(&reader, repository, digests.clone()))?;
    drop(reader);
    let (store, mut layers) = (&control.store, BTreeMap::new());
    for digest in digests {
        if !layers.contains_key(&digest)
            && current_recalls(store)?.check_digest(&digest).is_none()
            && let Some((copy, record)) = find_blob(store, repository, &digest).await?
            && may_skip_upload(store, repository, &copy, &record).await?
        {
            layers
                .insert(digest, AvailableLayer { size_bytes: copy.size, media_type: types.remove(&digest) });
        }
    }
    Ok(layers)
}

/// Returns the media types that the newest images of the repository state for these layers.
fn media_types(
    reader: &StateReader,
    repository: &RepositoryId,
    digests: Vec<Digest>,
) -> StateResult<BTreeMap<Digest, String>, StateReader> {
    let (mut types, mut missing) = (BTreeMap::new(), Vec::new());
    for digest in digests {
        // Layers of unfinished pushes belong to no image yet.
        let found = state::blob::linked_blob(reader, repository, &digest)?;
        missing.extend(found.filter(|(link, _)| link.references > 0).map(|_| digest));
    }
    let mut before = None;
    for _ in 0..MAX_PAGES {
        if missing.is_empty() {
            break;
        }
        let page = state::image::newest_images(reader, repository, before.as_ref(), PAGE_SIZE)?;
        for listed in page.items {
            let record = &listed.image.manifest;
            if !missing.iter().any(|digest| record.blobs.binary_search(digest).is_ok()) {
                continue;
            }
            let content = state::manifest::manifest_content(reader, repository, &listed.digest)?;
            let parsed = content.and_then(|content| Manifest::parse(Some(&record.media_type), &content).ok());
            for blob in parsed.into_iter().flat_map(|manifest| manifest.blobs) {
                missing.retain(|digest| *digest != blob.digest);
                types.insert(blob.digest, blob.media_type);
            }
        }
        if page.next.is_none() {
            break;
        }
        before = page.next;
    }
    Ok(types)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DownloadRefusal {
    NotFound,
    /// No image has the layer.
    Unused,
    /// The layer is not cached, and the upstream registry did not send it.
    Upstream,
    /// The layer is not cached, and a quota keeps it out. The text names the quota.
    OverQuota(String),
    /// The text has the reason.
    Recalled(String),
}

/// Returns a token with which anybody can download the layer for an hour. A cache fetches the layer first.
#[boxed]
pub async fn download_token(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Result<String, DownloadRefusal>> {
    actor.require(Ecr::GetDownloadUrlForLayer, repository)?;
    read_repository(control, repository).await?;
    let open = Open { purpose: Purpose::Address, route: Route::Here, streams: false };
    match layers::open(&control.images, actor, repository, *digest, open).await {
        Ok(_) | Err(ImageError::NotFound | ImageError::MayNotFetch) => {}
        Err(ImageError::Recalled(recalled)) => {
            return Ok(Err(DownloadRefusal::Recalled(recalled.to_string())));
        }
        Err(ImageError::Upstream { source, .. }) => {
            return Ok(Err(source.refusal().map_or(DownloadRefusal::Upstream, DownloadRefusal::OverQuota)));
        }
        Err(error) => return Err(error.into()),
    }
    let reader = control.metadata.read_local()?;
    Ok(match state::blob::linked_blob(&reader, repository, digest)? {
        None => Err(DownloadRefusal::NotFound),
        // A cache may have evicted the image since the client read it.
        Some((link, _)) if link.references == 0 && !is_of_cache(&control.store, repository)? => {
            Err(DownloadRefusal::Unused)
        }
        Some(_) => {
            let token = control.node.authenticator.tokens.issue_download(
                actor.identity(),
                actor.client(),
                repository,
                digest,
            );
            Ok(token.map_err(|_| Error::Unavailable("the token for the download cannot be issued"))?)
        }
    })
}
