//! The store of the typed documents in [`cluster_core::document`]. It neither authorizes nor checks what a document says.
//!
//! All functions are cancel safe, but a change that was proposed may still take effect.

use cluster_core::command::repository::DocumentCondition;
use cluster_core::command::{Author, Command, RepositoryRefusal, Response};
use cluster_core::document::{self, Document};
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state;
use proto::identity::RegistryId;
use proto::settings::DocumentId;

use crate::{Metadata, ProposeError, ReadError};

/// Maximum attempts to change a document that others change too. In each round, one of them succeeds.
const MAX_ATTEMPTS: usize = 20;

type Result<T, E = DocumentError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum DocumentError {
    #[error(transparent)]
    Refused(#[from] DocumentRefusal),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DocumentRefusal {
    #[error("the document exists already")]
    Exists,
    #[error("there is no such document")]
    NotFound,
    #[error("the document is too long")]
    TooLong,
    #[error("the registry has as many documents of this kind as its quota allows")]
    LimitReached,
    #[error("other requests have changed the document meanwhile")]
    Changed,
    #[error("a newer release has written the document")]
    Unreadable,
    /// The cluster's format level is below that of the kind.
    #[error("some nodes run a release that does not know this kind of document")]
    NotSupportedYet,
}

/// An error that can be [`DocumentRefusal::Changed`].
pub trait Conflict {
    fn is_conflict(&self) -> bool;
}

impl Conflict for DocumentError {
    fn is_conflict(&self) -> bool {
        matches!(self, Self::Refused(DocumentRefusal::Changed))
    }
}

/// Runs `attempt` again as long as it meets the change of another request. For changes that need more than
/// [`Documents::update`] offers, such as a request to another server between the read and the write.
///
/// # Errors
/// That of the last attempt.
pub async fn retry<R, E: Conflict, F: Future<Output = Result<R, E>>>(
    attempt: impl Fn() -> F,
) -> Result<R, E> {
    for _ in 1..MAX_ATTEMPTS {
        match attempt().await {
            Err(error) if error.is_conflict() => {}
            result => return result,
        }
    }
    attempt().await
}

/// Condition on the document that a new value replaces.
#[derive(Clone, Copy, Debug)]
pub enum Replacing<'a> {
    Nothing,
    Anything,
    /// The document as it was read, or its absence. Fails with [`DocumentRefusal::Changed`] if that no longer holds.
    AsRead(Option<&'a DocumentRecord>),
}

/// Times of a stored document, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default)]
pub struct Dates {
    pub created_ms: u64,
    pub changed_ms: u64,
}

/// The documents of one registry.
#[derive(Clone, Debug)]
pub struct Documents<'a> {
    metadata: &'a Metadata,
    registry: &'a RegistryId,
    author: Option<Author>,
}

impl Metadata {
    pub fn documents<'a>(&'a self, registry: &'a RegistryId) -> Documents<'a> {
        Documents { metadata: self, registry, author: None }
    }
}

