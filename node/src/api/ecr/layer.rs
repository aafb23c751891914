//! Operations on existing layers: BatchCheckLayerAvailability, GetDownloadUrlForLayer.

use std::collections::BTreeMap;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state::{self, StateResult};
use proto::digest::Digest;
use proto::ecr::{Exception, Failure, Output};
use proto::manifest::Manifest;

use super::failure::{EcrResult, server_failure};
use super::request::EcrRequest;

/// Maximum number of pages of images that are searched for the media types of layers.
const MAX_PAGES: usize = 20;
const PAGE_SIZE: usize = 50;
/// Media type of a layer that is in none of the searched images. Scripts fail if the member is missing.
const DEFAULT_MEDIA_TYPE: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";

/// `BatchCheckLayerAvailability`: returns which layers the repository has, so that the client need not send them.
/// Renews their leases, because the client will use them in an image. A layer without a readable copy counts as
/// missing, so that the client sends it again.
pub(super) async fn availability(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    call.check_exists(&name).await?;
    let (registry, repository) = (call.use_cases(), call.repository_id(&name));
    let digests: Vec<Digest> =
        call.input.texts("layerDigests").filter_map(|text| text.parse().ok()).collect();
    let types = {
        let reader = call.read_local()?;
        tokio::task::block_in_place(|| media_types(&reader, &repository, digests)).map_err(server_failure)?
    };
    let (mut layers, mut failures) = (Vec::new(), Vec::new());
    for text in call.input.texts("layerDigests") {
        let Ok(digest) = text.parse::<Digest>() else {
            let code = if text.is_empty() { "MissingLayerDigest" } else { "InvalidLayerDigest" };
            let reason = format!("Invalid request parameters: layer digest '{text}' is not valid");
            let failure = Output::new().with("layerDigest", text).with("failureCode", code);
            failures.push(failure.with("failureReason", reason));
            continue;
        };
        let layer = Output::new().with("layerDigest", text);
        let found = registry.find_blob(&repository, &digest).await.map_err(server_failure)?;
        let layer = if let Some((copy, record)) = found
            && registry.has_bytes(&copy, &record).await
            && registry.keep_for_push(&repository, digest, &record).await.map_err(server_failure)?
        {
            let media_type = types.get(&digest).map_or(DEFAULT_MEDIA_TYPE, String::as_str);
            layer
                .with("layerAvailability", "AVAILABLE")
                .with("layerSize", copy.size)
                .with("mediaType", media_type)
        } else {
            layer.with("layerAvailability", "UNAVAILABLE")
        };
        layers.push(layer);
    }
    Ok(Output::new().with_list("layers", layers).with_list("failures", failures))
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

/// `GetDownloadUrlForLayer`: returns a URL that is valid for an hour, and needs no login.
pub(super) async fn download_url(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    call.check_exists(&name).await?;
    let digest: Digest = call.input.parse("layerDigest")?;
    let repository = call.repository_id(&name);
    let references = {
        let reader = call.read().await?;
        let found = state::blob::linked_blob(&reader, &repository, &digest).map_err(server_failure)?;
        found.map(|(link, _)| link.references)
    };
    match references {
        None => {
            let text = format!(
                "The layer with digest '{digest}' does not exist in the repository with name '{name}'"
            );
            Err(Failure::new(Exception::LayersNotFound, text))
        }
        Some(0) => {
            let text =
                format!("No image of the repository with name '{name}' has the layer with digest '{digest}'");
            Err(Failure::new(Exception::LayerInaccessible, text))
        }
        Some(_) => {
            let tokens = &call.state.api.authenticator.tokens;
            let token = tokens.issue_download(&repository, &digest).map_err(server_failure)?;
            let url = format!("{}/download/{token}", call.endpoint()?);
            Ok(Output::new().with("downloadUrl", url).with("layerDigest", digest.to_string()))
        }
    }
}
