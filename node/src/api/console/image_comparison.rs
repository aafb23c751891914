//! `/repositories/NAME:TAG?view=compare&with=OTHER`: the changes since another image.

use ::console::frame::Section;
use ::console::pages::{ComparedImage, ComparisonPage, PAGE_SIZE, main_tag};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::{Error, Result, images, scans};
use proto::admin::images::{ImageInfo, ImageListQuery};
use proto::admin::scan::ScanRequest;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::name::RepositoryName;

use super::image_name::ImageName;
use super::images::{packages_of, rights, with_platform};
use super::reply;
use super::request::PageRequest;
use crate::api::status_code::status_code;

const NOT_ALLOWED: &str = "you may not see this";

/// Without `with`, compares the image with the one that was pushed before it.
pub(super) async fn show(request: &PageRequest, image: &ImageName) -> Result<Response> {
    let new = read(request, image, request.query.get("platform")).await?;
    let newest = newest_images(request, &image.repository).await?;
    let previous = newest.iter().skip_while(|listed| listed.digest != new.details.image.digest).nth(1);
    let other = request.query.text("with").or_else(|| main_tag(previous?).cloned()).unwrap_or_default();
    let tags = newest.iter().filter_map(|listed| main_tag(listed).cloned()).collect();
    let page = ComparisonPage::new(
        request.frame(Section::Repositories),
        &new.name,
        rights(request, image)?,
        &other,
        tags,
    );
    if other.is_empty() {
        return Ok(reply::html(StatusCode::OK, render(&page)));
    }
    let old = async { read(request, &other_image(image, &other)?, new.platform_name()).await };
    Ok(match old.await {
        Ok(old) if old.platform_name() != new.platform_name() && request.query.get("platform").is_empty() => {
            let new = read(request, image, old.platform_name()).await?;
            reply::html(StatusCode::OK, render(&page.with_images(&old, &new)))
        }
        Ok(old) => reply::html(StatusCode::OK, render(&page.with_images(&old, &new))),
        Err(error) => {
            let reason = error.to_string();
            reply::refusal(status_code(&error), render(&page.with_problem(&reason)), reason, None)
        }
    })
}

/// Leads to the comparison of the two images that are selected in a list. The first one is the newer.
pub(super) fn of_selection(request: &PageRequest, repository: &RepositoryName) -> Result<Response> {
    let [new, old] = request.query.all("image")[..] else {
        return Err(Error::invalid("select exactly two images in the list to compare them"));
    };
    let new: Digest = new.parse().map_err(Error::invalid)?;
    let path = format!("/repositories/{repository}@{new}");
    Ok(reply::redirect(
        &request.frame(Section::Repositories).link(&path, &[("view", "compare"), ("with", old)]),
    ))
}

/// Parses a tag or digest of the same repository, or the whole name of an image.
fn other_image(image: &ImageName, text: &str) -> Result<ImageName> {
    let in_same =
        text.parse().ok().map(|reference| ImageName { repository: image.repository.clone(), reference });
    in_same.or_else(|| ImageName::parse(text)).ok_or_else(|| {
        Error::invalid(
            "name the other image by its tag, such as v1, or with its repository, such as prod/app:v1",
        )
    })
}

async fn newest_images(request: &PageRequest, repository: &RepositoryName) -> Result<Vec<ImageInfo>> {
    if !request.actor.may(Ecr::DescribeImages, &request.repository(repository))? {
        return Ok(Vec::new());
    }
    let query = ImageListQuery {
        registry: request.registry_name(),
        repository: repository.to_string(),
        tagged: Some(true),
        limit: Some(PAGE_SIZE),
        ..ImageListQuery::default()
    };
    Ok(images::list::list(request.control(), &request.actor, query).await?.images)
}

async fn read(request: &PageRequest, image: &ImageName, platform: &str) -> Result<ComparedImage> {
    let (details, platform) = with_platform(request, image, platform).await?;
    let shown = format!("{}@{}", image.repository, platform.as_ref().unwrap_or(&details).image.digest);
    let rights = rights(request, image)?;
    let packages = if rights.may_read_layers {
        packages_of(request, &shown).await.map_err(|error| error.to_string())
    } else {
        Err(NOT_ALLOWED.to_owned())
    };
    let report = if rights.may_read_findings {
        let query = ScanRequest { registry: request.registry_name(), image: shown };
        let result = scans::findings(request.control(), &request.actor, query).await;
        result.map_err(|error| error.to_string()).and_then(|result| {
            result.report.ok_or_else(|| result.scan.description.trim_end_matches('.').to_owned())
        })
    } else {
        Err(NOT_ALLOWED.to_owned())
    };
    Ok(ComparedImage { name: image.to_string(), details, platform, packages, report })
}
