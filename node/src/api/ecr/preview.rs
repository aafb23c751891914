//! Previews of lifecycle policies: StartLifecyclePolicyPreview, GetLifecyclePolicyPreview.

use cluster_core::command::image::ImageIdentifier;
use cluster_core::key::RepositoryId;
use control::images::records::ImageCursor;
use control::lifecycle::preview::{self, Outcome, Row};
use proto::digest::Digest;
use proto::ecr::{Exception, Failure, Output};
use proto::lifecycle::Action;
use proto::name::Tag;

use super::failure::EcrResult;
use super::request::EcrRequest;
use super::{cursor, image_id};

const DEFAULT_PAGE_SIZE: i64 = 100;

/// `StartLifecyclePolicyPreview`.
pub(super) async fn start(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, text) = (call.repository()?, call.input.optional_text("lifecyclePolicyText"));
    let policy = call.run(preview::start(call.control, &call.actor, &repository, text)).await?;
    let missing = || Failure::lifecycle_policy_not_found(&repository.name, &call.registry.account);
    Ok(call
        .repository_output(&repository.name)
        .with("lifecyclePolicyText", policy.ok_or_else(missing)?)
        .with("status", "IN_PROGRESS"))
}

/// `GetLifecyclePolicyPreview`.
pub(super) async fn get(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    let cache = &call.state.services.previews;
    let Some(result) = call.run(preview::get(call.control, &call.actor, cache, &repository)).await? else {
        let text = format!(
            "There is no lifecycle policy preview for the repository with name '{}' in the registry with id '{}'",
            repository.name, call.registry.account
        );
        return Err(Failure::new(Exception::LifecyclePolicyPreviewNotFound, text));
    };
    let filter = PageFilter::read(call, &repository, result.started_index)?;
    let output = call.repository_output(&repository.name).with("lifecyclePolicyText", result.policy);
    Ok(match result.outcome {
        Outcome::Complete(rows) => filter.add_page(call, &rows, output.with("status", "COMPLETE")),
        Outcome::Expired => output.with("status", "EXPIRED"),
        Outcome::Failed => output.with("status", "FAILED"),
    })
}

struct PageFilter {
    /// Some(true): only tagged images. Some(false): only untagged ones.
    tagged: Option<bool>,
    /// Only the images with these names.
    images: Option<Vec<ImageIdentifier>>,
    after: Option<(u64, Digest)>,
    /// Values that make page tokens invalid for other previews and filters.
    token_scope: [String; 3],
}

impl PageFilter {
    fn read(call: &EcrRequest<'_>, repository: &RepositoryId, started: u64) -> EcrResult<Self> {
        let filter = call.input.optional_structure("filter");
        let tags = filter.and_then(|filter| filter.optional_text("tagStatus")).unwrap_or_default();
        let tagged = match tags {
            "TAGGED" => Some(true),
            "UNTAGGED" => Some(false),
            _ => None,
        };
        let token_scope = [repository.name.to_string(), started.to_string(), tags.to_owned()];
        if call.input.has("imageIds") {
            if call.input.has("nextToken") || call.input.has("maxResults") {
                let reason = "cannot be combined with imageIds";
                return Err(Failure::invalid_parameter("nextToken", reason));
            }
            let images =
                call.input.structures("imageIds").map(image_id::parse_required).collect::<Result<_, _>>()?;
            return Ok(Self { tagged, images: Some(images), after: None, token_scope });
        }
        let position = call.position(&call.page_tokens(&token_scope.each_ref().map(String::as_str)))?;
        let after = position.map(|text| cursor::image_from_text(&text)).transpose()?;
        let after = after.map(|after| (after.pushed_ms, after.digest));
        Ok(Self { tagged, images: None, after, token_scope })
    }

    /// Adds the requested rows, and the totals of all rows.
    fn add_page(&self, call: &EcrRequest<'_>, rows: &[Row], output: Output) -> Output {
        let archived = rows.iter().filter(|row| row.action == Action::Archive).count();
        let mut summary = Output::new().with("expiringImageTotalCount", rows.len() - archived);
        if archived > 0 {
            let count = Output::new().with("targetStorageClass", "ARCHIVE").with("imageTotalCount", archived);
            summary = summary.with_list("transitioningImageTotalCounts", [count]);
        }
        let output = output.with("summary", summary);
        let matches_tags = |row: &&Row| self.tagged.is_none_or(|tagged| tagged != row.tags.is_empty());
        if let Some(images) = &self.images {
            let shown =
                rows.iter().filter(matches_tags).filter(|row| images.iter().any(|name| row.has_name(name)));
            return output.with_list("previewResults", shown.map(row_output));
        }
        let start = self.after.map_or(0, |after| rows.partition_point(|row| row.sort_key() <= after));
        let limit = call.limit(DEFAULT_PAGE_SIZE);
        let mut shown: Vec<&Row> = rows[start..].iter().filter(matches_tags).take(limit + 1).collect();
        let has_more = shown.len() > limit;
        shown.truncate(limit);
        let token_scope = self.token_scope.each_ref().map(String::as_str);
        let next = shown.last().filter(|_| has_more).map(|last| {
            let (pushed_ms, digest) = last.sort_key();
            call.page_tokens(&token_scope).encode(&cursor::image_to_text(&ImageCursor { pushed_ms, digest }))
        });
        output.with_list("previewResults", shown.into_iter().map(row_output)).with("nextToken", next)
    }
}

/// Builds a `LifecyclePolicyPreviewResult`.
fn row_output(row: &Row) -> Output {
    let action = match row.action {
        Action::Expire => Output::new().with("type", "EXPIRE"),
        Action::Archive => Output::new().with("type", "TRANSITION").with("targetStorageClass", "ARCHIVE"),
    };
    let tags: Vec<&str> = row.tags.iter().map(Tag::as_str).collect();
    Output::new()
        .with("imageTags", (!tags.is_empty()).then_some(tags))
        .with("imageDigest", row.digest.to_string())
        .with_time("imagePushedAt", row.pushed_ms)
        .with("action", action)
        .with("appliedRulePriority", row.priority)
        .with("storageClass", if row.is_archived { "ARCHIVE" } else { "STANDARD" })
}
