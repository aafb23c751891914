//! Lists, creates and deletes repositories. The permissions are those of the Amazon ECR API.

pub mod quotas;
pub mod regions;
pub mod usage;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::repository::{CreateRepository, RepositoryCommand, RepositoryRefusal};
use cluster_core::command::{Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::RepositorySettings;
use cluster_core::state::repository::NameSearch;
use cluster_core::state::{self, StateResult};
use proto::admin::repositories::{
    FreedSpace, NewRepository, RepositoryDeletion, RepositoryDeletionQuery, RepositoryInfo, RepositoryList,
    RepositoryListQuery,
};
use proto::scanning::{Frequency, ScanRules};
use proto::settings::{Mutability, Quota};

use crate::error::UNEXPECTED_RESPONSE;
use crate::names::{NO_REPOSITORY, page_size};
use crate::{Control, Error, Result};
use node_core::auth::actor::Actor;
use node_core::registry::freed_space::{self, Scope};
use node_core::registry::repository_deletion::IfNotEmpty;
use proto::ecr::OperationName as Ecr;

/// Longest time for which one request searches names.
const MAX_SEARCH_TIME: Duration = Duration::from_millis(200);
const NAMES_PER_CLOCK_READ: u32 = 256;

/// Callers that may list repositories see all names, as in ECR's DescribeRepositories.
pub async fn list(control: &Control, actor: &Actor, query: RepositoryListQuery) -> Result<RepositoryList> {
    let registry = control.authorize_registry(actor, query.registry.as_deref(), Ecr::DescribeRepositories)?;
    let (limit, prefix) = (page_size(query.limit)?, query.prefix.as_deref().unwrap_or_default());
    if query.after.as_ref().is_some_and(|after| !after.starts_with(prefix)) {
        return Err(Error::invalid("after: use `next` of the page before, with the same prefix"));
    }
    let reader = control.read().await?;
    let read_page = || {
        let (started, substring) = (Instant::now(), query.contains.as_deref().unwrap_or_default());
        let names_read = Cell::new(0_u32);
        let is_over = || {
            names_read.update(|count| count + 1);
            // On some machines, reading the clock takes longer than reading a name.
            !substring.is_empty()
                && names_read.get().is_multiple_of(NAMES_PER_CLOCK_READ)
                && started.elapsed() >= MAX_SEARCH_TIME
        };
        let search = NameSearch { prefix, substring, after: query.after.as_deref(), limit };
        let (names, next) = state::repository::search(&reader, &registry, search, is_over)?;
        let rules = state::image::scan_rules(&reader, &registry)?;
        let mut repositories = Vec::with_capacity(names.len());
        for name in names {
            let repository = RepositoryId { registry: registry.clone(), name };
            repositories.extend(repository_info_with_rules(&reader, &repository, &rules)?);
        }
        Ok::<_, Error>(RepositoryList { repositories, next })
    };
    Ok(tokio::task::block_in_place(read_page)?)
}

/// Describes a repository to a caller that may list its images.
pub fn describe(control: &Control, actor: &Actor, repository: &RepositoryId) -> Result<RepositoryInfo> {
    actor.require(Ecr::DescribeImages, repository)?;
    repository_info(&control.metadata.read_local()?, repository)?.ok_or(NO_REPOSITORY)
}

/// Describes a repository. Returns `None` if it does not exist.
fn repository_info(
    reader: &StateReader,
    id: &RepositoryId,
) -> StateResult<Option<RepositoryInfo>, StateReader> {
    repository_info_with_rules(reader, id, &state::image::scan_rules(reader, &id.registry)?)
}

/// Like [`repository_info`]. `rules` are those of the repository's registry.
fn repository_info_with_rules(
    reader: &StateReader,
    id: &RepositoryId,
    rules: &ScanRules,
) -> StateResult<Option<RepositoryInfo>, StateReader> {
    let Some(record) = state::repository::repository(reader, id)? else { return Ok(None) };
    Ok(Some(RepositoryInfo {
        registry: id.registry.to_string(),
        name: id.name.to_string(),
        images: state::image::image_count(reader, id)?,
        size_bytes: state::usage::repository_bytes(reader, id)?,
        created_ms: record.created_ms,
        last_push_ms: last_push_ms(reader, id)?,
        tag_mutability: record.settings.mutability.mode(),
        scans_on_push: rules.frequency(&id.name, record.settings.scans_on_push).0 >= Frequency::OnPush,
        in_two_regions: record.survives_region_loss,
        protected_until_ms: record.protected_until_ms,
    }))
}

fn last_push_ms(reader: &StateReader, id: &RepositoryId) -> StateResult<Option<u64>, StateReader> {
    let newest = state::image::newest_cursors(reader, id, None, 1)?;
    Ok(newest.items.first().map(|newest| newest.pushed_ms))
}

pub async fn create(control: &Control, actor: &Actor, request: NewRepository) -> Result<RepositoryInfo> {
    let repository = control.repository(request.registry.as_deref(), &request.name)?;
    actor.require(Ecr::CreateRepository, &repository)?;
    let mutability = Mutability::new(request.tag_mutability, Vec::new()).map_err(Error::invalid)?;
    let create = CreateRepository {
        repository: repository.clone(),
        settings: RepositorySettings { mutability, ..RepositorySettings::default() },
        documents: BTreeMap::new(),
    };
    let author = actor.author();
    let command = Command::Repository(Box::new(RepositoryCommand::Create(create))).with_author(author);
    match control.propose(command).await? {
        Response::RepositoryChanged { .. } => {}
        Response::RepositoryRefused(RepositoryRefusal::LimitReached) => {
            let exceeded = control.registry.exceeded_quota(&repository, Quota::Repositories, None)?;
            return Err(Error::conflict(exceeded));
        }
        Response::RepositoryRefused(refusal) => return Err(refusal_error(&repository, refusal)),
        _ => return Err(UNEXPECTED_RESPONSE),
    }
    let created = repository_info(&control.metadata.read().await?, &repository)?;
    Ok(created.ok_or(NO_REPOSITORY)?)
}

fn refusal_error(repository: &RepositoryId, refusal: RepositoryRefusal) -> Error {
    let name = &repository.name;
    Error::Conflict(match refusal {
        RepositoryRefusal::NotFound => return NO_REPOSITORY,
        RepositoryRefusal::Exists => format!("the repository {name} exists already"),
        RepositoryRefusal::NotEmpty => {
            format!(
                "the repository {name} has images: delete them first, or use force=true to delete everything"
            )
        }
        RepositoryRefusal::Protected => {
            format!(
                "the repository {name}, or an image in it, is protected from deletion: end the protection first"
            )
        }
        other => format!("the repository {name} cannot be changed: {other:?}"),
    })
}

pub async fn delete(
    control: &Control,
    actor: &Actor,
    query: RepositoryDeletionQuery,
) -> Result<RepositoryDeletion> {
    let repository = control.repository(query.registry.as_deref(), &query.name)?;
    actor.require(Ecr::DeleteRepository, &repository)?;
    let scope = if actor.may_on_cluster(Action::ReadMetrics)? { Scope::Cluster } else { Scope::Repository };
    let reader = control.metadata.read().await?;
    let report = tokio::task::block_in_place(|| plan_deletion(&reader, &repository, query.force, scope))?;
    drop(reader);
    if query.dry_run {
        return Ok(report);
    }
    control.refuse_on_edge()?;
    let if_not_empty = if query.force { IfNotEmpty::DeleteImages } else { IfNotEmpty::Refuse };
    let author = actor.author();
    let deleted = control.registry.delete_repository(&repository, if_not_empty, &author).await;
    deleted?.map_err(|refusal| refusal_error(&repository, refusal))?;
    Ok(report)
}

/// Returns what deleting the repository would free. Fails if the deletion would be refused.
fn plan_deletion(
    reader: &StateReader,
    repository: &RepositoryId,
    is_forced: bool,
    scope: Scope,
) -> Result<RepositoryDeletion> {
    let info = repository_info(reader, repository)?.ok_or(NO_REPOSITORY)?;
    if !is_forced && !state::repository::is_empty(reader, repository)? {
        return Err(refusal_error(repository, RepositoryRefusal::NotEmpty));
    }
    let now_ms = state::log_time(reader)?;
    if info.protected_until_ms > Some(now_ms) || state::image::has_protected(reader, repository, now_ms)? {
        return Err(refusal_error(repository, RepositoryRefusal::Protected));
    }
    let freed = freed_space::FreedSpace::of_repository(reader, repository, scope)?;
    let freed = FreedSpace { bytes: freed.bytes, by_ms: freed.freed_by_ms(reader, now_ms)? };
    Ok(RepositoryDeletion { name: info.name, images: info.images, freed })
}
