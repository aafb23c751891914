//! `GET /v2/<name>/referrers/<digest>`: lists the manifests that refer to another one.

use ::upstream::Freshness;
use axum::http::{HeaderName, StatusCode};
use proto::digest::Digest;
use proto::manifest::OCI_INDEX;
use proto::name::RepositoryName;
use serde_json::{Value, json};
use store::ReferrerRow;

use super::error::{Code, OciError, OciResult};
use super::request::OciRequest;
use super::upstream::{self, Forwarded};
use super::{image_error, reply};
use crate::images::{self, Answer, ReferrerList, ReferrerQuery};

pub(super) async fn list(request: &OciRequest<'_>, name: &RepositoryName, subject: &Digest) -> OciResult {
    let query = request.query();
    let artifact_type = query.get("artifactType").filter(|text| !text.is_empty());
    // A `+` that was not encoded arrives as a space, which no artifact type contains.
    let filter = artifact_type.map(|text| text.replace(' ', "+"));
    let last = query.get("last").map(str::parse::<Digest>).transpose();
    let last = last.map_err(|_| OciError::new(Code::DigestInvalid, "last must be a digest"))?;
    let repository = request.repository(name);
    let upstreams = request.state.images.upstreams();
    let (actor, failed) =
        (request.actor(), |error| image_error::convert(request, name, error, OciError::no_such_manifest));
    let mut query = ReferrerQuery {
        subject: *subject,
        artifact_type: filter.clone(),
        after: last,
        wants_newest: upstream::wants_newest(request),
        route: upstream::first_route(request, &repository)?,
    };
    let ReferrerList { rows, next: more, freshness } = loop {
        let forward =
            match images::referrers(upstreams, &actor, &repository, query.clone()).await.map_err(failed)? {
                Answer::Here(list) => break list,
                Answer::Forward(forward) => forward,
            };
        match upstream::forward(request, &repository, None, forward).await.map_err(failed)? {
            Forwarded::Answered(response) => return Ok(response),
            Forwarded::Failed(route) => query.route = route,
        }
    };
    let entries: Vec<Value> = rows.into_iter().map(descriptor).collect();
    let index = json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": entries});
    let mut response = reply::document(StatusCode::OK, OCI_INDEX, index.to_string());
    if filter.is_some() {
        reply::append_header(&mut response, HeaderName::from_static("oci-filters-applied"), "artifactType");
    }
    if let Some(last) = more {
        let last = last.to_string();
        let filter = filter.iter().map(|kind| ("artifactType", kind.as_str()));
        let parameters: Vec<_> = filter.chain([("last", last.as_str())]).collect();
        reply::link_next_page(&mut response, &format!("/v2/{name}/referrers/{subject}"), &parameters);
    }
    if let Freshness::Stale(age) = freshness {
        reply::mark_stale(&mut response, age);
    }
    Ok(response)
}

fn descriptor((digest, row): ReferrerRow) -> Value {
    let mut entry = json!({"mediaType": row.media_type, "digest": digest.to_string(), "size": row.size});
    if let Some(kind) = row.artifact_type {
        entry["artifactType"] = kind.into();
    }
    if !row.annotations.is_empty() {
        entry["annotations"] = json!(row.annotations);
    }
    entry
}
