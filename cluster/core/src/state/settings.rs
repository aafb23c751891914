//! Creates repositories, and changes the settings and documents of repositories and registries. Texts are validated
//! before they are proposed.
//!
//! A repository's record also has the version of each of its documents: the log index of the last change. Requests read
//! that record anyway, so the versions cost no further read.

use std::collections::btree_map::Entry;

use proto::identity::RegistryId;
use proto::settings::CreationTemplate;
use proto::settings::{DocumentId, MAX_RESOURCE_TAGS, Quota};

use super::document::document;
use super::document::note_change;
use super::event_consumer::document_jobs;
use super::job::{self, next_start};
use super::page::has_at_least;
use super::patterns::{self, PatternRule};
use super::records::{ApplyContext, StateResult, write};
use super::removal::{self, delete_with_job};
use super::repository::{self, refused, repository, repository_count};
use super::{event, quota};
use crate::command::repository::{
    CreateRepository, DocumentCondition, MAX_DOCUMENT_BYTES, PutRegistryDocument,
};
use crate::command::{RepositoryCommand, RepositoryRefusal, Response};
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{
    CountRecord, DocumentRecord, Job, JobRecord, RegistryDocument, RepositoryDocument, RepositoryRecord,
    RepositorySettings,
};
use crate::view::{View, ViewMut};

pub(super) fn apply<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: RepositoryCommand,
) -> StateResult<Response, V> {
    use RepositoryCommand as C;
    match command {
        C::Create(create) => self::create(view, context, create),
        C::SetMutability { repository, mutability } => {
            change_settings(view, &repository, |settings| settings.mutability = mutability)
        }
        C::SetScanOnPush { repository, scans_on_push } => {
            change_settings(view, &repository, |settings| settings.scans_on_push = scans_on_push)
        }
        C::SetSurvivesRegionLoss { repository, survives } => {
            change_record(view, &repository, |record| record.survives_region_loss = survives)
        }
        C::Tag { repository, tags } => {
            change_settings(view, &repository, |settings| settings.tags.extend(tags))
        }
        C::Untag { repository, keys } => {
            change_settings(view, &repository, |settings| settings.tags.retain(|key, _| !keys.contains(key)))
        }
        C::SetDocument { repository, kind, text } => {
            put_in_repository(view, context, &repository, kind, text)
        }
        C::DeleteDocument { repository, kind } => delete_in_repository(view, &repository, kind),
        C::Delete { repository, limit } => removal::delete(view, context, &repository, limit),
        C::Clear { repository, limit } => removal::clear(view, context, &repository, limit),
        C::RestoreDeleted { repository, created_ms } => {
            super::deleted_repository::restore_next(view, context, &repository, created_ms)
        }
        C::DropDeleted { repository, created_ms } => {
            super::deleted_repository::drop_next(view, &repository, created_ms)
        }
        C::PutRegistryDocument(put) => put_in_registry(view, context, put),
        C::DeleteRegistryDocument { registry, kind, id } => {
            delete_in_registry(view, context, &registry, kind, &id)
        }
    }
}

fn create<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    mut create: CreateRepository,
) -> StateResult<Response, V> {
    let id = &create.repository;
    if repository(view, id)?.is_some() {
        return Ok(refused(RepositoryRefusal::Exists));
    }
    if create.settings.tags.len() > MAX_RESOURCE_TAGS {
        return Ok(refused(RepositoryRefusal::TooManyTags));
    }
    if create.documents.values().any(|text| is_too_long(text)) {
        return Ok(refused(RepositoryRefusal::DocumentTooLong));
    }
    let count = repository_count(view, &id.registry)?;
    if count >= quota::limit(view, &id.registry, Quota::Repositories)? {
        return Ok(refused(RepositoryRefusal::LimitReached));
    }
    write(view, key::repository_count(&id.registry), &CountRecord { count: count + 1 });
    let created_ms = context.now_ms;
    let mut record = RepositoryRecord { settings: create.settings, ..RepositoryRecord::new(created_ms) };
    let mut uses_roles = has_roles(context) && templates_use_roles(view, id)?;
    if context.entry_level >= format_level::LIFECYCLE_PATTERNS
        && let Entry::Vacant(entry) = create.documents.entry(RepositoryDocument::LifecyclePolicy)
        && let Some(PatternRule { record: policy, .. }) =
            patterns::closest(view, id, RegistryDocument::LifecyclePattern)?
    {
        uses_roles = has_roles(context) && policy.uses_roles;
        entry.insert(policy.text);
    }
    for (kind, text) in create.documents {
        *record.document_index_mut(kind) = Some(context.index);
        let uses_roles = uses_roles && kind == RepositoryDocument::LifecyclePolicy;
        write(view, key::repository_document(id, kind), &new_document(context, text, uses_roles));
        if kind == RepositoryDocument::LifecyclePolicy {
            job::schedule(view, context, &Job::Lifecycle(id.clone()))?;
        }
    }
    write(view, key::repository(id), &record);
    Ok(Response::RepositoryChanged { created_ms })
}

