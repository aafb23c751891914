//! ListImageReferrers.

use control::images::records::{self, PageRequest, ReferrerFilter};
use proto::digest::Digest;
use proto::ecr::Output;
use serde_json::{Map, Value};

use super::failure::EcrResult;
use super::image;
use super::request::EcrRequest;

const DEFAULT_PAGE_SIZE: i64 = 20;

/// Returns the referrers of an image. The list is empty if the image does not exist.
pub(super) async fn list(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    let subject: Digest = call.input.structure("subjectId").parse("imageDigest")?;
    let filter = call.input.optional_structure("filter");
    let types: Vec<&str> = filter.map(|filter| filter.texts("artifactTypes").collect()).unwrap_or_default();
    let status = filter.and_then(|filter| filter.optional_text("artifactStatus")).unwrap_or("ACTIVE");
    let subject_text = subject.to_string();
    let token_scope: Vec<&str> =
        [repository.name.as_str(), &subject_text, status].into_iter().chain(types.clone()).collect();
    let tokens = call.page_tokens(&token_scope);
    let page = PageRequest { after: call.parse_position(&tokens)?, limit: call.limit(DEFAULT_PAGE_SIZE) };
    let filter = ReferrerFilter { subject, artifact_types: &types, classes: image::wanted_classes(status) };
    let (rows, next) =
        call.run(records::referrers(call.control, &call.actor, &repository, filter, page)).await?;
    let referrers = rows.into_iter().map(|((digest, row), class)| {
        let annotations: Map<String, Value> =
            row.annotations.into_iter().map(|(key, value)| (key, value.into())).collect();
        Output::new()
            .with("digest", digest.to_string())
            .with("mediaType", row.media_type)
            .with("size", row.size)
            .with("artifactType", row.artifact_type)
            .with("annotations", (!annotations.is_empty()).then_some(annotations))
            .with("artifactStatus", image::status(class))
    });
    let next = next.map(|last| tokens.encode(&last.to_string()));
    Ok(Output::new().with_list("referrers", referrers).with("nextToken", next))
}
