//! `/jobs` and `/jobs/NAME`.

use ::console::frame::Section;
use ::console::pages::{JobPage, JobSearchPage, JobsPage, Operation, PAGE_SIZE};
use ::console::{link, render};
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::Action;
use cluster_core::record::Job;
use control::jobs::{self, PageQuery};
use control::{Error, Result};
use proto::admin::job::{JobAction, JobRequest};

use super::request::PageRequest;
use super::{operation, reply};

/// Shows the most important jobs, or those that the parameter `q` finds.
pub(super) async fn list(request: &PageRequest) -> Result<Response> {
    let frame = request.frame(Section::Cluster);
    let (prefix, after) = (request.query.get("q"), request.query.get("after"));
    if prefix.is_empty() {
        let summary = jobs::summary(request.control(), &request.actor).await?;
        return Ok(reply::html(StatusCode::OK, render(&JobsPage::new(frame, &summary, request.now_ms()))));
    }
    let query = PageQuery {
        prefix: Some(prefix.to_owned()),
        after: request.query.text("after"),
        limit: Some(PAGE_SIZE),
    };
    let list = jobs::list(request.control(), &request.actor, query).await?;
    let page = JobSearchPage::new(frame, &list, (prefix, after), request.now_ms());
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) async fn show(request: &PageRequest, job: &Job) -> Result<Response> {
    let (name, frame) = (job.to_string(), request.frame(Section::Cluster));
    let document = jobs::show(request.control(), &request.actor, name).await?;
    let may_change = request.may_change(Action::ManageCluster, request.cluster())?;
    let page = JobPage::new(frame, &document, may_change, operation::done(request), request.now_ms());
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) fn confirm(request: &PageRequest, job: &Job, operation: Operation) -> Result<Response> {
    let name = job.to_string();
    operation::confirm(request, &link::path("/jobs/", &name), &name, operation)
}

pub(super) async fn change(request: &PageRequest, job: &Job, operation: Operation) -> Result<Response> {
    let action = match operation {
        Operation::Run => JobAction::Run,
        Operation::Pause => JobAction::Pause,
        Operation::Resume => JobAction::Resume,
        Operation::Cancel => JobAction::Cancel,
        Operation::Drain | Operation::Undrain => {
            return Err(Error::NotFound("there is no such change of a job"));
        }
    };
    let name = job.to_string();
    let path = link::path("/jobs/", &name);
    jobs::change(request.control(), &request.actor, name, JobRequest { action }).await?;
    Ok(operation::show_result(request, &path, operation))
}
