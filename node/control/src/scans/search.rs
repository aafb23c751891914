//! Finds the images that have a package or a vulnerability, and counts those that it cannot search. A response takes a
//! few seconds at most, and contains the position at which the next request continues.

mod similar;
mod target;

use std::time::{Duration, Instant};

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use cluster_core::record::{EndedScan, ScanState};
use cluster_core::state;
use gates::scan::runnable::Runs;
use gates::scan::{index_tags, platform_in_index};
use macros::boxed;
use proto::admin::scan::{PackageSearch, SearchHit, SearchHits};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::role::Role;
use store::StoredManifest;

use crate::access::delegation::{Delegation, ReportScope};
use crate::names::tag_names;
use crate::scans::parse_position;
use crate::{Control, Result};
use target::{FoundPackage, SearchTarget};

/// Manifests read from the state at once.
const BATCH_SIZE: usize = 100;
/// Time limit for one response.
const TIME_LIMIT: Duration = Duration::from_secs(5);
/// Images that are searched whatever the time, so that a small registry gets a whole answer from a busy node.
const MIN_SEARCHED: u64 = 5;

/// Searches the whole cluster for an auditor, her teams for a lead, and for others the repositories whose findings they
/// may read. Fails if those have no manifest, since a script would take an empty list for an all-clear.
#[boxed]
pub async fn find(control: &Control, actor: &Actor, search: PackageSearch) -> Result<SearchHits> {
    let mut walk = Walk::start(control, actor, &search).await?;
    let is_finished = walk.run(Instant::now() + TIME_LIMIT, true).await?;
    if walk.scope.is_none() && walk.last_visible.is_none() && search.after.is_none() {
        actor.require_on_cluster(Action::ReadAudit)?;
    }
    Ok(walk.finish(is_finished))
}

/// Like [`find`], for a page that itself explains an answer without any image.
#[boxed]
pub async fn find_for_page(control: &Control, actor: &Actor, search: &PackageSearch) -> Result<SearchHits> {
    let mut walk = Walk::start(control, actor, search).await?;
    let is_finished = walk.run(Instant::now() + TIME_LIMIT, true).await?;
    Ok(walk.finish(is_finished))
}

/// Like [`find_for_page`], but ends soon after `deadline`. Then `next` is empty: a whole search begins anew, so
/// that one answer has all numbers.
#[boxed]
pub async fn preview(
    control: &Control,
    actor: &Actor,
    search: &PackageSearch,
    deadline: Instant,
) -> Result<SearchHits> {
    let mut walk = Walk::start(control, actor, search).await?;
    let is_finished = walk.run(deadline, false).await?;
    Ok(SearchHits { next: (!is_finished).then(String::new), ..walk.finish(true) })
}

/// `None`: the caller is neither an auditor nor a lead.
fn report_scope(control: &Control, actor: &Actor) -> Result<Option<ReportScope>> {
    let has_reports = match actor.caller().account() {
        Some(account) => {
            actor.may_on_cluster(Action::ReadAudit)? || Delegation::of(control, actor, account)?.is_any()
        }
        // Asks for a login.
        None => true,
    };
    let scope = has_reports.then(|| ReportScope::of(control, actor, Action::ReadAudit)).transpose()?;
    control.refuse_on_limited_edge()?;
    Ok(scope)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScanProgress {
    /// An index, a signature or another artifact.
    NotNeeded,
    NotRequested,
    Unfinished,
    Searchable,
}

/// One request's pass over the manifests of the cluster.
struct Walk<'a> {
    control: &'a Control,
    actor: &'a Actor,
    scope: Option<ReportScope>,
    target: SearchTarget,
    limit: usize,
    position: Option<(RepositoryId, Digest)>,
    /// The next request continues here, so that the caller learns no name of a hidden repository.
    last_visible: Option<(RepositoryId, Digest)>,
    /// Whether the caller may search the repository that was read last.
    last_decision: Option<(RepositoryId, bool)>,
    searched: u64,
    answer: SearchHits,
}

impl<'a> Walk<'a> {
    async fn start(control: &'a Control, actor: &'a Actor, search: &PackageSearch) -> Result<Self> {
        let scope = report_scope(control, actor)?;
        Ok(Self {
            control,
            actor,
            scope,
            target: SearchTarget::parse(control, search).await?,
            limit: search.limit.unwrap_or(usize::MAX),
            position: parse_position(search.after.as_deref())?,
            last_visible: None,
            last_decision: None,
            searched: 0,
            answer: SearchHits::default(),
        })
    }

