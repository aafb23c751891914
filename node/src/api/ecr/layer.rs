//! Operations on existing layers: BatchCheckLayerAvailability, GetDownloadUrlForLayer.

use control::images::layers::{self, DownloadRefusal};
use proto::digest::Digest;
use proto::ecr::{Exception, Failure, Output};

use super::failure::EcrResult;
use super::request::EcrRequest;

/// Media type of a layer that is in none of the searched images. Scripts fail if the member is missing.
const DEFAULT_MEDIA_TYPE: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";

/// `BatchCheckLayerAvailability`.
pub(super) async fn availability(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    let digests = call.input.texts("layerDigests").filter_map(|text| text.parse().ok()).collect();
    let available = call.run(layers::available(call.control, &call.actor, &repository, digests)).await?;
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
        let layer = match available.get(&digest) {
            Some(found) => layer
                .with("layerAvailability", "AVAILABLE")
                .with("layerSize", found.size_bytes)
                .with("mediaType", found.media_type.as_deref().unwrap_or(DEFAULT_MEDIA_TYPE)),
            None => layer.with("layerAvailability", "UNAVAILABLE"),
        };
        layers.push(layer);
    }
    Ok(Output::new().with_list("layers", layers).with_list("failures", failures))
}

/// `GetDownloadUrlForLayer`: returns a URL that is valid for an hour, and needs no login.
pub(super) async fn download_url(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, digest) = (call.repository()?, call.input.parse::<Digest>("layerDigest")?);
    let name = &repository.name;
    match call.run(layers::download_token(call.control, &call.actor, &repository, &digest)).await? {
        Err(DownloadRefusal::NotFound) => {
            let text = format!(
                "The layer with digest '{digest}' does not exist in the repository with name '{name}'"
            );
            Err(Failure::new(Exception::LayersNotFound, text))
        }
        Err(DownloadRefusal::Unused) => {
            let text =
                format!("No image of the repository with name '{name}' has the layer with digest '{digest}'");
            Err(Failure::new(Exception::LayerInaccessible, text))
        }
        Err(DownloadRefusal::Upstream) => {
            let text = format!("The upstream registry did not send the layer with digest '{digest}'");
            Err(Failure::new(Exception::UnableToGetUpstreamLayer, text))
        }
        Err(DownloadRefusal::OverQuota(text)) => Err(Failure::new(Exception::UnableToGetUpstreamLayer, text)),
        Err(DownloadRefusal::Recalled(text)) => Err(Failure::new(Exception::LayerInaccessible, text)),
        Ok(token) => {
            let url = format!("{}/download/{token}", call.endpoint()?);
            Ok(Output::new().with("downloadUrl", url).with("layerDigest", digest.to_string()))
        }
    }
}
