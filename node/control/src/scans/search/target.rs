//! Looks for the package or the vulnerability of a search in one image after another.

use std::collections::BTreeSet;

use advisories::{PackageMatch, match_package};
use cluster_core::key::RepositoryId;
use gates::scan::advisory_store::advisories;
use proto::admin::scan::{PackageSearch, SearchHits};
use proto::digest::Digest;
use proto::finding::{Finding, FixState, Report};
use proto::package::{ImagePackage, Inventory};
use proto::search::{MAX_EXAMPLES, PackageQuery, VulnerabilityQuery};
use store::error::RegistryError;

use super::similar::SimilarNames;
use crate::{Control, Error, Result};

const NO_ID: &str = "expected the id of a vulnerability, such as CVE-2021-44228; \
                     to find a package: `shoal scan search --package NAME`";

pub(super) struct SearchTarget {
    query: Query,
    similar: SimilarNames,
    newer_versions: BTreeSet<String>,
}

enum Query {
    Package { name: PackageQuery, below: Option<String> },
    Vulnerability { id: VulnerabilityQuery, aliases: BTreeSet<String>, advisories_changed: String },
}

#[derive(Default)]
pub(super) struct SearchedImage {
    pub(super) found: Vec<FoundPackage>,
    pub(super) has_gaps: bool,
    pub(super) is_declared_harmless: bool,
}

pub(super) struct FoundPackage {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) fixed_version: Option<String>,
}

impl SearchTarget {
    pub(super) async fn parse(control: &Control, search: &PackageSearch) -> Result<Self> {
        let query = match (&search.package, &search.vulnerability) {
            (Some(name), None) => {
                Query::Package { name: name.parse().map_err(Error::invalid)?, below: search.below.clone() }
            }
            (None, Some(id)) => vulnerability(control, id.parse().map_err(Error::invalid)?).await?,
            _ => return Err(Error::invalid("expected either a package or a vulnerability")),
        };
        Ok(Self { query, similar: SimilarNames::default(), newer_versions: BTreeSet::new() })
    }

    /// Returns `None` if the packages of the image are unknown.
    pub(super) async fn search(
        &mut self,
        control: &Control,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Result<Option<SearchedImage>> {
        let Self { query, similar, newer_versions } = self;
        Ok(match query {
            Query::Package { name, below } => {
                let inventory = gates::scan::inventory(&control.gates, repository, digest).await?.ok();
                inventory.map(|all| find_package(&all, name, below.as_deref(), similar, newer_versions))
            }
            Query::Vulnerability { id, aliases, .. } => {
                let report = gates::scan::findings(&control.gates, repository, digest).await?.ok().flatten();
                report.map(|report| find_vulnerability(&report, id, aliases, similar))
            }
        })
    }

    /// Adds the facts that help to judge an answer with few hits.
    pub(super) fn add_hints(self, answer: SearchHits) -> SearchHits {
        let advisories_changed = match self.query {
            Query::Package { .. } => None,
            Query::Vulnerability { advisories_changed, .. } => Some(advisories_changed),
        };
        let newer_versions = self.newer_versions.into_iter().collect();
        SearchHits { similar: self.similar.into_names(), newer_versions, advisories_changed, ..answer }
    }
}

/// Looks up the aliases: an image of Debian has a vulnerability under its CVE id, and never under GitHub's.
async fn vulnerability(control: &Control, id: VulnerabilityQuery) -> Result<Query> {
    let data = advisories(&control.gates).await?;
    let data = data
        .ok_or_else(|| Error::conflict("there are no advisories: import them with `shoal vulndb import`"))?;
    let aliases = tokio::task::block_in_place(|| data.aliases(&id.spellings()));
    let aliases = aliases.map_err(RegistryError::Advisories)?;
    if aliases.is_empty() && !id.looks_like_id() {
        return Err(Error::invalid(NO_ID));
    }
    Ok(Query::Vulnerability { id, aliases, advisories_changed: data.changed().to_owned() })
}

fn find_package(
    inventory: &Inventory,
    name: &PackageQuery,
    below: Option<&str>,
    similar: &mut SimilarNames,
    newer_versions: &mut BTreeSet<String>,
) -> SearchedImage {
    let mut image = SearchedImage { has_gaps: !inventory.skipped.is_empty(), ..SearchedImage::default() };
    for ImagePackage { package, .. } in &inventory.packages {
        match match_package(package, inventory.release.as_ref(), name, below) {
            PackageMatch::Found => image.found.push(FoundPackage {
                name: package.name.clone(),
                version: package.version.clone(),
                fixed_version: None,
            }),
            PackageMatch::NotBelow if newer_versions.len() < MAX_EXAMPLES => {
                newer_versions.insert(package.version.clone());
            }
            PackageMatch::NotBelow => {}
            PackageMatch::OtherName => {
                similar.add_package(name, &package.name);
                package.source.iter().for_each(|source| similar.add_package(name, &source.name));
            }
        }
    }
    image
}

fn find_vulnerability(
    report: &Report,
    id: &VulnerabilityQuery,
    aliases: &BTreeSet<String>,
    similar: &mut SimilarNames,
) -> SearchedImage {
    let has_gaps = report.coverage.gaps().next().is_some();
    let mut image = SearchedImage { has_gaps, ..SearchedImage::default() };
    for finding in &report.findings {
        if !finding.names().any(|name| aliases.contains(name) || id.matches(name)) {
            finding.names().for_each(|name| similar.add_id(id, name));
        } else if finding.state == FixState::NotAffected {
            image.is_declared_harmless = true;
        } else {
            let Finding { package, version, fixed_version, .. } = finding.clone();
            image.found.push(FoundPackage { name: package, version, fixed_version });
        }
    }
    image
}
