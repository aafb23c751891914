//! Finds the images that have a package or a vulnerability. A response takes a few seconds at
//! most, and contains the position at which the next request continues.

use std::time::{Duration, Instant};

use advisories::find_packages;
use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use gates::scan::advisory_store::advisories;
use gates::scan::{findings, index_tags, platform_in_index};
use macros::boxed;
use proto::admin::scan::{PackageSearch, SearchHit, SearchHits};
use proto::digest::Digest;
use proto::finding::{Finding, FixState};
use proto::package::ImagePackage;

use crate::access::delegation::ReportScope;
use crate::names::tag_names;
use crate::scans::{parse_position, visible_scans};
use crate::{Control, Error, Result};

/// Scans read from the state at once.
const PAGE_SIZE: usize = 100;
/// Time limit for one response.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// A search of the whole cluster includes images of all accounts. A lead searches her teams.
fn authorize(control: &Control, actor: &Actor) -> Result<ReportScope> {
    ReportScope::of(control, actor, Action::ReadAudit)
}

/// Fails unless the caller may search.
pub fn check_access(control: &Control, actor: &Actor) -> Result<()> {
    authorize(control, actor).map(drop)
}

#[boxed]
pub async fn find(control: &Control, actor: &Actor, search: PackageSearch) -> Result<SearchHits> {
    if search.package.is_some() == search.vulnerability.is_some() {
        return Err(Error::invalid("expected either a package or a vulnerability"));
    }
    let scope = authorize(control, actor)?;
    if search.vulnerability.is_some() && advisories(&control.gates).await?.is_none() {
        return Err(Error::conflict("there are no advisories: import them with `shoal vulndb import`"));
    }
    let (mut hits, mut not_searched) = (Vec::new(), 0);
    let limit = search.limit.unwrap_or(usize::MAX);
    let (mut position, started) = (parse_position(search.after.as_deref())?, Instant::now());
    loop {
        let page =
            visible_scans(&control.metadata.read_local()?, actor, &scope, position.as_ref(), PAGE_SIZE)?;
        for (repository, digest, scan) in &page.items {
            // The search only uses completed scans, and reads no further layers.
            let image_hits = match scan.ended.as_ref().filter(|ended| ended.advisories_digest.is_some()) {
                Some(_) => search_image(control, &search, repository, digest).await?,
                None => None,
            };
            match image_hits {
                Some(image_hits) => hits.extend(image_hits),
                None => not_searched += 1,
            }
            position = Some((repository.clone(), *digest));
            if hits.len() >= limit || started.elapsed() > TIME_LIMIT {
                let next = position.map(|(repository, digest)| format!("{repository}@{digest}"));
                return Ok(SearchHits { hits, not_searched, teams: scope.teams(), next });
            }
        }
        if !page.more {
            return Ok(SearchHits { hits, not_searched, teams: scope.teams(), next: None });
        }
    }
}

/// Searches one image. Returns `None` if its packages are unknown.
async fn search_image(
    control: &Control,
    search: &PackageSearch,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<Vec<SearchHit>>> {
    // Name, installed version and fixed version.
    let packages: Vec<(String, String, Option<String>)> = if let Some(name) = &search.package {
        let inventory = gates::scan::inventory(&control.gates, repository, digest).await?;
        let Ok(inventory) = inventory else { return Ok(None) };
        let packages = find_packages(&inventory, name, search.below.as_deref());
        packages
            .map(|ImagePackage { package, .. }| (package.name.clone(), package.version.clone(), None))
            .collect()
    } else {
        let report = findings(&control.gates, repository, digest).await?;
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
    let reader = control.metadata.read_local()?;
    let tags = tag_names(&state::tag::tags_of_manifest(&reader, repository, digest)?);
    let index_tags = tag_names(&index_tags(&reader, repository, digest)?);
    let platform = platform_in_index(&reader, repository, digest)?;
    let hit = |(package, version, fixed_version)| SearchHit {
        registry: repository.registry.to_string(),
        repository: repository.name.to_string(),
        digest: digest.to_string(),
        tags: tags.clone(),
        index_tags: index_tags.clone(),
        platform: platform.clone(),
        package,
        version,
        fixed_version,
    };
    Ok(Some(packages.into_iter().map(hit).collect()))
}
