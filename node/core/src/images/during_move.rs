//! Keeps pushes and copies from contradicting the source of a move.

use cluster_core::key::RepositoryId;
use cluster_core::state::image::immutability::is_immutable;
use proto::name::Reference;
use store::pull::{find_blob, find_manifest};
use store::recall::refuse_recalled_manifest;
use store::{ManifestPut, ManifestRefusal, RefusableResult};
use upstream::layer::fetch_layer;
use upstream::read::refresh;
use upstream::{Upstreams, upstream_of};

/// Prepares the push of a client during a move. Refuses to take an immutable tag that the source has for another
/// image, also before it is copied. Fetches the layers that only the source has, since a client that adds a tag to
/// an image sends none of them. If that fails, the push is refused for its missing blobs.
pub(super) async fn check_against_move(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    put: &ManifestPut,
) -> RefusableResult<(), ManifestRefusal> {
    let store = upstreams.store();
    let Some(source) = upstream_of(store, repository)?.filter(|upstream| upstream.import.is_some()) else {
        return Ok(Ok(()));
    };
    if let Some(recalled) = refuse_recalled_manifest(store, repository, &put.digest, &put.manifest)? {
        return Ok(Err(ManifestRefusal::Recalled(recalled)));
    }
    for tag in &put.tags {
        let reference = Reference::Tag(tag.clone());
        if !is_immutable(&store.metadata().read_local()?, repository, tag)?
            || find_manifest(store, repository, &reference).await?.is_some()
        {
            continue;
        }
        match refresh(upstreams, repository, &source, &reference).await {
            Err(error) if !error.fault().is_missing() => {
                return Ok(Err(ManifestRefusal::SourceUnavailable(tag.clone())));
            }
            Ok(there) if there.manifest.as_ref().is_some_and(|(found, _)| found.digest != put.digest) => {
                return Ok(Err(ManifestRefusal::TagImmutable(tag.clone())));
            }
            _ => {}
        }
    }
    for blob in put.manifest.blobs.iter().filter(|blob| !blob.foreign) {
        if find_blob(store, repository, &blob.digest).await?.is_none()
            && fetch_layer(upstreams, repository, &source, blob.digest).await.is_err()
        {
            break;
        }
    }
    Ok(Ok(()))
}
