//! Watches: what caches have seen upstream. There is a document for each tag or digest that has a cool-down, or that
//! upstream has deleted. Apply never reads them.

use proto::cool_down::TagWatch;
use proto::digest::{Algorithm, Digest};
use proto::name::Reference;
use proto::settings::DocumentId;

use super::document::{document, documents};
use super::records::{StateResult, inconsistent};
use crate::command::Command;
use crate::command::repository::DocumentCondition;
use crate::document::{Document as _, put_if};
use crate::key::{self, RepositoryId};
use crate::record::RegistryDocument;
use crate::view::View;

const KIND: RegistryDocument = RegistryDocument::TagWatch;
const PAGE_SIZE: usize = 50;
/// Watches that one request may read, which takes some milliseconds.
const MAX_SEARCHED: usize = 5000;

/// Ids consist of hashes, because the names can be longer than an id.
fn hash(name: &impl ToString) -> String {
    format!("{:.40}", Digest::of(Algorithm::Sha256, name.to_string().as_bytes()).hex())
}

fn document_id(hashes: &str) -> DocumentId {
    hashes.parse().unwrap_or_else(|_| DocumentId::singleton())
}

pub fn id_of(id: &RepositoryId, reference: &Reference) -> DocumentId {
    document_id(&format!("{}/{}", hash(&id.name), hash(reference)))
}

/// Returns a watch, or an empty one that was used at `now_ms`. Also returns the condition that it has not changed since.
pub fn watch<V: View>(
    view: &V,
    id: &RepositoryId,
    reference: &Reference,
    now_ms: u64,
) -> StateResult<(TagWatch, DocumentCondition), V> {
    let name = id_of(id, reference);
    let Some(stored) = document(view, &id.registry, KIND, &name)? else {
        return Ok((TagWatch::new(id.name.clone(), reference.clone(), now_ms), DocumentCondition::Create));
    };
    let invalid = || inconsistent(key::registry_document(&id.registry, KIND, &name), "the watch is invalid");
    Ok((
        TagWatch::from_text(&stored.text).ok_or_else(invalid)?,
        DocumentCondition::Replace(stored.changed_index),
    ))
}

/// Whether one of the first [`MAX_SEARCHED`] watches of a repository meets a condition.
pub fn has_watch<V: View>(
    view: &V,
    id: &RepositoryId,
    is_wanted: impl Fn(&TagWatch) -> bool,
) -> StateResult<bool, V> {
    let prefix = hash(&id.name);
    let mut after = document_id(&prefix);
    for _ in 0..MAX_SEARCHED / PAGE_SIZE {
        let mut own = documents(view, &id.registry, KIND, Some(&after), PAGE_SIZE)?.items;
        own.retain(|(name, _)| name.as_str().starts_with(&prefix));
        if own
            .iter()
            .filter_map(|(_, stored)| TagWatch::from_text(&stored.text))
            .any(|watch| is_wanted(&watch))
        {
            return Ok(true);
        }
        let Some((last, _)) = own.pop() else { break };
        after = last;
    }
    Ok(false)
}

/// Returns the command that stores a watch.
pub fn command(id: &RepositoryId, watch: &TagWatch, condition: DocumentCondition) -> Command {
    put_if(&id.registry, &id_of(id, &watch.reference), watch, condition)
}
