//! ListImageReferrers.

use cluster_core::record::StorageClass;
use cluster_core::state;
use proto::digest::Digest;
use proto::ecr::Output;
use serde_json::{Map, Value};

use super::failure::{EcrResult, server_failure};
use super::image;
use super::request::EcrRequest;

const DEFAULT_PAGE_SIZE: i64 = 20;
/// Maximum size of all annotations in a response, in bytes.
const MAX_RESPONSE_SIZE: usize = 4 << 20;

/// Returns the referrers of an image. The list is empty if the image does not exist.
pub(super) async fn list(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    call.check_exists(&name).await?;
    let subject: Digest = call.input.structure("subjectId").parse("imageDigest")?;
    let filter = call.input.optional_structure("filter");
    let types: Vec<&str> = filter.map(|filter| filter.texts("artifactTypes").collect()).unwrap_or_default();
    let status = filter.and_then(|filter| filter.optional_text("artifactStatus")).unwrap_or("ACTIVE");
    let subject_text = subject.to_string();
    let token_scope: Vec<&str> =
        [name.as_str(), &subject_text, status].into_iter().chain(types.clone()).collect();
    let tokens = call.page_tokens(&token_scope);
    let after: Option<Digest> = call.parse_position(&tokens)?;
    let (registry, repository) = (call.use_cases(), call.repository_id(&name));
    // `Registry::referrers` can filter by one artifact type only. Several types are filtered here.
    let only = if let [one] = types.as_slice() { Some((*one).to_owned()) } else { None };
    let page = registry.referrers(&repository, &subject, only, after, MAX_RESPONSE_SIZE).await;
    let (rows, mut next) = page.map_err(server_failure)?;
    let limit = call.limit(DEFAULT_PAGE_SIZE);
    if rows.len() > limit {
        next = rows.get(limit - 1).map(|(digest, _)| *digest);
    }
    let reader = call.read_local()?;
    let mut referrers = Vec::new();
    for (digest, row) in rows.into_iter().take(limit) {
        let is_wanted =
            types.is_empty() || row.artifact_type.as_deref().is_some_and(|kind| types.contains(&kind));
        let image = state::image::image(&reader, &repository, &digest).map_err(server_failure)?;
        let class = image.map_or(StorageClass::Active, |image| image.state.class);
        if !is_wanted || (status != "ANY" && status != image::status(class)) {
            continue;
        }
        let annotations: Map<String, Value> =
            row.annotations.into_iter().map(|(key, value)| (key, value.into())).collect();
        referrers.push(
            Output::new()
                .with("digest", digest.to_string())
                .with("mediaType", row.media_type)
                .with("size", row.size)
                .with("artifactType", row.artifact_type)
                .with("annotations", (!annotations.is_empty()).then_some(annotations))
                .with("artifactStatus", image::status(class)),
        );
    }
    let next = next.map(|last| tokens.encode(&last.to_string()));
    Ok(Output::new().with_list("referrers", referrers).with("nextToken", next))
}
