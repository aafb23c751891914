//! `GET /v2/_catalog`: lists the repositories of the registry.
//!
//! A caller that may list the whole registry sees all names, as with ECR's DescribeRepositories. Every other caller
//! with a login sees the repositories for which it has that action.

use auth::authorizer::AccessResult;
use axum::http::StatusCode;
use cluster::ReadError;
use cluster_core::access::Action;
use cluster_core::state::Page;
use cluster_core::state::repository::NameSearch;
use proto::name::RepositoryName;
use serde_json::json;
use store::pull::repositories;

use super::error::{OciError, OciResult};
use super::reply;
use super::request::OciRequest;

pub(super) async fn list(request: &OciRequest<'_>) -> OciResult {
    let query = request.query();
    let limit = query.page_size()?;
    let page = if request.check(Action::ListCatalog, None)? == AccessResult::Allowed {
        repositories(request.state.images.store(), &request.registry_id, query.get("last"), limit).await?
    } else {
        visible_page(request, query.get("last"), limit).await?
    };
    let names: Vec<&str> = page.items.iter().map(RepositoryName::as_str).collect();
    let mut response = reply::json(StatusCode::OK, json!({"repositories": names}).to_string());
    if let (true, Some(last)) = (page.more, names.last()) {
        reply::link_next_page(&mut response, "/v2/_catalog", &[("n", &limit.to_string()), ("last", last)]);
    }
    Ok(response)
}

async fn visible_page(
    request: &OciRequest<'_>,
    after: Option<&str>,
    limit: usize,
) -> OciResult<Page<RepositoryName>> {
    let OciRequest { state: api, registry_id, identity, connection, .. } = request;
    let reader = api.images.store().state_for_names().await?;
    let all = NameSearch { prefix: "", substring: "", after, limit };
    let search =
        || api.authorizer.visible_repositories(&reader, identity, (*connection).into(), registry_id, all);
    tokio::task::block_in_place(search).map_err(ReadError::from)?.ok_or_else(|| {
        OciError::unavailable(
            "the search for the repositories that you may see took too long: try again, or ask for the action \
             ecr:DescribeRepositories on the resource *",
        )
    })
}
