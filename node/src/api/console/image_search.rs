//! `/findings`: all images that have a vulnerability or a package.

use ::console::frame::{Frame, Section};
use ::console::pages::{ImageSearchPage, PAGE_SIZE};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::Result;
use control::scans::search;
use proto::admin::scan::PackageSearch;

use super::reply;
use super::request::PageRequest;

pub(super) async fn show(request: &PageRequest) -> Result<Response> {
    let text = |name| request.query.text(name);
    let search = PackageSearch {
        package: text("package"),
        below: text("below"),
        vulnerability: text("vulnerability"),
        after: text("after"),
        limit: Some(PAGE_SIZE),
    };
    let hits = if search.package.is_none() && search.vulnerability.is_none() {
        None
    } else {
        Some(search::find_for_page(request.control(), &request.actor, &search).await?)
    };
    let subject = search.vulnerability.as_deref().or(search.package.as_deref()).unwrap_or_default();
    let frame = Frame { search: subject.to_owned(), ..request.frame(Section::Overview) };
    let page = ImageSearchPage::new(frame, &search, hits.as_ref(), &request.registry.to_string());
    Ok(reply::html(StatusCode::OK, render(&page)))
}
