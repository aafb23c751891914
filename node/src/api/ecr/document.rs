//! Documents of a registry: JSON that operations store and return unchanged.

use cluster_core::command::repository::{
    DocumentCondition, PutRegistryDocument, RepositoryCommand, RepositoryRefusal,
};
use cluster_core::command::{Command, Response};
use cluster_core::record::{DocumentRecord, Job, RegistryDocument};
use cluster_core::state;
use proto::ecr::{Failure, Output};
use proto::settings::DocumentId;
use serde_json::{Map, Value};

use super::failure::{EcrResult, server_failure};
use super::request::EcrRequest;

const DEFAULT_PAGE_SIZE: i64 = 100;
/// Maximum attempts to change a document that other requests change too.
const MAX_ATTEMPTS: usize = 5;

pub(super) struct StoredDocument {
    /// JSON members, as the request sent them.
    pub(super) members: Map<String, Value>,
    pub(super) created_ms: u64,
    pub(super) changed_ms: u64,
}

impl StoredDocument {
    /// Returns the members for a response.
    pub(super) fn output(&self) -> Output {
        self.members.iter().fold(Output::new(), |output, (name, value)| output.with(name, value.clone()))
    }
}

/// Kind of a document, and its name among documents of this kind.
#[derive(Clone)]
pub(super) struct DocumentKey {
    pub(super) kind: RegistryDocument,
    pub(super) id: DocumentId,
}

impl DocumentKey {
    /// Key of a kind that a registry has only one of.
    pub(super) fn singleton(kind: RegistryDocument) -> Self {
        Self { kind, id: DocumentId::singleton() }
    }

    /// Key with the name in the request's `member`.
    pub(super) fn from_input(call: &EcrRequest<'_>, kind: RegistryDocument, member: &str) -> EcrResult<Self> {
        Ok(Self { kind, id: call.input.parse(member)? })
    }
}

/// Returns the key of the prefix in the request's `member`. A prefix means the same with and without a trailing slash.
/// If a document exists in either spelling, the key has that spelling.
pub(super) async fn prefix_key(
    call: &EcrRequest<'_>,
    kind: RegistryDocument,
    member: &str,
) -> EcrResult<DocumentKey> {
    stored_prefix(call, kind, call.input.text(member), member).await
}

/// Like [`prefix_key`], for the prefix `text`.
pub(super) async fn stored_prefix(
    call: &EcrRequest<'_>,
    kind: RegistryDocument,
    text: &str,
    member: &str,
) -> EcrResult<DocumentKey> {
    let parse = |text: &str| text.parse().map_err(|error| Failure::invalid_parameter(member, error));
    let named = DocumentKey { kind, id: parse(text)? };
    let other = text.strip_suffix('/').map_or_else(|| format!("{text}/"), str::to_owned);
    let other = DocumentKey { kind, id: parse(&other)? };
    let is_other = record(call, &named).await?.is_none() && record(call, &other).await?.is_some();
    Ok(if is_other { other } else { named })
}

/// Stores `members`. Returns a refusal to the caller, which converts it into its own exception.
pub(super) async fn put(
    call: &EcrRequest<'_>,
    key: &DocumentKey,
    members: Value,
    condition: DocumentCondition,
) -> EcrResult<Result<StoredDocument, RepositoryRefusal>> {
    let Value::Object(members) = members else { return Err(Failure::server()) };
    let text = Value::Object(members.clone()).to_string();
    let put = put_text(call, key, text, condition, Vec::new()).await?;
    Ok(put.map(|(created_ms, changed_ms)| StoredDocument { members, created_ms, changed_ms }))
}

/// Changes the members of a document with `change`. Repeats this if another request changed the document meanwhile.
pub(super) async fn update(
    call: &EcrRequest<'_>,
    key: &DocumentKey,
    change: impl Fn(&mut Map<String, Value>),
) -> EcrResult<Result<StoredDocument, RepositoryRefusal>> {
    for _ in 0..MAX_ATTEMPTS {
        let Some(before) = record(call, key).await? else {
            return Ok(Err(RepositoryRefusal::DocumentNotFound));
        };
        let condition = DocumentCondition::Replace(before.changed_index);
        let mut members = read(before)?.members;
        change(&mut members);
        let changed = put(call, key, Value::Object(members), condition).await?;
        if !matches!(changed, Err(RepositoryRefusal::DocumentChanged)) {
            return Ok(changed);
        }
    }
    Err(Failure::throttling())
}

