//! `GET /v2/<name>/tags/list`.

use axum::http::StatusCode;
use member::authority::edge::CutOff;
use proto::name::{RepositoryName, Tag};
use serde_json::json;
use upstream::{Freshness, LIST_TIMEOUT, upstream_of};

use super::error::{Code, OciError, OciResult};
use super::image_error::{self, client_error};
use super::reply;
use super::request::OciRequest;
use super::upstream::{FORWARD_MARGIN, first_route, forward_to, wants_newest};
use crate::images::{self, Fetcher, ImageError, Route};

pub(super) async fn list(request: &OciRequest<'_>, name: &RepositoryName) -> OciResult {
    let query = request.query();
    let limit = query.page_size()?;
    let (upstreams, repository, after) =
        (request.state.images.upstreams(), request.repository(name), query.get("last"));
    let own = |freshness| {
        let listed = store::tag_list::tags(upstreams.store(), &repository, after, limit);
        async move { Ok::<_, OciError>(listed.await?.map(|page| (page, freshness))) }
    };
    let route = first_route(request, &repository)?;
    let found = match upstream_of(upstreams.store(), &repository)?.filter(|_| route != Route::Stored) {
        // A caller that may only pull what is cached gets the cached tags.
        Some(upstream)
            if images::may_fetch(&request.actor(), &repository, &upstream).map_err(|error| {
                image_error::convert(request, name, error.into(), OciError::no_such_manifest)
            })? =>
        {
            let forwarded = async {
                match images::fetcher(upstreams.store(), &repository, route)? {
                    Fetcher::Other(node) => {
                        Ok::<_, ImageError>(forward_to(request, node, request.parts).await?)
                    }
                    Fetcher::CutOff => Err(CutOff.into()),
                    Fetcher::ThisNode | Fetcher::Failed | Fetcher::Denied => Ok(None),
                }
            };
            match tokio::time::timeout(LIST_TIMEOUT + FORWARD_MARGIN, forwarded).await {
                Ok(Ok(Some(response))) => return Ok(response),
                Ok(Ok(None)) => {
                    let newest = wants_newest(request);
                    let listed =
                        upstream::tag_list::tags(upstreams, &repository, &upstream, after, limit, newest)
                            .await;
                    listed.map_err(|error| client_error(&error))?
                }
                Ok(Err(_)) | Err(_) => {
                    let unreachable = || OciError::unavailable("the upstream registry cannot be reached");
                    Some(own(Freshness::Stale(None)).await?.ok_or_else(unreachable)?)
                }
            }
        }
        _ => own(Freshness::Current).await?,
    };
    let (page, freshness) = found.ok_or_else(|| OciError::new(Code::NameUnknown, "no such repository"))?;
    let tags: Vec<&str> = page.items.iter().map(Tag::as_str).collect();
    let mut response = reply::json(StatusCode::OK, json!({"name": name.as_str(), "tags": tags}).to_string());
    if let (true, Some(last)) = (page.more, tags.last()) {
        let path = format!("/v2/{name}/tags/list");
        reply::link_next_page(&mut response, &path, &[("n", &limit.to_string()), ("last", last)]);
    }
    if let Freshness::Stale(age) = freshness {
        reply::mark_stale(&mut response, age);
    }
    Ok(response)
}
