//! `/`: the state of the cluster, problems with their remedies, the user's pushes, totals, how to push, and the last changes.

use ::console::frame::Section;
use ::console::pages::{ExpiringToken, OverviewFacts, OverviewPage};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::Action;
use control::access::iam::personal_token;
use control::images::recent_pushes::{self, Limits};
use control::nodes::status::obstacles;
use control::{Result, events, repositories, scans};
use proto::admin::finding_totals::FindingTotals;
use proto::admin::repositories::{RepositoryList, RepositoryListQuery};

use super::reply;
use super::request::PageRequest;

/// Number of changes on the page.
const CHANGES: usize = 8;
/// Number of pushes in each list.
const PUSHES: usize = 5;
/// Time before the end of a personal token from which the page names it: five days. The shortest token has seven.
const TOKEN_WARNING_MS: u64 = 5 * 24 * 3600 * 1000;
/// Maximum number of repositories whose sizes are added up for a user who may not see the usage.
const MAX_REPOSITORIES: usize = 200;
/// Maximum number of pages of 500 scans that are counted.
const MAX_SCAN_PAGES: usize = 20;

pub(super) async fn show(request: &PageRequest) -> Result<Response> {
    let may_see_status = request.actor.may_on_cluster(Action::ReadMetrics)?;
    let status = if may_see_status { Some(request.cluster_status().await?) } else { None };
    let events = if request.actor.may_on_cluster(Action::ReadAudit)? {
        Some(events::newest(request.control(), &request.actor, &request.registry, None, CHANGES)?.events)
    } else {
        None
    };
    // Observing the obstacles to readiness again could take seconds while there is no quorum.
    let obstacles = match &status {
        Some(status) => status.not_ready.clone(),
        None => obstacles(&request.state.monitors).await,
    };
    // The page must show the problems of a cluster that cannot compute these figures.
    let usage = if may_see_status { request.usage(None, None).await.ok() } else { None };
    let repositories = if may_see_status { None } else { own_repositories(request).await.ok() };
    let findings = if events.is_some() && obstacles.is_empty() {
        request.state.findings.get(request.registry.clone(), count_findings(request)).await.ok()
    } else {
        None
    };
    // The last changes have the pushes of others.
    let limits = Limits { own: PUSHES, of_others: if events.is_some() { 0 } else { PUSHES } };
    let pushes = recent_pushes::list(request.control(), &request.actor, &request.registry, limits).await?;
    let facts = OverviewFacts {
        pushes: &pushes,
        tokens: &expiring_tokens(request).await.unwrap_or_default(),
        usage: usage.as_deref(),
        repositories: repositories.as_ref(),
        findings: findings.as_deref(),
        obstacles: &obstacles,
        last_health: request.state.monitors.problems.last_health(),
        status: status.as_deref(),
        events: events.as_deref(),
        address: &request.address,
        now_ms: request.now_ms(),
    };
    let frame = request.frame_with_status(Section::Overview, facts.status)?;
    let page = OverviewPage::new(request.with_example(frame)?, &facts);
    Ok(reply::html(StatusCode::OK, render(&page)))
}

async fn expiring_tokens(request: &PageRequest) -> Result<Vec<ExpiringToken>> {
    let tokens = personal_token::list(request.control(), &request.actor).await?;
    let ends = tokens.into_iter().filter(|token| !token.is_expired);
    let ends = ends.filter_map(|token| Some(ExpiringToken { ends_ms: token.expires_ms?, name: token.name }));
    Ok(ends.filter(|token| token.ends_ms < request.now_ms() + TOKEN_WARNING_MS).collect())
}

async fn own_repositories(request: &PageRequest) -> Result<RepositoryList> {
    let query = RepositoryListQuery {
        registry: request.registry_name(),
        prefix: None,
        contains: None,
        after: None,
        limit: Some(MAX_REPOSITORIES),
    };
    repositories::list(request.control(), &request.actor, query).await
}

async fn count_findings(request: &PageRequest) -> Result<FindingTotals> {
    let (mut totals, mut after, registry) = (FindingTotals::default(), None, request.registry.to_string());
    for _ in 0..MAX_SCAN_PAGES {
        let page = scans::list(request.control(), &request.actor, scans::PageQuery { after }).await?;
        page.scans.iter().filter(|scan| scan.registry == registry).for_each(|scan| totals.add(scan));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    totals.is_partial = after.is_some();
    Ok(totals)
}
