//! The bill of materials of an image, in a standard format. It can also be attached to the image.

use auth::actor::Actor;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use macros::boxed;
use proto::admin::scan::{Attached, SbomFormat, SbomRequest};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use scanner::{Format, sbom};
use serde_json::Value;

use crate::names::{AuthorizedImage, find_image};
use crate::scans::only_image;
use crate::{Control, Error, Result};

async fn sbom_document(
    control: &Control,
    (repository, digest): &(RepositoryId, Digest),
    format: Format,
) -> Result<Value> {
    // Only jobs read layers, so the image must have been scanned.
    let scan = state::image::scan(&control.metadata.read_local()?, repository, digest)?;
    if scan.and_then(|scan| scan.ended).is_none() {
        return Err(Error::NotFound("the image was not scanned yet: scan it with `shoal scan run`"));
    }
    let inventory =
        gates::scan::inventory(&control.gates, repository, digest).await?.map_err(Error::conflict)?;
    Ok(tokio::task::block_in_place(|| sbom(format, repository.name.as_str(), digest, &inventory)))
}

/// Finds an image whose layers the caller may read, because the document shows what they contain.
async fn find_readable(
    control: &Control,
    actor: &Actor,
    request: &SbomRequest,
) -> Result<(RepositoryId, Digest)> {
    let AuthorizedImage { repository, digest } =
        find_image(control, actor, Ecr::BatchGetImage, request.registry.as_deref(), &request.image).await?;
    actor.require(Ecr::GetDownloadUrlForLayer, &repository)?;
    let digest = only_image(&control.metadata.read_local()?, &repository, &digest)?;
    Ok((repository, digest))
}

fn format(format: SbomFormat) -> Format {
    match format {
        SbomFormat::Spdx => Format::Spdx,
        SbomFormat::CycloneDx => Format::CycloneDx,
    }
}

#[boxed]
pub async fn show(control: &Control, actor: &Actor, query: SbomRequest) -> Result<Value> {
    let image = find_readable(control, actor, &query).await?;
    sbom_document(control, &image, format(query.format)).await
}

/// Stores the document as a referrer of the image.
#[boxed]
pub async fn attach(control: &Control, actor: &Actor, request: SbomRequest) -> Result<Attached> {
    let image = find_readable(control, actor, &request).await?;
    actor.require(Ecr::PutImage, &image.0)?;
    let format = format(request.format);
    let bytes = sbom_document(control, &image, format).await?.to_string().into_bytes();
    let (repository, subject) = &image;
    let (by, media_type) = (actor.author(), format.media_type());
    let attached =
        store::system_files::attach(&control.store, repository, subject, media_type, None, bytes.into(), &by)
            .await;
    match attached? {
        Ok(digest) => Ok(Attached { digest: digest.to_string() }),
        Err(refusal) => Err(Error::conflict(refusal)),
    }
}