    /// Returns whether it has reached the end. With `needs_position`, it goes on until it can name a position.
    async fn run(&mut self, deadline: Instant, needs_position: bool) -> Result<bool> {
        loop {
            let batch = tokio::task::block_in_place(|| self.next_batch())?;
            let mut manifests = batch.items.into_iter();
            while let Some(((repository, digest), progress)) = manifests.next() {
                match progress {
                    ScanProgress::NotNeeded => {}
                    ScanProgress::NotRequested => self.answer.without_scan += 1,
                    ScanProgress::Unfinished => self.answer.not_searched += 1,
                    ScanProgress::Searchable => self.search_image(&repository, &digest).await?,
                }
                self.last_visible = Some((repository, digest));
                let is_late = self.searched >= MIN_SEARCHED && Instant::now() > deadline;
                if is_late || self.answer.hits.len() >= self.limit {
                    return Ok(manifests.len() == 0 && !batch.more);
                }
            }
            let may_stop = self.last_visible.is_some() || !needs_position;
            if !batch.more || (may_stop && Instant::now() > deadline) {
                return Ok(!batch.more);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Reads the next manifests, and returns those that the caller may search. Blocks.
    fn next_batch(&mut self) -> Result<state::Page<((RepositoryId, Digest), ScanProgress)>> {
        let reader = self.control.metadata.read_local()?;
        let page = state::manifest::all_manifests(&reader, self.position.as_ref(), BATCH_SIZE)?;
        self.position = page.items.last().cloned();
        let mut items = Vec::new();
        for (repository, digest) in page.items {
            if self.is_visible(&repository)? {
                let progress = self.progress(&reader, &repository, &digest)?;
                items.push(((repository, digest), progress));
            }
        }
        Ok(state::Page { items, more: page.more })
    }

    fn is_visible(&mut self, repository: &RepositoryId) -> Result<bool> {
        if let Some((_, is_visible)) = self.last_decision.as_ref().filter(|(last, _)| last == repository) {
            return Ok(*is_visible);
        }
        let is_visible = match &self.scope {
            Some(scope) => scope.filter(self.actor, Ecr::DescribeImageScanFindings)(repository),
            None => self.actor.may(Ecr::DescribeImageScanFindings, repository)?,
        };
        self.last_decision = Some((repository.clone(), is_visible));
        Ok(is_visible)
    }

    fn progress(
        &self,
        reader: &StateReader,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Result<ScanProgress> {
        let scan = state::image::scan(reader, repository, digest)?;
        // The search only uses scans that have read their layers. These know their packages also without advisories.
        let has_packages =
            |ended: &EndedScan| ended.advisories_digest.is_some() || ended.state == ScanState::Complete;
        Ok(match scan {
            Some(scan) if scan.ended.as_ref().is_some_and(has_packages) => ScanProgress::Searchable,
            _ if !may_run(reader, repository, digest)? => ScanProgress::NotNeeded,
            Some(_) => ScanProgress::Unfinished,
            None => ScanProgress::NotRequested,
        })
    }

    async fn search_image(&mut self, repository: &RepositoryId, digest: &Digest) -> Result<()> {
        let Some(image) = self.target.search(self.control, repository, digest).await? else {
            self.answer.not_searched += 1;
            return Ok(());
        };
        self.searched += 1;
        if image.found.is_empty() {
            self.answer.partly_searched += u64::from(image.has_gaps);
            self.answer.not_affected += u64::from(image.is_declared_harmless);
            return Ok(());
        }
        let reader = self.control.metadata.read_local()?;
        let tags = tag_names(&state::tag::tags_of_manifest(&reader, repository, digest)?);
        let index_tags = tag_names(&index_tags(&reader, repository, digest)?);
        let platform = platform_in_index(&reader, repository, digest)?;
        let hit = |FoundPackage { name, version, fixed_version }| SearchHit {
            registry: repository.registry.to_string(),
            repository: repository.name.to_string(),
            digest: digest.to_string(),
            tags: tags.clone(),
            index_tags: index_tags.clone(),
            platform: platform.clone(),
            package: name,
            version,
            fixed_version,
        };
        self.answer.hits.extend(image.found.into_iter().map(hit));
        Ok(())
    }

    fn finish(self, is_finished: bool) -> SearchHits {
        let position = self.last_visible.map(|(repository, digest)| format!("{repository}@{digest}"));
        self.target.add_hints(SearchHits {
            searched: self.searched,
            is_limited: !matches!(self.scope, Some(ReportScope::All)),
            teams: self.scope.map(|scope| scope.teams()).unwrap_or_default(),
            next: position.filter(|_| !is_finished),
            ..self.answer
        })
    }
}

/// Whether a runtime may be able to start the manifest, as far as that shows without its blobs.
fn may_run(reader: &StateReader, repository: &RepositoryId, digest: &Digest) -> Result<bool> {
    let stored = StoredManifest::read(reader, repository, digest)?;
    let Some(stored) = stored.filter(|stored| !stored.record.is_index()) else { return Ok(false) };
    let Ok(manifest) = stored.parse() else { return Ok(true) };
    Ok(match Runs::of(&manifest) {
        Runs::Always => true,
        Runs::IfAny(..) => state::image::role_of(reader, repository, digest, &stored.record)? == Role::Image,
        Runs::Never => false,
    })
}