impl Documents<'_> {
    #[must_use]
    pub fn with_author(self, author: Author) -> Self {
        Self { author: Some(author), ..self }
    }

    /// Returns a document as of every change that was acknowledged before the call.
    pub async fn record<T: Document>(&self, id: &DocumentId) -> Result<Option<DocumentRecord>, ReadError> {
        Ok(state::document::document(&self.metadata.read().await?, self.registry, T::KIND, id)?)
    }

    /// Stores what `change` makes of the present document, and calls it again if another request was faster. Members that
    /// only a newer release knows stay. Nothing is stored if `change` returns `None`, or if [`document::replacement`]
    /// finds that it would have no effect. Returns the last result of `change`.
    pub async fn update<T: Document>(
        &self,
        id: &DocumentId,
        change: impl Fn(Option<T>) -> Option<T>,
    ) -> Result<Option<T>> {
        retry(|| async {
            let record = self.record::<T>(id).await?;
            let read =
                |record: &DocumentRecord| T::from_text(&record.text).ok_or(DocumentRefusal::Unreadable);
            let Some(value) = change(record.as_ref().map(read).transpose()?) else { return Ok(None) };
            self.store(id, &value, Replacing::AsRead(record.as_ref())).await?;
            Ok(Some(value))
        })
        .await
    }

    /// Like [`Self::update`], for a change that applies to many kinds, and so works on the text of an existing document.
    /// Also an equal text is stored. Returns whether there was one to store.
    pub async fn update_text(
        &self,
        kind: RegistryDocument,
        id: &DocumentId,
        change: impl Fn(&str) -> Option<String>,
    ) -> Result<bool> {
        let plan = |reader: crate::StateReader| -> Result<_, ReadError> {
            let record = state::document::document(&reader, self.registry, kind, id)?;
            let Some((text, record)) = record.and_then(|record| Some((change(&record.text)?, record))) else {
                return Ok(None);
            };
            let jobs = state::event_consumer::document_jobs(&reader, self.registry)?;
            Ok(Some(document::text_replacement((self.registry, kind, id), &record, text, jobs)))
        };
        retry(|| async {
            let Some(command) = plan(self.metadata.read().await?)? else { return Ok(false) };
            self.propose(command).await.map(|_| true).map_err(as_conflict)
        })
        .await
    }

    pub async fn store<T: Document>(
        &self,
        id: &DocumentId,
        value: &T,
        replacing: Replacing<'_>,
    ) -> Result<Dates> {
        let registry = self.registry;
        let command = match replacing {
            Replacing::Anything => document::put(registry, id, value),
            Replacing::Nothing | Replacing::AsRead(None) => {
                document::put_if(registry, id, value, DocumentCondition::Create)
            }
            Replacing::AsRead(Some(previous)) => match document::replacement(registry, id, previous, value) {
                Some(command) => command,
                None => {
                    return Ok(Dates { created_ms: previous.created_ms, changed_ms: previous.changed_ms });
                }
            },
        };
        let stored = self.propose(command).await;
        if matches!(replacing, Replacing::AsRead(_)) { stored.map_err(as_conflict) } else { stored }
    }

    /// Deletes a document with its jobs. Returns whether it existed.
    pub async fn delete<T: Document>(&self, id: &DocumentId) -> Result<bool> {
        match self.propose(document::deletion::<T>(self.registry, id)).await {
            Err(DocumentError::Refused(DocumentRefusal::NotFound)) => Ok(false),
            deleted => deleted.map(|_| true),
        }
    }

    async fn propose(&self, mut command: Command) -> Result<Dates> {
        if let Some(author) = &self.author {
            command = command.with_author(author);
        }
        Ok(outcome(&self.metadata.propose(command).await?)?)
    }
}

fn outcome(response: &Response) -> Result<Dates, DocumentRefusal> {
    Err(match *response {
        Response::DocumentStored { created_ms, changed_ms } => return Ok(Dates { created_ms, changed_ms }),
        Response::Deleted => return Ok(Dates::default()),
        Response::RepositoryRefused(RepositoryRefusal::DocumentExists) => DocumentRefusal::Exists,
        Response::RepositoryRefused(RepositoryRefusal::DocumentNotFound) => DocumentRefusal::NotFound,
        Response::RepositoryRefused(RepositoryRefusal::DocumentTooLong) => DocumentRefusal::TooLong,
        Response::RepositoryRefused(RepositoryRefusal::LimitReached) => DocumentRefusal::LimitReached,
        Response::NotSupportedYet { .. } => DocumentRefusal::NotSupportedYet,
        _ => DocumentRefusal::Changed,
    })
}

/// A document that was created or deleted since it was read has changed, too.
fn as_conflict(error: DocumentError) -> DocumentError {
    match error {
        DocumentError::Refused(DocumentRefusal::Exists | DocumentRefusal::NotFound) => {
            DocumentRefusal::Changed.into()
        }
        error => error,
    }
}
