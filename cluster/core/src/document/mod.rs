//! Typed documents of registries: settings such as gates and caches, and the records in which jobs keep their work.
//!
//! A type says how it is read and written, and which jobs it has. This module makes the commands for it, and
//! `cluster::documents` proposes them.

mod kinds;
pub mod times;
mod unknown_members;

use proto::identity::RegistryId;
use proto::settings::DocumentId;

use crate::command::repository::{DocumentCondition, PutRegistryDocument};
use crate::command::{Command, RepositoryCommand};
use crate::record::{DocumentRecord, Job, RegistryDocument};
pub use kinds::{BUCKET_JOBS, ExportRecord, ImportRecord};
use unknown_members::with_unknown_members;

/// A type whose values are stored as documents. Implement it with [`json_document`](crate::json_document) or
/// [`text_document`](crate::text_document).
pub trait Document: Sized + Send + Sync {
    /// Several types can share a kind, if their ids differ. The kind has the format level and the [`times`].
    const KIND: RegistryDocument;

    /// `None`: only a newer release can read it. Such a document can be replaced or deleted, but not changed.
    fn from_text(text: &str) -> Option<Self>;

    fn to_text(&self) -> String;

    /// Returns the jobs that exist as long as the document does.
    fn jobs(&self, _registry: &RegistryId, _id: &DocumentId) -> Vec<Job> {
        Vec::new()
    }
}

/// Implements [`Document`] for a type that is stored as JSON. `jobs` is a closure with the arguments of
/// [`Document::jobs`].
#[macro_export]
macro_rules! json_document {
    ($type:ty, $kind:ident $(, jobs: $jobs:expr)?) => {
        impl $crate::document::Document for $type {
            const KIND: $crate::record::RegistryDocument = $crate::record::RegistryDocument::$kind;

            fn from_text(text: &str) -> Option<Self> {
                serde_json::from_str(text).ok()
            }

            fn to_text(&self) -> String {
                $crate::document::to_json(self)
            }

            $(fn jobs(
                &self,
                registry: &proto::identity::RegistryId,
                id: &proto::settings::DocumentId,
            ) -> Vec<$crate::record::Job> {
                let jobs: fn(&Self, &proto::identity::RegistryId, &proto::settings::DocumentId) -> Vec<_> = $jobs;
                jobs(self, registry, id)
            })?
        }
    };
}

/// Implements [`Document`] for a wrapper of a text that is stored exactly as it is.
#[macro_export]
macro_rules! text_document {
    ($type:ty, $kind:ident) => {
        impl $crate::document::Document for $type {
            const KIND: $crate::record::RegistryDocument = $crate::record::RegistryDocument::$kind;

            fn from_text(text: &str) -> Option<Self> {
                Some(Self(text.to_owned()))
            }

            fn to_text(&self) -> String {
                self.0.clone()
            }
        }
    };
}

/// # Panics
/// The type has a map whose keys are no texts.
#[expect(clippy::expect_used, reason = "no type of a document has such a map")]
pub fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("a document has JSON")
}

/// Returns the command that stores a document in place of whatever has this id.
pub fn put<T: Document>(registry: &RegistryId, id: &DocumentId, value: &T) -> Command {
    put_if(registry, id, value, DocumentCondition::Any)
}

pub fn put_if<T: Document>(
    registry: &RegistryId,
    id: &DocumentId,
    value: &T,
    condition: DocumentCondition,
) -> Command {
    command(registry, T::KIND, id, value.to_text(), condition, value.jobs(registry, id))
}

/// Returns the command that replaces `previous` by `value`, unless the document has changed meanwhile. It keeps the
/// members that only a newer release knows. `None`: the command would have no effect.
pub fn replacement<T: Document>(
    registry: &RegistryId,
    id: &DocumentId,
    previous: &DocumentRecord,
    value: &T,
) -> Option<Command> {
    let (mut text, jobs) = (value.to_text(), value.jobs(registry, id));
    if let Some(known) = T::from_text(&previous.text).map(|known| known.to_text()) {
        // Storing an equal document ends the pause of a job that has failed on an event.
        if text == known && jobs.iter().all(|job| job.event_registry().is_none()) {
            return None;
        }
        text = with_unknown_members(text, &previous.text, &known);
    }
    Some(command(registry, T::KIND, id, text, DocumentCondition::Replace(previous.changed_index), jobs))
}

/// Returns the command that gives `previous` another text, for changes that know no type. `all_jobs` are the jobs of
/// all documents of the registry; those of this document stay.
pub fn text_replacement(
    (registry, kind, id): (&RegistryId, RegistryDocument, &DocumentId),
    previous: &DocumentRecord,
    text: String,
    mut all_jobs: Vec<Job>,
) -> Command {
    all_jobs.retain(|job| job.serves(kind, id));
    command(registry, kind, id, text, DocumentCondition::Replace(previous.changed_index), all_jobs)
}

/// Returns the command that deletes a document with its jobs.
pub fn deletion<T: Document>(registry: &RegistryId, id: &DocumentId) -> Command {
    let (registry, id) = (registry.clone(), id.clone());
    Command::Repository(Box::new(RepositoryCommand::DeleteRegistryDocument { registry, kind: T::KIND, id }))
}

fn command(
    registry: &RegistryId,
    kind: RegistryDocument,
    id: &DocumentId,
    text: String,
    condition: DocumentCondition,
    jobs: Vec<Job>,
) -> Command {
    let put = PutRegistryDocument { registry: registry.clone(), kind, id: id.clone(), text, condition, jobs };
    Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put)))
}

#[cfg(test)]
mod tests {
    use proto::cool_down::DeletionCount;
    use proto::import::Import;
    use proto::integration::Export;

    use super::*;

    /// Whether a command results if the document with this text is replaced by what it reads as.
    fn is_stored_again<T: Document>(text: &str) -> bool {
        let text = text.to_owned();
        let previous =
            DocumentRecord { text, created_ms: 1, changed_ms: 1, changed_index: 1, uses_roles: false };
        let (registry, value) = ("000000000001/home".parse().unwrap(), T::from_text(&previous.text).unwrap());
        replacement(&registry, &"name".parse().unwrap(), &previous, &value).is_some()
    }

    #[test]
    fn an_equal_document_is_stored_only_if_that_has_an_effect() {
        assert!(!is_stored_again::<DeletionCount>(r#"{ "count": 1, "since_ms": 2, "later": 3 }"#));
        let server = r#"{"url": "https://other.example"}"#;
        assert!(is_stored_again::<Export>(server), "it ends the pause of the job");
        assert!(!is_stored_again::<Import>(server));
    }
}