fn has_roles(context: ApplyContext) -> bool {
    context.entry_level >= format_level::IMAGE_ROLES
}

/// Whether all templates that a new repository may get its lifecycle policy from use roles.
fn templates_use_roles<V: View>(view: &V, id: &RepositoryId) -> StateResult<bool, V> {
    for template in CreationTemplate::ids_for(&id.name) {
        let stored = document(view, &id.registry, RegistryDocument::CreationTemplate, &template)?;
        if stored.is_some_and(|stored| !stored.uses_roles) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn change_settings<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    change: impl FnOnce(&mut RepositorySettings),
) -> StateResult<Response, V> {
    change_record(view, id, |record| change(&mut record.settings))
}

/// Changes the record of a repository. Writes it only if it differs afterwards.
fn change_record<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    change: impl FnOnce(&mut RepositoryRecord),
) -> StateResult<Response, V> {
    let Some(before) = repository(view, id)? else {
        return Ok(refused(RepositoryRefusal::NotFound));
    };
    let mut record = before.clone();
    change(&mut record);
    if record.settings.tags.len() > MAX_RESOURCE_TAGS {
        return Ok(refused(RepositoryRefusal::TooManyTags));
    }
    if record != before {
        write(view, key::repository(id), &record);
    }
    Ok(Response::RepositoryChanged { created_ms: record.created_ms })
}

fn is_too_long(text: &str) -> bool {
    text.len() > MAX_DOCUMENT_BYTES
}

/// Creates the record of a new document.
fn new_document(context: ApplyContext, text: String, uses_roles: bool) -> DocumentRecord {
    let (created_ms, changed_ms) = (context.now_ms, context.now_ms);
    DocumentRecord { text, created_ms, changed_ms, changed_index: context.index, uses_roles }
}

/// Returns the record with the new text. `None`: it means the same, so that a repeated request changes nothing.
fn with_text(
    before: Option<&DocumentRecord>,
    context: ApplyContext,
    text: String,
    uses_roles: bool,
) -> Option<DocumentRecord> {
    match before {
        None => Some(new_document(context, text, uses_roles)),
        Some(before) if before.text == text && (before.uses_roles || !uses_roles) => None,
        Some(before) => {
            Some(DocumentRecord { created_ms: before.created_ms, ..new_document(context, text, uses_roles) })
        }
    }
}

/// Sets a document of a repository.
fn put_in_repository<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    kind: RepositoryDocument,
    text: String,
) -> StateResult<Response, V> {
    let Some(mut record) = repository(view, id)? else {
        return Ok(refused(RepositoryRefusal::NotFound));
    };
    if is_too_long(&text) {
        return Ok(refused(RepositoryRefusal::DocumentTooLong));
    }
    let before = repository::document(view, id, kind)?;
    let uses_roles = has_roles(context) && kind == RepositoryDocument::LifecyclePolicy;
    if let Some(after) = with_text(before.as_ref(), context, text, uses_roles) {
        *record.document_index_mut(kind) = Some(context.index);
        write(view, key::repository_document(id, kind), &after);
        write(view, key::repository(id), &record);
        if kind == RepositoryDocument::LifecyclePolicy {
            job::schedule(view, context, &Job::Lifecycle(id.clone()))?;
        }
    }
    Ok(Response::RepositoryChanged { created_ms: record.created_ms })
}

