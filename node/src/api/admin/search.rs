//! `/api/v1/scans/search`: finds the images that have a package or a vulnerability. A response takes a few seconds at
//! most, and contains the position at which the next request continues.

use std::time::{Duration, Instant};

use advisories::find_packages;
use axum::Json;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use proto::admin::scan::{PackageSearch, SearchHit, SearchHits};
use proto::digest::Digest;
use proto::finding::{Finding, FixState};
use proto::package::ImagePackage;

use super::admin_state::AdminState;
use super::names::tag_names;
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonResponse};
use super::scans::parse_position;
use node_core::registry::scan::index_tags;

/// Scans read from the state at once.
const PAGE_SIZE: usize = 100;
/// Time limit for one response.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// `GET /api/v1/scans/search`.
pub(crate) async fn find(admin: AdminRequest) -> JsonResponse<SearchHits> {
    let search: PackageSearch = admin.query()?;
    if search.package.is_some() == search.vulnerability.is_some() {
        return Err(AdminError::invalid("expected either a package or a vulnerability"));
    }
    // The search includes images of all accounts.
    admin.authorize_cluster(Action::ReadAudit).await?;
    if search.vulnerability.is_some() && admin.registry.advisories().await?.is_none() {
        return Err(AdminError::conflict("there are no advisories: import them with `shoal vulndb import`"));
    }
    let (mut hits, mut not_searched) = (Vec::new(), 0);
    let limit = search.limit.unwrap_or(usize::MAX);
    let (mut position, started) = (parse_position(search.after.as_deref())?, Instant::now());
    loop {
        let page = state::image::scans(&admin.metadata.read_local()?, position.as_ref(), PAGE_SIZE)?;
        for (repository, digest, scan) in &page.items {
            // The search only uses completed scans, and reads no further layers.
            let image_hits = match scan.ended.as_ref().filter(|ended| ended.advisories_digest.is_some()) {
                Some(_) => search_image(&admin, &search, repository, digest).await?,
                None => None,
            };
            match image_hits {
                Some(image_hits) => hits.extend(image_hits),
                None => not_searched += 1,
            }
            position = Some((repository.clone(), *digest));
            if hits.len() >= limit || started.elapsed() > TIME_LIMIT {
                let next = position.map(|(repository, digest)| format!("{repository}@{digest}"));
                return Ok(Json(SearchHits { hits, not_searched, next }));
            }
        }
        if !page.more {
            return Ok(Json(SearchHits { hits, not_searched, next: None }));
        }
    }
}

/// Searches one image. Returns `None` if its packages are unknown.
async fn search_image(
    admin: &AdminState,
    search: &PackageSearch,
    repository: &RepositoryId,
    digest: &Digest,
) -> AdminResult<Option<Vec<SearchHit>>> {
    // Name, installed version and fixed version.
    let packages: Vec<(String, String, Option<String>)> = if let Some(name) = &search.package {
        let inventory = admin.registry.inventory(repository, digest).await?;
        let Ok(inventory) = inventory else { return Ok(None) };
        let packages = find_packages(&inventory, name, search.below.as_deref());
        packages
            .map(|ImagePackage { package, .. }| (package.name.clone(), package.version.clone(), None))
            .collect()
    } else {
        let report = admin.registry.findings(repository, digest).await?;
        let Ok(Some(report)) = report else { return Ok(None) };
        let id = search.vulnerability.as_deref().unwrap_or_default();
        let matches = |finding: &&Finding| finding.has_id(id) && finding.state != FixState::NotAffected;
        let to_package = |finding: &Finding| {
            (finding.package.clone(), finding.version.clone(), finding.fixed_version.clone())
        };
        report.findings.iter().filter(matches).map(to_package).collect()
    };
    if packages.is_empty() {
        return Ok(Some(Vec::new()));
    }
    let reader = admin.metadata.read_local()?;
    let tags = tag_names(&state::tag::tags_of_manifest(&reader, repository, digest)?);
    let index_tags = tag_names(&index_tags(&reader, repository, digest)?);
    let hit = |(package, version, fixed_version)| SearchHit {
        registry: repository.registry.to_string(),
        repository: repository.name.to_string(),
        digest: digest.to_string(),
        tags: tags.clone(),
        index_tags: index_tags.clone(),
        package,
        version,
        fixed_version,
    };
    Ok(Some(packages.into_iter().map(hit).collect()))
}
