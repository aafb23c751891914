//! `?do=copy`: gives an image another tag, or promotes it to another repository, as `shoal image copy` does.

use std::time::Duration;

use ::console::frame::Section;
use ::console::pages::{ChangePage, CopyForm, CopyPage};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::{Error, Result, gates, images, scans};
use proto::admin::gate::GateCheck;
use proto::admin::image::{ImageCopied, ImageCopyRequest};
use proto::admin::scan::ScanRequest;
use proto::ecr::OperationName as Ecr;
use proto::name::{Reference, RepositoryName, Tag};

use super::form::Parameters;
use super::image_name::ImageName;
use super::images::details;
use super::reply;
use super::request::PageRequest;
use crate::api::status_code::status_code;

/// Longest time for which the result of a copy waits for the scan that a gate needs.
const SCAN_TIMEOUT: Duration = Duration::from_secs(5);
const SCAN_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn ask(request: &PageRequest, image: &ImageName) -> Result<Response> {
    let (name, repository) = (image.to_string(), request.query.get("repository").to_owned());
    let tag = match &image.reference {
        Reference::Tag(tag) if repository != image.repository.as_str() => tag.to_string(),
        _ => String::new(),
    };
    let form =
        CopyForm { digest: details(request, &name).await?.image.digest, repository, tag, replaced: None };
    Ok(reply::html(
        StatusCode::OK,
        render(&CopyPage::new(request.frame(Section::Repositories), &name, form, None)),
    ))
}

pub(super) async fn copy(request: &PageRequest, image: &ImageName, sent: &Parameters) -> Result<Response> {
    let (frame, name) = (request.frame(Section::Repositories), image.to_string());
    let text = |field: &str| sent.get(field).trim().to_owned();
    let mut form = CopyForm {
        digest: text("current"),
        repository: text("repository"),
        tag: text("tag"),
        replaced: None,
    };
    match copy_if_confirmed(request, image, &mut form, sent.get("replaced")).await {
        Ok(Some(copied)) => {
            let gate = gate_of(request, &copied).await;
            Ok(reply::html(StatusCode::OK, render(&ChangePage::copied(frame, &copied, gate.as_ref()))))
        }
        Ok(None) => Ok(reply::html(StatusCode::OK, render(&CopyPage::new(frame, &name, form, None)))),
        Err(error) => {
            let page = CopyPage::new(frame, &name, form, Some(&error.to_string()));
            Ok(reply::refusal(status_code(&error), render(&page), error.to_string(), None))
        }
    }
}

/// Returns `None`, and sets `form.replaced`, if the new tag names another image than the user has `confirmed`.
async fn copy_if_confirmed(
    request: &PageRequest,
    image: &ImageName,
    form: &mut CopyForm,
    confirmed: &str,
) -> Result<Option<ImageCopied>> {
    let (control, actor) = (request.control(), &request.actor);
    let repository: RepositoryName = form.repository.parse().map_err(Error::invalid)?;
    if form.tag.is_empty() && repository == image.repository {
        return Err(Error::invalid("give the new tag, such as stable"));
    }
    if !form.tag.is_empty() {
        let tag: Tag = form.tag.parse().map_err(Error::invalid)?;
        let present =
            images::history::replaceable_image(control, actor, &request.repository(&repository), &tag)
                .await?;
        form.replaced = present
            .map(|digest| digest.to_string())
            .filter(|digest| *digest != form.digest && confirmed != format!("{}@{digest}", form.target()));
        if form.replaced.is_some() {
            return Ok(None);
        }
    }
    let from = match form.digest.as_str() {
        "" => image.to_string(),
        digest => format!("{}@{digest}", image.repository),
    };
    let registry = request.registry_name();
    let copy =
        ImageCopyRequest { to_registry: registry.clone(), registry, from, to: form.target(), removes: false };
    images::copy(control, actor, copy).await.map(Some)
}

async fn gate_of(request: &PageRequest, copied: &ImageCopied) -> Option<GateCheck> {
    let name: RepositoryName = copied.image.split(':').next()?.parse().ok()?;
    request.actor.may(Ecr::DescribeImageScanFindings, &request.repository(&name)).ok()?.then_some(())?;
    let query = ScanRequest { registry: request.registry_name(), image: format!("{name}@{}", copied.digest) };
    let (control, actor) = (request.control(), &request.actor);
    let first = gates::check(control, actor, query.clone()).await.ok()?;
    if first.reasons.is_empty() {
        return Some(first);
    }
    // The check has requested a scan of the copy, which is quick if the source was scanned.
    let scan_ends = async {
        while scans::findings(control, actor, query.clone())
            .await
            .is_ok_and(|found| found.scan.status == "IN_PROGRESS")
        {
            tokio::time::sleep(SCAN_POLL_INTERVAL).await;
        }
    };
    _ = tokio::time::timeout(SCAN_TIMEOUT, scan_ends).await;
    gates::check(control, actor, query).await.ok()
}