/// Deletes a document of a repository, and its version from the repository's record.
fn delete_in_repository<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    kind: RepositoryDocument,
) -> StateResult<Response, V> {
    let Some(mut record) = repository(view, id)? else {
        return Ok(refused(RepositoryRefusal::NotFound));
    };
    if record.document_index_mut(kind).take().is_none() {
        return Ok(refused(RepositoryRefusal::DocumentNotFound));
    }
    delete_with_job(view, id, kind)?;
    write(view, key::repository(id), &record);
    Ok(Response::RepositoryChanged { created_ms: record.created_ms })
}

/// Sets a document of a registry.
fn put_in_registry<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    put: PutRegistryDocument,
) -> StateResult<Response, V> {
    if is_too_long(&put.text) {
        return Ok(refused(RepositoryRefusal::DocumentTooLong));
    }
    let before = document(view, &put.registry, put.kind, &put.id)?;
    match (put.condition, &before) {
        (DocumentCondition::Create, Some(_)) => return Ok(refused(RepositoryRefusal::DocumentExists)),
        (DocumentCondition::Replace(_), None) => return Ok(refused(RepositoryRefusal::DocumentNotFound)),
        (DocumentCondition::Replace(index), Some(before)) if before.changed_index != index => {
            return Ok(refused(RepositoryRefusal::DocumentChanged));
        }
        _ => {}
    }
    if put.deletes_policy() {
        return delete_in_registry(view, context, &put.registry, put.kind, &put.id);
    }
    if before.is_none()
        && let Some(quota) = put.kind.quota()
    {
        let limit = quota::limit(view, &put.registry, quota)?;
        if has_at_least(view, &key::registry_documents(&put.registry, put.kind), limit)? {
            return Ok(refused(RepositoryRefusal::LimitReached));
        }
    }
    // An update of a template may be about anything, so it leaves the meaning of its lifecycle policy as it is.
    let is_old_template = put.kind == RegistryDocument::CreationTemplate
        && before.as_ref().is_some_and(|before| !before.uses_roles);
    let uses_roles = has_roles(context) && put.kind.can_use_roles() && !is_old_template;
    let after = with_text(before.as_ref(), context, put.text, uses_roles);
    if let Some(after) = &after {
        write(view, key::registry_document(&put.registry, put.kind, &put.id), after);
        note_change(view, context, put.kind)?;
    }
    sync_jobs(view, context, &put.registry, put.kind, &put.id, &put.jobs)?;
    let times = |record: &DocumentRecord| (record.created_ms, record.changed_ms);
    let (created_ms, changed_ms) = after.or(before).as_ref().map_or((0, 0), times);
    Ok(Response::DocumentStored { created_ms, changed_ms })
}

/// Deletes a document of a registry.
pub(super) fn delete_in_registry<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    registry: &RegistryId,
    kind: RegistryDocument,
    id: &DocumentId,
) -> StateResult<Response, V> {
    if document(view, registry, kind, id)?.is_none() {
        return Ok(refused(RepositoryRefusal::DocumentNotFound));
    }
    view.delete(key::registry_document(registry, kind, id));
    note_change(view, context, kind)?;
    sync_jobs(view, context, registry, kind, id, &[])?;
    Ok(Response::Deleted)
}

/// Creates and deletes jobs, so that exactly `jobs` exist for a document. A new job that processes events begins with
/// the next event, any other job starts now.
pub(super) fn sync_jobs<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    registry: &RegistryId,
    kind: RegistryDocument,
    id: &DocumentId,
    jobs: &[Job],
) -> StateResult<(), V> {
    for job in document_jobs(view, registry)? {
        if job.serves(kind, id) && !jobs.contains(&job) {
            view.delete(key::job_of_document(registry, &job));
            job::delete(view, &job)?;
        }
    }
    for job in jobs {
        match job::job(view, job)? {
            None => {
                let record = if job.event_registry().is_some() {
                    JobRecord { last_event: event::newest_number(view)?, ..JobRecord::default() }
                } else {
                    JobRecord { due_ms: Some(context.now_ms), ..JobRecord::default() }
                };
                view.put(key::job_of_document(registry, job), Vec::new());
                job::put(view, job, &JobRecord::default(), &record);
            }
            // The new document may have removed the reason for earlier failures.
            Some(before) if before.run.is_none() && job.event_registry().is_some() => {
                let due_ms = next_start(view, context, job, &before)?;
                job::put(view, job, &before, &JobRecord { failures: 0, due_ms, ..before.clone() });
            }
            Some(_) => {}
        }
    }
    Ok(())
}