/// Stores a text unchanged, with the jobs that it requires. Returns the times of its creation and last change, in
/// milliseconds.
pub(super) async fn put_text(
    call: &EcrRequest<'_>,
    key: &DocumentKey,
    text: String,
    condition: DocumentCondition,
    jobs: Vec<Job>,
) -> EcrResult<Result<(u64, u64), RepositoryRefusal>> {
    let (registry, DocumentKey { kind, id }) = (call.registry.clone(), key.clone());
    let put = PutRegistryDocument { registry, kind, id, text, condition, jobs };
    match propose(call, RepositoryCommand::PutRegistryDocument(put)).await? {
        Response::DocumentStored { created_ms, changed_ms } => Ok(Ok((created_ms, changed_ms))),
        Response::RepositoryRefused(refusal) => Ok(Err(refusal)),
        _ => Err(Failure::server()),
    }
}

/// Deletes a document and returns its content, or `None` if it did not exist.
pub(super) async fn delete(call: &EcrRequest<'_>, key: &DocumentKey) -> EcrResult<Option<StoredDocument>> {
    let stored = get(call, key).await?;
    Ok(if remove(call, key).await? { stored } else { None })
}

/// Deletes a document. Returns whether it existed.
pub(super) async fn remove(call: &EcrRequest<'_>, key: &DocumentKey) -> EcrResult<bool> {
    let (registry, DocumentKey { kind, id }) = (call.registry.clone(), key.clone());
    match propose(call, RepositoryCommand::DeleteRegistryDocument { registry, kind, id }).await? {
        Response::Deleted => Ok(true),
        Response::RepositoryRefused(RepositoryRefusal::DocumentNotFound) => Ok(false),
        _ => Err(Failure::server()),
    }
}

async fn propose(call: &EcrRequest<'_>, command: RepositoryCommand) -> EcrResult<Response> {
    let command = Command::Repository(Box::new(command));
    call.use_cases().metadata.propose(command).await.map_err(server_failure)
}

pub(super) async fn get(call: &EcrRequest<'_>, key: &DocumentKey) -> EcrResult<Option<StoredDocument>> {
    record(call, key).await?.map(read).transpose()
}

pub(super) async fn record(call: &EcrRequest<'_>, key: &DocumentKey) -> EcrResult<Option<DocumentRecord>> {
    let reader = call.read().await?;
    state::document::document(&reader, &call.registry, key.kind, &key.id).map_err(server_failure)
}

fn read(record: DocumentRecord) -> EcrResult<StoredDocument> {
    match serde_json::from_str(&record.text) {
        Ok(Value::Object(members)) => {
            Ok(StoredDocument { members, created_ms: record.created_ms, changed_ms: record.changed_ms })
        }
        _ => Err(Failure::server()),
    }
}

/// Returns a page of documents of one kind, sorted by name, and the token of the next page.
pub(super) async fn page(
    call: &EcrRequest<'_>,
    kind: RegistryDocument,
) -> EcrResult<(Vec<(DocumentId, StoredDocument)>, Option<String>)> {
    let tokens = call.page_tokens(&[]);
    let after: Option<DocumentId> = call.parse_position(&tokens)?;
    let reader = call.read().await?;
    let limit = call.limit(DEFAULT_PAGE_SIZE);
    let page = state::document::documents(&reader, &call.registry, kind, after.as_ref(), limit)
        .map_err(server_failure)?;
    let next = page.items.last().filter(|_| page.more).map(|(id, _)| tokens.encode(id.as_str()));
    let items: EcrResult<Vec<_>> =
        page.items.into_iter().map(|(id, record)| Ok((id, read(record)?))).collect();
    Ok((items?, next))
}
