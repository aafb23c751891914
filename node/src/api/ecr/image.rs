//! Operations on named images: BatchGetImage, BatchDeleteImage, UpdateImageStorageClass.

use cluster_core::command::image::{ImageCommand, ImageIdentifier, ImageRefusal};
use cluster_core::command::{Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::StorageClass;
use cluster_core::state;
use proto::digest::Digest;
use proto::ecr::{Exception, Failure, Output};
use proto::name::{RepositoryName, Tag};

use super::failure::{EcrResult, server_failure};
use super::image_id::{self, ImageFailure, not_found, parse, requested_digest, resolve};
use super::request::EcrRequest;

/// Maximum size of all manifests in a response, in bytes. A hundred manifests could have 400 MiB.
const MAX_RESPONSE_SIZE: usize = 16 << 20;

/// Maximum number of tags that a request deletes together with their images. The audit log has a line for each.
const MAX_DELETED_TAGS: usize = 10_000;

const PROTECTED: &str = "The image is protected from deletion and archival";

/// Fails if the caller may not run the operation on one of the tags.
fn authorize_tags(call: &EcrRequest<'_>, name: &RepositoryName) -> EcrResult<()> {
    let tags =
        call.input.structures("imageIds").filter_map(|id| id.optional_text("imageTag")?.parse::<Tag>().ok());
    tags.into_iter().try_for_each(|tag| call.authorize_tag(name, &tag))
}

/// Fails if the caller may not delete one of the tags. An image that is named by digest is deleted with all its tags.
fn authorize_deletion(call: &EcrRequest<'_>, name: &RepositoryName) -> EcrResult<()> {
    authorize_tags(call, name)?;
    let (reader, repository) = (call.read_local()?, call.repository_id(name));
    let mut tags_left = MAX_DELETED_TAGS;
    for id in call.input.structures("imageIds") {
        if let Ok(ImageIdentifier::Digest(digest)) = parse(id) {
            let tags = state::tag::tags_of_manifest_after(&reader, &repository, &digest, None, tags_left)
                .map_err(server_failure)?;
            if tags.more {
                let text = format!(
                    "The images have more than {MAX_DELETED_TAGS} tags: delete fewer at once, or tags first"
                );
                return Err(Failure::invalid_parameter("imageIds", text));
            }
            tags_left -= tags.items.len();
            tags.items.iter().try_for_each(|tag| call.authorize_tag(name, tag))?;
        }
    }
    Ok(())
}

/// `BatchGetImage`: returns manifests as they were pushed. Archived images fail until they are restored.
pub(super) async fn batch_get(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    authorize_tags(call, &name)?;
    let (reader, repository) = (call.read_existing(&name).await?, call.repository_id(&name));
    let (mut images, mut failures, mut bytes) = (Vec::new(), Vec::new(), 0);
    for id in call.input.structures("imageIds") {
        let digest = match parse(id) {
            Ok(image) => resolve(&reader, call, &name, &image)?,
            Err(failure) => Err(failure),
        };
        let digest = match digest {
            Ok(digest) => digest,
            Err(failure) => {
                failures.push(failure.entry(id));
                continue;
            }
        };
        let image = state::image::image(&reader, &repository, &digest).map_err(server_failure)?;
        let content =
            state::manifest::manifest_content(&reader, &repository, &digest).map_err(server_failure)?;
        let (Some(image), Some(content)) = (image, content) else { return Err(Failure::server()) };
        if image.state.class == StorageClass::Archived {
            failures.push(ImageFailure::new("ImageInaccessible", "The image is archived").entry(id));
            continue;
        }
        if let Some(reason) = gate_refusal(call, &repository, &digest).await? {
            failures.push(ImageFailure::new("ImageInaccessible", reason).entry(id));
            continue;
        }
        bytes += content.len();
        if bytes > MAX_RESPONSE_SIZE {
            let text = format!(
                "The manifests have more than {MAX_RESPONSE_SIZE} bytes in total: request fewer images"
            );
            return Err(Failure::new(Exception::LimitExceeded, text));
        }
        call.use_cases().record_pull(&call.caller, &repository, &digest).map_err(server_failure)?;
        let (tag, media_type) = (id.optional_text("imageTag"), &image.manifest.media_type);
        images.push(image_output(call, &name, &digest, tag, content, media_type)?);
    }
    Ok(Output::new().with_list("images", images).with_list("failures", failures))
}

/// Returns the reason if the repository's gate denies pulls of the image.
async fn gate_refusal(
    call: &EcrRequest<'_>,
    repository: &RepositoryId,
    digest: &Digest,
) -> EcrResult<Option<String>> {
    let registry = call.use_cases();
    let decision = registry.check_image(repository, digest).await.map_err(server_failure)?;
    let Some(decision) = decision else { return Ok(None) };
    registry.scan_for_gate(repository, &decision).await;
    if decision.reasons.is_empty() {
        return Ok(None);
    }
    registry.gates.record_violation(repository, digest, &decision, decision.is_allowed());
    Ok((!decision.is_allowed()).then(|| decision.to_string()))
}

/// Builds an `Image`.
pub(super) fn image_output(
    call: &EcrRequest<'_>,
    repository: &RepositoryName,
    digest: &Digest,
    tag: Option<&str>,
    content: Vec<u8>,
    media_type: &str,
) -> EcrResult<Output> {
    let content = String::from_utf8(content).map_err(|_| Failure::server())?;
    Ok(call
        .repository_output(repository)
        .with("repositoryType", call.repository_type())
        .with("imageId", image_id::output(digest, tag))
        .with("imageManifest", content)
        .with("imageManifestMediaType", media_type))
}

/// `BatchDeleteImage`: deletes tags and images one after the other. Each one is checked when its command is applied.
/// The request may list an index after the images that it contains, as a list of all untagged images can. So images
/// that an index still needs are tried again.
pub(super) async fn batch_delete(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    tokio::task::block_in_place(|| authorize_deletion(call, &name))?;
    call.check_exists(&name).await?;
    let (mut deleted, mut failures) = (Vec::new(), Vec::new());
    let mut ids: Vec<_> = call.input.structures("imageIds").collect();
    while !ids.is_empty() {
        let (deleted_before, mut contained) = (deleted.len(), Vec::new());
        for id in ids {
            let image = match parse(id) {
                Ok(image) => image,
                Err(failure) => {
                    failures.push(failure.entry(id));
                    continue;
                }
            };
            let result =
                call.use_cases().delete_image(&call.repository_id(&name), image, &call.author()).await;
            match result.map_err(server_failure)? {
                Ok(removed) => deleted.extend(removed),
                Err(refusal @ ImageRefusal::ReferencedByIndex(_)) => contained.push((id, refusal)),
                Err(refusal) => failures.push(image_failure(&refusal)?.entry(id)),
            }
        }
        if deleted.len() == deleted_before {
            for (id, refusal) in contained.drain(..) {
                failures.push(image_failure(&refusal)?.entry(id));
            }
        }
        ids = contained.into_iter().map(|(id, _)| id).collect();
    }
    if !deleted.is_empty() {
        call.use_cases().wait_until_applied().await;
    }
    let ids = deleted.iter().map(|(digest, tag)| image_id::output(digest, tag.as_ref().map(Tag::as_str)));
    Ok(Output::new().with_list("imageIds", ids).with_list("failures", failures))
}

fn image_failure(refusal: &ImageRefusal) -> EcrResult<ImageFailure> {
    match refusal {
        ImageRefusal::NotFound | ImageRefusal::NoRepository => Ok(ImageFailure::not_found()),
        ImageRefusal::TagDoesNotMatchDigest => {
            let reason = "The tag belongs to an image with another digest";
            Ok(ImageFailure::new("ImageTagDoesNotMatchDigest", reason))
        }
        ImageRefusal::ReferencedByIndex(index) => {
            let reason = format!(
                "Requested image referenced by manifest list: [{index}]. Delete the manifest list first, or both in \
                 one request"
            );
            Ok(ImageFailure::new("ImageReferencedByManifestList", reason))
        }
        // ECR has no code for protected images. This one says that the image exists but cannot be used.
        ImageRefusal::Protected => Ok(ImageFailure::new("ImageInaccessible", PROTECTED)),
        _ => Err(Failure::server()),
    }
}

/// `UpdateImageStorageClass`: archives or restores an image.
pub(super) async fn set_storage_class(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    let reader = call.read_existing(&name).await?;
    let id = call.input.structure("imageId");
    let digest = requested_digest(&reader, call, &name, id)?;
    drop(reader);
    let target = match call.input.text("targetStorageClass") {
        "ARCHIVE" => StorageClass::Archived,
        _ => StorageClass::Active,
    };
    let repository = call.repository_id(&name);
    match propose_change(call, ImageCommand::SetStorageClass { repository, digest, target }).await? {
        Response::ImageChanged => {}
        Response::ImageRefused(ImageRefusal::NotFound | ImageRefusal::NoRepository) => {
            return Err(not_found(call, &name, id));
        }
        Response::ImageRefused(ImageRefusal::IndexNotArchived(index)) => {
            let text = format!("The image list {index}, which contains the image, must be archived first");
            return Err(Failure::new(Exception::ImageStorageClassUpdateNotSupported, text));
        }
        Response::ImageRefused(ImageRefusal::Protected) => {
            return Err(Failure::new(Exception::ImageStorageClassUpdateNotSupported, PROTECTED));
        }
        _ => return Err(Failure::server()),
    }
    let id = image_id::output(&digest, id.optional_text("imageTag"));
    Ok(call.repository_output(&name).with("imageId", id).with("imageStatus", status(target)))
}

/// Proposes a change of an image, with the caller as its author.
pub(super) async fn propose_change(call: &EcrRequest<'_>, command: ImageCommand) -> EcrResult<Response> {
    let command = Command::Image(Box::new(command)).with_author(call.author());
    call.use_cases().metadata.propose(command).await.map_err(server_failure)
}

pub(super) fn status(class: StorageClass) -> &'static str {
    match class {
        StorageClass::Active => "ACTIVE",
        StorageClass::Archived => "ARCHIVED",
    }
}
