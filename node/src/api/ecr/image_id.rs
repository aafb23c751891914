//! Parses `ImageIdentifier`.

use cluster_core::command::image::ImageIdentifier;
use proto::digest::Digest;
use proto::ecr::{Failure, Input, Output};
use proto::name::Tag;

use super::failure::EcrResult;
use super::request::EcrRequest;

/// Amazon's exact message for a malformed digest. Scripts match on it.
const NO_DIGEST: &str =
    "Invalid request parameters: image digest should satisfy the regex '[a-zA-Z0-9-_+.]+:[a-fA-F0-9]+'";

/// Failure of one item in a batch: an `ImageFailureCode` and a message.
pub(super) struct ImageFailure {
    code: &'static str,
    reason: String,
}

impl ImageFailure {
    pub(super) fn new(code: &'static str, reason: impl Into<String>) -> Self {
        Self { code, reason: reason.into() }
    }

    pub(super) fn not_found() -> Self {
        Self::new("ImageNotFound", "Requested image not found")
    }

    /// Builds an entry of `failures`.
    pub(super) fn entry(self, id: &Input<'_>) -> Output {
        let id = Output::new()
            .with("imageDigest", id.optional_text("imageDigest"))
            .with("imageTag", id.optional_text("imageTag"));
        Output::new().with("imageId", id).with("failureCode", self.code).with("failureReason", self.reason)
    }
}

/// Builds an `ImageIdentifier`.
pub(super) fn output(digest: &Digest, tag: Option<&str>) -> Output {
    Output::new().with("imageDigest", digest.to_string()).with("imageTag", tag)
}

/// Parses an `ImageIdentifier`.
pub(super) fn parse(id: &Input<'_>) -> Result<ImageIdentifier, ImageFailure> {
    let digest = id.optional_text("imageDigest").map(str::parse::<Digest>).transpose();
    let digest = digest.map_err(|error| {
        let text = id.optional_text("imageDigest").unwrap_or_default();
        let reason = if has_digest_form(text) { error.to_string() } else { NO_DIGEST.to_owned() };
        ImageFailure::new("InvalidImageDigest", reason)
    })?;
    let tag = id.optional_text("imageTag").map(str::parse::<Tag>).transpose();
    let tag = tag.map_err(|error| ImageFailure::new("InvalidImageTag", error.to_string()))?;
    match (digest, tag) {
        (Some(digest), None) => Ok(ImageIdentifier::Digest(digest)),
        (None, Some(tag)) => Ok(ImageIdentifier::Tag(tag)),
        (Some(digest), Some(tag)) => Ok(ImageIdentifier::DigestAndTag(digest, tag)),
        (None, None) => {
            let reason = "Invalid request parameters: both tag and digest cannot be null";
            Err(ImageFailure::new("MissingDigestAndTag", reason))
        }
    }
}

/// Returns whether the text matches the expression in [`NO_DIGEST`].
fn has_digest_form(text: &str) -> bool {
    text.split_once(':').is_some_and(|(algorithm, hash)| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_+.".contains(&byte);
        let is_hash = !hash.is_empty() && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_hash && !algorithm.is_empty() && algorithm.bytes().all(is_allowed)
    })
}

/// Like [`parse`], for operations on one image, where an invalid identifier fails the whole request.
pub(super) fn parse_required(id: &Input<'_>) -> EcrResult<ImageIdentifier> {
    parse(id).map_err(|refused| Failure::invalid_parameter("imageId", refused.reason))
}

/// Returns the image in the member `imageId` of the request.
pub(super) fn requested(call: &EcrRequest<'_>) -> EcrResult<ImageIdentifier> {
    parse_required(call.input.structure("imageId"))
}

/// Builds the `ImageIdentifier` of the requested image, which has this digest.
pub(super) fn requested_output(call: &EcrRequest<'_>, digest: &Digest) -> Output {
    output(digest, call.input.structure("imageId").optional_text("imageTag"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_has_an_algorithm_and_a_hash() {
        for good in ["sha256:0aF", "a-b_c+d.e:0"] {
            assert!(has_digest_form(good), "{good}");
        }
        for bad in ["", ":", "sha256", "sha256:", ":0", "sha256:invalid-digest", "sha 256:0", "sha256:0:0"] {
            assert!(!has_digest_form(bad), "{bad}");
        }
    }
}
