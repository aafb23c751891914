//! Listings: ListImages, DescribeImages, and DescribeImageTags of ecr-public.

use cluster_core::key::RepositoryId;
use control::images::records::{self, Filter, ImageRecord, PageRequest, TaggedImage};
use proto::ecr::{Failure, Output, Service};
use proto::name::Tag;

use super::failure::{EcrResult, display};
use super::request::EcrRequest;
use super::{cursor, image, image_id, scan};

const DEFAULT_PAGE_SIZE: i64 = 100;

/// Returns the filter, and its texts for page tokens. By default, only active images are listed.
fn filter<'a>(call: &'a EcrRequest<'_>) -> (Filter, [&'a str; 2]) {
    let filter = if call.input.may_have("filter") { call.input.optional_structure("filter") } else { None };
    let tags = filter.and_then(|filter| filter.optional_text("tagStatus")).unwrap_or("ANY");
    let status = match call.operation.service() {
        Service::Ecr => filter.and_then(|filter| filter.optional_text("imageStatus")).unwrap_or("ACTIVE"),
        Service::EcrPublic => "ANY",
    };
    let is_tagged = (tags != "ANY").then_some(tags == "TAGGED");
    (Filter { is_tagged, classes: image::wanted_classes(status) }, [tags, status])
}

/// `ListImages`.
pub(super) async fn list(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, (filter, [tags, status])) = (call.repository()?, filter(call));
    let token_scope = [repository.name.as_str(), tags, status];
    let tokens = call.page_tokens(&token_scope);
    let after = call.position(&tokens)?.map(|text| cursor::name_from_text(&text)).transpose()?;
    let page = PageRequest { after, limit: call.limit(DEFAULT_PAGE_SIZE) };
    let (entries, next) =
        call.run(records::names(call.control, &call.actor, &repository, filter, page)).await?;
    let ids =
        entries.iter().map(|entry| image_id::output(&entry.digest, entry.tag.as_ref().map(Tag::as_str)));
    let next = next.map(|after| tokens.encode(&cursor::name_to_text(&after)));
    Ok(Output::new().with_list("imageIds", ids).with("nextToken", next))
}

/// `DescribeImages`: returns the details of the named images, which must all exist, or a page of all images.
pub(super) async fn describe(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    if !call.input.has("imageIds") {
        return image_page(call, &repository).await;
    }
    if call.input.has("nextToken") || call.input.has("maxResults") {
        return Err(Failure::invalid_parameter("nextToken", "cannot be combined with imageIds"));
    }
    let images: Vec<_> =
        call.input.structures("imageIds").map(image_id::parse_required).collect::<Result<_, _>>()?;
    let found = call.run(records::describe(call.control, &call.actor, &repository, &images)).await?;
    let mut details = Vec::new();
    for (id, found) in call.input.structures("imageIds").zip(found) {
        let missing = || Failure::image_not_found(display(id), &repository.name, &call.registry.account);
        details.push(detail(call, &repository, &found.ok_or_else(missing)?));
    }
    Ok(Output::new().with_list("imageDetails", details))
}

async fn image_page(call: &EcrRequest<'_>, repository: &RepositoryId) -> EcrResult<Output> {
    let (filter, [tags, status]) = filter(call);
    let token_scope = [repository.name.as_str(), tags, status];
    let tokens = call.page_tokens(&token_scope);
    let after = call.position(&tokens)?.map(|text| cursor::image_from_text(&text)).transpose()?;
    let page = PageRequest { after, limit: call.limit(DEFAULT_PAGE_SIZE) };
    let (found, next) = call.run(records::page(call.control, &call.actor, repository, filter, page)).await?;
    let next = next.map(|after| tokens.encode(&cursor::image_to_text(&after)));
    let details = found.iter().map(|found| detail(call, repository, found));
    Ok(Output::new().with_list("imageDetails", details).with("nextToken", next))
}

/// Builds an `ImageDetail`.
fn detail(call: &EcrRequest<'_>, repository: &RepositoryId, found: &ImageRecord) -> Output {
    let (manifest, state) = (&found.image.manifest, &found.image.state);
    let names: Vec<&str> = found.tags.iter().map(Tag::as_str).collect();
    let output = call
        .repository_output(&repository.name)
        .with("imageDigest", found.digest.to_string())
        .with("imageTags", (!names.is_empty()).then_some(names))
        .with("imageSizeInBytes", found.size_bytes)
        .with_time("imagePushedAt", manifest.pushed_ms)
        .with("imageManifestMediaType", manifest.media_type.as_str())
        .with("artifactMediaType", manifest.artifact_type.as_deref())
        .with("subjectManifestDigest", manifest.subject.map(|subject| subject.to_string()));
    if call.operation.service() == Service::EcrPublic {
        return output.with("repositoryType", call.repository_type()).with("imageStatus", "ACTIVE");
    }
    let output = match &found.scan {
        Some((scan, frequency)) => scan::summary(output, scan, *frequency),
        None => output,
    };
    output
        .with_time("lastRecordedPullTime", state.last_pull_ms)
        .with("imageStatus", image::status(state.class))
        .with_time("lastArchivedAt", state.archived_ms)
        .with_time("lastActivatedAt", state.activated_ms)
}

/// `DescribeImageTags`.
pub(super) async fn describe_tags(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    let token_scope = [repository.name.as_str()];
    let tokens = call.page_tokens(&token_scope);
    let page = PageRequest { after: call.position(&tokens)?, limit: call.limit(DEFAULT_PAGE_SIZE) };
    let (tagged, next) = call.run(records::tags(call.control, &call.actor, &repository, page)).await?;
    let details = tagged.into_iter().map(|TaggedImage { tag, tagged_ms, digest, image, size_bytes }| {
        let image = Output::new()
            .with("imageDigest", digest.to_string())
            .with("imageSizeInBytes", size_bytes)
            .with_time("imagePushedAt", image.manifest.pushed_ms)
            .with("imageManifestMediaType", image.manifest.media_type)
            .with("artifactMediaType", image.manifest.artifact_type)
            .with("imageStatus", "ACTIVE");
        Output::new()
            .with("imageTag", tag.as_str())
            .with_time("createdAt", tagged_ms)
            .with("imageDetail", image)
    });
    Ok(Output::new()
        .with_list("imageTagDetails", details)
        .with("nextToken", next.map(|last| tokens.encode(&last))))
}
