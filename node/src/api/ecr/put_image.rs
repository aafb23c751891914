//! Handles the operation `PutImage`, which pushes a manifest.

use node_core::images;
use proto::digest::{Algorithm, Digest};
use proto::ecr::{Exception, Failure, Output};
use proto::manifest::{Manifest, ManifestError};
use proto::name::{RepositoryName, Tag};
use store::{ManifestPut, ManifestRefusal, PutSource};

use super::failure::{EcrResult, server_failure};
use super::image;
use super::request::EcrRequest;

/// Stores a manifest. All layers, and all images of an index, must exist.
pub(super) async fn put(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let tag: Option<Tag> = call.input.parse_optional("imageTag")?;
    let name = call.push_target(tag.as_slice())?;
    call.check_exists(&name).await?;
    let expected_digest: Option<Digest> = call.input.parse_optional("imageDigest")?;
    let content = call.input.text("imageManifest").to_owned();
    let media_type = call.input.optional_text("imageManifestMediaType").map(str::to_owned);
    let algorithm = expected_digest.map_or(Algorithm::Sha256, |digest| digest.algorithm());
    // Parsing and hashing up to 4 MiB must not block other requests on this thread.
    let work = move || {
        let bytes = content.into_bytes();
        // The media type in the manifest takes precedence. The request's media type is used for manifests without one.
        let parsed = Manifest::parse(None, &bytes).or_else(|error| match (&error, &media_type) {
            (ManifestError::Json(_), _) | (_, None) => Err(error),
            (_, Some(media_type)) => Manifest::parse(Some(media_type), &bytes),
        });
        (parsed, Digest::of(algorithm, &bytes), bytes)
    };
    let (parsed, digest, content) = tokio::task::spawn_blocking(work).await.map_err(|_| Failure::server())?;
    let manifest = parsed.map_err(|error| match error {
        ManifestError::Json(_) => Failure::invalid_parameter("imageManifest", "Invalid JSON syntax"),
        ManifestError::UnsupportedMediaType(named) if named.is_empty() => {
            let text = "image manifest mediatype not provided in manifest or parameter";
            Failure::new(Exception::InvalidParameter, text)
        }
        error => Failure::invalid_parameter("imageManifest", error),
    })?;
    if let Some(named) = expected_digest.filter(|named| *named != digest) {
        let text = format!("The image has the digest '{digest}', not '{named}'");
        return Err(Failure::new(Exception::ImageDigestDoesNotMatch, text));
    }
    let media_type = manifest.kind.media_type().to_owned();
    let tags = tag.iter().cloned().collect();
    let put = ManifestPut {
        digest,
        content: content.clone(),
        manifest,
        tags,
        condition: None,
        by: call.actor.author(),
    };
    let (upstreams, repository) = (call.state.api.images.upstreams(), call.repository_id(&name));
    let completed = images::complete_for_push(upstreams, &call.actor, &repository, &put).await;
    let _leases = completed.map_err(|error| call.failure(error.into()))?;
    let stored = images::put(upstreams, &repository, put, PutSource::Ecr).await.map_err(server_failure)?;
    stored.map_err(|refused| failure(call, &name, &digest, tag.as_ref(), refused))?;
    let tag = tag.as_ref().map(Tag::as_str);
    Ok(Output::new().with("image", image::image_output(call, &name, &digest, tag, content, &media_type)?))
}

fn failure(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    digest: &Digest,
    tag: Option<&Tag>,
    refused: ManifestRefusal,
) -> Failure {
    let account = &call.registry.account;
    let list = |digests: Vec<Digest>| digests.iter().map(Digest::to_string).collect::<Vec<_>>().join(", ");
    match refused {
        ManifestRefusal::NoRepository => Failure::repository_not_found(name, account),
        ManifestRefusal::AlreadyThere => Failure::image_already_exists(digest, tag, name, account),
        ManifestRefusal::MissingChildren(children) => {
            let text = format!(
                "The images with the digests [{}], which the manifest names, do not exist in the repository with \
                 name '{name}'",
                list(children)
            );
            Failure::new(Exception::ReferencedImagesNotFound, text)
        }
        ManifestRefusal::MissingBlobs(digests) => {
            let text = format!(
                "Layers with digests '[{}]' required for pushing image into repository with name '{name}' in the \
                 registry with id '{account}' do not exist",
                list(digests)
            );
            Failure::new(Exception::LayersNotFound, text)
        }
        ManifestRefusal::SizeMismatch(_) => {
            Failure::invalid_parameter("imageManifest", "a layer has another size than the manifest states")
        }
        ManifestRefusal::OverQuota(exceeded) => Failure::new(Exception::LimitExceeded, exceeded.to_string()),
        ManifestRefusal::TagImmutable(tag) => Failure::image_tag_already_exists(&tag, name),
        refusal @ (ManifestRefusal::TagKept { .. } | ManifestRefusal::OtherList(_)) => {
            Failure::new(Exception::ImageTagAlreadyExists, refusal.to_string())
        }
        refusal @ ManifestRefusal::Recalled(_) => Failure::invalid_parameter("imageManifest", refusal),
        refusal @ ManifestRefusal::SourceUnavailable(_) => {
            Failure::new(Exception::Server, refusal.to_string())
        }
        // The request has no condition, and an edge forwards it.
        ManifestRefusal::ConditionFailed(_) | ManifestRefusal::NeedsCluster => Failure::server(),
    }
}
