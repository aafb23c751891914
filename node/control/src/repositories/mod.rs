//! Lists, creates and deletes repositories. The permissions are those of the Amazon ECR API.

pub mod account_settings;
pub mod catalog_data;
pub(crate) mod deletion;
pub mod immutable_tags;
pub mod own_settings;
pub mod quotas;
pub mod regions;
pub mod retention;
pub mod rules;
pub mod settings;
pub mod templates;
pub mod undo;
pub mod usage;

use crate::names::read_repository;
use auth::actor::Actor;
use cluster_core::access::policy::Tags;
use macros::boxed;
use proto::identity::RegistryId;
use proto::name::RepositoryName;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::Response;
use cluster_core::command::repository::{CreateRepository, RepositoryCommand, RepositoryRefusal};
use cluster_core::key::RepositoryId;
use cluster_core::record::{RepositoryRecord, RepositorySettings};
use cluster_core::state::repository::NameSearch;
use cluster_core::state::{self, StateResult};
use proto::admin::repositories::{
    FreedSpace, NewRepository, RepositoryDeletion, RepositoryDeletionQuery, RepositoryInfo, RepositoryList,
    RepositoryListQuery,
};
use proto::scanning::{Frequency, ScanRules};
use proto::settings::Mutability;

use crate::error::UNEXPECTED_RESPONSE;
use crate::names::page_size;
use crate::storage::freed_space::{self, Scope};
use crate::{Control, Error, Result};
pub use deletion::IfNotEmpty;
use proto::ecr::OperationName as Ecr;

/// Longest time for which one request searches names.
const MAX_SEARCH_TIME: Duration = Duration::from_millis(200);
const NAMES_PER_CLOCK_READ: u32 = 256;
/// Maximum number of manifests that one request reads to count whole images.
const MAX_COUNTED_PARTS: usize = 30_000;
/// Tags that are read at once before a forced deletion.
const TAGS_PER_CHECK: usize = 1000;

/// Lists the repositories that the caller may see.
#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: RepositoryListQuery) -> Result<RepositoryList> {
    let registry = control.registry_id(query.registry.as_deref())?;
    let (limit, prefix) = (page_size(query.limit)?, query.prefix.as_deref().unwrap_or_default());
    if query.after.as_ref().is_some_and(|after| !after.starts_with(prefix)) {
        return Err(Error::invalid("after: use `next` of the page before, with the same prefix"));
    }
    let reader = control.read().await?;
    tokio::task::block_in_place(|| {
        let substring = query.contains.as_deref().unwrap_or_default();
        let search = NameSearch { prefix, substring, after: query.after.as_deref(), limit };
        let (names, next) = visible_names(&reader, actor, &registry, search)?;
        let rules = state::image::scan_rules(&reader, &registry)?;
        let mut repositories = Vec::with_capacity(names.len());
        let mut budget = MAX_COUNTED_PARTS;
        for name in names {
            let repository = RepositoryId { registry: registry.clone(), name };
            repositories.extend(repository_info_with_rules(&reader, &repository, &rules, &mut budget)?);
        }
        Ok(RepositoryList { repositories, next })
    })
}

/// Returns a page of names, and the name after which the next one begins. A caller that may list the whole registry sees
/// all names. Others see those for which they have that permission. Blocks.
fn visible_names(
    reader: &StateReader,
    actor: &Actor,
    registry: &RegistryId,
    search: NameSearch<'_>,
) -> Result<(Vec<RepositoryName>, Option<String>)> {
    if !actor.may(Ecr::DescribeRepositories, registry)? {
        let page = actor.visible_repositories(reader, registry, search)?.ok_or(Error::Unavailable(
            "the search for the repositories that you may see took too long: give the beginning of their names",
        ))?;
        let next = page.items.last().filter(|_| page.more).map(ToString::to_string);
        return Ok((page.items, next));
    }
    let (started, names_read, is_search) = (Instant::now(), Cell::new(0_u32), !search.substring.is_empty());
    let is_over = || {
        names_read.update(|count| count + 1);
        // On some machines, reading the clock takes longer than reading a name.
        is_search
            && names_read.get().is_multiple_of(NAMES_PER_CLOCK_READ)
            && started.elapsed() >= MAX_SEARCH_TIME
    };
    Ok(state::repository::search(reader, registry, search, is_over)?)
}

