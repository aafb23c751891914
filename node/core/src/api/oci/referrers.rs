//! `GET /v2/<name>/referrers/<digest>`: lists the manifests that refer to another one.

use std::collections::HashSet;

use axum::http::{HeaderName, StatusCode};
use proto::digest::Digest;
use proto::manifest::OCI_INDEX;
use proto::name::{Reference, RepositoryName};
use proto::referrer::fallback_tag;
use serde_json::{Value, json};

use super::error::{Code, OciError, OciResult};
use super::request::OciRequest;
use super::upstream::UpstreamCheck;
use super::{reply, upstream_referrers};
use crate::registry::ReferrerRow;

/// Size of a page, in bytes. It is large, because some clients ignore `Link` and read only the first page.
const MAX_RESPONSE_SIZE: usize = 4 << 20;

pub(super) async fn list(request: &OciRequest<'_>, name: &RepositoryName, subject: &Digest) -> OciResult {
    let query = request.query();
    let artifact_type = query.get("artifactType").filter(|text| !text.is_empty());
    // A `+` that was not encoded arrives as a space, which no artifact type contains.
    let filter = artifact_type.map(|text| text.replace(' ', "+"));
    let last = query.get("last").map(str::parse::<Digest>).transpose();
    let last = last.map_err(|_| OciError::new(Code::DigestInvalid, "last must be a digest"))?;
    let repository = request.repository(name);
    let registry = &request.state.registry;
    let checked = upstream_referrers::check_referrers(request, name, subject).await?;
    if let UpstreamCheck::Forwarded(response) = checked {
        return Ok(response);
    }
    let (rows, more) =
        registry.referrers(&repository, subject, filter.clone(), last, MAX_RESPONSE_SIZE).await?;
    let mut known: HashSet<Digest> = rows.iter().map(|row| row.0).collect();
    let mut entries: Vec<Value> = rows.into_iter().map(descriptor).collect();
    if last.is_none() {
        let older = fallback_referrers(request, name, subject, filter.as_deref()).await?;
        entries.extend(older.into_iter().filter(|entry| {
            let digest = entry["digest"].as_str().and_then(|text| text.parse().ok());
            digest.is_some_and(|digest| known.insert(digest))
        }));
    }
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
    if let UpstreamCheck::Stale(age, _) = checked {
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

/// Returns the referrers that older clients stored under the fallback tag.
async fn fallback_referrers(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    subject: &Digest,
    filter: Option<&str>,
) -> OciResult<Vec<Value>> {
    let (registry, repository) = (&request.state.registry, request.repository(name));
    let Some(tag) = fallback_tag(subject) else {
        return Ok(Vec::new());
    };
    let found = registry.read_manifest(&repository, &Reference::Tag(tag)).await?;
    let Some((_, content)) = found.filter(|(found, _)| found.media_type == OCI_INDEX) else {
        return Ok(Vec::new());
    };
    let index: Value = serde_json::from_slice(&content).unwrap_or_default();
    let entries = index["manifests"].as_array().cloned().unwrap_or_default();
    let is_wanted = |entry: &Value| filter.is_none() || entry["artifactType"].as_str() == filter;
    Ok(entries.into_iter().filter(is_wanted).collect())
}
