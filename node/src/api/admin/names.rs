//! Parameters that many requests have: pages, and the names of repositories and images.

use cluster_core::key::RepositoryId;
use cluster_core::state;
use node_core::auth::Identity;
use proto::digest::Digest;
use proto::name::{Reference, Tag};
use serde::Deserialize;

use super::admin_state::refuse_host;
use super::problem::{AdminError, AdminResult};
use super::request::AdminRequest;

const DEFAULT_PAGE_SIZE: usize = 100;
const MAX_PAGE_SIZE: usize = 1000;

pub(super) const NO_IMAGE: AdminError =
    AdminError::NotFound("there is no such image, or it cannot be pulled");

pub(super) const NO_REPOSITORY: AdminError =
    AdminError::NotFound("there is no such repository: `shoal repo list` shows all");

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PageQuery {
    /// Last item of the page before.
    pub(super) after: Option<String>,
}

pub(super) fn page_size(limit: Option<usize>) -> AdminResult<usize> {
    match limit {
        None => Ok(DEFAULT_PAGE_SIZE),
        Some(limit) if (1..=MAX_PAGE_SIZE).contains(&limit) => Ok(limit),
        Some(limit) => Err(AdminError::Invalid(format!("limit is {limit}: use 1 to {MAX_PAGE_SIZE}"))),
    }
}

pub(super) fn tag_names(tags: &[Tag]) -> Vec<String> {
    tags.iter().map(ToString::to_string).collect()
}

/// Splits an image name into the repository and the tag or digest. If it has both, the digest is used.
pub(super) fn parse_image_name(text: &str) -> AdminResult<(&str, Option<Reference>)> {
    refuse_host(text)?;
    let (name, reference) = match text.split_once('@').or_else(|| text.split_once(':')) {
        Some((name, reference)) => {
            let name = name.split(':').next().unwrap_or_default();
            (name, Some(reference.parse().map_err(AdminError::invalid)?))
        }
        None => (text, None),
    };
    Ok((name, reference))
}

/// Like [`parse_image_name`], for requests that need a tag or a digest.
pub(super) fn parse_image_reference(text: &str) -> AdminResult<(&str, Reference)> {
    let (name, reference) = parse_image_name(text)?;
    Ok((name, reference.ok_or_else(|| AdminError::invalid("which image? Add :TAG or @DIGEST"))?))
}

pub(super) struct AuthorizedImage {
    pub(super) repository: RepositoryId,
    pub(super) digest: Digest,
    /// Identity of the caller.
    pub(super) identity: Identity,
}

/// Returns the named image. Checks first whether the caller may run the ECR action `action` on its repository, so that
/// others cannot find out whether the image exists.
pub(super) async fn find_image(
    admin: &AdminRequest,
    action: &str,
    registry: Option<&str>,
    name: &str,
) -> AdminResult<AuthorizedImage> {
    let (name, reference) = parse_image_reference(name)?;
    let repository = admin.repository(registry, name)?;
    let identity = admin.authorize_repository(&repository, action).await?;
    let digest = match reference {
        Reference::Digest(digest) => digest,
        Reference::Tag(tag) => {
            let record = state::tag::tag(&admin.read().await?, &repository, &tag)?;
            record.ok_or(NO_IMAGE)?.digest
        }
    };
    Ok(AuthorizedImage { repository, digest, identity })
}