/// Describes a repository to a caller that may list its images.
pub fn describe(control: &Control, actor: &Actor, repository: &RepositoryId) -> Result<RepositoryInfo> {
    actor.require(Ecr::DescribeImages, repository)?;
    repository_info(&control.metadata.read_local()?, repository)?.ok_or(Error::NoRepository)
}

/// Describes a repository. Returns `None` if it does not exist.
fn repository_info(
    reader: &StateReader,
    id: &RepositoryId,
) -> StateResult<Option<RepositoryInfo>, StateReader> {
    let mut budget = MAX_COUNTED_PARTS;
    repository_info_with_rules(reader, id, &state::image::scan_rules(reader, &id.registry)?, &mut budget)
}

/// Like [`repository_info`]. `rules` are those of the repository's registry. `budget` is what is left of
/// [`MAX_COUNTED_PARTS`].
fn repository_info_with_rules(
    reader: &StateReader,
    id: &RepositoryId,
    rules: &ScanRules,
    budget: &mut usize,
) -> StateResult<Option<RepositoryInfo>, StateReader> {
    let Some(record) = state::repository::repository(reader, id)? else { return Ok(None) };
    Ok(Some(RepositoryInfo {
        registry: id.registry.to_string(),
        name: id.name.to_string(),
        images: state::image::image_count(reader, id)?,
        whole_images: state::image::whole_images(reader, id, budget)?,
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

#[boxed]
pub async fn create(control: &Control, actor: &Actor, request: NewRepository) -> Result<RepositoryInfo> {
    let repository = control.repository(request.registry.as_deref(), &request.name)?;
    let mutability = Mutability::new(request.tag_mutability, Vec::new()).map_err(Error::invalid)?;
    let settings = RepositorySettings { mutability, ..RepositorySettings::default() };
    create_with_settings(control, actor, &repository, settings).await?;
    repository_info(&control.metadata.read().await?, &repository)?.ok_or(Error::NoRepository)
}

/// Creates an empty repository. Returns the time of its creation, in milliseconds since 1970.
#[boxed]
pub async fn create_with_settings(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    settings: RepositorySettings,
) -> Result<u64> {
    actor.require(Ecr::CreateRepository, repository)?;
    if !settings.tags.is_empty() {
        actor.require(Ecr::TagResource, repository)?;
    }
    let create = CreateRepository { repository: repository.clone(), settings, documents: BTreeMap::new() };
    match control.change_repository(actor, repository, RepositoryCommand::Create(create)).await? {
        Response::RepositoryChanged { created_ms } => Ok(created_ms),
        _ => Err(UNEXPECTED_RESPONSE),
    }
}

/// Returns the stored settings of a repository.
#[boxed]
pub async fn record(control: &Control, actor: &Actor, repository: &RepositoryId) -> Result<RepositoryRecord> {
    actor.require(Ecr::DescribeRepositories, repository)?;
    Ok(read_repository(control, repository).await?.1)
}

/// A page of repositories with their stored settings.
pub struct RecordPage {
    pub records: Vec<(RepositoryName, RepositoryRecord)>,
    /// The name after which the next page begins.
    pub next: Option<String>,
}

/// Like [`list`], with the stored settings. As in ECR, a caller that may see nothing is denied.
#[boxed]
pub async fn records(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    after: Option<&str>,
    limit: usize,
) -> Result<RecordPage> {
    let reader = control.metadata.read().await?;
    let search = NameSearch { prefix: "", substring: "", after, limit };
    let (names, next) = tokio::task::block_in_place(|| visible_names(&reader, actor, registry, search))?;
    if names.is_empty() && after.is_none() {
        actor.require(Ecr::DescribeRepositories, registry)?;
    }
    let mut records = Vec::with_capacity(names.len());
    for name in names {
        let repository = RepositoryId { registry: registry.clone(), name };
        records.extend(
            state::repository::repository(&reader, &repository)?.map(|record| (repository.name, record)),
        );
    }
    Ok(RecordPage { records, next })
}

/// Deletes a repository, and reports the space that this frees.
#[boxed]
pub async fn delete(
    control: &Control,
    actor: &Actor,
    query: RepositoryDeletionQuery,
) -> Result<RepositoryDeletion> {
    let repository = control.repository(query.registry.as_deref(), &query.name)?;
    actor.require_in_advance(Ecr::DeleteRepository, &repository, None)?;
    let scope = if actor.may_on_cluster(Action::ReadMetrics)? { Scope::Cluster } else { Scope::Repository };
    let reader = control.metadata.read().await?;
    let (id, is_permanent, dry_run) = (repository.clone(), query.permanent, query.dry_run);
    let if_not_empty = if query.force { IfNotEmpty::DeleteImages } else { IfNotEmpty::Refuse };
    let planned = tokio::task::block_in_place(move || plan_deletion(&reader, &id, &query, scope));
    if is_permanent && matches!(planned, Err(Error::NoRepository)) {
        undo::drop_all(control, actor, &repository, dry_run).await?;
        let (name, freed) = (repository.name.to_string(), FreedSpace::default());
        return Ok(RepositoryDeletion {
            name,
            images: 0,
            whole_images: None,
            freed,
            restorable_until_ms: None,
        });
    }
    let report = planned?;
    if is_permanent
        && !state::deleted_repository::of_name(&control.metadata.read_local()?, &repository)?.is_empty()
    {
        return Err(Error::conflict(
            "nothing was deleted: this repository exists, and the trash has an earlier one of its name. To delete both for \
             good, first delete this one without --permanent. To keep this one, run `shoal gc run --empty-trash`",
        ));
    }
    if !dry_run {
        let record = remove(control, actor, &repository, if_not_empty).await?;
        if is_permanent {
            store::repository_steps::drop_deleted(&control.store, &repository, record.created_ms).await?;
        }
    }
    Ok(report)
}

/// Deletes a repository, and returns its last settings.
#[boxed]
pub async fn remove(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    if_not_empty: IfNotEmpty,
) -> Result<RepositoryRecord> {
    actor.require(Ecr::DeleteRepository, repository)?;
    control.refuse_on_edge()?;
    let (reader, record) = read_repository(control, repository).await?;
    if if_not_empty == IfNotEmpty::DeleteImages {
        tokio::task::block_in_place(|| refuse_denied_tags(&reader, actor, repository))?;
    }
    drop(reader);
    let deleted =
        deletion::delete_repository(&control.store, repository, if_not_empty, &actor.author()).await?;
    deleted.map_err(|refusal| control.repository_error(repository, refusal))?;
    Ok(record)
}

/// Fails if the repository has a tag whose deletion a policy denies.
fn refuse_denied_tags(reader: &StateReader, actor: &Actor, repository: &RepositoryId) -> Result<()> {
    let mut after = None;
    loop {
        let page = state::tag::tags(reader, repository, after.as_deref(), TAGS_PER_CHECK)?;
        for action in [Ecr::DeleteRepository, Ecr::BatchDeleteImage] {
            actor.refuse_denied_tags(action, repository, Tags::These(&page.items))?;
        }
        match page.items.last() {
            Some(last) if page.more => after = Some(last.to_string()),
            _ => return Ok(()),
        }
    }
}

/// Returns what deleting the repository would free. Fails if the deletion would be refused.
fn plan_deletion(
    reader: &StateReader,
    repository: &RepositoryId,
    query: &RepositoryDeletionQuery,
    scope: Scope,
) -> Result<RepositoryDeletion> {
    let info = repository_info(reader, repository)?.ok_or(Error::NoRepository)?;
    let refused = |refusal| Error::Repository { name: repository.name.clone(), refusal };
    if !query.force && !state::repository::is_empty(reader, repository)? {
        return Err(refused(RepositoryRefusal::NotEmpty));
    }
    let now_ms = state::log_time(reader)?;
    if info.protected_until_ms > Some(now_ms) || state::image::has_protected(reader, repository, now_ms)? {
        return Err(refused(RepositoryRefusal::Protected));
    }
    let freed = freed_space::FreedSpace::of_repository(reader, repository, scope)?;
    let has_trash = !query.permanent && state::node::level(reader)? >= cluster_core::format_level::NEXT;
    let restorable_until_ms = state::image::trash_end_ms(reader, repository, now_ms)?.filter(|_| has_trash);
    let freed =
        FreedSpace { bytes: freed.bytes, by_ms: freed.freed_by_ms(restorable_until_ms.unwrap_or(now_ms)) };
    Ok(RepositoryDeletion {
        name: info.name,
        images: info.images,
        whole_images: info.whole_images,
        freed,
        restorable_until_ms,
    })
}

/// Fails unless the repository exists. For the steps of a push through ECR's API, which creates none.
#[boxed]
pub async fn check_exists(control: &Control, repository: &RepositoryId) -> Result<()> {
    read_repository(control, repository).await.map(drop)
}
