//! `/api/v1/sbom`: the bill of materials of an image, in a standard format. It can also be attached to the image.

use axum::Json;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use proto::admin::scan::{Attached, SbomFormat, SbomRequest};
use proto::digest::Digest;
use scanner::{Format, sbom};
use serde_json::Value;

use super::admin_state::AdminState;
use super::names::{AuthorizedImage, find_image};
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonBody, JsonResponse};
use super::scans::only_image;

async fn sbom_document(
    admin: &AdminState,
    (repository, digest): &(RepositoryId, Digest),
    format: Format,
) -> AdminResult<Value> {
    // Only jobs read layers, so the image must have been scanned.
    let scan = state::image::scan(&admin.metadata.read_local()?, repository, digest)?;
    if scan.and_then(|scan| scan.ended).is_none() {
        return Err(AdminError::NotFound("the image was not scanned yet: scan it with `shoal scan run`"));
    }
    let inventory = admin.registry.inventory(repository, digest).await?.map_err(AdminError::conflict)?;
    Ok(tokio::task::block_in_place(|| sbom(format, repository.name.as_str(), digest, &inventory)))
}

/// Finds an image whose layers the caller may read, because the document shows what they contain.
async fn find_readable(admin: &AdminRequest, request: &SbomRequest) -> AdminResult<(RepositoryId, Digest)> {
    let AuthorizedImage { repository, digest, .. } =
        find_image(admin, "ecr:BatchGetImage", request.registry.as_deref(), &request.image).await?;
    admin.authorize_repository(&repository, "ecr:GetDownloadUrlForLayer").await?;
    let digest = only_image(&admin.metadata.read_local()?, &repository, &digest)?;
    Ok((repository, digest))
}

fn format(format: SbomFormat) -> Format {
    match format {
        SbomFormat::Spdx => Format::Spdx,
        SbomFormat::CycloneDx => Format::CycloneDx,
    }
}

/// `GET /api/v1/sbom`.
pub(crate) async fn show(admin: AdminRequest) -> JsonResponse<Value> {
    let query: SbomRequest = admin.query()?;
    let image = find_readable(&admin, &query).await?;
    Ok(Json(sbom_document(&admin, &image, format(query.format)).await?))
}

/// `POST /api/v1/sbom`: stores the document as a referrer of the image.
pub(super) async fn attach(admin: AdminRequest, request: JsonBody<SbomRequest>) -> JsonResponse<Attached> {
    let Json(request) = request?;
    let image = find_readable(&admin, &request).await?;
    let by = admin.authorize_repository(&image.0, "ecr:PutImage").await?.caller;
    let format = format(request.format);
    let bytes = sbom_document(&admin, &image, format).await?.to_string().into_bytes();
    let (repository, subject) = &image;
    let (by, media_type) = (admin.connection.author(&by), format.media_type());
    let attached = admin.registry.attach(repository, subject, (media_type, None), bytes.into(), &by).await;
    match attached? {
        Ok(digest) => Ok(Json(Attached { digest: digest.to_string() })),
        Err(refusal) => Err(AdminError::conflict(refusal)),
    }
}
